//! The few facts that the agent keeps of a pod, and why a pod does not run.

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod, PodStatus};
use kube::ResourceExt;

use super::labels::{CORDON_TAINT, HOLDER, MOVES_LABEL};
use crate::interpreter::UNPROBED_START;

/// Facts about a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SlimPod {
    pub(crate) uid: Box<str>,
    /// In Unix seconds.
    pub(crate) created_at: i64,
    /// Whether all containers have ended and will not restart. The pod still exists until it is deleted.
    pub(crate) ended: bool,
    /// Whether the pod has succeeded. Only the pod's node reports a success, so the containers have certainly ended.
    pub(crate) succeeded: bool,
    /// Whether the pod has a deletion timestamp.
    pub(crate) deleting: bool,
    /// Whether the pod's node has ended all containers and has removed the pod, but a finalizer keeps it in the API.
    pub(crate) lingers: bool,
    /// The first finalizer of a StatefulSet's pod. The pod's successor has the same name, so it must wait for the finalizer.
    pub(crate) finalizer: Option<Box<str>>,
    /// Whether the pod was deleted, and a container has ended by SIGKILL.
    pub(crate) killed: bool,
    /// Whether the pod's phase is `Running`, so its volumes are mounted.
    pub(crate) started: bool,
    /// While a container runs: how many seconds the node gives it to end.
    pub(crate) grace_seconds: Option<u32>,
    /// Whether the pod has the name and the label of a holder. This does not prove that the pod is a holder: see `NamespaceState::is_holder`.
    pub(crate) is_named_holder: bool,
    /// Names of the claims that the pod uses.
    pub(crate) claims: Box<[Box<str>]>,
    /// Whether the pod may write to one of these claims.
    pub(crate) may_write: bool,
    pub(crate) node: Option<Box<str>>,
    pub(crate) addresses: Box<[std::net::IpAddr]>,
    /// The keys of the taints that the pod tolerates, apart from those about a node's condition. An empty key stands for all.
    pub(crate) tolerated: Box<[Box<str>]>,
    /// The pod's controller, as in `Deployment/web`; empty if there is none.
    pub(crate) owner: Box<str>,
    /// Why the pod is not ready, for operators.
    pub(crate) trouble: Option<Box<str>>,
    /// The revision of the StatefulSet or DaemonSet that the pod was created from; empty for other pods.
    pub(crate) revision: Box<str>,
    /// Whether the pod cannot be scheduled, or a container does not start or keeps ending. False for a pod that only starts slowly.
    pub(crate) cannot_start: bool,
    /// Since when the pod has not been ready, in Unix seconds by its node's clock.
    pub(crate) unready_since: Option<i64>,
    /// Whether the pod was ready with the containers that run now, and is not any more. Such a pod is not starting.
    pub(crate) has_lost_readiness: bool,
    /// How often the containers have restarted. Always 0 for the pods of Jobs and of moves, which do not serve the tenant's clients.
    pub(crate) restarts: u32,
    /// Whether a container that has never restarted is not ready, and waits for none that has.
    pub(crate) is_starting: bool,
    /// Whether a container that has never restarted has neither a readiness nor a startup probe.
    pub(crate) has_unprobed: bool,
}

