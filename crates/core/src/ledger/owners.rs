//! The sums of each owner, and the affinity terms that target an owner or a tenant.

use super::shard_counts::ShardCounts;
use crate::model::{AffinityKind, AffinityTerm, ClusterId, Owner, RESOURCE_COUNT, ShardId, TopologyKey};

/// Affinity terms of residents that target one tenant or one owner. Each term has the shards of the residents whose specs contain it.
/// Sorted by term. The owner is the owner that the target must have.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResidentTerms(Vec<(AffinityKind, TopologyKey, Option<Owner>, ShardCounts)>);

impl ResidentTerms {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Counts one affinity term of a tenant that is placed in `shard` of `cluster`.
    pub(super) fn add(&mut self, term: &AffinityTerm, cluster: ClusterId, shard: ShardId) {
        match self.find(term) {
            Ok(found) => self.0[found].3.add(cluster, shard),
            Err(position) => {
                self.0.insert(position, (term.kind, term.topology.clone(), term.target.owner().cloned(), ShardCounts::one(cluster, shard)));
            }
        }
    }

    /// The exact inverse of [`Self::add`].
    ///
    /// # Panics
    /// If the term was not added.
    pub(super) fn remove(&mut self, term: &AffinityTerm, cluster: ClusterId, shard: ShardId) {
        let found = self.find(term).expect("only a term that was added is removed");
        self.0[found].3.remove(cluster, shard);
        if self.0[found].3.is_empty() {
            self.0.remove(found);
        }
    }

    pub(super) fn find(&self, term: &AffinityTerm) -> Result<usize, usize> {
        let wanted = (term.kind, &term.topology, term.target.owner());
        self.0.binary_search_by(|(kind, topology, owner, _)| (*kind, topology, owner.as_ref()).cmp(&wanted))
    }

    /// The terms that hold for a target of this owner.
    pub(super) fn for_owner<'a>(&'a self, owner: &Owner) -> impl Iterator<Item = (AffinityKind, &'a TopologyKey, &'a ShardCounts)> {
        let terms = self.0.iter().filter(move |(_, _, only, _)| only.as_ref().is_none_or(|only| only == owner));
        terms.map(|(kind, topology, _, shards)| (*kind, topology, shards))
    }
}

/// The sums of one owner.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnerUse {
    /// Tenants that the quota counts, including tenants that count with storage only.
    pub(super) counted: u32,
    /// Tenants among `counted` that count in full.
    pub(super) tenants: u32,
    pub(super) resources: [u128; RESOURCE_COUNT],
    /// Tenants that count in full, by shard.
    pub(super) shards: ShardCounts,
    /// Affinity terms of residents that target this owner.
    pub(super) terms: ResidentTerms,
}

impl OwnerUse {
    pub(super) fn is_empty(&self) -> bool {
        self.counted == 0 && self.shards.is_empty() && self.terms.is_empty()
    }
}
