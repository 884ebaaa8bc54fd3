//! Commands that move tenants between clusters.
//!
//! Modules in reading order: `begin` (`move`), `control` (`migration`), `changes` (its calls), `drain`, `drains` (their output), `rebalance`,
//! `recovery`, `follow` (`--wait` and `--watch`), `display` (their progress), `ends` (`--wait` after an abort or a finish), `read` (`get` and
//! `describe` of migrations), `document` (a migration as a document, a table row and text), `troubles` (what holds a migration up), `ways`
//! (`--volumes`), `stops` (what `admin restore` waits for).

mod begin;
mod control;
mod changes;
pub(super) mod drain;
pub(super) mod drains;
mod rebalance;
pub(crate) mod recovery;
pub(super) mod follow;
mod display;
mod ends;
pub mod read;
mod document;
mod troubles;
mod ways;
pub(super) mod stops;

pub use begin::Move;
pub(super) use begin::move_to;
pub use control::MigrationVerb;
pub(super) use document::stage_name;
pub use drain::Drain;
pub use rebalance::Rebalance;
