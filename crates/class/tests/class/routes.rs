//! Tests of routes: certificates, sources of traffic, DNS annotations and forwarding.

use std::collections::BTreeMap;

use roadstead_class::{FORWARDER, Site, TrafficEntry, render};
use roadstead_core::model::migration::Stage;
use serde_json::{Value, json};

use crate::fixtures::{self, class_of};

/// A headless Service allows no gate, so its tenant gets a forwarder.
const SERVICE: &str =
    "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {clusterIP: None, selector: {app: web}, ports: [{port: 80}]}}";
const DEPLOYMENT: &str = "Deployment/roadstead-forwarder";
const POLICY: &str = "NetworkPolicy/roadstead-forwarder";

fn site() -> Site {
    Site { forwarder_image: Some("roadstead:1".to_owned()), entry_addresses: vec!["own.example".to_owned()], ..fixtures::site() }
}

fn with_certificate(name: &str) -> Value {
    json!({"network": {"expose": {"service": "web", "port": 80, "certificate": name}}})
}

/// The objects of a tenant in the source of its migration.
fn objects(site: &Site, stage: Stage, forward_to: Option<&[&str]>) -> BTreeMap<String, Value> {
    let class = class_of(with_certificate("tls"), SERVICE).unwrap();
    let mut tenant = fixtures::tenant(&class, &json!({}));
    let forward_to = forward_to.map(|addresses| addresses.iter().map(|&address| address.to_owned()).collect());
    tenant.copy = Some(fixtures::leaving(&tenant, stage, forward_to));
    render(&class, &tenant, site).unwrap().manifests().map(|manifest| (manifest.id.to_string(), manifest.body.clone())).collect()
}

#[test]
fn the_ingress_keeps_its_name_and_certificate_while_it_leads_to_the_forwarder() {
    for (stage, to, service) in [(Stage::PreCopy, None, "web"), (Stage::Soak, Some(&["203.0.113.7"][..]), FORWARDER)] {
        let spec = &objects(&site(), stage, to)["Ingress/tenant"]["spec"];
        assert_eq!(spec["tls"], json!([{"hosts": ["shop.acme.example"], "secretName": "tls"}]));
        assert_eq!(spec["rules"][0]["http"]["paths"][0]["backend"]["service"]["name"], service);
    }
}

#[test]
fn a_cluster_that_the_tenant_has_left_never_publishes_its_own_address() {
    let dns = |name: &str, value: &str| json!({format!("external-dns.alpha.kubernetes.io/{name}"): value, format!("external-dns.kubernetes.io/{name}"): value});
    let of_ingress = |stage, to: &[&str]| objects(&site(), stage, Some(to))["Ingress/tenant"]["metadata"]["annotations"].clone();
    assert_eq!(of_ingress(Stage::Quiesce, &[]), dns("target", "own.example"));
    assert_eq!(of_ingress(Stage::Soak, &["203.0.113.7", "203.0.113.8"]), dns("target", "203.0.113.7,203.0.113.8"));
    assert_eq!(of_ingress(Stage::Soak, &[]), dns("controller", FORWARDER));
    let gateway = Site { entry: TrafficEntry::Gateway { name: "public".to_owned(), namespace: "gateways".to_owned() }, ..site() };
    let route = &objects(&gateway, Stage::Soak, Some(&["203.0.113.7"]))["HTTPRoute/tenant"];
    assert_eq!(route["metadata"]["annotations"], dns("controller", FORWARDER));
}

#[test]
fn the_forwarder_may_reach_the_other_entry_but_no_denied_address() {
    let site = Site { denied: vec!["198.51.100.0/24".to_owned()], ..site() };
    let objects = |to: &[&str]| objects(&site, Stage::Soak, Some(to));
    let mixed = objects(&["198.51.100.1", "203.0.113.7", "not an address"]);
    assert_eq!(mixed[DEPLOYMENT]["spec"]["template"]["spec"]["containers"][0]["args"], json!(["--to=203.0.113.7"]));
    assert_eq!(mixed[POLICY]["spec"]["egress"][0]["to"], json!([{"ipBlock": {"cidr": "203.0.113.7/32"}}]));
    let by_name = json!([{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["198.51.100.0/24"]}}]);
    assert_eq!(objects(&["lb.example"])[POLICY]["spec"]["egress"][0]["to"], by_name);
    assert!(!objects(&["198.51.100.1"]).contains_key(DEPLOYMENT) && !objects(&[]).contains_key(DEPLOYMENT));
}

#[test]
fn traffic_is_allowed_from_all_namespaces_and_addresses_of_the_entry() {
    let site = Site { entry_from: ["proxies", "ingress", "10.1.0.0/20"].map(str::to_owned).into(), ..site() };
    let objects = objects(&site, Stage::Soak, Some(&["203.0.113.7"]));
    let namespace = |name: &str| json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}}});
    let expected = json!([namespace("ingress"), namespace("proxies"), {"ipBlock": {"cidr": "10.1.0.0/20"}}]);
    for policy in ["NetworkPolicy/entry", POLICY] {
        assert_eq!(objects[policy]["spec"]["ingress"][0]["from"], expected, "{policy}");
    }
}

#[test]
fn a_malformed_name_of_a_certificate_is_refused() {
    let findings = class_of(with_certificate("other/tls"), SERVICE).unwrap_err();
    assert_eq!(findings[0].field, "spec.network.expose.certificate");
}
