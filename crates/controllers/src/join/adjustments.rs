//! Detects clusters that change the resources of containers, such as GKE Autopilot. No API group or label identifies these clusters
//! reliably, so `join` tries a Deployment in a dry run.

use serde_json::{Value, json};

use super::cluster::KubeCluster;
use super::site::SiteSettings;

/// Sets `adjusts_resources` if the cluster changes very small requests. Changes nothing in the cluster. Returns a note for the user.
pub async fn detect(kube: &KubeCluster, image: &str, site: &mut SiteSettings) -> Option<String> {
    if site.adjusts_resources {
        return None;
    }
    let requests = json!({"cpu": "1m", "memory": "1Mi"});
    let is_changed = |tried: &Value| {
        let found = &tried["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"];
        ["cpu", "memory"].iter().any(|name| found[name] != requests[name])
    };
    match kube.try_deployment(&deployment(image, &requests)).await {
        Ok(tried) if is_changed(&tried) => {
            site.adjusts_resources = true;
            let note = "the cluster changes the resources of containers, so the agent gets --adjusts-resources; the `requests` of each class \
                 must cover the changed values";
            Some(note.to_owned())
        }
        Ok(_) => None,
        Err(failure) => Some(format!("if the cluster changes the resources of containers, add --adjusts-resources: {}", failure.message)),
    }
}

fn deployment(image: &str, requests: &Value) -> Value {
    let labels = json!({"app.kubernetes.io/name": "roadstead-dry-run"});
    let container = json!({"name": "test", "image": image, "resources": {"requests": requests, "limits": requests}});
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "roadstead-dry-run"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}},
    })
}
