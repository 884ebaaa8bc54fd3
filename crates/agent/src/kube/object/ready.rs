//! Decides whether an object is ready, and whether it is stopped. Only looks at the object itself. The rules are the same as in kstatus,
//! with three exceptions: a running Job is ready, a claim that waits for its first consumer is ready, and Services and Ingresses are ready
//! at once.

use roadstead_class::{ISSUED_LABEL, scales};
use serde_json::Value;

/// Why an object is not ready, for operators. In messages, the text follows the object's name.
#[must_use]
pub fn not_ready(kind: &str, live: &Value) -> Option<String> {
    if !live["metadata"]["deletionTimestamp"].is_null() {
        return Some("is being deleted".to_owned());
    }
    match kind {
        "Deployment" => behind(live).or_else(|| deployment(live)),
        "StatefulSet" => behind(live).or_else(|| stateful_set(live)),
        "DaemonSet" => behind(live).or_else(|| daemon_set(live)),
        "Job" => condition(live, "Failed", "True").map(|why| format!("has failed: {why}")),
        "Pod"
        | "PersistentVolumeClaim"
        | "Service"
        | "Ingress"
        | "ConfigMap"
        | "Secret"
        | "CronJob"
        | "ResourceQuota"
        | "LimitRange"
        | "NetworkPolicy"
        | "ServiceAccount"
        | "Role"
        | "RoleBinding"
        | "HorizontalPodAutoscaler"
        | "PodDisruptionBudget" => None,
        "HTTPRoute" => route(live),
        // A tenant runs without the certificates of its hostnames, and has a warning until they are issued.
        "Certificate" if live["metadata"]["labels"][ISSUED_LABEL].is_string() => None,
        // A custom resource is ready once its controller has processed it. The exception is a resource whose condition `Ready` is false.
        _ => behind(live).or_else(|| condition(live, "Ready", "False").map(|why| format!("is not ready: {why}"))),
    }
}

/// Types of the conditions whose status is `True`.
pub(crate) fn true_conditions(live: &Value) -> Box<[Box<str>]> {
    let conditions = live["status"]["conditions"].as_array().map_or(&[][..], Vec::as_slice);
    let holds = conditions.iter().filter(|condition| condition["status"] == "True");
    holds.filter_map(|condition| condition["type"].as_str().map(Box::from)).collect()
}

/// Whether an object starts no pods. This is true for a workload with zero replicas, after its controller has confirmed the zero replicas,
/// and for a suspended Job or CronJob without active pods.
pub(crate) fn is_stopped(kind: &str, live: &Value) -> bool {
    match kind {
        "Deployment" | "StatefulSet" | "ReplicaSet" | "ReplicationController" => {
            number(&live["spec"]["replicas"], 1) == 0 && number(&live["status"]["replicas"], 0) == 0 && behind(live).is_none()
        }
        "CronJob" => live["spec"]["suspend"] == true && live["status"]["active"].as_array().is_none_or(Vec::is_empty),
        "Job" => {
            let ended = ["Complete", "Failed"].iter().any(|kind| condition(live, kind, "True").is_some());
            ended || (live["spec"]["suspend"] == true && number(&live["status"]["active"], 0) == 0)
        }
        // An autoscaler scales workloads up again, and a DaemonSet has no replicas to set: both must be deleted.
        "HorizontalPodAutoscaler" | "DaemonSet" => false,
        _ => true,
    }
}

/// Whether a workload has ready pods, and waits for pods with a new template to replace them.
pub(crate) fn is_replacing_pods(kind: &str, live: &Value) -> bool {
    let count = |field: &str| number(&live["status"][field], 0);
    let has_old_pods = || behind(live).is_some() || count("replicas") > count("updatedReplicas");
    scales(kind) && count("readyReplicas") > 0 && has_old_pods() && not_ready(kind, live).is_some()
}

fn number(value: &Value, otherwise: i64) -> i64 {
    value.as_i64().unwrap_or(otherwise)
}

