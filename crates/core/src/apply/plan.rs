//! Commands that store plans, and that change the state of a whole plan.

use std::sync::Arc;

use super::applier::{Applier, CommandResult};
use super::precedence::is_turned_off;
use crate::model::migration::{AbortCause, Stage};
use crate::model::plan::{
    Approval, Halt, LostData, MAX_MOVES, MAX_PLANS, MAX_STAYING, MoveState, Plan, PlanCommand, PlanControl, PlanRequest, Run, RunState,
    Skip, StoredPlan,
};
use crate::model::{
    EventKind, FeatureLevel, Kind, Name, Phase, Principal, PutPolicy, Rejection, Tenant, TenantId, in_use, invalid, leader_principal,
    not_found,
};
use crate::rules::check_fence;
use crate::rules::migration::migration_of;
use crate::rules::plan::{Ending, check_plans_supported, is_unreachable, unlisted_loss};
use crate::state::State;

impl Applier<'_> {
    pub(super) fn plan_command(&mut self, command: &PlanCommand) -> CommandResult {
        check_plans_supported(self.state)?;
        match command {
            PlanCommand::Requested(PlanRequest::Store { plan, apply }) => self.store_plan(plan, *apply),
            PlanCommand::Requested(PlanRequest::Control { name, control }) => self.control_plan(name, *control),
            PlanCommand::Requested(PlanRequest::PutPolicy { spec, moves, plans, expected }) => {
                self.put_policy(PutPolicy { spec, moves: moves.as_deref(), plans: Some(plans), expected: *expected })
            }
            PlanCommand::Requested(PlanRequest::PutWindow { spec, expected }) => self.put_window(spec, *expected),
            PlanCommand::Requested(PlanRequest::DeleteWindow { name }) => self.delete_window(name),
            PlanCommand::Requested(PlanRequest::RecordLag(lag)) => self.record_lag(*lag),
            PlanCommand::Start { name } => self.start_plan(name),
            PlanCommand::BeginMove { name, index, id, placement } => self.begin_planned_move(name, *index, *id, placement),
            PlanCommand::SkipMoves { name, moves } => self.skip_planned_moves(name, moves),
            PlanCommand::End { name } => self.end_plan(name),
            PlanCommand::Expire => self.expire_plans(),
        }
    }

    fn store_plan(&mut self, plan: &Plan, apply: bool) -> CommandResult {
        check_plan(plan)?;
        if self.state.plan(plan.name.as_str()).is_some() {
            return Err(Rejection::AlreadyExists { kind: Kind::Plan, name: plan.name.to_string() });
        }
        // A restore may have given the plan's numbers of clusters another meaning.
        if plan.revision.incarnation != self.state.incarnation() {
            return Err(refused(plan, "it was computed before a restore; make a new plan"));
        }
        let mut run = Run::new(plan);
        if apply {
            self.approve(plan, &mut run, PlanControl::Apply)?;
        }
        self.make_room_for(plan)?;
        if apply {
            self.take_precedence(plan, &mut run);
        }
        let stored = StoredPlan { plan: plan.clone(), author: self.caller(), created: self.revision(), created_at: self.time() };
        self.state.records.plans.insert(plan.name.clone(), stored);
        self.keep_run(plan, run);
        Ok(self.done())
    }

    /// Deletes a plan if there are too many: the leader's own plans first, so that they never displace a plan that an operator is reading.
    fn make_room_for(&mut self, plan: &Plan) -> Result<(), Rejection> {
        if self.state.records.plans.len() < MAX_PLANS {
            return Ok(());
        }
        let idle = self.state.plans().filter(|(_, run)| !run.state.is_active() && !run.moves.contains(&MoveState::Moving));
        let oldest = idle.map(|(stored, _)| (stored.author != leader_principal(), stored.created, stored.plan.name.clone())).min();
        let (.., name) =
            oldest.ok_or_else(|| refused(plan, format!("{MAX_PLANS} plans are active already; abort some of them, or wait")))?;
        self.remove_plan(&name);
        Ok(())
    }

    fn control_plan(&mut self, name: &Name, control: PlanControl) -> CommandResult {
        let (stored, mut run) = self.find_plan(name).ok_or_else(|| not_found(Kind::Plan, name.as_str()))?;
        let plan = &stored.plan;
        match (control, run.state) {
            (PlanControl::Apply | PlanControl::FailOver { .. } | PlanControl::Restore { .. }, RunState::Proposed) => {
                if run.expires(&stored).is_some_and(|end| end <= self.time()) {
                    return Err(refused(plan, "it has expired; make a new plan"));
                }
                self.approve(plan, &mut run, control)?;
                self.take_precedence(plan, &mut run);
            }
            // The cluster could report and fall silent again during a pause, and the confirmation would then be outdated.
            (PlanControl::Pause, _) if plan.purpose.is_failover() => return Err(refused(plan, "a failover cannot be paused; abort it")),
            (PlanControl::Pause, RunState::Queued | RunState::Running) => {
                (run.state, run.halt) = (RunState::Paused, Some(Halt::Requested(self.caller())));
            }
            (PlanControl::Resume, RunState::Paused) => {
                (run.state, run.halt) = (if run.started.is_some() { RunState::Running } else { RunState::Queued }, None);
                if !run.is_automatic() {
                    self.end_automatic_plans_for(plan);
                }
            }
            (PlanControl::Abort, RunState::Proposed | RunState::Queued | RunState::Running | RunState::Paused) => {
                self.abort_plan(plan, run, Halt::Requested(self.caller()));
                return Ok(self.done());
            }
            // These two reasons may have left the plan's migrations running.
            (PlanControl::Abort, RunState::Aborted) if matches!(run.halt, Some(Halt::Outranked(_) | Halt::TurnedOff)) => {
                check_fence(self.state)?;
                self.turn_back_moves_of(plan, &run);
                return Ok(self.done());
            }
            (PlanControl::Apply | PlanControl::Resume, RunState::Queued | RunState::Running)
            | (PlanControl::Pause, RunState::Paused)
            | (PlanControl::Abort, RunState::Aborted) => return Ok(self.done()),
            (PlanControl::Restore { accepts_loss }, RunState::Queued | RunState::Running | RunState::Done)
                if run.restores() && run.accepts_loss() == accepts_loss =>
            {
                return Ok(self.done());
            }
            (_, state) => return Err(refused(plan, format!("it is {}", state.name()))),
        }
        self.keep_run(plan, run);
        Ok(self.done())
    }

    /// Checks that a plan may be carried out as `control` says, and queues it.
    fn approve(&self, plan: &Plan, run: &mut Run, control: PlanControl) -> Result<(), Rejection> {
        let lost_data = match control {
            PlanControl::Restore { accepts_loss } => LostData::Restore { accepts_loss },
            PlanControl::FailOver { accepts_loss: true } => LostData::GiveUp,
            PlanControl::FailOver { .. } | PlanControl::Apply | PlanControl::Pause | PlanControl::Resume | PlanControl::Abort => {
                LostData::Keep
            }
        };
        match (plan.purpose.is_failover(), control == PlanControl::Apply) {
            (false, true) => {}
            (false, false) => return Err(refused(plan, "only a failover needs a confirmation")),
            (true, true) => {
                let problem = "a failover starts tenants a second time if the cluster still runs; make sure that the cluster is stopped \
                               for good, and confirm with --confirm-stopped";
                return Err(refused(plan, problem));
            }
            (true, false) => check_failover(self.state, plan, lost_data.is_given_up())?,
        }
        // The leader computes its plans outside of the replica's thread, so the policy may have changed meanwhile.
        if self.caller() == leader_principal() && is_turned_off(self.state, &plan.purpose) {
            return Err(refused(plan, "the policy no longer allows the leader to apply such plans"));
        }
        run.state = RunState::Queued;
        run.approval = Some(Approval { by: self.caller(), revision: self.revision(), lost_data });
        Ok(())
    }

    fn start_plan(&mut self, name: &Name) -> CommandResult {
        let (stored, mut run) = self.plan_in(name, RunState::Queued)?;
        if self.state.plan_before(name.as_str()).is_some() {
            return Err(Rejection::Stale);
        }
        let plan = &stored.plan;
        let subject = plan.subject().filter(|_| plan.purpose.cordons());
        if let Some(cluster) = subject.and_then(|subject| self.state.cluster_by_id(subject.id)).cloned() {
            if self.state.level() >= FeatureLevel::COMPLETE_DRAINS && !plan.purpose.is_failover() {
                self.set_cordon(plan, &mut run);
            } else {
                run.has_cordoned = !cluster.spec.cordoned;
                self.cordon_cluster(&cluster.spec.name, true)?;
            }
            if let Some(version) = plan.purpose.version_in_place() {
                let is_placed = |tenant: &Tenant| matches!(tenant.phase, Phase::Bound { .. } | Phase::Moving(_));
                for tenant in self.state.tenants_of_cluster(cluster.id).filter(is_placed).collect::<Vec<_>>() {
                    self.keep_tenant(tenant, Some(EventKind::UpgradeAnnounced { cluster: cluster.id, version: version.to_owned() }));
                }
            }
        }
        (run.state, run.started) = (RunState::Running, Some(self.time()));
        self.keep_run(plan, run);
        Ok(self.done())
    }

    fn end_plan(&mut self, name: &Name) -> CommandResult {
        let (stored, mut run) = self.plan_in(name, RunState::Running)?;
        let plan = &stored.plan;
        match run.ending(self.state, plan).ok_or(Rejection::Stale)? {
            Ending::Aborted(halt) => self.abort_plan(plan, run, halt),
            Ending::Done => {
                if let Some(subject) = plan.subject().filter(|_| run.restores()) {
                    self.recover_the_rest(subject.id);
                }
                if let Some(subject) = plan.subject().filter(|_| run.accepts_loss()) {
                    // The agent of a forgotten cluster is refused, so it could not stop the replaced tenants if it returns.
                    if run.restores() && self.state.level() >= FeatureLevel::LOST_CLUSTERS {
                        self.give_up_tenants(subject.id);
                    } else {
                        self.delete_cluster(&subject.name, true)?;
                    }
                }
                if plan.purpose.version_in_place().is_some() {
                    self.lift_cordon(plan, &run);
                } else {
                    self.leave_cordoned(plan);
                }
                (run.state, run.ended) = (RunState::Done, Some(self.time()));
                self.keep_run(plan, run);
            }
        }
        Ok(self.done())
    }

    pub(super) fn abort_plan(&mut self, plan: &Plan, run: Run, halt: Halt) {
        self.abort_waiting_moves(plan, run.clone(), halt);
        self.turn_back_moves_of(plan, &run);
    }

    pub(super) fn turn_back_moves_of(&mut self, plan: &Plan, run: &Run) {
        run.in_progress(plan).for_each(|planned| self.turn_back(planned.id));
    }

    /// Ends a plan early. Its migrations go on.
    pub(super) fn abort_waiting_moves(&mut self, plan: &Plan, mut run: Run, halt: Halt) {
        // The cluster of a failover may still run tenants that have started elsewhere, so an operator must look at it first.
        if !plan.purpose.is_failover() {
            self.lift_cordon(plan, &run);
        }
        run.moves.iter_mut().filter(|state| **state == MoveState::Waiting).for_each(|state| *state = MoveState::Skipped(Skip::PlanAborted));
        (run.state, run.ended, run.halt) = (RunState::Aborted, Some(self.time()), Some(halt));
        self.keep_run(plan, run);
    }

    /// Aborts a tenant's migration, unless the tenant is stopped already. Such a tenant runs again soonest if its migration goes on.
    pub(super) fn turn_back(&mut self, id: TenantId) {
        let Some(tenant) = self.state.tenant_by_id(id) else { return };
        if let Some((moving, record)) = migration_of(self.state, &tenant).filter(|(moving, _)| moving.stage <= Stage::PreCopy) {
            self.abort_if_safe(tenant, moving, record, AbortCause::Requested);
        }
    }

    fn expire_plans(&mut self) -> CommandResult {
        let expired = self.state.plans().filter(|(stored, run)| run.expires(stored).is_some_and(|end| end <= self.time()));
        for name in expired.map(|(stored, _)| stored.plan.name.clone()).collect::<Vec<_>>() {
            self.remove_plan(&name);
        }
        Ok(self.done())
    }

    /// Pauses all active plans after a restore: operators may have aborted them since the backup. A failover is aborted, because its
    /// confirmation may no longer hold. A plan that the leader has applied goes on: no operator would resume it, and the leader makes no
    /// other plan of its kind meanwhile.
    pub(super) fn halt_plans_after_restore(&mut self) {
        let active = self.state.plans().filter(|(_, run)| run.state.is_active()).map(|(stored, _)| stored.plan.name.clone());
        for name in active.collect::<Vec<_>>() {
            let Some((stored, mut run)) = self.find_plan(&name) else { continue };
            if stored.plan.purpose.is_failover() {
                self.abort_plan(&stored.plan, run, Halt::Restored);
            } else if self.state.level() < FeatureLevel::COMPARED_REPORTS || !run.is_automatic() {
                (run.state, run.halt) = (RunState::Paused, Some(Halt::Restored));
                self.keep_run(&stored.plan, run);
            }
        }
    }

    fn remove_plan(&mut self, name: &Name) {
        let records = &mut self.state.records;
        records.plans.remove(name);
        records.plan_runs.remove(name);
        let moving: Vec<TenantId> = records.planned_moves.iter().filter(|(_, planned)| planned.plan == *name).map(|(id, _)| *id).collect();
        for id in moving {
            records.planned_moves.remove(&id);
        }
    }

    /// A plan, and a copy of its progress.
    pub(super) fn find_plan(&self, name: &Name) -> Option<(Arc<StoredPlan>, Run)> {
        Some((self.state.records.plans.shared(name)?, self.state.plan_run(name.as_str())?.clone()))
    }

    /// Like [`Self::find_plan`], for a command that the leader has decided while the plan was in `state`.
    pub(super) fn plan_in(&self, name: &Name, state: RunState) -> Result<(Arc<StoredPlan>, Run), Rejection> {
        self.find_plan(name).filter(|(_, run)| run.state == state).ok_or(Rejection::Stale)
    }

    pub(super) fn keep_run(&mut self, plan: &Plan, run: Run) {
        self.state.records.plan_runs.insert(plan.name.clone(), run);
    }

    pub(super) fn caller(&self) -> Principal {
        self.principal.expect("set before a command is applied").clone()
    }
}

