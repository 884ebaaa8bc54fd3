//! Waits for the pods of trials, and reads their outcomes from their logs. The API server reaches logs in the same way as the ports of
//! movers.

use k8s_openapi::api::core::v1::{Event, Pod};
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt};
use roadstead_agent::trial::Outcome;
use roadstead_class::PULL_SECRET;
use serde_json::json;

use super::run::{RUN_LABEL, Run, api_text, until};
use super::sample::POD_LABEL;

/// Why a pod has not started, or its trial has failed.
pub(super) enum PodFailure {
    /// The API server has not accepted the pod.
    NotCreated(String),
    /// The program in the agent's image has no trials.
    OldImage,
    Other(String),
}

impl From<String> for PodFailure {
    fn from(why: String) -> Self {
        Self::Other(why)
    }
}

impl From<PodFailure> for String {
    fn from(failure: PodFailure) -> Self {
        match failure {
            PodFailure::NotCreated(why) | PodFailure::Other(why) => why,
            PodFailure::OldImage => "the agent's image is too old for checks".to_owned(),
        }
    }
}

impl Run {
    /// Runs a pod that is no part of the tenant. `pod` has its spec, and may have labels.
    pub(super) async fn try_in(&self, namespace: &str, purpose: &str, mut pod: serde_json::Value) -> Result<String, PodFailure> {
        let name = format!("{}-{purpose}", self.name);
        (pod["apiVersion"], pod["kind"]) = (json!("v1"), json!("Pod"));
        (pod["metadata"]["name"], pod["metadata"]["namespace"]) = (json!(name), json!(namespace));
        (pod["metadata"]["labels"][POD_LABEL], pod["metadata"]["labels"][RUN_LABEL]) = (json!(name), json!(self.name));
        if self.site.has_pull_secret {
            pod["spec"]["imagePullSecrets"] = json!([{"name": PULL_SECRET}]);
        }
        self.create(&pod).await.map_err(PodFailure::NotCreated)?;
        Ok(self.outcome(namespace, &name).await?)
    }

    /// Waits until the pod with this value of [`POD_LABEL`] is ready.
    pub(super) async fn started(&self, namespace: &str, name: &str) -> Result<Pod, PodFailure> {
        let (pods, own) =
            (Api::<Pod>::namespaced(self.kube.clone(), namespace), ListParams::default().labels(&format!("{POD_LABEL}={name}")));
        let ready = until(self.options.within, || async {
            let listed = pods.list(&own).await.map_err(api_text)?.items;
            let pod = listed.into_iter().find(|pod| pod.metadata.deletion_timestamp.is_none()).ok_or("no pod was created")?;
            let status = json!(pod.status)["containerStatuses"][0].clone();
            match status["lastState"]["terminated"]["message"].as_str() {
                _ if status["ready"] == true => Ok(Ok(pod)),
                Some(log) if log.contains("unrecognized subcommand") => Ok(Err(PodFailure::OldImage)),
                Some(log) => Ok(Err(format!("the pod has ended: {log}").into())),
                None => Err(status["state"]["waiting"]["message"].as_str().unwrap_or("the pod does not start").to_owned()),
            }
        });
        match ready.await {
            Ok(result) => result,
            Err(why) => Err(self.with_event(why, namespace, name).await.into()),
        }
    }

    /// Waits until the pod's trial has succeeded.
    pub(super) async fn outcome(&self, namespace: &str, name: &str) -> Outcome {
        let (pods, pod) = (Api::<Pod>::namespaced(self.kube.clone(), namespace), self.started(namespace, name).await?);
        let containers = pod.spec.as_ref().map_or(&[][..], |spec| &spec.containers);
        // A service mesh may have added containers.
        let own = containers.iter().find(|it| ["trial", "mover"].contains(&it.name.as_str())).map(|it| it.name.clone());
        let last = LogParams { tail_lines: Some(1), container: own, ..LogParams::default() };
        until(self.options.within, || async {
            let line =
                pods.logs(&pod.name_any(), &last).await.map_err(|error| format!("cannot read the pod's log: {}", api_text(error)))?;
            serde_json::from_str::<Outcome>(&line).map_err(|_| "the pod's first attempt has not ended")?
        })
        .await
    }

    /// Adds the latest warning about the objects whose names begin with `name`. Without a warning, adds their latest event about storage.
    pub(super) async fn with_event(&self, why: String, namespace: &str, name: &str) -> String {
        let Ok(events) = Api::<Event>::namespaced(self.kube.clone(), namespace).list(&ListParams::default()).await else { return why };
        let is_warning = |event: &Event| event.type_.as_deref() == Some("Warning");
        let is_of_claim = |event: &Event| event.reason.as_deref().is_some_and(|reason| reason.contains("Provisioning"));
        let own = events.items.into_iter().filter(|event| event.involved_object.name.as_ref().is_some_and(|it| it.starts_with(name)));
        let telling = own.filter(|event| is_warning(event) || is_of_claim(event));
        let best = telling.max_by_key(|event| (is_warning(event), is_of_claim(event), event.last_timestamp.clone()));
        best.and_then(|event| event.message).map_or_else(|| why.clone(), |message| format!("{why}: {message}"))
    }
}
