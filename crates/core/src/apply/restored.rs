//! Handles migrations that a restore has undone: binds each tenant to the cluster that has its latest data.
//!
//! A cluster that handed a tenant over reports `HandedOver`, and a cluster with an incomplete copy reports `Receiving`. So only the
//! tenant's last place reports `Running` or `Stopped`, which is a [`DataClaim`]. A cluster that lost the tenant while it was silent has no
//! record of a handover, and may claim the data too. So the claims are compared when every cluster has reported; below
//! [`FeatureLevel::COMPARED_REPORTS`], the first claim wins at once.
//!
//! Between the handover and the start in the target, no cluster claims the data. The tenant then starts again in the cluster with the
//! latest handover. Requires [`FeatureLevel::MIGRATION`].

use super::applier::Applier;
use super::lost_places::may_go_on_moving;
use crate::model::migration::{After, Migration, MoveOptions, Moving, OldCopyEvent, Stage, Step};
use crate::model::{
    Binding, ClaimedVolumes, Cluster, ClusterId, DataClaim, Desired, Epoch, EventKind, FeatureLevel, ObservedFacts, ObservedPhase,
    ObservedTenant, Phase, Role, Sighting, Tenant, TenantFacts, TenantId, place_in,
};
use crate::rules::migration::migration_of;
use crate::rules::shared_storage::permitted_drivers;
use crate::rules::{has_later_epoch, has_waiver, is_newer_place, is_restoring, moving_after};
use crate::state::State;

