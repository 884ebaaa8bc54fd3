//! Creates, reuses and ends the old copies of tenants that move on in their soak time. [`OldCopy`] has the rules.

use super::applier::{Applier, CommandResult};
use crate::model::migration::{Deletion, Migration, MoveOptions, Moving, OldCopy, OldCopyEvent, OldCopyState, SoakEnd, Stage, Step};
use crate::model::shared_storage::{Reattachment, Way};
use crate::model::{
    Binding, ClusterId, EventKind, Millis, ObservedPhase, ObservedTenant, Phase, Rejection, Revision, Tenant, TenantFacts, TenantId,
};
use crate::rules::migration::{
    broken_source, fallback, is_half_written, migration_of, needed_copy, old_copy_ending, old_copy_wait, source_as_old_copy,
};
use crate::rules::shared_storage::vacated_of;

/// The shortest soak time after a restore. A copy may have outlasted its own soak time only because the tenant had lost data.
const SOAK_AFTER_RESTORE: Millis = Millis::from_secs(3600);

impl Applier<'_> {
    /// Ends a migration in the stage `Soak` or `Cleanup`, and keeps its source as an old copy. Does nothing for other tenants. The caller
    /// stores the tenant with the returned event.
    pub(super) fn leave_source_behind(&mut self, tenant: &mut Tenant) -> Option<EventKind> {
        let (Phase::Moving(moving), copy) = (tenant.phase, source_as_old_copy(self.state, tenant)?) else { return None };
        let mut event = None;
        if copy.is_being_deleted() && moving.source_seen == Some(ObservedPhase::Absent) {
            // The agent does not repeat this report.
            self.record_vacated(tenant.id, &moving);
        } else {
            let kept = if copy.only_forwards() { OldCopyEvent::Forwards } else { OldCopyEvent::Kept { until: copy.until } };
            event = Some(event_of(&copy, kept));
            tenant.old_copies.push(copy);
        }
        self.state.records.migrations.remove(&tenant.id);
        self.state.records.reattachments.remove(&tenant.id);
        self.state.records.copy_progress.remove(&tenant.id);
        tenant.phase = Phase::Bound { binding: moving.target, running: moving.is_running() };
        event
    }

    /// Ends a migration whose source stays, as an old copy or only to forward.
    pub(super) fn end_with_old_copy(&mut self, mut tenant: Tenant, moving: &Moving) {
        let left = self.leave_source_behind(&mut tenant);
        self.keep_tenant(tenant, left.into_iter().chain([EventKind::MoveEnded { cluster: moving.target.cluster }]));
    }

    /// Gives a new migration the volumes of an old copy, and their ways. The copy's claims are bound already, so there is nothing to choose.
    pub(super) fn migrate_with(&mut self, tenant: &Tenant, copy: &OldCopy, record: Migration) {
        self.keep_migration(tenant.id, Migration { other_facts: TenantFacts { trouble: None, ..copy.facts.clone() }, ..record });
        if copy.shares_disks() {
            let reattachment = Reattachment { way: Way::Auto, choices: Some(copy.choices.clone()) };
            self.state.records.reattachments.insert(tenant.id, reattachment);
            self.copy_added_volumes(tenant);
        }
    }

    /// Makes the target of a migration that ends before the switch an old copy again, if it was one. The caller ends the migration.
    pub(super) fn keep_reused_copy(&mut self, tenant: &mut Tenant) {
        let Some((moving, record)) = migration_of(self.state, tenant) else { return };
        let is_mixed = is_half_written(self.state, tenant, moving.target.cluster);
        if let Some(copy) = tenant.old_copies.iter_mut().find(|copy| copy.binding.cluster == moving.target.cluster) {
            copy.state = if is_mixed { OldCopyState::HalfWritten } else { OldCopyState::Intact };
            // As a target, the cluster has created and grown the volumes of the present spec.
            (copy.spec, copy.facts) = (tenant.spec.clone(), record.other_facts);
            copy.binding = Binding { epoch: self.revision(), ..moving.target };
        }
    }

    /// Takes a step for the old copy that `migration` has left.
    pub(super) fn step_old_copy(&mut self, mut tenant: Tenant, migration: Revision, step: Step) -> CommandResult {
        let position = tenant.old_copies.iter().position(|copy| copy.migration == migration).ok_or(Rejection::Stale)?;
        if step == Step::CleanUp && old_copy_wait(self.state, &tenant, &tenant.old_copies[position], self.time()).is_none() {
            tenant.old_copies[position].state = OldCopyState::BeingDeleted;
            self.keep_tenant(tenant, None);
            return Ok(self.done());
        }
        let needed = needed_copy(self.state, &tenant).filter(|(copy, _)| step == Step::Soak && copy.migration == migration);
        let (Some((_, source)), Phase::Bound { binding, running }) = (needed, tenant.phase) else { return Err(Rejection::Stale) };
        self.open_shard(source.cluster, source.shard)?;
        let copy = tenant.old_copies.remove(position);
        let options = MoveOptions { soak: copy.until.since(self.time()), leave: copy.leave.clone(), ..MoveOptions::default() };
        self.migrate_with(&tenant, &copy, Migration::new(self.revision(), options, self.time()));
        // With a new epoch, the agent reports again whether the tenant is stopped. `migration revert` needs this report.
        let target = Binding { epoch: self.revision(), ..binding };
        let target_seen = running.then_some(ObservedPhase::Running);
        let moving = Moving { stage: Stage::Soak, target_seen, ..Moving::begin(source, false, target) };
        self.keep_tenant(Tenant { phase: Phase::Moving(moving), ..tenant }, Some(event_of(&copy, OldCopyEvent::Needed)));
        Ok(self.done())
    }

    /// Begins the soak times of a restored tenant's old copies again, because they may have data that the backup lacks.
    pub(super) fn soak_again(&mut self, id: TenantId) {
        let soaks = |copy: &OldCopy| !copy.is_being_deleted() && copy.soak_end != SoakEnd::Early;
        if let Some(mut tenant) = self.state.tenant_by_id(id).filter(|it| it.old_copies.iter().any(soaks)) {
            let kept = tenant.old_copies.iter_mut().filter(|copy| soaks(copy));
            kept.for_each(|copy| copy.until = copy.until.max(self.state.time().after(copy.soak.max(SOAK_AFTER_RESTORE))));
            self.keep_tenant(tenant, None);
        }
    }

    /// Ends the soak times of all old copies. Returns the stored tenant.
    pub(super) fn end_soak_of_old_copies(&mut self, mut tenant: Tenant) -> Tenant {
        if !tenant.old_copies.is_empty() {
            tenant.old_copies.iter_mut().for_each(|copy| (copy.until, copy.soak_end) = (copy.until.min(self.state.time()), SoakEnd::Early));
            self.keep_tenant(tenant.clone(), None);
        }
        tenant
    }

    /// Follows the phase that a cluster reports for an old copy, if it has one.
    pub(super) fn observe_old_copy(&mut self, cluster: ClusterId, seen: &ObservedTenant) {
        let Some((tenant, event)) = old_copy_ending(self.state, cluster, seen) else { return };
        let kind = EventKind::OldCopy { cluster, event };
        self.drop_old_copy(tenant, cluster, event == OldCopyEvent::Deleted, kind);
    }

    /// Removes an old copy from a tenant's record. `is_gone` means that the cluster no longer names any disk of the tenant.
    pub(super) fn drop_old_copy(&mut self, mut tenant: Tenant, cluster: ClusterId, is_gone: bool, event: EventKind) {
        let shared = tenant.old_copy_in(cluster).filter(|copy| is_gone && copy.shares_disks());
        if let Some(left) = shared.and_then(|_| self.state.cluster_by_id(cluster)) {
            let vacated = vacated_of(self.state, tenant.id).with(left.spec.name.clone(), self.revision());
            self.state.records.vacated.insert(tenant.id, vacated);
        }
        tenant.old_copies.retain(|copy| copy.binding.cluster != cluster);
        self.state.drop_unused_copies(&tenant);
        self.keep_tenant(tenant, Some(event));
    }

    /// Handles a tenant with old copies, one of whose clusters is gone for good. Returns the tenant if the caller must still handle its
    /// phase; the old copies that remain then fit the resulting phase.
    pub(super) fn forget_with_old_copies(&mut self, cluster: ClusterId, mut tenant: Tenant) -> Option<Tenant> {
        if tenant.old_copy_in(cluster).is_some() {
            self.drop_old_copy(tenant, cluster, true, self.forgotten_event(cluster));
            return None;
        }
        let place = fallback(self.state, &tenant, cluster).map(|(_, place)| place);
        if let Some(source) = broken_source(self.state, &tenant, cluster).filter(|_| place.is_some()) {
            // The source may still have newer data in other volumes, so it is not deleted.
            self.add_event(tenant.id, EventKind::OldCopy { cluster: source, event: OldCopyEvent::Orphaned });
        } else if let Some(left) = self.phase_without(cluster, &tenant).and_then(|phase| phase.binding()) {
            tenant.old_copies.retain(|copy| ![cluster, left.cluster].contains(&copy.binding.cluster));
            return Some(tenant);
        }
        let Some(place) = place.filter(|place| self.open_shard(place.cluster, place.shard).is_ok()) else {
            for copy in std::mem::take(&mut tenant.old_copies) {
                self.add_event(tenant.id, event_of(&copy, OldCopyEvent::Orphaned));
            }
            return Some(tenant);
        };
        let before = tenant.clone();
        self.keep_reused_copy(&mut tenant);
        let chosen = tenant.old_copies.iter().position(|copy| copy.binding.cluster == place.cluster)?;
        self.state.set_facts(tenant.id, TenantFacts { trouble: None, ..tenant.old_copies.remove(chosen).facts });
        self.state.records.migrations.remove(&tenant.id);
        self.state.records.short_volumes.remove(&tenant.id);
        self.state.remove_queued_move(tenant.id);
        let (binding, shard) = (Binding { epoch: self.revision(), ..place }, place.shard);
        tenant.phase = match tenant.phase {
            Phase::Pending { .. } | Phase::Bound { .. } | Phase::Moving(Moving { deletion: None, .. }) => {
                Phase::Bound { binding, running: false }
            }
            Phase::Releasing { since, purge, .. } | Phase::Moving(Moving { deletion: Some(Deletion { since, purge }), .. }) => {
                Phase::Releasing { binding, since, purge }
            }
            Phase::Retained { .. } | Phase::Purging { .. } => {
                Phase::Releasing { binding, since: self.time(), purge: tenant.phase.is_purged() }
            }
        };
        tenant.misplaced = self.misplaced(Some(&before), &tenant);
        self.keep_tenant(tenant, [self.forgotten_event(cluster), EventKind::Placed { cluster: place.cluster, shard }]);
        None
    }
}

fn event_of(copy: &OldCopy, event: OldCopyEvent) -> EventKind {
    EventKind::OldCopy { cluster: copy.binding.cluster, event }
}
