//! Reports of agents about the volumes and troubles of tenants, and about details of clusters. Facts about a tenant are ignored if their
//! epoch differs from the tenant's epoch.

use std::sync::Arc;

use super::{Applier, Change, CommandResult, check_uid, invalid, not_found};
use crate::cluster::{Cluster, ClusterEntry, GrowthRoom, MAX_NODE_SIZES};
use crate::command::{Done, FeatureLevel, Kind, Rejection};
use crate::id::{ClusterId, VolumeUid};
use crate::observed::{
    ClusterDetails, KnownDetails, MAX_DETAIL_BYTES, MAX_DETAILS, MAX_TROUBLE_BYTES, MAX_VERSION_BYTES, MAX_VOLUMES, MAX_WHY_BYTES,
    ObservedFacts, TenantFacts, Trouble,
};
use crate::occupancy::place_in;
use crate::orphans::OrphansReport;
use crate::request::{DetailsReport, EntryReport, GrowthReport, Observation};
use crate::routes::{MAX_ENTRY_ADDRESSES, MAX_ENTRY_BYTES, route_of};
use crate::state::State;
use crate::static_volumes::{StaticVolumes, VolumesReport};
use crate::tenant::Tenant;

impl Applier<'_> {
    pub(super) fn observe(&mut self, observation: &Observation) -> CommandResult {
        check_observation(self.state, observation)?;
        let done = self.report(&observation.report, &observation.tenants)?;
        let name = observation.report.cluster.as_str();
        let cluster = self.state.cluster(name).ok_or_else(|| not_found(Kind::Cluster, name))?.clone();
        for seen in &observation.tenants {
            let Some((tenant, facts)) = facts_after(self.state, cluster.id, seen) else { continue };
            if tenant.old_copy_in(cluster.id).is_some() {
                let mut tenant = tenant;
                tenant.old_copies.iter_mut().filter(|copy| copy.binding.cluster == cluster.id).for_each(|copy| copy.facts = facts.clone());
                self.keep_tenant(tenant, None);
                continue;
            }
            self.add_trouble_event(cluster.id, &tenant, facts.trouble.as_ref());
            self.doubt_readiness(cluster.id, &tenant, facts.trouble.as_ref());
            self.state.put_facts(cluster.id, &tenant, facts);
            self.record_failed_start(&tenant);
            let tenant = Some(Arc::new(tenant));
            let facts = self.state.records.tenant_facts.get(&seen.id).cloned();
            self.changes.push(Change::Tenant { before: tenant.clone(), after: tenant, facts });
        }
        if let Some(info) = &observation.info
            && self.state.info_of(cluster.id) != Some(info)
        {
            self.state.records.cluster_infos.insert(cluster.id, Arc::new(info.clone()));
            self.changes.push(Change::Cluster { before: Some(cluster.clone()), after: Some(cluster) });
        }
        Ok(if self.changes.is_empty() { done } else { self.done() })
    }

    pub(super) fn report_details(&mut self, found: &DetailsReport) -> CommandResult {
        check_details(&found.details)?;
        let name = found.cluster.as_str();
        let cluster = self.state.cluster(name).ok_or_else(|| not_found(Kind::Cluster, name))?.clone();
        check_uid(&cluster, &found.uid)?;
        let known = self.state.details_of(cluster.id);
        if known.is_some_and(|known| known.details == found.details) {
            return Ok(Done::Changed { revision: cluster.changed });
        }
        let same = known.filter(|known| known.details.policies == found.details.policies);
        let policies_since = same.map_or(self.time(), |known| known.policies_since);
        let known = KnownDetails { details: found.details.clone(), policies_since };
        self.state.records.cluster_details.insert(cluster.id, Arc::new(known));
        self.changes.push(Change::Cluster { before: Some(cluster.clone()), after: Some(cluster) });
        Ok(self.done())
    }

    /// Records where traffic enters a cluster. The routes of the cluster's tenants change as a result, so these tenants are reported as
    /// changed, too.
    pub(super) fn report_orphans(&mut self, report: &OrphansReport) -> CommandResult {
        let OrphansReport::V1 { cluster, uid, .. } = report;
        let cluster = self.state.cluster(cluster.as_str()).ok_or_else(|| not_found(Kind::Cluster, cluster.as_str()))?.clone();
        check_uid(&cluster, uid)?;
        match report.lost_by_restore(self.state) {
            Some(orphans) => self.state.records.orphans.insert(cluster.id, Arc::new(orphans)),
            None => self.state.records.orphans.remove(&cluster.id),
        };
        Ok(self.done())
    }

    pub(super) fn report_entry(&mut self, found: &EntryReport) -> CommandResult {
        check_entry(&found.entry)?;
        let name = found.cluster.as_str();
        let cluster = self.state.cluster(name).ok_or_else(|| not_found(Kind::Cluster, name))?.clone();
        check_uid(&cluster, &found.uid)?;
        if cluster.entry == found.entry {
            return Ok(Done::Changed { revision: cluster.changed });
        }
        self.state.records.cluster_entries.insert(cluster.id, Arc::new(found.entry.clone()));
        self.keep_cluster(Cluster { entry: found.entry.clone(), ..Cluster::clone(&cluster) });
        let has_route = |tenant: &Tenant| route_of(tenant).is_some_and(|route| route.cluster == cluster.id);
        let tenants: Vec<Tenant> = self.state.tenants_of_cluster(cluster.id).filter(has_route).collect();
        for tenant in tenants {
            // The other cluster of a moving tenant may forward requests to this entry.
            for place in crate::occupancy::places(&tenant).iter().filter(|place| place.binding.cluster != cluster.id) {
                self.state.touch_generation(place.binding.cluster);
            }
            let (facts, tenant) = (self.state.records.tenant_facts.get(&tenant.id).cloned(), Some(Arc::new(tenant)));
            self.changes.push(Change::Tenant { before: tenant.clone(), after: tenant, facts });
        }
        Ok(self.done())
    }

    pub(super) fn report_volumes(&mut self, found: &VolumesReport) -> CommandResult {
        check_volumes(&found.volumes)?;
        let name = found.cluster.as_str();
        let cluster = self.state.cluster(name).ok_or_else(|| not_found(Kind::Cluster, name))?.clone();
        check_uid(&cluster, &found.uid)?;
        if found.volumes.free.is_empty() {
            self.state.records.static_volumes.remove(&cluster.id);
        } else {
            self.state.records.static_volumes.insert(cluster.id, Arc::new(found.volumes.clone()));
        }
        self.changes.push(Change::Cluster { before: Some(cluster.clone()), after: Some(cluster) });
        Ok(self.done())
    }

    pub(super) fn report_growth(&mut self, found: &GrowthReport) -> CommandResult {
        check_growth(&found.room)?;
        let name = found.cluster.as_str();
        let cluster = self.state.cluster(name).ok_or_else(|| not_found(Kind::Cluster, name))?.clone();
        check_uid(&cluster, &found.uid)?;
        if cluster.growth == found.room {
            return Ok(Done::Changed { revision: cluster.changed });
        }
        self.keep_cluster(Cluster { growth: found.room.clone(), ..Cluster::clone(&cluster) });
        Ok(self.done())
    }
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
    let long = |text: &str, most| text.len() > most;
    for (index, seen) in observation.tenants.iter().enumerate() {
        if seen.volumes.len() > MAX_VOLUMES {
            return Err(invalid(&format!("tenants[{index}].volumes"), format!("names {}, at most {MAX_VOLUMES}", seen.volumes.len())));
        }
        if seen.trouble.as_ref().is_some_and(|(_, why)| long(why, max_why)) {
            return Err(invalid(&format!("tenants[{index}].trouble.why"), format!("is longer than {max_why} bytes")));
        }
    }
    let versions = observation.info.iter().flat_map(|info| [("info.version", &info.version), ("info.agent", &info.agent)]);
    match versions.into_iter().find(|(_, text)| long(text, MAX_VERSION_BYTES)) {
        Some((field, _)) => Err(invalid(field, format!("is longer than {MAX_VERSION_BYTES} bytes"))),
        None => Ok(()),
    }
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
    if policies.why.len() > MAX_WHY_BYTES {
        return Err(invalid("details.network_policies.why", format!("is longer than {MAX_WHY_BYTES} bytes")));
    }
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
