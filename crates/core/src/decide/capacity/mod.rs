//! Decides how much cloud capacity is rented. The leader makes one pass a second, and only if a pool has cloud settings.
//!
//! A pass first gives up orders that have failed. Otherwise it places waiting, drained and expected tenants in a draft of the rented clusters, buys
//! what the draft needs, and gives back what the draft has left unused for long enough. Modules in reading order: `packing` (pods
//! on nodes), `draft`, `backtest` (the margin that a pool's goal needs),
//! `expected` (tenants from the forecast), `drained` (tenants of draining clusters), `buy` (the choice of pools), `give_back`
//! (shrinking, and the way home), `renting`, `pass`.

mod packing;
mod draft;
mod backtest;
mod expected;
mod drained;
mod buy;
mod give_back;
mod renting;
mod pass;

pub(super) use drained::surplus_sleepers;
pub(super) use pass::decide_capacity;
pub(super) use renting::Renting;
