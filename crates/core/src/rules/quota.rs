//! The quotas of owners.

use crate::ledger::Ledger;
use crate::model::{Owner, Rejection, Resource, Resources, Share, Tenant, TenantSpec, places, quota_place};
use crate::schedule::Reason;
use crate::state::State;

/// Checks that an owner's quota allows a tenant. `wanted` is the resources of the tenant once it is bound, or `None` if the tenant will be
/// pending. `held` is the tenant's present record, or `None` for a new tenant.
pub(crate) fn check_quota(state: &State, owner: &Owner, held: Option<&Tenant>, wanted: Option<Resources>) -> Result<(), Rejection> {
    let used = state.ledger().owner_use(owner);
    check_quota_with(state, used, owner, held, wanted)
}

/// Like [`check_quota`], but the caller passes in the owner's current usage, which may come from any ledger.
pub(crate) fn check_quota_with(
    state: &State,
    (bound, used): (u32, Resources),
    owner: &Owner,
    held: Option<&Tenant>,
    wanted: Option<Resources>,
) -> Result<(), Rejection> {
    let policy = &state.policy().spec;
    let quota = policy.quotas.get(owner).unwrap_or(&policy.default_quota);
    let counts_already = held.is_some_and(|tenant| quota_place(&places(tenant)).is_none_or(|place| place.share == Share::Full));
    let tenants = u64::from(bound) + u64::from(state.tenants.pending_of_owner(owner)) + u64::from(!counts_already);
    let refused = |what: &str, limit: u64, wanted: u64| {
        Err(Rejection::QuotaExceeded { owner: owner.to_string(), what: what.to_owned(), limit, wanted })
    };
    match quota.tenants {
        Some(limit) if !counts_already && tenants > u64::from(limit) => return refused("tenants", limit.into(), tenants),
        _ => {}
    }
    let Some(wanted) = wanted else { return Ok(()) };
    let held = held.map_or_else(Resources::default, held_resources).to_array();
    for (resource, limit) in Resource::ALL.into_iter().zip(quota.resources) {
        let row = resource as usize;
        let after = (used.get(resource).saturating_sub(held[row])).saturating_add(wanted.get(resource));
        match limit {
            Some(limit) if after > limit && wanted.get(resource) > held[row] => return refused(resource.name(), limit, after),
            _ => {}
        }
    }
    Ok(())
}

/// The resources that a tenant now counts against its owner's quota.
fn held_resources(tenant: &Tenant) -> Resources {
    quota_place(&places(tenant)).map_or_else(Resources::default, |place| place.share.of(tenant.spec.requests.total))
}

/// The reason why its owner's quota keeps a waiting tenant from being placed; `None` if the quota allows the tenant.
#[must_use]
pub fn quota_reason(state: &State, ledger: &Ledger, tenant: &Tenant) -> Option<Reason> {
    let TenantSpec { owner, requests, .. } = &tenant.spec;
    let checked = check_quota_with(state, ledger.owner_use(owner), owner, Some(tenant), Some(requests.total));
    let Err(Rejection::QuotaExceeded { what, limit, wanted, .. }) = checked else { return None };
    // The quota for the number of tenants already counts a waiting tenant, so `what` is a resource.
    let resource = Resource::ALL.into_iter().find(|resource| resource.name() == what)?;
    Some(Reason::Quota { resource, limit, wanted })
}
