//! The version that a roll-out or an undo gives to a tenant.

use std::collections::BTreeSet;

use crate::model::rollout::Rollout;
use crate::model::{Name, Tenant, TenantSpec};
use crate::state::State;
use crate::state::digest::{self, Tag};

impl Rollout {
    /// The version that a waiting member should get; `None` if the tenant has no version to return to.
    pub(crate) fn version_for<'a>(&'a self, state: &'a State, tenant: &Tenant) -> Option<&'a str> {
        if self.is_undo { return_version(state, tenant) } else { Some(&self.version) }
    }

    /// Whether a tenant still has the version that this roll-out gave it.
    pub(crate) fn has_changed(&self, state: &State, tenant: &Tenant) -> bool {
        tenant.spec.class == self.class && state.rolled_out(tenant.id).is_some_and(|rolled| rolled.by == self.id)
    }
}

/// The version to which an undo returns a tenant: the last version that a roll-out has replaced, except for failed versions with which the
/// tenant was not ready. `None` if there is no such version, or if the tenant has returned already.
pub(super) fn return_version<'a>(state: &'a State, tenant: &Tenant) -> Option<&'a str> {
    let rolled = state.rolled_out(tenant.id).filter(|rolled| !rolled.is_undo)?;
    let has_worked = |version: &&str| state.failed_version(&tenant.spec.class, version).is_none_or(|failed| !failed.is_unready(tenant.id));
    rolled.replaced.iter().rev().map(String::as_str).find(has_worked)
}

/// The present versions of the tenants that had `version` until a roll-out replaced it. A roll-out of `version` takes these tenants back.
#[must_use]
pub fn later_versions(state: &State, class: &Name, version: &str) -> BTreeSet<String> {
    let replaced = state.all_rolled_out().filter(|(_, rolled)| rolled.replaced.iter().any(|replaced| replaced == version));
    let tenants = replaced.filter_map(|(id, _)| state.tenant_by_id(id));
    tenants.filter(|tenant| tenant.spec.class == *class && !tenant.phase.is_deleted()).map(|tenant| tenant.spec.version).collect()
}

/// The value of [`crate::model::rollout::Member::checked`] for a spec.
pub(super) fn fingerprint(spec: &TenantSpec) -> u64 {
    digest::of(Tag::Tenant, &(&spec.class, &spec.version, &spec.values))
}
