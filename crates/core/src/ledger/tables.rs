//! The fields of the ledger, and queries of its sums.

use std::sync::Arc;

use imbl::GenericHashMap;
use imbl::shared_ptr::DefaultSharedPtr;

use super::counts::{Counts, ShardLimits};
use super::owners::{OwnerUse, ResidentTerms};
use super::shard_counts::ShardCounts;
use super::{Block, BuildFold, Layout, PoolRank, Site, columns, mix};
use crate::model::sleep::Sleepers;
use crate::model::{Cluster, ClusterId, ClusterState, Name, Owner, Pool, RESOURCE_COUNT, Resources, Revision, ShardId};

pub(super) type Map<K, V> = GenericHashMap<K, V, BuildFold, DefaultSharedPtr>;

/// Limits and use of every cluster, shard and owner.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// Limits and other facts of each cluster, by its number.
    pub(super) sites: Arc<Vec<Option<Arc<Site>>>>,
    /// The sums of each cluster and shard.
    pub(super) counts: Arc<Counts>,
    /// The data of `sites` and `counts` in the form that `schedule::scan` reads. Always up to date.
    columns: Arc<Vec<Block>>,
    /// The position of each cluster in `columns`.
    layout: Arc<Layout>,
    pub(super) owners: Map<Owner, OwnerUse>,
    /// Affinity terms of residents, by the tenant that they target.
    pub(super) terms_by_tenant: Map<Name, ResidentTerms>,
    /// Wrapping sum of the hashes of all entries that are counted now.
    pub(super) fingerprints: u64,
    clusters: u32,
}

impl Ledger {
    /// Adds a cluster, or updates its spec, capacity, state and pool. The cluster's sums and its credit do not change.
    pub fn put_cluster(&mut self, cluster: &Cluster, pool: Option<&Pool>) {
        let site = Site { sleepers: self.sleepers(cluster.id), ..Site::new(cluster, pool).with_credit(self.credit(cluster.id)) };
        let sites = Arc::make_mut(&mut self.sites);
        if sites.len() <= cluster.id.row() {
            sites.resize(cluster.id.row() + 1, None);
        }
        Arc::make_mut(&mut self.counts).relimit(cluster.id, ShardLimits::of(&site.spec));
        let pool = site.pool.clone();
        let before = sites[cluster.id.row()].replace(Arc::new(site));
        self.clusters += u32::from(before.is_none());
        if before.is_none_or(|before| before.pool != pool) {
            self.move_to(cluster.id, Some(&pool));
        }
        self.refresh(cluster.id);
    }

    /// Sets the sleepers of a cluster, and the room that it gains because they count with `share` percent.
    pub(crate) fn set_sleepers(&mut self, cluster: ClusterId, sleepers: Sleepers, share: u32) {
        if let Some(Some(site)) = Arc::make_mut(&mut self.sites).get_mut(cluster.row()) {
            *site = Arc::new(Site { sleepers, ..Site::clone(site).with_credit(sleepers.credit(share)) });
        }
        self.refresh(cluster);
    }

    pub(crate) fn sleepers(&self, cluster: ClusterId) -> Sleepers {
        self.site(cluster).map_or_else(Sleepers::default, |site| site.sleepers)
    }

    pub(crate) fn credit(&self, cluster: ClusterId) -> Resources {
        self.site(cluster).map_or_else(Resources::default, |site| site.credit)
    }

    /// Removes a cluster, which must not have tenants any more.
    pub fn remove_cluster(&mut self, id: ClusterId) {
        if let Some(site) = Arc::make_mut(&mut self.sites).get_mut(id.row()) {
            self.clusters -= u32::from(site.is_some());
            *site = None;
        }
        Arc::make_mut(&mut self.counts).relimit(id, ShardLimits::default());
        self.move_to(id, None);
    }

    /// How many tenants count in a cluster.
    #[must_use]
    pub fn tenants(&self, cluster: ClusterId) -> u32 {
        self.counts.row_ref(cluster).tenants
    }

    /// How many tenants count in a shard.
    #[must_use]
    pub fn shard_tenants(&self, cluster: ClusterId, shard: ShardId) -> u32 {
        self.counts.shards(cluster).get(usize::from(shard.0)).copied().unwrap_or(0)
    }

    /// The resources that count in a cluster.
    #[must_use]
    pub fn used(&self, cluster: ClusterId) -> Resources {
        narrow(self.counts.row_ref(cluster).used)
    }

    /// A cluster's limit for each resource: the allocatable amount including growth, overcommit and the credit for sleepers, minus `used_by_others`.
    #[must_use]
    pub fn limit(&self, cluster: ClusterId) -> Resources {
        self.site(cluster).map_or_else(Resources::default, |site| Resources::from_array(site.limit))
    }

    /// The largest used fraction of any limit, in millionths. It is above 1,000,000 if the cluster is overfull.
    #[must_use]
    pub fn dominant_share_ppm(&self, cluster: ClusterId) -> u32 {
        self.site(cluster).map_or(0, |site| columns::dominant_share_ppm(site, self.counts.row_ref(cluster)))
    }

    /// Whether a hard limit of the cluster or of one of its shards is exceeded.
    #[must_use]
    pub fn overfull(&self, cluster: ClusterId) -> bool {
        self.site(cluster).is_some_and(|site| columns::is_overfull(site, self.counts.row_ref(cluster)))
    }

    /// Whether a cluster has no CPU, no memory or no pods for tenants at all.
    #[must_use]
    pub fn has_no_capacity(&self, cluster: ClusterId) -> bool {
        let limit = self.limit(cluster).saturating_sub(self.credit(cluster));
        [limit.cpu.0, limit.memory.0, limit.pods].contains(&0)
    }