impl SlimPod {
    pub(crate) fn of(pod: &Pod) -> Self {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        let tolerations = pod.spec.iter().flat_map(|spec| spec.tolerations.iter().flatten());
        Self {
            uid: pod.metadata.uid.as_deref().unwrap_or_default().into(),
            created_at: pod.metadata.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second()),
            ended: matches!(phase, Some("Succeeded" | "Failed")),
            succeeded: phase == Some("Succeeded"),
            deleting: pod.metadata.deletion_timestamp.is_some(),
            lingers: lingers(pod),
            finalizer: pod.finalizers().first().filter(|_| owner(pod).starts_with("StatefulSet/")).map(|name| name.as_str().into()),
            killed: pod.metadata.deletion_timestamp.is_some() && pod.status.iter().flat_map(containers).any(is_killed),
            started: phase == Some("Running"),
            grace_seconds: grace_seconds(pod),
            is_named_holder: pod.labels().contains_key(MOVES_LABEL) && pod.name_any().starts_with(HOLDER),
            may_write: volumes.clone().filter_map(|it| it.persistent_volume_claim.as_ref()).any(|it| it.read_only != Some(true)),
            claims: volumes.filter_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.as_str().into())).collect(),
            node: pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).map(Box::from),
            addresses: pod.status.iter().flat_map(|it| it.pod_ips.iter().flatten()).filter_map(|it| it.ip.parse().ok()).collect(),
            tolerated: tolerations
                .map(|it| it.key.as_deref().unwrap_or_default())
                .filter(|key| !is_about_condition(key))
                .map(Box::from)
                .collect(),
            owner: owner(pod).into(),
            trouble: trouble(pod).map(Box::from),
            revision: pod.labels().get("controller-revision-hash").map_or("", String::as_str).into(),
            cannot_start: pod.status.as_ref().is_some_and(cannot_start),
            unready_since: pod.status.as_ref().and_then(unready_since),
            has_lost_readiness: pod.status.as_ref().is_some_and(has_lost_readiness),
            restarts: restarts(pod),
            is_starting: is_starting(pod),
            has_unprobed: has_unprobed(pod),
        }
    }

    /// Whether other containers may still have to wait for one of this pod. `now` is in Unix seconds.
    pub(crate) fn may_be_starting(&self, now: i64) -> bool {
        let is_young = self.created_at.saturating_add_unsigned(UNPROBED_START.as_secs()) > now;
        self.is_of_scaled_workload() && !self.deleting && !self.ended && (self.is_starting || self.has_unprobed && is_young)
    }

    /// Whether an init container runs.
    pub(crate) fn is_initializing(&self) -> bool {
        !self.started && !self.deleting && self.grace_seconds.is_some()
    }

    pub(crate) fn is_of_scaled_workload(&self) -> bool {
        self.owner.split_once('/').is_some_and(|(kind, _)| roadstead_class::scales(kind))
    }

    /// Whether a taint of an operator keeps the pod's successor off a node.
    pub(crate) fn is_repelled_by(&self, key: &str) -> bool {
        !is_about_condition(key) && self.tolerated.iter().all(|own| !own.is_empty() && **own != *key)
    }

    /// Whether the pod has been unready since `time` or longer, in Unix seconds.
    pub(crate) fn is_overdue(&self, time: i64) -> bool {
        self.unready_since.is_some_and(|since| since <= time)
    }

    /// Whether the pod's containers run. A pod whose container keeps exiting has the phase `Running`, too.
    pub(crate) fn has_running_containers(&self) -> bool {
        self.started && !self.deleting && !self.cannot_start
    }
}

/// Whether Kubernetes itself sets a taint, for a node that is unready or under pressure.
fn is_about_condition(taint: &str) -> bool {
    taint.starts_with("node.kubernetes.io/") && taint != CORDON_TAINT
}

/// Returns the pod's controller. A Deployment controls its pods through a ReplicaSet, whose name is the Deployment's name with the hash of
/// the template.
pub(super) fn owner(pod: &Pod) -> String {
    let owners = pod.metadata.owner_references.iter().flatten();
    let Some(owner) = owners.into_iter().find(|owner| owner.controller == Some(true)) else { return String::new() };
    let hash = pod.metadata.labels.iter().flatten().find(|(name, _)| *name == "pod-template-hash").map(|(_, hash)| hash.as_str());
    let deployment = hash.and_then(|hash| owner.name.strip_suffix(hash)?.strip_suffix('-'));
    match deployment.filter(|_| owner.kind == "ReplicaSet") {
        Some(name) => format!("Deployment/{name}"),
        None => format!("{}/{}", owner.kind, owner.name),
    }
}

