//! Tests of claims that operators create.

use roadstead_class::{render, warnings};
use serde_json::{Value, json};

use crate::fixtures::{class_of, site, tenant};
use crate::refusals::{problems, with};

const DATABASE: &str =
    "{apiVersion: db.example.com/v1, kind: Database, metadata: {name: books}, spec: {instances: 2, storage: {size: 5Gi}}}";

fn spec(volumes: Value, storage: &str, attachments: u64) -> Value {
    let mut spec = with("operatorVolumes", volumes);
    (spec["requests"]["storage"], spec["requests"]["attachments"]) = (json!(storage), json!(attachments));
    spec["volumes"] = json!([{"name": "uploads", "size": "1Gi"}]);
    spec["quiesce"] = json!({"steps": [{"patch": {"of": "Database/books", "with": {"spec": {"paused": true}}}}]});
    spec
}

fn declared() -> Value {
    json!([{"createdBy": "Database/books", "size": "5Gi", "count": 2}])
}

#[test]
fn the_quota_has_room_for_the_claims_of_operators() {
    let spec = spec(declared(), "10Gi", 2);
    assert_eq!(problems(spec.clone(), DATABASE), Vec::<String>::new());
    let class = class_of(spec, DATABASE).unwrap();
    assert_eq!(warnings(&class), []);
    let rendered = render(&class, &tenant(&class, &json!({})), &site()).unwrap();
    let hard = &rendered.manifests().find(|manifest| manifest.id.kind == "ResourceQuota").unwrap().body["spec"]["hard"];
    assert_eq!([&hard["persistentvolumeclaims"], &hard["requests.storage"]], ["3", "11Gi"]);
    assert_eq!(rendered.volumes.len(), 1);
}

#[test]
fn requests_and_claims_must_agree() {
    let one = |field: &str, value: Value| {
        let mut volumes = declared();
        volumes[0][field] = value;
        spec(volumes, "10Gi", 2)
    };
    for (spec, reason) in [
        (spec(declared(), "5Gi", 2), "spec.requests.storage: is 5Gi, but spec.operatorVolumes has 10Gi"),
        (spec(declared(), "10Gi", 1), "spec.requests.attachments: is 1, but spec.operatorVolumes has 2 claims"),
        (spec(json!([]), "10Gi", 2), "add an entry such as {createdBy: Database/books, size: 5Gi, count: 2}"),
        (one("size", json!("500m")), "must be a size of at least 1Mi"),
        (one("count", json!(0)), "must be between 1 and 32"),
        (one("createdBy", json!("Database/book")), "Database/book does not exist in the manifests"),
    ] {
        let found = problems(spec, DATABASE);
        assert!(matches!(&found[..], [only] if only.contains(reason)), "{found:?}");
    }
}

#[test]
fn an_operator_gets_time_to_report_that_a_version_does_not_work() {
    let class = class_of(spec(declared(), "10Gi", 2), DATABASE).unwrap();
    assert_eq!(render(&class, &tenant(&class, &json!({})), &site()).unwrap().time_to_prove().0, 8000);
}

#[test]
fn undeclared_storage_of_a_custom_resource_gives_a_warning() {
    let found = warnings(&class_of(spec(json!([]), "0Gi", 0), DATABASE).unwrap());
    assert!(
        matches!(&found[..], [first, _outside] if first.problem.contains("Database/books: seems to need 10Gi of storage (claims: 2)")),
        "{found:?}"
    );
}

#[test]
fn a_patch_that_could_not_stop_a_resource_is_refused() {
    for (of, with, reason) in [
        ("Database/books", json!({"metadata": {"name": "other"}}), "must set fields of `spec`"),
        ("Database/books", json!({"metadata": {"annotations": {"sleep": true}}}), "must be a string"),
        ("ServiceAccount/tenants", json!({"spec": {"paused": true}}), "does not exist in the manifests"),
    ] {
        let mut spec = spec(declared(), "10Gi", 2);
        spec["quiesce"]["steps"] = json!([{"patch": {"of": of, "with": with}}]);
        assert!(problems(spec, DATABASE).concat().contains(reason), "{reason}");
    }
}
