//! Finds out why a tenant that a move stops might not stop, or not start again. Each reason is a message for people.

use roadstead_class::{ObjectId, Rendered, scales};
use roadstead_core::reconcile::Part;

use super::old_pods::is_serving;
use super::stop_blockers::foreign_work;
use super::{hooks, quota_fit, unread};
use crate::kube::object::LiveObject;
use crate::kube::object::labels::CORDON_TAINT;
use crate::kube::store::{ClusterState, NamespaceState};

/// The first reason for which a move should not stop a tenant.
pub(super) fn of_move(cluster: &ClusterState, ns: &NamespaceState, rendered: Option<&Rendered>, is_stopped: bool) -> Option<String> {
    let is_too_large = || rendered.is_some_and(|rendered| !is_stopped && quota_fit::is_scaled_beyond(cluster, ns, rendered));
    let too_large = "its workloads are scaled beyond its quota, so one of them may get no pod at the next start";
    in_pods(cluster, ns, rendered).or_else(|| on_cordoned_node(cluster, ns)).or_else(|| is_too_large().then(|| too_large.to_owned()))
}

/// The reason for which a tenant that still has a ready pod should not return by itself. A cordoned node does not count, because it may be
/// the very cause of the failure.
pub(super) fn of_return(cluster: &ClusterState, ns: &NamespaceState, rendered: Option<&Rendered>) -> Option<String> {
    ns.pods.values().find(|pod| pod.has_running_containers() && pod.trouble.is_none() && pod.is_of_scaled_workload())?;
    in_pods(cluster, ns, rendered)
}

fn in_pods(cluster: &ClusterState, ns: &NamespaceState, rendered: Option<&Rendered>) -> Option<String> {
    let untried = || still_serving(cluster, ns, rendered?).or_else(|| unread::warning(cluster, ns, rendered?));
    let hook = || {
        ns.pods.values().find(|pod| pod.has_running_containers() && pod.is_of_scaled_workload())?;
        Some(format!("the hook {} has not completed", hooks::open(cluster, ns, rendered?)?.job.id))
    };
    foreign_work(cluster, ns).map(|work| work.to_string()).or_else(hook).or_else(untried).or_else(|| with_finalizer(ns))
}

/// Names a workload that serves the tenant with pods of an earlier configuration, while the present one has not proved to work.
fn still_serving(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let holds = |id: &ObjectId, test: fn(&LiveObject) -> bool| cluster.object(ns, id).is_some_and(test);
    let mut own = rendered.part(Part::Workloads).map(|manifest| &manifest.id);
    let mut stale = ns.recorded().into_iter().flat_map(|record| record.stale(Part::Workloads, rendered));
    let updated = own.find(|id| holds(id, |live| live.is_replacing_pods || live.keeps_old_pods)).cloned();
    let serves = |id: &ObjectId| cluster.object(ns, id).is_some_and(|live| !live.controlled && is_serving(ns, id, live));
    let id = updated.or_else(|| stale.find(|id| scales(&id.kind) && serves(id)))?;
    Some(match evicted_pod(cluster, ns, &id) {
        Some(pod) => format!("pod {pod} of {id} is ending, and its successor is not ready yet"),
        None => format!("{id} still serves it with pods from before its last change, and the new ones have not become ready"),
    })
}

/// An ending pod of a StatefulSet that has only pods of its present template. The set's status does not count such a pod as updated.
fn evicted_pod<'a>(cluster: &ClusterState, ns: &'a NamespaceState, id: &ObjectId) -> Option<&'a str> {
    let (update, owner) = (cluster.object(ns, id)?.rolling_update.as_ref()?, id.to_string());
    let pods = || ns.pods.iter().filter(|(_, pod)| *pod.owner == *owner);
    pods().find(|(_, pod)| pod.deleting).filter(|_| pods().all(|(_, pod)| update.is_updated(pod))).map(|(name, _)| &**name)
}

/// Names a serving pod that might get no node again after a stop: its node is cordoned or tainted, and its volumes may be bound to that node,
/// or all other nodes repel it too.
pub(crate) fn on_cordoned_node(cluster: &ClusterState, ns: &NamespaceState) -> Option<String> {
    ns.pods.iter().filter(|(_, pod)| pod.has_running_containers() && !pod.is_named_holder).find_map(|(name, pod)| {
        let taint_of = |node: &str| cluster.taints.get(node)?.iter().find(|key| pod.is_repelled_by(key));
        let node = pod.node.as_deref()?;
        let taint = taint_of(node).filter(|_| !pod.claims.is_empty() || cluster.nodes.keys().all(|node| taint_of(node).is_some()))?;
        let (state, remedy) = if taint == CORDON_TAINT {
            ("cordoned", format!("uncordon {node}"))
        } else {
            ("tainted", format!("taint node {node} {taint}-"))
        };
        Some(format!("pod {name} runs on the {state} node {node}, and may find no node if the move fails; run `kubectl {remedy}`"))
    })
}

/// Names a serving pod of a StatefulSet that a finalizer might keep after a stop, so that no pod could take its place.
pub(crate) fn with_finalizer(ns: &NamespaceState) -> Option<String> {
    let mut serving = ns.pods.iter().filter(|(_, pod)| pod.has_running_containers());
    let (name, finalizer) = serving.find_map(|(name, pod)| Some((name, pod.finalizer.as_ref()?)))?;
    Some(format!("pod {name} has the finalizer {finalizer}; if the move fails, the pod cannot start again until that is removed"))
}
