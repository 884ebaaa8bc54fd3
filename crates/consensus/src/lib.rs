//! Raft as a pure state machine: [`replica::Replica::handle`] takes an event and the time, and returns work for the driver.
//!
//! This crate uses no async runtime, clock, random numbers, files or sockets. The server's driver thread and the simulator carry out the
//! same outputs. Modules in reading order:
//!
//! 1. For callers: [`interface`] (inputs and outputs), [`member`] (ids, addresses, changes of the group), [`config`], [`recover`] (after
//!    the loss of a majority).
//! 2. [`replica`]: one member of the group around raft-rs. Each of its submodules implements one duty.
//! 3. The parts of a replica, which do not depend on [`replica`]: `startup` (checks of what is on disk), `state_machine` (the effect of
//!    entries), `leadership` (data of a leader), `requests`, `reads`, `log_tail` (entries in memory), `pending_writes`,
//!    `snapshot_transfers`, `digests`, `clock` (replicated time), `election_timeout`, `messages` (between replicas).

pub mod interface;
pub mod member;
pub mod config;
pub mod recover;

pub mod replica;

mod startup;
mod state_machine;
mod leadership;
mod requests;
mod reads;
mod log_tail;
mod pending_writes;
mod snapshot_transfers;
mod digests;
mod clock;
mod election_timeout;
mod messages;

pub use messages::is_heartbeat;
