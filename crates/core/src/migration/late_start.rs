//! A tenant that is hibernated or deleted reaches the stage `Soak` without a start in its target. If it is started later, the same rules
//! hold as in the stage `Activate`: the source keeps its volumes, and the tenant returns if it does not become ready.

use super::{Missing, Stage, Step, Waits};
use crate::command::FeatureLevel;
use crate::observed::TroubleKind;
use crate::state::State;
use crate::tenant::{Desired, Phase, Tenant};
use crate::time::Timestamp;

/// Whether a tenant was stopped in its soak time, should run again, and is not ready yet.
pub(crate) fn starts_late(state: &State, tenant: &Tenant) -> bool {
    let (Phase::Moving(moving), Some(record)) = (tenant.phase, state.migration_of(tenant.id)) else { return false };
    let should_run = moving.deletion.is_none() && tenant.spec.desired == Desired::Running;
    // After a restore, a tenant may serve although its agent reports a trouble instead of a phase.
    let is_restored = record.id.incarnation != state.incarnation();
    let has_way_back = record.is_planned_return(&moving) || (!moving.is_return && !record.is_stop_confirmed);
    let can_return = has_way_back && !record.is_soak_ended && !record.has_lost_copy() && !is_restored;
    moving.stage == Stage::Soak && should_run && !moving.is_running() && can_return && state.level() >= FeatureLevel::LATE_STARTS
}

/// The next step of a tenant that [`starts_late`].
pub(crate) fn after_late_start(state: &State, tenant: &Tenant, now: Timestamp) -> Option<Result<Step, Waits>> {
    if !starts_late(state, tenant) {
        return None;
    }
    let (Phase::Moving(moving), Some(record)) = (tenant.phase, state.migration_of(tenant.id)) else { return None };
    let trouble = state.facts_of(tenant.id).and_then(|facts| facts.trouble.as_ref());
    // Agents report a tenant that has waited for too long as blocked, unless it runs briefly in between.
    let is_overdue = trouble.is_some_and(|trouble| {
        trouble.kind == TroubleKind::Blocked || (trouble.kind == TroubleKind::Waits && now.since(trouble.since) > record.time_to_start())
    });
    // A drain may have reported the source as empty, so its nodes may be gone at any time.
    let is_cordoned = state.cluster_by_id(moving.source.cluster).is_some_and(|source| source.spec.is_closed());
    Some(match (is_overdue, is_cordoned) {
        (false, _) => Err(Missing::Running.into()),
        (true, true) => Err(Waits::ReturnToCordoned),
        (true, false) => Ok(Step::Return),
    })
}
