//! Finds the namespaces and addresses from which the traffic of a cluster's Ingress or Gateway reaches pods. Tenants' network policies deny
//! traffic from all other sources.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use roadstead_class::{GKE_INGRESS_CLASSES, LOAD_BALANCERS, TENANT_LABEL};

use super::cluster::KubeCluster;
use super::controller::EntryClass;
use super::site::SiteSettings;

/// Addresses of Google's global load balancers, and of the health checks of all its load balancers.
const GOOGLE: [&str; 2] = ["130.211.0.0/22", "35.191.0.0/16"];
/// Describes the addresses of Google's regional load balancers.
const GOOGLE_REGIONAL: &str = "the region's proxy-only subnet, 130.211.0.0/22 and 35.191.0.0/16";
/// The most nodes whose addresses are listed one by one. Each address is an entry in every tenant's NetworkPolicy.
const MAX_NODES: u32 = 32;
/// Calico's annotations with the address from which a node reaches pods on other nodes.
const CALICO_TUNNELS: [&str; 4] = [
    "projectcalico.org/IPv4IPIPTunnelAddr",
    "projectcalico.org/IPv4VXLANTunnelAddr",
    "projectcalico.org/IPv6VXLANTunnelAddr",
    "projectcalico.org/IPv4WireguardInterfaceAddr",
];
/// The annotation of nodes with Flannel. Such a node reaches pods on other nodes from the first address of its range for pods.
const FLANNEL: &str = "flannel.alpha.coreos.com/backend-type";
/// Explains to the user why the source of traffic is not a namespace if the proxies use `hostNetwork`.
const ON_NODES: &str = "the entry's pods use the network of their nodes, so its traffic comes from the nodes' addresses";
/// Time limit for all requests together. After this time, `join` continues without their results.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Where the traffic of a controller comes from.
#[derive(Debug, PartialEq, Eq)]
enum Origin {
    /// From pods that match one of these label selectors.
    Pods(&'static [&'static str]),
    /// From these addresses.
    Addresses(&'static [&'static str]),
    /// From addresses that only the cloud's own API knows. The text describes them.
    Subnets(&'static str),
    /// From the namespace in `--ingress` or `--gateway`. This is assumed for unknown controllers.
    Named,
}

/// The sources of incoming traffic.
#[derive(Debug, Default)]
struct Sources {
    /// Namespaces and CIDRs.
    all: BTreeSet<String>,
    /// Whether `all` contains the addresses of the present nodes.
    has_nodes: bool,
}

/// Returns where a controller's traffic comes from. `controller` is the controller's name in the IngressClass or GatewayClass `class`.
fn origin(controller: &str, class: &str) -> Origin {
    match controller.split_once('/').unwrap_or_default() {
        ("gateway.envoyproxy.io", _) => {
            Origin::Pods(&["gateway.envoyproxy.io/owning-gateway-name", "gateway.envoyproxy.io/owning-gatewayclass"])
        }
        ("k8s.io", "ingress-nginx") => Origin::Pods(&["app.kubernetes.io/name=ingress-nginx"]),
        ("traefik.io", _) => Origin::Pods(&["app.kubernetes.io/name=traefik"]),
        ("projectcontour.io", _) => Origin::Pods(&["app=envoy", "app.kubernetes.io/name=contour"]),
        ("networking.gke.io", _) if class.contains("global") || class.contains("gxlb") => Origin::Addresses(&GOOGLE),
        ("networking.gke.io", _) => Origin::Subnets(GOOGLE_REGIONAL),
        _ if LOAD_BALANCERS.iter().any(|prefix| controller.starts_with(prefix)) => Origin::Subnets("the subnets of the load balancer"),
        _ if class == "gce" => Origin::Addresses(&GOOGLE),
        _ if GKE_INGRESS_CLASSES.contains(&class) => Origin::Subnets(GOOGLE_REGIONAL),
        _ => Origin::Named,
    }
}

/// Detects the sources of incoming traffic and stores them as `--entry-from`, unless this setting already has a value. Returns a note for the user.
pub async fn find_sources(kube: &KubeCluster, site: &mut SiteSettings) -> Option<String> {
    if !site.entry_from.is_empty() {
        return None;
    }
    let found = tokio::time::timeout(TIMEOUT, sources(kube, site)).await;
    match found.unwrap_or_else(|_| Err("cannot detect the sources of incoming traffic: the API server did not answer".to_owned())) {
        Ok(found) if found.all.is_empty() => None,
        Ok(found) => {
            site.entry_from = found.all.into_iter().collect();
            let note = format!("found the sources of the entry's traffic: --entry-from {}", site.entry_from.join(" --entry-from "));
            let later = "nodes that are added later are blocked unless you join again with --entry-from CIDR for the nodes' subnets";
            Some(if found.has_nodes { format!("{note} ({ON_NODES}; {later})") } else { note })
        }
        Err(why) => {
            Some(format!("{why}: add --entry-from NAMESPACE|CIDR for each source, or network policies may block tenants' hostnames"))
        }
    }
}

