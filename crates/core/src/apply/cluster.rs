//! Commands about clusters: create, update, cordon, delete, forget.

use super::Change;
use super::applier::{Applier, CommandResult};
use crate::model::drain::DrainSettings;
use crate::model::{
    Cluster, ClusterId, ClusterSpec, Done, Drain, DrainAction, DrainRequest, FeatureLevel, Kind, Name, Phase, Revision, Tenant, TenantId,
    expect,
};
use crate::rules::migration::check_drain;
use crate::rules::{check_cluster_spec, check_delete, check_no_orphans, named_cluster};
use crate::state::Parent;

impl Applier<'_> {
    pub(super) fn put_cluster(&mut self, spec: &ClusterSpec, expected: Option<Revision>) -> CommandResult {
        check_cluster_spec(self.state, spec)?;
        let name = spec.name.as_str();
        let Some(before) = self.state.cluster(name).cloned() else {
            expect(expected, Revision::default(), Kind::Cluster, name)?;
            self.create_cluster(spec);
            return Ok(self.done());
        };
        expect(expected, before.changed, Kind::Cluster, name)?;
        let mut after = Cluster { spec: spec.clone(), ..Cluster::clone(&before) };
        if spec.uid.is_empty() {
            after.spec.uid.clone_from(&before.spec.uid);
        }
        if after.spec == before.spec {
            return Ok(Done::Changed { revision: before.changed });
        }
        after.changed = self.revision();
        if after.spec.cordoned != before.spec.cordoned {
            self.take_cordon_from_plans(before.id);
        }
        self.state.touch_generation(before.id);
        self.follow_draining(before.id, before.spec.draining, after.spec.draining);
        self.keep_cluster(after);
        self.recheck_constraints(before.id);
        if spec.draining && !before.spec.draining {
            self.clear_way_for_drain(before.id);
        } else if spec.cordoned && !before.spec.cordoned {
            self.turn_back_automatic_moves_to(before.id);
        }
        Ok(self.done())
    }

    /// Begins or ends the drain of a cluster whose spec was changed. If the cluster was marked as draining at a feature level without
    /// migrations, its tenants stay until an operator requests the drain.
    fn follow_draining(&mut self, id: ClusterId, before: bool, after: bool) {
        if !after {
            self.state.records.remove_all_of(&Parent::Drain(id));
        } else if !before && self.state.level() >= FeatureLevel::MIGRATION {
            self.state.records.drains.insert(id, Drain { since: self.time(), is_stopped: false });
        }
    }

    /// The leader moves the tenants of a drained cluster.
    pub(super) fn drain_cluster(&mut self, request: DrainRequest<'_>) -> CommandResult {
        let before = check_drain(self.state, request)?;
        let (known, mut done) = (self.state.drain_of(before.id), Done::Changed { revision: before.changed });
        if request.action == DrainAction::Begin && known.is_some_and(|known| known.is_stopped) {
            return Ok(done);
        }
        let drain = Drain { since: known.map_or(self.time(), |known| known.since), is_stopped: request.action == DrainAction::Stop };
        if known != Some(&drain) {
            self.state.records.drains.insert(before.id, drain);
            let mut after = Cluster::clone(&before);
            if !before.spec.draining {
                (after.spec.draining, after.changed) = (true, self.revision());
            }
            self.keep_cluster(after);
            self.clear_way_for_drain(before.id);
            done = self.done();
        }
        if let Some(way) = request.way {
            self.state.records.drain_ways.insert(before.id, way);
        }
        if let Some(soak) = request.soak {
            self.state.records.drain_settings.insert(before.id, DrainSettings::V1 { soak });
        }
        Ok(done)
    }

    pub(super) fn create_cluster(&mut self, spec: &ClusterSpec) {
        let id = ClusterId(self.state.next_cluster);
        self.state.next_cluster += 1;
        let revision = self.revision();
        self.state.set_generation(id, revision);
        self.follow_draining(id, false, spec.draining);
        let rented = self.state.rented_resources(&spec.name);
        // A cluster that is declared during the wait after a restore may have joined after the backup, and may run tenants.
        let fenced = self.state.fenced_count() > 0 && self.state.level() >= FeatureLevel::COMPARED_REPORTS;
        self.keep_cluster(Cluster { rented, fenced, ..Cluster::new(id, spec.clone(), revision) });
    }

    pub(super) fn cordon_cluster(&mut self, name: &Name, cordoned: bool) -> CommandResult {
        let before = named_cluster(self.state, name)?.clone();
        self.take_cordon_from_plans(before.id);
        // From this feature level on, uncordoning also ends a drain, so that the cluster takes new tenants again.
        let ends_drain = !cordoned && before.spec.draining && self.state.level() >= FeatureLevel::MIGRATION;
        if before.spec.cordoned == cordoned && !ends_drain {
            return Ok(Done::Changed { revision: before.changed });
        }
        let mut after = Cluster::clone(&before);
        after.spec.cordoned = cordoned;
        if ends_drain {
            after.spec.draining = false;
            self.follow_draining(before.id, true, false);
        }
        after.changed = self.revision();
        self.keep_cluster(after);
        if cordoned {
            self.turn_back_automatic_moves_to(before.id);
        }
        Ok(self.done())
    }

    pub(super) fn delete_cluster(&mut self, name: &Name, forget: bool) -> CommandResult {
        let cluster = named_cluster(self.state, name)?.clone();
        check_delete(self.state, name, cluster.id, forget)?;
        if !forget {
            check_no_orphans(self.state, &cluster)?;
        }
        self.give_up_tenants(cluster.id);
        self.state.remove_cluster(cluster.id);
        self.changes.push(Change::Cluster { before: Some(cluster), after: None });
        self.end_order_of(name);
        Ok(self.done())
    }

    /// Handles a tenant of a forgotten cluster. A deleted tenant or a spare is dropped; any other tenant waits for a new place.
    pub(super) fn forget_tenant(&mut self, cluster: ClusterId, id: TenantId) {
        let Some(mut tenant) = self.state.tenant_by_id(id) else { return };
        if self.state.level() >= FeatureLevel::DEADLINE_ENDS_WITH_PLACEMENT {
            tenant.spec.deadline = None;
        }
        let left = if tenant.old_copies.is_empty() { Some(tenant) } else { self.forget_with_old_copies(cluster, tenant) };
        let Some(tenant) = left else { return };
        match tenant.phase {
            _ if tenant.spec.is_spare() => self.drop_tenant(id),
            Phase::Bound { .. } => {
                let phase = Phase::Pending { since: self.time() };
                let after = Tenant { phase, reason: Vec::new(), misplaced: false, ..Tenant::clone(&tenant) };
                self.state.records.tenant_facts.remove(&id);
                self.keep_tenant(after, Some(self.forgotten_event(cluster)));
            }
            Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => self.drop_tenant(id),
            Phase::Moving(moving) => {
                let left = self.phase_without(cluster, &tenant);
                if moving.deletion.is_some() && left.is_none() {
                    return self.drop_tenant(id);
                }
                // The tenant may still use its disks in the cluster where it ran, so that cluster does not count as vacated.
                if moving.serving().cluster != cluster {
                    self.record_vacated(id, &moving);
                }
                let phase = left.unwrap_or(Phase::Pending { since: self.time() });
                let left = phase.binding().and_then(|binding| self.state.facts_in(&tenant, binding.cluster)).cloned();
                self.state.set_facts(id, left.unwrap_or_default());
                self.state.records.migrations.remove(&id);
                if moving.serving().cluster == cluster {
                    self.state.put_sleep(&tenant, None);
                }
                self.keep_tenant(Tenant { phase, ..tenant }, Some(self.forgotten_event(cluster)));
            }
            Phase::Pending { .. } => {}
        }
    }
}
