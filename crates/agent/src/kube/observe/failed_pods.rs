//! Finds unready pods of an earlier version that keep an undo or a corrected version from taking effect.

use roadstead_class::{ObjectId, Rendered, scales};
use roadstead_core::reconcile::DEFAULT_READY_WITHIN;

use super::unread;
use crate::kube::object::LiveObject;
use crate::kube::object::pods::SlimPod;
use crate::kube::object::rolling_update::Replace;
use crate::kube::store::{ClusterState, NamespaceState};

/// The latest time at which a start began that has used up the class's `ready.within`, in Unix seconds.
pub(super) fn overdue(rendered: &Rendered) -> i64 {
    jiff::Timestamp::now().as_second().saturating_sub_unsigned(rendered.ready_within.unwrap_or(DEFAULT_READY_WITHIN).0 / 1000)
}

/// An unready pod of an earlier version that Kubernetes does not replace, with its name. Either it blocks the update of a StatefulSet, or
/// only the data that it has read at its start has changed.
pub(crate) fn pod_to_replace<'a>(
    cluster: &ClusterState,
    ns: &'a NamespaceState,
    rendered: &Rendered,
    id: &ObjectId,
    live: &LiveObject,
) -> Option<(&'a str, &'a SlimPod, Replace)> {
    let workload = (scales(&id.kind) && live.not_ready.is_some() && !live.deleting).then(|| id.to_string())?;
    let pods = || ns.pods.iter().filter(|(_, pod)| *pod.owner == *workload);
    let all: Vec<&SlimPod> = pods().map(|(_, pod)| pod).collect();
    let overdue = overdue(rendered);
    let has_old_data = |pod: &SlimPod| unread::has_old_data(cluster, ns, rendered, pod);
    let is_next = |pod: &SlimPod| {
        pod.is_overdue(overdue) && has_old_data(pod) && all.iter().all(|other| other.trouble.is_none() || has_old_data(other))
    };
    pods().find_map(|(name, pod)| {
        let blocking = live.rolling_update.as_ref().and_then(|update| update.remedy(name, pod, &all, overdue));
        Some((&**name, pod, blocking.or_else(|| is_next(pod).then_some(Replace::Pod))?))
    })
}

/// Advice for operators if a pod blocks an update and the agent does not replace that pod.
pub(super) fn advice(ns: &NamespaceState, workload: &str, live: &LiveObject) -> Option<String> {
    let update = live.rolling_update.as_ref()?;
    let (name, _) = ns.pods.iter().find(|(_, pod)| *pod.owner == *workload && update.waits_for(pod))?;
    let remedy = if update.is_kept_by_partition(name) { "lower the partition and delete it" } else { "delete it" };
    Some(format!("; pod {name} has an old version: if it never gets ready, {remedy}"))
}
