//! A hostname belongs to one owner: the owner of the tenants that list it, from their creation until they are dropped. Waiting and deleted
//! tenants count too, so placing or undeleting a tenant never takes a hostname from another owner.
//!
//! Hostnames are compared as texts, because the API accepts only lower case without a trailing dot. A wildcard does not reserve the names
//! that it matches: entries and DNS prefer the exact name.

use crate::model::{Rejection, TAKEN, Tenant, TenantSpec};
use crate::state::State;

/// Whether a hostname stands for all names in a domain, as in `*.shops.example`.
#[must_use]
pub fn is_wildcard(hostname: &str) -> bool {
    hostname.starts_with("*.")
}

/// The hostnames of a tenant that another owner uses too, each with a tenant of that owner that is not deleted. Only earlier releases
/// accepted such tenants.
pub fn duplicates<'a>(state: &'a State, spec: &'a TenantSpec) -> impl Iterator<Item = (&'a String, Tenant)> {
    let is_in_use = |other: &Tenant| !other.phase.is_deleted();
    spec.hostnames.iter().filter_map(move |name| Some((name, state.tenants.with_hostname(name, Some(&spec.owner)).find(is_in_use)?)))
}

/// Rejects a hostname of another owner, unless the tenant's `stored` spec has this hostname already.
pub(crate) fn check(state: &State, spec: &TenantSpec, stored: Option<&TenantSpec>) -> Result<(), Rejection> {
    for (position, hostname) in spec.hostnames.iter().enumerate() {
        let is_new = stored.is_none_or(|stored| !stored.hostnames.contains(hostname));
        if is_new && state.tenant_with_hostname(hostname, Some(&spec.owner)).is_some() {
            return Err(Rejection::Invalid { field: format!("spec.hostnames[{position}]"), problem: format!("{hostname:?} {TAKEN}") });
        }
    }
    Ok(())
}
