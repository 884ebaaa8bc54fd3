//! The tenants that a plan leaves in the cluster or shard that it should empty.
//!
//! A plan never changes, but tenants arrive, return and leave after it was made. So this list is computed from the present state.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::migration::Stage;
use crate::model::plan::{MAX_TEXT_BYTES, MoveState, Plan, Purpose, Run, RunState, Staying};
use crate::model::{Binding, EventKind, Name, Phase, Tenant, TroubleKind, one_line};
use crate::rules::migration::volume_bytes;
use crate::rules::rollout::{is_troubled, reports_readiness};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// A tenant that is in the emptied cluster or shard, or on its way there, and that the plan will not move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remaining {
    /// The tenant, and why it stays.
    pub staying: Staying,
    /// Whether the plan listed the tenant as staying when it was made.
    pub is_foreseen: bool,
    /// Whether the tenant is deleted, so that only its volumes are left.
    pub is_deleted: bool,
}

/// The tenants that a plan leaves; `None` if the plan empties nothing, or was aborted.
#[must_use]
pub fn remaining(state: &State, plan: &Plan, run: &Run) -> Option<Vec<Remaining>> {
    let subject = plan.subject().filter(|_| plan.purpose.empties() && run.state != RunState::Aborted)?;
    let moves: BTreeMap<_, _> = plan.moves.iter().map(|planned| planned.id).zip(&run.moves).collect();
    let listed: BTreeMap<_, _> = plan.staying.iter().map(|staying| (staying.id, staying)).collect();
    let examine = |tenant: Tenant| {
        let (presence, outcome) = (presence(state, plan, &tenant)?, moves.get(&tenant.id).copied());
        if let Some(listed) = listed.get(&tenant.id).filter(|_| presence == Presence::Deleted || !was_undeleted(state, plan, &tenant)) {
            return Some(Remaining { staying: Staying::clone(listed), is_foreseen: true, is_deleted: presence == Presence::Deleted });
        }
        let why = match (presence, outcome) {
            (Presence::Deleted, _) | (_, Some(MoveState::Waiting | MoveState::Moving)) => return None,
            (Presence::Leaves, _) if run.state != RunState::Done => return None,
            (Presence::Leaves, _) => "another request moves it, and it has not left yet".to_owned(),
            (Presence::Arrives, _) => "it is moving into the cluster".to_owned(),
            (Presence::Stays, Some(MoveState::Skipped(skip))) => format!("its move was skipped: {skip}"),
            (Presence::Stays, Some(MoveState::Failed(setback))) => setback.to_string(),
            (Presence::Stays, Some(MoveState::Done)) => "it has returned after its move".to_owned(),
            (Presence::Stays, None) if sabotage::has(Fault::HideLateTenants) => return None,
            (Presence::Stays, None) => "it has arrived or come back since the plan was made".to_owned(),
        };
        let (why, bytes) = (one_line(&why, MAX_TEXT_BYTES), volume_bytes(state, &tenant));
        Some(Remaining { staying: Staying { id: tenant.id, tenant: tenant.spec.name, why, bytes }, is_foreseen: false, is_deleted: false })
    };
    Some(state.tenants_of_cluster(subject.id).filter_map(examine).collect())
}

/// The tenants of a finished failover that do not run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeftByFailover {
    /// Tenants that are still in the lost cluster, wait for a place, or cannot start in their new cluster.
    pub down: u32,
    /// The tenants in `down` that have a new cluster, and cannot start there.
    pub failed: u32,
    /// Tenants that are not ready in their new cluster, and have not failed yet.
    pub starting: u32,
}

