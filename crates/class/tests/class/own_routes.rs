//! Tests of the routes in a class's manifests.

use roadstead_class::{RenderError, Rendered, Site, TrafficEntry, render};
use roadstead_core::model::Role;
use roadstead_core::model::migration::Stage;
use serde_json::{Value, json};

use crate::fixtures::{self, class_of};

const MANIFESTS: &str = "
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: api}, spec: {selector: {app: api}, ports: [{name: rest, port: 81}]}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop, annotations: {edge.example/cache: all}}
spec:
  tls: [{secretName: own-tls}]
  rules:
  - http: {paths: [{path: /api, pathType: Prefix, backend: {service: {name: api, port: {name: rest}}}}]}
  - host: rival.example
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
";

fn rendered(entry: TrafficEntry, stage: Option<Stage>) -> Result<Rendered, RenderError> {
    rendered_from(MANIFESTS, entry, stage)
}

fn rendered_from(manifests: &str, entry: TrafficEntry, stage: Option<Stage>) -> Result<Rendered, RenderError> {
    let class = class_of(json!({"network": {"expose": {"service": "web", "port": 80}}}), manifests).expect("a class");
    let mut tenant = fixtures::tenant(&class, &json!({}));
    tenant.hostnames = vec!["a.example".to_owned(), "b.example".to_owned()];
    tenant.copy = stage.map(|stage| fixtures::leaving(&tenant, stage, Some(vec!["192.0.2.1".to_owned()])));
    tenant.role = if stage == Some(Stage::FinalCopy) { Role::Stopped } else { Role::Run };
    render(&class, &tenant, &Site { entry, forwarder_image: Some("roadstead:1".to_owned()), ..fixtures::site() })
}

fn object(stage: Option<Stage>, id: &str) -> Value {
    let rendered = rendered(TrafficEntry::Ingress { class: "edge".to_owned(), from_namespace: "edge".to_owned() }, stage).expect("valid");
    assert_eq!(rendered.certificates, ["own-tls"]);
    rendered.manifests().find(|it| it.id.to_string() == id).expect(id).body.clone()
}

#[test]
fn a_route_keeps_its_annotations_and_gets_the_entry_and_only_the_tenants_hostnames() {
    let route = object(None, "Ingress/shop");
    let hosts: Value = route["spec"]["rules"].as_array().expect("rules").iter().map(|rule| rule["host"].clone()).collect();
    assert!(hosts == json!(["a.example", "b.example"]) && route["spec"]["tls"][0]["hosts"] == hosts, "{route}");
    assert!(route["spec"]["ingressClassName"] == "edge" && route["metadata"]["annotations"]["edge.example/cache"] == "all", "{route}");
}

#[test]
fn the_entry_reaches_every_service_of_a_route() {
    assert_eq!(object(None, "NetworkPolicy/entry-api-81")["spec"]["podSelector"]["matchLabels"]["app"], "api");
}

#[test]
fn only_paths_whose_service_allows_no_gate_lead_to_the_forwarder_once_the_tenant_has_left() {
    let headless = MANIFESTS.replace("{selector: {app: api}", "{clusterIP: None, selector: {app: api}");
    let backend = |manifests, stage| {
        let rendered = rendered_from(manifests, fixtures::site().entry, Some(stage)).expect("valid");
        rendered.manifests().last().expect("a route").body["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["name"].clone()
    };
    let found = [backend(MANIFESTS, Stage::Soak), backend(&headless, Stage::Quiesce), backend(&headless, Stage::Soak)];
    assert_eq!(found, ["api", "api", "roadstead-forwarder"]);
}

#[test]
fn a_service_whose_port_is_taken_reaches_the_gate_on_another_one_and_gets_its_own_back() {
    let rendered = rendered_from(&MANIFESTS.replace("port: 81", "port: 81, targetPort: 80"), fixtures::site().entry, None).expect("valid");
    let [policy, _, origin, gate] = &rendered.gate.iter().flatten().next().expect("a gate").objects[..] else {
        panic!("{:?}", rendered.gate)
    };
    assert!(gate.body.to_string().contains(&format!("--routed-port=7442@{}:80", origin.id.name)));
    assert_eq!(policy.body["spec"]["ingress"][1]["ports"][0]["port"], 7442);
    let written = &rendered.manifests().find(|it| it.id.name == "api").expect("a Service").body;
    let mut service = written.clone();
    rendered.lead_to_gate(&mut service);
    assert_eq!(service["spec"]["ports"][0]["targetPort"], 7442);
    roadstead_class::lead_to_origin(&mut service, &origin.body);
    assert_eq!(service, *written);
}

#[test]
fn an_origin_follows_another_target_port_and_keeps_the_port_that_the_gate_uses() {
    let rendered = |target: &str| {
        let manifests = MANIFESTS.replace("port: 81", &format!("port: 81, targetPort: {target}"));
        rendered_from(&manifests, fixtures::site().entry, None).expect("valid")
    };
    let service = |target| rendered(target).manifests().find(|it| it.id.name == "api").expect("a Service").body.clone();
    let (old, mut gated) = (rendered("8081"), service("8081"));
    let mut origin = old.gate.iter().flatten().next().expect("a gate").objects[2].body.clone();
    old.lead_to_gate(&mut gated);
    for target in ["8082", "8081", "8083"] {
        roadstead_class::lead_origin_to(&mut origin, &gated, &service(target));
        let mut without_gate = gated.clone();
        roadstead_class::lead_to_origin(&mut without_gate, &origin);
        assert_eq!((&origin["spec"]["ports"][0]["port"], without_gate), (&8081.into(), service(target)));
    }
    let mut renumbered = service("8084");
    renumbered["spec"]["ports"][0]["port"] = 82.into();
    roadstead_class::lead_origin_to(&mut origin, &gated, &renumbered);
    assert_eq!(origin["spec"]["ports"][0]["targetPort"], 8084);
}

#[test]
fn an_entry_of_another_kind_does_not_drop_annotations_in_silence() {
    let gateway = || TrafficEntry::Gateway { name: "edge".to_owned(), namespace: "edge".to_owned() };
    let leaving = rendered(gateway(), Some(Stage::FinalCopy)).expect("the tenant can leave");
    assert!(leaving.manifests().all(|it| it.id.kind != "HTTPRoute"));
    let error = rendered(gateway(), None).expect_err("no HTTPRoute");
    assert!(error.to_string().contains("does not serve Ingress/shop with its annotation edge.example/cache"), "{error}");
}

#[test]
fn a_gateway_does_not_drop_a_certificate_in_silence() {
    let with = |parents: Value| {
        let spec = json!({"parentRefs": parents, "rules": [{"backendRefs": [{"name": "web", "port": 80}]}]});
        let route = json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "shop"}, "spec": spec});
        let entry = TrafficEntry::Gateway { name: "edge".to_owned(), namespace: "edge".to_owned() };
        rendered_from(&format!("{MANIFESTS}---\n{route:#}"), entry, None)
    };
    assert!(with(Value::Null).expect_err("no HTTPS").to_string().contains("the certificate in Secret/own-tls"));
    with(json!([{"name": "edge", "namespace": "edge"}])).expect("the class names its Gateway");
}