impl Applier<'_> {
    /// Records what a cluster's complete report shows about a tenant. The report must already have been applied to the tenant, or
    /// recorded as a claim.
    pub(super) fn record_sighting(&mut self, cluster: ClusterId, seen: &ObservedTenant) {
        let Some(tenant) = self.state.tenant_by_id(seen.id).filter(|_| self.state.level() >= FeatureLevel::MIGRATION) else { return };
        if tenant.old_copy_in(cluster).is_some() {
            return;
        }
        let known = self.state.records.sightings.get(&seen.id).copied().unwrap_or_default();
        let is_handover = seen.phase == ObservedPhase::HandedOver && is_newer_place(&tenant, seen.epoch);
        let sighting = Sighting {
            handover: known.handover.max(is_handover.then_some((seen.epoch, cluster))),
            has_receiver: known.has_receiver || seen.phase == ObservedPhase::Receiving,
            is_served: known.is_served || is_still_served(&tenant, cluster, seen),
        };
        if sighting != known {
            self.state.records.sightings.insert(seen.id, sighting);
        }
    }

    /// Keeps a claim until every cluster has reported, unless another cluster has a stronger claim.
    pub(super) fn record_data_claim(&mut self, cluster: ClusterId, seen: ObservedTenant, facts: &[ObservedFacts]) {
        let claim = DataClaim { cluster, seen };
        if let Some(known) = self.state.records.data_claims.get(&seen.id).copied() {
            let loser = if claim.beats(&known) { known } else { claim };
            self.find_lost_place(seen.id, loser.cluster, loser.seen.epoch);
            if !claim.beats(&known) {
                return;
            }
        }
        self.state.records.data_claims.insert(seen.id, claim);
        if let Some(facts) = facts.iter().find(|facts| facts.id == seen.id).filter(|_| self.state.level() >= FeatureLevel::CLAIMED_VOLUMES)
        {
            self.state.records.claimed_volumes.insert(seen.id, ClaimedVolumes::V1 { cluster, volumes: facts.volumes.clone() });
        }
    }

    /// The facts with which a tenant goes on in a cluster that it has reached since the backup. With the volumes of the cluster's claim, the
    /// agent notices a volume that was lost after the claim, and does not create it again.
    pub(super) fn claimed_facts(&self, id: TenantId, claimant: ClusterId) -> TenantFacts {
        match self.state.records.claimed_volumes.get(&id) {
            Some(ClaimedVolumes::V1 { cluster, volumes }) if *cluster == claimant => {
                TenantFacts { volumes: volumes.clone(), trouble: None }
            }
            Some(ClaimedVolumes::V1 { .. }) | None => TenantFacts::default(),
        }
    }

    /// When no report is missing any more, binds tenants to the clusters that have their latest data.
    pub(super) fn follow_reports(&mut self) {
        if self.state.fenced_count() == 0 {
            self.follow_data_claims();
            self.take_back_handovers();
            self.restart_time_to_start();
            // No migration was rolled back during the wait.
            self.end_turned_off_plans();
        }
    }

    fn follow_data_claims(&mut self) {
        let claims = std::mem::take(&mut self.state.records.data_claims);
        for (id, claim) in claims.iter() {
            let Some(tenant) = self.state.tenant_by_id(*id) else { continue };
            self.find_failover(&tenant, claim);
            if may_go_on_moving(self.state, &tenant, claim) {
                self.observe_moving(claim.cluster, tenant, &claim.seen, true);
                self.abort_outdated_copy(*id);
            } else {
                let is_return = place_in(&tenant, claim.cluster).is_some();
                self.adopt_reported(claim.cluster, tenant, claim.seen.phase);
                self.keep_way_back(claim, is_return);
            }
        }
        self.state.records.claimed_volumes = Default::default();
    }

    /// Gives a tenant that has moved since the backup a switched migration, whose source is the cluster that handed it over.
    fn keep_way_back(&mut self, claim: &DataClaim, is_return: bool) {
        let Some((tenant, (handover, cluster))) = self.state.tenant_by_id(claim.seen.id).zip(handover_to(self.state, claim)) else {
            return;
        };
        let Phase::Bound { binding: target, .. } = tenant.phase else { return };
        if target.cluster != claim.cluster || place_in(&tenant, cluster).is_some() {
            return;
        }
        let Some(shard) = self.shard_for_existing(cluster) else { return };
        let source = Binding { cluster, shard, epoch: self.revision() };
        // `confirm-stopped` gives both sides one epoch. The source may then have newer data, which no automatic return must overwrite.
        let is_stop_confirmed = handover == claim.seen.epoch;
        let stage = if is_stop_confirmed { Stage::Activate } else { Stage::Soak };
        let moving = Moving { stage, is_return, ..Moving::begin(source, false, target) };
        let record = Migration::new(handover, MoveOptions::default(), self.time());
        let (returns, stop_began) = (u8::from(is_return), is_return.then_some(self.time()));
        self.keep_migration(tenant.id, Migration { is_stop_confirmed, returns, stop_began, ..record });
        self.keep_tenant(
            Tenant { phase: Phase::Moving(moving), ..tenant },
            Some(EventKind::Switched { from: cluster, to: target.cluster }),
        );
    }

    /// Gives the tenants that start in their targets their full time to become ready. They may have been ready since the backup.
    fn restart_time_to_start(&mut self) {
        let ids = self.state.migrations().map(|(id, _)| id).filter(|_| self.state.level() >= FeatureLevel::LATE_STARTS);
        let found = ids.filter_map(|id| Some((id, migration_of(self.state, &self.state.tenant_by_id(id)?)?)));
        for (id, (_, record)) in found.filter(|(_, (moving, _))| moving.stage == Stage::Activate).collect::<Vec<_>>() {
            self.keep_migration(id, Migration { stage_since: self.time(), ..record });
        }
    }

    /// Aborts a migration that still copies although its source has claimed the tenant with a newer epoch. The migration has probably ended
    /// since the backup, and the tenant may have got another class version, which the target would not know.
    fn abort_outdated_copy(&mut self, id: TenantId) {
        let Some(tenant) = self.state.tenant_by_id(id) else { return };
        if let Some((moving, record)) = migration_of(self.state, &tenant).filter(|(moving, _)| moving.stage <= Stage::PreCopy) {
            let rolled_back = self.take_step(tenant, moving, record, Step::RollBack, None);
            debug_assert!(rolled_back.is_ok(), "a migration can be rolled back before the stop");
        }
    }

    /// Starts the tenants that were handed over and have not run anywhere since. If an operator has waived a report, these tenants stay
    /// stopped, because they may be running in a cluster that has not reported.
    fn take_back_handovers(&mut self) {
        let sightings = std::mem::take(&mut self.state.records.sightings);
        for (id, sighting) in sightings.iter() {
            self.note_handover(*id, sighting);
        }
        if has_waiver(self.state) {
            return;
        }
        for (id, sighting) in sightings.iter() {
            // Some cluster must have reported `Receiving`. Otherwise the tenant may have been handed over to a cluster that the restored
            // state does not know.
            let Sighting { handover: Some((epoch, cluster)), has_receiver: true, is_served: false } = *sighting else { continue };
            // Skip a tenant that has run since the handover. Such a tenant got a newer epoch when its cluster reported it.
            let Some(tenant) = self.state.tenant_by_id(*id).filter(|tenant| is_newer_place(tenant, epoch)) else { continue };
            self.adopt_reported(cluster, tenant, ObservedPhase::HandedOver);
        }
    }

    /// Records that a tenant does not run in its cluster, if this cluster has handed it over since the backup.
    fn note_handover(&mut self, id: TenantId, sighting: &Sighting) {
        let Some(tenant) = self.state.tenant_by_id(id).filter(|_| self.state.level() >= FeatureLevel::RESTORED_DELETIONS) else { return };
        if let Phase::Bound { binding, running: true } = tenant.phase
            && sighting.handover.is_some_and(|(epoch, cluster)| cluster == binding.cluster && epoch > binding.epoch)
        {
            self.keep_tenant(Tenant { phase: Phase::Bound { binding, running: false }, ..tenant }, None);
        }
    }

    /// Prepares a tenant that is deleted in the backup, and that a cluster reports with a newer epoch. Returns other tenants unchanged. The
    /// caller stores a phase without the deletion.
    ///
    /// The epoch shows that the tenant was undeleted. If it does not run, it may have been deleted again or hibernated, and the report does
    /// not say which. So it is hibernated: it neither starts nor loses its data.
    pub(super) fn undelete_reported(&mut self, tenant: Tenant, seen: ObservedPhase) -> Tenant {
        if !tenant.phase.is_deleted() || self.state.level() < FeatureLevel::RESTORED_DELETIONS {
            return tenant;
        }
        let mut tenant = self.drop_duplicate_hostnames(tenant);
        self.add_event(tenant.id, EventKind::Undeleted);
        if seen != ObservedPhase::Running && tenant.spec.desired == Desired::Running {
            let before = tenant.spec.clone();
            tenant.spec.desired = Desired::Hibernated;
            self.add_event(tenant.id, self.update_event(&before, &tenant.spec));
        }
        tenant
    }

    /// Makes orphans of the copies and old volumes in a cluster whose report is waived, and ends their migrations.
    ///
    /// The tenants may have moved there since the backup, so a rollback, a return or a clean-up could destroy their latest data. The other
    /// cluster keeps its epoch: if it has handed a tenant over, it does not start the tenant again.
    pub(super) fn drop_copies_in(&mut self, cluster: ClusterId) {
        if self.state.level() < FeatureLevel::RESTORED_DELETIONS {
            return;
        }
        let orphaned = EventKind::OldCopy { cluster, event: OldCopyEvent::Orphaned };
        for mut tenant in self.state.tenants_of_cluster(cluster).filter(|tenant| !tenant.phase.is_purged()).collect::<Vec<_>>() {
            if tenant.old_copy_in(cluster).is_some() {
                self.drop_old_copy(tenant, cluster, false, orphaned.clone());
            } else if let Phase::Moving(moving) = tenant.phase
                && moving.serving().cluster != cluster
            {
                let binding = moving.serving();
                let after = match moving.deletion {
                    None => After::Bound { binding, running: moving.is_running() },
                    Some(deletion) => After::Deleted { binding, deletion, seen: None },
                };
                tenant.old_copies.retain(|copy| copy.binding.cluster != cluster);
                self.add_event(tenant.id, orphaned.clone());
                self.end_migration(tenant, after);
            }
        }
    }

    /// Records that an operator has waived a report in this incarnation.
    pub(super) fn record_waiver(&mut self) {
        if self.state.level() >= FeatureLevel::MIGRATION {
            self.state.records.waived_in.insert((), self.state.incarnation());
        }
    }

    /// Forgets the migration and the volumes that the backup has recorded for a tenant. The tenant may have moved since the backup and got
    /// other volumes. If the old volumes stayed recorded, the agent would regard them as lost and stop the tenant.
    pub(super) fn forget_old_places(&mut self, id: TenantId, new_place: ClusterId) {
        // The data that the cluster reports is newer than any restore that the state remembers.
        self.change_backups(id, |backups| backups.restore = None);
        if self.state.level() >= FeatureLevel::MIGRATION {
            self.state.records.migrations.remove(&id);
            self.state.set_facts(id, self.claimed_facts(id, new_place));
        }
        // A move that waits in the backup's queue has probably happened since.
        if self.state.level() >= FeatureLevel::COMPARED_REPORTS {
            self.state.remove_queued_move(id);
        }
    }
}

