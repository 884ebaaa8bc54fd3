//! Derives the [intent](crate::model::intent) of a cluster from the state.

use super::migration::old_volumes;
use super::shared_storage::{reattach_intent, vacated_of, volume_plan};
use super::{routes, secret, sleep};
use crate::model::backup::{PurgedOrphans, Restore, RestoreStage};
use crate::model::intent::{ClusterIntent, CopyIntent, Links, Refill, RestoreGuard, TenantIntent, VolumeIntent};
use crate::model::migration::{OldCopy, Side, Stage};
use crate::model::secret::SecretsIntent;
use crate::model::shared_storage::ReattachIntent;
use crate::model::{ClusterId, Epoch, FeatureLevel, Phase, Revision, Role, Tenant, TenantId, VolumeSpec, VolumeUid, place_in};
use crate::state::State;

/// The desired state of a tenant in one cluster; `None` if the tenant has no place in the cluster, or if a restore makes that place uncertain.
#[must_use]
pub fn of_tenant(state: &State, tenant: &Tenant, cluster: ClusterId) -> Option<TenantIntent> {
    let place = place_in(tenant, cluster)?;
    let old_copy = tenant.old_copy_in(cluster);
    let restore = state.restore_of(tenant.id).filter(|_| tenant.is_served_by(cluster) && place.role != Role::Absent);
    let refill = restore.filter(|it| it.stage == RestoreStage::Write).map(|it| refill_in(state, tenant, it, cluster));
    let role = match place.role {
        // The service may have been restored to a state in which this restore had not ended.
        _ if refill.is_some() && state.fenced_count() > 0 => return None,
        _ if refill.is_some() => Role::Receive,
        _ if restore.is_some_and(|it| it.stage == RestoreStage::Save) => Role::Stopped,
        // Until all clusters have reported after a restore, changes since the backup are unknown, so nothing is removed.
        Role::Absent if state.fenced_count() > 0 => Role::Stopped,
        // A shared disk may be deleted only after the other cluster has given it up, which ends the migration.
        Role::Absent if volume_plan(state, tenant.id).shares_disks() && tenant.is_served_by(cluster) => Role::Stopped,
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
    let is_binding = |uid: &VolumeUid| *uid != VolumeUid::LOST || tenant.is_served_by(cluster);
    let volume = |volume: &VolumeSpec| VolumeIntent {
        name: volume.name_for(&spec.name),
        size: spec.size_of(volume),
        storage: volume.storage.clone(),
        uid: known.iter().find(|(name, _)| *name == volume.name_for(&spec.name)).map(|(_, uid)| *uid).filter(is_binding),
    };
    let copy = old_copy.map(|copy| as_source(state, tenant, copy)).or_else(|| copy_of(state, tenant, cluster));
    let is_left_behind = copy.is_some() && !tenant.is_served_by(cluster);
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
        adoption: spec.adoption.clone(),
        refill,
        deny_egress: spec.deny_egress,
        sleep: sleep::intent(state, tenant),
        spare: spec.spare.clone(),
        // Objects and volumes that a migration leaves behind, and spares, are removed without an operator's approval.
        removal_approved: role == Role::Absent
            && (is_left_behind || spec.is_spare() || state.removal_approval(tenant.id, &place).is_some()),
        vacated: vacated_of(state, tenant.id),
        secrets: match role {
            Role::Absent => SecretsIntent::default(),
            Role::Run | Role::Hold | Role::Receive | Role::Stopped => {
                secret::intent(state, tenant.id, cluster, secret::peer_of(tenant, cluster))
            }
        },
        copy,
        links: routes::links(state, tenant, cluster),
        restore: RestoreGuard {
            awaits_reports: is_uncertain && role == Role::Run,
            class_set_at: if old_copy.is_some() { Revision::default() } else { state.class_set_at(tenant.id) },
            stops_for_restore: restore.is_some_and(|it| it.stage != RestoreStage::Check),
            has_unlisted_data: volumes.is_empty() && known.iter().any(|(_, uid)| *uid == VolumeUid::OPERATED),
            // Older agents do not run a tenant with this field, so it is left out if the class cannot use it.
            data_uid: state.data_uid_of(tenant.id).filter(|_| class.is_some_and(|class| class.template.contains("uid"))),
            shares_outside: tenant.phase.is_purged() && state.may_share_outside(tenant.id),
        },
    })
}

