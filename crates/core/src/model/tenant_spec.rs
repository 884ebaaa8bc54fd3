//! A tenant as its owner declares it.

use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

use super::backup::BackupPolicy;
use super::grown::Grown;
use super::spare::Spare;
use super::{Adoption, AffinityTarget, Bytes, Constraints, Labels, Millis, Name, Owner, Requests, Timestamp, VolumeSpec};

/// The maximum length of a tenant's `values`, in bytes.
pub const MAX_VALUES_BYTES: usize = 16 << 10;
/// The maximum number of hostnames of one tenant.
pub const MAX_HOSTNAMES: usize = 32;

impl AffinityTarget {
    /// Whether a tenant is the target, or one of the targets.
    #[must_use]
    pub fn includes(&self, tenant: &TenantSpec) -> bool {
        self.tenant().is_none_or(|name| *name == tenant.name) && self.owner().is_none_or(|owner| *owner == tenant.owner)
    }
}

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
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "StoredSpec")]
pub struct TenantSpec {
    /// Name, unique among all tenants that exist.
    pub name: Name,
    /// The organisation that the tenant belongs to.
    pub owner: Owner,
    pub class: Name,
    /// Class version.
    pub version: String,
    /// Values of the class's template, as canonical JSON text. They are not secret.
    pub values: String,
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
    /// Set when the tenant is adopted. Updates do not change it.
    pub adoption: Option<Box<Adoption>>,
    /// Replaces the policy of the class.
    pub backup: Option<Box<BackupPolicy>>,
    /// Whether the `egress` of the class is left out, as for a clone.
    pub deny_egress: bool,
    /// Replaces the idle time after which the class's tenants sleep. Zero means never.
    pub sleep_after: Option<Millis>,
    /// Set by the service if the tenant is a spare, or began as one. Callers cannot change it.
    pub spare: Option<Spare>,
    pub labels: Labels,
}

/// The deadline, and the fields that were added later.
pub(crate) type GrownDeadline = Grown<Timestamp, Grown<Box<Adoption>, Grown<Box<BackupPolicy>, GrownFlag>>>;

/// `deny_egress`, whose bytes are those of an `Option<()>`, and the fields that were added later.
type GrownFlag = Grown<(), Grown<Millis, Grown<Spare, Labels>>>;

/// The fields of a [`TenantSpec`] in the order of their encoding.
type StoredSpec =
    ((Name, Owner, Name, String, String, Vec<String>, Vec<(Name, Bytes)>), (Desired, i32, bool, GrownDeadline, Arc<Constraints>, Requests));

impl From<StoredSpec> for TenantSpec {
    fn from(stored: StoredSpec) -> Self {
        let ((name, owner, class, version, values, hostnames, volumes), rest) = stored;
        let (desired, priority, deletion_protection, grown, constraints, requests) = rest;
        let (deadline, later) = grown.split();
        let (adoption, latest) = later.split();
        let (backup, flag) = latest.split();
        let (deny_egress, sleep) = flag.split();
        let (sleep_after, rest) = sleep.split();
        let (spare, labels) = rest.split();
        Self {
            name,
            owner,
            class,
            version,
            values,
            hostnames,
            volumes,
            desired,
            priority,
            deletion_protection,
            deadline,
            constraints,
            requests,
            adoption,
            backup,
            deny_egress: deny_egress.is_some(),
            sleep_after,
            spare,
            labels,
        }
    }
}

impl Serialize for TenantSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let first = (&self.name, &self.owner, &self.class, &self.version, &self.values, &self.hostnames, &self.volumes);
        let sleep = Grown::of(self.sleep_after, Grown::of(self.spare.as_ref(), self.labels.clone()));
        let flag = Grown::of(self.deny_egress.then_some(()), sleep);
        let grown = Grown::of(self.deadline, Grown::of(self.adoption.as_ref(), Grown::of(self.backup.as_ref(), flag)));
        (first, (self.desired, self.priority, self.deletion_protection, grown, &self.constraints, self.requests)).serialize(serializer)
    }
}

impl TenantSpec {
    /// Whether the tenant is a spare that no caller has taken.
    #[must_use]
    pub fn is_spare(&self) -> bool {
        self.spare.as_ref().is_some_and(|spare| !spare.is_taken)
    }

    /// The size of a volume for this tenant: the size in `volumes`, or else the size in the class.
    #[must_use]
    pub fn size_of(&self, volume: &VolumeSpec) -> Bytes {
        self.volumes.iter().find(|(name, _)| *name == volume.name_for(&self.name)).map_or(volume.size, |(_, size)| *size)
    }
}