/// Finds the sources of incoming traffic, other than the namespace in `--ingress` or `--gateway`.
///
/// # Errors
/// Why the user must name the sources.
async fn sources(kube: &KubeCluster, site: &SiteSettings) -> Result<Sources, String> {
    let Some(EntryClass { kind, name: class, controller, .. }) = EntryClass::read(kube, site).await? else { return Ok(Sources::default()) };
    let mut found = match origin(&controller, &class) {
        Origin::Pods(selectors) => sources_of_pods(kube, selectors).await?,
        Origin::Addresses(addresses) => Sources { all: addresses.iter().map(|&address| address.to_owned()).collect(), has_nodes: false },
        Origin::Subnets(what) => return Err(format!("the traffic of {kind} {class} comes from {what}")),
        Origin::Named => Sources::default(),
    };
    let named = site.ingress.iter().map(|(_, namespace)| namespace).chain(site.gateway.iter().map(|(namespace, _)| namespace));
    named.for_each(|namespace| drop(found.all.take(namespace)));
    Ok(found)
}

/// The namespaces of the entry's pods, and the nodes' addresses if a pod uses the network of its node. Tenants' pods are ignored, because
/// tenants may run the same proxy software.
async fn sources_of_pods(kube: &KubeCluster, selectors: &[&str]) -> Result<Sources, String> {
    let (pods, mut found) = (Api::<Pod>::all(kube.client.clone()), Sources::default());
    for selector in selectors {
        let listed = pods.list(&ListParams::default().labels(&format!("{selector},!{TENANT_LABEL}"))).await;
        for pod in listed.map_err(|error| format!("cannot list the entry's pods ({error})"))? {
            if pod.spec.is_some_and(|spec| spec.host_network == Some(true)) {
                found.has_nodes = true;
            } else {
                found.all.extend(pod.metadata.namespace);
            }
        }
    }
    if found.has_nodes {
        // All nodes count, because a proxy may be scheduled on another node later.
        let listed = Api::<Node>::all(kube.client.clone()).list(&ListParams::default().limit(MAX_NODES + 1)).await;
        let nodes = listed.map_err(|error| format!("{ON_NODES}, and the nodes cannot be listed ({error})"))?.items;
        if nodes.len() > MAX_NODES as usize {
            return Err(format!("{ON_NODES}, and the cluster has more than {MAX_NODES} nodes"));
        }
        let addresses: Vec<String> = nodes.iter().flat_map(addresses_of).collect();
        if addresses.is_empty() {
            return Err(format!("{ON_NODES}, and no node has an internal address"));
        }
        found.all.extend(addresses);
    }
    Ok(found)
}

/// The addresses from which a node connects to pods, as CIDRs: its internal addresses, and its end of the network's tunnels.
fn addresses_of(node: &Node) -> Vec<String> {
    let own = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    let internal = own.filter(|address| address.type_ == "InternalIP").map(|address| address.address.as_str());
    let calico = CALICO_TUNNELS.iter().filter_map(|key| node.annotations().get(*key)).map(String::as_str);
    let ranges = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten());
    let flannel = ranges.filter(|_| node.annotations().contains_key(FLANNEL)).filter_map(|range| range.split('/').next());
    let addresses = internal.chain(calico).chain(flannel).filter_map(|address| address.parse::<IpAddr>().ok());
    addresses.map(|address| format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_global_load_balancers_of_google_have_known_addresses() {
        assert_eq!(origin("networking.gke.io/gateway", "gke-l7-global-external-managed"), Origin::Addresses(&GOOGLE));
        assert_eq!(origin("", "gce"), Origin::Addresses(&GOOGLE));
        assert!(matches!(origin("networking.gke.io/gateway", "gke-l7-rilb"), Origin::Subnets(_)));
        assert!(matches!(origin("", "gce-internal"), Origin::Subnets(_)));
        for controller in ["ingress.k8s.aws/alb", "azure/application-gateway", "alb.networking.azure.io/alb-controller"] {
            assert!(matches!(origin(controller, "alb"), Origin::Subnets(_)), "{controller}");
        }
        assert_eq!(origin("example.com/own", "own"), Origin::Named);
    }

    #[test]
    fn a_node_connects_from_its_internal_addresses_and_its_tunnels() {
        let addresses = |annotations: serde_json::Value| {
            let own = [("InternalIP", "10.0.0.7"), ("InternalIP", "fd00::7"), ("ExternalIP", "203.0.113.7"), ("Hostname", "n1")];
            let own = own.map(|(kind, address)| serde_json::json!({"type": kind, "address": address}));
            let node = serde_json::json!({
                "metadata": {"annotations": annotations}, "spec": {"podCIDRs": ["10.244.3.0/24"]}, "status": {"addresses": own},
            });
            addresses_of(&serde_json::from_value(node).unwrap())
        };
        assert_eq!(addresses(serde_json::json!({})), ["10.0.0.7/32", "fd00::7/128"]);
        assert_eq!(addresses(serde_json::json!({FLANNEL: "vxlan"}))[2..], ["10.244.3.0/32"]);
        assert_eq!(addresses(serde_json::json!({(CALICO_TUNNELS[0]): "192.168.9.1"}))[2..], ["192.168.9.1/32"]);
    }
}
