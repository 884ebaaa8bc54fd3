//! Tests of the import with random input from a fixed seed.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use crate::fixtures::workload;
use crate::import::{APPLICATIONS, application, imported, objects};

/// Parts of texts that have a meaning in YAML or in expressions.
const PIECES: [&str; 28] = [
    "{",
    "{{",
    "}}",
    "%",
    "{%",
    "'",
    "\"",
    "\\",
    "\n",
    "\n\n",
    "\r",
    "\t",
    " ",
    ": ",
    "#",
    "---",
    "yes",
    "null",
    "0755",
    "1.10",
    "1e3",
    "~",
    "é",
    "\u{1}",
    "\u{2028}",
    "😀",
    "{wiki.vendor.example}",
    " wiki.vendor.example/",
];

/// The JSON pointers of a value and of everything in it.
fn pointers(value: &Value, pointer: String, all: &mut Vec<String>) {
    let items = value.as_array().into_iter().flatten().enumerate().map(|(index, item)| (index.to_string(), item));
    let fields = value.as_object().into_iter().flatten().map(|(name, field)| (name.replace('/', "~1"), field));
    items.chain(fields).for_each(|(step, inner)| pointers(inner, format!("{pointer}/{step}"), all));
    all.push(pointer);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_tenant_gets_every_text_unchanged_except_for_the_hostname(pieces in prop::collection::vec(select(PIECES.to_vec()), 0..8)) {
        let text = pieces.concat();
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "texts"}, "data": {"text": text}});
        let class = imported(format!("{}---\n{map}", application("wiki"))).unwrap();
        prop_assert_eq!(&objects(&class)["ConfigMap/texts"]["data"]["text"], &text.replace("wiki.vendor.example", "shop.acme.example"));
    }

    #[test]
    fn a_secret_keeps_the_text_around_its_password_or_is_copied(pieces in prop::collection::vec(select([&PIECES[..], &["hidden-password"; 4]].concat()), 0..6)) {
        let data = json!({"password": "hidden-password", "file": format!("{}\nweb", pieces.concat())});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "stringData": data});
        let class = imported(format!("{}        envFrom: [{{secretRef: {{name: a}}}}]\n---\n{secret}", workload("Deployment", ""))).unwrap();
        let (found, expected) = (&objects(&class)["Secret/a"]["data"]["file"], pieces.concat().replace("hidden-password", "a.password") + "\nweb");
        prop_assert!(!class.document.contains("hidden") && (*found == expected || class.document.contains("copy:")), "{}", found);
    }

    #[test]
    fn damaged_manifests_give_a_valid_class_or_a_reason(
        name in select(APPLICATIONS.to_vec()),
        place in any::<Index>(),
        value in select(vec![json!(null), json!(-1), json!(0), json!(true), json!(""), json!("é\n{{"), json!([]), json!([1]), json!({})]),
    ) {
        let mut items = Value::Array(serde_saphyr::from_multiple(&application(name).replace("--send, yes", "--send")).unwrap());
        let mut all = Vec::new();
        pointers(&items, String::new(), &mut all);
        *items.pointer_mut(place.get::<String>(&all)).unwrap() = value;
        match imported(json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()) {
            Ok(class) => prop_assert!(objects(&class).contains_key("ResourceQuota/tenant")),
            Err(problems) => prop_assert!(!problems.is_empty()),
        }
    }
}
