//! Chooses the gate's ports. The VPC CNI of AWS keeps only 24 ports or ranges for each client of a pod, and the entry is a client of all
//! tenants. So there, ports with the same clients lie in blocks, and one rule opens each block. Other plugins may ignore such a rule.

use std::collections::BTreeMap;
use std::ops::Range;

use roadstead_class::SharedPort;
use serde_json::Value;

/// The gate's ports for tenants. They lie below those of outgoing connections, and above those of a node's own servers.
pub const PORTS: Range<u16> = 20_000..30_000;
/// Where the blocks begin, and the size of each.
const BLOCKS: (u16, u16) = (24_000, 500);
/// This many ports with the same clients lie outside of the blocks, which would not suffice for each tenant's own list of addresses.
const SINGLES: usize = 4;

/// A digest of the clients of a port outside of its tenant; empty if it has none. `None` where ports need no blocks.
pub(super) type Audience = Option<String>;

/// Whether a cluster with these API groups may enforce its policies with the VPC CNI.
pub(super) fn are_needed(groups: &[String]) -> bool {
    groups.iter().any(|it| it == "networking.k8s.aws") && !groups.iter().any(|it| it == "cilium.io")
}

/// `None` for all clients.
pub(super) fn foreign_clients(port: &SharedPort) -> Option<&[Value]> {
    port.clients.as_array().map(|all| &all[..all.len().saturating_sub(1)])
}

pub(super) fn audience(port: &SharedPort) -> String {
    match foreign_clients(port) {
        Some([]) => String::new(),
        clients => blake3::hash(serde_json::json!(clients).to_string().as_bytes()).to_hex()[..16].to_owned(),
    }
}

/// The block of a port that has this audience.
pub(super) fn block_of(port: u16, audience: &Audience) -> Option<Range<u16>> {
    let first = port - port.checked_sub(BLOCKS.0).filter(|_| audience.is_some())? % BLOCKS.1;
    Some(first..first + BLOCKS.1)
}

/// A free port. The search begins elsewhere for each `seed`, so that a port rarely goes to another tenant while an entry still knows it.
pub(super) fn choose(taken: &BTreeMap<u16, Audience>, audience: &Audience, seed: u64) -> Option<u16> {
    let free = |ports: Range<u16>| {
        let first = ports.start + u16::try_from(seed.wrapping_mul(7919) % u64::from(ports.end - ports.start)).ok()?;
        (first..ports.end).chain(ports.start..first).find(|port| !taken.contains_key(port))
    };
    let Some(digest) = audience else { return free(PORTS) };
    let single = || free(PORTS.start..BLOCKS.0);
    if digest.is_empty() || taken.range(..BLOCKS.0).filter(|(_, it)| *it == audience).count() < SINGLES {
        return single();
    }
    let mut blocks: Vec<_> = (BLOCKS.0..PORTS.end).step_by(BLOCKS.1.into()).map(|first| first..first + BLOCKS.1).collect();
    blocks.retain(|block| taken.range(block.clone()).all(|(_, it)| it == audience));
    blocks.sort_by_key(|block| taken.range(block.clone()).next().is_none());
    // Ports that an earlier agent has scattered over all blocks are about to be given back.
    blocks.into_iter().find_map(free).or_else(|| taken.values().all(Option::is_some).then(single)?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use roadstead_core::model::{Role, TenantId};
    use serde_json::json;

    use super::super::objects::gate_policies;
    use super::super::state::State;
    use super::*;
    use crate::kube::tests::web_tenant;

    /// A port for requests, one for everybody, and one for the tenant's own addresses.
    fn ports(web: &SharedPort, id: u64) -> Vec<SharedPort> {
        let (mut ports, own) = (vec![web.clone()], json!({"namespaceSelector": {"matchLabels": {"tenant": id}}}));
        *ports[0].clients.as_array_mut().unwrap().last_mut().unwrap() = own.clone();
        let office = json!([{"ipBlock": {"cidr": format!("10.{}.{}.0/24", id / 256, id % 256)}}, own]);
        for (name, clients) in [("b", Value::Null), ("c", office)] {
            let mut port = ports[0].clone();
            (port.name, port.clients) = (name.to_owned(), clients);
            ports.push(port);
        }
        ports
    }

    #[test]
    fn no_client_of_a_thousand_tenants_needs_more_than_24_entries_or_reaches_a_port_of_other_clients() {
        let web = web_tenant("edge", Role::Run, None).rendered.unwrap().gate.clone().unwrap().unwrap().shared.unwrap().remove(0);
        let (mut state, tenants) = (State::default(), Vec::from_iter((1..=1000).map(|id| (TenantId(id), ports(&web, id)))));
        for (id, ports) in &tenants {
            state.route(*id, &id.to_string(), ports).unwrap();
        }
        state.needs_blocks = true;
        assert!(state.changes_ports(tenants[0].0, &tenants[0].1));
        // Each task asks again until it has its ports.
        for (id, ports) in &tenants {
            state.route(*id, &id.to_string(), ports);
        }

        let (mut open, mut wanted) = (BTreeMap::<String, BTreeSet<_>>::new(), BTreeMap::new());
        let peers = |from: &Value| from.as_array().map_or(vec!["all".to_owned()], |all| all.iter().map(Value::to_string).collect());
        for (id, ports) in &tenants {
            let routes = state.route(*id, &id.to_string(), ports).unwrap();
            assert!(!state.changes_ports(*id, ports));
            wanted.extend(routes.iter().zip(ports).map(|(route, port)| (u64::from(route.port), peers(&port.clients))));
            for policy in gate_policies((&id.to_string(), "uid"), ports, &routes) {
                for rule in policy["spec"]["ingress"].as_array().unwrap() {
                    let first = rule["ports"][0]["port"].as_u64().unwrap();
                    let range = (first, rule["ports"][0]["endPort"].as_u64().unwrap_or(first));
                    for peer in peers(&rule["from"]) {
                        open.entry(peer).or_default().replace(range);
                    }
                }
            }
        }
        assert_eq!(wanted.len(), 3000);
        for (peer, ranges) in &open {
            assert!(ranges.len() + open["all"].len() <= 24, "{peer}: {ranges:?}");
            let mut reached = ranges.iter().flat_map(|(first, last)| wanted.range(first..=last));
            assert!(reached.all(|(_, clients)| clients.contains(peer) || clients[0] == "all"), "{peer}");
        }
        let reaches = |peer: &String, port: u64| open[peer].iter().any(|(first, last)| (*first..=*last).contains(&port));
        assert!(wanted.iter().all(|(port, clients)| clients.iter().all(|peer| reaches(peer, *port))));
    }
}
