//! Queries about plans and maintenance windows, and the invariants of their records.

use super::State;
use crate::model::maintenance::MaintenanceWindow;
use crate::model::plan::{MoveState, PlanPolicy, PlannedMove, Run, RunState, StoredPlan};
use crate::model::{Name, Survive, TenantId, Timestamp};

/// Queries about plans.
impl State {
    /// The policy's settings for plans.
    #[must_use]
    pub fn plan_policy(&self) -> &PlanPolicy {
        static DEFAULT: PlanPolicy = PlanPolicy::DEFAULT;
        self.records.plan_policy.get(&()).unwrap_or(&DEFAULT)
    }

    /// The failure for which the fleet keeps room.
    #[must_use]
    pub fn survive(&self) -> Option<Survive> {
        self.plan_policy().survive
    }

    /// A plan by its name.
    #[must_use]
    pub fn plan(&self, name: &str) -> Option<&StoredPlan> {
        self.records.plans.get(name)
    }

    /// The progress of a plan.
    #[must_use]
    pub fn plan_run(&self, name: &str) -> Option<&Run> {
        self.records.plan_runs.get(name)
    }

    /// Every plan with its progress, sorted by name.
    pub fn plans(&self) -> impl Iterator<Item = (&StoredPlan, &Run)> {
        self.records.plans.values().zip(self.records.plan_runs.values())
    }

    /// The move of a plan that a tenant's migration carries out, until the soak time begins.
    #[must_use]
    pub fn planned_move(&self, id: TenantId) -> Option<&PlannedMove> {
        self.records.planned_moves.get(&id)
    }

    /// The name of the paused plan that keeps a moving tenant from being stopped.
    #[must_use]
    pub fn paused_plan_of(&self, id: TenantId) -> Option<&Name> {
        let name = &self.planned_move(id)?.plan;
        (self.plan_run(name.as_str())?.state == RunState::Paused).then_some(name)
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

/// Queries about maintenance windows.
impl State {
    /// What the leader's wall clock shows at a replicated time.
    #[must_use]
    pub fn wall_clock(&self, now: Timestamp) -> Timestamp {
        Timestamp(now.0.saturating_add_signed(self.records.clock_lag.get(&()).map_or(0, |lag| lag.0)))
    }

    /// A maintenance window by its name.
    #[must_use]
    pub fn maintenance_window(&self, name: &str) -> Option<&MaintenanceWindow> {
        self.records.maintenance_windows.get(name)
    }

    /// Every maintenance window, sorted by name.
    pub fn maintenance_windows(&self) -> impl Iterator<Item = &MaintenanceWindow> {
        self.records.maintenance_windows.values()
    }
}
