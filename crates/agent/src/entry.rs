//! Finds the address at which traffic enters a cluster, in the status of its Gateway or of its tenants' Ingresses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::runtime::watcher::{Config, Event};
use kube::{Api, Client};
use roadstead_class::{Site, TENANT_LABEL, TrafficEntry};
use roadstead_core::model::ClusterEntry;
use roadstead_core::model::routes::{MAX_ENTRY_ADDRESSES, is_entry_address};
use serde_json::Value;
use tokio::sync::watch;
use tracing::{debug, warn};

use crate::watch_stream;

/// The longest pause after a failure of the watch. Rights or the Gateway API may be added at any time.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// How long the first report waits for the address. A report without an address would remove the address that is already known.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends the cluster's entry to `found`, at the start and after every change. Addresses in the settings take precedence over the status of objects.
pub async fn follow(client: Client, site: Site, found: watch::Sender<Option<ClusterEntry>>) {
    let resource = |group, kind, plural| ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, "v1", kind), plural);
    let (api, config) = match &site.entry {
        TrafficEntry::Ingress { .. } if site.entry_addresses.is_empty() => {
            (Api::all_with(client, &resource("networking.k8s.io", "Ingress", "ingresses")), Config::default().labels(TENANT_LABEL))
        }
        TrafficEntry::Gateway { name, namespace } if site.entry_addresses.is_empty() => (
            Api::namespaced_with(client, namespace, &resource("gateway.networking.k8s.io", "Gateway", "gateways")),
            Config::default().fields(&format!("metadata.name={name}")),
        ),
        TrafficEntry::None | TrafficEntry::Ingress { .. } | TrafficEntry::Gateway { .. } => return publish(&found, site.entry_addresses),
    };
    let stop_waiting = async {
        tokio::time::sleep(FIRST_LIST_TIMEOUT).await;
        if found.borrow().is_none() {
            warn!(
                "the Gateway or Ingresses cannot be listed, so the entry's address is unknown: join the cluster again, or add --entry-address"
            );
            publish(&found, Vec::new());
        }
    };
    tokio::join!(watch_addresses(api, config, &found), stop_waiting);
}

async fn watch_addresses(api: Api<DynamicObject>, config: Config, found: &watch::Sender<Option<ClusterEntry>>) {
    let mut by_uid = BTreeMap::new();
    let mut events = watch_stream::events(api, config, LONGEST_PAUSE).boxed();
    while let Some(event) = events.next().await {
        let is_complete = matches!(event, Ok(Event::InitDone | Event::Apply(_) | Event::Delete(_)));
        match event {
            Ok(Event::Init) => by_uid.clear(),
            Ok(Event::InitApply(object) | Event::Apply(object)) => {
                drop(by_uid.insert(object.metadata.uid, addresses_in(&object.data["status"])))
            }
            Ok(Event::Delete(object)) => drop(by_uid.remove(&object.metadata.uid)),
            Ok(Event::InitDone) => {}
            Err(error) => debug!(%error, "the watch of the entry's address failed and continues"),
        }
        if is_complete {
            let known = found.borrow().clone().unwrap_or_default().addresses;
            publish(found, shared_addresses(by_uid.values(), known));
        }
    }
}

fn publish(found: &watch::Sender<Option<ClusterEntry>>, addresses: Vec<String>) {
    let entry = ClusterEntry { addresses, support: None };
    found.send_if_modified(|known| known.replace(entry.clone()).is_none_or(|known| known != entry));
}

/// The addresses in the status of a Gateway or an Ingress, sorted.
#[must_use]
pub fn addresses_in(status: &Value) -> Vec<String> {
    let items = [&status["addresses"], &status["loadBalancer"]["ingress"]].into_iter().filter_map(Value::as_array).flatten();
    let items = items.filter(|item| matches!(item["type"].as_str(), None | Some("IPAddress" | "Hostname")));
    let texts = items.filter_map(|item| ["value", "ip", "hostname"].into_iter().find_map(|field| item[field].as_str()));
    let sorted: BTreeSet<&str> = texts.filter(|text| is_entry_address(text)).collect();
    sorted.into_iter().take(MAX_ENTRY_ADDRESSES).map(str::to_owned).collect()
}

/// Returns the addresses that at least half of the objects share. With this rule, the cluster keeps an address while a controller updates
/// one Ingress after the other. Returns no address if each Ingress has its own load balancer. Returns `known` if no object has an address.
fn shared_addresses<'a>(objects: impl Iterator<Item = &'a Vec<String>>, known: Vec<String>) -> Vec<String> {
    let mut counts = BTreeMap::<&Vec<String>, usize>::new();
    for addresses in objects.filter(|addresses| !addresses.is_empty()) {
        *counts.entry(addresses).or_default() += 1;
    }
    let total: usize = counts.values().sum();
    match counts.into_iter().max_by_key(|(_, count)| *count) {
        None => known,
        Some((addresses, count)) if count == total || (count > 1 && 2 * count >= total) => addresses.clone(),
        Some(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn addresses_are_read_from_gateways_and_ingresses() {
        let gateway = json!({"addresses": [{"value": "203.0.113.7"}, {"type": "Hostname", "value": "lb.example"}, {"type": "NamedAddress", "value": "a"}]});
        let ingress = json!({"loadBalancer": {"ingress": [{"hostname": "lb.example"}, {"ip": "203.0.113.7"}, {"hostname": ""}]}});
        assert_eq!([addresses_in(&gateway), addresses_in(&ingress)], [["203.0.113.7", "lb.example"]; 2]);
        assert!(addresses_in(&Value::Null).is_empty());
    }

    #[test]
    fn only_an_address_that_ingresses_share_is_the_clusters_entry() {
        let shared = |objects: &[&str]| {
            let objects: Vec<Vec<String>> = objects.iter().map(|text| text.split_whitespace().map(str::to_owned).collect()).collect();
            shared_addresses(objects.iter(), vec!["known".to_owned()])
        };
        assert_eq!(shared(&["a", ""]), ["a"]);
        assert_eq!(shared(&["a", "b", "a"]), ["a"]);
        assert_eq!(shared(&[""]), ["known"]);
        assert!(shared(&["a", "b"]).is_empty());
    }
}
