//! Converts protobuf messages to the core's types, and back. A newer placement service may send values that this agent does not know. The
//! agent then ignores the tenant or class, and leaves it unchanged in the cluster.

use roadstead_api::v1;
use roadstead_api::v1::copy_intent::Side as WireSide;
use roadstead_api::v1::network_policies::Upheld as WireUpheld;
use roadstead_api::v1::tenant_intent::Role as WireRole;
use roadstead_core::class::{ClassVersion, VolumeSpec};
use roadstead_core::cluster::{Capacity, GrowthRoom, NodeSize};
use roadstead_core::id::{Epoch, Incarnation, Name, Owner, Revision, ShardId, TenantId};
use roadstead_core::intent::{CopyIntent, RestoreGuard, Role, TenantIntent, VolumeIntent};
use roadstead_core::join::Digest;
use roadstead_core::migration::{
    CopyProgress, MoveCheck, MoverState, ObservedMover, ObservedProgress, Outlook, Side, Stage, bounded_differences,
};
use roadstead_core::observed::{
    ClusterDetails, ClusterInfo, Enforced, GrowthGroup, MAX_TROUBLE_BYTES, MAX_VERSION_BYTES, MAX_VOLUMES, MAX_WHY_BYTES, ObservedFacts,
    TroubleKind, one_line,
};
use roadstead_core::request::ObservedPhase;
use roadstead_core::resources::{Bytes, MAX_QUANTITY, Millicores, PodSize, Requests, Resources};
use roadstead_core::secret::{PublicKey, SecretIntent, SecretsIntent};
use roadstead_core::shared_storage::{Backing, DiskReach, ReattachIntent, Vacated, VolumeFacts};
use roadstead_core::static_volumes::StaticVolumes;
use roadstead_core::time::Millis;

/// A field whose value this agent does not know.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is missing, or has a value that this version of the agent does not know: upgrade the agent")]
pub(crate) struct Unknown(&'static str);

pub(crate) fn revision(wire: &v1::Revision) -> Option<Revision> {
    Some(Revision { incarnation: Incarnation(u16::try_from(wire.incarnation).ok()?), index: wire.index })
}

pub(crate) fn wire_revision(revision: Revision) -> v1::Revision {
    v1::Revision { incarnation: u32::from(revision.incarnation.0), index: revision.index }
}

pub(crate) fn tenant_id(text: &str) -> Option<TenantId> {
    u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16).map(TenantId)
}

pub(crate) fn intent(wire: &v1::TenantIntent) -> Result<TenantIntent, Unknown> {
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
        requests: requests(wire.requests.as_ref()),
        removal_approved: wire.removal_agreed,
        restore: RestoreGuard {
            awaits_reports: wire.awaits_reports,
            class_set_at: wire.class_set_at.as_ref().and_then(revision).unwrap_or_default(),
        },
        vacated: vacated(&wire.vacated),
        secrets: wire.secrets.as_ref().map(secrets).transpose()?.unwrap_or_default(),
        copy: wire.copy.as_ref().map(copy).transpose()?,
    })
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
        reattach: wire.reattach.as_ref().map(reattach).transpose()?,
    })
}

fn reattach(wire: &v1::ReattachIntent) -> Result<ReattachIntent, Unknown> {
    let name = |text: &String| Name::new(text).map_err(|_| Unknown("copy.reattach"));
    let volumes = wire.volumes.iter().map(name).collect::<Result<Vec<_>, _>>()?;
    Ok(ReattachIntent { peer: name(&wire.peer)?, volumes: Some(volumes).filter(|volumes| !volumes.is_empty()) })
}

