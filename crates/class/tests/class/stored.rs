//! Stored class versions must always render the same objects. Never change the classes or the digests of this test.

use roadstead_class::{Class, Site, TrafficEntry, render};
use roadstead_core::model::migration::Stage;
use serde_json::json;

use crate::fixtures::{self, class_of, workload};

const OBJECTS: &str = "
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: ssh}, spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 22}]}}
---
{apiVersion: db.example.com/v1, kind: Database, metadata: {name: books}, spec: {storage: {size: 5Gi}}}
";

/// A class with secrets, a load balancer, and storage for an operator.
fn stored(name: &str, certificate: Option<&str>) -> Class {
    let spec = json!({
        "requests": {"cpu": 1, "memory": "1Gi", "pods": 4, "storage": "5Gi", "attachments": 1, "largestPod": {"cpu": 1, "memory": "1Gi"}},
        "volumes": [{"name": "data", "size": "1Gi"}],
        "secrets": [{"name": "db", "generate": {"password": 32}}, {"name": "smtp", "copy": "smtp", "onChange": "restart"}],
        "network": {"expose": {"service": "web", "port": 80, "certificate": certificate}, "egress": [{"cidr": "0.0.0.0/0", "ports": [443]}]},
    });
    let mut class = class_of(spec, &(workload("Deployment", "replicas: 2") + OBJECTS)).unwrap();
    class.name = name.parse().unwrap();
    class
}

#[test]
fn stored_versions_keep_their_digests() {
    let examples =
        fixtures::examples_in(include_str!("../released-examples.yaml")).into_iter().map(|version| Class::parse(&version).unwrap());
    let gateway = TrafficEntry::Gateway { name: "public".to_owned(), namespace: "gateways".to_owned() };
    let mut lines = String::new();
    for class in examples.chain([stored("plain", None), stored("certificate", Some("tls"))]) {
        for (name, entry) in [("none", TrafficEntry::None), ("ingress", fixtures::site().entry), ("gateway", gateway.clone())] {
            let site = Site { entry, forwarder_image: Some("roadstead:1".to_owned()), ..fixtures::site() };
            let mut tenant = fixtures::tenant(&class, &json!({}));
            let running = render(&class, &tenant, &site).unwrap().digest;
            tenant.copy = Some(fixtures::leaving(&tenant, Stage::Soak, Some(vec!["203.0.113.7".to_owned()])));
            let moved = render(&class, &tenant, &site).unwrap().digest;
            lines += &format!("{} {name}: running {running}, moved {moved}\n", class.name);
        }
    }
    insta::assert_snapshot!(lines);
}
