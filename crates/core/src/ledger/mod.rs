//! The ledger: the limits of every cluster and everything that counts against them, in dense arrays.
//!
//! Counting is additive: [`Ledger::add`] and [`Ledger::remove`] are exact inverses, in any order. The applied state has one ledger; the
//! leader's working copy has a second ledger that also counts proposals in flight. The ledger stores sums, not tenants.
//!
//! A clone shares all data with the original. When one of the two changes, it first copies the data that it changes: a whole dense array
//! (tens of microseconds for 1,000 clusters), or a small part of a map.
//!
//! Modules in reading order: `site` (limits and other facts of one cluster), `fit` (unused room on nodes), `counts`, `shard_counts` and
//! `owners` (the sums), `tables` (the ledger itself), `counting` (adding and removing tenants), `affinity` and `residents` (other tenants),
//! `refusal` and `check` (limits), `columns` and `layout` (the sums as the scan reads them), `load` (the sums as one vector), `hash`.

mod site;
mod fit;
mod counts;
mod shard_counts;
mod owners;
mod tables;
mod counting;
mod affinity;
mod residents;
mod refusal;
mod check;
mod columns;
mod layout;
mod load;
mod hash;

pub use refusal::Refusal;
pub use residents::{CombinedResidents, PlacedTenants, Residents};
pub use tables::Ledger;

pub(crate) use affinity::{Neighbours, resident_detail};
pub(crate) use columns::{BLOCK, Block, COLUMN_COUNT, Closed, SHARE_STEP_PPM, is_vague, steps_of_key, wanted_steps};
pub(crate) use counting::Claim;
pub(crate) use hash::{BuildFold, mix};
pub(crate) use layout::Layout;
pub(crate) use load::{DIMENSIONS, Load, TENANTS};
pub(crate) use site::{PoolRank, Site, taint_text};
