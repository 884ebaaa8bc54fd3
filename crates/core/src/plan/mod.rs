//! Plans: stored lists of moves that an operator approves and the leader carries out. Requires [`crate::command::FeatureLevel::PLANS`].
//!
//! [`make`] asks [`crate::planner`] for the moves, outside of the replica's thread. The resulting [`Plan`] is written to the log and never
//! changes; its progress is a separate record, the [`Run`]. The leader makes no choices when it carries out a plan: it checks each move
//! again, and begins or skips it (see [`crate::decide`]).
//!
//! Modules in reading order: `policy` (goals, budgets, the rebalancer), `record` (the plan), `run` (its progress), `command` (requests and
//! commands), `read` (queries of the state), `make` (from an order to a plan), `remaining` (the tenants that a plan leaves),
//! `windows` (moves whose windows no longer overlap), `upgrade` (upgrades in place), `canaries` (what the first moves of an upgrade prove),
//! `failover` (which data a lost cluster has),
//! `automatic` (plans that the leader makes by itself).

mod policy;
mod record;
mod run;
mod command;
mod read;
mod make;
mod remaining;
mod windows;
mod upgrade;
mod canaries;
mod failover;
mod automatic;

pub use automatic::{Automatic, Wish};
pub(crate) use canaries::{Proof, proof, proof_before_stop, refutation, trials};
pub use command::{PlanCommand, PlanControl, PlanRequest};
pub(crate) use failover::{for_restart, has_data, is_unreachable, unlisted_loss};
pub(crate) use make::copy_cost;
pub use make::{ClassObstacle, Order, RUNS_ELSEWHERE, make, make_at, name_for};
pub use policy::{PlanPolicy, Rebalancer, RebalancerMode};
pub use record::{Limits, MAX_MOVES, MAX_PLANS, MAX_STAYING, MAX_TEXT_BYTES, Move, Outlook, Plan, Purpose, Staying, StoredPlan};
pub use remaining::{LeftByFailover, Remaining, awaited_departure, left_by_failover, remaining};
pub use run::{Approval, Ending, Halt, MoveState, PlannedMove, Run, RunState, Setback, Skip};
pub use upgrade::explain_upgrade;
pub use windows::conflicting_planned_moves;
pub(crate) use windows::{check_applicable, group_conflicts};
