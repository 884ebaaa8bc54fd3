//! Commands about migrations. Every step checks its evidence again.

use super::applier::{Applier, CommandResult};
use crate::model::migration::{
    AbortCause, After, CopyReport, Deletion, Migration, MoveOptions, Moving, ProgressReport, QueuedMove, RequestedMove, Side, Stage, Step,
    Turn,
};
use crate::model::shared_storage::{VolumePlan, Way};
use crate::model::{
    Binding, ClusterId, EventKind, FeatureLevel, MAX_VOLUMES, ObservedPhase, ObservedTenant, Phase, Placement, Rejection, Revision, Tenant,
    TenantId, VolumeUid, leader_principal, place_in, places,
};
use crate::rules::migration::{
    abort_loses_data, check, check_copies, check_departure, doubt_about_target, is_new_progress, leaves_forwarder, loses_volume_if_stopped,
    lost_detached, may_have_lost_source, may_return_from_soak, migration_of, needs_old_volumes, place_without, record_after,
    source_awaits_start, source_waits_for_old_copy, was_changed_in, why_target_is_forbidden,
};
use crate::rules::plan::{Proof, proof_before_stop, refutation};
use crate::rules::rollout::holds_repair_back;
use crate::rules::secret::are_readable_in;
use crate::rules::shared_storage::{volume_plan, way_of_next_move};
use crate::rules::{moving_after, reporting_cluster};
use crate::state::settled_place;

