//! Finds out whether a tenant's namespace must be locked against pods, and which pods were started in spite of the lock.

use roadstead_core::model::Role;

use super::namespace::namespace_of;
use crate::interpreter::DesiredTenant;
use crate::kube::object::labels::CHANGED_BY;
use crate::kube::object::pods::SlimPod;
use crate::kube::record::PartName;
use crate::kube::store::{ClusterState, NamespaceState};

/// Whether a tenant should not run, and has objects for which a controller could start pods, but its namespace is not locked.
pub(crate) fn is_missing(cluster: &ClusterState, ns: &NamespaceState, role: Role) -> bool {
    let mut workloads = ns.recorded().into_iter().flat_map(|record| &record.objects).filter(|object| object.part == PartName::Workloads);
    role != Role::Run && !ns.is_locked() && workloads.any(|object| cluster.object(ns, &object.id()).is_some())
}

/// The pods that were created after the lock, without holders.
fn intruders(ns: &NamespaceState) -> impl Iterator<Item = (&str, &SlimPod)> {
    let locked_at = ns.object.as_ref().and_then(|object| object.locked_at).unwrap_or(i64::MAX);
    ns.pods.iter().filter(move |(_, pod)| pod.created_at > locked_at && !pod.is_named_holder).map(|(name, pod)| (&**name, pod))
}

/// A pod that may write to the volumes of an old copy, unless the namespace names such a pod already.
pub(crate) fn unrecorded_writer(ns: &NamespaceState, desired: &DesiredTenant) -> Option<String> {
    ns.object.as_ref().filter(|object| object.changed_by.is_none() && desired.intent.has_left())?;
    let writes = |pod: &SlimPod| pod.may_write && pod.node.is_some() && pod.claims.iter().any(|claim| !desired.intent.reattaches(claim));
    intruders(ns).find(|(_, pod)| writes(pod)).map(|(name, _)| name.to_owned())
}

/// Why the volumes of an old copy are not deleted.
pub(crate) fn changed_volumes(namespace: &str, pod: &str) -> String {
    format!(
        "the old volumes are kept, because they may have changed since the switch: save what you need, and run `kubectl annotate ns \
         {namespace} {CHANGED_BY}-` (pod {pod})"
    )
}

/// See [`roadstead_core::reconcile::TenantSeen::intrusion`].
pub(crate) fn intrusion(cluster: &ClusterState, desired: &DesiredTenant) -> Option<String> {
    let namespace = (desired.intent.role != Role::Run).then(|| namespace_of(desired))?;
    let ns = cluster.namespaces.get(&namespace)?;
    let object = ns.object.as_ref().filter(|object| !object.live.deleting)?;
    if let Some(pod) = object.changed_by.as_ref().filter(|_| desired.intent.has_left() && desired.intent.lives_on()) {
        return Some(changed_volumes(&namespace, pod));
    }
    let (name, pod) = intruders(ns).find(|(_, pod)| !pod.ended)?;
    Some(match &*pod.owner {
        "" => format!("pod {name} was started although the tenant is stopped, and no controller will end it; delete it"),
        owner => format!(
            "pod {name} of {owner} was started although the tenant is stopped; `roadstead join --apply` lets the cluster refuse such pods"
        ),
    })
}
