//! Starts and ends the pods of one tenant's copy. Every method can be cancelled and repeated.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, PostParams, Preconditions};
use kube::{Api, ResourceExt};
use roadstead_core::model::TenantId;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::MOVE_MANAGER;
use super::manifests::MOVER_NAMESPACE;
use crate::interpreter::Failed;
use crate::kube::actions::Writer;
use crate::kube::errors;
use crate::kube::object::labels::{HOLDER_ANNOTATION, MOVES_LABEL};
use crate::kube::object::pods::SlimPod;
use crate::kube::record::core_object;
use crate::kube::requests::{call, call_opt};

/// How often the store is read while a copy waits for pods. This sends no request.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// After this time, waiting for a pod fails with an error that names the pod. The pod stays, and the next attempt waits again.
const REPORT_AFTER: Duration = Duration::from_secs(30);

/// The pods of one tenant's copy.
#[derive(Clone)]
pub(super) struct CopyPods {
    pub(super) writer: Arc<Writer>,
    pub(super) tenant: TenantId,
    /// The tenant's namespace.
    pub(super) namespace: String,
}

impl CopyPods {
    pub(super) fn api(&self, namespace: &str) -> Api<Pod> {
        Api::namespaced(self.writer.client.clone(), namespace)
    }

    pub(super) async fn list(&self, namespace: &str) -> Result<Vec<Pod>, Failed> {
        let own = ListParams::default().labels(&format!("{MOVES_LABEL}={}", self.tenant));
        Ok(call("pods of the copy", self.api(namespace).list(&own)).await?.items)
    }

    /// The holders, including those whose UID is not recorded.
    pub(super) async fn holders(&self) -> Result<Vec<Pod>, Failed> {
        Ok(self.list(&self.namespace).await?.into_iter().filter(|pod| SlimPod::of(pod).is_named_holder).collect())
    }

    /// The pods in the namespace of movers.
    pub(super) async fn movers(&self) -> Result<Vec<Pod>, Failed> {
        self.list(MOVER_NAMESPACE).await
    }

    pub(super) fn is_recorded(&self, holder: &Pod) -> bool {
        self.writer.store.read().namespaces.get(&self.namespace).is_some_and(|ns| ns.is_holder(uid_of(holder)))
    }

    /// Creates a holder, and records the UIDs of this holder and of `others`. Recorded holders do not prevent the tenant from counting as stopped.
    pub(super) async fn create_holder(&self, manifest: &Value, others: &[Pod]) -> Result<Pod, Failed> {
        let holder = self.create(&self.namespace, manifest).await?;
        let mut uids: Vec<String> = others.iter().chain([&holder]).map(|pod| uid_of(pod).to_owned()).collect();
        if let Some(ns) = self.writer.store.read().namespaces.get(&self.namespace) {
            // Keep the UIDs of holders that have vanished with their nodes. Otherwise these holders would count as pods of the tenant that
            // may still run.
            uids.extend(ns.vanished.keys().filter(|uid| ns.is_holder(uid)).cloned());
        }
        self.annotate(HOLDER_ANNOTATION, Some(uids.join(","))).await?;
        Ok(holder)
    }

    /// Starts a pod in the namespace of movers unless it exists, and waits until it runs. If its node has rejected it for lack of room,
    /// the next pod requests nothing.
    pub(super) async fn start_mover(&self, manifest: &Value) -> Result<Pod, Failed> {
        let name = name_of(manifest);
        let pod = match call_opt(&format!("Pod/{name}"), self.api(MOVER_NAMESPACE).get(name)).await? {
            Some(pod) if !has_ended(&pod) => pod,
            ended => {
                self.end(ended.as_slice()).await?;
                let (reason, mut manifest) = (ended.and_then(|pod| pod.status?.reason), manifest.clone());
                if reason.is_some_and(|reason| reason.starts_with("OutOf")) {
                    manifest["spec"]["containers"][0]["resources"]["requests"] = json!({"cpu": "0", "memory": "0"});
                }
                self.create(MOVER_NAMESPACE, &manifest).await?
            }
        };
        self.until_running(&pod).await?;
        Ok(pod)
    }

