//! Tests of names and labels that Kubernetes refuses, for all tenants or only for some.

use roadstead_class::{check, warnings};
use serde_json::json;

use crate::fixtures::{class_of, workload};
use crate::refusals::{problems, roomy, with};

fn named(kind: &str, name: &str) -> String {
    workload(kind, "").replace("metadata: {name: web}", &format!("metadata: {{name: '{name}'}}"))
}

fn labelled(value: &str) -> String {
    workload("Deployment", "").replace("{labels: {app: web}}", &format!("{{labels: {{app: web, own: '{value}'}}}}"))
}

/// The warnings of an accepted class.
fn warned(manifests: &str) -> Vec<String> {
    let class = class_of(roomy(), manifests).unwrap();
    assert_eq!(check(&class), []);
    warnings(&class).into_iter().map(|warning| warning.problem).collect()
}

#[test]
fn a_name_or_label_that_no_tenant_can_have_is_refused() {
    let port = workload("Deployment", "") + "        ports: [{name: metrics-exporter, containerPort: 80}]\n";
    for (manifests, reason) in [
        (named("StatefulSet", &"a".repeat(53)), "use up to 52"),
        (labelled(&"a".repeat(64)), "the label own="),
        (labelled("two words"), "the label own="),
        (port, "use up to 15"),
    ] {
        let found = problems(roomy(), &manifests);
        assert!(matches!(&found[..], [only] if only.contains(reason)), "{found:?}");
    }
}

#[test]
fn a_name_or_label_that_only_some_tenants_can_have_is_a_warning_with_the_limit() {
    for (manifests, tenants) in [
        (named("StatefulSet", "db-{{ tenant.name }}"), "more than 49 characters"),
        (named("StatefulSet", "db-tenant--name"), "more than 49 characters"),
        (labelled("{{ namespace }}-web"), "more than 42 characters"),
        (labelled("{{ tenant.owner }}"), "an owner such as"),
        (labelled("{{ hostnames[0] | default(\"none\") }}"), "a long hostname"),
    ] {
        let found = warned(&manifests);
        assert!(matches!(&found[..], [only] if only.contains(tenants)), "{found:?}");
    }
}

#[test]
fn names_and_labels_at_their_limits_are_accepted() {
    let longest = [named("StatefulSet", &"a".repeat(52)), named("Deployment", "web-{{ tenant.name }}")];
    for manifests in longest.into_iter().chain(["", "{{ tenant.name }}", "{{ namespace }}"].map(labelled)) {
        assert_eq!(warned(&manifests), [""; 0]);
    }
}

#[test]
fn a_key_of_a_secret_that_kubernetes_refuses_is_refused() {
    let found = problems(with("secrets", json!([{"name": "db", "generate": {"..data": 32}}])), &workload("Deployment", ""));
    assert!(matches!(&found[..], [only] if only.contains("refuses the key")), "{found:?}");
}
