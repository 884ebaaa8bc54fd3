//! What an operator should know about moves that are allowed.

use std::collections::BTreeSet;
use std::net::IpAddr;

use roadstead_core::model::{ClusterId, TenantId, Timestamp};
use roadstead_core::rules::capacity::egress_warnings;
use roadstead_core::rules::migration::loss_in;
use roadstead_core::rules::routes::route_of;
use roadstead_core::state::State;

/// The warnings for moves of tenants to these targets, as messages for people.
pub(super) fn move_warnings(state: &State, moves: impl IntoIterator<Item = (TenantId, ClusterId)>, now: Timestamp) -> Vec<String> {
    let moves: Vec<_> = moves.into_iter().collect();
    let routed = moves.iter().filter_map(|(id, target)| Some((route_of(&state.tenant_by_id(*id)?)?.cluster, *target)));
    let stranded = routed.collect::<BTreeSet<_>>().into_iter().filter_map(|(source, target)| {
        let (source, target) = (state.cluster_by_id(source)?, state.cluster_by_id(target)?);
        let (old, new) = (entry_kind(&source.entry.addresses)?, entry_kind(&target.entry.addresses)?);
        let (source, target) = (&source.spec.name, &target.spec.name);
        (old != new).then(|| {
            format!(
                "the entry of {source} has {old}, and that of {target} has {new}, so external-dns may keep the old DNS records: \
                 check them after the move, or give both clusters a hostname with `join --entry-address`"
            )
        })
    });
    let losses = moves.iter().filter_map(|(id, target)| loss_in(state, &state.tenant_by_id(*id)?, state.cluster_by_id(*target)?));
    egress_warnings(state, moves.iter().copied(), now).into_iter().chain(stranded).chain(losses.collect::<BTreeSet<_>>()).collect()
}

/// An IP address becomes an A or AAAA record, and a hostname a CNAME record. external-dns prefers the former.
fn entry_kind(addresses: &[String]) -> Option<&'static str> {
    let has_ip = addresses.iter().any(|address| address.parse::<IpAddr>().is_ok());
    addresses.first().map(|_| if has_ip { "an IP address" } else { "a hostname" })
}
