//! Checks the reports of agents, and finds out what is new in them.

use crate::model::notice::{MAX_NOTICE_BYTES, MAX_NOTICES, NoticeReport, ShortVolumes};
use crate::model::routes::{MAX_ENTRY_ADDRESSES, MAX_ENTRY_BYTES};
use crate::model::static_volumes::StaticVolumes;
use crate::model::{
    Bytes, ClusterDetails, ClusterEntry, ClusterId, Epoch, FeatureLevel, GrowthRoom, MAX_DETAIL_BYTES, MAX_DETAILS, MAX_NODE_SIZES,
    MAX_SERVED_CLASSES, MAX_TROUBLE_BYTES, MAX_VERSION_BYTES, MAX_VOLUMES, MAX_WHY_BYTES, Name, Observation, ObservedFacts, Phase,
    Rejection, Tenant, TenantFacts, TenantId, Trouble, VolumeUid, check_bytes, invalid, place_in,
};
use crate::state::State;

/// Whether reported volume sizes concern the tenant's present place, and differ from the stored sizes.
pub(crate) fn changes_short_volumes(state: &State, cluster: ClusterId, (id, epoch, volumes): &(TenantId, Epoch, ShortVolumes)) -> bool {
    let is_here =
        |tenant: Tenant| matches!(tenant.phase, Phase::Bound { binding, .. } if (binding.cluster, binding.epoch) == (cluster, *epoch));
    short_volumes(state, *id) != volumes.0 && state.tenant_by_id(*id).is_some_and(is_here)
}

/// Rejects a report with lists or texts that are too long.
pub(crate) fn check_notices(report: &NoticeReport) -> Result<(), Rejection> {
    if report.notices.len() > MAX_NOTICES || report.notices.iter().any(|(_, notice)| notice.message.len() > MAX_NOTICE_BYTES) {
        return Err(invalid("notices", format!("may have at most {MAX_NOTICES} items of at most {MAX_NOTICE_BYTES} bytes")));
    }
    if report.short_volumes.iter().any(|(.., volumes)| volumes.0.len() > MAX_VOLUMES) {
        return Err(invalid("tenants.short_volumes", format!("may have at most {MAX_VOLUMES} items")));
    }
    Ok(())
}

/// Rejects static volumes with too many entries or too long names.
pub(crate) fn check_volumes(volumes: &StaticVolumes) -> Result<(), Rejection> {
    if volumes.is_bounded() { Ok(()) } else { Err(invalid("static_volumes", "has too many entries, or a name is too long".to_owned())) }
}

/// Rejects an entry with too many or too long addresses.
pub(crate) fn check_entry(entry: &ClusterEntry) -> Result<(), Rejection> {
    let many = entry.addresses.len();
    if many > MAX_ENTRY_ADDRESSES {
        return Err(invalid("entry.addresses", format!("has {many} items, at most {MAX_ENTRY_ADDRESSES} are allowed")));
    }
    if let Some(support) = entry.support.as_ref().filter(|support| support.classes.len() > MAX_SERVED_CLASSES) {
        return Err(invalid("entry_support.classes", format!("names {}, at most {MAX_SERVED_CLASSES}", support.classes.len())));
    }
    match entry.addresses.iter().position(|address| address.is_empty() || address.len() > MAX_ENTRY_BYTES) {
        Some(index) => Err(invalid(&format!("entry.addresses[{index}]"), format!("must have 1 to {MAX_ENTRY_BYTES} bytes"))),
        None => Ok(()),
    }
}

