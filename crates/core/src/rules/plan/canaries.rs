//! What the canaries of a plan prove at present. A finished move is no proof by itself: its tenant may be hibernated, or may have failed since.

use std::collections::BTreeMap;

use crate::model::migration::Stage;
use crate::model::plan::{MoveState, Plan, PlannedMove, Run, Setback};
use crate::model::{ClusterId, FeatureLevel, Millis, Name, Phase, Tenant, TenantId, Timestamp, TroubleKind};
use crate::rules::migration::has_stopped_companion;
use crate::state::State;

/// How long a canary runs before another tenant is stopped. A tenant that crashes soon after each start has a lasting trouble by then.
const TRIAL: Millis = Millis::from_secs(60);

/// Whether the tenants that follow the canaries may move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// A moved tenant runs in its target, or the plan has no canaries.
    Given,
    /// No moved tenant runs in its target. One running tenant at a time may try.
    Missing,
    /// A canary is not ready in its target and may become ready again, or has only just started.
    Awaited(Name),
    /// A canary has failed in its target, or has returned from it.
    Refuted(Name),
}

/// What the canaries prove for a tenant whose migration is about to stop it. They may have failed since its copy began.
pub(crate) fn proof_before_stop(state: &State, id: TenantId, now: Timestamp) -> Option<Proof> {
    let PlannedMove { plan, index } = state.planned_move(id).filter(|_| state.level() >= FeatureLevel::LATE_STARTS)?;
    let (stored, run) = state.plan(plan.as_str()).zip(state.plan_run(plan.as_str()))?;
    let is_exempt = stored.plan.moves.get(*index as usize)?.is_canary || state.migration_of(id)?.is_switch_requested;
    (!is_exempt).then(|| match proof(state, &stored.plan, run) {
        Proof::Given => on_trial(state, &stored.plan, now).map_or(Proof::Given, Proof::Awaited),
        Proof::Missing => stopped_before(state, &stored.plan, id).map_or(Proof::Missing, Proof::Awaited),
        other => other,
    })
}

/// Another running tenant of a plan that its move has stopped, and that is not ready in its target yet. Members of a group stop together.
fn stopped_before(state: &State, plan: &Plan, id: TenantId) -> Option<Name> {
    let is_running = |tenant: &Tenant| state.is_awake(tenant) && !tenant.phase.is_deleted();
    state.tenant_by_id(id).filter(|tenant| is_running(tenant) && !has_stopped_companion(state, id))?;
    let is_stopped = |it: &Tenant| matches!(it.phase, Phase::Moving(moving) if (Stage::Quiesce..=Stage::Activate).contains(&moving.stage));
    let mut others = plan.moves.iter().filter_map(|planned| state.tenant_by_id(planned.id)).filter(|it| is_running(it) && is_stopped(it));
    others.find(|other| other.id != id).map(|other| other.spec.name)
}

/// A canary that runs in its target, but for less than [`TRIAL`] and less than its soak time.
fn on_trial(state: &State, plan: &Plan, now: Timestamp) -> Option<Name> {
    let mut canaries = plan.moves.iter().filter(|planned| planned.is_canary);
    let young = canaries.find(|planned| {
        let is_running = |phase| matches!(phase, Phase::Moving(it) if it.stage == Stage::Soak && it.is_running());
        state.tenant_by_id(planned.id).is_some_and(|tenant| is_running(tenant.phase))
            && state.migration_of(planned.id).is_some_and(|it| now.since(it.stage_since) < TRIAL.min(it.soak()))
    });
    young.map(|planned| planned.tenant.clone())
}

/// Why a tenant does not follow a refuted canary, as a message for people.
pub(crate) fn refutation(canary: &Name) -> String {
    format!("tenant {canary} moved before it, and has failed in its target or has returned")
}

pub(crate) fn proof(state: &State, plan: &Plan, run: &Run) -> Proof {
    if !plan.moves.iter().any(|planned| planned.is_canary) {
        return Proof::Given;
    }
    let (mut is_given, mut awaited, mut returned) = (false, None, None);
    for (planned, outcome) in plan.moves.iter().zip(&run.moves) {
        if *outcome == MoveState::Failed(Setback::Returned) {
            returned = Some(planned.tenant.clone());
        }
        if *outcome != MoveState::Done || (is_given && !planned.is_canary) {
            continue;
        }
        let Some(tenant) = state.tenant_by_id(planned.id).filter(|tenant| !tenant.phase.is_deleted()) else { continue };
        let (cluster, is_running) = match tenant.phase {
            Phase::Moving(moving) if moving.is_return => (moving.target.cluster, false),
            Phase::Moving(moving) => (moving.serving().cluster, moving.is_running()),
            Phase::Bound { binding, running } => (binding.cluster, running),
            Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => continue,
        };
        if planned.is_canary && cluster == planned.source {
            return Proof::Refuted(planned.tenant.clone());
        }
        if cluster != planned.target || !state.is_awake(&tenant) {
            continue;
        }
        match state.trouble_of(tenant.id).map(|trouble| trouble.kind) {
            None | Some(TroubleKind::Warning | TroubleKind::HeldBack) => is_given |= is_running,
            Some(_) if !planned.is_canary => {}
            Some(TroubleKind::Waits) => awaited = Some(planned.tenant.clone()),
            Some(TroubleKind::Blocked | TroubleKind::VolumeLost | TroubleKind::VolumeDeleting | TroubleKind::SecretLost) => {
                return Proof::Refuted(planned.tenant.clone());
            }
        }
    }
    match awaited {
        Some(canary) => Proof::Awaited(canary),
        None if is_given => Proof::Given,
        None => returned.map_or(Proof::Missing, Proof::Refuted),
    }
}

/// For each target and class, a running tenant of a plan that is about to show whether the class starts there. Waiting moves count only in
/// the present `wave`, and only if they depend on no other move, so that no two moves wait for each other.
pub(crate) fn trials(state: &State, plan: &Plan, run: &Run, wave: u32) -> BTreeMap<(ClusterId, Name), Name> {
    let trying = plan.moves.iter().zip(&run.moves).filter_map(|(planned, outcome)| {
        let tenant = state.tenant_by_id(planned.id).filter(|tenant| state.is_awake(tenant))?;
        let is_trying = match outcome {
            MoveState::Waiting => planned.wave == wave && planned.after.is_empty(),
            MoveState::Moving => true,
            // The failure is recorded when the tenant runs in its source again.
            MoveState::Failed(Setback::Returned) => {
                matches!(tenant.phase, Phase::Moving(it) if it.is_return && it.stage <= Stage::Activate)
            }
            MoveState::Done | MoveState::Skipped(_) | MoveState::Failed(_) => false,
        };
        is_trying.then_some(((planned.target, tenant.spec.class), tenant.spec.name))
    });
    trying.collect()
}
