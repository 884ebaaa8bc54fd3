//! Finds the waiting moves of a plan whose maintenance windows are no longer open together.

use std::collections::BTreeMap;

use crate::ledger::Refusal;
use crate::model::plan::{MoveState, Plan, Run, RunState};
use crate::model::{ClusterId, Kind, Name, Rejection, Tenant, TenantId, Timestamp};
use crate::rules::group::{Trial, groups_of, may_have_companions};
use crate::rules::maintenance::{Closed, Schedule};
use crate::state::State;

/// Refuses to apply a plan with a move that would wait forever.
pub(crate) fn check_applicable(state: &State, name: &Name, now: Timestamp) -> Result<(), Rejection> {
    let proposed = state.plan(name.as_str()).zip(state.plan_run(name.as_str())).filter(|(_, run)| run.state == RunState::Proposed);
    let Some((tenant, closed)) = proposed.and_then(|(stored, run)| conflicts(state, &stored.plan, run, now).into_iter().next()) else {
        return Ok(());
    };
    let problem = format!("tenant {tenant} cannot move, because {closed}, or make a new plan");
    Err(Rejection::InUse { kind: Kind::Plan, name: name.to_string(), problem })
}

/// The number of moves in running plans that cannot begin, because their windows are never open together.
#[must_use]
pub fn conflicting_planned_moves(state: &State, now: Timestamp) -> usize {
    let running = state.plans().filter(|(_, run)| run.state == RunState::Running);
    running.map(|(stored, run)| conflicts(state, &stored.plan, run, now).len()).sum()
}

fn conflicts<'a>(state: &State, plan: &'a Plan, run: &Run, now: Timestamp) -> Vec<(&'a Name, Closed)> {
    if plan.purpose.is_failover() || state.maintenance_windows().next().is_none() {
        return Vec::new();
    }
    let mut of_groups = group_conflicts(state, plan, run, now);
    let waiting = plan.moves.iter().zip(&run.moves).filter(|(_, progress)| **progress == MoveState::Waiting);
    let found = waiting.filter_map(|(planned, _)| {
        let own = Schedule::of(state, Some(&state.tenant_by_id(planned.id)?), &[planned.source, planned.target]).conflict(now);
        Some((&planned.tenant, own.or_else(|| of_groups.remove(&planned.id))?))
    });
    found.collect()
}

/// The tenants of waiting moves that can move only in a group, and whose group has windows that are never open together.
pub(crate) fn group_conflicts(state: &State, plan: &Plan, run: &Run, now: Timestamp) -> BTreeMap<TenantId, Closed> {
    let (mut found, mut parallel) = (BTreeMap::new(), BTreeMap::<_, Vec<Tenant>>::new());
    if state.maintenance_windows().next().is_none() {
        return found;
    }
    for (planned, _) in plan.moves.iter().zip(&run.moves).filter(|(_, progress)| **progress == MoveState::Waiting) {
        let tenant = state.tenant_by_id(planned.id).filter(|tenant| may_have_companions(state, &tenant.spec));
        parallel.entry((planned.source, planned.target, planned.wave)).or_default().extend(tenant);
    }
    for ((source, target, _), tenants) in &parallel {
        let conflict = |group: &[Tenant]| Schedule::of_group(state, group, &[*source, *target]).conflict(now);
        // Usually all windows overlap, and then the search for groups is not needed.
        if conflict(tenants).is_none() {
            continue;
        }
        for tenant in tenants {
            if !found.contains_key(&tenant.id)
                && let Some(group) = groups_of(tenant, tenants.iter()).first()
                && let Some(closed) = conflict(group)
                && group.iter().all(|member| needs_companions(state, member, *target))
            {
                found.extend(group.iter().map(|member| (member.id, closed.clone())));
            }
        }
    }
    found
}

/// Whether a `Together` term keeps a tenant from moving to a cluster alone.
fn needs_companions(state: &State, tenant: &Tenant, target: ClusterId) -> bool {
    let trial = Trial::new(state, state.ledger().clone(), state, std::slice::from_ref(tenant));
    matches!(trial.fit(target), Err((_, Refusal::Constraint { which: "together", .. })))
}
