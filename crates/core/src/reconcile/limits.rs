//! How many tenants an agent changes or removes at a time.

use crate::model::Millis;

/// Limits on how many tenants are changed or removed at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of tenants whose running objects are changed at the same time, including changes that a previous agent began. New
    /// tenants do not count, since they have no users yet. Repairs do not count: they only restore objects as they were when the tenant was
    /// last ready.
    pub max_changing: usize,
    /// How long a changed tenant counts as changing if it does not become ready.
    pub change_timeout: Millis,
    /// The maximum number of removals within `removal_window` that need no approval. In a large cluster, the maximum is
    /// `removals_per_mille` of its tenants, if that number is greater.
    pub removals: usize,
    /// See `removals`.
    pub removals_per_mille: usize,
    /// See `removals`.
    pub removal_window: Millis,
}

impl Default for Limits {
    /// At most 20 tenants of a class are changed at the same time, and a change counts for at most ten minutes. Within ten minutes, at most 5 tenants
    /// are removed without an approval. In a large cluster, this limit is 1 % of its tenants.
    fn default() -> Self {
        let ten_minutes = Millis::from_secs(600);
        Self { max_changing: 20, change_timeout: ten_minutes, removals: 5, removals_per_mille: 10, removal_window: ten_minutes }
    }
}

impl Limits {
    /// The maximum number of removals that need no approval, in a cluster with this number of tenants.
    pub(super) fn max_removals(&self, tenants: usize) -> usize {
        self.removals.max(tenants * self.removals_per_mille / 1000)
    }
}
