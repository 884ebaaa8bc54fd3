//! Commands about single moves of a plan, and the record of each move's outcome.

use super::applier::{Applier, CommandResult};
use crate::model::migration::{MoveOptions, OldCopy, Stage};
use crate::model::plan::{Move, MoveState, Plan, PlannedMove, Run, RunState, Setback, Skip};
use crate::model::{EventKind, FeatureLevel, Name, Phase, Placement, Rejection, Tenant, TenantId};
use crate::rules::capacity::check_planned_egress;
use crate::rules::migration::{fallback, has_data};
use crate::rules::plan::{for_restart, is_unreachable};
use crate::sabotage::{self, Fault};
use crate::state::{State, settled_place};

impl Applier<'_> {
    pub(super) fn begin_planned_move(&mut self, name: &Name, index: u32, id: TenantId, placement: &Placement) -> CommandResult {
        let (stored, mut run) = self.plan_in(name, RunState::Running)?;
        let (plan, position) = (&stored.plan, index as usize);
        let planned =
            plan.moves.get(position).filter(|planned| (planned.id, planned.target) == (id, placement.cluster)).ok_or(Rejection::Stale)?;
        let tenant = due_tenant(self.state, &run, position, planned)?;
        if plan.purpose.is_failover() {
            let has_backup = run.restores() && self.state.recovery_point(id).is_some();
            let may_lose_data = || has_backup || run.accepts_loss() && plan.staying.iter().any(|listed| listed.id == tenant.id);
            if has_data(self.state, &tenant, planned.source) && !may_lose_data() && !sabotage::has(Fault::LoseDataUnasked) {
                return Err(Rejection::Stale);
            }
            self.restart_elsewhere(&tenant, planned, placement, has_backup)?;
            run.set_move(position, MoveState::Done, self.time());
        } else {
            if self.state.level() >= FeatureLevel::SPENDING_CHECKS {
                let unbilled = self.unbilled_egress().with_moves_in_progress(self.state);
                check_planned_egress(self.state, &tenant, (planned.source, planned.target), &unbilled, self.time())
                    .map_err(|_| Rejection::Stale)?;
            }
            self.move_tenant(planned.id, placement, &MoveOptions { soak: plan.soak, ..MoveOptions::default() }, None)?;
            self.link_migration(plan, &mut run, index);
        }
        self.keep_run(plan, run);
        Ok(self.done())
    }

    /// Begins the moves of tenants that must stay together.
    pub(super) fn begin_planned_group(&mut self, name: &Name, places: &[(TenantId, Placement)]) -> CommandResult {
        let (stored, mut run) = self.plan_in(name, RunState::Running)?;
        let (plan, mut indexes) = (&stored.plan, Vec::new());
        let mut unbilled = self.unbilled_egress().with_moves_in_progress(self.state);
        for (id, placement) in places {
            let found = (0..).zip(&plan.moves).find(|(_, planned)| (planned.id, planned.target) == (*id, placement.cluster));
            let (index, planned): (u32, _) = found.ok_or(Rejection::Stale)?;
            let tenant = due_tenant(self.state, &run, index as usize, planned)?;
            check_planned_egress(self.state, &tenant, (planned.source, planned.target), &unbilled, self.time())
                .map_err(|_| Rejection::Stale)?;
            unbilled.add(self.state, &tenant, planned.source, planned.target);
            indexes.push(index);
        }
        self.begin_group(places, &MoveOptions { soak: plan.soak, ..MoveOptions::default() }, None)?;
        indexes.into_iter().for_each(|index| self.link_migration(plan, &mut run, index));
        self.keep_run(plan, run);
        Ok(self.done())
    }

    /// Records that the migration of a move has begun.
    fn link_migration(&mut self, plan: &Plan, run: &mut Run, index: u32) {
        let planned = &plan.moves[index as usize];
        self.add_event(planned.id, EventKind::MovePlanned { plan: plan.name.clone(), why: planned.why.clone() });
        self.state.records.planned_moves.insert(planned.id, PlannedMove { plan: plan.name.clone(), index });
        run.set_move(index as usize, MoveState::Moving, self.time());
    }

    /// Binds a tenant of a lost cluster to another cluster, where the tenant starts with empty volumes or its backup.
    fn restart_elsewhere(&mut self, tenant: &Tenant, planned: &Move, placement: &Placement, restores: bool) -> Result<(), Rejection> {
        if !self.state.cluster_by_id(planned.source).is_some_and(|cluster| is_unreachable(cluster)) {
            return Err(Rejection::Stale);
        }
        // An older copy is better than empty volumes. The tenant gets it when the plan forgets the cluster.
        let has_older_copy = has_data(self.state, tenant, planned.source) && fallback(self.state, tenant, planned.source).is_some();
        if has_older_copy || matches!(tenant.phase, Phase::Moving(_)) {
            return Err(Rejection::Stale);
        }
        let (ledger, spec) = for_restart(self.state, self.state.ledger().clone(), tenant, planned.source);
        self.check_placement(&ledger, &spec, placement)?;
        self.open_shard(placement.cluster, placement.shard)?;
        // Clients that have kept an old address need its forwarding to the new cluster too.
        let (forwarders, old_copies): (Vec<_>, _) = tenant.old_copies.iter().cloned().partition(OldCopy::only_forwards);
        if !forwarders.is_empty() {
            self.keep_tenant(Tenant { old_copies, ..tenant.clone() }, None);
        }
        // The tenant waits for a moment, as after `forget`. This removes everything that was recorded about its old place.
        self.lose_place(planned.source, tenant.id, restores);
        let Some(mut waiting) = self.state.tenant_by_id(tenant.id) else { return Ok(()) };
        waiting.old_copies.extend(forwarders);
        waiting.old_copies.retain(|copy| copy.binding.cluster != placement.cluster);
        let (binding, reason) = (self.bind(placement), placement.reason.clone());
        let event = EventKind::Placed { cluster: binding.cluster, shard: binding.shard };
        self.keep_tenant(Tenant { phase: Phase::Bound { binding, running: false }, reason, ..waiting }, Some(event));
        self.return_to_version(tenant.id);
        Ok(())
    }

    pub(super) fn skip_planned_moves(&mut self, name: &Name, moves: &[(u32, String)]) -> CommandResult {
        let (stored, mut run) = self.plan_in(name, RunState::Running)?;
        for (index, what) in moves {
            if let Some(state @ MoveState::Waiting) = run.moves.get_mut(*index as usize) {
                *state = MoveState::Skipped(Skip::Changed(what.clone()));
            }
        }
        self.keep_run(&stored.plan, run);
        Ok(self.done())
    }

    /// Records the outcome of a tenant's planned move, if the tenant's latest change decides it. `after` is `None` for a dropped tenant.
    pub(super) fn follow_planned_move(&mut self, id: TenantId, after: Option<&Tenant>) {
        let Some(PlannedMove { plan, index }) = self.state.planned_move(id) else { return };
        let position = *index as usize;
        let Some(planned) = self.state.plan(plan.as_str()).and_then(|stored| stored.plan.moves.get(position)) else { return };
        let Some(outcome) = outcome(self.state, planned, after) else { return };
        let Some((stored, mut run)) = self.find_plan(plan) else { return };
        run.set_move(position, outcome, self.time());
        self.state.records.planned_moves.remove(&id);
        self.keep_run(&stored.plan, run);
    }
}

