//! The desired body of an object: its rendering, completed with facts that only the cluster has. The agent applies this body, compares
//! objects with it, and shows it in `roadstead diff`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use roadstead_class::{FORWARDER, FORWARDER_REQUEST, GATE, Manifest, Rendered};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use super::body::{check_body, own_body};
use super::switching::{keep_backend, keep_open_for_service};
use super::{old_pods, quota_fit};
use crate::kube::copies::room::Room;
use crate::kube::object::claim_size::ClaimSize;
use crate::kube::object::compare::nano;
use crate::kube::object::forwarder::{gate_deployment, shared_gate_policy};
use crate::kube::object::{Extra, LiveObject};
use crate::kube::record::core_object;
use crate::kube::store::{ClusterState, NamespaceState};

/// The number of billionths in a whole unit.
const NANO: i128 = 1_000_000_000;
/// The limits of a quota that old pods and Services use.
const KEPT_LIMITS: [&str; 5] = ["pods", "requests.cpu", "requests.memory", "services.nodeports", "services.loadbalancers"];

/// Returns the body of a tenant's object.
pub(crate) fn desired_body<'a>(
    cluster: &ClusterState,
    ns: &NamespaceState,
    rendered: &'a Rendered,
    manifest: &'a Manifest,
) -> Cow<'a, Value> {
    let mut body = routed_body(cluster, ns, rendered, manifest);
    if manifest.id.kind == "ResourceQuota" {
        let (claims, bytes) = detached(cluster, ns, rendered);
        raise_quota(&mut body, Room { claims, storage_bytes: bytes.saturating_add(oversize(cluster, ns, rendered)), ..Room::default() });
        let (millicores, memory_bytes) = FORWARDER_REQUEST;
        let forwards = rendered.is_adopted && rendered.part(Part::Routes).any(|it| it.id.name == FORWARDER);
        let added_pods = [
            ns.object.as_ref().and_then(|object| object.room),
            cluster.object(ns, &core_object("ConfigMap", GATE)).map(|_| Room { pods: 1, ..Room::default() }),
            forwards.then(|| Room { pods: 1, millicores, memory_bytes, ..Room::default() }),
        ];
        added_pods.into_iter().flatten().for_each(|room| raise_quota(&mut body, room));
        if rendered.is_adopted && added_pods.iter().any(Option::is_some) {
            suspend_other_limits(body.to_mut());
        }
        keep_room_for_old_pods(&mut body, cluster, ns, rendered, manifest);
    }
    body
}

/// The [`own_body`], in which routes, Services and network policies still lead to the pods that serve.
fn routed_body<'a>(cluster: &ClusterState, ns: &NamespaceState, rendered: &'a Rendered, manifest: &'a Manifest) -> Cow<'a, Value> {
    let mut body = own_body(cluster, ns, rendered, manifest);
    if manifest.id.kind == "NetworkPolicy" {
        keep_open_for_service(&mut body, cluster, ns, rendered, manifest);
    }
    // `gates` leads the Service to the gate and back. Without a gate, the Service is repaired.
    if let Some(live) =
        (manifest.id.kind == "Service").then(|| cluster.object(ns, &manifest.id)).flatten().filter(|live| live.leads_to_gate)
        && cluster.object(ns, &if live.leads_to_shared_gate { shared_gate_policy() } else { gate_deployment() }).is_some()
    {
        if live.leads_to_shared_gate { rendered.lead_to_shared_gate(body.to_mut()) } else { rendered.lead_to_gate(body.to_mut()) }
    }
    if matches!(manifest.id.kind.as_str(), "Ingress" | "HTTPRoute") {
        keep_backend(&mut body, cluster, ns, rendered, &manifest.id);
    }
    body
}

