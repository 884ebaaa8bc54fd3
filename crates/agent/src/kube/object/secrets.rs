//! The agent keeps only the type and the hashes of a secret in memory. This module calculates the hashes, generates the data of secrets,
//! and finds the workloads to restart when a secret changes.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use rand::distr::{Alphanumeric, SampleString};
use roadstead_class::{Rendered, SecretPlan, SecretSource};
use roadstead_core::model::secret::SecretValues;
use serde_json::{Value, json};

/// Hashes of a secret's values, by key.
pub(crate) type Hashes = BTreeMap<String, String>;

/// The annotation of a pod template with a hash of its secrets. When the hash changes, the pods are restarted.
pub(crate) const RESTART_ANNOTATION: &str = "roadstead.dev/secrets";
/// The type of a Secret that does not set a type.
pub(crate) const OPAQUE: &str = "Opaque";
/// The type of a service account's token. Such a token is valid only for its own account. If the account does not exist in the Secret's
/// namespace, the API server refuses the Secret.
pub(crate) const ACCOUNT_TOKEN: &str = "kubernetes.io/service-account-token";
/// Bytes that are kept of a hash: enough to detect a change. The hash can confirm a guess of a weak value.
const HASH_BYTES: usize = 8;

pub(super) fn hash(bytes: &[u8]) -> String {
    let hash = blake3::hash(bytes);
    hash.as_bytes()[..HASH_BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The type of a Secret, and hashes of its values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct SlimSecret {
    pub(crate) of_type: Box<str>,
    pub(crate) hashes: Hashes,
    /// The annotation that lists the texts (see [`super::secret_texts`]).
    pub(crate) texts: Option<Box<str>>,
}

impl SlimSecret {
    pub(crate) fn new(of_type: Option<&str>, hashes: Hashes) -> Self {
        Self { of_type: of_type.unwrap_or(OPAQUE).into(), hashes, texts: None }
    }

    /// One hash for all values except the texts, which may change.
    pub(crate) fn digest_without_texts(&self) -> String {
        let mut hashes = self.hashes.clone();
        hashes.retain(|key, _| !is_text(self.texts.as_deref(), key));
        digest(&hashes)
    }
}

pub(crate) fn hashes(data: &Value) -> Hashes {
    let values = data.as_object().into_iter().flatten();
    values.map(|(key, value)| (key.clone(), hash(value.as_str().unwrap_or_default().as_bytes()))).collect()
}

/// Returns one hash for all values of a secret.
pub(crate) fn digest(hashes: &Hashes) -> String {
    hash(serde_json::to_string(hashes).unwrap_or_default().as_bytes())
}

/// Returns the first key that is missing in a generated secret.
pub(crate) fn missing_key<'a>(plan: &'a SecretPlan, hashes: &Hashes) -> Option<&'a str> {
    match &plan.source {
        SecretSource::Generate { keys } => keys.keys().find(|key| !hashes.contains_key(*key)).map(String::as_str),
        SecretSource::Copy { .. } | SecretSource::Texts | SecretSource::Given(_) => None,
    }
}

/// Generates a random text of the given length for each key.
pub(crate) fn generate(keys: &BTreeMap<String, u32>) -> Value {
    let text = |length: u32| Alphanumeric.sample_string(&mut rand::rng(), length as usize);
    let data: BTreeMap<&str, ByteString> =
        keys.iter().map(|(key, length)| (key.as_str(), ByteString(text(*length).into_bytes()))).collect();
    json!(data)
}

/// The values of a given secret in the encoding of the API server.
pub(crate) fn data_of(values: &SecretValues) -> Value {
    let data: BTreeMap<&String, ByteString> = values.expose().iter().map(|(key, value)| (key, ByteString(value.clone()))).collect();
    json!(data)
}

