//! Finds changes of ConfigMaps that no pod has read. Pods read their environment only when they start, so nothing shows whether the tenant
//! can start with such a change.
//!
//! Before the agent changes the data, it notes the running pods in [`READ_BY_ANNOTATION`](crate::kube::object::READ_BY_ANNOTATION). The
//! change is unread while only these pods run.

use roadstead_class::{Manifest, Rendered, reads_at_start};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use crate::kube::object::LiveObject;
use crate::kube::store::{ClusterState, NamespaceState};

/// The annotation that a ConfigMap needs before it becomes like `map`; `None` if it needs no new one.
pub(crate) fn note_before_change(ns: &NamespaceState, rendered: &Rendered, map: &Manifest, live: &LiveObject) -> Option<String> {
    let pods = readers(ns, rendered, map);
    if pods.is_empty() || hash_read_by(live, &pods).is_some() {
        return None;
    }
    let before = hash(rendered, map, &live.managed.to_value());
    (before != hash(rendered, map, &map.body)).then(|| format!("{before} {}", pods.join(" ")))
}

/// Names a ConfigMap whose present data no running pod has read.
pub(crate) fn warning(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let is_unread = |map: &&Manifest| {
        let Some(live) = cluster.object(ns, &map.id).filter(|live| live.read_by.is_some()) else { return false };
        let pods = readers(ns, rendered, map);
        !pods.is_empty() && hash_read_by(live, &pods).is_some_and(|read| read != hash(rendered, map, &map.body))
    };
    let id = &rendered.part(Part::Workloads).find(is_unread)?.id;
    Some(format!("{id} has changed, and no pod has started with it; delete a pod that reads it, or mark it with roadstead.dev/on-change"))
}

/// The running pods that read a ConfigMap into their environment. A restart of a container makes a new reader.
fn readers(ns: &NamespaceState, rendered: &Rendered, map: &Manifest) -> Vec<String> {
    let data = map.body["data"].as_object().filter(|_| map.id.kind == "ConfigMap");
    let reads = |workload: &&Manifest| data.is_some_and(|data| data.keys().any(|key| reads_at_start(workload, &map.id.name, key)));
    let workloads: Vec<String> = rendered.part(Part::Workloads).filter(reads).map(|workload| workload.id.to_string()).collect();
    let pods = ns.pods.values().filter(|pod| pod.has_running_containers() && workloads.iter().any(|workload| **workload == *pod.owner));
    pods.map(|pod| format!("{}/{}", pod.uid, pod.restarts)).collect()
}

/// The hash in a ConfigMap's annotation, if the annotation names all these pods.
fn hash_read_by<'a>(live: &'a LiveObject, pods: &[String]) -> Option<&'a str> {
    let (hash, noted) = live.read_by.as_deref()?.split_once(' ')?;
    pods.iter().all(|pod| noted.split(' ').any(|noted| noted == pod)).then_some(hash)
}

/// A hash of the entries in `body`, one state of the ConfigMap `map`, that pods read into their environment.
fn hash(rendered: &Rendered, map: &Manifest, body: &Value) -> String {
    let is_read = |key: &str| rendered.part(Part::Workloads).any(|workload| reads_at_start(workload, &map.id.name, key));
    let mut entries: Vec<_> = body["data"].as_object().into_iter().flatten().filter(|(key, _)| is_read(key)).collect();
    entries.sort_by_key(|(key, _)| *key);
    blake3::hash(json!(entries).to_string().as_bytes()).to_hex()[..16].to_owned()
}