/// Returns the number and the total bytes of detached claims. The class has dropped the volumes of these claims, but the tenant keeps the
/// volumes.
fn detached(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> (u64, u64) {
    let kind = cluster.kind_of("v1", "PersistentVolumeClaim");
    let tenant = ns.object.as_ref().and_then(|object| object.tenant);
    let is_rendered = |name: &str| rendered.volumes.values().any(|claim| claim.id.name == name);
    let is_recorded = |name: &str| ns.recorded().into_iter().flat_map(|record| record.volumes.values()).any(|volume| volume.claim == name);
    let bytes = |name: &str, live: &LiveObject| match &live.extra {
        Extra::Claim { tenant: of, bytes, requested, .. } if !is_rendered(name) => {
            ((of.is_some() && *of == tenant) || is_recorded(name)).then_some(*bytes.max(requested))
        }
        Extra::Claim { .. } | Extra::Nothing | Extra::Secret(_) => None,
    };
    let claims = kind.and_then(|kind| ns.objects.get(&kind)).into_iter().flat_map(BTreeMap::iter);
    claims.filter_map(|(name, live)| bytes(name, live)).fold((0, 0), |(count, sum), bytes| (count + 1, sum.saturating_add(bytes)))
}

/// Returns the bytes that the class's claims request beyond their rendered size. Claims can be larger after a move, because each claim gets
/// the real size of the source's volume. A claim also keeps its request if the size in the spec is lowered again.
fn oversize(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> u64 {
    let more = |claim: &Manifest| {
        let requested = ClaimSize::of(cluster.object(ns, &claim.id)?)?.requested;
        u64::try_from(i128::from(requested) - nano(claim.body.pointer("/spec/resources/requests/storage")?)? / NANO).ok()
    };
    rendered.volumes.values().filter_map(more).fold(0, u64::saturating_add)
}

/// Keeps the higher limits of the existing quota until an update has ended. The old pods would use up a smaller quota, and most of them end
/// only when the new pods are ready. The limits also stay while an autoscaler wants more pods than the smaller quota has room for.
fn keep_room_for_old_pods(body: &mut Cow<'_, Value>, cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered, quota: &Manifest) {
    let Some(live) = cluster.object(ns, &quota.id).map(|live| live.managed.to_value()) else { return };
    let is_higher =
        |name: &&str| nano(&body["spec"]["hard"][*name]).is_some_and(|wanted| nano(&live["spec"]["hard"][*name]) > Some(wanted));
    let higher: Vec<&str> = KEPT_LIMITS.into_iter().filter(is_higher).collect();
    if !higher.is_empty() && (is_updating(cluster, ns, rendered) || quota_fit::is_scaled_beyond(cluster, ns, rendered)) {
        higher.into_iter().for_each(|name| body.to_mut()["spec"]["hard"][name] = live["spec"]["hard"][name].clone());
    }
}

/// Whether a tenant has pods, and its workloads are not yet ready as rendered, or old workloads or kept pods still exist.
fn is_updating(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> bool {
    let has_pods = ns.pods.values().any(|pod| !pod.ended && !pod.is_named_holder);
    let has_old =
        || old_pods::prunable(cluster, ns, Part::Workloads, rendered).next().is_some() || old_pods::are_kept(cluster, ns, rendered);
    let is_done = |manifest: &Manifest| {
        let live = cluster.object(ns, &manifest.id).filter(|live| live.not_ready.is_none());
        live.is_some_and(|live| check_body(&routed_body(cluster, ns, rendered, manifest), cluster, ns, manifest, rendered, live).is_ok())
    };
    has_pods && (has_old() || !rendered.part(Part::Workloads).all(is_done))
}

/// Removes the limits of an adopted quota that Roadstead's quota lacks. They may refuse its pods, which have no limit for cpu.
fn suspend_other_limits(quota: &mut Value) {
    let Some(hard) = quota.pointer_mut("/spec/hard").and_then(Value::as_object_mut) else { return };
    hard.retain(|name, _| name.starts_with("requests.") || name == "persistentvolumeclaims" || KEPT_LIMITS.contains(&name.as_str()));
    // The API server drops an empty map, which would then never match.
    if hard.is_empty() {
        hard.insert("pods".to_owned(), json!("1M"));
    }
}

/// Raises a quota. The quota is rendered only for what the class contains, but Kubernetes counts every claim and every pod.
fn raise_quota(quota: &mut Cow<'_, Value>, room: Room) {
    for (name, more) in room.thousandths().into_iter().filter(|(_, more)| *more > 0) {
        let Some(hard) = quota["spec"]["hard"].get(name).and_then(nano) else { continue };
        let sum = hard / (NANO / 1000) + more;
        quota.to_mut()["spec"]["hard"][name] = if sum % 1000 == 0 { (sum / 1000).to_string() } else { format!("{sum}m") }.into();
    }
}
