//! Commands that move tenants between clusters.
//!
//! Modules in reading order: `begin` (`move`), `control` (`migration`), `drain`, `rebalance`, `recovery`, `follow` (`--wait` and `--watch`), `read`
//! (`get` and `describe` of migrations), `document` (a migration as a document, a table row and text), `troubles` (what holds a
//! migration up), `ways` (`--volumes`), `stops` (what `admin restore` waits for).

mod begin;
mod control;
mod drain;
mod rebalance;
pub(crate) mod recovery;
mod follow;
pub mod read;
mod document;
mod troubles;
mod ways;
pub(super) mod stops;

pub use begin::Move;
pub use control::MigrationVerb;
pub use drain::Drain;
pub use rebalance::Rebalance;