    async fn create(&self, namespace: &str, manifest: &Value) -> Result<Pod, Failed> {
        let mut manifest = manifest.clone();
        if self.writer.copy_pull_secret(namespace).await? {
            manifest["spec"]["imagePullSecrets"] = json!([{"name": roadstead_class::PULL_SECRET}]);
        }
        self.create_as_is(namespace, manifest).await
    }

    pub(super) async fn create_as_is(&self, namespace: &str, manifest: Value) -> Result<Pod, Failed> {
        let what = format!("Pod/{}", name_of(&manifest));
        let pod = serde_json::from_value(manifest).map_err(|error| Failed::Refused(format!("{what}: {error}")))?;
        let params = PostParams { field_manager: Some(MOVE_MANAGER.to_owned()), ..PostParams::default() };
        call(&what, self.api(namespace).create(&params, &pod)).await
    }

    /// Deletes pods, and waits until they are gone. If a pod's node is not ready, the pod is deleted by force, because it would otherwise
    /// stay forever. This is safe, because a mover works only while the agent's call to it is open.
    pub(super) async fn end(&self, pods: &[Pod]) -> Result<(), Failed> {
        try_join_all(pods.iter().map(|pod| self.end_one(pod))).await.map(drop)
    }

    async fn end_one(&self, pod: &Pod) -> Result<(), Failed> {
        let (name, api) = (pod.name_any(), self.api(&pod.namespace().unwrap_or_default()));
        let is_unreachable = node_of(pod).is_some_and(|node| self.writer.store.read().nodes.get(node) == Some(&false));
        let same = Preconditions { uid: pod.uid(), resource_version: None };
        let params =
            DeleteParams { preconditions: Some(same), grace_period_seconds: is_unreachable.then_some(0), ..DeleteParams::default() };
        call_opt(&format!("Pod/{name}"), api.delete(&name, &params)).await?;
        let deadline = Instant::now() + REPORT_AFTER;
        while self.seen(pod).is_some() {
            if Instant::now() > deadline {
                return Err(errors::retry(format!("Pod/{name} does not end")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// A pod as the watch last reported it.
    pub(super) fn seen(&self, pod: &Pod) -> Option<SlimPod> {
        let cluster = self.writer.store.read();
        let seen = cluster.namespaces.get(pod.metadata.namespace.as_ref()?)?.pods.get(pod.metadata.name.as_deref()?)?;
        (*seen.uid == *uid_of(pod)).then(|| seen.clone())
    }

    /// Whether a pod that has started still runs.
    pub(super) fn runs(&self, pod: &Pod) -> bool {
        self.seen(pod).is_some_and(|seen| !seen.ended && !seen.deleting)
    }

    /// Waits until a pod runs, and returns its node.
    pub(super) async fn until_running(&self, pod: &Pod) -> Result<String, Failed> {
        let (name, deadline) = (pod.name_any(), Instant::now() + REPORT_AFTER);
        loop {
            let seen = self.seen(pod).unwrap_or_default();
            if seen.has_running_containers() {
                return Ok(seen.node.unwrap_or_default().into());
            }
            if seen.ended || seen.deleting || Instant::now() > deadline {
                let why = seen.trouble.map_or_else(|| format!("pod {name} has not started"), String::from);
                let namespace = pod.namespace().unwrap_or_default();
                return Err(errors::retry(format!("{why}; see `kubectl -n {namespace} describe pod {name}`")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Sets or removes an annotation of the tenant's namespace.
    pub(super) async fn annotate(&self, key: &str, value: Option<String>) -> Result<(), Failed> {
        let patch = json!({"metadata": {"annotations": {key: value}}});
        self.writer.merge(&core_object("Namespace", &self.namespace), "", patch, MOVE_MANAGER).await
    }
}

pub(super) fn name_of(manifest: &Value) -> &str {
    manifest["metadata"]["name"].as_str().unwrap_or_default()
}

pub(super) fn uid_of(pod: &Pod) -> &str {
    pod.metadata.uid.as_deref().unwrap_or_default()
}

pub(super) fn node_of(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

pub(super) fn has_ended(pod: &Pod) -> bool {
    let slim = SlimPod::of(pod);
    slim.ended || slim.deleting
}
