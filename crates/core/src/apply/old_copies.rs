//! Creates, reuses and ends the old copies of tenants that move on in their soak time. [`crate::migration::OldCopy`] has the rules.

use std::sync::Arc;

use super::migration::{migration_of, place_without};
use super::{Applier, CommandResult, in_use};
use crate::command::{Kind, Rejection};
use crate::history::EventKind;
use crate::id::{ClusterId, Name, Revision};
use crate::migration::{
    Deletion, Migration, MoveOptions, Moving, OldCopy, OldCopyEvent, OldCopyState, SoakEnd, Stage, Step, best_copy, fallback, fallback_in,
    half_written, is_half_written, needed_copy, old_copy_wait, source_as_old_copy,
};
use crate::observed::TenantFacts;
use crate::occupancy::{Share, places};
use crate::plan::has_data;
use crate::request::{ObservedPhase, ObservedTenant};
use crate::shared_storage::{Reattachment, Way, vacated_of};
use crate::state::State;
use crate::tenant::{Binding, Phase, Tenant};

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
            event = Some(event_of(&copy, OldCopyEvent::Kept { until: copy.until }));
            tenant.old_copies.push(copy);
        }
        self.state.records.migrations.remove(&tenant.id);
        self.state.records.reattachments.remove(&tenant.id);
        self.state.records.copy_progress.remove(&tenant.id);
        tenant.phase = Phase::Bound { binding: moving.target, running: moving.is_running() };
        event
    }

    /// Gives a new migration the volumes of an old copy, and their ways. The copy's claims are bound already, so there is nothing to choose.
    pub(super) fn migrate_with(&mut self, tenant: &Tenant, copy: &OldCopy, record: Migration) {
        self.keep_migration(tenant.id, Migration { other_facts: TenantFacts { trouble: None, ..copy.facts.clone() }, ..record });
        if copy.shares_disks() {
            let reattachment = Reattachment { way: Way::Auto, choices: Some(copy.choices.clone()) };
            self.state.records.reattachments.insert(tenant.id, Arc::new(reattachment));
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
            self.state.records.vacated.insert(tenant.id, Arc::new(vacated));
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

/// The tenant, and how a cluster's report ends its old copy there; `None` if the report ends no old copy.
pub(crate) fn old_copy_ending(state: &State, cluster: ClusterId, seen: &ObservedTenant) -> Option<(Tenant, OldCopyEvent)> {
    let tenant = state.tenants.with_old_copies().contains(&seen.id).then(|| state.tenant_by_id(seen.id))??;
    let copy = tenant.old_copy_in(cluster)?;
    if seen.phase == ObservedPhase::Absent {
        return (copy.is_being_deleted() && seen.epoch == copy.binding.epoch).then_some((tenant, OldCopyEvent::Deleted));
    }
    // The tenant has been in this cluster again since a restored backup was taken. So the volumes may be the latest, and the recorded soak
    // time says nothing about them.
    let may_be_bound = seen.phase != ObservedPhase::Receiving;
    let event = if may_be_bound { OldCopyEvent::UsedAgain } else { OldCopyEvent::Orphaned };
    (seen.epoch > copy.binding.epoch).then_some((tenant, event))
}

/// Checks that every tenant that depends on an old copy when the cluster `lost` is forgotten has room beside that copy. Without room, the
/// tenant would start with empty or broken volumes although intact ones exist.
pub(crate) fn check_room_beside_copies(state: &State, name: &Name, lost: ClusterId) -> Result<(), Rejection> {
    let mut ledger = state.ledger().clone();
    for tenant in state.tenants_of_cluster(lost).filter(|tenant| depends_on_old_copy(state, tenant, lost)) {
        let Some(copy) = best_copy(state, &tenant, lost) else { continue };
        ledger.remove_places(&tenant.spec, &places(&tenant));
        let Some((_, place)) = fallback_in(state, &ledger, &tenant, lost) else {
            let other = state.cluster_by_id(copy.binding.cluster).map_or("", |cluster| cluster.spec.name.as_str());
            let problem = format!(
                "tenant {} has its last intact copy in {other}, which has no room to run it; make room there, or delete the tenant first",
                tenant.spec.name
            );
            return Err(in_use(Kind::Cluster, name.as_str(), problem));
        };
        ledger.add(&tenant.spec, Share::Full, place.cluster, place.shard);
    }
    Ok(())
}

/// Whether only old copies can have the data of a tenant that is not deleted, after the cluster `lost` is gone.
fn depends_on_old_copy(state: &State, tenant: &Tenant, lost: ClusterId) -> bool {
    matches!(tenant.phase, Phase::Bound { .. } | Phase::Moving(Moving { deletion: None, .. }))
        && tenant.old_copy_in(lost).is_none()
        && places(tenant).iter().any(|place| has_data(state, tenant, place.binding.cluster))
        && (place_without(state, lost, tenant).is_none() || broken_source(state, tenant, lost).is_some())
}

/// The cluster that a tenant has left for the cluster `lost`, if it has lost a volume or is deleting its volumes, or if a return has half
/// overwritten them.
fn broken_source(state: &State, tenant: &Tenant, lost: ClusterId) -> Option<ClusterId> {
    let (moving, record) = migration_of(state, tenant)?;
    if moving.is_return && moving.serving().cluster == lost && half_written(state, tenant).is_some() {
        return Some(moving.target.cluster);
    }
    let is_needed = moving.stage.is_switched() && moving.target.cluster == lost && !tenant.phase.is_purged();
    (is_needed && (record.has_lost_copy() || moving.stage == Stage::Cleanup)).then_some(moving.source.cluster)
}

fn event_of(copy: &OldCopy, event: OldCopyEvent) -> EventKind {
    EventKind::OldCopy { cluster: copy.binding.cluster, event }
}
