//! The objects of the shared gate: its pods, the network policies of each tenant on both sides, and the slices.

use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use roadstead_class::{
    GATE, GATE_LABEL, GATE_NAMESPACE, GatePlan, SHARED_GATE, SHARED_GATE_FOLDER, SHARED_GATE_READY_PORT, SharedPort, TENANT_LABEL,
};
use serde_json::{Value, json};

use super::blocks::{block_of, foreign_clients};
use super::state::{Route, Slice, SliceId};
use crate::interpreter::Failed;
use crate::kube::object::forwarder::shared_gate_policy;
use crate::kube::object::labels::parse_tenant;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::requests::{call, call_opt};

/// The value of the label with which Kubernetes' own controller knows to leave a slice alone.
pub(crate) const SLICE_MANAGER: &str = "agent.roadstead.dev";
pub(super) const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
/// The annotation of a slice with its [`Route`]s.
const ROUTES: &str = "roadstead.dev/routes";
/// How long a pod may need to leave all slices and to finish its requests, in seconds.
const GRACE_S: u32 = 180;
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

fn object(api_version: &str, kind: &str, (namespace, name): (&str, &str), spec: &Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": spec})
}

fn policy(place: (&str, &str), spec: &Value) -> Value {
    object("networking.k8s.io/v1", "NetworkPolicy", place, spec)
}

fn pods() -> Value {
    json!({"matchLabels": {GATE_LABEL: SHARED_GATE}})
}

fn tcp(ports: impl Iterator<Item = u16>) -> Value {
    ports.map(|port| json!({"protocol": "TCP", "port": port})).collect()
}

/// The gate itself. It reaches only name servers and the tenants that admit it, and has no token for the API server.
pub(super) fn workload(plan: &GatePlan) -> Vec<Value> {
    let own = plan.objects.last().map_or(&Value::Null, |deployment| &deployment.body["spec"]["template"]["spec"]);
    let apart = json!({"weight": 100, "podAffinityTerm": {"topologyKey": "kubernetes.io/hostname", "labelSelector": pods()}});
    let mut pod = json!({
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": GRACE_S,
        "securityContext": own["securityContext"],
        "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [apart]}},
        "volumes": [{"name": "sites", "emptyDir": {}}],
        "containers": [{
            "name": "gate",
            "image": own["containers"][0]["image"],
            "command": ["roadstead", "gate", "--shared"],
            "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": {"memory": "512Mi"}},
            "securityContext": own["containers"][0]["securityContext"],
            "readinessProbe": {"tcpSocket": {"port": SHARED_GATE_READY_PORT}, "periodSeconds": 2},
            "volumeMounts": [{"name": "sites", "mountPath": SHARED_GATE_FOLDER}],
        }],
    });
    pod["securityContext"].as_object_mut().map(|context| context.remove("sysctls"));
    if own["imagePullSecrets"].is_array() {
        pod["imagePullSecrets"] = own["imagePullSecrets"].clone();
    }
    let tenants = json!({"to": [{"namespaceSelector": {"matchExpressions": [{"key": TENANT_LABEL, "operator": "Exists"}]}}]});
    let egress = Vec::from_iter([&tenants].into_iter().chain(&plan.dns));
    let deployment = json!({
        "replicas": 2,
        "minReadySeconds": 10,
        "strategy": {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}},
        "selector": pods(),
        "template": {"metadata": {"labels": pods()["matchLabels"]}, "spec": pod},
    });
    let place = (GATE_NAMESPACE, GATE);
    vec![
        policy(place, &json!({"podSelector": pods(), "policyTypes": ["Ingress", "Egress"], "egress": egress})),
        object("policy/v1", "PodDisruptionBudget", place, &json!({"maxUnavailable": 1, "selector": pods()})),
        object("apps/v1", "Deployment", place, &deployment),
    ]
}

