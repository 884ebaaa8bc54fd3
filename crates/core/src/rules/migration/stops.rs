//! Stops that destroy a volume. A volume whose deletion was accepted exists only as long as the tenant's pods use it, so stopping the tenant
//! needs a confirmation from the caller.

use super::{abort_loses_data, may_have_lost_source};
use crate::model::{FeatureLevel, Kind, Phase, Rejection, Role, Tenant, Trouble, TroubleKind, in_use, place_in};
use crate::state::State;

/// Rejects a request that would stop a tenant and thereby destroy one of its volumes.
pub(crate) fn check_stop(state: &State, tenant: &Tenant) -> Result<(), Rejection> {
    let Some(trouble) = risk(state, tenant) else { return Ok(()) };
    let problem = format!("{}; to stop the tenant and lose the volume, confirm with --i-know", trouble.why);
    Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), problem))
}

/// Rejects a request that would abort a tenant's migration and thereby delete the only copy of some data.
pub(crate) fn check_abort(state: &State, tenant: &Tenant) -> Result<(), Rejection> {
    let Phase::Moving(moving) = tenant.phase else { return Ok(()) };
    let Some(target) = state.cluster_by_id(moving.target.cluster).filter(|_| abort_loses_data(state, tenant)) else { return Ok(()) };
    let target = &target.spec.name;
    let problem = if may_have_lost_source(state, tenant) {
        format!(
            "its source is silent, and ending its move deletes what may be the only copy, in {target}; wait for the source, start the tenant \
             from the copy with `roadstead migration confirm-stopped`, or confirm with --i-know"
        )
    } else {
        format!(
            "it has lost a volume or secret in its source, or is about to, and ending its move deletes the only copy, in {target}; start \
             the tenant from the copy with `roadstead migration confirm-stopped`, or save the data from there and confirm with --i-know"
        )
    };
    Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), problem))
}

/// Whether a tenant runs, or should run, and would lose a volume if it was stopped now.
pub(crate) fn loses_volume_if_stopped(state: &State, tenant: &Tenant) -> bool {
    risk(state, tenant).is_some()
}

/// The reported trouble that names the volume which a stop would destroy; `None` if no volume is at risk.
fn risk<'a>(state: &'a State, tenant: &Tenant) -> Option<&'a Trouble> {
    let place = place_in(tenant, tenant.phase.binding()?.cluster)?;
    if place.role != Role::Run || state.level() < FeatureLevel::SAFE_STOPS {
        return None;
    }
    let trouble = state.trouble_of(tenant.id)?;
    let is_at_risk = match trouble.kind {
        TroubleKind::VolumeDeleting => true,
        // Older agents report a volume that is being deleted as lost, too. If the tenant still runs, its pods may use the volume.
        TroubleKind::VolumeLost => is_running(&tenant.phase),
        TroubleKind::Waits | TroubleKind::Blocked | TroubleKind::SecretLost | TroubleKind::HeldBack | TroubleKind::Warning => false,
    };
    is_at_risk.then_some(trouble)
}

pub(crate) fn is_running(phase: &Phase) -> bool {
    match phase {
        Phase::Bound { running, .. } => *running,
        Phase::Moving(moving) => moving.is_running(),
        Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => false,
    }
}
