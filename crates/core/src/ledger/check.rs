//! Checks whether a cluster takes a tenant, and lists the reasons if it does not.

use super::counts::free;
use super::{Ledger, Neighbours, Refusal, Residents, Site};
use crate::model::{ClusterId, ClusterState, RESOURCE_COUNT, Resource, ShardId, TenantSpec};

impl Ledger {
    /// Checks every hard limit (caps, shard, resources, largest pod, state) and every constraint for one shard.
    ///
    /// The ledger must not count the tenant. To check a tenant's own place, remove the tenant first.
    ///
    /// # Errors
    /// The first refusal, in a fixed order: constraints, state, affinity, caps, resources, static volumes.
    pub fn check(&self, residents: &dyn Residents, spec: &TenantSpec, cluster: ClusterId, shard: ShardId) -> Result<(), Refusal> {
        let Some(site) = self.site(cluster) else { return Err(unknown()) };
        let neighbours = Neighbours::of(self, residents, spec);
        let mut refusals = Vec::new();
        self.cluster_refusals(&neighbours, spec, cluster, site, &mut refusals);
        if refusals.is_empty() {
            neighbours.shard_refusals(site, cluster, shard, &mut refusals);
        }
        if let Some(refusal) = refusals.into_iter().next() {
            return Err(refusal);
        }
        self.check_shard(site, cluster, shard)?;
        residents.last_refusal(spec, cluster).map_or(Ok(()), Err)
    }

    /// Checks only hard limits, for a tenant that stays in its cluster. Does not check constraints or the cluster's state.
    ///
    /// The ledger must not count the tenant: remove the tenant first.
    ///
    /// # Errors
    /// The first refusal.
    pub fn check_limits(&self, spec: &TenantSpec, cluster: ClusterId, shard: ShardId) -> Result<(), Refusal> {
        let Some(site) = self.site(cluster) else { return Err(unknown()) };
        let pod = spec.requests.largest_pod;
        if !site.takes_pod(pod) {
            return Err(Refusal::LargestPod { wanted: pod, largest: site.largest_node(pod) });
        }
        if self.tenants(cluster) >= site.spec.tenant_cap {
            return Err(Refusal::TenantCap { limit: site.spec.tenant_cap });
        }
        self.check_shard(site, cluster, shard)?;
        let mut refusals = Vec::new();
        self.resource_refusals(spec.requests.total.to_array(), cluster, site, &mut refusals);
        refusals.into_iter().next().map_or(Ok(()), Err)
    }

    /// The first shard with fewer tenants than the shard cap, among the cluster's shards `0..shards`.
    pub(crate) fn first_shard_with_room(&self, cluster: ClusterId, shards: u16) -> Option<ShardId> {
        let cap = self.site(cluster)?.spec.shard_cap;
        (0..shards).map(ShardId).find(|shard| self.shard_tenants(cluster, *shard) < cap)
    }

    /// Adds to `refusals` every refusal by the cluster that does not depend on the shard, in a fixed order.
    pub(crate) fn cluster_refusals(
        &self,
        neighbours: &Neighbours<'_>,
        spec: &TenantSpec,
        cluster: ClusterId,
        site: &Site,
        refusals: &mut Vec<Refusal>,
    ) {
        site.refusals(spec, refusals);
        if site.fenced {
            refusals.push(Refusal::Fenced);
        }
        match self.cluster_state(cluster) {
            Some(ClusterState::Active) | None => {}
            Some(state) => refusals.push(Refusal::State(state)),
        }
        neighbours.cluster_refusals(site, cluster, refusals);
        let row = self.counts.row_ref(cluster);
        if row.tenants >= site.spec.tenant_cap {
            refusals.push(Refusal::TenantCap { limit: site.spec.tenant_cap });
        }
        if row.shard_room == 0 {
            refusals.push(Refusal::Shards { limit: u32::from(site.spec.max_shards) });
        }
        self.resource_refusals(spec.requests.total.to_array(), cluster, site, refusals);
    }

    /// Whether a cluster has room for these resources. Exact, unlike the rounded numbers in `columns`.
    pub(crate) fn has_room(&self, wanted: [u64; RESOURCE_COUNT], cluster: ClusterId, site: &Site) -> bool {
        let row = self.counts.row_ref(cluster);
        wanted.into_iter().zip(row.used).zip(site.limit).all(|((wanted, used), limit)| wanted <= free(used, limit))
    }

    /// The free amount of a resource in a cluster.
    pub(crate) fn free(&self, resource: Resource, cluster: ClusterId, site: &Site) -> u64 {
        free(self.counts.row_ref(cluster).used[resource as usize], site.limit[resource as usize])
    }

    fn resource_refusals(&self, wanted: [u64; RESOURCE_COUNT], cluster: ClusterId, site: &Site, refusals: &mut Vec<Refusal>) {
        for resource in Resource::ALL {
            let (wanted, limit) = (wanted[resource as usize], site.limit_without_credit(resource));
            let free = self.free(resource, cluster, site);
            if wanted > free {
                refusals.push(Refusal::Resource { resource, wanted, free, limit });
            }
        }
    }

    fn check_shard(&self, site: &Site, cluster: ClusterId, shard: ShardId) -> Result<(), Refusal> {
        if shard.0 >= site.spec.max_shards || self.shard_tenants(cluster, shard) >= site.spec.shard_cap {
            return Err(Refusal::Shard { shard, limit: site.spec.shard_cap });
        }
        Ok(())
    }
}

fn unknown() -> Refusal {
    Refusal::Constraint { which: "cluster", detail: "there is no such cluster".to_owned() }
}
