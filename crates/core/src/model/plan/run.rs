//! The progress of a plan: its state, and the state of each move.

use serde::{Deserialize, Serialize};

use super::{Move, Plan, StoredPlan};
use crate::model::migration::AbortCause;
use crate::model::{Millis, Name, Principal, Revision, Timestamp, leader_principal};

/// How long a plan can be applied. After a day, too many of its assumptions are wrong.
const PROPOSAL_LIFETIME: Millis = Millis::from_secs(24 * 3600);
/// How long a plan is kept after it has ended.
const KEPT_AFTER_END: Millis = Millis::from_secs(7 * 24 * 3600);

/// The state of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunState {
    /// The plan has not been applied.
    Proposed,
    /// The plan was applied, and waits until no other plan uses its clusters.
    Queued,
    /// The leader carries out the plan.
    Running,
    /// No move of the plan begins, and the plan stops no tenant.
    Paused,
    /// Every move is done, skipped or failed.
    Done,
    /// The plan was ended early.
    Aborted,
}

impl RunState {
    /// Every state.
    pub const ALL: [Self; 6] = [Self::Proposed, Self::Queued, Self::Running, Self::Paused, Self::Done, Self::Aborted];

    /// Whether the plan was applied and has not ended.
    #[must_use]
    pub fn is_active(self) -> bool {
        match self {
            Self::Queued | Self::Running | Self::Paused => true,
            Self::Proposed | Self::Done | Self::Aborted => false,
        }
    }

    /// The state as a word. Rejections contain these words, so they never change.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Proposed => "proposed",
            Self::Queued => "queued",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Done => "done",
            Self::Aborted => "aborted",
        }
    }
}

/// Why a move never began. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Skip {
    /// An assumption of the move no longer held.
    #[error("{0}")]
    Changed(String),
    /// The plan was aborted.
    #[error("the plan was aborted")]
    PlanAborted,
}

/// Why a migration did not bring its tenant to the target. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Setback {
    /// The migration was rolled back.
    #[error("its migration was aborted: {0}")]
    Aborted(AbortCause),
    /// The tenant returns to its source after the switch.
    #[error("the tenant did not become ready in the target, and returns")]
    Returned,
    /// The tenant was deleted.
    #[error("the tenant was deleted")]
    Deleted,
    /// A restore or a forgotten cluster has ended the migration.
    #[error("its migration was ended by a restore, or because a cluster was forgotten")]
    Interrupted,
}

/// The state of one move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveState {
    /// The move has not begun.
    Waiting,
    /// The tenant's migration is in progress, and has not reached its soak time.
    Moving,
    /// The tenant is in its target. The source keeps the tenant's room until the soak time ends.
    Done,
    /// The move never began.
    Skipped(Skip),
    /// The move began, but the tenant is not in its target.
    Failed(Setback),
}

impl MoveState {
    /// Whether the state can still change.
    #[must_use]
    pub fn is_open(&self) -> bool {
        match self {
            Self::Waiting | Self::Moving => true,
            Self::Done | Self::Skipped(_) | Self::Failed(_) => false,
        }
    }
}

/// The move of a plan that a migration carries out. The record exists while the move is [`MoveState::Moving`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMove {
    pub plan: Name,
    /// Index of the move in the plan.
    pub index: u32,
}

/// The order to carry out a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The caller that applied the plan.
    pub by: Principal,
    /// The log entry that applied the plan. Plans that use the same cluster start in this order.
    pub revision: Revision,
    pub lost_data: LostData,
}

/// What a failover does with tenants whose data is in the lost cluster. The first two variants have the bytes of a `bool`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LostData {
    /// They stay.
    Keep,
    /// They start with empty volumes.
    GiveUp,
    /// They get their backups. The value decides for tenants without a backup.
    Restore { accepts_loss: bool },
}

impl LostData {
    #[must_use]
    pub fn is_given_up(self) -> bool {
        matches!(self, Self::GiveUp | Self::Restore { accepts_loss: true })
    }
}

