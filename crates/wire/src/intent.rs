//! Converts the intent of a tenant, which the placement service sends to an agent.
//!
//! A newer placement service may send values that an agent does not know. The agent then ignores the tenant, and leaves it unchanged in the
//! cluster.

use roadstead_api::v1;
use roadstead_api::v1::copy_intent::Side as WireSide;
use roadstead_api::v1::tenant_intent::Role as WireRole;
use roadstead_core::model::intent::{CopyIntent, Link, Links, Refill, RestoreGuard, TenantIntent, VolumeIntent};
use roadstead_core::model::join::Digest;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::secret::{PublicKey, SecretIntent, SecretsIntent};
use roadstead_core::model::shared_storage::{ReattachIntent, Vacated};
use roadstead_core::model::{Adoption, Bytes, Millis, Name, Owner, Role, ShardId};

use crate::errors::Unknown;
use crate::values::{requests_unchecked, revision, tenant_id, wire_duration, wire_requests, wire_revision};
use crate::{sleep, spares};

/// The intent of a tenant.
///
/// # Errors
/// A field is missing, or has an unknown value.
pub fn intent(wire: &v1::TenantIntent) -> Result<TenantIntent, Unknown> {
    let volumes = wire.volumes.iter().map(volume).collect::<Result<_, _>>()?;
    Ok(TenantIntent {
        id: tenant_id(&wire.uid).ok_or(Unknown("uid"))?,
        epoch: wire.epoch.as_ref().and_then(revision).ok_or(Unknown("epoch"))?,
        shard: u16::try_from(wire.shard).map(ShardId).map_err(|_| Unknown("shard"))?,
        role: role(wire)?,
        name: Name::new(&wire.name).map_err(|_| Unknown("name"))?,
        owner: Owner::new(&wire.owner).map_err(|_| Unknown("owner"))?,
        class: Name::new(&wire.class).map_err(|_| Unknown("class"))?,
        version: wire.version.clone(),
        values: wire.values_json.clone(),
        hostnames: wire.hostnames.clone(),
        volumes,
        requests: requests_unchecked(wire.requests.as_ref()),
        removal_approved: wire.removal_agreed,
        adoption: wire.adoption.as_ref().map(adoption).transpose()?,
        deny_egress: wire.deny_egress,
        sleep: wire.sleep.as_ref().map(sleep::intent).unwrap_or_default(),
        spare: wire.spare.as_ref().map(spares::spare).transpose()?,
        refill: wire.refill.map(|is_saved| match (is_saved, wire.replaces_orphan) {
            (true, _) => Refill::Saved,
            (false, true) => Refill::Outdated,
            (false, false) => Refill::New,
        }),
        restore: RestoreGuard {
            awaits_reports: wire.awaits_reports,
            class_set_at: wire.class_set_at.as_ref().and_then(revision).unwrap_or_default(),
            has_unlisted_data: wire.has_unlisted_data,
            stops_for_restore: wire.stops_for_restore,
            shares_outside: wire.shares_outside,
            data_uid: wire.data_uid.as_ref().map(|it| tenant_id(&it.uid).ok_or(Unknown("data_uid"))).transpose()?,
        },
        vacated: vacated(&wire.vacated),
        secrets: wire.secrets.as_ref().map(secrets).transpose()?.unwrap_or_default(),
        copy: wire.copy.as_ref().map(copy).transpose()?,
        links: Links { to: wire.link_to.as_ref().and_then(link), from: wire.links_from.iter().filter_map(link).collect() },
    })
}

