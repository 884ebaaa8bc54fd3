//! Records that a moved tenant fails to start, so that its old volumes stay until it has been ready ([`SoakEnd::AfterStart`]), and so that
//! other tenants avoid its target ([`failed_targets()`]).

use super::applier::Applier;
use crate::model::migration::{AbortCause, FailedStarts, Migration, Moving, Side, SoakEnd, Stage};
use crate::model::plan::Run;
use crate::model::{ClusterId, Desired, EventKind, FeatureLevel, Name, Phase, Tenant, TenantEvent};
use crate::rules::migration::{failed_targets, has_failed_start, last_failed_start, migration_of, was_changed_in};
use crate::rules::rollout::has_trouble;

impl Applier<'_> {
    /// Call this after the tenant's trouble has changed.
    pub(super) fn record_failed_start(&mut self, tenant: &Tenant) {
        if let Some(record) = self.state.migration_of(tenant.id).filter(|_| has_failed_start(self.state, tenant)) {
            self.keep_migration(tenant.id, Migration { soak_end: SoakEnd::AfterStart, ..record.clone() });
        }
    }

    /// Keeps the old volumes of a tenant that is hibernated or deleted while it starts in its target. Its start may have been about to fail.
    pub(super) fn record_interrupted_start(&mut self, before: Option<&Tenant>, tenant: &Tenant) {
        let should_run = |tenant: &Tenant| tenant.spec.desired == Desired::Running && !tenant.phase.is_deleted();
        let is_starting = |moving: Moving| moving.stage == Stage::Activate && !moving.is_return && !moving.is_running();
        let was_starting = before.is_some_and(|before| should_run(before) && matches!(before.phase, Phase::Moving(it) if is_starting(it)));
        let is_interrupted = was_starting && !should_run(tenant) && self.state.level() >= FeatureLevel::LATE_STARTS;
        if let Some(record) = self.state.migration_of(tenant.id).filter(|record| is_interrupted && record.soak_end == SoakEnd::OnTime) {
            self.keep_migration(tenant.id, Migration { soak_end: SoakEnd::AfterStart, ..record.clone() });
        }
    }

    /// Call this when a migration's tenant has become ready. If the tenant has returned because it did not start, the cluster that it has
    /// left is the likely cause, unless the tenant was changed on its way back.
    pub(super) fn record_start(&mut self, tenant: &Tenant, moving: &Moving, record: &Migration) {
        let (class, now, left) = (&tenant.spec.class, self.time(), moving.source.cluster);
        let is_needless = |(cluster, of): &(ClusterId, Name), failed: &FailedStarts| {
            !failed.is_recent(now) || (*cluster, of) == (moving.target.cluster, class)
        };
        let needless = self.state.records.failed_starts.iter().filter(|(key, failed)| is_needless(key, failed));
        for key in needless.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.state.records.failed_starts.remove(&key);
        }
        if record.is_rescue(moving) && self.state.level() >= FeatureLevel::LATE_STARTS && !was_changed_in(self.state, tenant, record) {
            let (records, key) = (&mut self.state.records.failed_starts, (left, class.clone()));
            let failed = FailedStarts::after(records.get(&key), &tenant.spec.name, now);
            records.insert(key, failed);
            self.end_moves_to_failed_target(left, class);
        }
        if tenant.spec.desired == Desired::Running {
            self.prove_target(tenant);
        }
    }

    /// Call this when a tenant begins to return by itself from `target`. The stopped tenants of its class there have not tried that cluster,
    /// and keep their way back.
    pub(super) fn keep_sources_of_stopped(&mut self, class: &Name, target: ClusterId) {
        for id in self.state.tenants.of_cluster(target).collect::<Vec<_>>() {
            let Some(tenant) = self.state.tenant_by_id(id).filter(|tenant| tenant.spec.class == *class) else { continue };
            let has_arrived = |(moving, _): &(Moving, _)| moving.target.cluster == target && moving.stage <= Stage::Soak;
            if let Some((moving, record)) = migration_of(self.state, &tenant).filter(has_arrived) {
                self.keep_migration(id, self.awaiting_start(&tenant, &moving, record));
            }
        }
    }

    /// Whether a stopped tenant's class has failed in a cluster, or an automatic plan sends the tenant to a cluster in which the class does
    /// not run.
    pub(super) fn is_target_in_doubt(&self, tenant: &Tenant, target: ClusterId) -> bool {
        let (state, class) = (&*self.state, &tenant.spec.class);
        let is_automatic = state.planned_move(tenant.id).and_then(|it| state.plan_run(it.plan.as_str())).is_some_and(Run::is_automatic);
        let runs_there = |other: Tenant| {
            let is_running = match other.phase {
                Phase::Moving(moving) => moving.is_running(),
                phase => matches!(phase, Phase::Bound { running: true, .. }),
            };
            other.spec.class == *class
                && is_running
                && (!state.is_asleep(other.id) || self.has_run_in_its_cluster(&other))
                && other.is_served_by(target)
        };
        let is_untried = || is_automatic && !state.tenants_of_cluster(target).any(runs_there);
        !state.is_awake(tenant) && (last_failed_start(state, &(target, class.clone())).is_some() || is_untried())
    }

    /// Whether a sleeper has fallen asleep since it came to its cluster. Only a tenant that was ready falls asleep.
    fn has_run_in_its_cluster(&self, sleeper: &Tenant) -> bool {
        let (state, id) = (&*self.state, sleeper.id);
        let fell_asleep = state.sleep_of(id).and_then(|sleep| sleep.events.iter().find(|event| event.kind == EventKind::FellAsleep));
        let is_before = |revision| {
            let has_switched_since = |event: &TenantEvent| event.revision > revision && matches!(event.kind, EventKind::Switched { .. });
            state.events_of(id).0.iter().any(has_switched_since) || sleeper.phase.binding().is_none_or(|binding| binding.epoch > revision)
        };
        state.level() >= FeatureLevel::ADMITTED_SHARES && fell_asleep.is_some_and(|event| !is_before(event.revision))
    }

    /// Call this when a tenant has been ready in its cluster. The sleepers of its class that have moved there need not start for their old
    /// volumes to go. A sleeper's own start cannot have failed, because it would not have fallen asleep.
    pub(super) fn prove_target(&mut self, tenant: &Tenant) {
        let (state, class) = (&*self.state, &tenant.spec.class);
        let Some(cluster) = tenant.phase.binding().map(|binding| binding.cluster) else { return };
        let has_failed = has_trouble(state, tenant.id) || last_failed_start(state, &(cluster, class.clone())).is_some();
        if has_failed || state.level() < FeatureLevel::ADMITTED_SHARES {
            return;
        }
        let untried = state.migrations().filter(|(id, record)| record.soak_end == SoakEnd::AfterStart && state.is_asleep(*id));
        let proved = untried.filter_map(|(id, record)| {
            let sleeper = state.tenant_by_id(id).filter(|sleeper| sleeper.spec.class == *class && sleeper.is_served_by(cluster))?;
            Some((sleeper, Migration { soak_end: SoakEnd::OnTime, ..record.clone() }))
        });
        for (sleeper, record) in proved.collect::<Vec<_>>() {
            self.keep_migration(sleeper.id, record);
            self.announce_tenant(sleeper);
        }
    }

    /// The record of a migration to a target that is in doubt. It is unchanged unless the tenant is hibernated or sleeps.
    pub(super) fn awaiting_start(&self, tenant: &Tenant, moving: &Moving, record: Migration) -> Migration {
        let is_untried = !self.state.is_awake(tenant) && !moving.is_return && record.soak_end == SoakEnd::OnTime;
        let is_kept = is_untried && self.state.level() >= FeatureLevel::LATE_STARTS;
        if is_kept { Migration { soak_end: SoakEnd::AfterStart, ..record } } else { record }
    }

    /// Ends the moves into a cluster that their class must avoid, unless their tenants are stopped already.
    fn end_moves_to_failed_target(&mut self, cluster: ClusterId, class: &Name) {
        let why = failed_targets(self.state, class).find(|(failed, _)| *failed == cluster);
        // After a restore, a roll-back could delete the latest data.
        let Some((_, what)) = why.filter(|_| self.state.fenced_count() == 0) else { return };
        let queued = self.state.queued_moves().filter(|(_, queued)| queued.to == Some(cluster)).map(|(id, _)| id);
        for id in queued.chain(self.state.tenants.of_cluster(cluster)).collect::<Vec<_>>() {
            let Some(tenant) = self.state.tenant_by_id(id).filter(|tenant| tenant.spec.class == *class) else { continue };
            let arrives = |moving: &Moving| moving.target.cluster == cluster && moving.stage <= Stage::PreCopy && !moving.is_return;
            if let Some((moving, record)) = migration_of(self.state, &tenant).filter(|(moving, _)| arrives(moving)) {
                self.abort_if_safe(tenant, moving, record, AbortCause::Obstacle { side: Side::Target, what: what.clone() });
            } else if self.state.queued_move(id).is_some_and(|queued| queued.to == Some(cluster)) {
                self.cancel_queued_move(id);
            }
        }
    }

    /// Lets all soak times of a running tenant end on time. The caller stores the tenant.
    pub(super) fn forget_failed_start(&mut self, tenant: &mut Tenant) {
        match tenant.phase {
            _ if self.state.is_asleep(tenant.id) => return,
            Phase::Bound { running: true, .. } => {}
            Phase::Moving(moving) if moving.is_running() => {
                if let Some(record) = self.state.migration_of(tenant.id).filter(|record| record.soak_end == SoakEnd::AfterStart) {
                    self.keep_migration(tenant.id, Migration { soak_end: SoakEnd::OnTime, ..record.clone() });
                    self.prove_target(tenant);
                }
            }
            _ => return,
        }
        tenant.old_copies.iter_mut().filter(|copy| copy.soak_end == SoakEnd::AfterStart).for_each(|copy| copy.soak_end = SoakEnd::OnTime);
    }
}
