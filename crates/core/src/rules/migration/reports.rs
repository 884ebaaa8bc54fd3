//! Checks the reports of movers, and finds out what is new in them.

use crate::model::migration::{
    CopyReport, GateState, MAX_ADDRESS_BYTES, MAX_OBSTACLES, Migration, MoverState, Moving, ObservedMover, ObservedProgress, Side, Stage,
};
use crate::model::shared_storage::{VolumePlan, Way};
use crate::model::{Cluster, ClusterId, MAX_WHY_BYTES, Phase, Rejection, Tenant, TenantId, check_bytes, invalid};
use crate::rules::shared_storage::{volume_plan, way_of_migration};
use crate::state::State;

/// The phase and the record of a tenant that moves.
pub(crate) fn migration_of(state: &State, tenant: &Tenant) -> Option<(Moving, Migration)> {
    let Phase::Moving(moving) = tenant.phase else { return None };
    let record = state.migration_of(tenant.id).expect("a moving tenant has a migration");
    Some((moving, record.clone()))
}

/// The reporting cluster's side, and the migration's record before the report; `None` if the report does not change the record.
pub(crate) fn record_after(state: &State, cluster: &Cluster, seen: &ObservedMover) -> Option<(Side, Migration)> {
    let tenant = state.tenant_by_id(seen.id)?;
    let (moving, record) = migration_of(state, &tenant)?;
    let side = moving.side_of(cluster.id)?;
    let is_news = moving.binding(side).epoch == seen.epoch && *record.mover(side) != seen.state;
    is_news.then_some((side, record))
}

/// Whether a report changes the stored progress of a tenant that moves out of the reporting cluster.
pub(crate) fn is_new_progress(state: &State, cluster: ClusterId, seen: &ObservedProgress) -> bool {
    let Some(Tenant { phase: Phase::Moving(moving), .. }) = state.tenant_by_id(seen.id) else { return false };
    let is_source = (moving.source.cluster, moving.source.epoch) == (cluster, seen.epoch);
    is_source && state.copy_progress(seen.id) != Some(seen.progress)
}

/// Checks the sizes of a report of movers.
pub(crate) fn check_copies(report: &CopyReport) -> Result<(), Rejection> {
    if let Some(support) = &report.support {
        check_bytes("support.problem", support.problem.len(), MAX_WHY_BYTES)?;
        check_bytes("support.relay", support.relay.len(), MAX_ADDRESS_BYTES)?;
    }
    for (index, MoverState { address, trouble, check, .. }) in report.movers.iter().map(|seen| &seen.state).enumerate() {
        if check.obstacles.len() > MAX_OBSTACLES || check.obstacles.iter().any(|obstacle| obstacle.len() > MAX_WHY_BYTES) {
            let problem = format!("may contain {MAX_OBSTACLES} texts of {MAX_WHY_BYTES} bytes");
            return Err(invalid(&format!("movers[{index}].check.obstacles"), problem));
        }
        if let GateState::Failed(why) = &check.gate {
            check_bytes(format_args!("movers[{index}].check.gate_problem"), why.len(), MAX_WHY_BYTES)?;
        }
        check_bytes(format_args!("movers[{index}].address"), address.len(), MAX_ADDRESS_BYTES)?;
        check_bytes(format_args!("movers[{index}].trouble"), trouble.len(), MAX_WHY_BYTES)?;
    }
    Ok(())
}

/// A migration whose volumes have no ways yet, and the way that its caller wants.
pub(crate) fn awaits_choice(state: &State, id: TenantId) -> Option<(Tenant, Moving, Migration, Way)> {
    let tenant = state.tenant_by_id(id).filter(|_| volume_plan(state, id) == VolumePlan::Undecided)?;
    let (moving, record) = migration_of(state, &tenant).filter(|(moving, _)| moving.stage == Stage::Reserve)?;
    Some((tenant, moving, record, way_of_migration(state, id)?))
}
