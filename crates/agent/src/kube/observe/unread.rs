//! Finds changes of ConfigMaps and Secrets that no pod has read. Pods get their environment and `subPath` files only when they start, so
//! nothing shows whether the tenant can start with such a change.
//!
//! Before the agent changes such an object, it notes the running pods in [`READ_BY_ANNOTATION`](crate::kube::object::READ_BY_ANNOTATION).
//! The change is unread while only these pods run.

use roadstead_class::{Manifest, ObjectId, Rendered, reads_at_start};
use roadstead_core::reconcile::Part;
use serde_json::json;

use crate::kube::object::LiveObject;
use crate::kube::store::{ClusterState, NamespaceState};

/// What pods would get from one object if they started now.
struct Reading {
    /// A hash of the entries that pods read at their start.
    hash: String,
    /// The running pods that have read these keys. A restart of a container makes a new reader.
    pods: Vec<String>,
}

impl Reading {
    /// `None` if no running pod has read the object at its start.
    fn of(ns: &NamespaceState, rendered: &Rendered, id: &ObjectId, live: &LiveObject) -> Option<Self> {
        let managed = live.managed.to_value();
        let mut entries: Vec<_> = managed["data"].as_object()?.iter().collect();
        entries.retain(|(key, _)| rendered.part(Part::Workloads).any(|workload| reads_at_start(workload, id, key)));
        entries.sort_by_key(|(key, _)| *key);
        let reads = |workload: &&Manifest| entries.iter().any(|(key, _)| reads_at_start(workload, id, key));
        let workloads: Vec<String> = rendered.part(Part::Workloads).filter(reads).map(|workload| workload.id.to_string()).collect();
        let pods = ns.pods.values().filter(|pod| pod.has_running_containers() && workloads.iter().any(|workload| **workload == *pod.owner));
        let pods: Vec<String> = pods.map(|pod| format!("{}/{}", pod.uid, pod.restarts)).collect();
        (!pods.is_empty()).then(|| Self { hash: blake3::hash(json!(entries).to_string().as_bytes()).to_hex()[..16].to_owned(), pods })
    }

    /// The hash in the object's annotation, if the annotation names all pods.
    fn noted_hash<'a>(&self, live: &'a LiveObject) -> Option<&'a str> {
        let (hash, noted) = live.read_by.as_deref()?.split_once(' ')?;
        self.pods.iter().all(|pod| noted.split(' ').any(|noted| noted == pod)).then_some(hash)
    }
}

/// The annotation that an object needs before it is changed; `None` if it needs no new one.
pub(crate) fn note_before_change(ns: &NamespaceState, rendered: &Rendered, id: &ObjectId, live: &LiveObject) -> Option<String> {
    let reading = Reading::of(ns, rendered, id, live).filter(|reading| reading.noted_hash(live).is_none())?;
    Some(format!("{} {}", reading.hash, reading.pods.join(" ")))
}

/// Names an object whose present data no running pod has read.
pub(crate) fn warning(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let is_unread = |id: &&ObjectId| {
        let Some(live) = cluster.object(ns, id).filter(|live| live.read_by.is_some()) else { return false };
        Reading::of(ns, rendered, id, live).is_some_and(|reading| reading.noted_hash(live).is_some_and(|noted| noted != reading.hash))
    };
    let secrets = rendered.secrets.iter().map(|plan| &plan.manifest);
    let id = rendered.part(Part::Workloads).chain(secrets).map(|manifest| &manifest.id).find(is_unread)?;
    Some(format!(
        "{id} has changed, and no pod has started with it; delete a pod that reads it, or let the class restart its pods on a change"
    ))
}
