//! Judges custom resources whose operators run pods and create claims. The status of such a resource may be missing or outdated, so its pods
//! count too.

use std::collections::BTreeSet;

use roadstead_class::{ObjectId, RECORD_CONFIG_MAP, Rendered, StopPatch};

use crate::kube::object::pods::SlimPod;
use crate::kube::object::{Extra, LiveObject};
use crate::kube::store::{ClusterState, NamespaceState};

fn is_of_class(ns: &NamespaceState, claim: &str) -> bool {
    ns.recorded().is_some_and(|record| record.volumes.values().any(|volume| volume.claim == claim))
}

pub(super) fn claims(ns: &NamespaceState) -> impl Iterator<Item = &LiveObject> {
    let all = ns.objects.values().flatten().filter(|(_, live)| matches!(live.extra, Extra::Claim { .. }) && !live.deleting);
    all.filter(|(name, _)| !is_of_class(ns, name)).map(|(_, live)| live)
}

fn confirms_stop(patch: &StopPatch, live: &LiveObject) -> Option<bool> {
    patch.until.as_ref().map(|until| live.conditions.iter().any(|condition| **condition == **until))
}

/// Whether a resource has its patch, and its operator has followed it.
pub(crate) fn has_stopped(ns: &NamespaceState, patch: &StopPatch, live: &LiveObject) -> bool {
    live.held_stopped && confirms_stop(patch, live) != Some(false) && ns.pods.values().all(|pod| pod.ended || *pod.owner != patch.target)
}

/// A resource whose operator may still start pods.
pub(super) fn unstopped<'a>(cluster: &ClusterState, ns: &NamespaceState, rendered: &'a Rendered) -> Option<&'a ObjectId> {
    rendered.stop_patches().find(|(id, patch)| cluster.object(ns, id).is_some_and(|live| !has_stopped(ns, patch, live))).map(|(id, _)| id)
}

/// Why a resource with claims does not serve yet. The pods of an operator's StatefulSet are recognised by their claims.
pub(crate) fn unstarted(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    rendered.stop_patches().filter(|(id, _)| rendered.operated.contains(id)).find_map(|(id, patch)| {
        let is_own =
            |pod: &&SlimPod| *pod.owner == patch.target || pod.is_of_scaled_workload() && pod.claims.iter().any(|it| !is_of_class(ns, it));
        let serves = ns.pods.values().filter(is_own).any(|pod| pod.has_running_containers() && pod.trouble.is_none());
        let is_ready = |live: &LiveObject| live.not_ready.is_none() && !live.held_stopped && confirms_stop(patch, live) != Some(true);
        (!serves || !cluster.object(ns, id).is_some_and(is_ready)).then(|| format!("{id}: its operator has not started its pods yet"))
    })
}

/// What [`crate::kube::record::Record::operated`] should contain.
pub(crate) fn with_claims(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> BTreeSet<String> {
    let existing = rendered.operated.iter().filter(|id| cluster.object(ns, id).is_some() && claims(ns).next().is_some());
    existing.map(ToString::to_string).chain(ns.recorded().into_iter().flat_map(|record| record.operated.clone())).collect()
}

/// Names a resource that was deleted together with its claims. Created again, it would start with an empty database.
pub(crate) fn lost(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let had_claims = |id: &ObjectId| ns.recorded().is_some_and(|record| record.operated.contains(&id.to_string()));
    let id = rendered.operated.iter().find(|id| had_claims(id) && cluster.object(ns, id).is_none())?;
    claims(ns).all(|claim| claim.controlled).then(|| {
        format!("{id} was deleted with its claims: restore them, use an old copy with `migration revert`, or delete ConfigMap/{RECORD_CONFIG_MAP} to start without their data")
    })
}
