//! The manifests of the two pods, and their status.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use roadstead_core::model::NetworkPolicies;
use serde_json::{Value, json};

/// The label by which the policies select the pods. Its value is `listener` or `dialer`.
pub const LABEL: &str = "roadstead.dev/probe";
/// The pod that accepts connections.
pub const LISTENER: &str = "roadstead-probe-listener";
/// The pod that connects to the listener.
pub const DIALER: &str = "roadstead-probe-dialer";
/// Lifetime of the pods in seconds. The pods end after this time even if the agent does not delete them.
const LIFETIME_S: u64 = 300;
/// The user and group of the image.
const USER: u32 = 65532;

/// Reasons with which Kubernetes reports a container that is still starting.
const STARTING_REASONS: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// Returns the manifest of a pod. The pod has no permissions, and its only output is the termination message.
fn pod(name: &str, image: &str, arguments: &[&str]) -> Value {
    let part = name.rsplit_once('-').map_or(name, |(_, part)| part);
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {
            "app.kubernetes.io/name": "roadstead-probe", "app.kubernetes.io/part-of": "roadstead", LABEL: part,
        }},
        "spec": {
            "restartPolicy": "Never",
            "activeDeadlineSeconds": LIFETIME_S,
            "terminationGracePeriodSeconds": 1,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "securityContext": {
                "runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER, "seccompProfile": {"type": "RuntimeDefault"},
            },
            "containers": [{
                "name": part,
                "image": image,
                "command": ["roadstead", "probe"],
                "args": arguments,
                "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "128Mi"}},
                "securityContext": {
                    "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]},
                },
            }],
        },
    })
}

pub(super) fn listener(image: &str) -> Value {
    pod(LISTENER, image, &["listen"])
}

/// If possible, the dialer runs on another node than the listener, because policies must also hold between nodes.
pub(super) fn dialer(image: &str, listener: &str) -> Value {
    let mut pod = pod(DIALER, image, &["dial", listener]);
    pod["spec"]["affinity"] = json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [
        {"weight": 100, "podAffinityTerm": {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {LABEL: "listener"}}}},
    ]}});
    pod
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PodStatus {
    /// The pod does not run yet, for this reason.
    Starting(String),
    /// The pod cannot start, for this reason. For example, its image cannot be pulled.
    Failing(String),
    /// The pod runs and has this IP address.
    Running(String),
    /// The pod has ended with this message.
    Ended(String),
}

pub(super) fn status(pod: &Pod) -> PodStatus {
    let Some(status) = &pod.status else { return PodStatus::Starting("it has no status yet".to_owned()) };
    let container = status.container_statuses.iter().flatten().next();
    let state = container.and_then(|container| container.state.as_ref());
    if let Some(ended) = state.and_then(|state| state.terminated.as_ref()) {
        let message = ended.message.clone().filter(|message| !message.is_empty());
        return PodStatus::Ended(message.unwrap_or_else(|| format!("exit code {}", ended.exit_code)));
    }
    if matches!(status.phase.as_deref(), Some("Failed" | "Succeeded")) {
        return PodStatus::Ended(status.message.clone().or_else(|| status.reason.clone()).unwrap_or_default());
    }
    match (&status.pod_ip, state.is_some_and(|state| state.running.is_some())) {
        (Some(address), true) => PodStatus::Running(address.clone()),
        (Some(_) | None, _) => waiting_status(pod, container),
    }
}

/// Why a pod does not run yet, as Kubernetes reports it.
fn waiting_status(pod: &Pod, container: Option<&ContainerStatus>) -> PodStatus {
    let waiting = container.and_then(|container| container.state.as_ref()?.waiting.as_ref());
    let failing = waiting.filter(|waiting| !waiting.reason.as_deref().is_some_and(|reason| STARTING_REASONS.contains(&reason)));
    if let Some(waiting) = failing {
        let texts = [&waiting.reason, &waiting.message].into_iter().flatten().map(String::as_str);
        return PodStatus::Failing(texts.collect::<Vec<_>>().join(": "));
    }
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let unscheduled = conditions.into_iter().find(|condition| condition.type_ == "PodScheduled" && condition.status == "False");
    PodStatus::Starting(unscheduled.and_then(|condition| condition.message.clone()).unwrap_or_else(|| "it is being started".to_owned()))
}

/// Reads the result from the dialer's termination message.
pub(super) fn result(message: &str) -> Option<NetworkPolicies> {
    serde_json::from_str(message.trim()).ok()
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::Enforced;

    use super::*;

    fn with(status: Value) -> Pod {
        serde_json::from_value(json!({"metadata": {"name": DIALER}, "status": status})).expect("the JSON describes a pod")
    }

    #[test]
    fn the_status_follows_from_what_kubernetes_reports() {
        let starting = |json| if let PodStatus::Starting(why) = status(&with(json)) { why } else { panic!("the pod is not starting") };
        assert_eq!(starting(json!({})), "it is being started");
        let none = json!({"conditions": [{"type": "PodScheduled", "status": "False", "message": "0/3 nodes are available"}]});
        assert_eq!(starting(none), "0/3 nodes are available");
        let image = json!({"containerStatuses": [{"name": "x", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": {"waiting": {"reason": "ErrImagePull", "message": "no such host"}}}]});
        assert_eq!(status(&with(image)), PodStatus::Failing("ErrImagePull: no such host".to_owned()));
        let running = |state: Value| {
            json!({"podIP": "10.0.0.7", "phase": "Running", "containerStatuses": [
                {"name": "x", "image": "", "imageID": "", "ready": true, "restartCount": 0, "state": state}]})
        };
        assert_eq!(status(&with(running(json!({"running": {}})))), PodStatus::Running("10.0.0.7".to_owned()));
        let ended = running(json!({"terminated": {"exitCode": 0, "message": "{}"}}));
        assert_eq!(status(&with(ended)), PodStatus::Ended("{}".to_owned()));
        let late = json!({"phase": "Failed", "reason": "DeadlineExceeded"});
        assert_eq!(status(&with(late)), PodStatus::Ended("DeadlineExceeded".to_owned()));
    }

    #[test]
    fn the_result_that_the_dialer_writes_can_be_read() {
        let written = NetworkPolicies { ingress: Enforced::Yes, egress: Enforced::No, why: String::new() };
        assert_eq!(result(&serde_json::to_string(&written).expect("the result can be written as JSON")), Some(written));
        assert_eq!(result("exit code 137"), None);
    }

    #[test]
    fn the_pods_meet_the_strictest_pod_security_level_and_have_no_permissions() {
        for pod in [listener("roadstead:1"), dialer("roadstead:1", "10.0.0.7")] {
            let spec = &pod["spec"];
            assert_eq!((&spec["automountServiceAccountToken"], &spec["securityContext"]["runAsNonRoot"]), (&json!(false), &json!(true)));
            assert_eq!(spec["containers"][0]["securityContext"]["capabilities"]["drop"], json!(["ALL"]));
            assert!(spec.get("volumes").is_none() && spec.get("serviceAccountName").is_none());
        }
    }
}
