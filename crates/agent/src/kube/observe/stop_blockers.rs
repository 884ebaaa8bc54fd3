//! Finds out why a tenant does not count as stopped: something may still write to its volumes. This can be a pod, a controller that starts
//! pods, a pod that has vanished from the API and may still run, or a volume that is attached to a node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use roadstead_class::{ObjectId, is_custom_resource};
use roadstead_core::model::migration::{Side, Stage};

use super::jobs::as_run;
use super::namespace::namespace_of;
use crate::interpreter::DesiredTenant;
use crate::kube::object::pods::SlimPod;
use crate::kube::object::{Extra, LiveObject};
use crate::kube::record::{PartName, VanishedPod};
use crate::kube::store::{Attachment, ClusterState, NamespaceState, Store};

/// A reason why a tenant is not stopped. The text is for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopBlocker<'a> {
    /// A pod was removed from the API while its node was not ready.
    Vanished(&'a VanishedPod),
    /// All vanished pods have ended, but the record still contains such a pod.
    RecordOutdated,
    /// A pod without a controller, which nothing will end.
    BarePod(&'a str),
    /// A pod of a workload that is not in the class: the pod's name, and the workload.
    ForeignPod(&'a str, &'a str),
    /// An object that is not in the class, and that has no pod now but may start one: kind and name.
    ForeignController(&'a str, &'a str),
    /// Any other pod: the pod's name, its controller (empty if there is none), and whether the pod is being deleted.
    Pod(&'a str, &'a str, bool),
    /// An object that starts pods: kind and name.
    Controller(&'a str, &'a str),
    /// An attached volume: names of the claim and of the VolumeAttachment.
    Attached(&'a str, &'a str),
}

impl fmt::Display for StopBlocker<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vanished(VanishedPod { pod, node }) => write!(
                f,
                "pod {pod} was deleted while its node {node} was not ready, and may still run there; start the node again, or delete the Node once its machine is off"
            ),
            Self::RecordOutdated => {
                write!(f, "the node of a deleted pod is ready again, or was deleted, too; the agent is updating the tenant's record")
            }
            Self::BarePod(pod) => write!(f, "pod {pod} still runs, and no controller will end it; delete it"),
            Self::ForeignPod(pod, owner) => write!(
                f,
                "pod {pod} still runs, and no stop ends it, because {owner} is not in the class; delete {owner}, or wait for its end"
            ),
            Self::ForeignController(kind, name) => {
                write!(f, "{kind}/{name} may still start pods, and no stop ends it, because it is not in the class; delete it")
            }
            Self::Pod(pod, _, true) => write!(f, "pod {pod} is ending"),
            Self::Pod(pod, "", false) => write!(f, "pod {pod} has not ended"),
            Self::Pod(pod, owner, false) => write!(f, "pod {pod} of {owner} has not ended"),
            Self::Controller(kind, name) => write!(f, "{kind}/{name} may still start pods"),
            Self::Attached(claim, attachment) => write!(f, "volume {claim} is still attached to a node (VolumeAttachment/{attachment})"),
        }
    }
}

/// The namespace's vanished pods that may still run, by UID. A pod cannot run any longer if its node is ready again or was deleted.
pub(crate) fn vanished(cluster: &ClusterState, ns: &NamespaceState) -> BTreeMap<String, VanishedPod> {
    may_run(cluster, ns).map(|(uid, vanished)| (uid.clone(), vanished.clone())).collect()
}

fn may_run<'a>(cluster: &ClusterState, ns: &'a NamespaceState) -> impl Iterator<Item = (&'a String, &'a VanishedPod)> {
    let recorded = ns.record.iter().flat_map(|record| &record.vanished);
    recorded.chain(&ns.vanished).filter(|(uid, vanished)| !ns.is_holder(uid) && cluster.nodes.get(&vanished.node) == Some(&false))
}

/// Whether the record contains exactly the vanished pods that may still run. A restarted agent only knows the recorded pods.
pub(crate) fn is_vanished_recorded(cluster: &ClusterState, ns: &NamespaceState) -> bool {
    let recorded = ns.record.as_ref().map(|record| &record.vanished);
    recorded.map_or_else(|| may_run(cluster, ns).next().is_none(), |recorded| *recorded == vanished(cluster, ns))
}

/// Returns one reason why a tenant is not stopped. Reasons that need an operator come first. All kinds that start pods must have been
/// listed.
pub(crate) fn stop_blocker<'a>(cluster: &'a ClusterState, ns: &'a NamespaceState) -> Option<StopBlocker<'a>> {
    let vanished = may_run(cluster, ns).next().map(|(_, vanished)| StopBlocker::Vanished(vanished));
    vanished.or_else(|| running(cluster, ns)).or_else(|| attached(cluster, ns)).or_else(|| {
        let is_outdated = ns.record.as_ref().is_some_and(|record| !record.vanished.is_empty());
        is_outdated.then_some(StopBlocker::RecordOutdated)
    })
}

/// Names a pod that may still write to volumes that a move is about to copy for the last time. Other stops do not wait for such a pod,
/// because its data stays where it is, and an operator has chosen not to wait.
pub(crate) fn forced(store: &Store, desired: &DesiredTenant) -> Option<String> {
    desired.intent.is_at(Side::Source, Stage::Quiesce).then_some(())?;
    let cluster = store.read();
    let pod = cluster.namespaces.get(&namespace_of(desired))?.forced.values().next()?;
    Some(format!("pod {pod} was deleted by force, and may write until its grace period has passed"))
}