/// Init containers first.
fn containers(status: &PodStatus) -> impl Iterator<Item = &ContainerStatus> {
    status.init_container_statuses.iter().chain(&status.container_statuses).flatten()
}

fn trouble(pod: &Pod) -> Option<String> {
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    if lingers(pod) {
        return Some(format!(
            "pod {name} has ended, but is not replaced until its finalizers are removed: {}",
            pod.finalizers().join(", ")
        ));
    }
    if pod.metadata.deletion_timestamp.is_some() {
        return Some(format!("pod {name} is ending"));
    }
    let status = pod.status.as_ref()?;
    match status.phase.as_deref() {
        Some("Succeeded") => return None,
        Some("Failed") => {
            let exit = containers(status)
                .filter_map(|it| it.state.as_ref()?.terminated.as_ref())
                .find(|ended| ended.exit_code != 0)
                .map(how_ended);
            let why = status.message.as_deref().or(status.reason.as_deref()).or(exit.as_deref()).unwrap_or("no reason given");
            return Some(format!("pod {name} has failed: {why}"));
        }
        Some(_) | None => {}
    }
    let condition = |kind: &str| status.conditions.iter().flatten().find(|condition| condition.type_ == kind);
    if let Some(unscheduled) = condition("PodScheduled").filter(|condition| condition.status == "False") {
        let why = unscheduled.message.as_deref().unwrap_or("no reason given");
        return Some(format!("pod {name} cannot be scheduled: {why}"));
    }
    if let Some(why) = containers(status).find_map(stuck) {
        return Some(format!("pod {name}: {why}"));
    }
    let ready = condition("Ready").is_some_and(|condition| condition.status == "True");
    (!ready).then(|| match status.container_statuses.iter().flatten().find(|container| !container.ready) {
        Some(container) => format!("pod {name}: container {} is not ready", container.name),
        None => format!("pod {name} is not ready"),
    })
}

/// Only a node reports containers as terminated. The control plane also sets the phase `Failed` for a pod on a node that it cannot reach.
fn lingers(pod: &Pod) -> bool {
    let has_ended = |status: &PodStatus| {
        matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"))
            && containers(status).next().is_some()
            && containers(status).all(|container| container.state.as_ref().is_some_and(|state| state.terminated.is_some()))
    };
    pod.metadata.deletion_grace_period_seconds == Some(0) && !pod.finalizers().is_empty() && pod.status.as_ref().is_some_and(has_ended)
}

fn grace_seconds(pod: &Pod) -> Option<u32> {
    let status = pod.status.as_ref()?;
    containers(status).find(|container| container.state.as_ref().is_some_and(|state| state.running.is_some()))?;
    let seconds = pod.spec.as_ref()?.termination_grace_period_seconds.max(pod.metadata.deletion_grace_period_seconds)?;
    Some(u32::try_from(seconds).unwrap_or(u32::MAX))
}

fn restarts(pod: &Pod) -> u32 {
    let status = pod.status.iter().filter(|_| !pod.labels().contains_key(MOVES_LABEL) && !owner(pod).starts_with("Job/"));
    status.flat_map(containers).map(|container| container.restart_count.unsigned_abs()).fold(0, u32::saturating_add)
}

fn is_starting(pod: &Pod) -> bool {
    let (all, has_crashed) = (|| pod.status.iter().flat_map(containers), restarts(pod) > 0);
    let runs = |container: &ContainerStatus| container.state.as_ref().is_some_and(|state| state.running.is_some());
    all().next().is_none() || all().any(|it| !it.ready && it.restart_count == 0 && (runs(it) || !has_crashed))
}

fn has_unprobed(pod: &Pod) -> bool {
    let statuses = || pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let mut all = pod.spec.iter().flat_map(|spec| &spec.containers);
    all.any(|container| {
        let runs_first_time = |it: &ContainerStatus| it.name == container.name && it.restart_count == 0 && it.ready;
        container.readiness_probe.is_none() && container.startup_probe.is_none() && statuses().any(runs_first_time)
    })
}

