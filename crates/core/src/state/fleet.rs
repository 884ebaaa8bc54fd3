//! Changes clusters and pools, and updates the data that is derived from them.

use std::sync::Arc;

use super::digest::{self, Tag};
use super::digest_map::Digested;
use super::{Parent, State};
use crate::model::{ClassVersion, Cluster, ClusterId, Name, Pool, Revision};

impl Digested<ClusterId> for Cluster {
    /// The field `growth` was added by a later feature level, so it has a separate digest. Empty growth does not change the digest of a
    /// cluster.
    fn digest(&self, _: &ClusterId) -> u64 {
        let growth = if self.growth.is_empty() { 0 } else { digest::of(Tag::ClusterGrowth, &(self.id, &self.growth)) };
        digest::of(Tag::Cluster, self).wrapping_add(growth)
    }
}

/// The digest of a cluster's generation.
impl Digested<ClusterId> for Revision {
    fn digest(&self, cluster: &ClusterId) -> u64 {
        digest::of_words(Tag::Generation, &[u64::from(cluster.0), u64::from(self.incarnation.0), self.index])
    }
}

impl Digested<Name> for Pool {
    fn digest(&self, _: &Name) -> u64 {
        digest::of(Tag::Pool, self)
    }
}

impl State {
    /// Adds a cluster, or replaces the cluster with the same number. The name of a cluster must not change.
    pub(crate) fn put_cluster(&mut self, cluster: Arc<Cluster>) {
        let pool = self.pools.get(&cluster.spec.pool).cloned();
        self.ledger_mut().put_cluster(&cluster, pool.as_deref());
        self.fenced += u32::from(cluster.fenced);
        self.cluster_ids.insert(cluster.spec.name.clone(), cluster.id);
        if let Some(before) = self.clusters.insert(cluster.id, cluster) {
            self.fenced -= u32::from(before.fenced);
            self.update_credit(before.id);
        }
    }

    /// Removes a cluster with all its records. No tenant may have a place in the cluster any more.
    pub(crate) fn remove_cluster(&mut self, id: ClusterId) -> Option<Arc<Cluster>> {
        let before = self.clusters.remove(&id)?;
        self.ledger_mut().remove_cluster(id);
        self.fenced -= u32::from(before.fenced);
        self.cluster_ids.remove(&before.spec.name);
        self.generations.remove(&id);
        self.records.remove_all_of(&Parent::Cluster(id));
        let to_here: Vec<_> = self.queued_moves().filter(|(_, queued)| queued.to == Some(id)).map(|(tenant, _)| tenant).collect();
        for tenant in to_here {
            self.remove_queued_move(tenant);
            self.records.move_groups.remove(&tenant);
        }
        Some(before)
    }

    pub(crate) fn set_generation(&mut self, cluster: ClusterId, revision: Revision) {
        self.generations.insert(cluster, revision);
    }

    /// Adds or replaces a pool, and updates its clusters in the ledger.
    pub(crate) fn put_pool(&mut self, pool: Arc<Pool>) {
        let name = pool.spec.name.clone();
        self.pools.insert(name.clone(), pool.clone());
        for cluster in self.clusters.clone().values().filter(|cluster| cluster.spec.pool == name) {
            self.ledger_mut().put_cluster(cluster, Some(&pool));
            self.update_credit(cluster.id);
        }
    }

    pub(crate) fn remove_pool(&mut self, name: &Name) -> Option<Arc<Pool>> {
        self.records.remove_all_of(&Parent::Pool(name.clone()));
        self.pools.remove(name)
    }

    /// Adds a class version that does not exist yet.
    pub(crate) fn put_class(&mut self, class: Arc<ClassVersion>) {
        self.classes.add(class);
    }

    /// Removes a class version that no tenant uses.
    pub(crate) fn remove_class(&mut self, name: &Name, version: &str) -> Option<Arc<ClassVersion>> {
        self.records.retired_versions.remove(&(name.clone(), version.to_owned()));
        self.classes.remove(name, version)
    }
}
