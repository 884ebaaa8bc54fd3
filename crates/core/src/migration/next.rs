//! What the leader proposes next for a migration, and what the migration waits for. Replicas need not agree on this: [`super::check`] guards every
//! step.

use super::check::is_as_desired;
use super::{Migration, Missing, MoveTrouble, Moving, Side, Stage, Step, check};
use crate::id::Name;
use crate::maintenance::Closed;
use crate::observed::{Trouble, TroubleKind};
use crate::policy::{IfTooLong, MovePolicy};
use crate::shared_storage::VolumePlan;
use crate::tenant::Desired;
use crate::time::{Millis, Timestamp};

/// The minimum timeout for stopping a tenant, and separately for the last copy. After a timeout, the tenant starts again at its source.
const MIN_STOP_LIMIT: Millis = Millis::from_secs(120);
/// The timeouts for stopping and for the last copy are this multiple of the longest allowed stop. If a longer last copy was accepted, the
/// timeout for the last copy is this multiple of the accepted duration.
const STOP_LIMIT_FACTOR: u64 = 4;
/// A migration whose movers cannot copy the first byte within this time is aborted, so that other moves get their turn.
const FIRST_BYTE_LIMIT: Millis = Millis::from_secs(900);

/// The next round is overdue after twice the duration of the last round plus this time. The copy may then be broken, although no mover has
/// reported trouble yet.
const ROUND_MARGIN: Millis = Millis::from_secs(15);

/// After this number of rounds in a row that hardly shortened the last copy, the policy's `if_too_long` applies.
const MAX_USELESS_ROUNDS: u32 = 3;

/// What the leader knows about a moving tenant beyond its record.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// The time that the entry will carry.
    pub now: Timestamp,
    /// The same moment on the leader's wall clock, which windows go by.
    pub wall_clock: Timestamp,
    /// Whether the tenant should run.
    pub desired: Desired,
    /// A side whose agent does not report; the source if both agents are silent.
    pub silent: Option<Side>,
    /// Whether the tenant would lose a volume if it was stopped now, because the volume is being deleted.
    pub loses_volume: bool,
    /// The tenant's trouble where it should run, unless that is only a warning.
    pub trouble: Option<&'a Trouble>,
    /// Whether the target blocks the tenant's start.
    pub is_start_blocked: bool,
    /// Whether a step of the class has failed while the tenant was being stopped for this migration.
    pub has_quiesce_failed: bool,
    /// Whether the tenant has lost data that only the source's old volumes still have.
    pub needs_old_volumes: bool,
    /// What keeps the migration from continuing.
    pub troubles: &'a [MoveTrouble],
    /// Whether the volumes are copied or reattached.
    pub volumes: VolumePlan,
    /// The policy for moves.
    pub policy: &'a MovePolicy,
}

