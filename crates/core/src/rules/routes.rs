//! Derives routes from tenants, and decides where a cluster forwards requests. Routes are never stored.

use crate::model::migration::{OldCopy, Side, SoakEnd, Stage};
use crate::model::routes::Route;
use crate::model::{Desired, Millis, Phase, Tenant};
use crate::state::State;

/// The route of a tenant's hostnames; `None` if the tenant has no hostnames, no place, or was deleted. A hibernated tenant keeps its route.
#[must_use]
pub fn route_of(tenant: &Tenant) -> Option<Route> {
    let binding = tenant.phase.binding().filter(|_| !tenant.phase.is_deleted())?;
    let route = Route { tenant: tenant.spec.name.clone(), cluster: binding.cluster, epoch: binding.epoch };
    (!tenant.spec.hostnames.is_empty()).then_some(route)
}

/// Where one side of a migration forwards the requests for the tenant's hostnames. At most one side has addresses, and the target has them from PreCopy on.
///
/// `None` if the side serves the hostnames itself, or needs no routes. The list is empty while the source is stopped before the switch, and
/// while the other cluster's address is unknown. With an empty list, the side keeps its routes, because deleting them would also delete DNS
/// records and load balancers.
#[must_use]
pub fn forward_to(state: &State, tenant: &Tenant, side: Side) -> Option<Vec<String>> {
    let Phase::Moving(moving) = tenant.phase else { return None };
    let entry = present_entry(state, tenant)?;
    let was_here = moving.is_return || tenant.old_copies.iter().any(|copy| copy.binding.cluster == moving.target.cluster);
    match (side, moving.stage) {
        (Side::Source, Stage::Quiesce | Stage::FinalCopy) => Some(Vec::new()),
        (Side::Source, Stage::Activate | Stage::Soak) => Some(entry),
        // If the tenant returns, the target keeps forwarding: clients may still use the target's address from before the first move.
        (Side::Target, Stage::Reserve) => was_here.then_some(entry),
        // The target's routes must work from the first moment after the switch.
        (Side::Target, Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy) => Some(entry),
        (Side::Source, Stage::Reserve | Stage::PreCopy)
        | (Side::Target, Stage::Activate | Stage::Soak)
        | (Side::Source | Side::Target, Stage::Cleanup | Stage::RollBack) => None,
    }
}

/// The addresses to which the clusters that a tenant has left forward its requests; `None` if the tenant has no route, or should not run.
pub(super) fn present_entry(state: &State, tenant: &Tenant) -> Option<Vec<String>> {
    entry_of(state, tenant).filter(|_| tenant.spec.desired == Desired::Running)
}

/// Like [`present_entry`], also for a hibernated tenant.
pub(super) fn entry_of(state: &State, tenant: &Tenant) -> Option<Vec<String>> {
    Some(state.cluster_by_id(route_of(tenant)?.cluster).map(|cluster| cluster.entry.addresses.clone()).unwrap_or_default())
}

/// How long a cluster that deletes old volumes goes on forwarding after the last request; `None` if the forwarding ends with the volumes.
pub(crate) fn quiet_time(tenant: &Tenant, copy: &OldCopy) -> Option<Millis> {
    let goes_on = copy.is_being_deleted() && copy.soak_end != SoakEnd::Early && route_of(tenant).is_some();
    Some(copy.soak).filter(|soak| goes_on && *soak > Millis(0))
}
