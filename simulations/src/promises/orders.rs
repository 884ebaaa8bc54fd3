//! An operator's order outranks automatic work from the moment that it is accepted, and turning something off stops its waiting work.

use std::collections::BTreeMap;

use roadstead_core::model::group::{GroupCommand, GroupMove};
use roadstead_core::model::migration::Stage;
use roadstead_core::model::plan::{PlanCommand, Purpose, RebalancerMode, Run, RunState};
use roadstead_core::model::{ClusterId, Command, Name, Phase, Tenant, leader_principal};
use roadstead_core::state::State;

use crate::transition::Step;

/// What the check keeps between commands.
#[derive(Debug, Default)]
pub(super) struct Orders {
    /// Active plans that empty a cluster, unless an operator has opened the cluster since.
    emptying: BTreeMap<Name, ClusterId>,
}

impl Orders {
    pub(super) fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        self.check_arrivals(step)?;
        self.follow_plans(step);
        match &step.envelope.command {
            Command::Plan(PlanCommand::BeginMove { name, .. })
            | Command::Group(GroupCommand::V1(GroupMove::BeginPlanned { plan: name, .. })) => check_planned_move(&step.before, name),
            Command::MoveTenant { .. } | Command::Group(_) if is_leader(step) => check_still_wanted(step),
            _ => Ok(()),
        }
    }

    fn follow_plans(&mut self, step: &Step<'_>) {
        let is_active = |state: &State, name: &Name| state.plan_run(name.as_str()).is_some_and(|run| run.state.is_active());
        for (stored, _) in step.after.plans() {
            let plan = &stored.plan;
            let is_accepted = is_active(&step.after, &plan.name) && !is_active(&step.before, &plan.name);
            if is_accepted && matches!(plan.purpose, Purpose::Drain { .. } | Purpose::Upgrade { .. }) {
                self.emptying.extend(plan.subject().map(|subject| (plan.name.clone(), subject.id)));
            }
        }
        let opened = match &step.envelope.command {
            Command::CordonCluster { name, cordoned: false } => step.after.cluster(name.as_str()),
            Command::PutCluster { spec, .. } if !spec.cordoned => step.after.cluster(spec.name.as_str()),
            _ => None,
        };
        self.emptying.retain(|name, cluster| is_active(&step.after, name) && opened.is_none_or(|opened| opened.id != *cluster));
    }

    /// Checks that no tenant is placed in, or begins to move to, a cluster that an operator wants to empty.
    fn check_arrivals(&self, step: &Step<'_>) -> Result<(), String> {
        // After a restore, tenants are bound to the clusters that report them.
        for (was, is) in step.changed_tenants().filter(|_| step.before.fenced_count() == 0) {
            let Some(cluster) = entered_cluster(was.as_ref(), &is) else { continue };
            if let Some((plan, _)) = self.emptying.iter().find(|(_, emptied)| **emptied == cluster) {
                return Err(format!("tenant {} enters the cluster that plan {plan} was accepted to empty", is.spec.name));
            }
            if step.before.drain_of(cluster).is_some() {
                return Err(format!("tenant {} enters a cluster that is being drained", is.spec.name));
            }
        }
        Ok(())
    }
}

/// The cluster that the service has chosen for a tenant, by a placement or a new move. A return goes to the cluster that has the data.
fn entered_cluster(was: Option<&Tenant>, is: &Tenant) -> Option<ClusterId> {
    match (was.map(|was| was.phase), is.phase) {
        (None | Some(Phase::Pending { .. }), Phase::Bound { binding, .. }) => Some(binding.cluster),
        (Some(Phase::Bound { .. }), Phase::Moving(moving)) if moving.stage == Stage::Reserve => Some(moving.target.cluster),
        (Some(Phase::Moving(was)), Phase::Moving(is)) if is.stage == Stage::Reserve && was.stage != is.stage => Some(is.target.cluster),
        _ => None,
    }
}

fn is_leader(step: &Step<'_>) -> bool {
    step.envelope.principal == leader_principal()
}

fn is_automatic(run: &Run) -> bool {
    run.approval.as_ref().is_some_and(|approval| approval.by == leader_principal())
}

/// Checks that the leader begins only moves that wait in the queue, or that a drain needs.
fn check_still_wanted(step: &Step<'_>) -> Result<(), String> {
    let state = &step.before;
    let begun: Vec<Tenant> =
        step.changed_tenants().filter(|(was, is)| entered_cluster(was.as_ref(), is).is_some()).filter_map(|(was, _)| was).collect();
    let is_wanted = |tenant: &Tenant| {
        let drain = tenant.phase.binding().and_then(|source| state.drain_of(source.cluster));
        state.queued_move(tenant.id).is_some() || drain.is_some_and(|drain| !drain.is_stopped)
    };
    match begun.first().filter(|_| !begun.iter().any(is_wanted)) {
        Some(tenant) => Err(format!("tenant {} begins to move although its move was aborted, or its drain was stopped", tenant.spec.name)),
        None => Ok(()),
    }
}

/// Checks a plan that begins a move.
fn check_planned_move(state: &State, name: &Name) -> Result<(), String> {
    let plan = state.plan(name.as_str()).filter(|_| state.plan_run(name.as_str()).is_some_and(is_automatic));
    let Some(plan) = plan.map(|stored| &stored.plan) else { return Ok(()) };
    if plan.purpose == Purpose::Rebalance && state.plan_policy().rebalancer.mode != RebalancerMode::Apply {
        return Err(format!("plan {name} begins a move although the rebalancer was turned off"));
    }
    let waits_for_it = |other: &Name| state.plan_before(other.as_str()).is_some_and(|(before, _)| before == name);
    let mut ordered = state.plans().filter(|(_, run)| run.state == RunState::Queued && !is_automatic(run));
    match ordered.find(|(other, _)| waits_for_it(&other.plan.name)) {
        Some((other, _)) => {
            Err(format!("the automatic plan {name} begins a move while the operator's plan {} waits for it", other.plan.name))
        }
        None => Ok(()),
    }
}