/// What a migration waits for. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Waits {
    /// An operator paused the migration.
    #[error("it is paused; resume it to go on")]
    Paused,
    /// An agent does not report.
    #[error("the agent of the {} does not report", match .0 { Side::Source => "source", Side::Target => "target" })]
    Silent(Side),
    /// The target's agent cannot open all secrets that callers have given to the tenant.
    #[error("the source's agent encrypts the tenant's secrets for the target; `roadstead secret list` shows whether it can open them")]
    Secrets,
    /// An operator must request the switch.
    #[error("it is ready and waits for the switch")]
    Switch,
    /// The tenant would lose a volume, and the caller has not accepted this.
    #[error(
        "a volume of the tenant is being deleted, and would be lost when the tenant is stopped; copying goes on; confirm the switch with --i-know"
    )]
    Confirmation,
    /// The source has the only copy of some data.
    #[error(
        "the tenant has lost a volume or secret in the target, or is about to, so the source keeps its copy; `roadstead migration back` rescues a volume that is being deleted, and `roadstead migration revert` replaces a lost one"
    )]
    LostData,
    /// The tenant is not ready in its target, or was stopped after a start that failed ([`super::SoakEnd::AfterStart`]).
    #[error(
        "the tenant has failed in the target, or is stopped and its class may not start there, so the source keeps its volumes; `roadstead migration back` returns it, and `roadstead migration finish` or a purge deletes them"
    )]
    FailedStart,
    /// The stop of a returning tenant does not end. The text is the tenant's trouble.
    #[error("the tenant is down, and returns as soon as its stop ends: {0}")]
    NotStopped(String),
    /// One side has lost a detached volume. The text names the next steps.
    #[error("{0}")]
    DetachedVolume(String),
    /// The migration cannot go on, and an abort would delete the only copy of some data.
    #[error(
        "it cannot go on, and its target has the only copy of data that the source has lost; run `roadstead migration confirm-stopped` to start from that copy, or save the data and run `roadstead migration abort --i-know`"
    )]
    OnlyCopy,
    /// An agent has found that the tenant might not start again.
    #[error("it is not stopped, because it might stay down: {0}; `roadstead migration switch --i-know` stops it anyway")]
    CannotStart(String),
    /// The last copy would probably fail, so the tenant is not stopped.
    #[error("the copy does not go on at present; the tenant is not stopped until another round is verified")]
    StalledCopy,
    /// Rounds go on until the last copy fits into the longest stop.
    #[error("the last copy would take {predicted}, longer than the allowed {allowed}; copying goes on")]
    ShorterStop {
        /// How long the last copy would take.
        predicted: Millis,
        /// The longest stop that is allowed.
        allowed: Millis,
    },
    /// The tenant may be stopped only in a window.
    #[error("it is ready and waits for the window {window}, which opens in {opens_in}")]
    Window {
        /// The window, as users write it.
        window: String,
        /// Time until the window opens.
        opens_in: Millis,
    },
    /// The tenant may be stopped only in its maintenance windows.
    #[error("it is ready, but {0}")]
    Maintenance(Closed),
    /// The plan that began the migration is paused.
    #[error("it is ready, but the plan {0} is paused")]
    PausedPlan(Name),
    /// A canary of the plan that began the migration has only just started, or is not ready any more.
    #[error("it is ready, and waits until the canary {0} has run for a minute and has no trouble; see `roadstead describe tenant {0}`")]
    Canary(Name),
    /// Another member of the tenant's group is not ready for the same step.
    #[error("it is ready, and waits for tenant {0}, which moves together with it; see `roadstead describe migration {0}`")]
    Companion(Name),
    /// More rounds do not help, and no window allows a longer stop.
    #[error(
        "the last copy would take {predicted}, longer than the allowed {allowed}, and more rounds do not shorten it; request the switch, or abort the migration"
    )]
    TooLong {
        /// How long the last copy would take.
        predicted: Millis,
        /// The longest stop that is allowed.
        allowed: Millis,
    },
    /// The next step needs evidence.
    #[error(transparent)]
    Evidence(#[from] Missing),
}

impl Waits {
    /// Whether the wait will probably not end unless an operator repairs or decides something.
    #[must_use]
    pub fn needs_operator(&self) -> bool {
        match self {
            Self::Silent(_)
            | Self::Confirmation
            | Self::LostData
            | Self::FailedStart
            | Self::NotStopped(_)
            | Self::DetachedVolume(_)
            | Self::OnlyCopy
            | Self::CannotStart(_)
            | Self::StalledCopy
            | Self::TooLong { .. } => true,
            Self::Maintenance(closed) => closed.opens_in.is_none(),
            Self::Paused
            | Self::Secrets
            | Self::Switch
            | Self::ShorterStop { .. }
            | Self::Window { .. }
            | Self::PausedPlan(_)
            | Self::Canary(_)
            | Self::Companion(_)
            | Self::Evidence(_) => false,
        }
    }

    /// Whether an operator has chosen this wait, with a pause, a hold or a window.
    pub(crate) fn is_chosen(&self) -> bool {
        matches!(self, Self::Paused | Self::PausedPlan(_) | Self::Switch | Self::Window { .. } | Self::Maintenance(_))
    }

    /// The message for a migration whose volumes take these ways. If all volumes are reattached, no data is copied or deleted.
    #[must_use]
    pub fn message(&self, volumes: VolumePlan, desired: Desired) -> String {
        match self {
            Self::Evidence(Missing::Stopped) if desired != Desired::Running => {
                return "the source confirms that the tenant is stopped".to_owned();
            }
            Self::Evidence(Missing::Running) if desired != Desired::Running => {
                return "the target takes the stopped tenant over".to_owned();
            }
            _ => {}
        }
        let without_copy = match self {
            Self::Evidence(Missing::FirstRound) => Some("the target receives the secrets and the description of the disks"),
            Self::Evidence(Missing::FinalRound) => Some("the source detaches the disks, and the target binds its claims to them"),
            Self::Evidence(Missing::SoakEnd) => Some("the tenant can return with its disks until the soak time has passed"),
            Self::Evidence(Missing::Removal) => Some("the other cluster deletes the tenant's namespace, and leaves the disks alone"),
            _ => None,
        };
        without_copy.filter(|_| volumes == VolumePlan::AllReattached).map_or_else(|| self.to_string(), str::to_owned)
    }
}

