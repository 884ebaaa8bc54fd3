//! Tests of the secrets that callers give to each tenant.

use roadstead_class::{GivenContent, check_change, render};
use roadstead_core::model::Revision;
use roadstead_core::model::secret::SecretValues;
use serde_json::{Value, json};

use crate::fixtures::{class_of, site, tenant};
use crate::refusals::{problems, with};
use crate::secrets::reading;

fn refusals(secret: Value, manifests: &str) -> String {
    problems(with("secrets", json!([secret])), manifests).join("\n")
}

#[test]
fn malformed_given_secrets_are_refused_with_the_way_out() {
    for (secret, reason) in [
        (json!({"name": "a", "given": []}), "must list 1 to 64 keys"),
        (json!({"name": "a", "given": ["a/b"]}), "is not a valid key"),
        (json!({"name": "a", "given": ["a"], "generate": {"b": 8}}), "must contain either"),
        (json!({"name": "a", "generate": {"b": 8}, "optional": true}), "only a secret with `given` can be optional"),
        (json!({"name": "a", "given": ["tls.crt"], "type": "kubernetes.io/tls"}), "needs these keys in `given`: tls.crt, tls.key"),
        (json!({"name": "a", "given": ["a"], "type": "kubernetes.io/service-account-token"}), "must be one of"),
    ] {
        let found = refusals(secret, "");
        assert!(found.contains(reason), "{reason}: {found}");
    }
}

#[test]
fn pods_may_rely_only_on_listed_keys_of_required_secrets() {
    assert_eq!(refusals(json!({"name": "smtp", "given": ["password"]}), &reading("smtp", "password")), "");
    assert!(refusals(json!({"name": "smtp", "given": ["user"]}), &reading("smtp", "password")).contains("uses key password"));
    let optional = json!({"name": "smtp", "given": ["password"], "optional": true});
    assert!(refusals(optional, &reading("smtp", "password")).contains("cannot start without Secret/smtp"));
}

#[test]
fn a_generated_secret_cannot_become_a_given_secret() {
    let class = |secret: Value| class_of(json!({"secrets": [secret]}), "").unwrap();
    let found = check_change(&class(json!({"name": "db", "generate": {"key": 8}})), &class(json!({"name": "db", "given": ["key"]})));
    assert!(format!("{found:?}").contains("would overwrite generated values"), "{found:?}");
}

#[test]
fn the_digest_follows_the_version_of_a_secret_and_reveals_nothing_about_its_values() {
    let class = class_of(json!({"secrets": [{"name": "smtp", "given": ["password"]}]}), "").unwrap();
    let digest = |index: u64, value: &str| {
        let values = SecretValues::new([("password".to_owned(), value.into())].into()).unwrap();
        let mut rendered = render(&class, &tenant(&class, &json!({})), &site()).unwrap();
        rendered.give(|_| GivenContent::Values(Revision { index, ..Revision::default() }, values.clone()));
        rendered.digest
    };
    assert_eq!(digest(1, "one"), digest(1, "two"));
    assert_ne!(digest(1, "one"), digest(2, "one"));
}
