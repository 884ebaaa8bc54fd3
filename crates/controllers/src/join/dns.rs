//! Finds NodeLocal DNSCache. It answers in the node's network, so the rule that lets tenants ask the DNS namespace does not match it.

use std::net::IpAddr;

use k8s_openapi::api::apps::v1::DaemonSet;
use kube::ResourceExt;

use super::cluster::KubeCluster;
use super::site::SiteSettings;

/// Lets tenants ask the cache, unless the settings name addresses. Returns a note for the user.
pub(super) async fn find_cache(kube: &KubeCluster, site: &mut SiteSettings) -> Option<String> {
    if !site.dns_addresses.is_empty() {
        return None;
    }
    site.dns_addresses = kube.daemon_sets().await.ok()?.iter().find_map(addresses_of)?;
    Some(format!("the cluster has NodeLocal DNSCache, so the agent gets --dns-address for {}", site.dns_addresses.join(" and ")))
}

/// The CIDRs in the cache's flag `-localip`.
fn addresses_of(set: &DaemonSet) -> Option<Vec<String>> {
    let is_cache = set.namespace()? == "kube-system" && set.name_any().replace('-', "") == "nodelocaldns";
    let containers = &set.spec.as_ref().filter(|_| is_cache)?.template.spec.as_ref()?.containers;
    let words = containers.iter().flat_map(|it| it.args.iter().flatten()).flat_map(|word| word.split('='));
    let addresses = words.skip_while(|word| !word.ends_with("-localip")).nth(1)?.split(',');
    addresses
        .map(|it| {
            it.parse::<IpAddr>().ok().filter(|it| !it.is_unspecified()).map(|it| format!("{it}/{}", if it.is_ipv4() { 32 } else { 128 }))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_cache_of_the_cluster_itself_opens_addresses() {
        let found = |namespace| {
            let pod = json!({"containers": [{"name": "cache", "args": ["-localip", "169.254.20.10,10.0.0.10", "-conf", "file"]}]});
            let set = json!({"metadata": {"name": "node-local-dns", "namespace": namespace}, "spec": {"selector": {}, "template": {"spec": pod}}});
            addresses_of(&serde_json::from_value(set).unwrap())
        };
        assert_eq!(found("kube-system").unwrap(), ["169.254.20.10/32", "10.0.0.10/32"]);
        assert_eq!(found("a-tenant"), None);
    }
}
