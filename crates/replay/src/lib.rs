//! Replays a history of tenants through the real core, planner and forecast, in virtual time. Only agents and providers are models.
//!
//! Modules in reading order: [`trace`] (reads a history), `provider` and `agents` (the models), `service` (a leader without followers),
//! `outcome` (what is measured), `run` (advances the time). [`density`] runs a made-up load of sleeping tenants instead.

pub mod trace;
mod provider;
mod agents;
mod service;
mod outcome;
mod run;
pub mod density;

pub use outcome::{ClusterOutcome, Outcome, Sample, Waits};
pub use run::{Life, Scenario, replay};
pub use service::{Error, Service};
