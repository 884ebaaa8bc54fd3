//! Tenants: their desired state, their phase, and where they are bound.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

use crate::class::VolumeSpec;
use crate::constraint::Constraints;
use crate::id::{ClusterId, Epoch, Name, Owner, Revision, ShardId, TenantId};
use crate::migration::{Moving, OldCopy};
use crate::resources::{Bytes, Requests};
use crate::time::Timestamp;

/// The maximum length of a tenant's `values`, in bytes.
pub const MAX_VALUES_BYTES: usize = 16 << 10;
/// The maximum number of hostnames of one tenant.
pub const MAX_HOSTNAMES: usize = 32;
/// The maximum length of the encoded reason that is stored with a tenant, in bytes.
pub const MAX_REASON_BYTES: usize = 256;

/// Whether a tenant should run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Desired {
    /// The tenant runs.
    #[default]
    Running,
    /// The tenant is stopped, and keeps its place and its volumes.
    Hibernated,
    /// Has the same effect as [`Desired::Hibernated`] at present. Intended for tenants that will be stopped for a long time.
    Archived,
}

/// The desired state of a tenant, as a client declares it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantSpec {
    /// Name, unique among all tenants that exist.
    pub name: Name,
    /// The organisation that the tenant belongs to.
    pub owner: Owner,
    /// Class.
    pub class: Name,
    /// Class version.
    pub version: String,
    /// Values of the class's template, as canonical JSON text. They are not secret.
    pub values: String,
    /// Hostnames.
    pub hostnames: Vec<String>,
    /// Sizes of volumes that differ from the class, by name of the volume.
    pub volumes: Vec<(Name, Bytes)>,
    /// Whether the tenant should run.
    pub desired: Desired,
    /// Waiting tenants with a greater priority are placed first.
    pub priority: i32,
    /// Whether requests to delete the tenant are rejected.
    pub deletion_protection: bool,
    /// If the tenant still waits for its first place at this time, it is dropped.
    pub deadline: Option<Timestamp>,
    /// Where the tenant may be placed.
    pub constraints: Arc<Constraints>,
    /// The requested resources, computed from the class when the tenant is created or updated.
    pub requests: Requests,
}

impl TenantSpec {
    /// The size of a volume for this tenant: the size in `volumes`, or else the size in the class.
    #[must_use]
    pub fn size_of(&self, volume: &VolumeSpec) -> Bytes {
        self.volumes.iter().find(|(name, _)| *name == volume.name).map_or(volume.size, |(_, size)| *size)
    }
}

/// Where a tenant is placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// Cluster.
    pub cluster: ClusterId,
    /// Shard of that cluster.
    pub shard: ShardId,
    /// The log entry that bound the tenant.
    pub epoch: Epoch,
}

/// The phase of a tenant. [`crate::occupancy`] defines for each phase which of the tenant's requests count, and what the cluster does.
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
    /// [`crate::command::FeatureLevel::OBSERVED_FACTS`].
    Purging {
        /// The place of the volumes.
        binding: Binding,
        /// When the retention ended, or the purge was requested.
        since: Timestamp,
    },
    /// The tenant is moving to another cluster, and has a place in both clusters. Requires [`crate::command::FeatureLevel::MIGRATION`].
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
    /// Phase.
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
    /// Whether the tenant is pending although it had a place before.
    pub(crate) fn waits_again(&self) -> bool {
        matches!(self.phase, Phase::Pending { since } if since > self.created_at)
    }
}
