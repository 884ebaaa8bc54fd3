//! Looks through a gate: while it is in the path, the origin of each Service shows which pods get its clients.

use std::collections::BTreeSet;

use roadstead_class::{GATE_ORIGIN, ObjectId, Rendered, lead_to_origin, origin_of};
use serde_json::Value;

use crate::kube::object::LiveObject;
use crate::kube::object::forwarder::gate_deployment;
use crate::kube::record::core_object;
use crate::kube::store::{ClusterState, NamespaceState};

/// The Services that select the tenant's own gate.
pub(crate) fn gated_services(cluster: &ClusterState, ns: &NamespaceState) -> Vec<ObjectId> {
    services(cluster, ns, |live| live.leads_to_gate && !live.leads_to_shared_gate)
}

pub(crate) fn services(cluster: &ClusterState, ns: &NamespaceState, is_wanted: impl Fn(&LiveObject) -> bool) -> Vec<ObjectId> {
    let services = cluster.kind_of("v1", "Service").and_then(|kind| ns.objects.get(&kind)).into_iter().flatten();
    services.filter(|(_, live)| is_wanted(live)).map(|(name, _)| core_object("Service", name)).collect()
}

pub(super) fn leads_to_shared_gate(cluster: &ClusterState, ns: &NamespaceState) -> bool {
    !services(cluster, ns, |live| live.leads_to_shared_gate).is_empty()
}

pub(crate) fn has_gate(cluster: &ClusterState, ns: &NamespaceState) -> bool {
    cluster.object(ns, &gate_deployment()).is_some_and(|live| !live.deleting) && !gated_services(cluster, ns).is_empty()
}

fn origin(cluster: &ClusterState, ns: &NamespaceState, service: &str) -> Option<Value> {
    let live = |name: &str| cluster.object(ns, &core_object("Service", name));
    live(&origin_of(service)).or_else(|| live(GATE_ORIGIN)).map(|live| live.managed.to_value())
}

/// An object as it is without a gate.
pub(crate) fn ungated(cluster: &ClusterState, ns: &NamespaceState, id: &ObjectId) -> Option<Value> {
    let live = cluster.object(ns, id)?;
    let mut body = live.managed.to_value();
    if live.leads_to_gate {
        lead_to_origin(&mut body, &origin(cluster, ns, &id.name).unwrap_or_default());
    }
    Some(body)
}

/// The selector and the ports of a Service.
pub(crate) fn target(service: &Value) -> (Value, BTreeSet<String>) {
    let ports = service["spec"]["ports"].as_array().into_iter().flatten();
    let ports = ports.map(|port| format!("{} {} {}", port["name"], port["port"], port.get("targetPort").unwrap_or(&port["port"])));
    (service["spec"]["selector"].clone(), ports.collect())
}

/// Whether an update changes the name of a Service that leads to the gate, its pods, or their ports. The gate cannot keep the old pods
/// until the new ones are ready, so it must leave the path first.
pub(crate) fn is_gate_outdated(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> bool {
    let planned = |id: &ObjectId| {
        let plan = rendered.gate.as_ref()?.as_ref().ok()?;
        let origin = &plan.services.iter().find(|service| service.id == *id)?.origin;
        plan.objects.iter().find(|object| object.id.name == *origin).map(|new| target(&new.body))
    };
    services(cluster, ns, |live| live.leads_to_gate)
        .iter()
        .any(|id| origin(cluster, ns, &id.name).is_some_and(|old| planned(id) != Some(target(&old))))
}
