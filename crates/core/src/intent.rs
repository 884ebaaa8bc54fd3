//! The intent of a cluster: what the cluster should do for each tenant that has a place in it.
//!
//! An intent is derived from the state and never stored. It names the tenants that have a place in the cluster. Agents do not touch tenants
//! that the intent does not name. [`crate::reconcile`] decides how an agent carries the intent out.

use crate::command::FeatureLevel;
use crate::id::{ClusterId, Epoch, Name, Owner, Revision, ShardId, TenantId, VolumeUid};
use crate::join::Digest;
use crate::migration::{OldCopy, Side, Stage, old_volumes};
use crate::occupancy::place_in;
use crate::resources::{Bytes, Requests};
use crate::secret::{self, SecretsIntent};
use crate::shared_storage::{ReattachIntent, Vacated, reattach_intent, vacated_of, volume_plan};
use crate::state::State;
use crate::tenant::{Phase, Tenant};

pub use crate::occupancy::Role;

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
    /// The tenant.
    pub id: TenantId,
    /// The epoch of the tenant's binding. Agents ignore instructions with an older epoch.
    pub epoch: Epoch,
    /// The tenant's shard, which the agent writes into a label of the tenant's namespace.
    pub shard: ShardId,
    /// What the cluster does for the tenant.
    pub role: Role,
    /// Name.
    pub name: Name,
    /// The organisation that the tenant belongs to.
    pub owner: Owner,
    /// Class.
    pub class: Name,
    /// Class version.
    pub version: String,
    /// Values of the class's template, as canonical JSON text.
    pub values: String,
    /// Hostnames.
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
    /// What keeps an agent from acting on an intent that a restore has made outdated.
    pub restore: RestoreGuard,
}

/// See [`TenantIntent::restore`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreGuard {
    /// Whether the tenant's place comes from a backup, and other clusters have yet to report. The tenant may run in one of them.
    pub awaits_reports: bool,
    /// The entry that last changed the tenant's class or version; the oldest revision if no change is recorded.
    pub class_set_at: Revision,
}

