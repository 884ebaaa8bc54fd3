//! The CustomResourceDefinition of `Tenant`. Its schema follows from the schema of a tenant's document, so the two cannot drift.

use kube::api::{ApiResource, GroupVersionKind};
use roadstead_documents::document::Kind;
use serde_json::{Map, Value, json};

use crate::objects::items;

/// The API group of the objects.
pub const GROUP: &str = "roadstead.dev";
/// The name of the definition.
pub const NAME: &str = "tenants.roadstead.dev";
/// Without this, the API server would drop a misspelt field before the bridge can report it.
const KEEP_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";

/// The kind `Tenant`.
#[must_use]
pub fn resource() -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, "v1", Kind::Tenant.name()))
}

pub(super) fn definitions() -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("apiextensions.k8s.io", "v1", "CustomResourceDefinition"))
}

pub(super) fn manifest() -> Value {
    let document = roadstead_documents::schema::of(Kind::Tenant);
    let mut spec = structural(&document["properties"]["spec"], &document);
    spec["properties"]["labels"] = structural(&document["$defs"]["Metadata"]["properties"]["labels"], &document);
    spec["properties"]["desired"]["description"] = json!("Whether the tenant should run. If omitted, the tenant keeps its desired state.");
    let schema = json!({"type": "object", KEEP_UNKNOWN: true, "required": ["spec"], "properties": {"spec": spec, "status": status()}});
    let column = |name: &str, path: &str, priority: u8| json!({"name": name, "type": "string", "jsonPath": path, "priority": priority});
    let ready = |field: &str| format!(".status.conditions[?(@.type==\"Ready\")].{field}");
    let columns = [
        column("Ready", &ready("status"), 0),
        column("Reason", &ready("reason"), 0),
        column("Owner", ".spec.owner", 0),
        column("Class", ".status.class", 0),
        column("Cluster", ".status.cluster", 0),
        json!({"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}),
        column("Message", &ready("message"), 1),
    ];
    let version = json!({
        "name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
        "schema": {"openAPIV3Schema": schema}, "additionalPrinterColumns": columns,
    });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": NAME},
        "spec": {"group": GROUP, "scope": "Namespaced", "names": {"kind": "Tenant", "plural": "tenants"}, "versions": [version]},
    })
}

fn status() -> Value {
    let (text, number) = (json!({"type": "string"}), json!({"type": "integer", "format": "int64"}));
    let described = |description: &str| json!({"type": "string", "description": description});
    let condition = json!({
        "type": text, "status": text, "reason": text, "message": text, "lastTransitionTime": text, "observedGeneration": number,
    });
    // Without this default, Flux takes an object for healthy before the bridge has seen it.
    json!({"type": "object", "default": {"observedGeneration": -1}, "properties": {
        "observedGeneration": number,
        "uid": described("UID of the tenant in the placement service."),
        "revision": {"type": "array", "items": number, "description": "Incarnation and log index of the tenant when the status last changed."},
        "class": described("Class and version that the tenant has now."),
        "cluster": described("Cluster in which the tenant runs."),
        "versionKept": {"type": "boolean", "description": "Set while the bridge must not change the class, after a restore of the service."},
        "conditions": {"type": "array", "items": {"type": "object", "properties": condition}},
    }})
}

/// Converts a JSON Schema to the subset that Kubernetes accepts. It has no defaults, because an omitted field may keep the tenant's value.
/// The bridge checks what this subset cannot express.
fn structural(schema: &Value, root: &Value) -> Value {
    let choices = schema.get("anyOf").or_else(|| schema.get("oneOf")).map(items).unwrap_or_default();
    let mut result = if let Some(path) = schema["$ref"].as_str() {
        structural(root.pointer(path.trim_start_matches('#')).unwrap_or(&Value::Null), root)
    } else if !choices.is_empty() && choices.iter().all(|choice| choice["const"].is_string()) {
        json!({"type": "string", "enum": Vec::from_iter(choices.iter().map(|choice| &choice["const"]))})
    } else if let Some(first) = choices.first() {
        structural(first, root)
    } else {
        plain(schema, root)
    };
    if let Some(description) = schema.get("description") {
        result["description"] = description.clone();
    }
    result
}

fn plain(schema: &Value, root: &Value) -> Value {
    let types = Vec::from_iter(schema["type"].as_str().into_iter().chain(items(&schema["type"]).iter().filter_map(Value::as_str)));
    match (&types[..], &schema["additionalProperties"]) {
        (["array", ..], _) => json!({"type": "array", "items": structural(&schema["items"], root)}),
        (["object", ..], values @ Value::Object(_)) => json!({"type": "object", "additionalProperties": structural(values, root)}),
        (["object", ..], _) => {
            let fields = schema["properties"].as_object().into_iter().flatten();
            let fields: Map<_, _> = fields.map(|(name, field)| (name.clone(), structural(field, root))).collect();
            json!({"type": "object", KEEP_UNKNOWN: true, "properties": fields, "required": items(&schema["required"])})
        }
        (["string", "integer"], _) => json!({"x-kubernetes-int-or-string": true}),
        ([only] | [only, "null"], _) => json!({"type": only}),
        _ => json!({KEEP_UNKNOWN: true}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spec_has_the_types_of_a_document_and_no_default() {
        let definition = manifest();
        let spec = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
        let fields = &spec["properties"];
        assert_eq!(spec["required"], json!(["owner", "class"]));
        assert_eq!(fields["desired"]["enum"], json!(["Running", "Hibernated", "Archived"]));
        assert_eq!(fields["labels"]["additionalProperties"]["type"], "string");
        assert_eq!(fields["volumes"]["additionalProperties"]["x-kubernetes-int-or-string"], true);
        assert_eq!(fields["sleep"]["properties"]["after"]["type"], "string");
        assert_eq!(fields["constraints"]["properties"]["apart"]["items"][KEEP_UNKNOWN], true);
        assert!(!["\"default\":", "$ref", "anyOf"].iter().any(|word| spec.to_string().contains(word)), "{spec}");
    }
}
