//! Turns requests into commands. This happens on the leader only, on a working copy of the ledger.
//!
//! A proposal is in flight until it is applied. [`WorkingCopy`] counts the room that proposals in flight will use. It does not yet subtract
//! the room that they will free. [`crate::apply`] checks every decision again.
//!
//! Modules in reading order:
//!
//! - The leader's view: `working_copy`, `follow` (after each entry), `contacts`.
//! - Requests: `request` (one function for each kind of request), `admission` (headroom for a failure), `reports` (requests of agents),
//!   `holds` (reservations of proposals in flight), `confirmations` (risky requests).
//! - Tenants that wait for room: `waiting`, `place_waiting`, `refused`. Tenants that are started in advance: `spare_room`, `spares`.
//! - Which moves begin: `moves` (indexes), `move_counts` (limits on concurrent moves), `target`, `timely` (targets whose windows overlap),
//!   `pass`, `begin`, `queue_report`, `group` (tenants that must stay together), `drain`, `bandwidth` (rates of copies), `move_forecast`
//!   (dry runs), `rebalance` (moves out of full clusters), `plans`, `plan_checks`.
//! - The next steps of running work: `clean_up` (when old volumes are deleted), `soak_reports` (when a cohort may end), `rollout`,
//!   `shared_storage`, `capacity` (what is rented).
//! - `initiative` collects the commands that the leader proposes without a request. `what_if` tries hypothetical placements. [`planning`]
//!   makes plans.

mod working_copy;
mod follow;
mod contacts;

mod request;
mod confirmations;
mod admission;
mod reports;
mod holds;
mod waiting;
mod place_waiting;
mod refused;
mod spare_room;
mod spares;
mod moves;
mod move_counts;
mod target;
mod pass;
mod begin;
mod queue_report;
mod group;
mod drain;
mod bandwidth;
mod move_forecast;
mod rebalance;
mod plans;
mod plan_checks;
mod clean_up;
mod soak_reports;
mod rollout;
mod timely;
mod shared_storage;
mod capacity;
mod initiative;
mod what_if;
pub mod planning;

pub use admission::{explain_admission, headroom_to_keep};
pub use clean_up::report_interval;
pub use confirmations::control_warnings;
pub use contacts::Contacts;
pub use drain::{DrainForecast, Stuck, closed_windows_of_drain, forecast_drain, plans_before_drain};
pub use move_counts::LimitReached;
pub use move_forecast::{MoveForecast, forecast_move};
pub use plans::explain_moves;
pub use queue_report::{QueueReport, QueuedBecause};
pub use rebalance::{MAX_PLANNED, PlannedMove, plan_rebalance};
pub use what_if::WhatIf;
pub use working_copy::{Decision, WorkingCopy};
