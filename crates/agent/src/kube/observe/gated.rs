//! Looks through a gate: while it is in the path, the Service [`GATE_ORIGIN`] shows which pods get the tenant's requests.

use roadstead_class::{GATE_ORIGIN, ObjectId, Rendered};
use serde_json::Value;

use crate::kube::object::LiveObject;
use crate::kube::object::forwarder::gate_deployment;
use crate::kube::record::core_object;
use crate::kube::store::{ClusterState, NamespaceState};

/// The Services that select the gate.
pub(crate) fn gated_services(cluster: &ClusterState, ns: &NamespaceState) -> Vec<ObjectId> {
    let services = cluster.kind_of("v1", "Service").and_then(|kind| ns.objects.get(&kind)).into_iter().flatten();
    services.filter(|(_, live)| live.leads_to_gate).map(|(name, _)| core_object("Service", name)).collect()
}

pub(crate) fn has_gate(cluster: &ClusterState, ns: &NamespaceState) -> bool {
    cluster.object(ns, &gate_deployment()).is_some_and(|live| !live.deleting) && !gated_services(cluster, ns).is_empty()
}

fn origin(cluster: &ClusterState, ns: &NamespaceState) -> Option<Value> {
    cluster.object(ns, &core_object("Service", GATE_ORIGIN)).map(|live| live.managed.to_value())
}

/// A Service with the selector that it has without a gate.
pub(crate) fn ungated(cluster: &ClusterState, ns: &NamespaceState, service: &LiveObject) -> Value {
    let mut body = service.managed.to_value();
    if service.leads_to_gate {
        body["spec"]["selector"] = origin(cluster, ns).map_or(Value::Null, |mut origin| origin["spec"]["selector"].take());
    }
    body
}

/// Whether an update changes the name of the Service that leads to the gate, its pods, or their ports. The gate cannot keep the old pods
/// until the new ones are ready, so it must leave the path first.
pub(crate) fn is_gate_outdated(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> bool {
    let gated = gated_services(cluster, ns);
    let Some(old) = origin(cluster, ns).filter(|_| !gated.is_empty()) else { return false };
    let plan = rendered.gate.as_ref().and_then(|plan| plan.as_ref().ok()).filter(|plan| gated.contains(&plan.service));
    let new = plan.and_then(|plan| plan.objects.iter().find(|object| object.id.name == GATE_ORIGIN));
    let target = |service: &Value| {
        let ports =
            service["spec"]["ports"].as_array().into_iter().flatten().map(|port| format!("{} {}", port["port"], port["targetPort"]));
        (service["spec"]["selector"].clone(), ports.collect::<std::collections::BTreeSet<_>>())
    };
    new.is_none_or(|new| target(&new.body) != target(&old))
}