/// Returns a pod that keeps the tenant from counting as stopped. If there is no such pod, returns an object that may start pods.
fn running<'a>(cluster: &'a ClusterState, ns: &'a NamespaceState) -> Option<StopBlocker<'a>> {
    let pods = || ns.pods.iter().filter(|(_, pod)| !ns.is_holder(&pod.uid) && !pod.lingers);
    if pods().next().is_none() {
        let active = objects(cluster, ns).find(|(kind, name, live)| !live.stopped && !has_only_lingering_pods(ns, kind, name, live));
        return active.map(|(kind, name, _)| StopBlocker::Controller(kind, name));
    }
    let known: BTreeSet<(&str, &str)> = objects(cluster, ns).map(|(kind, name, _)| (kind, name)).collect();
    let rank = |name: &str, pod: &SlimPod| {
        let is_known = match pod.owner.split_once('/') {
            Some(owner) => known.contains(&owner),
            None => known.contains(&("Pod", name)),
        };
        // Pods that are being deleted, or whose controller the agent scales down, will most likely end by themselves, so they come last.
        (pod.deleting, is_known)
    };
    let (name, pod) = pods().min_by_key(|(name, pod)| (pod.ended, rank(name, pod)))?;
    let is_bare = pod.owner.is_empty() && !pod.is_named_holder && !pod.ended && rank(name, pod) == (false, false);
    Some(if is_bare { StopBlocker::BarePod(name) } else { StopBlocker::Pod(name, &pod.owner, pod.deleting) })
}

/// Whether a workload is scaled to zero, and only finalizers keep its pods. The status of a StatefulSet still counts such pods.
pub(crate) fn has_only_lingering_pods(ns: &NamespaceState, kind: &str, name: &str, live: &LiveObject) -> bool {
    let mut pods = ns.pods.values().filter(|pod| pod.owner.split_once('/') == Some((kind, name))).peekable();
    live.held_stopped && pods.peek().is_some() && pods.all(|pod| pod.lingers)
}

/// The objects with the tenant's label, each with its kind and name.
fn objects<'a>(cluster: &'a ClusterState, ns: &'a NamespaceState) -> impl Iterator<Item = (&'a str, &'a str, &'a LiveObject)> {
    ns.objects
        .iter()
        .flat_map(move |(kind, objects)| objects.iter().map(move |(name, live)| (&*cluster.kinds[*kind].kind.kind, &**name, live)))
}

/// Returns what no stop would end: a pod without a controller, or a workload that was created by hand and has pods or may start some.
pub(crate) fn foreign_work<'a>(cluster: &'a ClusterState, ns: &'a NamespaceState) -> Option<StopBlocker<'a>> {
    let workloads = || ns.recorded().into_iter().flat_map(|record| &record.objects).filter(|object| object.part == PartName::Workloads);
    // The operator of a custom resource may create workloads, and end them in a step of `quiesce`.
    let knows_all = ns.recorded().is_some() && !workloads().any(|object| is_custom_resource(&object.api_version));
    let is_own = |kind: &str, name: &str| {
        let object = format!("{kind}/{name}");
        let cron_job = as_run(&object).map(|(of, _)| of);
        workloads().any(|own| (own.kind == kind && own.name == name) || (own.kind == "CronJob" && Some(own.name.as_str()) == cron_job))
    };
    let mut running = ns.pods.iter().filter(|(_, pod)| !pod.ended && !pod.deleting && !pod.is_named_holder);
    let pod = running.find_map(|(name, pod)| match pod.owner.split_once('/') {
        None => Some(StopBlocker::BarePod(name)),
        Some((kind @ ("Deployment" | "StatefulSet" | "DaemonSet" | "Job"), owner)) if knows_all && !is_own(kind, owner) => {
            Some(StopBlocker::ForeignPod(name, &pod.owner))
        }
        Some(_) => None,
    });
    pod.or_else(|| {
        let mut active = objects(cluster, ns).filter(|(.., live)| knows_all && !live.stopped && !live.deleting);
        active.find(|(kind, name, _)| !is_own(kind, name)).map(|(kind, name, _)| StopBlocker::ForeignController(kind, name))
    })
}

/// The Deployments and StatefulSets that have pods and are not in the class, each with one pod.
pub(crate) fn foreign_workloads(ns: &NamespaceState) -> BTreeMap<ObjectId, String> {
    let Some(record) = ns.recorded() else { return BTreeMap::new() };
    let workloads = ns.pods.iter().filter(|(_, pod)| !pod.ended && !pod.deleting).filter_map(|(pod_name, pod)| {
        let (kind, name) = pod.owner.split_once('/').filter(|(kind, _)| matches!(*kind, "Deployment" | "StatefulSet"))?;
        Some((ObjectId { api_version: "apps/v1".to_owned(), kind: kind.to_owned(), name: name.to_owned() }, pod_name.to_string()))
    });
    workloads.filter(|(id, _)| record.objects.iter().all(|own| own.id() != *id)).collect()
}

/// Returns a volume that is still attached. Ignores nodes with a holder, because the holder keeps the volumes attached.
fn attached<'a>(cluster: &'a ClusterState, ns: &'a NamespaceState) -> Option<StopBlocker<'a>> {
    let has_holder = |node: &str| ns.holders().any(|holder| holder.node.as_deref() == Some(node));
    let attachment = |live: &LiveObject| match &live.extra {
        Extra::Claim { volume, .. } => {
            let blocks = |attached: &Attachment| *attached.volume == **volume && !has_holder(&attached.node);
            cluster.attachments.iter().find(|(_, attached)| blocks(attached)).map(|(name, _)| name.as_str())
        }
        Extra::Nothing | Extra::Secret(_) => None,
    };
    ns.objects.values().flatten().find_map(|(name, live)| Some(StopBlocker::Attached(name, attachment(live)?)))
}