/// The tenant of a move, if the move waits, the tenant is in the planned source, and all moves that the move depends on are done.
fn due_tenant(state: &State, run: &Run, position: usize, planned: &Move) -> Result<Tenant, Rejection> {
    let is_due = run.moves.get(position) == Some(&MoveState::Waiting)
        && planned.after.iter().all(|earlier| run.moves.get(*earlier as usize) == Some(&MoveState::Done));
    let is_in_source = |tenant: &Tenant| settled_place(state, tenant).is_some_and(|binding| binding.cluster == planned.source);
    state.tenant_by_id(planned.id).filter(|tenant| is_due && is_in_source(tenant)).ok_or(Rejection::Stale)
}

/// The final state of a move that has begun; `None` while its migration may still succeed or fail.
fn outcome(state: &State, planned: &Move, tenant: Option<&Tenant>) -> Option<MoveState> {
    let Some(tenant) = tenant else { return Some(MoveState::Failed(Setback::Deleted)) };
    let setback = match tenant.phase {
        Phase::Moving(moving) if moving.target.cluster != planned.target => Setback::Returned,
        Phase::Moving(moving) => match moving.stage {
            Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy | Stage::Activate => return None,
            Stage::Soak | Stage::Cleanup => return Some(MoveState::Done),
            Stage::RollBack if moving.deletion.is_some() => Setback::Deleted,
            Stage::RollBack => match state.events_of(tenant.id).0.pop().map(|event| event.kind) {
                Some(EventKind::RolledBack { cause, .. }) => Setback::Aborted(cause),
                Some(_) | None => Setback::Interrupted,
            },
        },
        Phase::Bound { binding, .. } if binding.cluster == planned.target => return Some(MoveState::Done),
        Phase::Bound { .. } | Phase::Pending { .. } => Setback::Interrupted,
        Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => Setback::Deleted,
    };
    Some(if sabotage::has(Fault::RepeatFailedMove) { MoveState::Waiting } else { MoveState::Failed(setback) })
}
