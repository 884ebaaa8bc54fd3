//! An import names what would break a tenant, although the class is valid.

use serde_json::{Value, json};

use crate::fixtures::workload;
use crate::import::to_do;
use crate::import_meaning::case;

/// The to-dos for a workload in `namespace` that reads this ConfigMap and this Secret.
fn to_do_with(namespace: &str, settings: Value, secret: Value) -> String {
    let web = workload("Deployment", "").replace("{name: web}", &format!("{{name: web, namespace: {namespace}}}"));
    let metadata = json!({"name": "settings", "namespace": namespace});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": settings});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": secret});
    let sources = "envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: settings}}]";
    to_do(format!("{web}        {sources}\n---\n{map}\n---\n{secret}"))
}

#[test]
fn a_file_with_the_namespace_of_the_input_is_named() {
    for (namespace, text, is_named) in [
        ("vendor-demo", "workers:\n  namespace: vendor-demo\n", true),
        ("vendor-demo", "queue: vendor-demo", true),
        ("vendor-demo", "queue: vendor-demo-2", false),
        ("web", "kubectl -n web get pods", true),
        ("web", "host: other.web.svc", true),
        ("web", "namespace: other\ndatabase: web\n", false),
        ("default", "theme: default\napi: kubernetes.default.svc\n", false),
        ("default", "--namespace=default", true),
    ] {
        let found = to_do_with(namespace, json!({"app.conf": text}), json!({"PASSWORD": "hidden-password"}));
        assert_eq!(found.contains("ConfigMap/settings: data.app.conf seems to contain the input's namespace"), is_named, "{text}: {found}");
    }
}

#[test]
fn a_copied_file_with_the_namespace_of_the_input_is_named() {
    let found = to_do_with("vendor-demo", json!({}), json!({"app.conf": "hidden: yes\nnamespace: vendor-demo\n"}));
    assert!(found.contains("app.conf contains a hostname or namespace") && !found.contains("hidden"), "{found}");
}

#[test]
fn a_hash_that_cannot_follow_a_generated_password_is_named_with_the_password() {
    let note = "USERS has a hash that stays the same, but each tenant gets a random settings.PASSWORD";
    for hash in [
        "web:{SHA}UtTPewgKT77Aym5y7JiOnJQaMtk=",
        "web:$apr1$r31abcde$HqJZimcKQFAMYayBlzkrA/",
        "\"web\" \"md55d41402abc4b2a76b9719d911017c592\"",
    ] {
        let in_secret = to_do_with("shop", json!({}), json!({"PASSWORD": "hidden-password", "USERS": hash}));
        assert!(in_secret.contains(&format!("Secret/settings: {note}")) && !in_secret.contains(hash), "{in_secret}");
        let in_map = to_do_with("shop", json!({"USERS": hash}), json!({"PASSWORD": "hidden-password"}));
        assert!(in_map.contains(&format!("ConfigMap/settings: data.{note}")), "{in_map}");
        assert!(!to_do_with("shop", json!({}), json!({"USERS": hash})).contains("has a hash"));
    }
    assert!(!to_do_with("shop", json!({"run": "echo $1$2 ${SHA}"}), json!({"PASSWORD": "hidden-password"})).contains("has a hash"));
}

#[test]
fn a_headless_service_behind_a_route_is_named() {
    let input = case("paths-to-several-services");
    assert!(!to_do(input.clone()).contains("no gate"));
    for service in ["web", "api"] {
        let spec = format!("spec: {{selector: {{app: {service}}}");
        let found = to_do(input.replace(&spec, &format!("{spec}, clusterIP: None")));
        assert!(found.contains(&format!("no gate can stand in for the pods of Service/{service}, because it is headless")), "{found}");
    }
}