fn is_killed(container: &ContainerStatus) -> bool {
    const BY_SIGKILL: i32 = 128 + 9;
    let ended = container.state.as_ref().and_then(|state| state.terminated.as_ref());
    // The kubelet gives the same code to a container that has never started.
    ended.is_some_and(|ended| ended.exit_code == BY_SIGKILL && ended.reason.as_deref() != Some("ContainerStatusUnknown"))
}

fn cannot_start(status: &PodStatus) -> bool {
    containers(status).any(|container| stuck(container).is_some())
        || status.conditions.iter().flatten().any(|condition| condition.type_ == "PodScheduled" && condition.status == "False")
}

/// Goes by `ContainersReady`, which only the node sets: a pod on a node that does not answer may be healthy.
fn unready_since(status: &PodStatus) -> Option<i64> {
    let condition = status.conditions.iter().flatten().find(|it| it.type_ == "ContainersReady" && it.status == "False")?;
    Some(condition.last_transition_time.as_ref()?.0.as_second())
}

fn has_lost_readiness(status: &PodStatus) -> bool {
    /// A node may note that a container is unready a moment after it has started it again.
    const SECONDS_TO_NOTE: i64 = 2;
    let started = |container: &ContainerStatus| Some(container.state.as_ref()?.running.as_ref()?.started_at.as_ref()?.0.as_second());
    let last_start =
        status.container_statuses.iter().flatten().map(started).collect::<Option<Vec<_>>>().and_then(|all| all.into_iter().max());
    last_start.zip(unready_since(status)).is_some_and(|(start, since)| since > start + SECONDS_TO_NOTE)
}

/// Why a container does not start or keeps ending.
fn stuck(container: &ContainerStatus) -> Option<String> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let reason = waiting.reason.as_deref()?;
    let message = waiting.message.as_deref().map(|message| format!(": {message}")).unwrap_or_default();
    Some(match reason {
        "ContainerCreating" | "PodInitializing" => return None,
        "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" | "RegistryUnavailable" => {
            format!("image {} cannot be pulled ({reason})", container.image)
        }
        "CrashLoopBackOff" => {
            let ended = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
            let code = ended.map(|ended| format!(" ({})", how_ended(ended))).unwrap_or_default();
            format!("container {} keeps exiting{code}", container.name)
        }
        reason => format!("container {} cannot start ({reason}{message})", container.name),
    })
}