impl TenantIntent {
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
    /// The stage.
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
    /// run here. If the list is empty, requests are answered with an error. See [`crate::routes::forward_to`].
    pub forward_to: Option<Vec<String>>,
    /// The volumes that are reattached instead of being copied; `None` if all volumes are copied.
    pub reattach: Option<ReattachIntent>,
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

/// The desired state of a tenant in one cluster; `None` if the tenant has no place in the cluster, or if a restore makes that place uncertain.
#[must_use]
pub fn of_tenant(state: &State, tenant: &Tenant, cluster: ClusterId) -> Option<TenantIntent> {
    let place = place_in(tenant, cluster)?;
    let old_copy = tenant.old_copy_in(cluster);
    let role = match place.role {
        // Until all clusters have reported after a restore, changes since the backup are unknown, so nothing is removed.
        Role::Absent if state.fenced_count() > 0 => Role::Stopped,
        // A shared disk may be deleted only after the other cluster has given it up, which ends the migration.
        Role::Absent if volume_plan(state, tenant.id).shares_disks() && is_serving(tenant, cluster) => Role::Stopped,
        Role::Absent if old_copy.is_none() && purge_waits_for_old_copies(tenant, cluster) => Role::Stopped,
        role => role,
    };
    let spec = old_copy.map_or(&tenant.spec, |copy| &copy.spec);
    let class = state.class(spec.class.as_str(), &spec.version);
    let volumes = class.map_or(&[][..], |class| &class.volumes);
    let known = old_copy.map_or_else(|| state.volumes_in(tenant, cluster), |copy| &copy.facts.volumes[..]);
    // The tenant may have moved away since the restored backup was taken. The agent notices such a move only if a recorded volume is
    // missing. If no volume is recorded, the agent would create the tenant a second time.
    let is_uncertain = state.fenced_count() > 0 && place.binding.epoch.incarnation < state.incarnation();
    if is_uncertain && role == Role::Run && known.is_empty() && state.level() >= FeatureLevel::MIGRATION {
        return None;
    }
    // A copy may fill a lost volume again. The cluster in which the tenant runs must not create it.
    let is_binding = |uid: &VolumeUid| *uid != VolumeUid::LOST || is_serving(tenant, cluster);
    let volume = |volume: &crate::class::VolumeSpec| VolumeIntent {
        name: volume.name.clone(),
        size: spec.size_of(volume),
        storage: volume.storage.clone(),
        uid: known.iter().find(|(name, _)| *name == volume.name).map(|(_, uid)| *uid).filter(is_binding),
    };
    let copy = old_copy.map(|copy| as_source(state, tenant, copy)).or_else(|| copy_of(state, tenant, cluster));
    let is_left_behind = copy.is_some() && !is_serving(tenant, cluster);
    Some(TenantIntent {
        id: tenant.id,
        epoch: place.binding.epoch,
        shard: place.binding.shard,
        role,
        name: spec.name.clone(),
        owner: spec.owner.clone(),
        class: spec.class.clone(),
        version: spec.version.clone(),
        values: spec.values.clone(),
        hostnames: tenant.spec.hostnames.clone(),
        volumes: volumes.iter().map(volume).collect(),
        requests: spec.requests,
        // Objects and volumes that a migration leaves behind are removed without an operator's approval.
        removal_approved: role == Role::Absent && (is_left_behind || state.removal_approval(tenant.id, &place).is_some()),
        vacated: vacated_of(state, tenant.id),
        secrets: match role {
            Role::Absent => SecretsIntent::default(),
            Role::Run | Role::Hold | Role::Receive | Role::Stopped => {
                secret::intent(state, tenant.id, cluster, secret::peer_of(tenant, cluster))
            }
        },
        copy,
        restore: RestoreGuard {
            awaits_reports: is_uncertain && role == Role::Run,
            class_set_at: if old_copy.is_some() { Revision::default() } else { state.class_set_at(tenant.id) },
        },
    })
}

fn is_serving(tenant: &Tenant, cluster: ClusterId) -> bool {
    tenant.phase.binding().is_some_and(|serving| serving.cluster == cluster)
}

/// Whether a place of a purged tenant is deleted only after the old copies. The tenant's record ends with its own place, and shared disks
/// are given up oldest first.
fn purge_waits_for_old_copies(tenant: &Tenant, cluster: ClusterId) -> bool {
    tenant.phase.is_purged() && tenant.old_copies.iter().any(|copy| copy.shares_disks() || is_serving(tenant, cluster))
}

/// An old copy is still the source of the migration that left it behind.
fn as_source(state: &State, tenant: &Tenant, copy: &OldCopy) -> CopyIntent {
    CopyIntent {
        migration: copy.migration,
        side: Side::Source,
        stage: if copy.is_being_deleted() { Stage::Cleanup } else { Stage::Soak },
        peer: None,
        peer_address: String::new(),
        max_rate: None,
        leave: copy.leave.clone(),
        forward_to: crate::routes::present_entry(state, tenant).filter(|_| !copy.is_being_deleted()),
        reattach: ReattachIntent::of_choices(copy.successor.1.clone(), &copy.choices),
    }
}

fn copy_of(state: &State, tenant: &Tenant, cluster: ClusterId) -> Option<CopyIntent> {
    let Phase::Moving(moving) = tenant.phase else { return None };
    let (side, migration) = (moving.side_of(cluster)?, state.migration_of(tenant.id)?);
    let (peer, other) = match side {
        Side::Source => (&migration.target, moving.target.cluster),
        Side::Target => (&migration.source, moving.source.cluster),
    };
    Some(CopyIntent {
        migration: migration.id,
        side,
        stage: moving.stage,
        peer: peer.fingerprint,
        peer_address: if peer.address.is_empty() { relay_of(state, other) } else { peer.address.clone() },
        max_rate: migration.max_rate,
        leave: migration.options.leave.clone(),
        forward_to: crate::routes::forward_to(state, tenant, side),
        reattach: reattach_intent(state, tenant.id, moving.stage, other),
    })
}

fn relay_of(state: &State, cluster: ClusterId) -> String {
    state.mover_support(cluster).map(|support| support.relay.clone()).unwrap_or_default()
}

/// The intent that one side would get if the tenant began to move to `target`; `None` if the tenant is in no cluster.
#[must_use]
pub fn of_planned_move(state: &State, tenant: &Tenant, target: ClusterId, side: Side, leave: &[String]) -> Option<TenantIntent> {
    let source = tenant.phase.binding()?.cluster;
    let mut intent = of_tenant(state, tenant, source)?;
    if side == Side::Target {
        intent.role = Role::Hold;
        let old = old_volumes(state, tenant).into_iter().find(|copy| copy.binding.cluster == target);
        intent.volumes.iter_mut().for_each(|volume| volume.uid = old.as_ref().and_then(|copy| copy.facts.volume(&volume.name)));
    }
    let (own, peer) = if side == Side::Target { (target, source) } else { (source, target) };
    intent.secrets = secret::intent(state, tenant.id, own, Some(peer));
    let peer_address = relay_of(state, peer);
    let (migration, leave) = (state.revision(), leave.to_vec());
    intent.copy = Some(CopyIntent {
        migration,
        side,
        stage: Stage::Reserve,
        peer: None,
        peer_address,
        max_rate: None,
        leave,
        forward_to: None,
        reattach: None,
    });
    Some(intent)
}

/// The desired state of a cluster.
#[must_use]
pub fn for_cluster(state: &State, cluster: ClusterId) -> ClusterIntent {
    let tenants = state.tenants_with_objects_in(cluster).filter_map(|tenant| of_tenant(state, &tenant, cluster)).collect();
    ClusterIntent { generation: state.generation(cluster), tenants }
}
