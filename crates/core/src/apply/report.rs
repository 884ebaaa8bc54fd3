//! Reports of agents about capacity and phases. Reported facts are accepted even if they exceed a limit. A tenant's reported phase is
//! ignored if its epoch differs from the tenant's epoch, or if the tenant is not placed in the reporting cluster.

use super::applier::{Applier, CommandResult};
use super::restored::is_data_claim;
use crate::model::{
    Binding, Cluster, ClusterId, Done, EventKind, ObservedFacts, ObservedPhase, ObservedTenant, Phase, Rejection, Report, ShardId, Tenant,
    place_in, places,
};
use crate::rules::{all_shards, has_later_epoch, has_moved, is_restoring, may_be_adopted, purges_forgotten_write, reporting_cluster};

impl Applier<'_> {
    /// Applies a report. `facts` are the facts that came with the report; only claims after a restore use them.
    pub(super) fn report(&mut self, report: &Report, facts: &[ObservedFacts]) -> CommandResult {
        let cluster = reporting_cluster(self.state, &report.cluster, &report.uid)?.clone();
        let changes = self.changes.len();
        let mut after = Cluster::clone(&cluster);
        if cluster.spec.uid.is_empty() && !report.uid.is_empty() {
            after.spec.uid.clone_from(&report.uid);
            after.changed = self.revision();
        }
        if let Some(capacity) = &report.capacity {
            after.capacity = capacity.clone();
            after.reported_at = Some(self.time());
        }
        after.has_agent |= report.by_agent;
        after.silent &= !report.by_agent;
        let awaited = cluster.fenced && report.complete == Some(self.state.incarnation());
        after.fenced &= !awaited;
        if after != *cluster {
            self.keep_cluster(after);
        }
        if cluster.silent && report.by_agent {
            self.restart_soak(cluster.id);
        }
        if awaited {
            self.resume_removals();
        }
        for observed in &report.tenants {
            self.observe_old_copy(cluster.id, observed);
            if !is_data_claim(self.state, &cluster, observed) {
                self.observe_tenant(&cluster, *observed);
            } else if awaited {
                // Only a complete report counts. Another report may have been sent before the restore.
                self.record_data_claim(cluster.id, *observed, facts);
            }
        }
        if awaited {
            report.tenants.iter().for_each(|seen| self.record_sighting(cluster.id, seen));
            self.follow_reports();
        }
        let nothing = self.changes.len() == changes;
        Ok(if nothing { Done::Changed { revision: cluster.changed } } else { self.done() })
    }

    /// Updates one tenant according to its reported phase. `cluster` is the cluster's record before the report.
    fn observe_tenant(&mut self, cluster: &Cluster, seen: ObservedTenant) {
        let Some(tenant) = self.state.tenant_by_id(seen.id) else { return };
        if tenant.old_copy_in(cluster.id).is_some() {
            return;
        }
        if places(&tenant).is_empty() {
            if seen.phase.has_latest_data() && may_be_adopted(self.state, cluster) {
                self.adopt_reported(cluster.id, tenant, seen.phase);
            }
            return;
        }
        let Some(place) = place_in(&tenant, cluster.id) else {
            if has_moved(self.state, cluster, &tenant, &seen) {
                self.adopt_reported(cluster.id, tenant, seen.phase);
            }
            return;
        };
        if let Phase::Moving(_) = tenant.phase {
            return self.observe_moving(cluster.id, tenant, &seen, is_restoring(self.state, cluster));
        }
        let binding = place.binding;
        if has_later_epoch(self.state, &place, &seen) {
            return self.renew_epoch(tenant, binding, seen.phase);
        }
        if purges_forgotten_write(self.state, &place, &seen) {
            let mut tenant = tenant;
            if let Phase::Releasing { binding, .. } | Phase::Purging { binding, .. } = &mut tenant.phase {
                binding.epoch = self.revision();
            }
            self.keep_tenant(tenant, None);
            return;
        }
        if binding.epoch != seen.epoch {
            return;
        }
        match (tenant.phase, seen.phase) {
            (Phase::Bound { running: was_running, .. }, observed) => {
                let running = observed == ObservedPhase::Running;
                if running && !was_running && self.state.is_awake(&tenant) {
                    self.prove_target(&tenant);
                }
                if running != was_running {
                    self.keep_tenant(Tenant { phase: Phase::Bound { binding, running }, ..tenant }, running.then_some(EventKind::Running));
                }
            }
            (Phase::Releasing { purge: false, .. }, ObservedPhase::Stopped) => self.retain_tenant(tenant, binding),
            (Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. }, ObservedPhase::Absent) => {
                self.drop_tenant(tenant.id)
            }
            (Phase::Pending { .. } | Phase::Moving(_), _) => {}
            (
                Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. },
                ObservedPhase::Running | ObservedPhase::Stopped | ObservedPhase::Receiving | ObservedPhase::HandedOver,
            ) => {}
        }
    }

    /// Binds a tenant to the cluster that reports the tenant, even if this exceeds limits. The tenant was placed or moved there after the
    /// restored backup was taken. Binding it to another cluster would start a second instance, without the tenant's volumes.
    pub(super) fn adopt_reported(&mut self, cluster: ClusterId, tenant: Tenant, seen: ObservedPhase) {
        let known = place_in(&tenant, cluster).map(|place| place.binding.shard);
        let Some(shard) = known.or_else(|| self.shard_for_existing(cluster)) else { return };
        let tenant = &self.undelete_reported(tenant, seen);
        self.forget_old_places(tenant.id, cluster);
        let binding = Binding { cluster, shard, epoch: self.revision() };
        let mut after = Tenant { phase: Phase::Bound { binding, running: false }, reason: Vec::new(), ..Tenant::clone(tenant) };
        after.old_copies.retain(|copy| copy.binding.cluster != cluster && tenant.old_copy_in(copy.binding.cluster).is_some());
        after.misplaced = self.misplaced(Some(tenant), &after);
        self.keep_tenant(after, Some(EventKind::Adopted { cluster, shard }));
    }

    /// Gives a new epoch to a tenant whose namespace has a newer epoch than its binding. This happens if the tenant was bound again after
    /// the restored backup was taken. Agents ignore older epochs, so they could not run or remove the tenant with the old epoch.
    fn renew_epoch(&mut self, tenant: Tenant, binding: Binding, seen: ObservedPhase) {
        let tenant = self.undelete_reported(tenant, seen);
        let Binding { cluster, shard, .. } = binding;
        self.forget_old_places(tenant.id, cluster);
        let binding = Binding { epoch: self.revision(), ..binding };
        let after = Tenant { phase: Phase::Bound { binding, running: false }, ..tenant };
        self.keep_tenant(after, Some(EventKind::Adopted { cluster, shard }));
    }

    /// The shard for a tenant that exists in the cluster already: the first shard with room, or shard 0 if all shards are full.
    pub(super) fn shard_for_existing(&mut self, id: ClusterId) -> Option<ShardId> {
        let cluster = self.state.cluster_by_id(id)?;
        let shard = self.state.ledger().first_shard_with_room(id, all_shards(cluster)).unwrap_or(ShardId(0));
        self.open_shard(id, shard).ok()?;
        Some(shard)
    }

    pub(super) fn mark_silent(&mut self, cluster: ClusterId) -> CommandResult {
        let cluster = self.state.cluster_by_id(cluster).ok_or(Rejection::Stale)?;
        if cluster.silent {
            return Ok(Done::Changed { revision: cluster.changed });
        }
        let after = Cluster { silent: true, ..Cluster::clone(cluster) };
        self.keep_cluster(after);
        Ok(self.done())
    }
}