/// Whether a place of a purged tenant is deleted only after the old copies. The tenant's record ends with its own place, and shared disks
/// are given up oldest first.
fn purge_waits_for_old_copies(tenant: &Tenant, cluster: ClusterId) -> bool {
    tenant.phase.is_purged() && tenant.old_copies.iter().any(|copy| copy.shares_disks() || tenant.is_served_by(cluster))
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
        forward_to: routes::forward_to(state, tenant, copy.binding.cluster),
        quiet_time: routes::quiet_time(state, tenant, copy.binding.cluster),
        reattach: ReattachIntent::of_choices(copy.successor.1.clone(), &copy.choices),
        is_purged: tenant.phase.is_purged(),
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
        forward_to: routes::forward_to(state, tenant, cluster),
        quiet_time: routes::quiet_time(state, tenant, cluster),
        reattach: reattach_intent(state, tenant.id, moving.stage, other),
        is_purged: tenant.phase.is_purged(),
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
        quiet_time: None,
        reattach: None,
        is_purged: false,
    });
    Some(intent)
}

/// Only an orphan in the cluster that has lost the tenant last has its latest data, so only that orphan waits for an operator.
fn refill_in(state: &State, tenant: &Tenant, restore: &Restore, cluster: ClusterId) -> Refill {
    let last_loss = state.lost_places(tenant.id).and_then(|(_, clusters)| clusters.into_iter().next());
    match last_loss.zip(state.cluster_by_id(cluster)) {
        _ if restore.saved_in == Some(cluster) => Refill::Saved,
        Some((lost, own)) if lost != own.spec.name => Refill::Outdated,
        Some(_) | None => Refill::New,
    }
}

/// The intent with which a cluster stops an orphan of this epoch; `None` unless that place was lost, and the tenant has another one.
#[must_use]
pub fn of_superseded(state: &State, tenant: &Tenant, cluster: ClusterId, epoch: Epoch) -> Option<TenantIntent> {
    let (lost, clusters) = state.lost_places(tenant.id)?;
    // An agent can name any UID, but may read only the tenants that its own cluster has had.
    let is_own_loss = clusters.contains(&state.cluster_by_id(cluster)?.spec.name);
    let is_superseded = is_own_loss && epoch <= lost && place_in(tenant, cluster).is_none() && state.fenced_count() == 0;
    of_orphan(state, is_superseded.then_some(tenant)?, epoch)
}

/// Like [`of_superseded`], for a tenant that was purged since.
#[must_use]
pub fn of_purged_orphan(state: &State, id: TenantId, cluster: ClusterId, epoch: Epoch) -> Option<TenantIntent> {
    let PurgedOrphans::V1(all) = state.records.purged_orphans.get(&cluster).filter(|_| state.fenced_count() == 0)?;
    of_orphan(state, all.get(&id).filter(|tenant| tenant.phase.binding().is_some_and(|lost| epoch <= lost.epoch))?, epoch)
}

fn of_orphan(state: &State, tenant: &Tenant, epoch: Epoch) -> Option<TenantIntent> {
    let mut intent = of_tenant(state, tenant, tenant.phase.binding()?.cluster)?;
    intent.volumes.iter_mut().for_each(|volume| volume.uid = None);
    Some(TenantIntent {
        epoch,
        role: Role::Stopped,
        copy: None,
        refill: None,
        restore: RestoreGuard { stops_for_restore: false, ..intent.restore },
        links: Links::default(),
        secrets: SecretsIntent::default(),
        ..intent
    })
}

/// The desired state of a cluster.
#[must_use]
pub fn for_cluster(state: &State, cluster: ClusterId) -> ClusterIntent {
    let tenants = state.tenants_with_objects_in(cluster).filter_map(|tenant| of_tenant(state, &tenant, cluster)).collect();
    ClusterIntent { generation: state.generation(cluster), tenants }
}
