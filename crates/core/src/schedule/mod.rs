//! Chooses the cluster and shard of a tenant. The choice considers all clusters, and is deterministic, because it uses only integers.
//!
//! [`place()`] decides, and [`explain`] gives the details of the same decision. Modules in reading order: `answer`, `place`, `score`
//! (which cluster is best), `reason` (the stored reason of a decision), `scan` (a fast search for the best cluster), `cache` (the input of
//! the scan), `why_not` (why no cluster fits), `report` (refusals by cause).

mod answer;
mod place;
mod reason;
mod report;
mod scan;
mod score;
mod cache;
mod why_not;
#[cfg(test)]
mod tests;

pub use answer::{Explanation, Unplaceable, Verdict};
pub use cache::PlacementCache;
pub use place::{explain, place};
pub use reason::{Cause, Reason, Shortfall, describe_reason};
pub use report::{MAX_EXAMPLES, RefusalGroup, describe_refusal, group};

pub(crate) use reason::Tally;
pub(crate) use score::{choose_shard, shard_refusals};
