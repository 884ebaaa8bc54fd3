//! Queries of the state about plans, and the invariants of their records.

use super::{Move, MoveState, Plan, PlanPolicy, PlannedMove, Run, RunState, StoredPlan};
use crate::command::FeatureLevel;
use crate::headroom::Survive;
use crate::id::{Name, TenantId};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// Queries about plans.
impl State {
    /// The policy's settings for plans.
    #[must_use]
    pub fn plan_policy(&self) -> &PlanPolicy {
        static DEFAULT: PlanPolicy = PlanPolicy::DEFAULT;
        self.records.plan_policy.get(&()).map_or(&DEFAULT, |policy| policy)
    }

    /// The failure for which the fleet keeps room.
    #[must_use]
    pub fn survive(&self) -> Option<Survive> {
        self.plan_policy().survive
    }

    /// A plan by its name.
    #[must_use]
    pub fn plan(&self, name: &str) -> Option<&StoredPlan> {
        self.records.plans.get(name).map(|plan| &**plan)
    }

    /// The progress of a plan.
    #[must_use]
    pub fn plan_run(&self, name: &str) -> Option<&Run> {
        self.records.plan_runs.get(name).map(|run| &**run)
    }

    /// Every plan with its progress, sorted by name.
    pub fn plans(&self) -> impl Iterator<Item = (&StoredPlan, &Run)> {
        self.records.plans.values().zip(self.records.plan_runs.values()).map(|(plan, run)| (&**plan, &**run))
    }

    /// The move of a plan that a tenant's migration carries out, until the soak time begins.
    #[must_use]
    pub fn planned_move(&self, id: TenantId) -> Option<&PlannedMove> {
        self.records.planned_moves.get(&id).map(|planned| &**planned)
    }

    /// The name of the paused plan that keeps a moving tenant from being stopped.
    #[must_use]
    pub fn paused_plan_of(&self, id: TenantId) -> Option<&Name> {
        let name = &self.planned_move(id)?.plan;
        (self.plan_run(name.as_str())?.state == RunState::Paused).then_some(name)
    }

    /// The plan that a queued plan waits for, and a cluster that both use. A failover never waits, because the other plan may itself wait
    /// for the lost cluster.
    #[must_use]
    pub fn plan_before(&self, name: &str) -> Option<(&Name, &Name)> {
        let plan = &self.plan(name).filter(|stored| !stored.plan.purpose.is_failover())?.plan;
        let turn = (self.plan_run(name)?.approval.as_ref()?.revision, &plan.name);
        self.plans().filter(|(other, _)| other.plan.name != plan.name).find_map(|(other, run)| {
            // A plan that was paused before it started keeps its turn. Otherwise the same plan, made again, would pass the pause.
            let keeps_turn = run.state == RunState::Paused && run.started.is_none() && self.level() >= FeatureLevel::COMPLETE_DRAINS;
            let is_earlier = (run.state == RunState::Queued || keeps_turn) && (run.approval.as_ref()?.revision, &other.plan.name) < turn;
            let is_earlier = is_earlier || (run.state == RunState::Queued && sabotage::has(Fault::WaitForLaterPlans));
            let holds_clusters = run.holds_clusters() && !self.is_stalled(&other.plan, run);
            let goes_first = (holds_clusters || is_earlier) && !sabotage::has(Fault::OverlapPlans);
            Some((&other.plan.name, goes_first.then(|| plan.common_cluster(&other.plan))??))
        })
    }

    /// Whether all that is left of a running, optional plan are migrations that wait for silent clusters. Such a plan begins no further
    /// move, and the planner counts its migrations, so other plans may use its clusters. [`crate::apply`] uses this function, so its
    /// results must never change.
    #[must_use]
    pub fn is_stalled(&self, plan: &Plan, run: &Run) -> bool {
        let is_silent = |id| self.cluster_by_id(id).is_some_and(|cluster| cluster.silent);
        let waits_for_agent =
            |(planned, state): (&Move, &MoveState)| *state == MoveState::Moving && (is_silent(planned.source) || is_silent(planned.target));
        let mut open = plan.moves.iter().zip(&run.moves).filter(|(_, state)| state.is_open()).peekable();
        let may_stall = self.level() >= FeatureLevel::STALLED_PLANS && run.state == RunState::Running && plan.purpose.is_optional();
        may_stall && open.peek().is_some() && open.all(waits_for_agent)
    }

    /// Adds a description of each broken invariant of plans to `problems`.
    pub(crate) fn check_plans(&self, problems: &mut Vec<String>) {
        if !self.records.plans.iter().map(|(name, _)| name).eq(self.records.plan_runs.iter().map(|(name, _)| name)) {
            return problems.push("plans and their progress have different names".to_owned());
        }
        let mut moving = 0;
        for (StoredPlan { plan, .. }, run) in self.plans() {
            let has_waiting_moves = run.moves.contains(&MoveState::Waiting);
            if run.moves.len() != plan.moves.len() || (run.ended.is_some() && has_waiting_moves) {
                problems.push(format!("states of the moves of plan {}", plan.name));
            }
            for (index, (planned, _)) in (0..).zip(plan.moves.iter().zip(&run.moves)).filter(|(_, (_, state))| **state == MoveState::Moving)
            {
                moving += 1;
                let is_linked = self.planned_move(planned.id) == Some(&PlannedMove { plan: plan.name.clone(), index });
                if !is_linked || self.migration_of(planned.id).is_none() {
                    problems.push(format!("move {index} of plan {} has no migration", plan.name));
                }
            }
        }
        if moving != self.records.planned_moves.len() {
            problems.push("a migration belongs to a move that is not in progress".to_owned());
        }
    }
}
