//! Runs trials in pods that have the namespace, the rights and the mounts of movers.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use roadstead_agent::kube::copies::manifests::{MOVER_NAMESPACE, mover};
use roadstead_agent::trial::Trial;
use serde_json::json;

use super::finding::Finding;
use super::pods::PodFailure;
use super::run::Run;
use super::sample::{WEB, set_trial};

const ADMIT: &str = "let admission and quotas allow pods with root and hostPath in roadstead-movers";

impl Run {
    /// Runs a trial in a mover, which sees the volumes of `beside`.
    pub(super) async fn try_as_mover(&self, purpose: &str, trial: &Trial, beside: Option<&Pod>) -> Result<String, PodFailure> {
        let settings =
            self.settings.moves.settings(self.image(), &self.settings.site).ok_or_else(|| "the cluster allows no moves".to_owned())?;
        let (uid, node) = beside.and_then(|pod| pod.uid().zip(pod.spec.as_ref()?.node_name.clone())).unwrap_or_default();
        let mut pod = mover(&settings, self.id, &uid, &node);
        // The agent deletes movers with the label of a tenant that does not move.
        pod["metadata"] = json!({"labels": {"app.kubernetes.io/name": "roadstead-mover", "app.kubernetes.io/part-of": "roadstead"}});
        let spec = &mut pod["spec"];
        set_trial(&mut spec["containers"][0], trial);
        if beside.is_none() {
            (spec["volumes"], spec["containers"][0]["volumeMounts"], spec["tolerations"]) = (json!([]), json!([]), json!([]));
        }
        self.copy_pull_secret(MOVER_NAMESPACE).await?;
        self.try_in(MOVER_NAMESPACE, purpose, pod).await
    }

    pub(super) async fn movers(&self) -> Finding {
        if !self.settings.moves.is_allowed() {
            return Finding::skipped("movers", "the cluster has joined without --moves");
        }
        let started = async { self.try_as_mover("mover", &Trial::Start, Some(&self.started(&self.name, WEB).await?)).await };
        match started.await.map_err(String::from) {
            Ok(_) => Finding::passed("movers", "a mover is admitted, and finds the kubelet's folder"),
            Err(why) if why.contains("hostPath type check") => Finding::failed("movers", why, "name the folder: join --kubelet-folder"),
            Err(why) => Finding::failed("movers", why, ADMIT),
        }
    }

    pub(super) async fn relay(&self) -> Finding {
        let Some(address) = &self.settings.moves.copy_relay else {
            return Finding::skipped("relay", "the cluster has joined without --copy-relay");
        };
        match self.try_as_mover("relay", &Trial::Relay { address: address.clone() }, None).await {
            Ok(_) => Finding::passed("relay", format!("a mover sends data through {address}")),
            Err(PodFailure::NotCreated(why)) => Finding::failed("relay", why, ADMIT),
            Err(failure) => {
                let remedy = "run `roadstead relay` where movers reach it, or correct join --copy-relay";
                Finding::failed("relay", format!("{address}: {}", String::from(failure)), remedy)
            }
        }
    }
}
