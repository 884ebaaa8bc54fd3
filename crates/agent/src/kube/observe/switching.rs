//! Compares where Services and network policies lead. An update may keep a Service with its old pods for a while, and the policy that opens
//! these pods must stay with them.

use std::borrow::Cow;

use roadstead_class::{Manifest, Rendered};
use roadstead_core::reconcile::Part;
use serde_json::Value;

use crate::kube::store::{ClusterState, NamespaceState};

/// The fields of a network policy that are rendered from a Service: the labels of the pods, and their port.
const TARGET: [&str; 2] = ["/spec/podSelector/matchLabels", "/spec/ingress/0/ports/0/port"];

/// Keeps the pods and the port of an existing policy while its Service still leads there. The allowed sources change at once.
pub(super) fn keep_open_for_service(
    body: &mut Cow<'_, Value>,
    cluster: &ClusterState,
    ns: &NamespaceState,
    rendered: &Rendered,
    policy: &Manifest,
) {
    if policy.body.pointer(TARGET[1]).is_none() {
        return;
    }
    let live = |manifest: &Manifest| cluster.object(ns, &manifest.id).map(|live| live.managed.to_value());
    let Some(old) = live(policy).filter(|old| TARGET.iter().any(|field| old.pointer(field) != policy.body.pointer(field))) else { return };
    let mut services = rendered.part(Part::Workloads).filter(|service| service.id.kind == "Service" && opens(&policy.body, &service.body));
    if services.any(|service| live(service).is_some_and(|service| opens(&old, &service) && !opens(&policy.body, &service))) {
        for field in TARGET {
            if let Some((new, old)) = body.to_mut().pointer_mut(field).zip(old.pointer(field)) {
                new.clone_from(old);
            }
        }
    }
}

/// Whether a network policy opens a port of all pods that a Service selects.
pub(crate) fn opens(policy: &Value, service: &Value) -> bool {
    let [Some(labels), Some(port)] = TARGET.map(|field| policy.pointer(field)) else { return false };
    includes(&service["spec"]["selector"], labels) && target_ports(service).any(|target| target == port)
}

/// Whether the new body of a Service may not reach the pods that the old body reaches.
pub(crate) fn may_leave_pods(old: &Value, new: &Value) -> bool {
    !includes(&old["spec"]["selector"], &new["spec"]["selector"]) || target_ports(old).any(|old| target_ports(new).all(|new| new != old))
}

/// Whether `labels` has all labels of a selector. False if there is no selector.
pub(crate) fn includes(labels: &Value, selector: &Value) -> bool {
    selector.as_object().is_some_and(|selector| selector.iter().all(|(key, value)| labels[key] == *value))
}

fn target_ports(service: &Value) -> impl Iterator<Item = &Value> {
    let ports = service["spec"]["ports"].as_array().into_iter().flatten();
    ports.map(|port| port.get("targetPort").unwrap_or(&port["port"]))
}
