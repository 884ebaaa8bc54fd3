//! Completes the texts of a secret with generated values, and detects outdated texts from hashes alone.
//!
//! A Secret with texts has an annotation that lists the keys of the texts, followed by a hash. The hash covers the planned texts, the
//! generated values in them, and the completed texts. If any of these inputs changes, the annotation no longer matches, and the agent
//! writes the texts again. All other keys of the Secret are generated, and never change.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use roadstead_class::{GeneratedValue, SecretPlan};
use serde::Deserialize;
use serde_json::{Value, json};

use super::secrets::{Hashes, body, hash, hashes, is_text};

/// The annotation, as in `url,user:HASH`.
pub(crate) const ANNOTATION: &str = "roadstead.dev/texts";

/// The generated data of secrets by name, in the encoding of the API server.
pub(crate) type Generated = BTreeMap<String, Value>;

/// The data of a Secret without its texts.
pub(crate) fn generated_part(secret: Secret) -> Value {
    let annotation = secret.metadata.annotations.as_ref().and_then(|all| all.get(ANNOTATION)).map(String::as_str);
    let mut data = secret.data.unwrap_or_default();
    data.retain(|key, _| !is_text(annotation, key));
    json!(data)
}

/// The annotation for a Secret whose values have the hashes `own`; `None` if the plan has no texts. `hash_of` returns the hash of a
/// generated value.
pub(crate) fn annotation(plan: &SecretPlan, own: &Hashes, hash_of: impl Fn(&GeneratedValue) -> Option<String>) -> Option<String> {
    if plan.texts.is_empty() {
        return None;
    }
    let inputs: Vec<Option<String>> = plan.generated_values().map(hash_of).collect();
    let outputs: Vec<Option<&String>> = plan.texts.keys().map(|key| own.get(key)).collect();
    let keys: Vec<&str> = plan.texts.keys().map(String::as_str).collect();
    Some(format!("{}:{}", keys.join(","), hash(json!([plan.texts, inputs, outputs]).to_string().as_bytes())))
}

/// Adds the annotation to the body of a Secret.
pub(crate) fn annotate(body: &mut Value, annotation: Option<&str>) {
    if let Some(annotation) = annotation {
        body["metadata"]["annotations"] = json!({ANNOTATION: annotation});
    }
}

/// The Secret to apply: its own generated data and its completed texts.
///
/// # Errors
/// `generated` lacks a value that a text contains.
pub(crate) fn completed_body(plan: &SecretPlan, generated: &Generated) -> Result<Value, String> {
    let name = &plan.manifest.id.name;
    let encoded = |value: &GeneratedValue| generated.get(&value.secret)?.get(&value.key);
    let mut data = generated.get(name).cloned().unwrap_or_else(|| json!({}));
    for (key, text) in &plan.texts {
        let text = text.complete(|value| ByteString::deserialize(encoded(value)?).ok().map(|bytes| bytes.0));
        let missing = || format!("the text `{key}` of the secret `{name}` needs a generated value that does not exist");
        data[key] = json!(ByteString(text.ok_or_else(missing)?));
    }
    let annotation = annotation(plan, &hashes(&data), |value| Some(hash(encoded(value)?.as_str()?.as_bytes())));
    let mut body = body(plan, data, None);
    annotate(&mut body, annotation.as_deref());
    Ok(body)
}