#[test]
fn a_gateway_serves_the_paths_of_an_ingress_unless_a_certificate_or_a_private_entry_would_be_lost() {
    let entry = TrafficEntry::Gateway { name: "edge".to_owned(), namespace: "edge".to_owned() };
    let behind_gateway = |field: &str| {
        let manifests = MANIFESTS.replace("/cache", "/buffer").replace("tls: [{secretName: own-tls}]", field);
        rendered_from(&manifests.replace("rival.example", "b.example"), entry.clone(), None)
    };
    let rendered = behind_gateway("").expect("valid");
    let summary =
        |spec: &Value| json!([spec["hostnames"], spec["rules"][0]["matches"][0]["path"]["value"], spec["rules"][0]["backendRefs"]]);
    assert_eq!(
        rendered.manifests().filter(|it| it.id.kind == "HTTPRoute").map(|it| summary(&it.body["spec"])).collect::<Value>(),
        json!([[["a.example", "b.example"], "/api", [{"name": "api", "port": 81}]], [["b.example"], "/", [{"name": "web", "port": 80}]]])
    );
    assert_eq!(rendered.warnings, ["edge.example/buffer of Ingress/shop has no effect with the Gateway API"]);
    let loose = MANIFESTS.replace("/cache", "/buffer").replace("Prefix", "ImplementationSpecific");
    assert!(rendered_from(&loose, entry.clone(), None).expect_err("a loose path").to_string().contains("its pathType"));
    for (field, named) in [("tls: [{secretName: own-tls}]", "Secret/own-tls"), ("ingressClassName: private", "its ingressClassName")] {
        assert!(behind_gateway(field).expect_err(field).to_string().contains(named), "{field}");
    }
}

#[test]
fn an_ingress_controller_serves_the_paths_of_an_http_route_that_matches_nothing_else() {
    let with = |condition: Value| {
        let rules =
            json!([{"matches": [condition], "backendRefs": [{"name": "api", "port": 81}]}, {"backendRefs": [{"name": "web", "port": 80}]}]);
        let route = json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "shop"}, "spec": {"rules": rules}});
        rendered_from(&format!("{}---\n{route:#}", MANIFESTS.rsplit_once("---").expect("documents").0), fixtures::site().entry, None)
    };
    let rendered = with(json!({"path": {"type": "Exact", "value": "/api"}})).expect("valid");
    let path =
        |path, kind, name, port| json!({"path": path, "pathType": kind, "backend": {"service": {"name": name, "port": {"number": port}}}});
    assert_eq!(
        rendered.manifests().last().expect("a route").body["spec"]["rules"][1],
        json!({"host": "b.example", "http": {"paths": [path("/api", "Exact", "api", 81), path("/", "Prefix", "web", 80)]}})
    );
    assert!(with(json!({"method": "GET"})).expect_err("a method").to_string().contains("its method"));
}

#[test]
fn a_private_or_idle_route_to_the_exposed_service_is_not_published_on_another_kind_of_entry() {
    for (parents, weight, named) in [(json!([{"name": "inside"}]), 1, "its parentRefs"), (Value::Null, 0, "its weight")] {
        let spec = json!({"parentRefs": parents, "rules": [{"backendRefs": [{"name": "web", "port": 80, "weight": weight}]}]});
        let route = json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "shop"}, "spec": spec});
        let manifests = format!("{}---\n{route:#}", MANIFESTS.rsplit_once("---").expect("documents").0);
        assert!(rendered_from(&manifests, fixtures::site().entry, None).expect_err(named).to_string().contains(named));
    }
}
