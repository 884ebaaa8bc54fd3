//! Which plan goes first, and when a plan ends.

use super::{is_unreachable, unlisted_loss};
use crate::model::plan::{Halt, Move, MoveState, Plan, Run, RunState};
use crate::model::{FeatureLevel, Millis, Name, Rejection, invalid};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// Rejects everything about plans until all replicas support it.
pub(crate) fn check_plans_supported(state: &State) -> Result<(), Rejection> {
    if state.level() < FeatureLevel::PLANS {
        return Err(invalid("spec", "not every replica supports plans and maintenance windows yet; upgrade all replicas first"));
    }
    Ok(())
}

impl State {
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
}

/// How a running plan ends by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The plan has done what it could.
    Done,
    /// The plan must not go on.
    Aborted(Halt),
}

impl Run {
    /// How a running plan ends now; `None` if it goes on. [`crate::apply`] uses this function, so its results must never change.
    #[must_use]
    pub fn ending(&self, state: &State, plan: &Plan) -> Option<Ending> {
        if let Some(subject) = plan.subject().filter(|_| plan.purpose.cordons()) {
            let Some(cluster) = state.cluster_by_id(subject.id) else { return Some(Ending::Aborted(Halt::ClusterDeleted)) };
            if plan.purpose.is_failover() && !is_unreachable(cluster) {
                return Some(Ending::Aborted(Halt::ClusterReports));
            }
            if plan.purpose.version_in_place().is_some_and(|version| !state.has_version(subject.id, version)) {
                return None;
            }
        }
        if let Some(canary) = self.failed_canary(plan) {
            return Some(Ending::Aborted(Halt::Canary(canary.clone())));
        }
        let forgets = sabotage::has(Fault::ForgetWaitingMoves) && self.busy > Millis(0) && self.busy_since.is_none();
        if self.moves.iter().any(MoveState::is_open) && !forgets {
            return None;
        }
        let unlisted = if self.accepts_loss() { unlisted_loss(state, plan) } else { None };
        Some(unlisted.map_or(Ending::Done, Ending::Aborted))
    }

    /// A canary whose move has failed, or the first canary if all of them were skipped.
    fn failed_canary<'a>(&self, plan: &'a Plan) -> Option<&'a Name> {
        let canaries = || plan.moves.iter().zip(&self.moves).filter(|(planned, _)| planned.is_canary);
        let are_all_skipped = canaries().all(|(_, state)| matches!(state, MoveState::Skipped(_)));
        canaries().find(|(_, state)| are_all_skipped || matches!(state, MoveState::Failed(_))).map(|(planned, _)| &planned.tenant)
    }
}