/// Checks the size and the structure of a plan.
fn check_plan(plan: &Plan) -> Result<(), Rejection> {
    if plan.moves.len() > MAX_MOVES || plan.staying.len() > MAX_STAYING {
        return Err(invalid("plan", format!("may have {MAX_MOVES} moves and {MAX_STAYING} staying tenants")));
    }
    if !plan.clusters.is_sorted_by(|one, next| one.name < next.name) || (plan.purpose.cluster().is_some() && plan.subject().is_none()) {
        return Err(invalid("plan.clusters", "must be sorted by name, and contain the plan's cluster"));
    }
    if (0..).zip(&plan.moves).any(|(index, planned)| planned.after.iter().any(|earlier| *earlier >= index)) {
        return Err(invalid("plan.moves", "a move may depend on earlier moves only"));
    }
    Ok(())
}

fn check_failover(state: &State, plan: &Plan, accepts_loss: bool) -> Result<(), Rejection> {
    let cluster = plan.subject().and_then(|subject| state.cluster_by_id(subject.id));
    let cluster = cluster.ok_or_else(|| refused(plan, "its cluster was deleted"))?;
    if !is_unreachable(cluster) {
        let name = &cluster.spec.name;
        return Err(refused(
            plan,
            format!("the agent of cluster {name} reports, so the cluster is not stopped; use `roadstead plan drain {name}`"),
        ));
    }
    accepts_loss.then(|| unlisted_loss(state, plan)).flatten().map_or(Ok(()), |halt| Err(refused(plan, halt.to_string())))
}

fn refused(plan: &Plan, problem: impl Into<String>) -> Rejection {
    in_use(Kind::Plan, plan.name.as_str(), problem)
}
