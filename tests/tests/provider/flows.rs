//! Sends packets between the pods of two awake tenants that may sleep, the shared gate, a mover, and addresses outside of the cluster.
//! `bolt` has `denyEgress`. The outside addresses exist only in the node's own network.

use std::net::{SocketAddr, TcpListener};

use anyhow::{Context, Result, ensure};
use roadstead_class::{GATE_LABEL, GATE_NAMESPACE, SHARED_GATE_READY_PORT};
use roadstead_tests::process::until;
use roadstead_tests::testbed::Network;

use super::pair::{Pair, RED};

/// The class allows 198.51.100.0/24, of which the cluster denies this half.
pub(super) const DENIED: &str = "198.51.100.128/25";
const OUTSIDE: [&str; 3] = ["198.51.100.1", "198.51.100.129", "203.0.113.1"];

struct Shop {
    pod: Network,
    service: SocketAddr,
    /// Its port of the shared gate for requests, and then those that are open to `monitoring`.
    at_gate: Vec<SocketAddr>,
}

fn shop(pair: &Pair, name: &str, gate: &Network) -> Result<Shop> {
    let get = |what: &str, path: &str| pair.kubectl_in(RED, name, &format!("get {what} -o jsonpath={{{path}}}"));
    let ports = get("endpointslice web-roadstead-ipv4", ".ports[*].port")?;
    Ok(Shop {
        pod: pair.pod(RED, &get("service web", ".metadata.namespace")?, "app=web")?,
        service: SocketAddr::new(get("service web", ".spec.clusterIP")?.parse()?, 80),
        at_gate: ports.split(' ').map(|port| Ok(gate.port(port.parse()?))).collect::<Result<_>>()?,
    })
}

pub(super) async fn check(pair: &Pair) -> Result<()> {
    let (cluster, gate) = (&pair.clusters.whole[RED], pair.pod(RED, GATE_NAMESPACE, GATE_LABEL)?);
    let (acme, bolt, node) = (shop(pair, "acme", &gate)?, shop(pair, "bolt", &gate)?, cluster.network());
    pair.kubectl(RED, "create namespace monitoring")?;
    let (monitor, stranger, mover) = tokio::try_join!(
        cluster.start_pod("monitoring", "monitor"),
        cluster.start_pod("default", "stranger"),
        cluster.start_pod("roadstead-movers", "mover"),
    )?;
    OUTSIDE.iter().try_for_each(|address| node.run(&format!("ip address add {address}/32 dev lo")))?;
    let _listeners = [node.within(|| TcpListener::bind("0.0.0.0:5353"))??, mover.within(|| TcpListener::bind("0.0.0.0:5353"))??];
    let [allowed, denied, unlisted] = OUTSIDE.map(|address| SocketAddr::new(address.parse().expect("it is an address"), 5353));
    let blocks = pair.kubectl(RED, &format!("get networkpolicies -n {GATE_NAMESPACE} -o name"))?;
    ensure!(blocks.contains("/ports."), "six ports with the same clients need a block: {blocks}");

    let own = |it: &Shop| [&[it.service, it.pod.port(8080)], &it.at_gate[..]].concat();
    let outside = vec![allowed, denied, unlisted, mover.port(5353)];
    let targets = [outside.clone(), vec![gate.port(SHARED_GATE_READY_PORT)], own(&acme), own(&bolt)].concat();
    let flows = [
        ("node", node, targets.clone()),
        ("acme", &acme.pod, [vec![allowed], own(&acme)].concat()),
        ("bolt", &bolt.pod, own(&bolt)),
        ("monitor", &monitor, [&outside, &acme.at_gate[1..], &bolt.at_gate[1..]].concat()),
        ("stranger", &stranger, outside.clone()),
    ];
    for (name, from, expected) in flows {
        until(&format!("{name} reaches what it may"), async || {
            let reached = Vec::from_iter(targets.iter().copied().filter(|to| from.reaches(*to)));
            (reached == expected).then_some(()).with_context(|| format!("{reached:?} instead of {expected:?}"))
        })
        .await?;
    }
    ensure!(!outside.into_iter().any(|to| gate.reaches(to)), "the shared gate reaches more than tenants");
    Ok(())
}