/// Why a plan was paused or aborted. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Halt {
    /// A caller requested it.
    #[error("requested by {0}")]
    Requested(Principal),
    /// The state was restored from a backup.
    #[error("a backup was restored")]
    Restored,
    /// The plan's cluster was deleted.
    #[error("its cluster was deleted")]
    ClusterDeleted,
    /// The cluster of a failover is not lost.
    #[error("the agent of its cluster reports again, so the cluster is not stopped")]
    ClusterReports,
    /// A failover would lose data that the plan does not list.
    #[error("tenant {0} has data in the cluster, and the plan does not list it; make a new plan")]
    UnlistedData(Name),
    /// A canary has failed, or no canary could move.
    #[error("the canary {0} did not move, so the other tenants stay")]
    Canary(Name),
    /// An operator's drain or plan concerns a cluster of an automatic plan.
    #[error("an operator's order for cluster {0} goes first")]
    Outranked(Name),
    /// An operator has turned off the automatic work that the plan belongs to.
    #[error("an operator has turned this automatic work off")]
    TurnedOff,
    /// A failover would start a tenant without the copy that the plan lists.
    #[error("tenant {0} can no longer start with the older copy that the plan lists; make a new plan")]
    CopyUnusable(Name),
}

/// The progress of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub state: RunState,
    /// The state of each move, in the order of the plan.
    pub moves: Vec<MoveState>,
    /// `None` until the plan is applied.
    pub approval: Option<Approval>,
    /// When the plan began to run.
    pub started: Option<Timestamp>,
    /// When the plan was done or aborted.
    pub ended: Option<Timestamp>,
    /// Why the plan is paused or aborted.
    pub halt: Option<Halt>,
    /// Whether the cordon of the plan's cluster is the plan's own: the cluster took tenants before, and no request has set the cordon since.
    pub has_cordoned: bool,
    /// How long moves were in progress before `busy_since`.
    pub(crate) busy: Millis,
    /// Since when at least one move is in progress.
    pub(crate) busy_since: Option<Timestamp>,
}

impl Run {
    /// The progress of a plan that has not been applied.
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            state: RunState::Proposed,
            moves: vec![MoveState::Waiting; plan.moves.len()],
            approval: None,
            started: None,
            ended: None,
            halt: None,
            has_cordoned: false,
            busy: Millis(0),
            busy_since: None,
        }
    }

    /// Changes the state of a move. `index` must exist.
    pub(crate) fn set_move(&mut self, index: usize, state: MoveState, now: Timestamp) {
        self.moves[index] = state;
        self.busy = self.busy_time(now);
        self.busy_since = self.moves.contains(&MoveState::Moving).then_some(now);
    }

    /// How long moves of the plan have been in progress. [`super::Limits::duration`] limits this time.
    #[must_use]
    pub fn busy_time(&self, now: Timestamp) -> Millis {
        Millis(self.busy.0.saturating_add(self.busy_since.map_or(0, |since| now.since(since).0)))
    }

    /// Whether the plan keeps other plans out of its clusters.
    #[must_use]
    pub fn holds_clusters(&self) -> bool {
        self.state.is_active() && self.started.is_some()
    }

    /// Whether the leader has applied the plan.
    #[must_use]
    pub fn is_automatic(&self) -> bool {
        self.approval.as_ref().is_some_and(|approval| approval.by == leader_principal())
    }

    /// The moves of `plan` whose migrations are in progress.
    pub(crate) fn in_progress<'a>(&'a self, plan: &'a Plan) -> impl Iterator<Item = &'a Move> {
        plan.moves.iter().zip(&self.moves).filter(|(_, state)| **state == MoveState::Moving).map(|(planned, _)| planned)
    }

    /// Whether an operator gives up the data that the plan lists.
    #[must_use]
    pub fn accepts_loss(&self) -> bool {
        self.approval.as_ref().is_some_and(|approval| approval.lost_data.is_given_up())
    }

    /// Whether a failover gives tenants their backups.
    #[must_use]
    pub fn restores(&self) -> bool {
        self.approval.as_ref().is_some_and(|approval| matches!(approval.lost_data, LostData::Restore { .. }))
    }

    /// When the plan is deleted; `None` while it is active.
    #[must_use]
    pub fn expires(&self, stored: &StoredPlan) -> Option<Timestamp> {
        let unapplied = (self.state == RunState::Proposed).then(|| stored.created_at.after(PROPOSAL_LIFETIME));
        self.ended.map(|ended| ended.after(KEPT_AFTER_END)).or(unapplied)
    }
}
