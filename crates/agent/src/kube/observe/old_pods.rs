//! Finds what Kubernetes does not replace in time, or not at all: pods and objects of an earlier class version or run.

use roadstead_class::{HARMLESS_DELETION, Manifest, ObjectId, Rendered, reads_if_present, scales};
use roadstead_core::reconcile::Part;

use super::ownership::{may_delete, may_delete_outside};
use crate::kube::object::LiveObject;
use crate::kube::object::pods::SlimPod;
use crate::kube::store::{ClusterState, NamespaceState};

/// The kinds of objects without which a pod may not start.
const USED_BY_PODS: [&str; 5] = ["ConfigMap", "Secret", "ServiceAccount", "Role", "RoleBinding"];

/// Whether a StatefulSet keeps a pod of an earlier template.
pub(super) fn are_kept(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> bool {
    rendered.part(Part::Workloads).any(|manifest| cluster.object(ns, &manifest.id).is_some_and(|live| live.keeps_any_old_pod))
}

/// The objects of a part that are no longer rendered, still exist and may be deleted. What a kept pod may need for its next start stays,
/// and so does a [`kept_resource`].
pub(crate) fn prunable<'a>(
    cluster: &'a ClusterState,
    ns: &'a NamespaceState,
    part: Part,
    rendered: &'a Rendered,
) -> impl Iterator<Item = (ObjectId, &'a LiveObject)> {
    let stale = ns.recorded().into_iter().flat_map(move |record| record.stale(part, rendered));
    let unneeded = stale.filter(|id| !(USED_BY_PODS.contains(&id.kind.as_str()) && are_kept(cluster, ns, rendered)));
    unneeded.filter_map(|id| {
        cluster.object(ns, &id).filter(|live| may_delete(&id, live) && !may_delete_outside(ns, &id, live)).map(|live| (id, live))
    })
}

/// Names a resource that is no longer rendered, and stays because of its finalizer. A renamed resource, or the next version, may stand for
/// the same database, and no backup contains that database.
pub(super) fn kept_resource(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let is_kept = |id: &ObjectId| cluster.object(ns, id).is_some_and(|live| may_delete(id, live) && may_delete_outside(ns, id, live));
    let record = ns.recorded()?;
    let id = Part::ALL.into_iter().flat_map(|part| record.stale(part, rendered)).find(is_kept)?;
    let (annotation, harmless) = HARMLESS_DELETION;
    Some(format!(
        "{id} is kept although the class no longer has it, because a finalizer might delete what the tenant still uses: make its \
         controller keep that, and annotate it with {annotation}={harmless}; or delete the resource, if no tenant needs that"
    ))
}

/// Names a pod that a StatefulSet keeps with an earlier template. With `only_untried`, the pod counts only if it leaves the tenant's version
/// unproven: see [`LiveObject::keeps_old_pods`]. An old pod that is younger than a new one shows an undo, too.
pub(super) fn warning(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered, only_untried: bool) -> Option<String> {
    rendered.part(Part::Workloads).find_map(|Manifest { id, .. }| {
        let live = cluster.object(ns, id).filter(|live| live.keeps_any_old_pod)?;
        let (update, workload) = (live.rolling_update.as_ref()?, id.to_string());
        let pods = || ns.pods.iter().filter(|(_, pod)| *pod.owner == *workload && !pod.deleting);
        let is_undone = |name: &str, pod: &SlimPod| {
            !update.is_kept_by_partition(name) && pods().any(|(_, new)| !update.is_old(new) && new.created_at < pod.created_at)
        };
        let counts = |name: &str, pod: &SlimPod| update.is_old(pod) && (!only_untried || live.keeps_old_pods || is_undone(name, pod));
        let (name, _) = pods().filter(|(name, pod)| counts(name, pod)).max_by_key(|(name, _)| *name)?;
        let remedy = if update.is_kept_by_partition(name) { "lower the partition" } else { "delete that pod" };
        Some(format!("{id}: pod {name} does not have the present template, because of the updateStrategy; {remedy}"))
    })
}

/// Names a workload that someone else has scaled to zero, and whose class names no replicas that the agent could restore.
pub(super) fn scaled_down(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let is_down = |Manifest { id, body }: &&Manifest| {
        let is_zero = cluster.object(ns, id).is_some_and(|live| !live.wants_pods && !live.held_stopped);
        // Zero replicas turn an autoscaler off.
        let scales_it =
            |other: &Manifest| other.id.kind == "HorizontalPodAutoscaler" && other.body["spec"]["scaleTargetRef"]["name"] == id.name;
        let has_autoscaler = || body["spec"]["replicas"] != 0 && rendered.part(Part::Workloads).any(scales_it);
        scales(&id.kind) && is_zero && (has_autoscaler() || body["spec"]["replicas"].is_null() && !rendered.cedes(id, "replicas"))
    };
    let id = &rendered.part(Part::Workloads).find(is_down)?.id;
    Some(format!("{id} was scaled to zero by hand, and stays so; scale it up again"))
}

/// Whether a workload has a ready pod. Its other pods may be sick, or belong to an update that has failed.
pub(crate) fn is_serving(ns: &NamespaceState, id: &ObjectId, live: &LiveObject) -> bool {
    let is_ready = |pod: &SlimPod| pod.has_running_containers() && pod.trouble.is_none() && *pod.owner == id.to_string();
    live.wants_pods && !live.held_stopped && (live.not_ready.is_none() || ns.pods.values().any(is_ready))
}

/// The objects that are no longer rendered, and could keep the rendered workloads from ever becoming ready: Jobs and CronJobs that still work
/// on the tenant's data, autoscalers, and ConfigMaps and Secrets that new pods would read although they are optional.
pub(crate) fn in_the_way<'a>(cluster: &'a ClusterState, ns: &'a NamespaceState, rendered: &Rendered) -> Vec<(ObjectId, &'a LiveObject)> {
    let stale =
        ns.recorded().into_iter().flat_map(|record| record.stale(Part::Workloads, rendered).chain(record.stale(Part::Secrets, rendered)));
    let harms = |id: &ObjectId, live: &LiveObject| match id.kind.as_str() {
        "Job" | "CronJob" | "HorizontalPodAutoscaler" => !live.stopped,
        _ => rendered.part(Part::Workloads).any(|workload| reads_if_present(workload, id)),
    };
    let must_go = |id: &ObjectId, live: &LiveObject| may_delete(id, live) && !may_delete_outside(ns, id, live) && harms(id, live);
    stale.filter_map(|id| cluster.object(ns, &id).filter(|live| must_go(&id, live)).map(|live| (id, live))).collect()
}