/// An entry that cannot be read is left out. The tenant's disks then keep their protection.
fn vacated(wire: &[v1::VacatedCluster]) -> Vacated {
    Vacated(wire.iter().filter_map(|entry| Name::new(&entry.cluster).ok().zip(revision(entry.revision.as_ref()?))).collect())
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

fn role(wire: &v1::TenantIntent) -> Result<Role, Unknown> {
    match WireRole::try_from(wire.role) {
        Ok(WireRole::Run) => Ok(Role::Run),
        Ok(WireRole::Hold) => Ok(Role::Hold),
        Ok(WireRole::Receive) => Ok(Role::Receive),
        Ok(WireRole::Stopped) => Ok(Role::Stopped),
        Ok(WireRole::Absent) => Ok(Role::Absent),
        Ok(WireRole::Unspecified) | Err(_) => Err(Unknown("role")),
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

fn requests(wire: Option<&v1::Requests>) -> Requests {
    let Some(wire) = wire else { return Requests::default() };
    Requests { total: wire.total.as_ref().map(resources).unwrap_or_default(), largest_pod: pod_size(wire.largest_pod.as_ref()) }
}

fn resources(wire: &v1::Resources) -> Resources {
    Resources {
        cpu: Millicores(wire.cpu_millicores),
        memory: Bytes(wire.memory_bytes),
        pods: wire.pods,
        storage: Bytes(wire.storage_bytes),
        attachments: wire.attachments,
    }
}

fn pod_size(wire: Option<&v1::PodSize>) -> PodSize {
    wire.map_or_else(PodSize::default, |wire| PodSize { cpu: Millicores(wire.cpu_millicores), memory: Bytes(wire.memory_bytes) })
}

pub(crate) fn class(wire: &v1::Class) -> Result<ClassVersion, Unknown> {
    let volume = |volume: &v1::VolumeSpec| {
        let name = Name::new(&volume.name).map_err(|_| Unknown("class.volumes.name"))?;
        Ok(VolumeSpec { name, size: Bytes(volume.size_bytes), storage: volume.storage.clone(), grow: volume.grow })
    };
    let retain = wire.retain.as_ref().map_or(0, |retain| u64::try_from(retain.seconds).unwrap_or(0) * 1000);
    Ok(ClassVersion {
        name: Name::new(&wire.name).map_err(|_| Unknown("class.name"))?,
        version: wire.version.clone(),
        requests: requests(wire.requests.as_ref()),
        volumes: wire.volumes.iter().map(volume).collect::<Result<_, _>>()?,
        retain: Millis(retain),
        values_schema: wire.values_schema_json.clone(),
        template: wire.template_json.clone(),
        created: wire.revision.as_ref().and_then(revision).unwrap_or_default(),
    })
}

/// Shortens a reason and removes its control characters.
pub(crate) fn truncate_why(why: &str) -> String {
    one_line(why, MAX_TROUBLE_BYTES)
}

pub(crate) fn wire_tenant(seen: &ObservedFacts, observed: Option<ObservedPhase>, class_digest: &str) -> v1::SeenTenant {
    let observed = match observed {
        None => v1::observed_tenant::Observed::Unspecified,
        Some(ObservedPhase::Running) => v1::observed_tenant::Observed::Running,
        Some(ObservedPhase::Stopped) => v1::observed_tenant::Observed::Stopped,
        Some(ObservedPhase::Absent) => v1::observed_tenant::Observed::Absent,
        Some(ObservedPhase::Receiving) => v1::observed_tenant::Observed::Receiving,
        Some(ObservedPhase::HandedOver) => v1::observed_tenant::Observed::HandedOver,
    };
    let trouble = seen.trouble.as_ref().map(|(kind, why)| {
        let stop_loses_volume = *kind == TroubleKind::VolumeDeleting;
        let kind = match kind {
            TroubleKind::Waits => v1::trouble::Kind::Waits,
            TroubleKind::Blocked => v1::trouble::Kind::Blocked,
            TroubleKind::VolumeLost | TroubleKind::VolumeDeleting => v1::trouble::Kind::VolumeLost,
            TroubleKind::SecretLost => v1::trouble::Kind::SecretLost,
            TroubleKind::HeldBack => v1::trouble::Kind::HeldBack,
            TroubleKind::Warning => v1::trouble::Kind::Warning,
        };
        v1::Trouble { kind: kind.into(), why: truncate_why(why), since: None, stop_loses_volume }
    });
    let epoch: Epoch = seen.epoch;
    let volumes = seen.volumes.iter().take(MAX_VOLUMES);
    v1::SeenTenant {
        uid: seen.id.to_string(),
        epoch: Some(wire_revision(epoch)),
        observed: observed.into(),
        volumes: volumes.map(|(name, uid)| v1::TenantVolume { name: name.to_string(), uid: uid.to_string() }).collect(),
        trouble,
        class_digest: class_digest.to_owned(),
        ..v1::SeenTenant::default()
    }
}

/// The mover of a tenant that moves.
pub(crate) fn wire_mover(
    mover: &ObservedMover,
    outlook: Outlook,
    differences: &[String],
    volumes: Option<&[VolumeFacts]>,
) -> v1::SeenMover {
    let MoverState { fingerprint, address, round, trouble, check } = &mover.state;
    let outlook = match outlook {
        Outlook::MayPass => v1::TroubleOutlook::Unspecified,
        Outlook::NeedsOperator => v1::TroubleOutlook::NeedsOperator,
        Outlook::Lasts => v1::TroubleOutlook::Lasts,
    };
    v1::SeenMover {
        uid: mover.id.to_string(),
        epoch: Some(wire_revision(mover.epoch)),
        fingerprint: fingerprint.map(|digest| digest.0.to_vec().into()).unwrap_or_default(),
        address: address.clone(),
        round: round.as_ref().map(|round| v1::CopyRound {
            number: round.number,
            last: round.is_final,
            root: round.root.0.to_vec().into(),
            files: round.files,
            bytes: round.bytes,
            sent_bytes: round.sent,
            duration: std::time::Duration::from_millis(round.duration.0).try_into().ok(),
        }),
        trouble: truncate_why(trouble),
        check: Some(wire_move_check(check, volumes)),
        outlook: outlook.into(),
        differences: bounded_differences(differences),
    }
}

pub(crate) fn wire_move_check(check: &MoveCheck, volumes: Option<&[VolumeFacts]>) -> v1::MoveCheck {
    let length = |length: Option<Millis>| std::time::Duration::from_millis(length?.0).try_into().ok();
    v1::MoveCheck {
        obstacles: check.obstacles.clone(),
        max_stop: length(check.max_stop),
        ready_within: length(check.ready_within),
        stop_within: length(check.stop_within),
        volumes: volumes.map(|volumes| v1::SeenVolumes { items: volumes.iter().map(wire_volume).collect() }),
    }
}

fn wire_volume(VolumeFacts { name, bytes, backing }: &VolumeFacts) -> v1::SeenVolume {
    let mut wire = v1::SeenVolume { name: name.to_string(), size_bytes: *bytes, bound: *backing != Backing::Unbound, ..Default::default() };
    if let Backing::Disk { driver, reach } = backing {
        wire.driver.clone_from(driver);
        match reach {
            DiskReach::Anywhere => {}
            DiskReach::Zones(zones) => wire.zones.clone_from(zones),
            DiskReach::Selected(label) => wire.node_label.clone_from(label),
        }
    }
    wire
}

pub(crate) fn wire_progress(copy: &ObservedProgress) -> v1::SeenCopy {
    let CopyProgress { round, bytes_done, bytes_left, bytes_per_second, dirty_per_second } = copy.progress;
    v1::SeenCopy {
        uid: copy.id.to_string(),
        epoch: Some(wire_revision(copy.epoch)),
        progress: Some(v1::CopyProgress { round, bytes_done, bytes_left, bytes_per_second, dirty_per_second }),
    }
}

fn wire_pod_size(size: PodSize) -> v1::PodSize {
    v1::PodSize { cpu_millicores: size.cpu.0, memory_bytes: size.memory.0 }
}

pub(crate) fn wire_capacity(capacity: &Capacity) -> v1::Capacity {
    v1::Capacity {
        allocatable: Some(wire_resources(&capacity.allocatable)),
        used_by_others: Some(wire_resources(&capacity.used_by_others)),
        nodes: capacity.nodes.iter().map(wire_node).collect(),
    }
}

pub(crate) fn wire_growth(room: &GrowthRoom) -> v1::GrowthRoom {
    let total = Resources::from_array(room.total.to_array().map(|amount| amount.min(MAX_QUANTITY)));
    v1::GrowthRoom { total: Some(wire_resources(&total)), nodes: room.nodes.iter().map(wire_node).collect() }
}

pub(crate) fn wire_static_volumes(volumes: &StaticVolumes) -> v1::StaticVolumes {
    let free = volumes
        .free
        .iter()
        .map(|(class, sizes)| (class.clone(), v1::FreeVolumes { sizes: sizes.iter().map(|(size, count)| (size.0, *count)).collect() }));
    v1::StaticVolumes {
        kinds: volumes.kinds.clone(),
        other_kinds: volumes.other_kinds.clone(),
        free: free.collect(),
        bound: volumes.bound.iter().map(|(id, count)| (id.to_string(), *count)).collect(),
    }
}

fn wire_resources(resources: &Resources) -> v1::Resources {
    v1::Resources {
        cpu_millicores: resources.cpu.0,
        memory_bytes: resources.memory.0,
        pods: resources.pods,
        storage_bytes: resources.storage.0,
        attachments: resources.attachments,
    }
}

fn wire_node(node: &NodeSize) -> v1::NodeSize {
    v1::NodeSize {
        allocatable: Some(wire_pod_size(node.allocatable)),
        largest_free: Some(wire_pod_size(node.largest_free)),
        count: node.count,
    }
}

/// Converts the capacity that an operator has declared for a cluster.
pub fn capacity(wire: &v1::Capacity) -> Capacity {
    let node = |node: &v1::NodeSize| NodeSize {
        allocatable: pod_size(node.allocatable.as_ref()),
        largest_free: pod_size(node.largest_free.as_ref()),
        count: node.count,
    };
    Capacity {
        allocatable: wire.allocatable.as_ref().map(resources).unwrap_or_default(),
        used_by_others: wire.used_by_others.as_ref().map(resources).unwrap_or_default(),
        nodes: wire.nodes.iter().map(node).collect(),
    }
}

pub(crate) fn wire_info(info: &ClusterInfo) -> v1::ClusterInfo {
    v1::ClusterInfo {
        version: one_line(&info.version, MAX_VERSION_BYTES),
        agent_version: one_line(&info.agent, MAX_VERSION_BYTES),
        nodes: info.nodes,
        ready_nodes: info.ready_nodes,
        orphans: info.orphans,
        held_back: info.held_back,
    }
}

pub(crate) fn wire_details(details: &ClusterDetails) -> v1::ClusterDetails {
    let upheld = |upheld| match upheld {
        Enforced::Unknown => WireUpheld::Unspecified.into(),
        Enforced::Yes => WireUpheld::Yes.into(),
        Enforced::No => WireUpheld::No.into(),
    };
    let ClusterDetails { policies, growth, open_nodes, zones, taints, pressure } = details;
    let group = |group: &GrowthGroup| v1::GrowthGroup {
        name: group.name.clone(),
        nodes: group.nodes,
        room: group.room.map(wire_pod_size),
        held_back: group.held_back,
    };
    let count = |(name, nodes): &(String, u32)| v1::NodeCount { name: name.clone(), nodes: *nodes };
    v1::ClusterDetails {
        network_policies: Some(v1::NetworkPolicies {
            ingress: upheld(policies.ingress),
            egress: upheld(policies.egress),
            why: one_line(&policies.why, MAX_WHY_BYTES),
            since: None,
        }),
        growth: Some(v1::Growth { room: Some(wire_pod_size(growth.room)), groups: growth.groups.iter().map(group).collect() }),
        open_nodes: *open_nodes,
        zones: zones.iter().map(count).collect(),
        taints: taints.iter().map(count).collect(),
        memory_pressure: pressure.memory,
        disk_pressure: pressure.disk,
        pid_pressure: pressure.pids,
    }
}

#[cfg(test)]
mod tests {
    use roadstead_core::id::VolumeUid;
    use roadstead_core::observed::NetworkPolicies;

    use super::*;

    /// Whether the placement service accepts a text.
    fn is_accepted(text: &str, max_bytes: usize) -> bool {
        text.len() <= max_bytes && !text.contains(char::is_control)
    }

    #[test]
    fn texts_from_the_cluster_are_reported_in_a_form_that_the_placement_service_accepts() {
        let texts = ["a\nb", "\u{1b}[31mno\u{7f}", &"line\r\n".repeat(1000), &"ü".repeat(300), &"\0".repeat(500)];
        for text in texts {
            let why = truncate_why(text);
            assert!(is_accepted(&why, MAX_TROUBLE_BYTES) && truncate_why(&why) == why, "{why:?}");
            let volumes =
                (0..100).map(|number| (Name::new(&format!("v{number}")).expect("the name is valid"), VolumeUid(number))).collect();
            let trouble = Some((TroubleKind::Blocked, text.to_owned()));
            let reported = wire_tenant(&ObservedFacts { id: TenantId(1), epoch: Epoch::default(), volumes, trouble }, None, "");
            assert!(is_accepted(&reported.trouble.expect("the trouble is reported").why, MAX_TROUBLE_BYTES));
            assert_eq!(reported.volumes.len(), MAX_VOLUMES);
            let info = wire_info(&ClusterInfo { version: text.to_owned(), agent: text.to_owned(), ..ClusterInfo::default() });
            assert!(is_accepted(&info.version, MAX_VERSION_BYTES) && is_accepted(&info.agent_version, MAX_VERSION_BYTES));
            let policies = NetworkPolicies { why: text.to_owned(), ..NetworkPolicies::default() };
            let details = wire_details(&ClusterDetails { policies, ..ClusterDetails::default() });
            assert!(is_accepted(&details.network_policies.expect("the policies are reported").why, MAX_WHY_BYTES));
        }
    }
}
