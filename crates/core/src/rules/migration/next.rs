//! The step that follows from a migration's own record. Replicas need not agree on it: [`check`] guards every step.

use super::evidence::is_as_desired;
use super::{Missing, MoveTrouble, Waits, check};
use crate::model::migration::{GateState, Migration, Moving, Side, Stage, Step};
use crate::model::shared_storage::VolumePlan;
use crate::model::{Desired, IfTooLong, Millis, MovePolicy, Timestamp, Trouble, TroubleKind};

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
    /// Whether the stop has reached its deadline, and an abort would lose no data.
    pub is_late: bool,
    /// How long the source will need at least to stop the tenant.
    pub shutdown: Millis,
    /// What keeps the migration from continuing.
    pub troubles: &'a [MoveTrouble],
    /// Whether the volumes are copied or reattached.
    pub volumes: VolumePlan,
    pub policy: &'a MovePolicy,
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
        is_late,
        shutdown,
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
    let is_given_up =
        troubles.iter().any(|trouble| trouble.abort_time(moving, migration, needs_old_volumes).is_some_and(|at| at <= now)) || is_late;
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
        // A verified last copy makes a later trouble of a mover irrelevant, and the switch then ends the stop as soon as an abort would.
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
            let is_down = moving.is_return && trouble.is_some();
            let is_urgent = migration.is_switch_requested || is_down;
            let has_deadline = !moving.is_return && desired == Desired::Running;
            let timing =
                if is_urgent { Ok(Step::Quiesce) } else { stop_or_abort(migration, has_deadline, shutdown, volumes, wall_clock, policy) };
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
            if timing == Ok(Step::Quiesce) && !is_down {
                check_gates(migration, policy.needs_gate && !is_urgent)?;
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

/// Checks that both gates can hold the tenant's requests. A gate that has failed holds the stop back only if it `is_needed`.
fn check_gates(migration: &Migration, is_needed: bool) -> Result<(), Waits> {
    [Side::Source, Side::Target].into_iter().try_for_each(|side| match &migration.mover(side).check.gate {
        GateState::Starting => Err(Waits::StartingGate),
        GateState::Failed(why) if is_needed => Err(Waits::FailedGate(why.clone())),
        GateState::Ready | GateState::Failed(_) => Ok(()),
    })
}

/// Whether the round after the last verified round should have ended by now.
fn is_round_overdue(migration: &Migration, now: Timestamp) -> bool {
    let (Some(began), Some(took)) = (migration.copied_until, migration.predicted_copy()) else { return false };
    now.since(began.after(took)) > Millis(took.0.saturating_mul(2).saturating_add(ROUND_MARGIN.0))
}

/// How long the stage `Quiesce` or `FinalCopy` may last.
fn stop_limit(stage: Stage, migration: &Migration, policy: &MovePolicy) -> Millis {
    let with_margin = |expected: Millis| Millis(expected.0.saturating_mul(STOP_LIMIT_FACTOR)).max(MIN_STOP_LIMIT);
    let max_stop = migration.limits(policy).max_stop;
    if stage == Stage::Quiesce {
        Millis(with_margin(max_stop).0.saturating_add(migration.source.check.stop_within.unwrap_or_default().0))
    } else {
        with_margin(max_stop.max(migration.accepted_copy.unwrap_or_default()))
    }
}

/// Decides whether to stop the tenant now, abort the migration, or keep waiting. `now` is the time of a wall clock.
fn stop_or_abort(
    migration: &Migration,
    has_deadline: bool,
    shutdown: Millis,
    volumes: VolumePlan,
    wall_clock: Timestamp,
    policy: &MovePolicy,
) -> Result<Step, Waits> {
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
    let mut limits = migration.limits(policy);
    limits.deadline.take_if(|_| !has_deadline);
    // If only the secrets are copied, further rounds would not shorten the stop.
    let predicted = migration.predicted_copy().filter(|_| volumes != VolumePlan::AllReattached).unwrap_or_default();
    let until_switch = Millis(shutdown.0.saturating_add(predicted.0));
    let missed = limits.deadline.filter(|deadline| shutdown >= *deadline || until_switch > *deadline);
    limits.deadline = limits.deadline.map(|deadline| Millis(deadline.0.saturating_sub(shutdown.0)));
    let (allowed, round) = (limits.last_copy(), migration.verified_round().map_or(0, |round| round.number));
    if predicted <= allowed && missed.is_none() {
        return in_window();
    }
    let may_fit = limits.deadline != Some(Millis(0));
    if may_fit && migration.useless_rounds < MAX_USELESS_ROUNDS && round < policy.max_rounds {
        return Err(Waits::ShorterStop { predicted, allowed });
    }
    match policy.if_too_long {
        // The stop would only end in an abort.
        IfTooLong::GoOn | IfTooLong::Wait if let Some(deadline) = missed => {
            Err(Waits::MissesDeadline { predicted: until_switch, deadline })
        }
        IfTooLong::GoOn => in_window(),
        IfTooLong::Wait if window.is_some() => in_window(),
        IfTooLong::Wait => Err(Waits::TooLong { predicted, allowed }),
        IfTooLong::Abort => Ok(Step::RollBack),
    }
}