/// Returns a reason if the controller has not processed the newest generation.
fn behind(live: &Value) -> Option<String> {
    let generation = number(&live["metadata"]["generation"], 0);
    let observed = live["status"]["observedGeneration"].as_i64();
    // An object with a status but without `observedGeneration` counts as processed. A new workload has no status yet, so it does not count
    // as processed.
    let known = observed.is_some() || live["status"].as_object().is_none_or(serde_json::Map::is_empty);
    let late = observed.unwrap_or(0) < generation;
    (known && late && has_controller(live)).then(|| "has not been processed by its controller yet".to_owned())
}

/// Whether a controller will certainly set the object's status. This is only known for workloads, and for objects that already have an
/// `observedGeneration`.
fn has_controller(live: &Value) -> bool {
    live["status"]["observedGeneration"].is_i64() || !live["spec"]["template"].is_null()
}

/// Returns the message of a condition with this type and status, or the condition's reason if it has no message.
fn condition(live: &Value, kind: &str, status: &str) -> Option<String> {
    let conditions = live["status"]["conditions"].as_array()?;
    let found = conditions.iter().find(|condition| condition["type"] == kind && condition["status"] == status)?;
    let text = |field: &str| found[field].as_str().filter(|text| !text.is_empty());
    Some(text("message").or_else(|| text("reason")).unwrap_or("no reason given").to_owned())
}

fn deployment(live: &Value) -> Option<String> {
    let wanted = number(&live["spec"]["replicas"], 1);
    let status = &live["status"];
    let (updated, available) = (number(&status["updatedReplicas"], 0), number(&status["availableReplicas"], 0));
    if updated >= wanted && available >= wanted {
        // The available pods may have the old version: with a single replica the controller keeps the old pod until the new pod is ready.
        let old = number(&status["replicas"], 0).saturating_sub(updated);
        return (old > 0).then(|| format!("pods of the old version that still exist: {old}"));
    }
    let refused = condition(live, "ReplicaFailure", "True").map(|why| format!(": {why}")).unwrap_or_default();
    if live["spec"]["paused"] == true && updated < wanted {
        return Some("is paused, so its pods are not replaced; run `kubectl rollout resume`".to_owned());
    }
    Some(format!("{} of {wanted} pods are ready{refused}", updated.min(available)))
}

fn stateful_set(live: &Value) -> Option<String> {
    let wanted = number(&live["spec"]["replicas"], 1);
    let status = &live["status"];
    let ready = number(&status["availableReplicas"], number(&status["readyReplicas"], 0));
    if ready < wanted {
        return Some(format!("{ready} of {wanted} pods are ready"));
    }
    let strategy = &live["spec"]["updateStrategy"];
    if strategy["type"] == "OnDelete" {
        return None;
    }
    let to_update = wanted - number(&strategy["rollingUpdate"]["partition"], 0).min(wanted);
    // Equal revisions prove nothing: they are also equal while an undo replaces the pods of an unfinished update.
    let updated = number(&status["updatedReplicas"], 0);
    (updated < to_update).then(|| format!("{updated} of {to_update} pods have the new version"))
}

fn daemon_set(live: &Value) -> Option<String> {
    let status = &live["status"];
    let wanted = number(&status["desiredNumberScheduled"], 0);
    let ready = number(&status["updatedNumberScheduled"], 0).min(number(&status["numberAvailable"], 0));
    (ready < wanted).then(|| format!("{ready} of {wanted} pods are ready"))
}

