//! Finds pods of an earlier class version that Kubernetes does not replace in time, or not at all.

use roadstead_class::{Manifest, ObjectId, Rendered, uses_claim};
use roadstead_core::reconcile::Part;

use crate::kube::object::LiveObject;
use crate::kube::store::{ClusterState, NamespaceState};

/// The workloads whose pods still use a volume that the rendering gives to another workload instead, as after a change of the name.
/// Kubernetes lets pods on one node share such a volume, so these workloads must end before the others start.
pub(crate) fn outgoing<'a>(cluster: &'a ClusterState, ns: &'a NamespaceState, rendered: &Rendered) -> Vec<(ObjectId, &'a LiveObject)> {
    let workloads = rendered.parts.get(&Part::Workloads).map_or(&[][..], Vec::as_slice);
    let is_exclusive = |claim: &&Manifest| claim.body["spec"]["accessModes"][0] != "ReadWriteMany";
    let mut found = Vec::new();
    for claim in rendered.volumes.values().filter(is_exclusive).map(|claim| claim.id.name.as_str()) {
        let users: Vec<String> = workloads.iter().filter(|user| uses_claim(user, claim)).map(|user| user.id.to_string()).collect();
        let pods = ns.pods.values().filter(|pod| !users.is_empty() && !pod.ended && pod.claims.iter().any(|used| **used == *claim));
        for pod in pods.filter(|pod| users.iter().all(|user| *user != *pod.owner)) {
            let mut recorded = ns.recorded().into_iter().flat_map(|record| &record.objects).map(|object| object.id());
            let owner = recorded.find(|id| matches!(id.kind.as_str(), "Deployment" | "StatefulSet") && id.to_string() == *pod.owner);
            found.extend(owner.and_then(|id| cluster.object(ns, &id).map(|live| (id, live))));
        }
    }
    found
}

/// Names a StatefulSet that keeps all its pods with an earlier template.
pub(super) fn warning(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let mut workloads = rendered.parts.get(&Part::Workloads)?.iter().map(|manifest| &manifest.id);
    let id = workloads.find(|id| cluster.object(ns, id).is_some_and(|live| live.keeps_old_pods))?;
    Some(format!("{id}: no pod has the present template, because of its updateStrategy; delete a pod, or lower the partition"))
}
