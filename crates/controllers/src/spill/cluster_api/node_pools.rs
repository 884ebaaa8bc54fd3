//! Finds the node pools of a ClusterClass that would ignore the ordered number of nodes.
//!
//! By default, the provider for Google Cloud turns GKE's autoscaler on with at most one node, and skips every resize while it is on.

use kube::Client;
use roadstead_documents::template::ClusterTemplate;
use serde_json::Value;

use super::clusters::{Referenced, referenced, worker_class};

const GKE_POOL: &str = "GCPManagedMachinePoolTemplate";

/// A warning for each such pool among the template's workers. An object that cannot be read gives none.
pub(super) async fn warnings(management: &Client, namespace: &str, class: &Value, template: &ClusterTemplate) -> Vec<String> {
    let mut found = Vec::new();
    for pool in template.worker_classes().filter_map(|(kind, name)| worker_class(class, kind, name)) {
        let reference = &pool["infrastructure"]["templateRef"];
        if reference["kind"] == GKE_POOL
            && let Referenced::Spec(spec) = referenced(management, namespace, &pool["infrastructure"]).await
            && spec["scaling"]["enableAutoscaling"] != false
        {
            let name = reference["name"].as_str().unwrap_or_default();
            found.push(format!("{GKE_POOL} {name} ignores the ordered number of nodes: set its scaling.enableAutoscaling to false"));
        }
    }
    found
}
