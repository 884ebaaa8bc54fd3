//! Routes: which cluster serves each hostname. DNS controllers, edge proxies, and clusters that a tenant has left use the routes.
//!
//! Routes are derived from tenants, and never stored. [`crate::cluster::Cluster::entry`] has the addresses of a cluster.

use crate::id::{ClusterId, Epoch, Name};
use crate::migration::{Side, Stage};
use crate::state::State;
use crate::tenant::{Desired, Phase, Tenant};

/// The maximum number of addresses of a cluster's entry.
pub const MAX_ENTRY_ADDRESSES: usize = 16;
/// The maximum length of an address, in bytes. Equal to the maximum length of a hostname.
pub const MAX_ENTRY_BYTES: usize = 253;

/// Whether a text is an IP address or a hostname.
#[must_use]
pub fn is_entry_address(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    text.parse::<core::net::IpAddr>().is_ok() || (text.len() <= MAX_ENTRY_BYTES && text.split('.').all(is_label))
}

/// The cluster that serves a tenant's hostnames.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The tenant.
    pub tenant: Name,
    /// The cluster.
    pub cluster: ClusterId,
    /// Epoch of the tenant's binding. Of two routes for a hostname, the route with the greater epoch is newer.
    pub epoch: Epoch,
}

/// The route of a tenant's hostnames; `None` if the tenant has no hostnames, no place, or was deleted. A hibernated tenant keeps its route.
#[must_use]
pub fn route_of(tenant: &Tenant) -> Option<Route> {
    let binding = match tenant.phase {
        Phase::Bound { binding, .. } => binding,
        Phase::Moving(moving) if moving.deletion.is_none() => moving.serving(),
        Phase::Moving(_) | Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => return None,
    };
    let route = Route { tenant: tenant.spec.name.clone(), cluster: binding.cluster, epoch: binding.epoch };
    (!tenant.spec.hostnames.is_empty()).then_some(route)
}

/// Where one side of a migration forwards the requests for the tenant's hostnames. At most one side has addresses.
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
        (Side::Target, Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy) => was_here.then_some(entry),
        (Side::Source, Stage::Reserve | Stage::PreCopy)
        | (Side::Target, Stage::Activate | Stage::Soak)
        | (Side::Source | Side::Target, Stage::Cleanup | Stage::RollBack) => None,
    }
}

/// The addresses to which the clusters that a tenant has left forward its requests; `None` if the tenant has no route, or should not run.
pub(crate) fn present_entry(state: &State, tenant: &Tenant) -> Option<Vec<String>> {
    let route = route_of(tenant).filter(|_| tenant.spec.desired == Desired::Running)?;
    Some(state.cluster_by_id(route.cluster).map(|cluster| cluster.entry.addresses.clone()).unwrap_or_default())
}