    /// The state of a cluster. If several states apply, the first of `Draining`, `Cordoned`, `Silent` and `Overfull`.
    #[must_use]
    pub fn cluster_state(&self, cluster: ClusterId) -> Option<ClusterState> {
        Some(match self.site(cluster)?.state() {
            ClusterState::Active if self.overfull(cluster) => ClusterState::Overfull,
            state => state,
        })
    }

    /// What an owner's quota counts: tenants that count in full, and resources.
    #[must_use]
    pub fn owner_use(&self, owner: &Owner) -> (u32, Resources) {
        self.owners.get(owner).map_or_else(Default::default, |owner| (owner.tenants, narrow(owner.resources)))
    }

    /// [`Cluster::changed`] of a cluster at the last call of [`Self::put_cluster`].
    #[must_use]
    pub fn cluster_changed(&self, cluster: ClusterId) -> Revision {
        self.site(cluster).map_or_else(Revision::default, |site| site.changed)
    }

    /// A digest of all sums. It does not depend on the order of additions and removals.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let mut digest = self.fingerprints;
        for (cluster, row) in self.counts.rows().filter(|(_, row)| row.tenants > 0 || row.used != [0; RESOURCE_COUNT]) {
            digest = mix(digest, u64::from(cluster.0) << 32 | u64::from(row.tenants));
            for used in row.used {
                digest = mix(digest, used as u64);
            }
        }
        digest
    }

    /// The number of clusters.
    pub(crate) fn cluster_count(&self) -> u32 {
        self.clusters
    }

    /// Limits and other facts of a cluster.
    pub(crate) fn site(&self, cluster: ClusterId) -> Option<&Site> {
        self.sites.get(cluster.row())?.as_deref()
    }

    /// All clusters, in the order of their numbers.
    pub(crate) fn sites(&self) -> impl Iterator<Item = (ClusterId, &Site)> {
        (0..).map(ClusterId).zip(self.sites.iter()).filter_map(|(id, site)| Some((id, site.as_deref()?)))
    }

    /// The number of tenants in each shard of a cluster. Shards beyond the end of the list are empty.
    pub(crate) fn shards(&self, cluster: ClusterId) -> &[u32] {
        self.counts.shards(cluster)
    }

    /// The shards with tenants of an owner; `None` if the owner has no tenants.
    pub(crate) fn shards_of_owner(&self, owner: &Owner) -> Option<&ShardCounts> {
        self.owners.get(owner).map(|owner| &owner.shards).filter(|shards| !shards.is_empty())
    }

    /// Every owner with the shards of its tenants, in no particular order.
    pub(crate) fn owners_with_shards(&self) -> impl Iterator<Item = (&Owner, &ShardCounts)> {
        self.owners.iter().map(|(owner, sums)| (owner, &sums.shards))
    }

    /// Affinity terms of residents that target a tenant by name.
    pub(crate) fn terms_for_tenant(&self, name: &Name) -> Option<&ResidentTerms> {
        // Most fleets have no such terms. If the map is empty, do not compute the hash of the name.
        if self.terms_by_tenant.is_empty() { None } else { self.terms_by_tenant.get(name) }
    }

    /// Affinity terms of residents that target an owner, and the shards with the owner's own tenants.
    pub(crate) fn terms_for_owner(&self, owner: &Owner) -> Option<(&ResidentTerms, Option<&ShardCounts>)> {
        let found = self.owners.get(owner)?;
        Some((&found.terms, Some(&found.shards).filter(|shards| !shards.is_empty())))
    }

    /// The sum of `counts` over the shards of a cluster.
    pub(crate) fn sum_in_cluster(&self, counts: &ShardCounts, cluster: ClusterId) -> u32 {
        counts.in_cluster(cluster, self.shards(cluster).len())
    }

    /// The facts of all clusters, as one shared table. Equal pointers mean equal facts.
    pub(crate) fn site_table(&self) -> &Arc<Vec<Option<Arc<Site>>>> {
        &self.sites
    }

    /// The columns that the scan reads.
    pub(crate) fn blocks(&self) -> &[Block] {
        &self.columns
    }

    /// The position of each cluster in the columns.
    pub(crate) fn layout(&self) -> &Arc<Layout> {
        &self.layout
    }

    /// Moves a cluster into the blocks of a pool, or removes it from all blocks if `pool` is `None`.
    fn move_to(&mut self, cluster: ClusterId, pool: Option<&PoolRank>) {
        let layout = Arc::make_mut(&mut self.layout);
        let columns = Arc::make_mut(&mut self.columns);
        if let Some(before) = layout.remove(cluster.row()) {
            columns[before.block].clear(before.lane);
        }
        if let Some(pool) = pool {
            layout.put(cluster.row(), pool);
            columns.resize(layout.rows().len(), Block::default());
        }
    }

    /// Updates the `columns` of one cluster.
    pub(super) fn refresh(&mut self, cluster: ClusterId) {
        if let (Some(slot), Some(Some(site))) = (self.layout.slot(cluster.row()), self.sites.get(cluster.row())) {
            Arc::make_mut(&mut self.columns)[slot.block].put(slot.lane, site, self.counts.row_ref(cluster));
        }
    }
}

fn narrow(sums: [u128; RESOURCE_COUNT]) -> Resources {
    Resources::from_array(sums.map(|sum| u64::try_from(sum).unwrap_or(u64::MAX)))
}
