//! Carries out the orders of the placement service: creates, equips, resizes and deletes rented clusters, and reports their state.
//!
//! This is a client of the placement service. `roadstead_core::spill` decides each step; a [`cloud::Cloud`] only shows what exists and carries
//! out actions.
//!
//! In reading order: [`cloud`] (the interface), [`round`] (one step for every order), [`cluster_api`] (real clouds).

pub mod cloud;
pub mod round;
pub mod cluster_api;
