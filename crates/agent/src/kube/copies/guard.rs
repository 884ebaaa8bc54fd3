//! Keeps a target from writing to volumes that the tenant uses, or has used since the switch. An outdated intent could request this, for example
//! after a restore.

use roadstead_core::model::{Epoch, TenantId};
use roadstead_core::reconcile::NamespaceSeen;

use crate::kube::observe::namespace::observe_namespace;
use crate::kube::observe::stop_blockers::{StopBlocker, stop_blocker};
use crate::kube::store::ClusterState;

/// Why the volumes in a namespace must not receive data; `None` if they may.
pub(super) fn refusal(cluster: &ClusterState, namespace: &str, tenant: TenantId, epoch: Epoch) -> Option<String> {
    let ns = cluster.namespaces.get(namespace);
    let Some(ns) = ns.filter(|_| observe_namespace(ns, tenant) == NamespaceSeen::Ours(epoch)) else {
        return Some(format!("namespace {namespace} is not claimed in epoch {epoch}"));
    };
    if !ns.object.as_ref().is_some_and(|object| object.receiving) {
        return Some("the tenant was started here in this epoch".to_owned());
    }
    if let Some((name, _)) = ns.pods.iter().find(|(_, pod)| !pod.is_named_holder && !pod.lingers) {
        return Some(format!("pod {name} exists"));
    }
    match stop_blocker(cluster, ns)? {
        blocker @ (StopBlocker::Vanished(_) | StopBlocker::Controller(..)) => Some(blocker.to_string()),
        // Ignore these blockers, because replacing a holder causes them: the old holder leaves an attachment, and the new holder is not
        // recorded at once.
        StopBlocker::BarePod(_)
        | StopBlocker::ForeignPod(..)
        | StopBlocker::ForeignController(..)
        | StopBlocker::Pod(..)
        | StopBlocker::Attached(..)
        | StopBlocker::RecordOutdated => None,
    }
}
