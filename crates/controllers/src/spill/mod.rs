//! Carries out the orders of the placement service: creates, equips, resizes and deletes rented clusters, and reports their state.
//!
//! This is a client of the placement service. `roadstead_core::spill` decides each step; a [`cloud::Cloud`] only shows what exists and carries
//! out actions.
//!
//! In reading order: [`cloud`] (the interface), [`round`] (one step for every order), [`cluster_api`] (real clouds), `versions` and
//! [`dry_run`] (whether a pool can be ordered), [`pool_checks`] (repeats the dry run).

pub mod cloud;
pub mod round;
pub mod cluster_api;
mod versions;
pub mod dry_run;
pub mod pool_checks;
