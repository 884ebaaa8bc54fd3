//! Tenants that wait for room, and when to try them again.
//!
//! All clusters refused each waiting tenant when the leader last tried to place it. So only clusters that have changed since then can take
//! the tenant. The leader goes through the queue of waiting tenants in passes. A pass handles the clusters that changed before the pass
//! began. The pass checks, in order of priority, each tenant that these changes may help (see `refused`). If a changed cluster has room for
//! the tenant, the pass tries to place the tenant. Clusters that change during a pass are handled by the next pass.
//!
//! A new tenant must not take room that a waiting tenant of equal or higher priority could use. So the new tenant waits until such tenants
//! have been tried since the cluster's last change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::admission::{check_cluster, has_room};
use super::refused::{Changed, Refused};
use crate::ledger::{Ledger, Residents};
use crate::model::{ClusterId, Name, Tenant, TenantId, TenantSpec};
use crate::schedule::Cause;
use crate::state::{PendingKey, State, pending_key};

/// The maximum number of changed clusters that are listed. If more clusters change, all waiting tenants are tried.
const MAX_CHANGED_CLUSTERS: usize = 64;

/// Clusters that may have room for more tenants than before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ChangedClusters {
    All,
    /// The changed clusters, and the greatest change among them.
    Listed(BTreeSet<ClusterId>, Changed),
}

impl Default for ChangedClusters {
    fn default() -> Self {
        Self::Listed(BTreeSet::new(), Changed::default())
    }
}

impl ChangedClusters {
    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Listed(clusters, _) if clusters.is_empty())
    }

    pub(super) fn contains(&self, cluster: ClusterId) -> bool {
        match self {
            Self::All => true,
            Self::Listed(clusters, _) => clusters.contains(&cluster),
        }
    }

    pub(super) fn insert(&mut self, cluster: ClusterId, changed: Changed) {
        let Self::Listed(clusters, greatest) = self else { return };
        clusters.insert(cluster);
        *greatest = changed.max(*greatest);
        if clusters.len() > MAX_CHANGED_CLUSTERS {
            *self = Self::All;
        }
    }

    /// Waiting tenants that may fit after these changes, in the order of the queue.
    pub(super) fn queue<'a>(
        &self,
        refused: &'a Refused,
        state: &'a State,
        from: Bound<PendingKey>,
    ) -> Box<dyn Iterator<Item = PendingKey> + 'a> {
        match self {
            Self::All => Box::new(state.tenants.pending().range((from, Bound::Unbounded)).map(|(key, _)| *key)),
            Self::Listed(_, changed) => Box::new(refused.helped_by(*changed, from)),
        }
    }

    /// Whether one of the clusters has room for a tenant.
    ///
    /// # Errors
    /// The causes for which the clusters refuse the tenant now. The list is empty if the clusters have only gained room, because such a
    /// change adds no new cause.
    pub(super) fn check_room(&self, ledger: &Ledger, residents: &dyn Residents, spec: &TenantSpec) -> Result<(), Vec<Cause>> {
        match self {
            Self::All => Ok(()),
            // Affinity terms also depend on the clusters of their targets, and these clusters may not be listed here.
            Self::Listed(..) if !spec.constraints.affinity.is_empty() => Ok(()),
            Self::Listed(clusters, Changed::Room) => {
                let any = clusters.iter().any(|cluster| has_room(ledger, residents, spec, *cluster));
                if any { Ok(()) } else { Err(Vec::new()) }
            }
            Self::Listed(clusters, Changed::Report | Changed::Spec) => {
                let mut causes = Vec::new();
                for cluster in clusters {
                    match check_cluster(ledger, residents, spec, *cluster) {
                        Ok(()) => return Ok(()),
                        Err(cause) => causes.push(cause),
                    }
                }
                Err(causes)
            }
        }
    }
}

/// One pass through the queue.
#[derive(Clone, Debug)]
pub(super) struct Pass {
    pub(super) clusters: ChangedClusters,
    /// The last tenant that was checked.
    pub(super) after: Option<PendingKey>,
}