/// Returns why a gateway has refused a route; `None` if no gateway has refused the route. A route that no gateway has processed is ready,
/// like a Service.
fn route(live: &Value) -> Option<String> {
    let parents = live["status"]["parents"].as_array()?;
    // Ignore ListenerSets, because some gateways refuse a route to a listener until the listener has its certificate.
    parents.iter().filter(|parent| parent["parentRef"]["kind"] != "ListenerSet").find_map(|parent| {
        let refused = condition(&serde_json::json!({ "status": parent }), "Accepted", "False")?;
        Some(format!("was refused by its gateway: {refused}"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn deployment(spec: Value, status: Value) -> Value {
        json!({"metadata": {"generation": 2}, "spec": {"replicas": spec, "template": {}}, "status": status})
    }

    #[test]
    fn a_deployment_is_ready_when_its_newest_version_is_available() {
        let reason = |status| not_ready("Deployment", &super::tests::deployment(json!(2), status));
        assert_eq!(reason(json!({})).as_deref(), Some("has not been processed by its controller yet"));
        let stale = json!({"observedGeneration": 1, "updatedReplicas": 2, "availableReplicas": 2});
        assert_eq!(reason(stale).as_deref(), Some("has not been processed by its controller yet"));
        let old_pods = json!({"observedGeneration": 2, "updatedReplicas": 1, "availableReplicas": 2});
        assert_eq!(reason(old_pods).as_deref(), Some("1 of 2 pods are ready"));
        let surge = json!({"observedGeneration": 2, "replicas": 3, "updatedReplicas": 2, "availableReplicas": 2});
        assert_eq!(reason(surge).as_deref(), Some("pods of the old version that still exist: 1"));
        assert_eq!(reason(json!({"observedGeneration": 2, "replicas": 2, "updatedReplicas": 2, "availableReplicas": 2})), None);
        let quota =
            json!({"observedGeneration": 2, "conditions": [{"type": "ReplicaFailure", "status": "True", "message": "exceeded quota: q"}]});
        assert_eq!(reason(quota).as_deref(), Some("0 of 2 pods are ready: exceeded quota: q"));
    }

    #[test]
    fn a_deployment_replaces_pods_only_while_an_old_one_is_ready() {
        let replaces = |generation: u32, all: u32, ready: u32| {
            let status = json!({"observedGeneration": generation, "replicas": all, "updatedReplicas": 1, "readyReplicas": ready, "availableReplicas": ready});
            is_replacing_pods("Deployment", &deployment(json!(1), status))
        };
        assert!(replaces(1, 1, 1) && replaces(2, 2, 1));
        assert!(!replaces(2, 1, 1) && !replaces(2, 1, 0) && !replaces(2, 2, 0));
    }

    #[test]
    fn a_running_job_is_ready_and_a_failed_job_is_not() {
        assert_eq!(not_ready("Job", &json!({"status": {"active": 1}})), None);
        let failed = json!({"status": {"conditions": [{"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded"}]}});
        assert_eq!(not_ready("Job", &failed).as_deref(), Some("has failed: BackoffLimitExceeded"));
        assert!(is_stopped("Job", &failed));
        assert!(!is_stopped("Job", &json!({"status": {"active": 1}})));
    }

    #[test]
    fn a_stateful_set_is_ready_when_its_partition_is_updated() {
        let set = |partition: u32, updated: u32| {
            json!({
                "metadata": {"generation": 1},
                "spec": {"replicas": 3, "template": {}, "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": partition}}},
                "status": {"observedGeneration": 1, "availableReplicas": 3, "updatedReplicas": updated, "currentRevision": "a", "updateRevision": "b"},
            })
        };
        assert_eq!(not_ready("StatefulSet", &set(0, 1)).as_deref(), Some("1 of 3 pods have the new version"));
        assert_eq!(not_ready("StatefulSet", &set(2, 1)), None);
    }

    #[test]
    fn a_workload_is_stopped_only_after_its_controller_has_confirmed_zero_replicas() {
        let zero = deployment(json!(0), json!({"observedGeneration": 2}));
        assert!(is_stopped("Deployment", &zero));
        assert!(!is_stopped("Deployment", &deployment(json!(0), json!({"observedGeneration": 1}))));
        assert!(!is_stopped("Deployment", &deployment(json!(0), json!({"observedGeneration": 2, "replicas": 1}))));
        assert!(!is_stopped("CronJob", &json!({"spec": {"suspend": true}, "status": {"active": [{}]}})));
        assert!(is_stopped("CronJob", &json!({"spec": {"suspend": true}})));
        assert!(!is_stopped("HorizontalPodAutoscaler", &json!({})));
    }

    #[test]
    fn the_condition_ready_decides_whether_an_object_of_a_crd_is_ready() {
        let failed = json!({"status": {"conditions": [{"type": "Ready", "status": "False", "message": "no issuer"}]}});
        assert_eq!(not_ready("Certificate", &failed).as_deref(), Some("is not ready: no issuer"));
        assert_eq!(not_ready("Certificate", &json!({"metadata": {"generation": 1}})), None);
    }
}
