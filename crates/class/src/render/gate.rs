//! The gate: a pod that stands in for the tenant's pods behind the exposed Service, so that no route changes its backend. It listens on the
//! same ports under the same names, and reaches the tenant's pods through a second Service.
//!
//! The pod runs while the tenant counts as stopped, so it must never mount a volume of the tenant.

use serde_json::{Value, json};

use super::error::RenderError;
use super::forwarder::{egress_to_entries, usable};
use super::renderer::{RenderedObject, Renderer};
use crate::cidr::Cidr;
use crate::fields::list;
use crate::rendered::{GatePlan, Manifest};
use crate::services::{self, is_unset};
use crate::site::TrafficEntry;

/// Name of the gate's Deployment, NetworkPolicy and ConfigMap.
pub const GATE: &str = "roadstead-gate";
/// Name of the Service through which the gate reaches the tenant's pods.
pub const GATE_ORIGIN: &str = "roadstead-origin";
/// The label that selects the gate's pod. Its value is `true`.
pub const GATE_LABEL: &str = "roadstead.dev/gate";
/// The port on the pod's loopback at which the gate takes orders.
pub const GATE_CONTROL_PORT: u16 = 7441;
/// The folder in which the gate finds its ConfigMap, and the key of its order.
pub const GATE_ORDER: (&str, &str) = ("/order", "order.json");
/// How long a gate that has left the path may finish its downloads, in seconds.
const GRACE_S: u32 = 300;
/// How long a request is held at most, in seconds: by default, and with a long `expose.timeout`.
const HOLD_S: (u64, u64) = (60, 300);
/// The part of `expose.timeout` that is left for the answer to a held request, in seconds.
const ANSWER_S: u64 = 15;
const FIRST_UNPRIVILEGED_PORT: u64 = 1024;

impl GatePlan {
    /// The addresses of an entry that the gate may connect to.
    #[must_use]
    pub fn usable(&self, addresses: &[String]) -> Vec<String> {
        usable(addresses, &self.denied).into_iter().map(str::to_owned).collect()
    }
}

/// A port on which the pods of the exposed Service listen.
struct PodPort {
    number: u64,
    /// The Service's `targetPort`: the same number, or a name.
    target: Value,
    is_exposed: bool,
}

impl Renderer<'_> {
    /// See [`crate::Rendered::gate`]. `bounds` has the tenant's network policies.
    pub(super) fn gate(&self, objects: &[RenderedObject], bounds: &[Manifest]) -> Result<Option<Result<GatePlan, String>>, RenderError> {
        let (Some(expose), Some(image), Some(hostname)) =
            (&self.class.template.expose, &self.site.forwarder_image, self.tenant.hostnames.first())
        else {
            return Ok(None);
        };
        let service = objects.iter().find(|object| services::is_service(&object.id) && object.id.name == expose.service);
        let Some(service) = service.filter(|_| self.site.entry != TrafficEntry::None) else { return Ok(None) };
        let ports = match pod_ports(service, expose.port, objects) {
            Ok(ports) => ports,
            Err(why) => return Ok(Some(Err(format!("no gate can stand in for the pods of {}, because {why}", service.id)))),
        };
        let (denied, spec) = (self.denied()?, &service.body["spec"]);
        let policy = json!({
            "podSelector": {"matchLabels": {GATE_LABEL: "true"}},
            "policyTypes": ["Ingress", "Egress"],
            "ingress": ingress_of(&spec["selector"], bounds),
            // The other cluster's address arrives only with the switch, when a new rule would come too late.
            "egress": egress_to_entries(&Cidr::ALL, &denied),
        });
        let origin_port = |port: &PodPort| json!({"name": format!("port-{}", port.number), "port": port.number, "targetPort": port.target});
        let mut origin = json!({"selector": spec["selector"], "ports": ports.iter().map(origin_port).collect::<Value>()});
        if spec["publishNotReadyAddresses"] == true {
            origin["publishNotReadyAddresses"] = json!(true);
        }
        let objects = vec![
            self.own("networking.k8s.io/v1", "NetworkPolicy", GATE, json!({"spec": policy})),
            self.own("v1", "Service", GATE_ORIGIN, json!({"spec": origin})),
            self.proxy_deployment(GATE, GATE_LABEL, &self.gate_pod(image, &ports, expose.timeout_s)),
        ];
        Ok(Some(Ok(GatePlan { service: service.id.clone(), hostname: hostname.replace('*', "gate"), objects, denied })))
    }

    fn gate_pod(&self, image: &str, ports: &[PodPort], timeout_s: Option<u64>) -> Value {
        let flag = |port: &PodPort| format!("--{}={}", if port.is_exposed { "port" } else { "other-port" }, port.number);
        // Tenants leave full clusters most often, so the gate must fit on a node without room.
        let requests = json!({"cpu": "0", "memory": "0"});
        let hold_s = timeout_s.map(|timeout_s| timeout_s.saturating_sub(ANSWER_S).min(HOLD_S.1)).filter(|hold_s| *hold_s > HOLD_S.0);
        let args = ports.iter().map(flag).chain(hold_s.map(|hold_s| format!("--hold-for={hold_s}"))).collect();
        let mut pod = self.proxy_pod(image, ("gate", "gate"), args, &requests, GRACE_S);
        let named = ports.iter().filter(|port| port.target.is_string());
        pod["containers"][0]["ports"] = named.map(|port| json!({"name": port.target, "containerPort": port.number})).collect();
        push(&mut pod["volumes"], json!({"name": "order", "configMap": {"name": GATE, "optional": true}}));
        push(&mut pod["containers"][0]["volumeMounts"], json!({"name": "order", "mountPath": GATE_ORDER.0, "readOnly": true}));
        if ports.iter().any(|port| port.number < FIRST_UNPRIVILEGED_PORT) {
            pod["securityContext"]["sysctls"] = json!([{"name": "net.ipv4.ip_unprivileged_port_start", "value": "0"}]);
        }
        pod
    }
}

