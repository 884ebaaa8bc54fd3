//! Reports of agents about the volumes and troubles of tenants, and about details of clusters. Facts about a tenant are ignored if their
//! epoch differs from the tenant's epoch.

use super::Change;
use super::applier::{Applier, CommandResult};
use crate::model::orphans::OrphansReport;
use crate::model::static_volumes::VolumesReport;
use crate::model::{Cluster, DetailsReport, Done, EntryReport, GrowthReport, KnownDetails, Observation, Tenant, places};
use crate::rules::routes::route_of;
use crate::rules::{
    check_details, check_entry, check_growth, check_observation, check_volumes, facts_after, named_cluster, reporting_cluster,
};

impl Applier<'_> {
    pub(super) fn observe(&mut self, observation: &Observation) -> CommandResult {
        check_observation(self.state, observation)?;
        let done = self.report(&observation.report, &observation.tenants)?;
        let cluster = named_cluster(self.state, &observation.report.cluster)?.clone();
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
            self.announce_tenant(tenant);
        }
        if let Some(info) = &observation.info
            && self.state.info_of(cluster.id) != Some(info)
        {
            if info.orphans == 0 && self.state.orphan_count(cluster.id) > 0 {
                self.state.records.purged_orphans.remove(&cluster.id);
            }
            self.state.records.cluster_infos.insert(cluster.id, info.clone());
            self.changes.push(Change::Cluster { before: Some(cluster.clone()), after: Some(cluster) });
        }
        Ok(if self.changes.is_empty() { done } else { self.done() })
    }

    pub(super) fn report_details(&mut self, found: &DetailsReport) -> CommandResult {
        check_details(&found.details)?;
        let cluster = reporting_cluster(self.state, &found.cluster, &found.uid)?.clone();
        let known = self.state.details_of(cluster.id);
        if known.is_some_and(|known| known.details == found.details) {
            return Ok(Done::Changed { revision: cluster.changed });
        }
        let same = known.filter(|known| known.details.policies == found.details.policies);
        let policies_since = same.map_or(self.time(), |known| known.policies_since);
        let known = KnownDetails { details: found.details.clone(), policies_since };
        self.state.records.cluster_details.insert(cluster.id, known);
        self.changes.push(Change::Cluster { before: Some(cluster.clone()), after: Some(cluster) });
        Ok(self.done())
    }

    pub(super) fn report_orphans(&mut self, report: &OrphansReport) -> CommandResult {
        let OrphansReport::V1 { cluster, uid, .. } = report;
        let cluster = reporting_cluster(self.state, cluster, uid)?.clone();
        let orphans = report.lost_by_restore(self.state);
        self.state.records.orphans.set(cluster.id, orphans);
        Ok(self.done())
    }

    /// Records where traffic enters a cluster. The routes of the cluster's tenants change as a result, so these tenants are reported as
    /// changed, too.
    pub(super) fn report_entry(&mut self, found: &EntryReport) -> CommandResult {
        check_entry(&found.entry)?;
        let cluster = reporting_cluster(self.state, &found.cluster, &found.uid)?.clone();
        if cluster.entry == found.entry {
            return Ok(Done::Changed { revision: cluster.changed });
        }
        self.state.records.cluster_entries.insert(cluster.id, found.entry.clone());
        self.keep_cluster(Cluster { entry: found.entry.clone(), ..Cluster::clone(&cluster) });
        let has_moved = cluster.entry.addresses != found.entry.addresses;
        let has_route = |tenant: &Tenant| has_moved && route_of(tenant).is_some_and(|route| route.cluster == cluster.id);
        let tenants: Vec<Tenant> = self.state.tenants_of_cluster(cluster.id).filter(has_route).collect();
        for tenant in tenants {
            // The other cluster of a moving tenant may forward requests to this entry.
            for place in places(&tenant).iter().filter(|place| place.binding.cluster != cluster.id) {
                self.state.touch_generation(place.binding.cluster);
            }
            self.announce_tenant(tenant);
        }
        Ok(self.done())
    }

    pub(super) fn report_volumes(&mut self, found: &VolumesReport) -> CommandResult {
        check_volumes(&found.volumes)?;
        let cluster = reporting_cluster(self.state, &found.cluster, &found.uid)?.clone();
        self.state.records.static_volumes.set(cluster.id, (!found.volumes.free.is_empty()).then(|| found.volumes.clone()));
        self.changes.push(Change::Cluster { before: Some(cluster.clone()), after: Some(cluster) });
        Ok(self.done())
    }

    pub(super) fn report_growth(&mut self, found: &GrowthReport) -> CommandResult {
        check_growth(&found.room)?;
        let cluster = reporting_cluster(self.state, &found.cluster, &found.uid)?.clone();
        if cluster.growth == found.room {
            return Ok(Done::Changed { revision: cluster.changed });
        }
        self.keep_cluster(Cluster { growth: found.room.clone(), ..Cluster::clone(&cluster) });
        Ok(self.done())
    }
}
