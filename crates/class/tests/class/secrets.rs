//! Tests of texts in secrets, and of secrets that controllers in the cluster create.

use std::collections::BTreeMap;

use roadstead_class::{Class, Rendered, check_change, render, unquoted_expression_hint, warnings};
use serde_json::{Value, json};

use crate::fixtures::{class_of, site, tenant, workload};
use crate::refusals::{problems, with};

const DATABASE: &str = "---\n{apiVersion: db.example.com/v1, kind: Database, metadata: {name: books}}\n";

fn class(secrets: Value) -> Class {
    class_of(json!({"secrets": secrets, "values": {"properties": {"user": {"type": "string"}}}}), "").unwrap()
}

fn rendered(secrets: Value, values: &Value) -> Rendered {
    let class = class(secrets);
    render(&class, &tenant(&class, values), &site()).unwrap()
}

/// The texts of all secrets by `SECRET/KEY`, with `password` for every generated value.
pub(crate) fn texts(rendered: &Rendered, password: &str) -> BTreeMap<String, String> {
    let all = rendered.secrets.iter().flat_map(|plan| plan.texts.iter().map(move |(key, text)| (&plan.manifest.id.name, key, text)));
    all.map(|(name, key, text)| (format!("{name}/{key}"), String::from_utf8(text.complete(|_| Some(password.into())).unwrap()).unwrap()))
        .collect()
}

pub(crate) fn reading(secret: &str, key: &str) -> String {
    format!("{}        env: [{{name: A, valueFrom: {{secretKeyRef: {{name: {secret}, key: {key}}}}}}}]\n", workload("Deployment", ""))
}

#[test]
fn texts_contain_values_and_generated_values_which_are_escaped_on_request() {
    let url = "sql://{{ values.user | urlencode }}:{{ secrets.main-db.db.password | urlencode }}@db:{{ 5432 }}/{{ tenant.name }}";
    let secrets = json!([
        {"name": "app", "data": {"url": url, "password": "{{secrets.main-db.db.password}}", "empty": "", "braces": "{{ '{{' }}"}},
        {"name": "main-db", "generate": {"db.password": 32}, "data": {"user": "books"}},
    ]);
    let texts = texts(&rendered(secrets, &json!({"user": "é a@b"})), "p@ss/w:rd~");
    let expected = json!({
        "app/url": "sql://%C3%A9%20a%40b:p%40ss%2Fw%3Ard~@db:5432/acme", "app/password": "p@ss/w:rd~", "app/empty": "", "app/braces": "{{",
        "main-db/user": "books",
    });
    assert_eq!(json!(texts), expected);
}

#[test]
fn another_text_gives_another_digest() {
    let digest = |user: &str| rendered(json!([{"name": "db", "data": {"user": "{{ values.user }}"}}]), &json!({"user": user})).digest;
    assert_ne!(digest("a"), digest("b"));
}

#[test]
fn malformed_secrets_are_refused_with_the_way_out() {
    for (mut secret, reason) in [
        (json!({"data": {"url": "{{ secrets.db.pasword }}"}}), "secrets.db.pasword is not a generated value"),
        (json!({"data": {"url": "{{ secrets.smtp.password }}"}}), "secrets.smtp.password is not a generated value"),
        (json!({"data": {"url": "{{ secrets.db.password | upper }}"}}), "its filters are one of base64"),
        (json!({"data": {"url": "{{ 'a' ~ secrets.db.password }}"}}), "is not defined"),
        (json!({"data": {"url": "{{ hostnames[0] }}"}}), "for a tenant without hostnames"),
        (json!({"data": {"url": "{{ hostnames }}"}}), "gives a list or a map"),
        (json!({"data": {"url": "{{ secrets.db.password }}".repeat(129)}}), "more than 128 generated values"),
        (json!({"data": {"port": 5432}}), "data.port: must be a string"),
        (json!({"data": {"..": "a"}}), "is not a valid key"),
        (json!({"data": {"a/b": "a"}}), "is not a valid key"),
        (json!({"data": (0..257).map(|key| (key.to_string(), "")).collect::<Value>()}), "has more than 256 keys"),
        (json!({"data": {"a": "b"}, "generate": {"a": 8}}), "is also generated"),
        (json!({"data": {"a": "b"}, "copy": "other"}), "must contain either"),
        (json!({"data": {"a": "b"}, "type": "kubernetes.io/basic-auth"}), "needs the key `username` or `password`"),
        (json!({"data": {"a": "b"}, "type": "kubernetes.io/service-account-token"}), "must be Opaque or"),
        (json!({"createdBy": "books"}), "must name an object"),
        (json!({"createdBy": "Database/book"}), "Database/book does not exist in the manifests"),
        (json!({"createdBy": "Database/books", "onChange": "restart"}), "neither writes nor watches"),
        (json!({"data": {"a": "b"}, "moves": true}), "is only for a secret with `createdBy`"),
    ] {
        secret["name"] = json!("app");
        let secrets = json!([secret, {"name": "db", "generate": {"password": 32}}, {"name": "smtp", "copy": "smtp"}]);
        let found = problems(with("secrets", secrets), DATABASE);
        assert!(matches!(&found[..], [only] if only.contains(reason)), "{secret}: {found:?}");
    }
}