fn push(list: &mut Value, item: Value) {
    *list = list.as_array().into_iter().flatten().cloned().chain([item]).collect();
}

/// The rules that open the pods with these labels to clients outside of the namespace. The gate takes the same clients, and no others.
fn ingress_of(labels: &Value, bounds: &[Manifest]) -> Value {
    let policies = bounds.iter().filter(|manifest| manifest.id.kind == "NetworkPolicy").map(|policy| &policy.body["spec"]);
    policies.filter(|spec| spec["podSelector"]["matchLabels"] == *labels).flat_map(|spec| list(spec, "ingress")).cloned().collect()
}

/// The ports that the gate must listen on, or why the Service's clients would notice a gate.
fn pod_ports(service: &RenderedObject, exposed: u16, objects: &[RenderedObject]) -> Result<Vec<PodPort>, String> {
    let spec = &service.body["spec"];
    let selector = spec["selector"].as_object().filter(|selector| !selector.is_empty()).ok_or("it has no selector")?;
    if spec["clusterIP"] == "None" {
        return Err("it is headless".to_owned());
    }
    if spec["type"] == "LoadBalancer" || spec["externalTrafficPolicy"] == "Local" || spec["internalTrafficPolicy"] == "Local" {
        return Err("a load balancer or a traffic policy depends on where its pods run".to_owned());
    }
    if let Some(own) = objects.iter().find(|object| [GATE, GATE_ORIGIN].contains(&object.id.name.as_str())) {
        return Err(format!("{} has the name of one of the gate's objects", own.id));
    }
    let templates = objects.iter().map(|object| &object.body["spec"]["template"]);
    let selected = templates.filter(|template| selector.iter().all(|(key, value)| template["metadata"]["labels"][key] == *value));
    let declared: Vec<&Value> =
        selected.flat_map(|template| list(&template["spec"], "containers")).flat_map(|it| list(it, "ports")).collect();
    let mut ports: Vec<PodPort> = Vec::new();
    for port in list(spec, "ports") {
        let target = if is_unset(&port["targetPort"]) { &port["port"] } else { &port["targetPort"] };
        let by_name = || declared.iter().find(|it| it["name"] == *target)?["containerPort"].as_u64();
        let number = target.as_u64().or_else(by_name).ok_or_else(|| format!("no container of the class names the port {target}"))?;
        let is_exposed = port["port"] == exposed;
        if services::protocol(port) != "TCP" || number == u64::from(GATE_CONTROL_PORT) {
            return Err(format!("the gate cannot serve its {} port {number}", services::protocol(port)));
        }
        if is_exposed && expects_tls(&service.body, port) {
            return Err("entries may speak TLS to it".to_owned());
        }
        match ports.iter_mut().find(|known| known.number == number) {
            Some(known) if known.target == *target => known.is_exposed |= is_exposed,
            Some(_) => return Err(format!("it refers to port {number} in two ways")),
            None => ports.push(PodPort { number, target: target.clone(), is_exposed }),
        }
    }
    Ok(ports)
}

/// Entries decide by the port's protocol, by their annotations of the Service, or, as Traefik does, by the port's number or name.
fn expects_tls(service: &Value, port: &Value) -> bool {
    let names_tls = |text: &Value| text.as_str().is_some_and(|text| text.to_ascii_lowercase().contains("https") || text.ends_with("wss"));
    let mut annotations = service["metadata"]["annotations"].as_object().into_iter().flatten();
    let is_annotated = annotations.any(|(name, value)| {
        name.ends_with("/upstream-protocol.tls")
            || name.ends_with("/upstream-protocol.h2")
            || ["serversscheme", "app-protocols", "backend-protocol"].iter().any(|end| name.ends_with(end)) && names_tls(value)
    });
    is_annotated || port["port"] == 443 || names_tls(&port["name"]) || names_tls(&port["appProtocol"])
}
