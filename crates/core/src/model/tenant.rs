//! Tenants: their phase, and the places that follow from it.

use std::borrow::Cow;

use serde::{Deserialize, Serialize, Serializer};

use super::migration::{Moving, OldCopy};
use super::{Binding, ClusterId, Desired, MAX_OLD_COPIES, Place, Places, Revision, Role, Share, TenantId, TenantSpec, Timestamp};

/// The maximum length of the encoded reason that is stored with a tenant, in bytes.
pub const MAX_REASON_BYTES: usize = 256;

/// The phase of a tenant. [`places`] defines for each phase which of the tenant's requests count, and what the cluster does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The tenant waits for room.
    Pending {
        /// When the tenant began to wait.
        since: Timestamp,
    },
    /// The tenant has a place.
    Bound {
        /// The tenant's place.
        binding: Binding,
        /// Whether the agent has reported the tenant as running in this epoch.
        running: bool,
    },
    /// The tenant was deleted. This phase ends when the agent reports that the tenant is stopped or, with `purge`, that no object and no
    /// volume is left.
    Releasing {
        /// The place that the tenant leaves.
        binding: Binding,
        /// When the deletion was requested.
        since: Timestamp,
        /// Whether the volumes are deleted at once, without retention.
        purge: bool,
    },
    /// The tenant was deleted and is stopped. Its volumes are kept, so that the tenant can be undeleted.
    Retained {
        /// The place of the volumes.
        binding: Binding,
        /// When the retention ends.
        until: Timestamp,
    },
    /// The tenant's volumes are being deleted. The volumes count until the agent reports that they are gone. Requires
    /// [`super::FeatureLevel::OBSERVED_FACTS`].
    Purging {
        /// The place of the volumes.
        binding: Binding,
        /// When the retention ended, or the purge was requested.
        since: Timestamp,
    },
    /// The tenant is moving to another cluster, and has a place in both clusters. Requires [`super::FeatureLevel::MIGRATION`].
    Moving(Moving),
}

impl Phase {
    /// The binding, in every phase except `Pending`. A tenant that moves is bound to the cluster in which it runs or should run.
    #[must_use]
    pub fn binding(&self) -> Option<Binding> {
        match *self {
            Self::Pending { .. } => None,
            Self::Bound { binding, .. }
            | Self::Releasing { binding, .. }
            | Self::Retained { binding, .. }
            | Self::Purging { binding, .. } => Some(binding),
            Self::Moving(moving) => Some(moving.serving()),
        }
    }

    /// Whether a caller has deleted the tenant. A moving tenant counts from the moment at which its deletion is accepted.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        match self {
            Self::Releasing { .. } | Self::Retained { .. } | Self::Purging { .. } => true,
            Self::Moving(moving) => moving.deletion.is_some(),
            Self::Pending { .. } | Self::Bound { .. } => false,
        }
    }

    /// Whether all volumes of the tenant are deleted, without retention.
    #[must_use]
    pub fn is_purged(&self) -> bool {
        match *self {
            Self::Releasing { purge, .. } => purge,
            Self::Purging { .. } => true,
            Self::Moving(moving) => moving.deletion.is_some_and(|deletion| deletion.purge),
            Self::Pending { .. } | Self::Bound { .. } | Self::Retained { .. } => false,
        }
    }
}

/// The stored record of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "StoredTenant")]
pub struct Tenant {
    /// Uid.
    pub id: TenantId,
    /// Desired state.
    pub spec: TenantSpec,
    pub phase: Phase,
    /// The encoded [`crate::schedule::Reason`] why the tenant has its place, or why it is pending. At most [`MAX_REASON_BYTES`].
    pub reason: Vec<u8>,
    /// Whether the tenant's cluster no longer satisfies the constraints. The tenant is not moved because of this.
    pub misplaced: bool,
    /// The log entry that created the tenant.
    pub created: Revision,
    /// Replicated time of the creation.
    pub created_at: Timestamp,
    /// The log entry that changed the tenant last. A caller's `expected_revision` is compared with this revision.
    pub changed: Revision,
    /// Volumes that earlier migrations have left in other clusters, oldest first. A pending tenant has none.
    pub old_copies: Vec<OldCopy>,
}

/// The fields of a [`Tenant`] in the order of their encoding.
type StoredTenant = (TenantId, TenantSpec, Phase, Vec<u8>, Extras<'static>, Revision, Timestamp, Revision);

/// The part of a stored tenant that can grow. The first two variants have the encoding of the `bool` that earlier formats have in this
/// position, so a tenant without old copies keeps its bytes.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Extras<'a> {
    None,
    Misplaced,
    V1 { misplaced: bool, old_copies: Cow<'a, [OldCopy]> },
}

impl Extras<'_> {
    pub(crate) fn is_misplaced(&self) -> bool {
        matches!(self, Self::Misplaced | Self::V1 { misplaced: true, .. })
    }

    pub(crate) fn old_copies(&self) -> &[OldCopy] {
        match self {
            Self::None | Self::Misplaced => &[],
            Self::V1 { old_copies, .. } => old_copies,
        }
    }
}

impl From<StoredTenant> for Tenant {
    fn from((id, spec, phase, reason, extras, created, created_at, changed): StoredTenant) -> Self {
        let (misplaced, old_copies) = (extras.is_misplaced(), extras.old_copies().to_vec());
        Self { id, spec, phase, reason, misplaced, created, created_at, changed, old_copies }
    }
}

impl Serialize for Tenant {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { id, spec, phase, reason, misplaced, created, created_at, changed, old_copies } = self;
        let extras = match (*misplaced, old_copies.is_empty()) {
            (false, true) => Extras::None,
            (true, true) => Extras::Misplaced,
            (misplaced, false) => Extras::V1 { misplaced, old_copies: Cow::Borrowed(old_copies) },
        };
        (id, spec, phase, reason, extras, created, created_at, changed).serialize(serializer)
    }
}

impl Tenant {
    /// Whether the tenant runs in this cluster, or would run there. A moving tenant has a place in a second cluster.
    pub(crate) fn is_served_by(&self, cluster: ClusterId) -> bool {
        self.phase.binding().is_some_and(|binding| binding.cluster == cluster)
    }

    /// Whether the tenant is pending although it had a place before.
    pub(crate) fn waits_again(&self) -> bool {
        matches!(self.phase, Phase::Pending { since } if since > self.created_at)
    }

    /// The old copy in a cluster; `None` also while a migration updates that copy, because the place then belongs to the migration.
    #[must_use]
    pub fn old_copy_in(&self, cluster: ClusterId) -> Option<&OldCopy> {
        self.old_copies.iter().find(|copy| copy.binding.cluster == cluster && !self.moves_into(cluster))
    }

    pub(crate) fn moves_into(&self, cluster: ClusterId) -> bool {
        matches!(self.phase, Phase::Moving(moving) if moving.target.cluster == cluster)
    }
}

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
    use crate::model::{Epoch, Incarnation, ShardId, quota_place};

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
