//! A tenant's values reach containers as text, and authors are warned where a class lets other programs interpret them.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use roadstead_class::{Rendered, render, warnings};
use serde_json::{Value, json};

use crate::fixtures::{class_of, site, tenant, workload};

const SECRET: &str = "SECRET";

/// Expands a text as Kubernetes documents it, in a container whose only variable is `p`.
fn expanded(mut text: &str) -> String {
    let mut out = String::new();
    while let Some(letter) = text.chars().next() {
        let reference = text.strip_prefix("$(").and_then(|rest| rest.split_once(')'));
        let (piece, rest) = match (reference, text.strip_prefix("$$")) {
            (Some(("p", rest)), _) => (SECRET, rest),
            (Some((name, rest)), _) => (&text[..name.len() + 3], rest),
            (None, Some(rest)) => ("$", rest),
            (None, None) => text.split_at(letter.len_utf8()),
        };
        out.push_str(piece);
        text = rest;
    }
    out
}

/// Renders a Deployment whose container has these further fields.
fn rendered(fields: &Value, values: &Value) -> Rendered {
    let lines: String = fields.as_object().unwrap().iter().map(|(name, value)| format!("        {name}: {value}\n")).collect();
    let spec = json!({"values": {"properties": {"preset": {"default": "$(p)"}}}});
    let class = class_of(spec, &(workload("Deployment", "") + &lines)).unwrap();
    render(&class, &tenant(&class, values), &site()).unwrap()
}

fn container(rendered: &Rendered) -> &Value {
    &rendered.manifests().find(|manifest| manifest.id.kind == "Deployment").unwrap().body["spec"]["template"]["spec"]["containers"][0]
}

/// The argument that the container's process gets.
fn argument(text: &str, values: &Value) -> String {
    expanded(container(&rendered(&json!({"args": [text]}), values))["args"][0].as_str().unwrap())
}

#[test]
fn values_are_escaped_in_every_field_that_kubernetes_expands_and_in_no_other() {
    let fields = |text: &str, list: Value| {
        let exec = json!({"exec": {"command": [text]}});
        json!({
            "env": [{"name": "A", "value": text}], "command": [text], "args": list,
            "startupProbe": exec, "readinessProbe": exec, "livenessProbe": exec,
            "volumeMounts": [{"name": "tmp", "mountPath": "/tmp", "subPathExpr": text}],
        })
    };
    let mut written = fields("{{ values.a }}", json!("{{ values.list }}"));
    written["lifecycle"] = json!({"preStop": {"exec": {"command": ["{{ values.a }}"]}}});
    let rendered = rendered(&written, &json!({"a": "$(p)", "list": ["$(p)"]}));
    for (name, expected) in fields("$$(p)", json!(["$$(p)"])).as_object().unwrap() {
        assert_eq!(container(&rendered)[name], *expected, "{name}");
    }
    assert_eq!(container(&rendered)["lifecycle"]["preStop"]["exec"]["command"][0], "$(p)");
    let unescaped = rendered.unescaped.values().next().unwrap();
    assert_eq!(unescaped["spec"]["template"]["spec"]["containers"][0]["args"][0], "$(p)");
}

#[test]
fn no_reference_is_assembled_from_values() {
    for (text, a, b) in [
        ("{{ values.a }}{{ values.b }}", "$", "(p)"),
        ("{{ values.a ~ values.b }}", "$(", "p)"),
        ("${{ values.a }}", "(p)", ""),
        ("{{ '$' ~ values.a }}", "(p)", ""),
        ("{{ values.a }}(p)", "$", ""),
        ("$({{ values.a }})", "p", ""),
        ("{{ values.a | lower }}", "$(P)", ""),
        ("{{ values['a'] }}", "$(p)", ""),
    ] {
        assert_eq!(argument(text, &json!({"a": a, "b": b})), "$(p)", "{text}");
    }
}

#[test]
fn references_of_the_class_stay() {
    for text in
        ["$(p)", "{{ '$(p)' }}", "{{ values.none | default('$(p)') }}", "{{ values.preset }}", "$(p){{ values.none | default('') }}"]
    {
        assert_eq!(argument(text, &json!({})), SECRET, "{text}");
    }
}

#[test]
fn objects_do_not_change_unless_kubernetes_would_expand_a_value() {
    for (text, value) in [("{{ values.a }}", "5$ or $x (net)"), ("$$ $(p) {{ values.a }}", "x"), ("echo $(cat {{ values.a }})", "file")] {
        assert!(rendered(&json!({"args": [text]}), &json!({"a": value})).unescaped.is_empty(), "{text}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_values_arrive_as_they_are_next_to_references_of_the_class(a in "[$()p é]{0,6}", b in "[$()p é]{0,6}") {
        let arrived = argument("{{ values.a }}{{ values.b }}$(p){{ values.a }}$${{ values.b }}", &json!({"a": a, "b": b}));
        prop_assert_eq!(arrived, format!("{a}{b}{SECRET}{a}${b}"));
    }
}

fn warned(spec: Value, manifests: &str) -> String {
    let properties = json!({"free": {"type": "string", "default": "x"}, "chosen": {"enum": ["x"], "default": "x"}});
    let mut spec = spec;
    spec["values"] = json!({"properties": properties});
    warnings(&class_of(spec, manifests).unwrap()).iter().map(ToString::to_string).collect()
}

#[test]
fn free_text_in_a_script_gets_a_warning() {
    let runs = |words: &str| warned(json!({}), &format!("{}        {words}\n", workload("Deployment", ""))).contains("can run commands");
    assert!(runs("command: [/bin/sh, -ec, 'echo {{ values.free }}']"));
    assert!(runs("command: [bash, -c]\n        args: ['echo {{ values.free }}']"));
    assert!(!runs("command: [sh, -c, 'echo {{ values.chosen }} {{ values.free | urlencode }}']"));
    assert!(!runs("command: [sh, -c, 'echo \"$0\"', '{{ values.free }}']"));
    let local = json!({"local": {"web": {"run": ["sh", "-c", "echo {{ values.free }}"]}}});
    assert!(warned(local, "").contains("can run commands"));
}

#[test]
fn free_text_in_a_public_name_gets_a_warning() {
    let claims = |name: &str| {
        let metadata = json!({"name": "web", "annotations": {"external-dns.kubernetes.io/hostname": name}});
        let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}]}});
        warned(json!({}), &service.to_string()).contains("another owner")
    };
    assert!(claims("{{ values.free }}") && !claims("{{ tenant.name }}.example"));
}
