//! The state of tenants in a cluster, as an interpreter observes it.

use std::collections::BTreeMap;

use super::DisksSeen;
use crate::model::intent::TenantIntent;
use crate::model::{Epoch, Incarnation, Millis, Name, Revision, TenantId, VolumeUid};

/// Groups of a tenant's objects, in the order in which they are created. Volumes are created one by one ([`VolumeSeen`]), before the
/// workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Part {
    /// Objects that limit the tenant: labels of its namespace, quota, limit ranges, network policies, service account.
    Bounds,
    Secrets,
    /// Objects that run pods, and the services that make the pods reachable within the cluster.
    Workloads,
    /// Objects that route the tenant's hostnames to the tenant.
    Routes,
}

impl Part {
    /// Every part, in the order in which they are created.
    pub const ALL: [Self; 4] = [Self::Bounds, Self::Secrets, Self::Workloads, Self::Routes];
}

/// The existing objects of a part, compared with the objects rendered from the tenant's intent. The texts are messages for people.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PartSeen {
    /// No object of the part exists.
    #[default]
    Missing,
    /// Some objects are missing, or differ from the rendered objects.
    Differs,
    /// All objects exist as rendered, but some are not ready. The text is the reason.
    Waits(String),
    /// All objects exist as rendered, and are ready.
    Ready,
    /// The part cannot be created as rendered. The text is the reason.
    Blocked(String),
    /// The secret with this name was generated earlier, but no longer exists.
    Lost(Name),
}

/// A tenant's namespace. For `roadstead dev`, the tenant's folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum NamespaceSeen {
    /// The namespace does not exist.
    #[default]
    None,
    /// The namespace belongs to this tenant. It has the epoch that an agent last acted on.
    Ours(Epoch),
    /// The namespace is being deleted, so nothing can be created in it. The text is the reason why the deletion takes long, if the reason
    /// is known.
    Terminating(Option<String>),
    /// A namespace with this name exists, but does not belong to this tenant. The text describes that namespace.
    Foreign(String),
}

/// One volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeSeen {
    /// The volume was never created.
    NeverCreated,
    /// The volume exists.
    Present {
        /// Size of the volume.
        bytes: u64,
        uid: VolumeUid,
    },
    /// The volume exists, but its deletion was accepted and cannot be undone. The cluster deletes the volume when no pod uses it any more.
    Deleting { uid: VolumeUid },
    /// The volume was created earlier, but no longer exists, or another volume has replaced it.
    Lost,
}

/// The objects that exist for one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantSeen {
    pub namespace: NamespaceSeen,
    /// The state of each part. A part without an entry is missing.
    pub parts: BTreeMap<Part, PartSeen>,
    /// The state of each volume, by name. A volume without an entry was never created.
    pub volumes: BTreeMap<Name, VolumeSeen>,
    /// Whether an operator has claims that move with the tenant. They are not among the `volumes`.
    pub has_operator_claims: bool,
    /// Volumes whose claims are smaller than the intent requests. Each entry has the actual size of the claim in bytes.
    pub short_volumes: Vec<(Name, u64)>,
    /// Whether the tenant has stopped completely and cannot write any more: no controller has replicas, no pod exists (not even a
    /// terminating one), and no volume is attached. False if unknown.
    pub stopped: bool,
    /// Whether the tenant may sleep, and was last told to run. Unlike the intent, this is also known of an orphan.
    pub may_sleep: bool,
    /// Whether an agent has stopped a workload, or begun to, and has not started it again.
    pub is_stop_begun: bool,
    /// Names the first command of the class's `personalise` that has not succeeded, as a message for people.
    pub open_command: Option<String>,
    /// Whether a Job has a pod that has not ended.
    pub has_running_job: bool,
    /// Whether the tenant's routes lead to a gate. A gate that only forwards ends after [`TenantIntent::quiet_time`].
    pub has_gate: bool,
    /// Whether the tenant's volumes receive data from another cluster, and the tenant has never run with these volumes.
    pub receiving: bool,
    /// The epoch in which the tenant was handed over to another cluster; `None` if this never happened.
    pub handed_over: Option<Epoch>,
    /// The last change of the tenant's class version that an agent has acted on here; `None` if no change is recorded.
    pub class_mark: Option<ClassMark>,
    /// The tenant's disks that other clusters may name too.
    pub disks: DisksSeen,
    /// Why the tenant is not stopped yet, as a message for people, if that is known.
    pub stop_blocker: Option<String>,
    /// Names a pod that was started although the tenant is stopped, or that may have changed an old copy, as a message for people.
    pub intrusion: Option<String>,
    /// A problem that does not keep the tenant from running, as a message for people.
    pub warning: Option<String>,
    /// Whether the tenant proves nothing about its class version, even if it is ready: a Job may still fail, or a workload keeps all its pods
    /// with an earlier template on purpose.
    pub is_version_unproven: bool,
    /// Whether all workloads that the tenant's version has changed are scaled to zero, or all workloads if it has changed none.
    pub is_scaled_to_zero: bool,
    /// How long the tenant must be ready to prove that a new version or cluster works. Zero if probes decide when its containers are ready.
    pub time_to_prove: Millis,
    /// Why a move should not stop the tenant, as a message for people: a pod would not end, or pods of an earlier configuration serve the
    /// tenant while the present one has not proved to work.
    pub stop_obstacle: Option<String>,
    /// How often each pod or process has restarted, by a name for people such as `pod web-0`. Has no entry without a restart.
    pub restarts: BTreeMap<String, u32>,
    /// Whether crashes may be a part of the tenant's start: another container or process may still be starting, or the class allows more than the
    /// usual time to become ready.
    pub may_crash_at_start: bool,
    /// A hash of the rendered objects that the tenant's objects were compared with, if that is known. If the hash is the same as before, a
    /// difference was caused by a change in the cluster, not by a new intent.
    pub rendering: Option<u64>,
}

/// The objects that exist in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSeen {
    /// The newest generation of the intent that any agent has acted on in this cluster.
    pub generation: Revision,
    /// Every tenant that has objects in the cluster, according to their labels.
    pub tenants: BTreeMap<TenantId, TenantSeen>,
}

/// The last change of a tenant's class or version that an agent has acted on. [`super::Action::Claim`] records it in the tenant's namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassMark {
    /// The entry that made the change.
    pub set_at: Revision,
    /// The class and its version, as in `shop@2.0.0`.
    pub class: String,
}

impl ClassMark {
    /// The mark after a claim. `known` is the mark that the namespace has. A mark is never replaced by an older one.
    #[must_use]
    pub fn after_claim(wanted: &TenantIntent, known: Option<&Self>) -> Option<Self> {
        let set_at = wanted.restore.class_set_at;
        let is_newer = set_at > known.map_or_else(Revision::default, |known| known.set_at);
        if is_newer { Some(Self { set_at, class: wanted.class_version() }) } else { known.cloned() }
    }

    /// Reads a mark as `Display` writes it: `shop@2.0.0 since 0.17`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (class, revision) = text.rsplit_once(" since ")?;
        let (incarnation, index) = revision.split_once('.')?;
        let set_at = Revision { incarnation: Incarnation(incarnation.parse().ok()?), index: index.parse().ok()? };
        Some(Self { set_at, class: class.to_owned() })
    }
}

impl std::fmt::Display for ClassMark {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} since {}", self.class, self.set_at)
    }
}
