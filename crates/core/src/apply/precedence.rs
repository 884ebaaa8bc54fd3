//! An operator's order ends the automatic work that is in its way, in the log entry that accepts the order. Requires
//! [`FeatureLevel::COMPLETE_DRAINS`].
//!
//! No migration is rolled back during the wait after a restore: the tenant may have been switched since the backup, and a roll-back would
//! delete its latest data.

use super::applier::Applier;
use crate::model::plan::{Halt, MoveState, Plan, Purpose, RebalancerMode, Run, RunState};
use crate::model::{ClusterId, EventKind, FeatureLevel, Name, Rejection, TenantId, leader_principal};
use crate::sabotage::{self, Fault};
use crate::state::State;

impl Applier<'_> {
    /// Lets a plan that an operator has just applied take effect, even if the plan must wait for another plan.
    pub(super) fn take_precedence(&mut self, plan: &Plan, run: &mut Run) {
        if self.state.level() < FeatureLevel::COMPLETE_DRAINS || run.is_automatic() || plan.purpose.is_failover() {
            return;
        }
        self.end_automatic_plans_for(plan);
        self.set_cordon(plan, run);
        if let Some(subject) = plan.subject().filter(|_| plan.purpose.cordons() && plan.purpose.empties()) {
            self.cancel_queued_moves_to(subject.id);
        }
    }

    /// Ends the automatic plans that an operator's plan would wait for.
    pub(super) fn end_automatic_plans_for(&mut self, plan: &Plan) {
        self.end_automatic_plans(|other| plan.common_cluster(other).cloned().map(Halt::Outranked));
    }

    /// Ends the automatic plans that use a cluster whose drain begins, stops or continues, and the moves that would enter the cluster.
    pub(super) fn clear_way_for_drain(&mut self, cluster: ClusterId) {
        self.end_automatic_plans(|plan| plan.cluster(cluster).map(|outlook| Halt::Outranked(outlook.name.clone())));
        self.turn_back_automatic_moves_to(cluster);
        self.cancel_queued_moves_to(cluster);
    }

    /// Ends the automatic plans that the policy no longer allows.
    pub(super) fn end_turned_off_plans(&mut self) {
        let state = self.state.clone();
        self.end_automatic_plans(|plan| is_turned_off(&state, &plan.purpose).then_some(Halt::TurnedOff));
    }

    /// Ends the way home from the clusters of a pool.
    pub(super) fn end_way_home_from(&mut self, pool: &Name) {
        let rented: Vec<Name> = self.state.orders_of(pool).map(|order| order.name.clone()).collect();
        let leaves_pool = |plan: &Plan| plan.clusters.iter().any(|cluster| rented.contains(&cluster.name));
        self.end_automatic_plans(|plan| (matches!(plan.purpose, Purpose::Home(_)) && leaves_pool(plan)).then_some(Halt::TurnedOff));
    }

    /// Aborts the automatic plans for which `why` returns a reason. A plan that was outranked earlier may still have migrations.
    fn end_automatic_plans(&mut self, why: impl Fn(&Plan) -> Option<Halt>) {
        if self.state.level() < FeatureLevel::COMPLETE_DRAINS {
            return;
        }
        let active =
            self.state.plans().filter(|(_, run)| run.is_automatic() && (run.state.is_active() || run.moves.contains(&MoveState::Moving)));
        let ended: Vec<(Name, Halt)> = active.filter_map(|(stored, _)| Some((stored.plan.name.clone(), why(&stored.plan)?))).collect();
        for (name, halt) in ended {
            let Some((stored, run)) = self.find_plan(&name) else { continue };
            // The operator's plan counts the migrations in progress as done, so they go on. A pause must not end in a stop of tenants.
            let turns_back = halt == Halt::TurnedOff || run.state == RunState::Paused;
            if run.state.is_active() {
                self.abort_waiting_moves(&stored.plan, run.clone(), halt);
            }
            if turns_back && self.state.fenced_count() == 0 {
                self.turn_back_moves_of(&stored.plan, &run);
            }
        }
    }

    /// Aborts the migrations of automatic plans into a cluster, unless their tenants are stopped already.
    pub(super) fn turn_back_automatic_moves_to(&mut self, cluster: ClusterId) {
        if self.state.level() < FeatureLevel::COMPLETE_DRAINS || self.state.fenced_count() > 0 {
            return;
        }
        let automatic = self.state.plans().filter(|(_, run)| run.is_automatic());
        let arriving = automatic.flat_map(|(stored, run)| run.in_progress(&stored.plan)).filter(|planned| planned.target == cluster);
        for id in arriving.map(|planned| planned.id).collect::<Vec<_>>() {
            self.turn_back(id);
        }
    }

    /// Takes the moves into a cluster out of the queue. They would wait until the cluster takes tenants again.
    fn cancel_queued_moves_to(&mut self, cluster: ClusterId) {
        if self.state.level() < FeatureLevel::COMPLETE_DRAINS || self.state.fenced_count() > 0 {
            return;
        }
        let arriving = self.state.queued_moves().filter(|(_, queued)| queued.to == Some(cluster));
        for id in arriving.map(|(id, _)| id).collect::<Vec<_>>() {
            self.cancel_queued_move(id);
        }
    }

    /// Rejects the leader's command to begin a move, alone or in a group, if an operator has aborted the queued move or stopped the drain
    /// since the leader decided.
    pub(super) fn check_still_wanted(&self, mut tenants: impl Iterator<Item = TenantId>, target: ClusterId) -> Result<(), Rejection> {
        let is_drained = |id| {
            let source = self.state.tenant_by_id(id).and_then(|tenant| tenant.phase.binding());
            source.and_then(|source| self.state.drain_of(source.cluster)).is_some_and(|drain| !drain.is_stopped)
        };
        let is_wanted = |id| self.state.queued_move(id).map_or_else(|| is_drained(id), |queued| queued.to.is_none_or(|to| to == target));
        let is_checked = self.state.level() >= FeatureLevel::OVERTAKEN_MOVES && self.principal == Some(&leader_principal());
        if is_checked && !tenants.any(is_wanted) { Err(Rejection::Stale) } else { Ok(()) }
    }

    /// Takes a tenant's move out of the queue, if it is there.
    pub(super) fn cancel_queued_move(&mut self, id: TenantId) {
        if let Some(tenant) = self.state.queued_move(id).and_then(|_| self.state.tenant_by_id(id)) {
            self.state.remove_queued_move(id);
            self.keep_tenant(tenant, Some(EventKind::MoveCancelled));
        }
    }
}

/// Whether the policy forbids the leader to apply plans of this kind.
pub(super) fn is_turned_off(state: &State, purpose: &Purpose) -> bool {
    let policy = state.plan_policy();
    let is_off = policy.budget.moves == Some(0) || (*purpose == Purpose::Rebalance && policy.rebalancer.mode != RebalancerMode::Apply);
    is_off && state.level() >= FeatureLevel::COMPLETE_DRAINS && !sabotage::has(Fault::KeepRebalancing)
}
