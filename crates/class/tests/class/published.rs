//! Outputs and URLs.

use roadstead_class::{Class, Finding, Site, TrafficEntry, check_change, render};
use roadstead_core::model::Served;
use serde_json::{Value, json};

use crate::fixtures::{self, class_of};

const SERVICE: &str = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}";

fn with_output(secret: &Value) -> Result<Class, Vec<Finding>> {
    class_of(json!({"secrets": [secret], "outputs": {"adminPassword": {"secret": "admin", "key": "password"}}}), "")
}

#[test]
fn only_a_generated_key_can_be_an_output() {
    assert!(with_output(&json!({"name": "admin", "generate": {"password": 16}})).is_ok());
    for (secret, cause) in [
        (json!({"name": "admin", "copy": "shared"}), "is copied"),
        (json!({"name": "admin", "given": ["password"]}), "is given"),
        (json!({"name": "admin", "generate": {"salt": 16}, "data": {"password": "fixed"}}), "does not generate the key password"),
        (json!({"name": "admin", "createdBy": "Cluster/db"}), "writes no secret admin"),
    ] {
        let found = with_output(&secret).unwrap_err();
        assert!(matches!(&found[..], [it] if it.field == "spec.outputs.adminPassword" && it.problem.contains(cause)), "{found:?}");
    }
}

#[test]
fn a_secret_that_was_copied_or_given_cannot_become_an_output() {
    let new = with_output(&json!({"name": "admin", "generate": {"password": 16}})).unwrap();
    let is_refused = |before: Value| !check_change(&class_of(json!({"secrets": [before]}), "").unwrap(), &new).is_empty();
    assert!(is_refused(json!({"name": "admin", "copy": "shared"})));
    assert!(is_refused(json!({"name": "admin", "given": ["password"]})));
    assert!(!is_refused(json!({"name": "admin", "generate": {"password": 16}})));
}

#[test]
fn a_url_has_https_if_its_hostname_has_a_certificate() {
    let hostnames = ["shop.acme.example".to_owned(), "*.acme.example".to_owned()];
    let gateway = TrafficEntry::Gateway { name: "edge".to_owned(), namespace: "entry".to_owned() };
    for (mut expose, served, scheme) in [
        (json!({}), Served::Nothing, None),
        (json!({}), Served::Routes, Some("http")),
        (json!({}), Served::Certificates, Some("https")),
        (json!({"https": false}), Served::Certificates, Some("http")),
        (json!({"certificate": "tls"}), Served::Routes, Some("https")),
    ] {
        (expose["service"], expose["port"]) = (json!("web"), json!(80));
        let class = class_of(json!({"network": {"expose": expose}}), SERVICE).unwrap();
        let mut tenant = fixtures::tenant(&class, &json!({}));
        tenant.hostnames = hostnames.to_vec();
        for entry in [fixtures::site().entry, gateway.clone()] {
            let entry = if served == Served::Nothing { TrafficEntry::None } else { entry };
            let site = Site { entry, issuer: (served == Served::Certificates).then(|| "acme".to_owned()), ..fixtures::site() };
            let rendered = render(&class, &tenant, &site).unwrap();
            let wanted = Vec::from_iter(scheme.map(|scheme| format!("{scheme}://shop.acme.example")));
            assert_eq!(rendered.urls(&hostnames), wanted, "{expose} {:?}", site.entry);
            assert_eq!(rendered.published.expected_urls(&hostnames, served), wanted, "{expose}");
        }
    }
}
