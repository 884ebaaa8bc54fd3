//! Tenants and resources as one vector, for code that treats all limits of a cluster alike.

use super::{Ledger, Site};
use crate::model::{ClusterId, ClusterState, RESOURCE_COUNT, Resources};

/// The number of amounts in a [`Load`].
pub(crate) const DIMENSIONS: usize = RESOURCE_COUNT + 1;
/// The position of the number of tenants in a [`Load`].
pub(crate) const TENANTS: usize = RESOURCE_COUNT;

/// An amount of every resource, followed by a number of tenants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Load(pub(crate) [u64; DIMENSIONS]);

impl Load {
    pub(crate) fn new(resources: Resources, tenants: u32) -> Self {
        let [cpu, memory, pods, storage, attachments] = resources.to_array();
        Self([cpu, memory, pods, storage, attachments, tenants.into()])
    }

    #[inline]
    pub(crate) fn tenants(&self) -> u64 {
        self.0[TENANTS]
    }

    pub(crate) fn resources(&self) -> Resources {
        Resources::from_array(std::array::from_fn(|resource| self.0[resource]))
    }

    /// The sum of each amount, at most `u64::MAX`.
    #[inline]
    pub(crate) fn plus(&self, other: &Self) -> Self {
        self.zip(other, u64::saturating_add)
    }

    /// The difference of each amount; zero if it is negative.
    #[inline]
    pub(crate) fn minus(&self, other: &Self) -> Self {
        self.zip(other, u64::saturating_sub)
    }

    /// The smaller of each amount.
    pub(crate) fn least(&self, other: &Self) -> Self {
        self.zip(other, u64::min)
    }

    /// Whether no amount is greater than in `limit`.
    #[inline]
    pub(crate) fn is_within(&self, limit: &Self) -> bool {
        (0..DIMENSIONS).all(|dimension| self.0[dimension] <= limit.0[dimension])
    }

    #[inline]
    fn zip(mut self, other: &Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        for dimension in 0..DIMENSIONS {
            self.0[dimension] = combine(self.0[dimension], other.0[dimension]);
        }
        self
    }
}

impl Site {
    /// The hard limits of the cluster.
    pub(crate) fn limits(&self) -> Load {
        Load::new(Resources::from_array(self.limit), self.spec.tenant_cap)
    }
}

impl Ledger {
    /// Everything that counts in a cluster.
    pub(crate) fn load(&self, cluster: ClusterId) -> Load {
        Load::new(self.used(cluster), self.tenants(cluster))
    }

    /// Whether a cluster takes tenants as long as its load is within [`Site::limits`].
    pub(crate) fn is_open(&self, cluster: ClusterId) -> bool {
        let is_active = |site: &Site| !site.fenced && site.state() == ClusterState::Active;
        self.site(cluster).is_some_and(is_active) && self.counts.row_ref(cluster).shards_over == 0
    }
}
