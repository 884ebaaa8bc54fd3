//! Benchmarks in which tenants of `roadstead dev` are moved, backed up and restored, with real processes, files and copies.

mod local_fleet;
mod database;
mod restic;
pub(crate) mod freeze;
pub(crate) mod fleet_move;
pub(crate) mod backup;
pub(crate) mod recover;

pub(crate) use database::{WRITER, write_forever};
