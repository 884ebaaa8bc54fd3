//! Tests with random input: no input makes this crate panic, and all rendered objects belong to the tenant.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use roadstead_class::{Class, check, render, total_requests};
use serde_json::{Value, json};

use crate::fixtures;

/// The parts from which the tests build random expressions. Some of these expressions are invalid.
const PIECES: [&str; 40] = [
    "{{",
    "}}",
    "{%",
    "%}",
    "values",
    ".",
    "web",
    "tenant.name",
    " ",
    "'",
    "\"",
    "|",
    "default(1)",
    "tojson",
    "[",
    "]",
    "(",
    ")",
    "0",
    "-",
    "+",
    "~",
    "if",
    "else",
    "in",
    "not",
    "*",
    "**",
    "//",
    "%",
    ":",
    "9999999999999999999",
    "1.5",
    "replace('a','b')",
    "{",
    "}",
    "\\",
    "é",
    "\n",
    "sort",
];

fn text() -> impl Strategy<Value = String> {
    let piece = prop::sample::select(PIECES.to_vec());
    let expression = prop::collection::vec(piece.clone(), 1..8).prop_map(|pieces| format!("{{{{ {} }}}}", pieces.concat()));
    prop_oneof![prop::collection::vec(piece, 0..12).prop_map(|pieces| pieces.concat()), expression]
}

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        prop::num::f64::NORMAL.prop_map(Value::from),
        text().prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::btree_map("[a-z]{1,6}", inner, 0..4).prop_map(|map| Value::Object(map.into_iter().collect())),
        ]
    })
}

#[test]
fn deeply_nested_expressions_do_not_exhaust_the_stack() {
    for piece in ["(", "[", "not ", "-", "{1:", "1 if ", "1+", "1~", "values.", "1|int|", "values["] {
        let text = format!("{{{{ {} }}}}", piece.repeat(500 / piece.len()));
        let closed = format!("{{{{ {}1{} }}}}", "(".repeat(250), ")".repeat(250));
        for text in [text, closed] {
            let manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x"}, "data": [text]}).to_string();
            let version = fixtures::version("shop", &json!({}), vec![("x.yaml".to_owned(), manifest)]);
            assert!(Class::parse(&version).is_err(), "{text}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    #[test]
    fn no_expression_or_value_makes_rendering_panic(texts in prop::collection::vec(text(), 1..5), values in value()) {
        let manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x"}, "data": texts}).to_string();
        let version = fixtures::version("shop", &json!({"values": {}}), vec![("x.yaml".to_owned(), manifest)]);
        if let Ok(class) = Class::parse(&version) {
            let tenant = fixtures::tenant(&class, &values);
            if let Ok(rendered) = render(&class, &tenant, &fixtures::site()) {
                prop_assert_eq!(&render(&class, &tenant, &fixtures::site()).unwrap(), &rendered);
            }
        }
    }

    #[test]
    fn no_manifest_makes_rendering_panic_or_leave_the_namespace(
        kind in prop::sample::select(vec!["Deployment", "StatefulSet", "Job", "CronJob", "Service", "Role", "RoleBinding", "ConfigMap"]),
        metadata in value(),
        spec in value(),
        values in value(),
    ) {
        let group = match kind {
            "Deployment" | "StatefulSet" => "apps/v1",
            "Job" | "CronJob" => "batch/v1",
            "Role" | "RoleBinding" => "rbac.authorization.k8s.io/v1",
            _ => "v1",
        };
        let metadata = if metadata.is_object() { metadata } else { json!({"name": "x"}) };
        let manifest = json!({"apiVersion": group, "kind": kind, "metadata": metadata, "spec": {"template": spec, "replicas": "{{ values }}"}});
        let spec = json!({"values": {}, "volumes": [{"name": "data", "size": "1Gi", "storage": "fast"}]});
        let version = fixtures::version("shop", &spec, vec![("x.yaml".to_owned(), manifest.to_string())]);
        if let Ok(class) = Class::parse(&version) {
            let _ = check(&class);
            if let Ok(rendered) = render(&class, &fixtures::tenant(&class, &values), &fixtures::site()) {
                let _ = total_requests(&rendered);
                for manifest in rendered.manifests().filter(|manifest| manifest.id.kind != "Namespace") {
                    prop_assert_eq!(&manifest.body["metadata"]["namespace"], &json!("acme-0000000000000007"));
                    prop_assert_eq!(&manifest.body["metadata"]["labels"]["roadstead.dev/tenant"], &json!("0000000000000007"));
                }
            }
        }
    }

    #[test]
    fn no_template_or_yaml_makes_parsing_panic(template in value(), yaml in "[ -~\n]{0,80}") {
        let mut version = fixtures::version("shop", &json!({}), vec![("x.yaml".to_owned(), yaml)]);
        let _ = Class::parse(&version);
        let fields = ["secrets", "network", "podSecurity", "manifests", "cede", "ready", "quiesce", "local"];
        for field in fields {
            version.template = json!({field: template}).to_string();
            let _ = Class::parse(&version);
        }
    }
}

/// Valid texts, which together use every filter and operator.
const VALID: [&str; 6] = [
    "https://{{ hostnames[0] | default('localhost') }}/{{ values.text | urlencode }}",
    "{{ (values.number | times(2) + 1) // 3 % 5 - values.list | length }}",
    "{{ values.list | sort | join(',') | upper | replace('A', '$(') | split(',') | last | trim | lower }}",
    "{{ values | tojson if values.text is defined and not values.number in [1, 2] else tenant.name ~ '}}' }}",
    "$({{ values.list[1:] | first | string }}) $$ {{ [values.list | min, values.list | max] | tojson }}",
    "{{ {'a': {'b': values.text[:2]}}.a.b }}{{ '7' | int / 2 }}",
];

/// A valid text in which some characters were replaced by a piece of an expression, or by any character.
fn mutated() -> impl Strategy<Value = String> {
    let piece = prop_oneof![prop::sample::select(PIECES.to_vec()).prop_map(str::to_owned), "(?s).?"];
    let edits = prop::collection::vec((any::<prop::sample::Index>(), 0..4_usize, piece), 0..4);
    (prop::sample::select(VALID.to_vec()), edits).prop_map(|(text, edits)| {
        let mut letters: Vec<char> = text.chars().collect();
        for (at, removed, piece) in edits {
            let at = at.index(letters.len());
            letters.splice(at..letters.len().min(at + removed), piece.chars());
        }
        letters.into_iter().collect()
    })
}

/// Whether a text is accepted as the argument of a container.
fn renders(text: &str) -> bool {
    let manifest = format!("{}        args: [{}]\n", fixtures::workload("Deployment", ""), json!(text));
    let Ok(class) = fixtures::class_of(json!({"values": {}}), &manifest) else { return false };
    let tenant = fixtures::tenant(&class, &json!({"text": "é$(a)", "number": 7, "list": ["b$", "(a)"]}));
    render(&class, &tenant, &fixtures::site()).is_ok()
}

#[test]
fn the_texts_that_are_mutated_are_valid() {
    VALID.iter().for_each(|text| assert!(renders(text), "{text}"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_mutated_or_arbitrary_text_makes_rendering_panic(text in prop_oneof![3 => mutated(), 1 => "(?s)\\{\\{.{0,40}\\}\\}"]) {
        renders(&text);
    }
}
