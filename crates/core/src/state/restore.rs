//! Prepares a state from a backup before it replaces the state of a running group, and shows what the restored state waits for.

use std::sync::Arc;

use super::State;
use crate::model::{Cluster, ClusterId, FeatureLevel, Revision, TenantId};

impl State {
    /// Whether the program that rents clusters has yet to report all of them since a restore. Clusters that were rented after the backup
    /// may run tenants, so this report counts in [`Self::fenced_count`] like the report of a cluster.
    #[must_use]
    pub fn awaits_rented_clusters(&self) -> bool {
        self.records.awaited_orders.get(&()).is_some()
    }

    /// The entry that last changed a tenant's class or version; the oldest revision if no change is recorded.
    pub(crate) fn class_set_at(&self, id: TenantId) -> Revision {
        self.records.class_changes.get(&id).copied().unwrap_or_default()
    }

    /// Sets the index after which the log of the new group continues.
    ///
    /// The next entry must begin a new incarnation, so that its revision is newer than all revisions in the backup.
    pub fn continue_log_after(&mut self, index: u64) {
        self.revision.index = index;
    }

    /// Adds the clusters of the replaced state that are missing in the backup, with their pools. Tenants may have been placed in these
    /// clusters since the backup, so the agents of these clusters must also report before any tenant is placed. Also
    /// keeps the orders of rented clusters, which still cost money.
    pub fn add_clusters_created_since(&mut self, replaced: &Self) {
        self.next_cluster = self.next_cluster.max(replaced.next_cluster);
        for cluster in replaced.clusters.values() {
            let spec = &cluster.spec;
            let same_uid = |known: &Arc<Cluster>| !spec.uid.is_empty() && known.spec.uid == spec.uid;
            if self.clusters.values().any(same_uid) {
                continue;
            }
            if let Some(mut known) = self.cluster(spec.name.as_str()).map(|known| Cluster::clone(known)) {
                // The cluster was built again. With the UID of the backup, all reports of its agent would be refused.
                if !spec.uid.is_empty() && replaced.level() >= FeatureLevel::FAILED_VERSIONS {
                    known.spec.uid.clone_from(&spec.uid);
                    self.put_cluster(Arc::new(known));
                }
                continue;
            }
            if let (None, Some(pool)) = (self.pools.get(&spec.pool), replaced.pools.get(&spec.pool)) {
                self.put_pool(pool.clone());
            }
            let id = ClusterId(self.next_cluster);
            self.next_cluster += 1;
            self.set_generation(id, self.revision);
            self.put_cluster(Arc::new(Cluster { id, ..Cluster::clone(cluster) }));
        }
        self.keep_orders_of(replaced);
    }
}

#[cfg(feature = "sabotage")]
impl State {
    /// Deliberate fault, which the simulator must find: forgets which requests were answered.
    pub fn forget_requests(&mut self) {
        self.requests = super::requests::Requests::default();
    }
}
