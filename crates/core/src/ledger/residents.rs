//! Queries about individual tenants, which the ledger cannot answer because it contains only sums. Affinity terms that target a tenant by
//! name need that tenant's shards. Placement also needs to know which static volumes the tenants leave free.

use hashbrown::HashMap;

use super::shard_counts::ShardCounts;
use super::{BuildFold, Refusal};
use crate::model::{ClusterId, Name, Owner, ShardId, TenantSpec};

/// Finds the shards of tenants that count in full. The state implements this trait, and the leader's working copy adds tenants from
/// proposals in flight.
pub trait Residents {
    /// Calls `visit` for every shard that a tenant is in: no shard while the tenant waits, two shards while it moves between clusters.
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId));

    /// The owner of a tenant; `None` if it is unknown, as for a tenant that a proposal in flight creates.
    fn owner_of(&self, _tenant: &Name) -> Option<Owner> {
        None
    }

    /// A refusal that the ledger's sums do not show: a new tenant would find no static volume in the cluster, would use up the headroom,
    /// would be apart from its moving group, or the cluster's pool crosses a spending limit.
    ///
    /// May read every tenant of the cluster, so call this after all other checks. Proposals
    /// in flight do not count for static volumes, but [`crate::apply`] repeats that check.
    fn last_refusal(&self, _spec: &TenantSpec, _cluster: ClusterId) -> Option<Refusal> {
        None
    }
}

/// Tenants by name, with the shards that they were placed in.
#[derive(Clone, Debug, Default)]
pub struct PlacedTenants(HashMap<Name, ShardCounts, BuildFold>);

impl PlacedTenants {
    /// Adds a tenant in a shard.
    pub fn add(&mut self, tenant: &Name, cluster: ClusterId, shard: ShardId) {
        self.0.entry(tenant.clone()).or_default().add(cluster, shard);
    }

    /// Removes a tenant from a shard that it was added to.
    ///
    /// # Panics
    /// If the tenant was not added to this shard.
    pub fn remove(&mut self, tenant: &Name, cluster: ClusterId, shard: ShardId) {
        let places = self.0.get_mut(tenant).expect("only a tenant that was added is removed");
        places.remove(cluster, shard);
        if places.is_empty() {
            self.0.remove(tenant);
        }
    }

    /// Combines these tenants with the tenants in `others`.
    #[must_use]
    pub fn combined_with<'a>(&'a self, others: &'a dyn Residents) -> CombinedResidents<'a> {
        CombinedResidents { placed: self, others }
    }
}

impl Residents for PlacedTenants {
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId)) {
        if let Some(places) = self.0.get(tenant) {
            places.iter().for_each(|(cluster, shard, _)| visit(cluster, shard));
        }
    }
}

/// The result of [`PlacedTenants::combined_with`].
pub struct CombinedResidents<'a> {
    placed: &'a PlacedTenants,
    others: &'a dyn Residents,
}

impl Residents for CombinedResidents<'_> {
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId)) {
        self.placed.for_each_shard_of(tenant, visit);
        self.others.for_each_shard_of(tenant, visit);
    }

    fn owner_of(&self, tenant: &Name) -> Option<Owner> {
        self.others.owner_of(tenant)
    }

    fn last_refusal(&self, spec: &TenantSpec, cluster: ClusterId) -> Option<Refusal> {
        self.others.last_refusal(spec, cluster)
    }
}
