//! The places that a tenant occupies. A place contains the binding, the share of the tenant's requests that counts there, and what the
//! cluster does for the tenant.
//!
//! [`super::places`] is the only source for all code that needs the places of a tenant: the intents of clusters, the ledger, the index of tenants
//! by cluster, the checks of agents' reports, the identities of volumes, and quotas. A tenant that
//! moves between clusters occupies two places, with different roles and different volumes. Each old copy is one more place.

use arrayvec::ArrayVec;
use serde::{Deserialize, Serialize};

use super::{Bytes, ClusterId, Epoch, Resources, Revision, ShardId};

/// The maximum number of places of a tenant: the source and the target while the tenant moves, and its old copies.
pub const MAX_PLACES: usize = 2 + MAX_OLD_COPIES;

/// The maximum number of old copies of a tenant, besides the source of its migration. Each costs the tenant's storage once more.
pub const MAX_OLD_COPIES: usize = 3;

/// Where a tenant is placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    pub cluster: ClusterId,
    /// Shard of that cluster.
    pub shard: ShardId,
    /// The log entry that bound the tenant.
    pub epoch: Epoch,
}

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

/// The place that counts for the quota of the tenant's owner. A tenant in two clusters counts once.
#[must_use]
pub fn quota_place(places: &[Place]) -> Option<&Place> {
    places.iter().max_by_key(|place| place.share)
}

/// The place that was chosen for a tenant, and the revisions that the decision was based on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    pub cluster: ClusterId,
    /// Shard. The number after the last open shard opens a new shard.
    pub shard: ShardId,
    /// Encoded [`crate::schedule::Reason`], at most [`super::MAX_REASON_BYTES`].
    pub reason: Vec<u8>,
    /// The policy's `changed` revision at the time of the decision. If the policy has changed since the decision, the command is rejected
    /// as `Stale`.
    pub policy: Revision,
    /// The cluster's `changed` revision at the time of the decision. If the cluster's spec has changed since the decision, the command is
    /// rejected as `Stale`.
    pub cluster_changed: Revision,
}