fn how_ended(ended: &ContainerStateTerminated) -> String {
    let cause = if ended.reason.as_deref() == Some("OOMKilled") { ", out of memory" } else { "" };
    format!("exit code {}{cause}", ended.exit_code)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(status: serde_json::Value) -> SlimPod {
        let pod = json!({
            "metadata": {
                "name": "web-7f-x", "labels": {"pod-template-hash": "7f"},
                "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-7f", "uid": "u", "controller": true}],
            },
            "status": status,
        });
        SlimPod::of(&serde_json::from_value(pod).unwrap())
    }

    #[test]
    fn a_pod_has_lost_its_readiness_only_if_it_became_unready_after_its_start() {
        let unready_since = |time: &str| {
            let state = json!({"running": {"startedAt": "2026-01-01T10:00:05Z"}});
            let container = json!({"name": "db", "image": "db", "imageID": "", "ready": false, "restartCount": 0, "state": state});
            let condition = json!({"type": "ContainersReady", "status": "False", "lastTransitionTime": format!("2026-01-01T{time}Z")});
            pod(json!({"phase": "Running", "conditions": [condition], "containerStatuses": [container]}))
        };
        assert!(unready_since("10:00:15").has_lost_readiness);
        assert!(!unready_since("10:00:00").has_lost_readiness && unready_since("10:00:00").unready_since.is_some());
    }

    #[test]
    fn a_container_that_keeps_exiting_does_not_count_as_running() {
        let running = |state| {
            let container =
                json!({"name": "mover", "image": "roadstead", "imageID": "", "ready": false, "restartCount": 2, "state": state});
            pod(json!({"phase": "Running", "containerStatuses": [container]})).has_running_containers()
        };
        assert!(running(json!({"running": {}})));
        assert!(!running(json!({"waiting": {"reason": "CrashLoopBackOff"}})));
    }

    #[test]
    fn a_deleted_pod_counts_as_killed_only_if_a_running_container_did_not_end_in_time() {
        let is_killed = |code: i32, reason: &str| {
            let state = json!({"terminated": {"exitCode": code, "reason": reason}});
            let container = json!({"name": "db", "image": "db:1", "imageID": "", "ready": false, "restartCount": 0, "state": state});
            let pod = json!({"metadata": {"deletionTimestamp": "2026-03-01T12:00:00Z"}, "status": {"containerStatuses": [container]}});
            SlimPod::of(&serde_json::from_value(pod).unwrap()).killed
        };
        assert!(is_killed(137, "Error") && !is_killed(143, "Error") && !is_killed(137, "ContainerStatusUnknown"));
    }

    #[test]
    fn a_pod_lingers_only_if_its_node_has_reported_the_end_of_its_containers() {
        let deleted = |state| {
            let container = json!({"name": "db", "image": "db:1", "imageID": "", "ready": false, "restartCount": 0, "state": state});
            let metadata = json!({"name": "db-0", "deletionTimestamp": "2026-03-01T12:00:00Z", "deletionGracePeriodSeconds": 0,
                "finalizers": ["example.com/hold"]});
            let pod = json!({"metadata": metadata, "status": {"phase": "Failed", "containerStatuses": [container]}});
            SlimPod::of(&serde_json::from_value(pod).unwrap())
        };
        let ended = deleted(json!({"terminated": {"exitCode": 143}}));
        assert!(ended.lingers && ended.trouble.unwrap().ends_with("until its finalizers are removed: example.com/hold"));
        assert!(!deleted(json!({"running": {}})).lingers);
    }

    #[test]
    fn the_restarts_of_a_ready_pod_are_counted_with_those_of_its_sidecars() {
        let container = |restarts: u32| json!({"name": "web", "image": "shop:1", "imageID": "", "ready": true, "restartCount": restarts});
        assert_eq!(
            pod(json!({"phase": "Running", "containerStatuses": [container(2)], "initContainerStatuses": [container(1)]})).restarts,
            3
        );
    }

    #[test]
    fn the_facts_of_a_pod_include_its_deployment_and_its_trouble() {
        let waiting = |reason: &str| {
            let container = json!({"name": "web", "image": "shop:1", "imageID": "", "ready": false, "restartCount": 0, "state": {"waiting": {"reason": reason}},
                "lastState": {"terminated": {"exitCode": 3}}});
            pod(json!({"phase": "Pending", "containerStatuses": [container]}))
        };
        assert_eq!(&*waiting("ImagePullBackOff").owner, "Deployment/web");
        assert_eq!(waiting("ImagePullBackOff").trouble.as_deref(), Some("pod web-7f-x: image shop:1 cannot be pulled (ImagePullBackOff)"));
        assert_eq!(waiting("CrashLoopBackOff").trouble.as_deref(), Some("pod web-7f-x: container web keeps exiting (exit code 3)"));
        assert_eq!(waiting("ContainerCreating").trouble.as_deref(), Some("pod web-7f-x: container web is not ready"));
        let unschedulable = pod(json!({"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": "False", "message": "0/3 nodes are available: 3 Insufficient cpu."}]}));
        let message = unschedulable.trouble.unwrap();
        assert_eq!(&*message, "pod web-7f-x cannot be scheduled: 0/3 nodes are available: 3 Insufficient cpu.");
        assert_eq!(pod(json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]})).trouble, None);
    }
}
