//! Finds out why the pods of a workload are not created. For a StatefulSet, Job or DaemonSet, only the events of the workload contain the
//! reason.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use kube::{Api, Client};
use tokio::time::Instant;

use crate::kube::requests::call;
use crate::kube::store::Store;

/// Pause between two searches for workloads without pods.
const SEARCH_EVERY: Duration = Duration::from_secs(3);
/// The largest number of workloads whose events are read after one search.
const MAX_WORKLOADS: usize = 10;
/// Pause before the events of the same workload are read again.
const READ_AGAIN: Duration = Duration::from_secs(30);
/// The largest number of events that are read for one workload.
const MAX_EVENTS: u32 = 20;

/// Searches for workloads without pods, and stores the reasons. Runs until it is aborted.
pub(crate) async fn run(client: Client, store: Arc<Store>) {
    // When the events of each workload were read, by namespace and workload.
    let mut read: HashMap<(String, String), Instant> = HashMap::new();
    loop {
        tokio::time::sleep(SEARCH_EVERY).await;
        read.retain(|_, at| at.elapsed() < READ_AGAIN);
        for (namespace, kind, name) in without_pods(&store, &read) {
            let workload = format!("{kind}/{name}");
            read.insert((namespace.clone(), workload.clone()), Instant::now());
            let error = newest_warning(&client, &namespace, &kind, &name).await;
            let known = store.read().namespaces.get(&namespace).and_then(|ns| ns.pod_errors.get(workload.as_str()).cloned());
            if let Some(error) = error
                && known.as_deref() != Some(&*error)
            {
                store.change_namespace(&namespace, |ns| drop(ns.pod_errors.insert(workload.into(), error.into())));
            }
        }
    }
}

/// Namespace, kind and name of unready StatefulSets, Jobs and DaemonSets of tenants, and of Jobs without pods. Skips a workload if one of its pods reports a problem.
fn without_pods(store: &Store, read: &HashMap<(String, String), Instant>) -> Vec<(String, String, String)> {
    let cluster = store.read();
    let mut found = Vec::new();
    for (namespace, ns) in cluster.namespaces.iter().filter(|(_, ns)| ns.object.as_ref().is_some_and(|object| object.tenant.is_some())) {
        for (kind, objects) in &ns.objects {
            let kind = &cluster.kinds[*kind].kind.kind;
            if !matches!(kind.as_str(), "StatefulSet" | "Job" | "DaemonSet") {
                continue;
            }
            for (name, live) in objects.iter().filter(|(_, live)| live.not_ready.is_some() || kind == "Job" && !live.stopped) {
                let workload = format!("{kind}/{name}");
                let is_explained =
                    ns.pods.values().any(|pod| *pod.owner == *workload && (pod.trouble.is_some() || live.not_ready.is_none()));
                if !is_explained && !read.contains_key(&(namespace.clone(), workload)) && found.len() < MAX_WORKLOADS {
                    found.push((namespace.clone(), kind.clone(), name.to_string()));
                }
            }
        }
    }
    found
}

async fn newest_warning(client: &Client, namespace: &str, kind: &str, name: &str) -> Option<String> {
    let events: Api<Event> = Api::namespaced(client.clone(), namespace);
    let params =
        ListParams::default().fields(&format!("involvedObject.kind={kind},involvedObject.name={name},type=Warning")).limit(MAX_EVENTS);
    let listed = call("events", events.list(&params)).await.ok()?;
    let when = |event: &Event| event.last_timestamp.clone().map(|time| time.0).or_else(|| event.event_time.clone().map(|time| time.0));
    let newest = listed.items.into_iter().max_by_key(when)?;
    newest.message
}
