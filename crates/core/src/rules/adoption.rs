//! What may be done with adopted tenants.

use super::conflict::{Operation, check_free};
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
    let is_restoring = state.restore_of(tenant.id).is_some();
    if tenant.spec.adoption.is_none() && !is_restoring {
        return Err(in_use(Kind::Tenant, name.as_str(), "it was not adopted with its namespace"));
    }
    // The agent cannot delete a namespace that has lost its label, as after the restore of a backup from before its release.
    let is_stuck = state.level() >= FeatureLevel::OPERATED_DATA
        && tenant.old_copies.is_empty()
        && state.trouble_of(tenant.id).is_some_and(|trouble| matches!(trouble.kind, TroubleKind::Blocked | TroubleKind::VolumeLost));
    let operation = match (control, tenant.phase) {
        (AdoptionControl::GiveBack, Phase::Releasing { .. } | Phase::Purging { .. }) if is_stuck && !is_restoring => return Ok(tenant),
        (AdoptionControl::GiveBack, _) => Operation::GiveBack,
        (AdoptionControl::Confine(_), _) => Operation::Confine,
    };
    check_free(state, &tenant, operation)?;
    Ok(tenant)
}