/// Returns the Secret to apply. `of_type` is the type of the original if the secret is a copy.
pub(crate) fn body(plan: &SecretPlan, data: Value, of_type: Option<&str>) -> Value {
    let mut body = plan.manifest.body.clone();
    if let Some(object) = body.as_object_mut() {
        object.insert("data".to_owned(), data);
        object.extend(of_type.map(|of_type| ("type".to_owned(), of_type.into())));
    }
    body
}

/// Returns the message for a copied secret whose original does not exist.
pub(crate) fn no_template(from: &str, copy: &str) -> String {
    format!("the secret `{from}`, which `{copy}` is copied from, is not in the template namespace")
}

/// Why a secret of this type cannot be copied; `None` if it can be copied.
pub(crate) fn not_copied(from: &str, of_type: &str) -> Option<String> {
    let why = || format!("the secret `{from}` is a service account token, which is valid only with its account: it is not copied");
    (of_type == ACCOUNT_TOKEN).then(why)
}

/// Returns the workload. If a change of its secrets must restart its pods, the pod template gets a hash of these secrets.
pub(crate) fn with_restarts<'a>(workload: &'a Value, rendered: &Rendered, hashes: &dyn Fn(&str) -> Option<Hashes>) -> Cow<'a, Value> {
    let template = &workload["spec"]["template"];
    // The pod template of a Job is immutable, so a Job's pods are never restarted.
    if template.is_null() || workload["kind"] == "Job" {
        return Cow::Borrowed(workload);
    }
    let used = rendered.secrets.iter().filter(|plan| plan.restart_on_change && uses(&template["spec"], &plan.manifest.id.name));
    let version = |plan: &SecretPlan| match plan.given() {
        Some(given) => given.content.version(),
        None => hashes(&plan.manifest.id.name).map_or_else(String::new, |hashes| digest(&hashes)),
    };
    let used: Hashes = used.map(|plan| (plan.manifest.id.name.clone(), version(plan))).collect();
    if used.is_empty() {
        return Cow::Borrowed(workload);
    }
    let mut workload = workload.clone();
    workload["spec"]["template"]["metadata"]["annotations"][RESTART_ANNOTATION] = digest(&used).into();
    Cow::Owned(workload)
}

/// Whether a pod uses a secret as a volume or in its environment.
fn uses(value: &Value, secret: &str) -> bool {
    match value {
        Value::Object(object) => object.iter().any(|(name, value)| match name.as_str() {
            "secretName" => value == secret,
            "secretRef" | "secretKeyRef" | "secret" if value["name"] == secret => true,
            _ => uses(value, secret),
        }),
        Value::Array(items) => items.iter().any(|item| uses(item, secret)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

/// Whether [`SlimSecret::texts`] lists a key.
pub(crate) fn is_text(annotation: Option<&str>, key: &str) -> bool {
    annotation.and_then(|annotation| annotation.split_once(':')).is_some_and(|(keys, _)| keys.split(',').any(|other| other == key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_secret_has_random_texts_of_the_given_lengths() {
        let keys = BTreeMap::from([("password".to_owned(), 32), ("pin".to_owned(), 6)]);
        let (one, other) = (generate(&keys), generate(&keys));
        assert_ne!(one, other);
        let text: ByteString = serde_json::from_value(one["password"].clone()).unwrap();
        assert_eq!(text.0.len(), 32);
        assert!(text.0.iter().all(u8::is_ascii_alphanumeric));
    }

    #[test]
    fn a_pod_uses_a_secret_as_a_volume_or_in_its_environment() {
        assert!(uses(&json!({"volumes": [{"name": "v", "secret": {"secretName": "db"}}]}), "db"));
        assert!(uses(&json!({"containers": [{"envFrom": [{"secretRef": {"name": "db"}}]}]}), "db"));
        assert!(uses(&json!({"containers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "db", "key": "k"}}}]}]}), "db"));
        assert!(uses(&json!({"volumes": [{"projected": {"sources": [{"secret": {"name": "db"}}]}}]}), "db"));
        assert!(!uses(&json!({"containers": [{"name": "db", "image": "db"}]}), "db"));
    }
}