/// The next step of a migration.
///
/// # Errors
/// What the migration waits for.
pub fn next(moving: &Moving, migration: &Migration, situation: Situation<'_>) -> Result<Step, Waits> {
    let Situation {
        now,
        wall_clock,
        desired,
        silent,
        loses_volume,
        trouble,
        is_start_blocked,
        has_quiesce_failed,
        needs_old_volumes,
        troubles,
        volumes,
        policy,
    } = situation;
    let has_evidence = |step| check(moving, migration, desired, now, step).map(|()| step).map_err(Waits::from);
    // A silent source may have the only copy of the data, so the migration neither continues nor rolls back. After an operator's confirmation,
    // the migration does not wait for the source.
    let silent = silent.filter(|side| !(*side == Side::Source && migration.is_stop_confirmed));
    let lasts_longer_than = |limit: Millis| now.since(migration.stage_since) > limit;
    let is_stuck = migration.trouble().is_some() && !migration.has_begun_to_copy() && lasts_longer_than(FIRST_BYTE_LIMIT);
    let is_given_up = troubles.iter().any(|trouble| trouble.abort_time(moving, migration, needs_old_volumes).is_some_and(|at| at <= now));
    let has_lost_volume = trouble.is_some_and(|trouble| trouble.kind == TroubleKind::VolumeLost);
    let is_rescue = migration.is_rescue(moving);
    match moving.stage {
        Stage::PreCopy if migration.is_paused => Err(Waits::Paused),
        Stage::Reserve | Stage::PreCopy | Stage::Soak | Stage::Cleanup | Stage::RollBack if let Some(side) = silent => {
            Err(Waits::Silent(side))
        }
        Stage::Quiesce | Stage::FinalCopy if silent == Some(Side::Source) => Err(Waits::Silent(Side::Source)),
        // Roll back, so that the tenant does not stay stopped while it waits for a target that may never answer.
        Stage::Quiesce | Stage::FinalCopy if silent == Some(Side::Target) => Ok(Step::RollBack),
        Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy if migration.has_lost_copy() => Ok(Step::RollBack),
        // A verified last copy makes a later trouble of a mover irrelevant.
        Stage::FinalCopy if is_given_up => Ok(has_evidence(Step::Activate).unwrap_or(Step::RollBack)),
        Stage::Reserve | Stage::PreCopy | Stage::Quiesce if is_given_up => Ok(Step::RollBack),
        Stage::Reserve | Stage::PreCopy if is_stuck => Ok(Step::RollBack),
        Stage::Reserve if migration.obstacle().is_some() => Ok(Step::RollBack),
        // A return ignores failed `quiesce` steps: the tenant is often broken in the cluster that it leaves, so the steps might never
        // succeed.
        Stage::Quiesce if has_quiesce_failed && !moving.is_return => Ok(Step::RollBack),
        Stage::Reserve if volumes == VolumePlan::Undecided => Err(Missing::Movers.into()),
        Stage::Reserve => has_evidence(Step::Copy),
        Stage::PreCopy => {
            if let Some((_, why)) = migration.obstacle().filter(|_| migration.has_complete_copy() && !migration.is_loss_accepted) {
                return Err(Waits::CannotStart(why.to_owned()));
            }
            if !troubles.is_empty() && migration.verified_round().is_none() {
                return Err(Waits::StalledCopy);
            }
            // Windows and the longest stop protect a tenant that serves. They must not prolong the outage that a return should end.
            let is_urgent = migration.is_switch_requested || (moving.is_return && trouble.is_some());
            let timing = if is_urgent { Ok(Step::Quiesce) } else { stop_or_abort(migration, volumes, wall_clock, policy) };
            has_evidence(Step::Quiesce).map_err(|in_round| match &timing {
                Err(longer @ (Waits::Switch | Waits::Window { .. })) if migration.has_complete_copy() => longer.clone(),
                Ok(_) | Err(_) => in_round,
            })?;
            if loses_volume && !migration.is_loss_accepted {
                return Err(Waits::Confirmation);
            }
            if !troubles.is_empty() || is_round_overdue(migration, now) {
                return Err(Waits::StalledCopy);
            }
            timing
        }
        // An abort would start a tenant that never became ready where it fails, and use its return up. So its stop has no time limit.
        Stage::Quiesce if is_rescue => has_evidence(Step::CopyFinally).map_err(|waits| match trouble {
            Some(trouble) if has_quiesce_failed || lasts_longer_than(MIN_STOP_LIMIT) => Waits::NotStopped(trouble.why.clone()),
            Some(_) | None => waits,
        }),
        // A tenant that never became ready returns without earlier rounds, so the last copy reads all data. This copy has no time limit: a
        // timeout would leave a large tenant in the cluster where it fails to run.
        Stage::FinalCopy if is_rescue && !is_stuck => has_evidence(Step::Activate),
        Stage::Quiesce | Stage::FinalCopy => {
            let step = if moving.stage == Stage::Quiesce { Step::CopyFinally } else { Step::Activate };
            let limit = stop_limit(moving.stage, migration, policy);
            has_evidence(step).or_else(|waits| if lasts_longer_than(limit) { Ok(Step::RollBack) } else { Err(waits) })
        }
        // A return could copy nothing from a lost volume, and would stand in the way of `migration revert`.
        Stage::Activate if has_lost_volume && !migration.has_lost_copy() => has_evidence(Step::Soak).or(Err(Waits::LostData)),
        Stage::Activate => {
            let has_way_back = migration.may_return_by_itself() || migration.is_planned_return(moving);
            let may_return = has_way_back && !migration.has_lost_copy() && silent.is_none() && !loses_volume;
            if may_return && (is_start_blocked || migration.is_start_overdue(now)) && !is_as_desired(moving, desired) {
                return Ok(Step::Return);
            }
            has_evidence(Step::Soak)
        }
        Stage::Soak if needs_old_volumes => Err(Waits::LostData),
        Stage::Soak => has_evidence(Step::CleanUp),
        Stage::Cleanup | Stage::RollBack => has_evidence(Step::Finish),
    }
}

