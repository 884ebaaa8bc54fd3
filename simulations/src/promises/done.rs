//! Done means that the purpose holds now: a drain that is done has left no tenant in its cluster, and an undo no tenant with a failed
//! version, unless the operator finds each of them listed.

use std::collections::BTreeSet;

use roadstead_core::decide::forecast_drain;
use roadstead_core::model::migration::Stage;
use roadstead_core::model::plan::{Purpose, RunState};
use roadstead_core::model::rollout::{MemberStatus, RolloutState};
use roadstead_core::model::{ClusterId, Phase, Tenant};
use roadstead_core::rules::plan::remaining;
use roadstead_core::rules::rollout::left_by_undo;
use roadstead_core::state::State;

use crate::transition::Step;

/// `failed` are the versions that have failed.
pub(super) fn check(step: &Step<'_>, failed: &BTreeSet<String>) -> Result<(), String> {
    check_plans(step)?;
    check_undo(step, failed)
}

/// Whether a tenant runs in a cluster, can be woken there, or is on its way there.
fn needs(tenant: &Tenant, cluster: ClusterId) -> bool {
    match tenant.phase {
        Phase::Bound { binding, .. } => binding.cluster == cluster && !tenant.spec.is_spare(),
        Phase::Moving(moving) if moving.deletion.is_some() => false,
        Phase::Moving(moving) => {
            moving.serving().cluster == cluster || (moving.target.cluster == cluster && moving.stage != Stage::RollBack)
        }
        Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => false,
    }
}

fn check_plans(step: &Step<'_>) -> Result<(), String> {
    let state = &step.after;
    let was_running = |name: &str| step.before.plan_run(name).is_some_and(|run| run.state == RunState::Running);
    for (stored, run) in state.plans().filter(|(stored, run)| run.state == RunState::Done && was_running(stored.plan.name.as_str())) {
        let plan = &stored.plan;
        let empties = matches!(plan.purpose, Purpose::Drain { .. } | Purpose::Upgrade { in_place: false, .. });
        let Some(cluster) = plan.subject().filter(|_| empties).map(|subject| subject.id) else { continue };
        let listed: BTreeSet<_> = remaining(state, plan, run).into_iter().flatten().map(|left| left.staying.id).collect();
        if let Some(tenant) = state.tenants_of_cluster(cluster).find(|tenant| needs(tenant, cluster) && !listed.contains(&tenant.id)) {
            return Err(format!("plan {} is done, and does not list tenant {}, which is {:?}", plan.name, tenant.spec.name, tenant.phase));
        }
    }
    Ok(())
}

fn check_undo(step: &Step<'_>, failed: &BTreeSet<String>) -> Result<(), String> {
    let state = &step.after;
    let was_done = step.before.rollouts().all(|was| was.state == RolloutState::Done);
    let Some(undo) = state.rollouts().find(|is| is.is_undo && is.state == RolloutState::Done && !was_done) else { return Ok(()) };
    let left: BTreeSet<_> = left_by_undo(state, undo).iter().map(|tenant| tenant.id).collect();
    let is_listed = |tenant: &Tenant| {
        let status = state.member_of(&undo.class, tenant.id).map(|member| &member.status);
        left.contains(&tenant.id) || matches!(status, Some(MemberStatus::Skipped(_) | MemberStatus::Failed { .. }))
    };
    let is_affected = |tenant: &Tenant| {
        let is_placed = tenant.phase.binding().is_some_and(|binding| needs(tenant, binding.cluster));
        is_placed && tenant.spec.class == undo.class && failed.contains(&tenant.spec.version)
    };
    match state.tenants_after(None).find(|tenant| is_affected(tenant) && !is_listed(tenant)) {
        Some(Tenant { spec, .. }) => Err(format!("the undo is done, and does not list tenant {}, which has {}", spec.name, spec.version)),
        None => Ok(()),
    }
}

/// Checks what `roadstead drain --watch` reads: every tenant that needs the cluster is counted as work to do, or is listed as stuck.
pub(super) fn check_drains(state: &State) -> Result<(), String> {
    for (cluster, _) in state.drains() {
        let forecast = forecast_drain(state, cluster, None, |_| None);
        let counted = (forecast.movable + forecast.moving) as usize + forecast.stuck.len();
        let left: Vec<_> =
            state.tenants_of_cluster(cluster).filter(|tenant| needs(tenant, cluster)).map(|it| (it.spec.name, it.phase)).collect();
        if counted < left.len() {
            return Err(format!("the drain of cluster {} accounts for {counted} tenants, but these are left: {left:?}", cluster.0));
        }
    }
    Ok(())
}
