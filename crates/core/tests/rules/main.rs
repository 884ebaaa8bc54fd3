//! Tests of the rules for requests and commands, with one test per rule.

#[path = "../common/mod.rs"]
mod common;

mod capacity;
mod classes;
mod clusters;
mod details;
mod draining;
mod forecasting;
mod giving_back;
mod growth;
mod history;
mod life;
mod log;
mod moving_fleet;
mod moving;
mod move_checks;
mod move_controls;
mod move_limits;
mod move_restores;
mod last_copy;
mod notices;
mod plan_fleet;
mod plans;
mod plan_kinds;
mod maintenance;
mod planning;
mod queue;
mod rebalancing;
mod removals;
mod renting;
mod renting_fleet;
mod restore;
mod restore_fleet;
mod restored_changes;
mod restored_failures;
mod restored_renting;
mod rollouts;
mod secrets;
mod spending;
mod spill_steps;
mod shared_disks;
mod static_volumes;
mod stops;
mod tokens;
mod waiting;
