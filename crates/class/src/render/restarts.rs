//! Restarts pods when a ConfigMap changes. Kubernetes does not restart them by itself, so a new class version that only changes a ConfigMap
//! would count as ready before any pod has read the new data.

use serde_json::{Value, json};

use super::RenderedObject;
use super::workloads::entry;
use crate::class::hex;
use crate::kinds;
use crate::references::of_pod;

/// Annotation of a pod template, with a hash of the ConfigMaps that restart its pods.
const HASH_ANNOTATION: &str = "roadstead.dev/config-maps";

/// Adds [`HASH_ANNOTATION`] to each Deployment and StatefulSet that uses such a ConfigMap. Other workloads start new pods for each run.
pub(super) fn add_hashes(objects: &mut [RenderedObject]) {
    let restarting = objects.iter().filter(|object| object.restarts_pods);
    let contents: Vec<(String, String)> =
        restarting.map(|map| (map.id.name.clone(), json!([map.id.name, map.body["data"], map.body["binaryData"]]).to_string())).collect();
    for workload in objects.iter_mut().filter(|object| !contents.is_empty() && kinds::scales(&object.id.kind)) {
        let references = of_pod(&workload.body["spec"]["template"]["spec"]);
        let is_used = |map: &str| references.iter().any(|used| used.kind == "ConfigMap" && used.name == map);
        let used: String = contents.iter().filter(|(name, _)| is_used(name)).map(|(_, content)| content.as_str()).collect();
        let template = workload.body.pointer_mut("/spec/template").and_then(Value::as_object_mut);
        if let Some(template) = template.filter(|_| !used.is_empty()) {
            let hash = hex(blake3::Hasher::new().update(used.as_bytes()));
            entry(entry(template, "metadata"), "annotations").insert(HASH_ANNOTATION.to_owned(), json!(hash));
        }
    }
}
