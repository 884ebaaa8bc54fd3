//! Finds the workloads whose pods must end before the rendered workloads start, because they hold a volume or the quota.

use roadstead_class::{Manifest, ObjectId, Rendered, scales, uses_claim};
use roadstead_core::reconcile::Part;

use super::differences::check_object;
use super::ownership::may_delete;
use crate::kube::object::LiveObject;
use crate::kube::store::{ClusterState, NamespaceState};

/// How the API server's message begins when it refuses a pod because of a ResourceQuota.
const QUOTA_REFUSAL: &str = "exceeded quota";

/// A Deployment or StatefulSet whose pods must end. The object is `None` if it is gone already.
pub(crate) type Outgoing<'a> = (ObjectId, Option<&'a LiveObject>);

/// The workloads whose pods must end before other pods get their volume, because Kubernetes lets all pods on one node write to it. Either the
/// rendering gives the volume to another workload, as after a change of the name; or the workload was stopped, scaled to zero or deleted, and
/// should run again; or it [changes again](changes_again) while its pods end.
pub(crate) fn holding_volumes<'a>(cluster: &'a ClusterState, ns: &'a NamespaceState, rendered: &Rendered) -> Vec<Outgoing<'a>> {
    let is_exclusive = |claim: &&Manifest| claim.body["spec"]["accessModes"][0] != "ReadWriteMany";
    let mut found = Vec::new();
    for claim in rendered.volumes.values().filter(is_exclusive).map(|claim| claim.id.name.as_str()) {
        let users: Vec<&ObjectId> = rendered.part(Part::Workloads).filter(|user| uses_claim(user, claim)).map(|user| &user.id).collect();
        let pods = ns.pods.values().filter(|pod| !users.is_empty() && !pod.ended && pod.claims.iter().any(|used| **used == *claim));
        for pod in pods {
            let mut recorded = ns.recorded().into_iter().flat_map(|record| &record.objects).map(|object| object.id());
            let Some(id) = recorded.find(|id| scales(&id.kind) && id.to_string() == *pod.owner) else { continue };
            let live = cluster.object(ns, &id);
            // A StatefulSet waits for its own pods.
            let is_stopped = |live: &LiveObject| (live.held_stopped || !live.wants_pods) && id.kind == "Deployment";
            let are_ending = || ns.pods.values().all(|other| other.owner != pod.owner || other.deleting || other.ended);
            let is_undone = || pod.deleting && are_ending() && changes_again(cluster, ns, rendered, &pod.owner);
            if live.map_or(pod.deleting, |live| !users.contains(&&id) || is_stopped(live) || is_undone()) {
                found.push((id, live));
            }
        }
    }
    found
}

/// Whether a Deployment with the strategy `Recreate` is not ready, and differs from its rendering. That strategy waits only for pods with another
/// template, so an undo would start a pod beside the one that is still ending.
fn changes_again(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered, workload: &str) -> bool {
    let recreates = |it: &&Manifest| it.body["spec"]["strategy"]["type"] == "Recreate" && it.id.to_string() == workload;
    rendered.part(Part::Workloads).filter(recreates).any(|manifest| {
        let live = cluster.object(ns, &manifest.id).filter(|live| live.not_ready.is_some());
        live.is_some_and(|live| check_object(cluster, ns, manifest, rendered, live).is_err())
    })
}

/// Whether a Deployment [changes again](changes_again), and its controller may be about to delete a ready pod with a volume.
pub(crate) fn awaits_recreation(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> bool {
    let mut ready = ns.pods.values().filter(|pod| !pod.ended && !pod.deleting && pod.trouble.is_none() && !pod.claims.is_empty());
    ready.any(|pod| changes_again(cluster, ns, rendered, &pod.owner))
}

/// Whether a Deployment is gone, and its pod with a volume is not being deleted yet.
pub(crate) fn awaits_collection(cluster: &ClusterState, ns: &NamespaceState) -> bool {
    let recorded = ns.recorded().into_iter().flat_map(|record| &record.objects).map(|object| object.id());
    let mut gone = recorded.filter(|id| id.kind == "Deployment" && cluster.object(ns, id).is_none());
    gone.any(|id| ns.pods.values().any(|pod| !pod.ended && !pod.deleting && !pod.claims.is_empty() && *pod.owner == id.to_string()))
}

/// The workloads that are no longer rendered and still run, if the quota refuses a pod of the rendered ones. Old workloads are deleted when
/// the new ones are ready, which would then never happen.
pub(crate) fn holding_quota<'a>(cluster: &'a ClusterState, ns: &'a NamespaceState, rendered: &Rendered) -> Vec<Outgoing<'a>> {
    let is_refused = |manifest: &Manifest| {
        let Some(why) = cluster.object(ns, &manifest.id).and_then(|live| live.not_ready.as_deref()) else { return false };
        why.contains(QUOTA_REFUSAL) || ns.pod_errors.get(manifest.id.to_string().as_str()).is_some_and(|why| why.contains(QUOTA_REFUSAL))
    };
    let record = ns.recorded().filter(|_| rendered.part(Part::Workloads).any(is_refused));
    let stale = record.into_iter().flat_map(|record| record.stale(Part::Workloads, rendered)).filter(|id| scales(&id.kind));
    let running = |id| cluster.object(ns, &id).filter(|live| !live.held_stopped && may_delete(&id, live)).map(|live| (id, Some(live)));
    stale.filter_map(running).collect()
}