/// Whether the round after the last verified round should have ended by now.
fn is_round_overdue(migration: &Migration, now: Timestamp) -> bool {
    let (Some(began), Some(took)) = (migration.copied_until, migration.predicted_copy()) else { return false };
    now.since(began.after(took)) > Millis(took.0.saturating_mul(2).saturating_add(ROUND_MARGIN.0))
}

/// How long the stage `Quiesce` or `FinalCopy` may last.
fn stop_limit(stage: Stage, migration: &Migration, policy: &MovePolicy) -> Millis {
    let with_margin = |expected: Millis| Millis(expected.0.saturating_mul(STOP_LIMIT_FACTOR)).max(MIN_STOP_LIMIT);
    let max_stop = migration.max_stop(policy);
    if stage == Stage::Quiesce {
        Millis(with_margin(max_stop).0.saturating_add(migration.source.check.stop_within.unwrap_or_default().0))
    } else {
        with_margin(max_stop.max(migration.accepted_copy.unwrap_or_default()))
    }
}

/// Decides whether to stop the tenant now, abort the migration, or keep waiting. `now` is the time of a wall clock.
fn stop_or_abort(migration: &Migration, volumes: VolumePlan, wall_clock: Timestamp, policy: &MovePolicy) -> Result<Step, Waits> {
    if migration.options.hold {
        return Err(Waits::Switch);
    }
    let window = migration.options.window.as_ref().or(policy.window.as_ref());
    let in_window = || match window {
        Some(window) if !window.is_open(wall_clock) => {
            Err(Waits::Window { window: window.to_string(), opens_in: window.opens_in(wall_clock) })
        }
        Some(_) | None => Ok(Step::Quiesce),
    };
    // Only the secrets are copied, so further rounds would not shorten the stop.
    if volumes == VolumePlan::AllReattached {
        return in_window();
    }
    let (allowed, round) = (migration.max_stop(policy), migration.verified_round().map_or(0, |round| round.number));
    let Some(predicted) = migration.predicted_copy().filter(|predicted| *predicted > allowed) else { return in_window() };
    if migration.useless_rounds < MAX_USELESS_ROUNDS && round < policy.max_rounds {
        return Err(Waits::ShorterStop { predicted, allowed });
    }
    match policy.if_too_long {
        IfTooLong::GoOn => in_window(),
        IfTooLong::Wait if window.is_some() => in_window(),
        IfTooLong::Wait => Err(Waits::TooLong { predicted, allowed }),
        IfTooLong::Abort => Ok(Step::RollBack),
    }
}
