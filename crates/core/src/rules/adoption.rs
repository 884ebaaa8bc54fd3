//! What may be done with adopted tenants.

use super::conflict::{Operation, check_free};
use super::tenant::find_tenant;
use crate::model::{
    AdoptionControl, Binding, FeatureLevel, Kind, Name, ObservedPhase, Phase, Rejection, Tenant, TenantSpec, Trouble, TroubleKind, in_use,
    invalid,
};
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
    let operation = match control {
        AdoptionControl::GiveBack if is_deletion_stuck(state, &tenant) && !is_restoring => return Ok(tenant),
        AdoptionControl::GiveBack => Operation::GiveBack,
        AdoptionControl::Confine(_) => Operation::Confine,
    };
    check_free(state, &tenant, operation)?;
    Ok(tenant)
}

/// Whether no agent can remove anything more of a deleted tenant. An agent cannot delete a namespace that has lost its label or was adopted
/// again, as after the restore of a backup from before its release.
fn is_deletion_stuck(state: &State, tenant: &Tenant) -> bool {
    let is_blocking = |trouble: &Trouble| matches!(trouble.kind, TroubleKind::Blocked | TroubleKind::VolumeLost);
    let is_blocked =
        |place: Binding| state.facts_in(tenant, place.cluster).and_then(|facts| facts.trouble.as_ref()).is_some_and(is_blocking);
    let is_stuck = match tenant.phase {
        Phase::Releasing { .. } | Phase::Purging { .. } => {
            state.level() >= FeatureLevel::OPERATED_DATA && state.trouble_of(tenant.id).is_some_and(is_blocking)
        }
        Phase::Moving(moving) if tenant.phase.is_purged() && state.level() >= FeatureLevel::STUCK_PURGES => {
            let sides = [(moving.source, moving.source_seen), (moving.target, moving.target_seen)];
            sides.iter().all(|(place, seen)| *seen == Some(ObservedPhase::Absent) || is_blocked(*place))
        }
        Phase::Pending { .. } | Phase::Bound { .. } | Phase::Moving(_) | Phase::Retained { .. } => false,
    };
    is_stuck && tenant.old_copies.is_empty()
}