/// The leader's data about waiting tenants, in addition to the queue in the state.
#[derive(Clone, Debug, Default)]
pub(super) struct Waiting {
    /// Tenants whose binding is in flight. A proposal that only stores a reason does not count, because a pass must not skip that tenant.
    pub(super) in_flight: BTreeSet<TenantId>,
    pub(super) pass: Option<Pass>,
    /// Clusters that changed since the pass began.
    pub(super) next: ChangedClusters,
    /// Tenants that have not been tried since they began to wait, or since their spec changed.
    pub(super) untried: BTreeSet<PendingKey>,
    /// All other waiting tenants. Two groups are missing here: tenants with a proposal in flight, and tenants that a pass over all clusters
    /// has not reached yet.
    pub(super) refused: Refused,
    /// New tenants that were proposed without a place, and whose proposal is in flight. The value is the counter `changes` at the time when
    /// all clusters refused the tenant. It is `None` if the tenant only yields to other tenants.
    newcomers: BTreeMap<Name, Option<u64>>,
    /// The number of changes of clusters so far.
    changes: u64,
}

impl Waiting {
    pub(crate) fn new() -> Self {
        Self { next: ChangedClusters::All, ..Self::default() }
    }

    /// Records that a cluster has more room than before.
    pub(super) fn room_freed(&mut self, cluster: ClusterId) {
        self.cluster_changed(cluster, Changed::Room);
    }

    /// Records a change of a cluster that may make room for more tenants.
    pub(super) fn cluster_changed(&mut self, cluster: ClusterId, changed: Changed) {
        self.changes += 1;
        self.next.insert(cluster, changed);
    }

    /// Records a change after which every waiting tenant may fit into any cluster. All waiting tenants will be tried again.
    pub(super) fn retry_all(&mut self) {
        self.changes += 1;
        self.next = ChangedClusters::All;
        self.pass = None;
    }

    /// Records that a new tenant is proposed without a place. `yields` means that a cluster has room for the tenant, but another waiting
    /// tenant may need that room.
    pub(super) fn newcomer_will_wait(&mut self, name: &Name, yields: bool) {
        self.newcomers.insert(name.clone(), (!yields).then_some(self.changes));
    }

    /// Records that the proposal for a new tenant was applied, and that the tenant does not wait.
    pub(super) fn newcomer_does_not_wait(&mut self, name: &Name) {
        self.newcomers.remove(name);
    }

    /// Records that the proposed binding of a tenant was applied. If the tenant still waits, the binding was rejected, and the tenant will
    /// be tried again.
    pub(super) fn bind_applied(&mut self, state: &State, id: TenantId) {
        if self.in_flight.remove(&id)
            && let Some(key) = state.tenant_by_id(id).and_then(|tenant| pending_key(&tenant))
        {
            self.untried.insert(key);
        }
    }

    /// Updates the data after a change of a tenant.
    pub(super) fn follow(&mut self, before: Option<&Tenant>, after: Option<&Tenant>) {
        let was = before.and_then(pending_key);
        let is = after.and_then(|after| Some((after, pending_key(after)?)));
        let unchanged = before.zip(is).is_some_and(|(before, (after, key))| was == Some(key) && before.spec == after.spec);
        if unchanged {
            return;
        }
        if let Some(key) = was {
            self.untried.remove(&key);
            self.refused.remove(key);
        }
        let Some((after, key)) = is else { return };
        let is_up_to_date = self.newcomers.remove(&after.spec.name).flatten() == Some(self.changes);
        if before.is_none() && is_up_to_date {
            self.refused.insert(key, &after.reason);
        } else {
            self.untried.insert(key);
        }
    }

    /// Waiting tenants that would never be tried again. This list must always be empty.
    pub(super) fn never_retried<'a>(&'a self, state: &'a State) -> impl Iterator<Item = TenantId> + 'a {
        let is_reached_later = |key: &PendingKey| match &self.pass {
            _ if self.next == ChangedClusters::All => true,
            Some(Pass { clusters: ChangedClusters::All, after }) => after.is_none_or(|after| after < *key),
            Some(_) | None => false,
        };
        let is_known = move |key: &PendingKey| {
            self.untried.contains(key) || self.in_flight.contains(&key.2) || self.refused.contains(*key) || is_reached_later(key)
        };
        state.tenants.pending().keys().filter(move |key| !is_known(key)).map(|key| key.2)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.pass.is_none() && self.next.is_empty() && self.untried.is_empty()
    }
}
