//! Lets a pod start on the node on which its holder has the volumes attached. The scheduler would prefer another node, because the holder
//! uses resources, and the volumes would then be detached and attached while the tenant is stopped.
//!
//! The preference stays in the workload's template afterwards, because removing it would restart the pods. Without a holder it has no effect.

use serde_json::{Map, Value, json};

use super::labels::{HOLDER_LABELS, holder_labels};

const TERMS: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub(super) fn is_preferred(workload: &Value) -> bool {
    let terms = workload["spec"]["template"]["spec"]["affinity"]["podAffinity"][TERMS].as_array().into_iter().flatten();
    let mut keys = terms.filter_map(|term| term["podAffinityTerm"]["labelSelector"]["matchLabels"].as_object()).flat_map(Map::keys);
    keys.any(|key| key.starts_with(HOLDER_LABELS))
}

/// Adds the preference to a Deployment or StatefulSet. It follows from the selector, which never changes.
pub(crate) fn prefer(workload: &mut Value) {
    let labels = holder_labels(&workload["spec"]["selector"]["matchLabels"]);
    if !labels.is_empty() {
        let term = json!({"labelSelector": {"matchLabels": labels}, "topologyKey": "kubernetes.io/hostname"});
        let terms = &mut workload["spec"]["template"]["spec"]["affinity"]["podAffinity"][TERMS];
        *terms = terms.as_array().into_iter().flatten().cloned().chain([json!({"weight": 100, "podAffinityTerm": term})]).collect();
    }
}
