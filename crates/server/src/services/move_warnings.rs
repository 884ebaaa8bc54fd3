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
        let kind = stranded_record(&source.entry.addresses, &target.entry.addresses)?;
        Some(format!(
            "the entry of {} gives {kind} records, and that of {} does not, so external-dns may keep them: \
             check the DNS records after the move, or give both clusters a hostname with `join --entry-address`",
            source.spec.name, target.spec.name
        ))
    });
    let losses = moves.iter().filter_map(|(id, target)| loss_in(state, &state.tenant_by_id(*id)?, state.cluster_by_id(*target)?));
    egress_warnings(state, moves.iter().copied(), now).into_iter().chain(stranded).chain(losses.collect::<BTreeSet<_>>()).collect()
}

/// A type of DNS record that the old addresses give and the new ones do not. external-dns with `upsert-only` never deletes such a record.
fn stranded_record(old: &[String], new: &[String]) -> Option<&'static str> {
    let types = |addresses: &[String]| {
        let ips = addresses.iter().filter_map(|address| address.parse::<IpAddr>().ok());
        let types: BTreeSet<_> = ips.map(|ip| if ip.is_ipv4() { "A" } else { "AAAA" }).collect();
        // external-dns prefers addresses to a hostname.
        addresses.first().map(|_| if types.is_empty() { ["CNAME"].into() } else { types })
    };
    types(old)?.difference(&types(new)?).next().copied()
}

#[cfg(test)]
mod tests {
    use super::stranded_record;

    #[test]
    fn a_record_is_stranded_if_the_new_entry_has_none_of_its_type() {
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (old, new, expected) in [
            ("192.0.2.1", "lb.example", Some("A")),
            ("lb.example", "192.0.2.1 lb.example", Some("CNAME")),
            ("192.0.2.1 2001:db8::1", "192.0.2.2", Some("AAAA")),
            ("192.0.2.1", "192.0.2.2 2001:db8::2", None),
            ("192.0.2.1", "", None),
        ] {
            assert_eq!(stranded_record(&list(old), &list(new)), expected, "{old} to {new}");
        }
    }
}
