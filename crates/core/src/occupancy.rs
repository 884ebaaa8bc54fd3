//! The places that a tenant occupies. A place contains the binding, the share of the tenant's requests that counts there, and what the
//! cluster does for the tenant.
//!
//! This list is the only source for all code that needs the places of a tenant: the intents of clusters, the ledger, the index of tenants
//! by cluster, the checks of agents' reports, the identities of volumes, and quotas. A tenant that
//! moves between clusters occupies two places, with different roles and different volumes. Each old copy is one more place.

use arrayvec::ArrayVec;

use crate::id::ClusterId;
use crate::migration::{MAX_OLD_COPIES, OldCopy};
use crate::resources::{Bytes, Resources};
use crate::tenant::{Binding, Desired, Phase, Tenant};

/// The maximum number of places of a tenant: the source and the target while the tenant moves, and its old copies.
pub const MAX_PLACES: usize = 2 + MAX_OLD_COPIES;

/// What a cluster does for a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// All of the tenant's objects exist and run.
    Run,
    /// Capacity is reserved: the namespace and its limits exist. Nothing runs, and no secret and no volume is created.
    Hold,
    /// The volumes exist and receive data from another cluster. The tenant's workloads do not run.
    Receive,
    /// Nothing runs; the volumes are kept.
    Stopped,
    /// The tenant is deleted with all its objects and volumes. No other role deletes a tenant's namespace or volumes.
    Absent,
}

impl Role {
    /// Every role.
    pub const ALL: [Self; 5] = [Self::Run, Self::Hold, Self::Receive, Self::Stopped, Self::Absent];

    /// Whether the cluster is the target of a copy. In these roles, the tenant must never have run with the volumes in this cluster.
    #[must_use]
    pub fn is_receiver(self) -> bool {
        matches!(self, Self::Hold | Self::Receive)
    }
}

/// Which share of a tenant's requests counts in a place. The variants are in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Share {
    /// This much storage, whatever the tenant requests now: the volumes of an old copy. The owner's quota does not count them.
    OldCopy(Bytes),
    /// Only storage: the tenant was deleted and is stopped, but its volumes still exist.
    StorageOnly,
    /// All requests: the tenant is bound to the cluster, or was deleted but is not stopped yet.
    Full,
}

impl Share {
    /// The part of `total` that counts.
    #[must_use]
    pub fn of(self, total: Resources) -> Resources {
        match self {
            Self::Full => total,
            Self::OldCopy(storage) => Resources { storage, ..Resources::default() },
            Self::StorageOnly => Resources { storage: total.storage, ..Resources::default() },
        }
    }
}

/// One place of a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Cluster, shard and epoch.
    pub binding: Binding,
    /// Which share of the tenant's requests counts there.
    pub share: Share,
    /// What the cluster does for the tenant.
    pub role: Role,
}

impl Place {
    /// Whether the place is one of the tenant's old copies.
    #[must_use]
    pub fn is_old_copy(&self) -> bool {
        matches!(self.share, Share::OldCopy(_))
    }
}

/// The places of one tenant, each in a different cluster. The list needs no allocation.
pub type Places = ArrayVec<Place, MAX_PLACES>;

/// The places of a tenant, with its old copies last. A pending tenant has none.
#[must_use]
pub fn places(tenant: &Tenant) -> Places {
    with_old_copies(places_in_phase(&tenant.phase, tenant.spec.desired), &tenant.old_copies)
}

/// Adds the places of old copies. While a migration updates an old copy, the place belongs to that migration.
pub(crate) fn with_old_copies(mut places: Places, copies: &[OldCopy]) -> Places {
    for copy in copies.iter().take(MAX_OLD_COPIES) {
        if places.iter().all(|place| place.binding.cluster != copy.binding.cluster) {
            let role = if copy.is_being_deleted() { Role::Absent } else { Role::Stopped };
            places.push(Place { binding: copy.binding, share: Share::OldCopy(copy.spec.requests.total.storage), role });
        }
    }
    places
}

