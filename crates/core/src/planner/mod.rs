//! Computes plans: which tenants move where, in which order, and why.
//!
//! The goals give the fleet a cost in points. The planner looks for moves that lower this cost by more than their bars, within the budget.
//! It works in rounds. Each round searches on a fast model of the fleet, and then checks every move with the ledger and the scheduler's own
//! functions, which alone decide what is allowed. The plan is complete when a round finds nothing. That round is the same computation as a
//! new plan for the resulting fleet, so such a plan is empty.
//!
//! Effort is counted in evaluations, not in time, so the same input always gives the same plan. Modules in reading order:
//!
//! 1. Input and output: `snapshot`, `proposal`, `solve` (the rounds). The goals are in [`crate::model::goals`].
//! 2. What is asked: `task` (the rules of each kind of plan), `movable` (which tenants may move), `calendar` (when they may move).
//! 3. The model: `cost` (of one cluster), `spread` and `reserve` (costs that span clusters), `hosts` and `problem` (the clusters and tenants
//!    of one round), `layout` (where the tenants are during a search), `mirror` (the layout in the ledger).
//! 4. The search: `search` (its steps), `greedy`, `emptying`, `packing`, `making_room`, `annealing`, `ordering`, and `dice`.
//! 5. The result: `books` (exact checks), `timetable`, `sequence` (the accepted moves), `groups` (tenants that must stay together),
//!    `report` (what stays, and why), `failover`.

mod snapshot;
mod proposal;
mod solve;

mod task;
mod movable;
mod calendar;

mod cost;
mod spread;
mod reserve;
mod hosts;
mod problem;
mod layout;
mod mirror;

mod search;
mod greedy;
mod emptying;
mod packing;
mod making_room;
mod annealing;
mod ordering;
mod dice;

mod books;
mod timetable;
mod sequence;
mod groups;
mod report;
mod failover;

pub use proposal::{Casualty, ClusterChange, Data, Error, Fullness, Limit, MAX_STAYS, Move, Proposal, Reason, Stay, StayReason};
pub use snapshot::{Kind, Snapshot};
pub use solve::plan;

pub(crate) use solve::relieve_directly;
