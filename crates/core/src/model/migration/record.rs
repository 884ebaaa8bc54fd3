//! The stored record of a migration. The stage and the places are not in this record, but in the tenant's phase.

use serde::{Deserialize, Serialize};

use super::{MoveCheck, MoveOptions, Moving, Side, Stage, StopLimits};
use crate::model::join::Digest;
use crate::model::{Epoch, Millis, MovePolicy, Name, Revision, TenantFacts, TenantId, Timestamp, TroubleKind};

/// The longest address of a mover, in bytes.
pub const MAX_ADDRESS_BYTES: usize = 256;

/// The time in which a tenant is expected to become ready, unless its class names another time.
const READY_LIMIT: Millis = Millis::from_secs(600);

/// A round of copying, as one side completed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// Number of the round, starting at 1.
    pub number: u32,
    /// Whether the tenant was stopped during the whole round.
    pub is_final: bool,
    /// Merkle root over data and metadata of all volumes, as this side has them.
    pub root: Digest,
    /// Number of files.
    pub files: u64,
    /// Bytes of all files.
    pub bytes: u64,
    /// Bytes that were sent in this round.
    pub sent: u64,
    /// How long the round took.
    pub duration: Millis,
}

/// The mover of one side, as its agent reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoverState {
    /// Fingerprint of the mover's certificate, which was made for this migration; `None` while the mover is being prepared.
    pub fingerprint: Option<Digest>,
    /// Where the other side reaches the mover, as `host:port`. Empty if the mover accepts no connections. At most [`MAX_ADDRESS_BYTES`].
    pub address: String,
    /// The last round that the mover completed.
    pub round: Option<Round>,
    /// Why the mover cannot continue, as a message for people; otherwise empty. At most [`crate::model::MAX_WHY_BYTES`].
    pub trouble: String,
    /// The result of the checks before the copy. The agent reports the fingerprint only after these checks.
    pub check: MoveCheck,
}

/// Whether tenants can move from and to a cluster, as its agent reports it. Clusters whose agents do not report this support take no part
/// in migrations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoverSupport {
    /// Why tenants cannot move, as a message for people; empty if tenants can move. At most [`crate::model::MAX_WHY_BYTES`].
    pub problem: String,
    /// Address of the cluster's relay, as `host:port`; empty if the cluster has no relay. At most [`MAX_ADDRESS_BYTES`].
    pub relay: String,
}

/// A report about the movers in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReport {
    pub cluster: Name,
    /// UID of the cluster's `kube-system`. A report with a different UID comes from a copy of the cluster, and is rejected.
    pub uid: String,
    /// Whether tenants can move from and to the cluster; `None` if that is unchanged.
    pub support: Option<MoverSupport>,
    /// One entry for each tenant whose mover changed.
    pub movers: Vec<ObservedMover>,
}

/// The mover of one tenant in the reporting cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedMover {
    pub id: TenantId,
    /// The epoch that the agent acts on. The report is ignored if the place has another epoch.
    pub epoch: Epoch,
    pub state: MoverState,
}

/// What an operator may change about a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Control {
    /// Switch as soon as one round is complete, however long the last copy is predicted to take.
    Switch,
    /// Go on copying, but do not stop the tenant.
    Pause,
    /// End a pause.
    Resume,
    /// End the migration before the switch. The tenant runs at its source.
    Abort,
    /// Return to the source after the switch, with everything written since.
    Back,
    /// The source is unreachable, and an operator made sure that the tenant does not run there. The tenant is switched at once. What was
    /// written after the last complete round is lost.
    ConfirmStopped,
    /// End the soak time now. The source deletes its volumes, so the tenant cannot return any more.
    EndSoak,
    /// The tenant has lost a volume in its target. Start the tenant in its source without a copy. What was written since the switch is lost.
    Revert,
}

/// When old volumes may be deleted. Variants are stored, so new variants are added only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SoakEnd {
    /// When the soak time has passed.
    OnTime,
    /// At once, because an operator has ended the soak time.
    Early,
    /// When the soak time has passed and the tenant has been ready again. Its last start had a trouble.
    AfterStart,
}

/// A migration as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    /// The log entry that began the migration. A return is a separate migration with its own id.
    pub id: Revision,
    /// How the tenant should move.
    pub options: MoveOptions,
    /// When the migration began.
    pub started: Timestamp,
    /// When the present stage began.
    pub stage_since: Timestamp,
    pub source: MoverState,
    pub target: MoverState,
    /// Whether an operator paused the migration.
    pub is_paused: bool,
    /// Whether an operator requested the switch.
    pub is_switch_requested: bool,
    /// Whether an operator confirmed that the tenant does not run at its unreachable source.
    pub is_stop_confirmed: bool,
    /// Whether the tenant may be stopped although it then loses a volume that is being deleted.
    pub is_loss_accepted: bool,
    /// When the source may delete its volumes.
    pub soak_end: SoakEnd,
    /// Number of returns, automatic or requested.
    pub returns: u8,
    /// Reported facts about the volumes in the cluster where the tenant does not run.
    pub other_facts: TenantFacts,
    /// The maximum number of bytes per second that the source may send; `None` means no limit.
    pub max_rate: Option<u64>,
    /// The shortest last copy that any round predicted.
    pub best_stop: Option<Millis>,
    /// Number of rounds in a row that hardly shortened the last copy.
    pub useless_rounds: u32,
    /// When the source was ordered to stop the tenant.
    pub stop_began: Option<Timestamp>,
    /// How long the last copy was predicted to take when the source was ordered to stop the tenant.
    pub accepted_copy: Option<Millis>,
    /// Whether the source has ever reported copied bytes.
    pub has_sent: bool,
    /// When the latest verified round began, approximately. The target may lack later writes.
    pub copied_until: Option<Timestamp>,
}