/// The tenant, and its facts with the report applied. `None` if the facts do not change, or if the report is about another place or epoch.
pub(crate) fn facts_after(state: &State, cluster: ClusterId, seen: &ObservedFacts) -> Option<(Tenant, TenantFacts)> {
    let tenant = state.tenant_by_id(seen.id)?;
    let place = place_in(&tenant, cluster)?;
    // After a restore, a newer epoch may stay in the way. Its trouble must show, but its volumes are not those of this place.
    let is_ahead = seen.epoch > place.binding.epoch && state.fenced_count() == 0;
    let is_ahead = is_ahead && state.level() >= FeatureLevel::RESTORED_DELETIONS;
    if place.binding.epoch != seen.epoch && !is_ahead {
        return None;
    }
    let before = tenant.old_copy_in(cluster).map(|copy| &copy.facts).or(state.facts_in(&tenant, cluster)).cloned().unwrap_or_default();
    let mut after = before.clone();
    for (name, uid) in seen.volumes.iter().filter(|_| !is_ahead) {
        // Record a volume's UID only once. If the volume is replaced later, the agent reports the recorded volume as lost.
        if after.volume(name).is_none() && after.volumes.len() < MAX_VOLUMES {
            after.volumes.push((name.clone(), *uid));
        }
        // A detached volume can be lost, and a later move can bring it back.
        if state.level() >= FeatureLevel::LAST_COPIES
            && let Some((_, known)) = after.volumes.iter_mut().find(|(known, _)| known == name)
            && [*known, *uid].contains(&VolumeUid::LOST)
        {
            *known = *uid;
        }
    }
    after.trouble = seen.trouble.as_ref().map(|(kind, why)| {
        let since = before.trouble.as_ref().filter(|known| known.kind == *kind).map_or(state.time(), |known| known.since);
        Trouble { kind: *kind, why: why.clone(), since }
    });
    (after != before).then_some((tenant, after))
}

/// Rejects an observation with too many volumes or with texts that are too long.
pub(crate) fn check_observation(state: &State, observation: &Observation) -> Result<(), Rejection> {
    let max_why = if state.level() >= FeatureLevel::LONG_TROUBLES { MAX_TROUBLE_BYTES } else { MAX_WHY_BYTES };
    for (index, seen) in observation.tenants.iter().enumerate() {
        if seen.volumes.len() > MAX_VOLUMES {
            return Err(invalid(&format!("tenants[{index}].volumes"), format!("names {}, at most {MAX_VOLUMES}", seen.volumes.len())));
        }
        check_bytes(format_args!("tenants[{index}].trouble.why"), seen.trouble.as_ref().map_or(0, |(_, why)| why.len()), max_why)?;
    }
    let mut versions = observation.info.iter().flat_map(|info| [("info.version", &info.version), ("info.agent", &info.agent)]);
    versions.try_for_each(|(field, text)| check_bytes(field, text.len(), MAX_VERSION_BYTES))
}

/// Rejects a report with too many sizes of nodes.
pub(crate) fn check_growth(room: &GrowthRoom) -> Result<(), Rejection> {
    match room.nodes.len() {
        0..=MAX_NODE_SIZES => Ok(()),
        many => Err(invalid("growth.nodes", format!("lists {many} sizes, at most {MAX_NODE_SIZES}"))),
    }
}

/// Rejects details with lists or texts that are too long.
pub(crate) fn check_details(details: &ClusterDetails) -> Result<(), Rejection> {
    let ClusterDetails { policies, growth, open_nodes: _, zones, taints, pressure: _ } = details;
    check_bytes("details.network_policies.why", policies.why.len(), MAX_WHY_BYTES)?;
    let groups = growth.groups.iter().map(|group| &group.name);
    let lists: [(&str, Vec<&String>); 3] = [
        ("details.growth.groups", groups.collect()),
        ("details.zones", zones.iter().map(|(name, _)| name).collect()),
        ("details.taints", taints.iter().map(|(name, _)| name).collect()),
    ];
    for (field, names) in lists {
        if names.len() > MAX_DETAILS {
            return Err(invalid(field, format!("names {}, at most {MAX_DETAILS}", names.len())));
        }
        if names.iter().any(|name| name.len() > MAX_DETAIL_BYTES) {
            return Err(invalid(field, format!("has a name that is longer than {MAX_DETAIL_BYTES} bytes")));
        }
    }
    Ok(())
}

/// The short volumes of a tenant, as its agent reported them last.
#[must_use]
pub fn short_volumes(state: &State, id: TenantId) -> &[(Name, Bytes)] {
    state.records.short_volumes.get(&id).map_or(&[], |volumes| &volumes.0)
}
