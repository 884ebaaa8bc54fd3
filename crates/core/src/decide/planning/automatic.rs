//! Plans that the leader makes without an operator, such as the plans of the automatic rebalancer.
//!
//! Computing a plan takes up to a second, so the caller runs [`Automatic::next`] on a frozen state, outside of the replica's thread.
//!
//! A silent cluster neither causes nor blocks these plans. The planner leaves the cluster out, and does not make up for its room. A plan
//! that is under way skips its waiting moves, and does not keep the next plan from starting (see [`State::is_stalled`]).

use std::collections::BTreeMap;

use super::home::home_wish;
use super::{ClassObstacle, Order, Wish, make_at};
use crate::model::plan::{Plan, PlanRequest, Purpose, RebalancerMode, RunState};
use crate::model::{FeatureLevel, Timestamp, leader_principal};
use crate::state::State;

/// When this leader last computed each kind of plan. Not replicated: a new leader goes by the stored plans.
#[derive(Clone, Debug)]
pub struct Automatic {
    computed: BTreeMap<&'static str, Timestamp>,
    obstacle: ClassObstacle,
}

impl Default for Automatic {
    /// For a fleet whose classes allow all moves.
    fn default() -> Self {
        Self::new(|_, _| None)
    }
}

impl Automatic {
    /// The state of a leader that has not computed any plan yet.
    #[must_use]
    pub fn new(obstacle: ClassObstacle) -> Self {
        Self { computed: BTreeMap::new(), obstacle }
    }

    /// The request to store the next automatic plan; `None` if no plan is due, or no tenant would move.
    pub fn next(&mut self, state: &State, now: Timestamp) -> Option<PlanRequest> {
        if state.level() < FeatureLevel::PLANS || state.fenced_count() > 0 {
            return None;
        }
        let wish = wishes(state, now).into_iter().find(|wish| self.is_due(state, wish, now))?;
        self.computed.insert(wish.order.purpose.kind(), now);
        let revision = state.revision();
        let plan = make_at(state, &wish.order, revision.index ^ (u64::from(revision.incarnation.0) << 48), now, self.obstacle).ok()?;
        let is_new = !plan.moves.is_empty() && (wish.apply || !is_proposed(state, &plan));
        is_new.then(|| PlanRequest::Store { plan: Box::new(plan), apply: wish.apply })
    }

    fn is_due(&self, state: &State, wish: &Wish, now: Timestamp) -> bool {
        let kind = wish.order.purpose.kind();
        let of_kind = || state.plans().filter(|(stored, _)| stored.plan.purpose.kind() == kind);
        // The pause begins when a plan ends, so that an aborted plan is not repeated at once.
        let stored = of_kind().map(|(stored, run)| run.ended.unwrap_or(stored.created_at));
        let last = stored.chain(self.computed.get(kind).copied()).max();
        let is_busy = of_kind().any(|(stored, run)| run.state.is_active() && !state.is_stalled(&stored.plan, run));
        !is_busy && last.is_none_or(|last| now.since(last) >= wish.every)
    }
}

/// All plans that the leader should make, most urgent first.
fn wishes(state: &State, now: Timestamp) -> Vec<Wish> {
    [home_wish(state, now), rebalance_wish(state)].into_iter().flatten().collect()
}

fn rebalance_wish(state: &State) -> Option<Wish> {
    let rebalancer = state.plan_policy().rebalancer;
    let apply = match rebalancer.mode {
        RebalancerMode::Off => return None,
        RebalancerMode::Propose => false,
        RebalancerMode::Apply => true,
    };
    Some(Wish { order: Order::new(Purpose::Rebalance), every: rebalancer.every, apply })
}

/// Whether the leader has proposed the same moves already.
fn is_proposed(state: &State, plan: &Plan) -> bool {
    let routes = |plan: &Plan| plan.moves.iter().map(|planned| (planned.id, planned.source, planned.target)).collect::<Vec<_>>();
    let mut proposed = state.plans().filter(|(stored, run)| run.state == RunState::Proposed && stored.author == leader_principal());
    proposed.any(|(stored, _)| routes(&stored.plan) == routes(plan))
}
