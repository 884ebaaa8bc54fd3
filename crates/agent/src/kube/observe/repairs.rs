//! Distinguishes repairs from changes. A write is a repair if this process has seen the running tenant match the same desired objects.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::PoisonError;

use roadstead_class::{Rendered, SecretSource};
use roadstead_core::model::Role;
use roadstead_core::reconcile::{NamespaceSeen, Part, PartSeen, TenantSeen};

use super::desired::desired_body;
use super::hooks;
use super::outgoing::holding_volumes;
use crate::interpreter::DesiredTenant;
use crate::kube::store::{ClusterState, DesiredKey, NamespaceState};

/// Identifies the desired objects of a tenant; `None` if the tenant should not run.
fn desired_key(cluster: &ClusterState, ns: &NamespaceState, desired: &DesiredTenant) -> Option<DesiredKey> {
    let rendered = desired.rendered.as_deref().ok().filter(|_| desired.intent.role == Role::Run)?;
    let mut quotas = DefaultHasher::new();
    for quota in rendered.part(Part::Bounds).filter(|manifest| manifest.id.kind == "ResourceQuota") {
        desired_body(cluster, ns, rendered, quota)["spec"].hash(&mut quotas);
    }
    Some((rendering_hash(cluster, rendered), desired.intent.epoch, quotas.finish()))
}

/// Remembers that a tenant matches its desired objects, or forgets the match if the desired objects have changed.
pub(crate) fn remember_match(cluster: &ClusterState, ns: &NamespaceState, desired: &DesiredTenant, seen: &TenantSeen) {
    // Workloads that wait for an old pod or a hook have not been compared.
    let is_compared = || {
        desired
            .rendered
            .as_ref()
            .is_ok_and(|rendered| holding_volumes(cluster, ns, rendered).is_empty() && hooks::open(cluster, ns, rendered).is_none())
    };
    let matches = matches!(seen.namespace, NamespaceSeen::Ours(_))
        && seen.parts.values().all(|part| *part == PartSeen::Ready || matches!(part, PartSeen::Waits(_)) && is_compared());
    let mut matched = ns.matched.lock().unwrap_or_else(PoisonError::into_inner);
    *matched = desired_key(cluster, ns, desired).filter(|key| matches || *matched == Some(*key));
}

/// Whether a write would be a repair: the tenant has matched its current desired objects before, so any difference arose in the cluster.
pub(crate) fn is_repair(cluster: &ClusterState, namespace: &str, desired: &DesiredTenant) -> bool {
    let Some(ns) = cluster.namespaces.get(namespace) else { return false };
    let matched = *ns.matched.lock().unwrap_or_else(PoisonError::into_inner);
    matched.is_some() && matched == desired_key(cluster, ns, desired)
}

/// A hash of everything that a tenant is compared with: its rendering, and the originals of its copied secrets.
pub(super) fn rendering_hash(cluster: &ClusterState, rendered: &Rendered) -> u64 {
    let mut hasher = DefaultHasher::new();
    rendered.digest.hash(&mut hasher);
    for plan in &rendered.secrets {
        if let SecretSource::Copy { from } = &plan.source {
            cluster.templates.get(from).hash(&mut hasher);
        }
    }
    hasher.finish()
}