/// The handover with which the cluster of a claim got its data, if the source's volumes can safely be deleted after a soak time.
fn handover_to(state: &State, claim: &DataClaim) -> Option<(Epoch, ClusterId)> {
    let (epoch, source) = state.records.sightings.get(&claim.seen.id)?.handover?;
    // A target gets its epoch no later than its source hands the tenant over. With a later epoch, it may have started with other data.
    let is_copy = epoch >= claim.seen.epoch && !has_waiver(state);
    // No report says which disks were handed over, and a return would copy such a disk onto itself.
    let may_share_disks = permitted_drivers(state, source).iter().any(|driver| permitted_drivers(state, claim.cluster).contains(driver));
    (is_copy && !may_share_disks && state.level() >= FeatureLevel::LATE_STARTS).then_some((epoch, source))
}

/// Whether a report after a restore would give a tenant another place or epoch, and must first be compared with the other clusters' reports.
/// `cluster` is the cluster's record before the report.
pub(super) fn is_data_claim(state: &State, cluster: &Cluster, seen: &ObservedTenant) -> bool {
    if state.level() < FeatureLevel::COMPARED_REPORTS || !is_restoring(state, cluster) || !seen.phase.has_latest_data() {
        return false;
    }
    let Some(tenant) = state.tenant_by_id(seen.id) else { return false };
    match (place_in(&tenant, cluster.id), tenant.phase) {
        (None, _) => is_newer_place(&tenant, seen.epoch),
        (Some(place), _) if place.is_old_copy() => false,
        (Some(_), Phase::Moving(moving)) => moving_after(state, &tenant, cluster.id, seen, true)
            .is_some_and(|after| (after.source, after.target) != (moving.source, moving.target)),
        (Some(place), _) => has_later_epoch(state, &place, seen),
    }
}

/// Whether a moving tenant is still in the cluster where it should run. This can be true even if the other cluster reports a later
/// handover, because an aborted return gives that cluster a new epoch.
fn is_still_served(tenant: &Tenant, cluster: ClusterId, seen: &ObservedTenant) -> bool {
    let is_serving = matches!(tenant.phase, Phase::Moving(moving) if moving.serving().cluster == cluster);
    // If a tenant should run but is reported as stopped, its volumes are gone.
    let is_gone = seen.phase == ObservedPhase::Stopped && place_in(tenant, cluster).is_some_and(|place| place.role == Role::Run);
    is_serving && seen.phase.has_latest_data() && !is_gone
}