#[must_use]
pub fn wire_intent(intent: &TenantIntent) -> v1::TenantIntent {
    let volume = |volume: &VolumeIntent| v1::VolumeIntent {
        name: volume.name.to_string(),
        size_bytes: volume.size.0,
        storage: volume.storage.clone(),
        uid: volume.uid.map(|uid| uid.to_string()).unwrap_or_default(),
    };
    // An older agent ignores a tenant without a role. It may remove a spare that no caller has taken, whose name is still its first one.
    let is_hidden = intent.adoption.is_some() || intent.spare.as_ref().is_some_and(|spare| spare.is_taken || intent.role == Role::Run);
    v1::TenantIntent {
        uid: intent.id.to_string(),
        epoch: Some(wire_revision(intent.epoch)),
        shard: u32::from(intent.shard.0),
        role: if is_hidden || intent.restore.data_uid.is_some() { WireRole::Unspecified } else { wire_role(intent.role) }.into(),
        adoption: intent.adoption.as_ref().map(|it| v1::AdoptionIntent {
            namespace: it.namespace.to_string(),
            confined: it.is_confined,
            role: wire_role(intent.role).into(),
        }),
        name: intent.name.to_string(),
        owner: intent.owner.to_string(),
        class: intent.class.to_string(),
        version: intent.version.clone(),
        values_json: intent.values.clone(),
        hostnames: intent.hostnames.clone(),
        volumes: intent.volumes.iter().map(volume).collect(),
        requests: Some(wire_requests(&intent.requests)),
        backup: None,
        deletion_mark: None,
        left_repository: None,
        data_uid: intent.restore.data_uid.map(|uid| v1::DataUidIntent { uid: uid.to_string(), role: wire_role(intent.role).into() }),
        deny_egress: intent.deny_egress,
        sleep: sleep::wire_intent(intent.sleep),
        spare: intent.spare.as_ref().map(|it| v1::SpareIntent { spare: Some(spares::wire_spare(it)), role: wire_role(intent.role).into() }),
        refill: intent.refill.map(|refill| refill == Refill::Saved),
        replaces_orphan: intent.refill == Some(Refill::Outdated),
        has_unlisted_data: intent.restore.has_unlisted_data,
        stops_for_restore: intent.restore.stops_for_restore,
        shares_outside: intent.restore.shares_outside,
        removal_agreed: intent.removal_approved,
        awaits_reports: intent.restore.awaits_reports,
        class_set_at: Some(intent.restore.class_set_at).filter(|revision| *revision != Default::default()).map(wire_revision),
        vacated: wire_vacated(&intent.vacated),
        secrets: wire_secrets(&intent.secrets),
        copy: intent.copy.as_ref().map(wire_copy),
        link_to: intent.links.to.as_ref().map(wire_link),
        links_from: intent.links.from.iter().map(wire_link).collect(),
    }
}

fn link(wire: &v1::GateLink) -> Option<Link> {
    Some(Link { peer: PublicKey(wire.peer_key[..].try_into().ok()?), relay: wire.relay.clone() })
}

fn wire_link(link: &Link) -> v1::GateLink {
    v1::GateLink { peer_key: link.peer.0.to_vec().into(), relay: link.relay.clone() }
}

fn copy(wire: &v1::CopyIntent) -> Result<CopyIntent, Unknown> {
    let side = match WireSide::try_from(wire.side) {
        Ok(WireSide::Source | WireSide::ReattachingSource) => Side::Source,
        Ok(WireSide::Target | WireSide::ReattachingTarget) => Side::Target,
        Ok(WireSide::Unspecified) | Err(_) => return Err(Unknown("copy.side")),
    };
    let peer = match &wire.peer_fingerprint[..] {
        [] => None,
        bytes => Some(Digest(bytes.try_into().map_err(|_| Unknown("copy.peer_fingerprint"))?)),
    };
    Ok(CopyIntent {
        migration: wire.migration.as_ref().and_then(revision).ok_or(Unknown("copy.migration"))?,
        side,
        stage: stage(wire.stage)?,
        peer,
        peer_address: wire.peer_address.clone(),
        max_rate: Some(wire.max_rate).filter(|rate| *rate > 0),
        leave: wire.leave.clone(),
        forward_to: wire.forward_to.as_ref().map(|entry| entry.addresses.clone()),
        quiet_time: wire.quiet_time.and_then(|time| u64::try_from(std::time::Duration::try_from(time).ok()?.as_millis()).ok()).map(Millis),
        reattach: wire.reattach.as_ref().map(reattach).transpose()?,
        is_purged: wire.purged,
    })
}

