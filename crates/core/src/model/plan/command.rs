//! Requests and commands about plans, their policy, and maintenance windows.

use serde::{Deserialize, Serialize};

use super::{Plan, PlanPolicy};
use crate::model::maintenance::{ClockLag, WindowSpec};
use crate::model::{MovePolicy, Name, Placement, PolicySpec, Revision, TenantId};

/// What an operator may do with a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanControl {
    /// Carry out a plan that is not a failover.
    Apply,
    /// Begin no move, and stop no tenant.
    Pause,
    /// End a pause.
    Resume,
    /// End the plan, and abort its migrations that have not stopped their tenants yet.
    Abort,
    /// Carry out a failover. The operator has made sure that the cluster is stopped for good.
    FailOver {
        /// Whether tenants with data in the cluster start elsewhere with empty volumes. The cluster is then forgotten.
        accepts_loss: bool,
    },
    /// Like `FailOver`, but tenants with a backup get its data. Requires [`crate::model::FeatureLevel::BACKUPS`].
    Restore { accepts_loss: bool },
}

/// A request. It leaves nothing for the leader to decide, so it is written to the log as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanRequest {
    Store {
        plan: Box<Plan>,
        /// Whether to apply the plan at once. Refused for a failover.
        apply: bool,
    },
    /// Apply, pause, resume or abort a plan.
    Control {
        name: Name,
        /// What to do.
        control: PlanControl,
    },
    /// Replace the policy, including its settings for plans. Other requests leave these settings unchanged.
    PutPolicy {
        spec: Box<PolicySpec>,
        /// The settings for moves; `None` leaves them unchanged.
        moves: Option<Box<MovePolicy>>,
        /// The settings for plans.
        plans: Box<PlanPolicy>,
        /// Reject the request if the policy changed since this revision.
        expected: Option<Revision>,
    },
    /// Create or replace a maintenance window.
    PutWindow {
        spec: Box<WindowSpec>,
        /// Reject the request if the window changed since this revision.
        expected: Option<Revision>,
    },
    /// Delete a maintenance window.
    DeleteWindow {
        /// Name of the window.
        name: Name,
    },
    /// Record how far replicated time is behind the wall clock. Only the leader requests this.
    RecordLag(ClockLag),
}

impl PlanRequest {
    /// Whether the request is rejected after a restore until every cluster has reported.
    pub(crate) fn needs_reports_of_all_clusters(&self) -> bool {
        match self {
            Self::Store { .. } | Self::Control { .. } => true,
            Self::PutPolicy { .. } | Self::PutWindow { .. } | Self::DeleteWindow { .. } | Self::RecordLag(_) => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanCommand {
    /// Carry out a request.
    Requested(PlanRequest),
    /// Start a queued plan.
    Start { name: Name },
    /// Begin a move, and record this in the plan. One command does both, so a new leader neither repeats nor forgets the move.
    BeginMove {
        name: Name,
        /// Index of the move.
        index: u32,
        /// The tenant of that move.
        id: TenantId,
        /// The tenant's place in the planned target.
        placement: Placement,
    },
    /// Skip moves whose assumptions no longer hold.
    SkipMoves {
        name: Name,
        /// The index of each move, with a message about what has changed.
        moves: Vec<(u32, String)>,
    },
    /// End a running plan as [`super::Run::ending`] says.
    End { name: Name },
    /// Delete the plans that have expired by replicated time.
    Expire,
}

impl PlanCommand {
    /// Whether the command is rejected after a restore until every cluster has reported.
    pub(crate) fn needs_reports_of_all_clusters(&self) -> bool {
        match self {
            Self::Requested(request) => request.needs_reports_of_all_clusters(),
            Self::Start { .. } | Self::BeginMove { .. } | Self::SkipMoves { .. } | Self::End { .. } | Self::Expire => true,
        }
    }
}
