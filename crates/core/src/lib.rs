//! All decisions of Roadstead, as pure functions.
//!
//! This crate uses no clock, no random numbers, no files and no sockets. The time is an argument ([`model::Timestamp`], taken from the
//! replicated log). The modules are layers, and each imports only layers that come before it. `cargo xtask test purity` checks this.
//!
//! 1. [`model`]: terms, records, requests and commands. It decides nothing. [`codec`] encodes them.
//! 2. [`ledger`]: limits, and what counts against them. [`schedule`] chooses a cluster with it.
//! 3. [`state`]: the replicated state, with its indexes, its digest and its snapshots.
//! 4. [`rules`]: checks, prices and next steps. They read the state, and never change it.
//! 5. [`planner`]: which tenants should move. [`apply`]: the only code that changes the state. Neither knows the other.
//! 6. [`decide`]: the leader, which turns requests and the passing of time into commands.
//!
//! Two modules need only the model: [`reconcile`] (what an agent does next) and [`spill`] (what happens next to a rented cluster).
//! [`sabotage`] has the deliberate faults that the simulator must find, and every layer may import it.

pub mod model;
pub mod codec;
pub mod ledger;
pub mod schedule;
pub mod state;
pub mod rules;
pub mod planner;
pub mod apply;
pub mod decide;
pub mod reconcile;
pub mod spill;
pub mod sabotage;