/// Converts the intent of a volume copy, for the agent of the source or the target.
fn wire_copy(copy: &CopyIntent) -> v1::CopyIntent {
    let side = match (copy.side, &copy.reattach) {
        (Side::Source, None) => WireSide::Source,
        (Side::Target, None) => WireSide::Target,
        // Older agents would ignore `reattach`, and treat the disks like copies. They do not act on a side that they do not know.
        (Side::Source, Some(_)) => WireSide::ReattachingSource,
        (Side::Target, Some(_)) => WireSide::ReattachingTarget,
    };
    v1::CopyIntent {
        migration: Some(wire_revision(copy.migration)),
        side: side.into(),
        stage: wire_stage(copy.stage).into(),
        peer_fingerprint: copy.peer.map(|digest| digest.0.to_vec().into()).unwrap_or_default(),
        peer_address: copy.peer_address.clone(),
        max_rate: copy.max_rate.unwrap_or(0),
        leave: copy.leave.clone(),
        forward_to: copy.forward_to.clone().map(|addresses| v1::ClusterEntry { addresses }),
        quiet_time: copy.quiet_time.map(wire_duration),
        reattach: copy.reattach.as_ref().map(wire_reattach),
        purged: copy.is_purged,
    }
}

fn reattach(wire: &v1::ReattachIntent) -> Result<ReattachIntent, Unknown> {
    let name = |text: &String| Name::new(text).map_err(|_| Unknown("copy.reattach"));
    let volumes = wire.volumes.iter().map(name).collect::<Result<Vec<_>, _>>()?;
    Ok(ReattachIntent { peer: name(&wire.peer)?, volumes: Some(volumes).filter(|volumes| !volumes.is_empty()) })
}

/// The part of an intent about disks that are reattached.
fn wire_reattach(reattach: &ReattachIntent) -> v1::ReattachIntent {
    v1::ReattachIntent { peer: reattach.peer.to_string(), volumes: reattach.volumes.iter().flatten().map(ToString::to_string).collect() }
}

/// An entry that cannot be read is left out. The tenant's disks then keep their protection.
fn vacated(wire: &[v1::VacatedCluster]) -> Vacated {
    Vacated(wire.iter().filter_map(|entry| Name::new(&entry.cluster).ok().zip(revision(entry.revision.as_ref()?))).collect())
}

/// The clusters that no longer name a tenant's disks.
fn wire_vacated(vacated: &Vacated) -> Vec<v1::VacatedCluster> {
    vacated
        .0
        .iter()
        .map(|(cluster, revision)| v1::VacatedCluster { cluster: cluster.to_string(), revision: Some(wire_revision(*revision)) })
        .collect()
}

fn secrets(wire: &v1::SecretsIntent) -> Result<SecretsIntent, Unknown> {
    let name = |name: &String| Name::new(name).map_err(|_| Unknown("secrets.name"));
    let given = |secret: &v1::SecretIntent| {
        Ok(SecretIntent {
            name: name(&secret.name)?,
            version: secret.version.as_ref().and_then(revision).ok_or(Unknown("secrets.version"))?,
            sealed: Some(secret.sealed.to_vec()).filter(|sealed| !sealed.is_empty()),
            peer_needs_copy: secret.peer_needs_copy,
        })
    };
    Ok(SecretsIntent {
        given: wire.given.iter().map(given).collect::<Result<_, Unknown>>()?,
        deleted: wire.deleted.iter().map(name).collect::<Result<_, _>>()?,
        peer: wire.peer_key[..].try_into().ok().map(PublicKey),
    })
}

