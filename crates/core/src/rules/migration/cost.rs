//! How many bytes a move copies, and the price of their traffic.

use crate::model::capacity::gb_price;
use crate::model::{ClusterId, Tenant};
use crate::rules::shared_storage::needs_no_copy;
use crate::state::State;

/// The network between two regions, or within one region: provider and region of both ends, in ascending order.
pub(crate) type Link<'a> = [(&'a str, &'a str); 2];

/// The network that a move uses; `None` if one of its clusters was deleted.
pub(crate) fn link(state: &State, source: ClusterId, target: ClusterId) -> Option<Link<'_>> {
    let end = |cluster| state.cluster_by_id(cluster).map(|cluster| (&*cluster.spec.provider, &*cluster.spec.region));
    let mut link = [end(source)?, end(target)?];
    link.sort_unstable();
    Some(link)
}

/// Size of a tenant's volumes.
pub(crate) fn volume_bytes(state: &State, tenant: &Tenant) -> u64 {
    let class = state.class(tenant.spec.class.as_str(), &tenant.spec.version);
    let sizes = class.iter().flat_map(|class| &class.volumes).map(|volume| tenant.spec.size_of(volume).0);
    sizes.fold(0, u64::saturating_add)
}

/// Price of sending this many bytes from one cluster to another.
pub(crate) fn price(state: &State, source: ClusterId, target: ClusterId, bytes: u64) -> u64 {
    if link(state, source, target).is_none_or(|[from, to]| from == to) {
        return 0;
    }
    egress_price(state, source, bytes)
}

/// Price of sending this many bytes from a cluster to another region.
pub(crate) fn egress_price(state: &State, source: ClusterId, bytes: u64) -> u64 {
    let pool = state.cluster_by_id(source).map(|cluster| &cluster.spec.pool);
    gb_price(pool.map_or(0, |pool| state.egress_price(pool).0), bytes)
}

/// The bytes that a move copies if the volumes are full, and their price in millionths of the fleet's currency.
pub(crate) fn copy_cost(state: &State, tenant: &Tenant, source: ClusterId, target: ClusterId) -> (u64, u64) {
    let bytes = if needs_no_copy(state, source, target) { 0 } else { volume_bytes(state, tenant) };
    (bytes, price(state, source, target, bytes))
}
