//! The intent of a cluster: what the cluster should do for each tenant that has a place in it.
//!
//! An intent is derived from the state ([`crate::rules::intent`]) and never stored. Agents do not touch tenants that the intent does not
//! name. [`crate::reconcile`] decides how an agent carries the intent out.

use super::join::Digest;
use super::migration::{Side, Stage};
use super::secret::{PublicKey, SecretsIntent};
use super::shared_storage::{ReattachIntent, Vacated};
use super::sleep::SleepIntent;
use super::spare::Spare;
use super::{Adoption, Bytes, Epoch, Millis, Name, Owner, Requests, Revision, Role, ShardId, TenantId, VolumeUid};

/// One of a tenant's volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeIntent {
    /// Name within the tenant.
    pub name: Name,
    /// Desired size.
    pub size: Bytes,
    /// Kind of storage. The cluster maps the kind to a StorageClass.
    pub storage: String,
    /// The volume's recorded UID in the cluster; `None` until the agent has reported the UID. A volume with another UID is not this volume.
    pub uid: Option<VolumeUid>,
}

/// The desired state of one tenant in one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantIntent {
    pub id: TenantId,
    /// The epoch of the tenant's binding. Agents ignore instructions with an older epoch.
    pub epoch: Epoch,
    /// The tenant's shard, which the agent writes into a label of the tenant's namespace.
    pub shard: ShardId,
    /// What the cluster does for the tenant.
    pub role: Role,
    pub name: Name,
    /// The organisation that the tenant belongs to.
    pub owner: Owner,
    pub class: Name,
    /// Class version.
    pub version: String,
    /// Values of the class's template, as canonical JSON text.
    pub values: String,
    pub hostnames: Vec<String>,
    /// Volumes, in the order of the class.
    pub volumes: Vec<VolumeIntent>,
    /// Resources that the tenant may use.
    pub requests: Requests,
    /// Whether an operator has approved the tenant's removal although the agent's removal limit is reached.
    pub removal_approved: bool,
    /// The clusters that no longer name the tenant's disks.
    pub vacated: Vacated,
    /// The secrets that callers have given to the tenant.
    pub secrets: SecretsIntent,
    /// How the tenant's volumes are copied; `None` unless the tenant moves.
    pub copy: Option<CopyIntent>,
    /// The clusters with which this one exchanges the connections of the tenant's open ports.
    pub links: Links,
    /// What keeps an agent from acting on an intent that a restore has made outdated.
    pub restore: RestoreGuard,
    pub adoption: Option<Box<Adoption>>,
    /// Set while the volumes receive the data of a backup.
    pub refill: Option<Refill>,
    pub deny_egress: bool,
    pub sleep: SleepIntent,
    pub spare: Option<Spare>,
}

/// Which volumes a restore may write to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refill {
    /// Only those that it creates.
    New,
    /// Also the existing ones, whose data it has saved.
    Saved,
    /// Also those of an orphan, which it saves first. The tenant has been in another cluster since it left them.
    Outdated,
}

/// See [`TenantIntent::links`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    /// The cluster to which this one forwards, or will forward after the switch.
    pub to: Option<Link>,
    /// The clusters that forward to this one, or will.
    pub from: Vec<Link>,
}

/// How the gate of another cluster is met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The key of the other cluster's agent.
    pub peer: PublicKey,
    /// The relay to which both gates connect, as `host:port`.
    pub relay: String,
}

/// See [`TenantIntent::restore`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreGuard {
    /// Whether the tenant's place comes from a backup, and other clusters have yet to report. The tenant may run in one of them.
    pub awaits_reports: bool,
    /// The entry that last changed the tenant's class or version; the oldest revision if no change is recorded.
    pub class_set_at: Revision,
    /// Whether the tenant has data in this cluster, and all of it is in the claims of an operator.
    pub has_unlisted_data: bool,
    /// Whether the tenant stops so that one of its own backups can be restored.
    pub stops_for_restore: bool,
    /// The value of `tenant.uid` in the class, if the tenant has the data of another tenant.
    pub data_uid: Option<TenantId>,
    /// Whether the tenant is purged, and a living tenant with data of the same origin may use what its custom resources stand for.
    pub shares_outside: bool,
}

impl TenantIntent {
    /// Whether the tenant is a spare that no customer has taken.
    #[must_use]
    pub fn is_spare(&self) -> bool {
        self.spare.as_ref().is_some_and(|spare| !spare.is_taken)
    }

