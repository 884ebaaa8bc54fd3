//! What may be done with adopted tenants.

use super::tenant::find_tenant;
use crate::model::{AdoptionControl, FeatureLevel, Kind, Name, Phase, Rejection, Tenant, TenantSpec, TroubleKind, in_use, invalid};
use crate::state::State;

/// Refuses a namespace that a request gives to a new tenant, or changes. `stored` is the tenant's present spec.
pub(crate) fn check_namespace(spec: &TenantSpec, stored: Option<&TenantSpec>) -> Result<(), Rejection> {
    let namespace = |spec: &TenantSpec| spec.adoption.as_ref().map(|adoption| adoption.namespace.clone());
    if spec.adoption.is_some() && namespace(spec) != stored.and_then(namespace) {
        return Err(invalid("spec.namespace", "is set only by `roadstead adopt`, and never changes"));
    }
    Ok(())
}

/// Returns the tenant if the command is allowed.
pub(crate) fn check_control(state: &State, name: &Name, control: AdoptionControl) -> Result<Tenant, Rejection> {
    let tenant = find_tenant(state, name)?;
    super::check_not_restoring(state, &tenant)?;
    // The agent cannot delete a namespace that has lost its label, as after the restore of a backup from before its release.
    let is_stuck = state.level() >= FeatureLevel::OPERATED_DATA
        && tenant.old_copies.is_empty()
        && state.trouble_of(tenant.id).is_some_and(|trouble| matches!(trouble.kind, TroubleKind::Blocked | TroubleKind::VolumeLost));
    let refusal = match (control, tenant.phase) {
        _ if tenant.spec.adoption.is_none() => "it was not adopted with its namespace",
        (AdoptionControl::GiveBack, Phase::Releasing { .. } | Phase::Purging { .. }) if is_stuck => return Ok(tenant),
        (_, phase) if phase.is_deleted() => "it has been deleted; undelete it first",
        (AdoptionControl::Confine(_), _) => return Ok(tenant),
        (AdoptionControl::GiveBack, Phase::Bound { .. }) if tenant.old_copies.is_empty() => return Ok(tenant),
        (AdoptionControl::GiveBack, Phase::Pending { .. }) => "it is in no cluster",
        // No agent would ever remove the other cluster's volumes and routes.
        (AdoptionControl::GiveBack, _) => {
            "another cluster still has a part of it; run `roadstead migration finish`, and wait for its removal"
        }
    };
    Err(in_use(Kind::Tenant, name.as_str(), refusal))
}