impl Applier<'_> {
    /// Begins a move that a caller, the queue or a drain asks for.
    pub(super) fn move_if_wanted(&mut self, id: TenantId, placement: &Placement, options: &MoveOptions) -> CommandResult {
        self.check_still_wanted([id].into_iter(), placement.cluster)?;
        self.move_tenant(id, placement, options, None)
    }

    /// Begins a migration. `way` is the way that the request named for the volumes, if any.
    pub(super) fn move_tenant(&mut self, id: TenantId, placement: &Placement, options: &MoveOptions, way: Option<Way>) -> CommandResult {
        let tenant = self.state.tenant_by_id(id).ok_or(Rejection::Stale)?;
        check_departure(self.state, &tenant, placement.cluster, way)?;
        // The tenant leaves its present place, so this place must not count in the check.
        let mut ledger = self.state.ledger().clone();
        ledger.remove_places(&tenant.spec, &places(&tenant));
        self.check_placement(&ledger, &tenant.spec, placement)?;
        self.begin_migration(tenant, placement, options, way)
    }

    /// Begins the migration of a tenant whose new place was checked.
    pub(super) fn begin_migration(
        &mut self,
        mut tenant: Tenant,
        placement: &Placement,
        options: &MoveOptions,
        way: Option<Way>,
    ) -> CommandResult {
        let (id, binding) = (tenant.id, settled_place(self.state, &tenant).ok_or(Rejection::Stale)?);
        let way = way.unwrap_or_else(|| way_of_next_move(self.state, &tenant));
        self.open_shard(placement.cluster, placement.shard)?;
        let left = self.leave_source_behind(&mut tenant);
        let running = matches!(tenant.phase, Phase::Bound { running: true, .. });
        let moving = Moving::begin(binding, running, self.bind(placement));
        let record = Migration { is_loss_accepted: options.accepts_loss, ..Migration::new(self.revision(), options.clone(), self.time()) };
        if let Some(copy) = tenant.old_copy_in(placement.cluster) {
            self.migrate_with(&tenant, copy, record);
        } else {
            self.keep_migration(id, record);
            self.offer_reattachment(id, &moving, way);
        }
        let event = EventKind::MoveStarted { from: binding.cluster, to: placement.cluster };
        self.keep_tenant(Tenant { phase: Phase::Moving(moving), ..tenant }, left.into_iter().chain([event]));
        Ok(self.done())
    }

    pub(super) fn queue_moves(&mut self, moves: &[RequestedMove], way: Option<Way>) -> CommandResult {
        let mut is_stale = true;
        for RequestedMove { id, to, options } in moves {
            let Some(tenant) = self.state.tenant_by_id(*id) else { continue };
            let is_target = to.is_none_or(|to| self.state.cluster_by_id(to).is_some());
            if !is_target || settled_place(self.state, &tenant).is_none() || self.state.queued_move(*id).is_some() {
                continue;
            }
            let turn = Turn { revision: self.revision(), number: u32::try_from(self.changes.len()).unwrap_or(u32::MAX) };
            let queued = QueuedMove { turn, since: self.time(), to: *to, options: options.clone() };
            self.state.records.queued_moves.insert(*id, queued);
            self.state.records.queued_ways.set(*id, way);
            self.keep_tenant(tenant, Some(EventKind::MoveQueued));
            is_stale = false;
        }
        if is_stale { Err(Rejection::Stale) } else { Ok(self.done()) }
    }

    pub(super) fn step_migration(&mut self, id: TenantId, migration: Revision, step: Step) -> CommandResult {
        let tenant = self.state.tenant_by_id(id).ok_or(Rejection::Stale)?;
        if tenant.old_copies.iter().any(|copy| copy.migration == migration) {
            return self.step_old_copy(tenant, migration, step);
        }
        let (mut moving, mut record) = migration_of(self.state, &tenant).ok_or(Rejection::Stale)?;
        if step == Step::Finish && record.id == migration && leaves_forwarder(self.state, &tenant) {
            self.end_with_old_copy(tenant, &moving);
            return Ok(self.done());
        }
        if step == Step::Return && moving.stage == Stage::Soak && self.state.level() >= FeatureLevel::LATE_STARTS {
            // The tenant is down, so it returns without rounds, as after a first start.
            moving.stage = may_return_from_soak(self.state, &tenant).then_some(Stage::Activate).ok_or(Rejection::Stale)?;
        }
        if record.id != migration || check(&moving, &record, tenant.spec.desired, self.time(), step).is_err() {
            return Err(Rejection::Stale);
        }
        let forbidden = why_target_is_forbidden(self.state, &tenant, &moving).map(|what| AbortCause::Obstacle { side: Side::Target, what });
        let is_held_back = match step {
            Step::Copy => !are_readable_in(self.state, id, moving.target.cluster) || volume_plan(self.state, id) == VolumePlan::Undecided,
            Step::Quiesce => forbidden.is_some() || self.is_stop_held_back(&tenant, &moving, &record),
            Step::Activate => forbidden.is_some(),
            Step::RollBack => abort_loses_data(self.state, &tenant),
            Step::CleanUp => {
                needs_old_volumes(self.state, id, &moving)
                    || source_waits_for_old_copy(&tenant)
                    || source_awaits_start(self.state, &tenant, self.time())
            }
            Step::CopyFinally | Step::Soak | Step::Return | Step::Finish => false,
        };
        if is_held_back {
            return Err(Rejection::Stale);
        }
        if step == Step::Quiesce {
            (record.stop_began, record.accepted_copy) = (Some(self.time()), record.predicted_copy());
            self.keep_prediction(&tenant, &record);
        }
        let is_target_silent = self.state.cluster_by_id(moving.target.cluster).is_some_and(|cluster| cluster.silent);
        let for_repair = || {
            let what = "the tenant is down, and a roll-out cannot change its version during the copy".to_owned();
            holds_repair_back(self.state, &tenant).then_some(AbortCause::Obstacle { side: Side::Source, what })
        };
        let for_canary = || {
            let Proof::Refuted(canary) = proof_before_stop(self.state, id, self.time()).filter(|_| moving.stage == Stage::PreCopy)? else {
                return None;
            };
            Some(AbortCause::Obstacle { side: Side::Target, what: refutation(&canary) })
        };
        // An obstacle, so that a plan does not stop the tenant again and again.
        let for_deadline = || {
            let deadline = record.missed_deadline(&moving, tenant.spec.desired, self.state.move_policy(), self.time())?;
            Some(AbortCause::Obstacle { side: Side::Source, what: format!("its stop has reached the deadline of {deadline}") })
        };
        let lasting =
            || forbidden.or_else(|| self.lasting_cause(id, &moving)).or_else(for_repair).or_else(for_canary).or_else(for_deadline);
        let cause = (step == Step::RollBack).then(|| record.abort_cause(moving.stage, is_target_silent, lasting()));
        if step == Step::Return && moving.stage == Stage::Activate && self.state.level() >= FeatureLevel::MOVER_FINDINGS {
            let cause = AbortCause::not_ready();
            self.add_event(id, EventKind::RolledBack { from: moving.source.cluster, to: moving.target.cluster, cause });
        }
        if step == Step::Return && !moving.is_return {
            self.return_companions(&tenant);
            self.keep_sources_of_stopped(&tenant.spec.class, moving.target.cluster);
        }
        if step == Step::Activate && self.is_target_in_doubt(&tenant, moving.target.cluster) {
            record = self.awaiting_start(&tenant, &moving, record);
        }
        self.take_step(tenant, moving, record, step, cause)
    }

    /// Whether a tenant must keep running although its migration has the evidence for [`Step::Quiesce`].
    fn is_stop_held_back(&self, tenant: &Tenant, moving: &Moving, record: &Migration) -> bool {
        (record.is_paused && self.state.level() >= FeatureLevel::OVERTAKEN_MOVES)
            || (!record.is_loss_accepted && loses_volume_if_stopped(self.state, tenant))
            || self.lasting_cause(tenant.id, moving).is_some()
            || (!record.is_switch_requested && self.state.paused_plan_of(tenant.id).is_some())
            // Two stops may have been proposed at once.
            || matches!(proof_before_stop(self.state, tenant.id, self.time()), Some(Proof::Awaited(_)))
            || doubt_about_target(self.state, tenant, self.time()).is_some()
    }

    /// Aborts a migration before the switch, as a consequence of another change. If the abort would lose data, the migration goes on; or
    /// it is paused, if its silent source may still come back.
    pub(super) fn abort_if_safe(&mut self, tenant: Tenant, moving: Moving, record: Migration, cause: AbortCause) {
        if !abort_loses_data(self.state, &tenant) {
            let rolled_back = self.take_step(tenant, moving, record, Step::RollBack, Some(cause));
            debug_assert!(rolled_back.is_ok(), "a migration can be rolled back before the switch");
        } else if moving.stage == Stage::PreCopy && may_have_lost_source(self.state, &tenant) {
            self.keep_migration(tenant.id, Migration { is_paused: true, ..record });
        }
    }

    /// Takes a step whose evidence was checked. A [`Step::RollBack`] has a `cause`.
    pub(super) fn take_step(
        &mut self,
        tenant: Tenant,
        moving: Moving,
        record: Migration,
        step: Step,
        cause: Option<AbortCause>,
    ) -> CommandResult {
        let after = moving.after(step, self.revision()).map_err(|_| Rejection::Stale)?;
        if step == Step::Finish {
            self.record_vacated(tenant.id, &moving);
        }
        self.keep_shutdown(&tenant, &moving, &record, step);
        let mut measured = None;
        // A sleeper has not started in its target.
        if step == Step::Soak && moving.is_running() && !self.state.is_asleep(tenant.id) {
            self.record_start(&tenant, &moving, &record);
            measured = self.keep_measured_stop(&tenant, &moving, &record);
        }
        match after {
            After::Moving(after) => {
                let (from, to) = (after.source.cluster, after.target.cluster);
                let event = match step {
                    Step::Activate => Some(EventKind::Switched { from, to }),
                    Step::RollBack => {
                        cause.map(|cause| EventKind::RolledBack { from: moving.source.cluster, to: moving.target.cluster, cause })
                    }
                    Step::Return => Some(EventKind::MoveStarted { from, to }),
                    Step::Soak => measured,
                    Step::Copy | Step::Quiesce | Step::CopyFinally | Step::CleanUp | Step::Finish => None,
                };
                // A reversal resets the record: the earlier rounds copied in the other direction, and a confirmed stop applied to the
                // previous source.
                let is_reversed = after.source.cluster != moving.source.cluster;
                let record = if is_reversed { record.reversed(after.is_return, self.state) } else { record };
                self.keep_moving(tenant, moving, after, record, event);
            }
            After::Bound { .. } | After::Deleted { .. } => self.end_migration(tenant, after),
        }
        Ok(self.done())
    }

    /// Stores a tenant whose migration has ended.
    pub(super) fn end_migration(&mut self, tenant: Tenant, after: After) {
        self.state.records.migrations.remove(&tenant.id);
        match after {
            After::Bound { binding, running } => {
                let mut after = Tenant { phase: Phase::Bound { binding, running }, ..tenant };
                after.misplaced = self.misplaced(self.state.tenant_by_id(after.id).as_ref(), &after);
                self.keep_tenant(after, Some(EventKind::MoveEnded { cluster: binding.cluster }));
            }
            After::Deleted { binding, deletion, seen } => self.continue_deletion(tenant, binding, deletion, seen),
            After::Moving(_) => debug_assert!(false, "no stage follows the step Finish"),
        }
    }

    /// Adapts the migration of a tenant, if any, to the tenant's new class, volumes or requests. The caller stores the tenant.
    pub(super) fn adapt_migration(&mut self, tenant: &mut Tenant) {
        let Some((mut moving, record)) = migration_of(self.state, tenant) else { return };
        match moving.stage {
            // If a restore undoes the change, the newer epoch aborts the migration. Otherwise the tenant would be stopped, and neither
            // cluster would start it with the version of the backup.
            Stage::Reserve | Stage::PreCopy => moving.source.epoch = self.revision(),
            // An owner must not keep a turn for ever, which other tenants' moves wait for.
            Stage::Activate if was_changed_in(self.state, tenant, &record) && self.principal != Some(&leader_principal()) => {}
            // The new version gets the full time to become ready before the tenant returns.
            Stage::Activate => self.keep_migration(tenant.id, Migration { stage_since: self.time(), ..record }),
            Stage::Quiesce | Stage::FinalCopy | Stage::Soak | Stage::Cleanup | Stage::RollBack => {}
        }
        if moving.stage.is_switched() {
            self.copy_added_volumes(tenant);
        }
        tenant.phase = Phase::Moving(moving);
    }

    /// Holds the stop of a tenant back until its source has checked a change of its spec or secrets. Returns whether the tenant's phase has
    /// changed. The caller stores the tenant.
    pub(super) fn await_check_of_change(&mut self, tenant: &mut Tenant) -> bool {
        let is_copying = |(moving, _): &(Moving, _)| moving.stage == Stage::PreCopy && self.state.level() >= FeatureLevel::UPDATES_IN_MOVES;
        let Some((mut moving, mut record)) = migration_of(self.state, tenant).filter(is_copying) else { return false };
        // Only a report with the new epoch replaces this obstacle.
        moving.source.epoch = self.revision();
        record.source.check.obstacles = vec!["its agent has not checked its last change yet".to_owned()];
        self.keep_migration(tenant.id, Migration { stage_since: self.time(), ..record });
        tenant.phase = Phase::Moving(moving);
        true
    }

    /// Deletes a tenant that moves.
    pub(super) fn release_moving(&mut self, tenant: Tenant, purge: bool) -> CommandResult {
        let (moving, record) = migration_of(self.state, &tenant).ok_or(Rejection::Stale)?;
        let since = moving.deletion.map_or(self.time(), |deletion| deletion.since);
        let after = moving.deleted(Deletion { since, purge }, self.revision());
        let record = if after.is_return == moving.is_return { record } else { record.reversed(after.is_return, self.state) };
        self.keep_moving(tenant, moving, after, record, Some(EventKind::Released { purge }));
        Ok(self.done())
    }

    /// Continues the deletion of a tenant that is in one cluster again. `seen` is the phase that this cluster's agent has reported since
    /// the deletion.
    fn continue_deletion(&mut self, tenant: Tenant, binding: Binding, deletion: Deletion, seen: Option<ObservedPhase>) {
        let Deletion { since, purge } = deletion;
        match (purge, seen) {
            (true, Some(ObservedPhase::Absent)) => self.drop_tenant(tenant.id),
            (false, Some(ObservedPhase::Stopped)) => self.retain_tenant(tenant, binding),
            _ => self.keep_tenant(Tenant { phase: Phase::Releasing { binding, since, purge }, ..tenant }, None),
        }
    }

    /// Stores a tenant that still moves. If the serving cluster changes, swaps the facts about the volumes of the two clusters.
    pub(super) fn keep_moving(
        &mut self,
        mut tenant: Tenant,
        before: Moving,
        after: Moving,
        mut record: Migration,
        event: Option<EventKind>,
    ) {
        if (before.stage, before.source.cluster) != (after.stage, after.source.cluster) {
            record.stage_since = self.time();
        }
        if matches!(event, Some(EventKind::Switched { .. })) && before.source.cluster == after.source.cluster {
            self.add_differences_event(tenant.id, &after);
        }
        if before.serving().cluster != after.serving().cluster {
            let other = self.state.facts_of(tenant.id).cloned().unwrap_or_default();
            let mut own = std::mem::replace(&mut record.other_facts, other);
            // A lost detached volume does not move. Its record does, so that old copies with it are kept, and it is never created empty.
            for name in lost_detached(self.state, tenant.id) {
                if own.volume(name).is_none() && own.volumes.len() < MAX_VOLUMES {
                    own.volumes.push((name.clone(), VolumeUid::LOST));
                }
            }
            self.state.set_facts(tenant.id, own);
        }
        self.keep_migration(tenant.id, record);
        tenant.phase = Phase::Moving(after);
        if after.stage.is_switched() {
            tenant.old_copies.retain(|copy| after.side_of(copy.binding.cluster).is_none());
        }
        let was_old_copy = tenant.old_copies.iter().any(|copy| copy.binding.cluster == after.target.cluster);
        let ended = after.after(Step::Finish, self.revision()).ok().filter(|_| was_old_copy).map(|ended| (tenant.clone(), ended));
        self.keep_tenant(tenant, event);
        // An aborted migration deletes its target, but an old copy stays for its soak time. So the migration ends in the same entry.
        if let Some((mut tenant, ended)) = ended {
            self.keep_reused_copy(&mut tenant);
            self.end_migration(tenant, ended);
        }
    }

    pub(super) fn keep_migration(&mut self, id: TenantId, record: Migration) {
        self.state.records.migrations.insert(id, record);
    }

    /// Records the phase that the source or the target reports for a moving tenant. For `is_restoring`, see [`Moving::observed`].
    pub(super) fn observe_moving(&mut self, cluster: ClusterId, tenant: Tenant, seen: &ObservedTenant, is_restoring: bool) {
        let Phase::Moving(moving) = tenant.phase else { return };
        let Some(mut after) = moving_after(self.state, &tenant, cluster, seen, is_restoring) else { return };
        // The tenant has returned since the backup. A repeated command must not send it to the cluster that it has left.
        let has_returned = moving.stage.is_switched() && after.source.cluster != moving.source.cluster;
        after.is_return |= has_returned && self.state.level() >= FeatureLevel::LATE_STARTS;
        let tenant = if after.deletion.is_none() { self.undelete_reported(tenant, seen.phase) } else { tenant };
        if seen.phase.has_latest_data() && place_in(&tenant, cluster).is_some_and(|place| seen.epoch > place.binding.epoch) {
            // Since the restored backup was taken, the tenant may have moved here and got new volumes.
            self.state.put_facts(cluster, &tenant, self.claimed_facts(tenant.id, cluster));
        }
        let Some((_, record)) = migration_of(self.state, &tenant) else { return };
        let record = if after.source.cluster == moving.source.cluster { record } else { record.reversed(true, self.state) };
        self.keep_moving(tenant, moving, after, record, None);
    }

    pub(super) fn report_copies(&mut self, report: &CopyReport) -> CommandResult {
        check_copies(report)?;
        let cluster = reporting_cluster(self.state, &report.cluster, &report.uid)?.clone();
        if let Some(support) = &report.support {
            let has_other_relay = self.state.mover_support(cluster.id).is_some_and(|known| known.relay != support.relay);
            self.state.records.mover_supports.insert(cluster.id, support.clone());
            if has_other_relay {
                // The intent of a moving tenant's other cluster contains this relay.
                let moving = self.state.tenants_of_cluster(cluster.id).filter(|tenant| matches!(tenant.phase, Phase::Moving(_)));
                let moving: Vec<TenantId> = moving.map(|tenant| tenant.id).collect();
                moving.into_iter().for_each(|id| self.touch_places(id));
                self.touch_links(cluster.id);
            }
        }
        for seen in &report.movers {
            let Some((side, mut record)) = record_after(self.state, &cluster, seen) else { continue };
            let mover = match side {
                Side::Source => &mut record.source,
                Side::Target => &mut record.target,
            };
            let before = std::mem::replace(mover, seen.state.clone());
            if before.round != seen.state.round {
                record.follow_round(self.time());
            }
            self.keep_migration(seen.id, record);
            // The intent of the other cluster contains this mover's address and fingerprint.
            if (before.fingerprint, &before.address) != (seen.state.fingerprint, &seen.state.address) {
                self.touch_places(seen.id);
            }
        }
        Ok(self.done())
    }

    pub(super) fn limit_copies(&mut self, rates: &[(TenantId, Option<u64>)]) -> CommandResult {
        for (id, max_rate) in rates {
            if let Some(record) = self.state.migration_of(*id).filter(|record| record.max_rate != *max_rate) {
                let record = Migration { max_rate: *max_rate, ..record.clone() };
                self.keep_migration(*id, record);
                self.touch_places(*id);
            }
        }
        Ok(self.done())
    }

    pub(super) fn report_progress(&mut self, report: &ProgressReport) -> CommandResult {
        let cluster = reporting_cluster(self.state, &report.cluster, &report.uid)?.clone();
        for seen in &report.copies {
            if is_new_progress(self.state, cluster.id, seen) {
                self.state.records.copy_progress.insert(seen.id, seen.progress);
                if let Some(record) = self.state.migration_of(seen.id).filter(|record| !record.has_sent && seen.progress.bytes_done > 0) {
                    self.keep_migration(seen.id, Migration { has_sent: true, ..record.clone() });
                }
            }
        }
        Ok(self.done())
    }

    /// Reports the intents as changed that may contain a cluster's relay or key.
    pub(super) fn touch_links(&mut self, cluster: ClusterId) {
        if self.state.level() >= FeatureLevel::FORWARDED_PORTS {
            let linked = self.state.tenants_with_objects_in(cluster).filter(|tenant| places(tenant).len() > 1);
            linked.map(|tenant| tenant.id).collect::<Vec<_>>().into_iter().for_each(|id| self.touch_places(id));
        }
    }

    /// Reports the tenant and the intents of its clusters as changed, although the tenant's record stays the same.
    pub(super) fn touch_places(&mut self, id: TenantId) {
        let Some(tenant) = self.state.tenant_by_id(id) else { return };
        for place in places(&tenant) {
            self.state.touch_generation(place.binding.cluster);
        }
        self.announce_tenant(tenant);
    }

    /// The phase of a moving tenant after one of its clusters is gone for good; `None` if the tenant must wait for a new place.
    pub(super) fn phase_without(&self, cluster: ClusterId, tenant: &Tenant) -> Option<Phase> {
        let (moving, left) = place_without(self.state, cluster, tenant)?;
        let binding = Binding { epoch: self.revision(), ..left };
        Some(match moving.deletion {
            None => Phase::Bound { binding, running: false },
            Some(Deletion { since, purge }) => Phase::Releasing { binding, since, purge },
        })
    }
}
