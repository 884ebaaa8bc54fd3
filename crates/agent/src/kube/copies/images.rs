//! Lets the target of a move pull the tenant's images before the stop. A pod names the images, but its containers never start.
//!
//! No failure holds the move back: the tenant's own pods may have ways to pull an image that this pod lacks.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::ListParams;
use roadstead_class::{Manifest, scales};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};
use tracing::{info, warn};

use super::manifests;
use super::pods::{CopyPods, name_of};
use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::actions::TenantWork;
use crate::kube::object::pods::SlimPod;
use crate::kube::requests::call;

/// How long a copy waits for images. The source waits at the relay for five minutes.
const PULL_WITHIN: Duration = Duration::from_secs(240);
const ASK_EVERY: Duration = Duration::from_millis(500);
/// For a pod without a node: an image is not pulled if this many nodes all have it.
const SAMPLE: u32 = 20;

impl CopyPods {
    /// Pulls the images of the workloads that `is_wanted` selects, on `node` or on any node that suits a workload.
    pub(super) async fn pull_images(&self, desired: &DesiredTenant, node: Option<&str>, is_wanted: impl Fn(&Manifest) -> bool) {
        let Ok(rendered) = &desired.rendered else { return };
        let workloads =
            rendered.part(Part::Workloads).filter(|it| scales(&it.id.kind) && it.body["spec"]["replicas"] != 0 && is_wanted(it));
        let pulls = workloads.map(async |workload| {
            let pulled = tokio::time::timeout(PULL_WITHIN, self.pull(desired, &workload.body["spec"]["template"], node)).await;
            if let Err(why) = pulled.map_err(|late| late.to_string()).and_then(|result| result.map_err(|failed| failed.to_string())) {
                warn!(tenant = %desired.intent.name, workload = %workload.id, why, "images are not pulled before the stop");
            }
        });
        futures::future::join_all(pulls.collect::<Vec<_>>()).await;
    }

    async fn pull(&self, desired: &DesiredTenant, template: &Value, node: Option<&str>) -> Result<(), Failed> {
        let nodes = Api::<Node>::all(self.writer.client.clone());
        let sample =
            node.map_or_else(|| ListParams::default().limit(SAMPLE), |node| ListParams::default().fields(&format!("metadata.name={node}")));
        let nodes = call("nodes", nodes.list(&sample)).await?.items;
        let images: BTreeSet<&str> =
            images_of(&template["spec"]).filter(|image| !nodes.iter().all(|node| has_image(node, image))).collect();
        if images.is_empty() {
            return Ok(());
        }
        info!(tenant = %desired.intent.name, ?images, node, "pulling images before the stop");
        let (work, mut manifest) = (TenantWork::new(&self.writer, desired), manifests::puller(self.tenant, template, &images, node));
        let account = work.rendered()?.part(Part::Workloads).find(|it| {
            it.id.kind == "ServiceAccount" && template["spec"]["serviceAccountName"].as_str().unwrap_or("default") == it.id.name
        });
        let secrets = [Some(&template["spec"]), account.map(|account| &account.body)].into_iter().flatten();
        let secrets: Vec<&Value> = secrets.filter_map(|it| it["imagePullSecrets"].as_array()).flatten().collect();
        work.put_early(|name| secrets.iter().any(|secret| secret["name"] == name)).await?;
        manifest["spec"]["imagePullSecrets"] = json!(secrets);
        let (api, name) = (self.api(&self.namespace), name_of(&manifest));
        if call("the pod that pulls images", api.get_opt(name)).await?.is_none() {
            self.create_as_is(&self.namespace, manifest.clone()).await?;
        }
        loop {
            let pod = call("the pod that pulls images", api.get(name)).await?;
            if let Some(outcome) = outcome_of(&pod) {
                return self.end(&[pod]).await.and(outcome.map_err(Failed::Refused));
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    }
}

fn images_of(pod: &Value) -> impl Iterator<Item = &str> {
    let containers = ["initContainers", "containers"].into_iter().filter_map(|field| pod[field].as_array()).flatten();
    containers.filter(|container| container["imagePullPolicy"] != "Never").filter_map(|container| container["image"].as_str())
}

/// A node names its largest images, with their registries.
fn has_image(node: &Node, image: &str) -> bool {
    let end = image.find('@').map_or_else(|| format!("/{image}"), |at| image[at..].to_owned());
    let images = node.status.iter().flat_map(|status| status.images.iter().flatten());
    images.flat_map(|it| it.names.iter().flatten()).any(|name| name == image || name.ends_with(&end))
}

/// `None` until the node has tried every image.
fn outcome_of(pod: &Pod) -> Option<Result<(), String>> {
    let (slim, statuses) = (SlimPod::of(pod), pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten()));
    let waits: Vec<_> = statuses.clone().filter_map(|status| status.state.as_ref()?.waiting.as_ref()).collect();
    if slim.ended || statuses.count() > 0 && waits.is_empty() {
        return Some(Ok(()));
    }
    let is_pulling = waits.iter().any(|waiting| matches!(waiting.reason.as_deref(), Some("ContainerCreating" | "PodInitializing")));
    (!is_pulling && (slim.cannot_start || !waits.is_empty())).then(|| Err(slim.trouble.unwrap_or_default().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_an_image_under_its_full_name_or_its_digest() {
        let names = ["docker.io/library/postgres:17", "docker.io/library/postgres@sha256:ab"];
        let node = serde_json::from_value(json!({"status": {"images": [{"names": names}]}})).unwrap();
        let images = ["postgres:17", names[0], "postgres:16@sha256:ab", "gres:17", "postgres:1"];
        assert_eq!(images.map(|image| has_image(&node, image)), [true, true, true, false, false]);
    }

    #[test]
    fn a_pull_ends_when_every_image_was_tried() {
        let outcome = |states: &[&Value]| {
            let status =
                |state: &&Value| json!({"name": "a", "image": "a", "imageID": "", "ready": false, "restartCount": 0, "state": state});
            let status = json!({"phase": "Pending", "containerStatuses": states.iter().map(status).collect::<Value>()});
            outcome_of(&serde_json::from_value(json!({"status": status})).unwrap()).map(|outcome| outcome.is_ok())
        };
        let (pulling, failed) = (json!({"waiting": {"reason": "ContainerCreating"}}), json!({"waiting": {"reason": "ErrImagePull"}}));
        let pulled = json!({"terminated": {"exitCode": 128, "reason": "StartError"}});
        let outcomes = [&[][..], &[&failed, &pulling], &[&pulled, &failed], &[&pulled]].map(outcome);
        assert_eq!(outcomes, [None, None, Some(false), Some(true)]);
    }
}