#[test]
fn pods_may_read_the_keys_of_texts_but_no_other_keys() {
    let spec =
        with("secrets", json!([{"name": "db", "generate": {"password": 8}, "data": {"user": "a"}}, {"name": "app", "data": {"url": "a"}}]));
    for (secret, key, is_known) in [("db", "user", true), ("db", "password", true), ("app", "url", true), ("app", "user", false)] {
        assert_eq!(problems(spec.clone(), &reading(secret, key)).is_empty(), is_known, "{secret}/{key}");
    }
}

#[test]
fn a_secret_that_an_object_creates_may_be_used_and_is_not_written() {
    let mounted = "      volumes: [{name: a, secret: {secretName: books.app}}]\n";
    let manifests = reading("books.app", "uri") + mounted + DATABASE;
    let undeclared = problems(with("secrets", json!([])), &manifests);
    assert!(undeclared[0].contains("{name: books.app, createdBy: Database/books}"), "{undeclared:?}");
    let spec = with("secrets", json!([{"name": "books.app", "createdBy": "Database/books"}]));
    assert_eq!(problems(spec.clone(), &manifests), Vec::<String>::new());
    let class = class_of(spec, &manifests).unwrap();
    assert!(warnings(&class).iter().all(|warning| !warning.problem.contains("books.app")));
    assert_eq!(render(&class, &tenant(&class, &json!({})), &site()).unwrap().secrets, []);
}

#[test]
fn a_created_secret_moves_only_on_request() {
    let created = |name: &str, moves: Value| json!({"name": name, "createdBy": "Database/books", "moves": moves});
    let secrets = json!([created("a", json!(true)), created("b", json!(false)), created("c", Value::Null)]);
    let class = class_of(with("secrets", secrets), DATABASE).unwrap();
    assert_eq!(json!(render(&class, &tenant(&class, &json!({})), &site()).unwrap().moving_secrets), json!(["a"]));
}

#[test]
fn a_new_version_may_change_texts_but_no_generated_keys() {
    let old = class(json!([{"name": "db", "generate": {"password": 8}, "data": {"user": "a"}}]));
    let found = |secret: Value| check_change(&old, &class(json!([secret]))).into_iter().map(|finding| finding.problem).collect::<String>();
    assert_eq!(found(json!({"name": "db", "generate": {"password": 8}, "data": {"url": "{{ secrets.db.password }}"}})), "");
    assert!(found(json!({"name": "db", "generate": {"password": 8, "user": 8}})).contains("key user would be missing"));
    assert!(found(json!({"name": "db", "data": {"password": "a"}})).contains("would overwrite a generated value"));
}

#[test]
fn a_fixed_password_gives_a_warning() {
    let found = warnings(&class(json!([{"name": "db", "data": {"DB_PASSWORD": "a", "user": "a"}}])));
    assert!(matches!(&found[..], [only] if only.problem.contains("can read this password")), "{found:?}");
}

#[test]
fn a_quoted_connection_string_is_not_blamed_for_malformed_yaml() {
    assert_eq!(unquoted_expression_hint("url: \"sql://shop:{{ secrets.db.password }}@db\""), None);
    assert!(unquoted_expression_hint("data: {user: \"a\", password: {{ secrets.db.password }}}").is_some());
}
