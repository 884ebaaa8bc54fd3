//! Rewrites `managedFields`. After a forced apply, the earlier manager still shares every field with an equal value, so the new manager
//! could neither change nor remove it.

use serde_json::{Value, json};

use crate::join::names::MANAGER;

fn entries(object: &Value) -> impl Iterator<Item = &Value> {
    object["metadata"]["managedFields"].as_array().into_iter().flatten()
}

/// Whether the agent keeps a workload scaled down or suspended.
pub(super) fn is_held_stopped(object: &Value) -> bool {
    entries(object).any(|entry| entry["manager"] == "roadstead-rest")
}

/// The entries with which `owner` alone has the fields that Roadstead has applied. Other fields keep their values, without a manager.
pub(super) fn owned_by(owner: &str, object: &Value) -> Value {
    let applied = entries(object).find(|entry| entry["manager"] == MANAGER && entry["operation"] == "Apply").cloned();
    // Without any entry, the API server would give all fields to a new manager at the next apply.
    let least = json!({"operation": "Update", "apiVersion": object["apiVersion"], "fieldsType": "FieldsV1", "fieldsV1": {"f:metadata": {"f:labels": {}}}});
    let mut own = applied.unwrap_or(least);
    own["manager"] = json!(owner);
    let is_kept = |entry: &&Value| {
        entry["subresource"] == "status" || entry["subresource"] == "scale" && entry["manager"] == "kube-controller-manager"
    };
    std::iter::once(own).chain(entries(object).filter(is_kept).cloned()).collect()
}