impl Migration {
    /// A migration that begins with the entry `id`.
    #[must_use]
    pub fn new(id: Revision, options: MoveOptions, now: Timestamp) -> Self {
        Self {
            id,
            options,
            started: now,
            stage_since: now,
            source: MoverState::default(),
            target: MoverState::default(),
            is_paused: false,
            is_switch_requested: false,
            is_stop_confirmed: false,
            is_loss_accepted: false,
            soak_end: SoakEnd::OnTime,
            returns: 0,
            other_facts: TenantFacts::default(),
            max_rate: None,
            best_stop: None,
            useless_rounds: 0,
            stop_began: None,
            accepted_copy: None,
            has_sent: false,
            copied_until: None,
        }
    }

    /// How long the source keeps its volumes after the tenant has started in the target.
    #[must_use]
    pub fn soak(&self) -> Millis {
        if self.soak_end == SoakEnd::Early { Millis(0) } else { self.options.soak }
    }

    /// Whether the present stage has lasted longer than the tenant may take to become ready.
    pub(crate) fn is_start_overdue(&self, now: Timestamp) -> bool {
        now.since(self.stage_since) > self.time_to_start()
    }

    /// How long the tenant may take to become ready in its target.
    pub(crate) fn time_to_start(&self) -> Millis {
        self.target.check.ready_within.unwrap_or(READY_LIMIT)
    }

    /// Whether a return began with the stop, because the tenant never became ready in the cluster that it leaves.
    pub(crate) fn is_rescue(&self, moving: &Moving) -> bool {
        moving.is_return && self.stop_began.is_none()
    }

    /// Whether the tenant did not become ready after a requested return, and this migration has taken it back by itself.
    #[must_use]
    pub fn reverses_return(&self, moving: &Moving) -> bool {
        self.is_rescue(moving) && moving.stage >= Stage::Quiesce && self.returns > 1
    }

    /// Whether a return began with rounds of copying, because an operator requested it for a tenant that may have been serving.
    pub(crate) fn is_planned_return(&self, moving: &Moving) -> bool {
        moving.is_return && self.stop_began.is_some() && !self.is_stop_confirmed
    }

    /// Whether the tenant has never returned, and returns by itself if it does not become ready in its target.
    pub(crate) fn may_return_by_itself(&self) -> bool {
        self.returns == 0 && !self.is_stop_confirmed
    }

    /// The mover of one side.
    #[must_use]
    pub fn mover(&self, side: Side) -> &MoverState {
        match side {
            Side::Source => &self.source,
            Side::Target => &self.target,
        }
    }

    /// The limits of this migration's stop.
    #[must_use]
    pub fn limits(&self, policy: &MovePolicy) -> StopLimits {
        self.options.limits(&self.source.check, policy)
    }

    /// The first obstacle that an agent has found, and the side that has it.
    #[must_use]
    pub fn obstacle(&self) -> Option<(Side, &str)> {
        [Side::Source, Side::Target].into_iter().find_map(|side| Some((side, self.mover(side).check.obstacles.first()?.as_str())))
    }

    /// The last round that both sides completed with equal roots: the target has exactly what the source had.
    #[must_use]
    pub fn verified_round(&self) -> Option<Round> {
        let (source, target) = (self.source.round?, self.target.round?);
        let is_equal = (source.number, source.is_final, source.root) == (target.number, target.is_final, target.root);
        is_equal.then_some(source)
    }

    /// Whether the target has a copy with at least one verified round. The last reports of both sides need not name the same round: an
    /// agent may have been lost before its report, or restarted.
    #[must_use]
    pub fn has_complete_copy(&self) -> bool {
        self.verified_round().is_some() || (self.best_stop.is_some() && !self.has_lost_copy())
    }

    /// Records whether a round that both sides completed has shortened the predicted last copy. Further rounds are useful only while the
    /// prediction keeps getting shorter.
    pub fn follow_round(&mut self, now: Timestamp) {
        let Some(predicted) = self.predicted_copy() else { return };
        self.copied_until = Some(Timestamp(now.0.saturating_sub(predicted.0)));
        let is_shorter = self.best_stop.is_none_or(|best| predicted.0 < best.0 / 10 * 9);
        if is_shorter {
            (self.best_stop, self.useless_rounds) = (Some(predicted), 0);
        } else {
            self.useless_rounds += 1;
        }
    }

    /// Predicts that the final copy takes as long as the latest round. Returns `None` unless that round is verified.
    #[must_use]
    pub fn predicted_copy(&self) -> Option<Millis> {
        self.verified_round().map(|round| round.duration)
    }

    /// Why a mover cannot continue; the source's trouble if both movers have one.
    pub(crate) fn trouble(&self) -> Option<&str> {
        [&self.source, &self.target].into_iter().map(|mover| mover.trouble.as_str()).find(|trouble| !trouble.is_empty())
    }

    /// Whether an abort would throw copied data away.
    pub(crate) fn has_begun_to_copy(&self) -> bool {
        self.has_sent || self.has_complete_copy()
    }

    /// Whether the cluster in which the tenant does not run has lost a volume. A lost volume is never created again.
    #[must_use]
    pub fn has_lost_copy(&self) -> bool {
        self.other_facts.trouble.as_ref().is_some_and(|trouble| trouble.kind == TroubleKind::VolumeLost)
    }
}