/// The place of a tenant in one cluster.
#[must_use]
pub fn place_in(tenant: &Tenant, cluster: ClusterId) -> Option<Place> {
    places(tenant).into_iter().find(|place| place.binding.cluster == cluster)
}

/// The place that counts for the quota of the tenant's owner. A tenant in two clusters counts once.
#[must_use]
pub fn quota_place(places: &[Place]) -> Option<&Place> {
    places.iter().max_by_key(|place| place.share)
}

/// The places of a tenant in this phase and desired state.
pub(crate) fn places_in_phase(phase: &Phase, desired: Desired) -> Places {
    let (binding, share, role) = match (*phase, desired) {
        (Phase::Pending { .. }, _) => return Places::new(),
        (Phase::Bound { binding, .. }, Desired::Running) => (binding, Share::Full, Role::Run),
        (Phase::Bound { binding, .. }, Desired::Hibernated | Desired::Archived) => (binding, Share::Full, Role::Stopped),
        (Phase::Releasing { binding, purge: true, .. }, _) => (binding, Share::Full, Role::Absent),
        // The tenant can be undeleted with its data until its retention has passed.
        (Phase::Releasing { binding, purge: false, .. }, _) => (binding, Share::Full, Role::Stopped),
        (Phase::Retained { binding, .. }, _) => (binding, Share::StorageOnly, Role::Stopped),
        (Phase::Purging { binding, .. }, _) => (binding, Share::StorageOnly, Role::Absent),
        (Phase::Moving(moving), _) => return moving.places(desired),
    };
    Places::from_iter([Place { binding, share, role }])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Epoch, Incarnation, ShardId};
    use crate::time::Timestamp;

    fn binding(cluster: u32) -> Binding {
        Binding { cluster: ClusterId(cluster), shard: ShardId(2), epoch: Epoch { incarnation: Incarnation(0), index: 7 } }
    }

    fn only_place(phase: Phase, desired: Desired) -> (Share, Role) {
        let places = places_in_phase(&phase, desired);
        assert_eq!(places.len(), 1, "{phase:?}");
        assert_eq!(places[0].binding, binding(1));
        (places[0].share, places[0].role)
    }

    #[test]
    fn a_waiting_tenant_occupies_no_place() {
        assert!(places_in_phase(&Phase::Pending { since: Timestamp(0) }, Desired::Running).is_empty());
    }

    #[test]
    fn a_bound_tenant_counts_in_full_and_runs_only_if_desired() {
        let bound = Phase::Bound { binding: binding(1), running: false };
        assert_eq!(only_place(bound, Desired::Running), (Share::Full, Role::Run));
        assert_eq!(only_place(bound, Desired::Hibernated), (Share::Full, Role::Stopped));
        assert_eq!(only_place(bound, Desired::Archived), (Share::Full, Role::Stopped));
    }

    #[test]
    fn a_deleted_tenant_keeps_its_volumes_until_they_are_purged() {
        let (binding, since) = (binding(1), Timestamp(0));
        for desired in [Desired::Running, Desired::Hibernated] {
            assert_eq!(only_place(Phase::Releasing { binding, since, purge: false }, desired), (Share::Full, Role::Stopped));
            assert_eq!(only_place(Phase::Releasing { binding, since, purge: true }, desired), (Share::Full, Role::Absent));
            assert_eq!(only_place(Phase::Retained { binding, until: since }, desired), (Share::StorageOnly, Role::Stopped));
            assert_eq!(only_place(Phase::Purging { binding, since }, desired), (Share::StorageOnly, Role::Absent));
        }
    }

    #[test]
    fn a_quota_counts_the_place_with_the_greatest_share() {
        let place = |cluster, share| Place { binding: binding(cluster), share, role: Role::Stopped };
        assert_eq!(quota_place(&[]), None);
        let (kept, full) = (place(1, Share::StorageOnly), place(2, Share::Full));
        assert_eq!(quota_place(&[kept, full]), Some(&full));
        assert_eq!(quota_place(&[full, kept]), Some(&full));
    }
}