/// What a finished failover has left; `None` for any other plan.
#[must_use]
pub fn left_by_failover(state: &State, plan: &Plan, run: &Run) -> Option<LeftByFailover> {
    let lost = plan.subject().filter(|_| plan.purpose.is_failover() && run.state == RunState::Done)?.id;
    let mut ids: BTreeSet<_> = plan.moves.iter().map(|planned| planned.id).chain(plan.staying.iter().map(|stays| stays.id)).collect();
    // Tenants may have arrived since the plan was made.
    if state.cluster_by_id(lost).is_some_and(|cluster| cluster.silent) {
        ids.extend(state.tenants_of_cluster(lost).filter(|it| it.is_served_by(lost) && !it.spec.is_spare()).map(|it| it.id));
    }
    let mut left = LeftByFailover::default();
    for tenant in ids.into_iter().filter_map(|id| state.tenant_by_id(id)).filter(|tenant| !tenant.phase.is_deleted()) {
        let cluster = tenant.phase.binding().filter(|at| at.cluster != lost).and_then(|at| state.cluster_by_id(at.cluster));
        let trouble = state.trouble_of(tenant.id);
        let is_unready = matches!(tenant.phase, Phase::Bound { running, .. } if !running || is_troubled(trouble));
        let should_start = is_unready && reports_readiness(state, &tenant);
        let has_failed = trouble.is_some_and(|trouble| !matches!(trouble.kind, TroubleKind::Waits | TroubleKind::Warning));
        if cluster.is_none_or(|cluster| should_start && (has_failed || cluster.silent)) {
            left.down += 1;
            left.failed += u32::from(cluster.is_some());
        } else if should_start {
            left.starting += 1;
        }
    }
    Some(left)
}

/// A tenant that another request is moving out of the plan's cluster or shard. A plan whose own moves have ended waits for such tenants,
/// unless their migrations wait for an operator or for a silent cluster.
#[must_use]
pub fn awaited_departure(state: &State, plan: &Plan, run: &Run) -> Option<Name> {
    let subject = plan.subject().filter(|_| plan.purpose.empties() && !run.moves.iter().any(MoveState::is_open))?;
    let departs = |tenant: &Tenant| {
        let (Phase::Moving(moving), Some(migration)) = (tenant.phase, state.migration_of(tenant.id)) else { return false };
        let is_silent =
            [moving.source, moving.target].iter().any(|at| state.cluster_by_id(at.cluster).is_none_or(|cluster| cluster.silent));
        let is_held = migration.is_paused || (migration.options.hold && !migration.is_switch_requested);
        is_emptied(plan, moving.source) && moving.stage.is_counted() && !is_silent && !is_held
    };
    state.tenants_of_cluster(subject.id).find(departs).map(|tenant| tenant.spec.name)
}

/// How a tenant is in the emptied cluster or shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    Stays,
    Arrives,
    Leaves,
    Deleted,
}

/// `None` if the tenant is elsewhere, and at most a copy of its volumes is here.
fn presence(state: &State, plan: &Plan, tenant: &Tenant) -> Option<Presence> {
    let presence = match tenant.phase {
        _ if tenant.spec.is_spare() => Presence::Deleted,
        Phase::Moving(moving) if moving.deletion.is_some() => Presence::Deleted,
        Phase::Moving(moving) if moving.stage < Stage::Activate && is_emptied(plan, moving.target) => return Some(Presence::Arrives),
        Phase::Moving(moving) if moving.stage < Stage::Activate => Presence::Leaves,
        Phase::Moving(_) | Phase::Bound { .. } if state.queued_move(tenant.id).is_some() => Presence::Leaves,
        Phase::Moving(_) | Phase::Bound { .. } | Phase::Pending { .. } => Presence::Stays,
        Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => Presence::Deleted,
    };
    is_emptied(plan, tenant.phase.binding()?).then_some(presence)
}

fn is_emptied(plan: &Plan, at: Binding) -> bool {
    let is_other_shard = matches!(plan.purpose, Purpose::Evacuate { shard, .. } if shard != at.shard);
    plan.subject().is_some_and(|subject| subject.id == at.cluster) && !is_other_shard
}

fn was_undeleted(state: &State, plan: &Plan, tenant: &Tenant) -> bool {
    state.events_of(tenant.id).0.iter().any(|event| event.revision > plan.revision && event.kind == EventKind::Undeleted)
}
