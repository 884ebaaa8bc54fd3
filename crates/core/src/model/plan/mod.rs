//! Plans: stored lists of moves that an operator approves and the leader carries out. Requires [`crate::model::FeatureLevel::PLANS`].
//!
//! [`crate::decide::planning`] makes a [`Plan`]. The plan is written to the log and never changes; its progress is a separate record, the
//! [`Run`]. The leader makes no choices when it carries out a plan: it checks each move again, and begins or skips it.

mod policy;
mod record;
mod run;
mod command;

pub use command::{PlanCommand, PlanControl, PlanRequest};
pub use policy::{PlanPolicy, Rebalancer, RebalancerMode};
pub use record::{Limits, MAX_MOVES, MAX_PLANS, MAX_STAYING, MAX_TEXT_BYTES, Move, Outlook, Plan, Purpose, Staying, StoredPlan};
pub use run::{Approval, Halt, LostData, MoveState, PlannedMove, Run, RunState, Setback, Skip};