    /// Whether the tenant runs in this cluster, or would run here if it were started.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        let is_own_side = self.copy.as_ref().is_none_or(|copy| (copy.side == Side::Target) == copy.stage.is_switched());
        is_own_side && matches!(self.role, Role::Run | Role::Stopped)
    }

    /// Whether the tenant outlives its objects in this cluster. False only in a purge.
    #[must_use]
    pub fn lives_on(&self) -> bool {
        let is_left_behind = |copy: &CopyIntent| (copy.side == Side::Target) != copy.stage.is_switched() && !copy.is_purged;
        self.role != Role::Absent || self.copy.as_ref().is_some_and(is_left_behind)
    }

    /// Whether the deletion of the tenant's objects in this cluster must not reach anything outside, because a living tenant may use it.
    #[must_use]
    pub fn keeps_outside(&self) -> bool {
        self.lives_on() || self.restore.shares_outside
    }

    /// Whether the cluster only has the old copy of a tenant that was switched to another cluster.
    #[must_use]
    pub fn has_left(&self) -> bool {
        let is_switched = self.copy.as_ref().is_some_and(|copy| copy.side == Side::Source && copy.stage.is_switched());
        is_switched && matches!(self.role, Role::Stopped | Role::Absent)
    }

    /// The value of `tenant.uid` in the class.
    #[must_use]
    pub fn data_uid(&self) -> TenantId {
        self.restore.data_uid.unwrap_or(self.id)
    }

    /// The class with its version, as in `shop@2.0.0`.
    #[must_use]
    pub fn class_version(&self) -> String {
        format!("{}@{}", self.class, self.version)
    }

    /// Whether a volume is detached: the tenant's class version does not have it.
    #[must_use]
    pub fn is_detached(&self, volume: &str) -> bool {
        self.volumes.iter().all(|own| own.name.as_str() != volume)
    }

    /// Whether the tenant moves, this cluster is on `side`, and the migration is in `stage`.
    #[must_use]
    pub fn is_at(&self, side: Side, stage: Stage) -> bool {
        self.copy.as_ref().is_some_and(|copy| (copy.side, copy.stage) == (side, stage))
    }

    /// See [`CopyIntent::forward_to`].
    #[must_use]
    pub fn forward_to(&self) -> Option<&[String]> {
        self.copy.as_ref()?.forward_to.as_deref()
    }

    /// See [`CopyIntent::quiet_time`].
    #[must_use]
    pub fn quiet_time(&self) -> Option<Millis> {
        self.copy.as_ref()?.quiet_time.filter(|_| self.forward_to().is_some() || self.links.to.is_some())
    }

    /// See [`CopyIntent::reattach`].
    #[must_use]
    pub fn reattach(&self) -> Option<&ReattachIntent> {
        self.copy.as_ref()?.reattach.as_ref()
    }

    /// The volumes that the tenant's migration reattaches.
    #[must_use]
    pub fn reattached_volumes(&self) -> &[Name] {
        self.reattach().and_then(|reattach| reattach.volumes.as_deref()).unwrap_or_default()
    }

    /// Whether the tenant's migration reattaches a volume.
    #[must_use]
    pub fn reattaches(&self, volume: &str) -> bool {
        self.reattached_volumes().iter().any(|name| name.as_str() == volume)
    }

    /// Whether the leader has yet to choose which volumes are reattached.
    #[must_use]
    pub fn awaits_choice(&self) -> bool {
        self.reattach().is_some_and(|reattach| reattach.volumes.is_none())
    }
}

/// What the agent of the source or the target does for a migration. The tenant's role decides whether the tenant runs in that cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyIntent {
    /// Identifies the migration. A mover of another migration is not a valid peer.
    pub migration: Revision,
    /// Whether this cluster is the source or the target.
    pub side: Side,
    pub stage: Stage,
    /// Fingerprint of the certificate of the other side's mover; `None` while the fingerprint is unknown.
    pub peer: Option<Digest>,
    /// Where the other side's mover accepts connections, as `host:port`. Empty if that mover does not listen, or is not ready.
    pub peer_address: String,
    /// The maximum number of bytes per second that the source may send; `None` means no limit.
    pub max_rate: Option<u64>,
    /// Volume claims that other controllers created. These claims stay in the source, and are deleted with the tenant's namespace there.
    pub leave: Vec<String>,
    /// Addresses of the entry to which this cluster forwards requests. Set if the cluster keeps the tenant's hostnames although the tenant does not
    /// run here. If the list is empty, requests are held, or answered with an error. See [`crate::rules::routes::forward_to`].
    pub forward_to: Option<Vec<String>>,
    /// In the stage `Cleanup`: the cluster deletes the volumes, but a gate forwards until no request has arrived for this time.
    pub quiet_time: Option<Millis>,
    /// The volumes that are reattached instead of being copied; `None` if all volumes are copied.
    pub reattach: Option<ReattachIntent>,
    /// Whether the tenant itself is purged. See [`TenantIntent::lives_on`].
    pub is_purged: bool,
}

/// The desired state of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterIntent {
    /// The version of the intent: the revision of its last change. An agent ignores an intent that is older than the newest intent that it
    /// has acted on.
    pub generation: Revision,
    /// The tenants of the cluster, sorted by uid.
    pub tenants: Vec<TenantIntent>,
}
