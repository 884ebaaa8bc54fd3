//! The results of a search for a place.

use crate::ledger::Refusal;
use crate::model::{ClusterId, Placement, ShardId};

/// No cluster fits the tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unplaceable {
    /// The encoded [`super::Reason`], at most [`crate::model::MAX_REASON_BYTES`].
    pub reason: Vec<u8>,
}

/// The result for one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The tenant fits.
    Fits {
        /// The shard in which the tenant would be placed.
        shard: ShardId,
        /// The terms of the score, the most important first. Greater is better.
        terms: Vec<(&'static str, i64)>,
        /// Disadvantages of the cluster that are no reason to refuse the tenant, as messages for people.
        warnings: Vec<String>,
    },
    /// The tenant does not fit, for these reasons.
    Refuses(Vec<Refusal>),
}

/// The details of one decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The result of [`super::place()`].
    pub decision: Result<Placement, Unplaceable>,
    /// Every cluster: first the clusters that fit, beginning with the best, then all others by number.
    pub clusters: Vec<(ClusterId, Verdict)>,
}