/// Opens a tenant's ports of the gate to the clients that may reach the tenant itself. The first policy is deleted with the tenant's
/// namespace. The others open blocks, and belong to all tenants with a port there.
pub(crate) fn gate_policies((namespace, uid): (&str, &str), ports: &[SharedPort], routes: &[Route]) -> Vec<Value> {
    let opening = |name: &str, rules: Value| {
        policy((GATE_NAMESPACE, name), &json!({"podSelector": pods(), "policyTypes": ["Ingress"], "ingress": rules}))
    };
    let rule = |clients: Option<&[Value]>, ports: Value| clients.map_or(json!({"ports": ports}), |it| json!({"from": it, "ports": ports}));
    let (mut own, mut of_blocks) = (Vec::new(), Vec::new());
    for (port, route) in ports.iter().zip(routes) {
        let (clients, number) = (port.clients.as_array().map(Vec::as_slice), tcp([route.port].into_iter()));
        let Some(block) = block_of(route.port, &route.audience) else {
            own.push(rule(clients, number));
            continue;
        };
        own.extend(clients.and_then(<[_]>::last).map(|tenant| json!({"from": [tenant], "ports": number})));
        let range = json!([{"protocol": "TCP", "port": block.start, "endPort": block.end - 1}]);
        of_blocks.push(opening(&format!("ports.{}", block.start), json!([rule(foreign_clients(port), range)])));
    }
    let mut own = opening(namespace, own.into());
    own["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "Namespace", "name": namespace, "uid": uid}]);
    [vec![own], of_blocks].concat()
}

/// Lets the gate reach a tenant's pods, and lets these pods reach their own Services through the gate.
pub(crate) fn tenant_policy((namespace, tenant): (&str, &str), ports: &[SharedPort], routes: &[Route]) -> Value {
    let gate = json!([{"namespaceSelector": {"matchLabels": {NAME_LABEL: GATE_NAMESPACE}}, "podSelector": pods()}]);
    let spec = json!({
        "podSelector": {},
        "policyTypes": ["Ingress", "Egress"],
        "ingress": [{"from": gate, "ports": tcp(ports.iter().map(|port| port.number))}],
        "egress": [{"to": gate, "ports": tcp(routes.iter().map(|route| route.port))}],
    });
    let mut policy = policy((namespace, &shared_gate_policy().name), &spec);
    policy["metadata"]["labels"] = json!({TENANT_LABEL: tenant});
    policy
}

pub(super) fn slice_body((namespace, name): &SliceId, slice: Option<&Slice>) -> Value {
    let mut body =
        json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": name, "namespace": namespace}});
    let Some(Slice { tenant, routes, is_ipv6, addresses }) = slice else { return body };
    let service = routes.first().map(|route| &route.service);
    body["metadata"]["labels"] =
        json!({"kubernetes.io/service-name": service, MANAGED_BY: SLICE_MANAGER, TENANT_LABEL: tenant.to_string()});
    body["metadata"]["annotations"] = json!({ROUTES: json!(routes).to_string()});
    body["addressType"] = json!(if *is_ipv6 { "IPv6" } else { "IPv4" });
    let port = |route: &Route| json!({"name": route.name, "protocol": "TCP", "port": route.port, "appProtocol": route.app_protocol});
    body["ports"] = routes.iter().map(port).collect();
    let endpoint = |(address, pod): &(_, String)| {
        let target = json!({"kind": "Pod", "namespace": GATE_NAMESPACE, "name": pod});
        json!({"addresses": [address], "conditions": {"ready": true, "serving": true, "terminating": false}, "targetRef": target})
    };
    body["endpoints"] = addresses.iter().map(endpoint).collect();
    body
}

/// Reads what [`slice_body`] has written. A slice whose ports were edited has no addresses, so it is written again.
pub(super) fn read_slice(slice: &EndpointSlice) -> Option<Slice> {
    let routes: Vec<Route> = serde_json::from_str(slice.annotations().get(ROUTES)?).ok()?;
    let has_ports = slice.ports.iter().flatten().map(|port| port.port).eq(routes.iter().map(|route| Some(route.port.into())));
    let endpoints = slice.endpoints.iter().filter(|_| has_ports);
    let addresses = endpoints.filter_map(|it| Some((it.addresses.first()?.parse().ok()?, it.target_ref.as_ref()?.name.clone()?))).collect();
    Some(Slice { tenant: parse_tenant(slice.labels().get(TENANT_LABEL)?)?, routes, is_ipv6: slice.address_type == "IPv6", addresses })
}

fn api_of<'a>(client: &Client, body: &'a Value) -> (Api<DynamicObject>, &'a str, String) {
    let text = |path: &str| body.pointer(path).and_then(Value::as_str).unwrap_or_default();
    let ((group, version), name) = (text("/apiVersion").split_once('/').unwrap_or_default(), text("/metadata/name"));
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, text("/kind")));
    (Api::namespaced_with(client.clone(), text("/metadata/namespace"), &resource), name, format!("{}/{name}", text("/kind")))
}

/// Applies an object that the store does not keep.
pub(crate) async fn apply(client: &Client, body: &Value) -> Result<(), Failed> {
    apply_for_uid(client, body).await.map(drop)
}

pub(super) async fn apply_for_uid(client: &Client, body: &Value) -> Result<String, Failed> {
    let (api, name, what) = api_of(client, body);
    call(&what, api.patch(name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(body)))
        .await
        .map(|it| it.metadata.uid.unwrap_or_default())
}

pub(crate) async fn delete(client: &Client, body: &Value) -> Result<(), Failed> {
    let (api, name, what) = api_of(client, body);
    call_opt(&what, api.delete(name, &DeleteParams::default())).await.map(drop)
}