/// The secrets in a tenant's intent; `None` if the tenant never had a secret.
fn wire_secrets(secrets: &SecretsIntent) -> Option<v1::SecretsIntent> {
    let given = |secret: &SecretIntent| v1::SecretIntent {
        name: secret.name.to_string(),
        version: Some(wire_revision(secret.version)),
        sealed: secret.sealed.clone().unwrap_or_default().into(),
        peer_needs_copy: secret.peer_needs_copy,
    };
    (*secrets != SecretsIntent::default()).then(|| v1::SecretsIntent {
        given: secrets.given.iter().map(given).collect(),
        deleted: secrets.deleted.iter().map(Name::to_string).collect(),
        peer_key: secrets.peer.map(|key| key.0.to_vec()).unwrap_or_default().into(),
    })
}

fn stage(number: i32) -> Result<Stage, Unknown> {
    match v1::MigrationStage::try_from(number) {
        Ok(v1::MigrationStage::Reserve) => Ok(Stage::Reserve),
        Ok(v1::MigrationStage::PreCopy) => Ok(Stage::PreCopy),
        Ok(v1::MigrationStage::Quiesce) => Ok(Stage::Quiesce),
        Ok(v1::MigrationStage::FinalCopy) => Ok(Stage::FinalCopy),
        Ok(v1::MigrationStage::Activate) => Ok(Stage::Activate),
        Ok(v1::MigrationStage::Soak) => Ok(Stage::Soak),
        Ok(v1::MigrationStage::Cleanup) => Ok(Stage::Cleanup),
        Ok(v1::MigrationStage::RollBack) => Ok(Stage::RollBack),
        Ok(v1::MigrationStage::Unspecified | v1::MigrationStage::Queued) | Err(_) => Err(Unknown("copy.stage")),
    }
}

pub(crate) fn wire_stage(stage: Stage) -> v1::MigrationStage {
    match stage {
        Stage::Reserve => v1::MigrationStage::Reserve,
        Stage::PreCopy => v1::MigrationStage::PreCopy,
        Stage::Quiesce => v1::MigrationStage::Quiesce,
        Stage::FinalCopy => v1::MigrationStage::FinalCopy,
        Stage::Activate => v1::MigrationStage::Activate,
        Stage::Soak => v1::MigrationStage::Soak,
        Stage::Cleanup => v1::MigrationStage::Cleanup,
        Stage::RollBack => v1::MigrationStage::RollBack,
    }
}

fn adoption(wire: &v1::AdoptionIntent) -> Result<Box<Adoption>, Unknown> {
    Ok(Box::new(Adoption { namespace: Name::new(&wire.namespace).map_err(|_| Unknown("adoption.namespace"))?, is_confined: wire.confined }))
}

fn role(wire: &v1::TenantIntent) -> Result<Role, Unknown> {
    let hidden = wire.adoption.as_ref().map(|adoption| adoption.role).or(wire.spare.as_ref().map(|spare| spare.role));
    match WireRole::try_from(hidden.or(wire.data_uid.as_ref().map(|it| it.role)).unwrap_or(wire.role)) {
        Ok(WireRole::Run) => Ok(Role::Run),
        Ok(WireRole::Hold) => Ok(Role::Hold),
        Ok(WireRole::Receive) => Ok(Role::Receive),
        Ok(WireRole::Stopped) => Ok(Role::Stopped),
        Ok(WireRole::Absent) => Ok(Role::Absent),
        Ok(WireRole::Unspecified) | Err(_) => Err(Unknown("role")),
    }
}

fn wire_role(role: Role) -> WireRole {
    match role {
        Role::Run => WireRole::Run,
        Role::Hold => WireRole::Hold,
        Role::Receive => WireRole::Receive,
        Role::Stopped => WireRole::Stopped,
        Role::Absent => WireRole::Absent,
    }
}

fn volume(wire: &v1::VolumeIntent) -> Result<VolumeIntent, Unknown> {
    let uid = match wire.uid.as_str() {
        "" => None,
        uid => Some(uid.parse().map_err(|_| Unknown("volumes.uid"))?),
    };
    let name = Name::new(&wire.name).map_err(|_| Unknown("volumes.name"))?;
    Ok(VolumeIntent { name, size: Bytes(wire.size_bytes), storage: wire.storage.clone(), uid })
}
