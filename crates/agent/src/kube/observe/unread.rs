//! Finds changes of ConfigMaps and Secrets that no pod has read. Pods get their environment and `subPath` files only when they start, so
//! nothing shows whether the tenant can start with such a change.
//!
//! Before the agent changes such an object, it notes the running pods in [`READ_BY_ANNOTATION`](crate::kube::object::READ_BY_ANNOTATION).
//! The change is unread while a workload has only these pods. The annotation has a line for each workload: its name, a hash of the data
//! that its pods have read, and these pods.

use std::collections::BTreeMap;

use roadstead_class::{Manifest, ObjectId, Rendered, reads_at_start};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use crate::kube::object::LiveObject;
use crate::kube::object::pods::SlimPod;
use crate::kube::store::{ClusterState, NamespaceState};

/// What the pods of one workload would get from one object if they started now.
struct Reading {
    /// Kind and name.
    workload: String,
    /// A hash of the entries that the pods read at their start.
    hash: String,
    /// The running pods. A restart of a container makes a new reader.
    pods: Vec<String>,
}

impl Reading {
    /// One reading for each workload whose running pods have read the object at their start.
    fn all(ns: &NamespaceState, rendered: &Rendered, id: &ObjectId, live: &LiveObject) -> Vec<Self> {
        Self::of_body(ns, rendered, id, &live.managed.to_value())
    }

    fn of_body(ns: &NamespaceState, rendered: &Rendered, id: &ObjectId, body: &Value) -> Vec<Self> {
        let of = |manifest: &Manifest| {
            let entries: BTreeMap<_, _> =
                body["data"].as_object().into_iter().flatten().filter(|(key, _)| reads_at_start(manifest, id, key)).collect();
            let workload = manifest.id.to_string();
            let pods = ns.pods.values().filter(|pod| (pod.has_running_containers() || pod.is_initializing()) && *pod.owner == *workload);
            let pods: Vec<String> = pods.map(reader).collect();
            let hash = || blake3::hash(json!(entries).to_string().as_bytes()).to_hex()[..16].to_owned();
            // A workload that reads all keys is affected by the first key that comes, and by the last that goes.
            let reads = !entries.is_empty() || reads_at_start(manifest, id, "");
            (reads && !pods.is_empty()).then(|| Self { workload, hash: hash(), pods })
        };
        rendered.part(Part::Workloads).filter_map(of).collect()
    }

    /// The workload's hash in the object's annotation, if the annotation names all its pods.
    fn noted_hash<'a>(&self, live: &'a LiveObject) -> Option<&'a str> {
        self.hash_of(&self.pods, live)
    }

    fn hash_of<'a>(&self, pods: &[String], live: &'a LiveObject) -> Option<&'a str> {
        let line = live.read_by.as_deref()?.lines().find_map(|line| line.strip_prefix(&self.workload)?.strip_prefix(' '))?;
        let (hash, noted) = line.split_once(' ')?;
        pods.iter().all(|pod| noted.split(' ').any(|noted| noted == pod)).then_some(hash)
    }
}

fn reader(pod: &SlimPod) -> String {
    format!("{}/{}", pod.uid, pod.restarts)
}

/// The objects that have a note.
fn noted<'a>(
    cluster: &'a ClusterState,
    ns: &'a NamespaceState,
    rendered: &'a Rendered,
) -> impl Iterator<Item = (&'a ObjectId, &'a LiveObject)> {
    let objects = rendered.part(Part::Workloads).chain(rendered.secrets.iter().map(|plan| &plan.manifest));
    objects.filter_map(|Manifest { id, .. }| Some((id, cluster.object(ns, id).filter(|live| live.read_by.is_some())?)))
}

/// Whether a pod has started with data that has changed since.
pub(super) fn has_old_data(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered, pod: &SlimPod) -> bool {
    noted(cluster, ns, rendered).any(|(id, live)| {
        let is_old = |it: &Reading| it.workload == *pod.owner && it.hash_of(&[reader(pod)], live).is_some_and(|noted| noted != it.hash);
        Reading::all(ns, rendered, id, live).iter().any(is_old)
    })
}

/// The annotation that an object needs before it is changed; `None` if it needs no new one.
pub(crate) fn note_before_change(ns: &NamespaceState, rendered: &Rendered, id: &ObjectId, live: &LiveObject) -> Option<String> {
    let readings = Reading::all(ns, rendered, id, live);
    let line = |it: &Reading| format!("{} {} {}\n", it.workload, it.noted_hash(live).unwrap_or(&it.hash), it.pods.join(" "));
    readings.iter().any(|reading| reading.noted_hash(live).is_none()).then(|| readings.iter().map(line).collect())
}

/// The annotation for an object with this body that running pods have started without; `None` if no such pod would have read it.
pub(crate) fn note_of_absence(ns: &NamespaceState, rendered: &Rendered, id: &ObjectId, body: &Value) -> Option<String> {
    let readings = Reading::of_body(ns, rendered, id, body);
    (!readings.is_empty()).then(|| readings.iter().map(|it| format!("{} absent {}\n", it.workload, it.pods.join(" "))).collect())
}

/// Names an object whose present data no running pod of some workload has read.
pub(crate) fn warning(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    noted(cluster, ns, rendered).find_map(|(id, live)| {
        let is_unread = |reading: &Reading| reading.noted_hash(live).is_some_and(|noted| noted != reading.hash);
        let workload = Reading::all(ns, rendered, id, live).into_iter().find(is_unread)?.workload;
        Some(format!(
            "{id} has changed, and no pod of {workload} has started with it; delete one of these pods, or let the class restart its pods on \
             a change"
        ))
    })
}

/// Names a running pod that has started with data that has changed since, although other pods may have the present data.
pub(crate) fn outdated_pod(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let (name, _) = ns.pods.iter().find(|(_, pod)| pod.has_running_containers() && has_old_data(cluster, ns, rendered, pod))?;
    Some(format!("pod {name} has started with a ConfigMap or Secret that has changed since; delete that pod"))
}

/// Names a pod that is still ending, and has started before a caller's last change of a secret that restarts it.
pub(crate) fn ending_pod(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let given = rendered.secrets.iter().filter(|plan| plan.given().is_some() && plan.restart_on_change);
    let notes: Vec<&str> = given.filter_map(|plan| cluster.object(ns, &plan.manifest.id)?.read_by.as_deref()).collect();
    let is_noted = |pod: &SlimPod| notes.iter().any(|note| note.contains(&format!(" {}/", pod.uid)));
    let (name, _) = ns.pods.iter().find(|(_, pod)| pod.deleting && !pod.ended && is_noted(pod))?;
    Some(format!("pod {name} has the earlier values of a secret, and has not ended yet"))
}
