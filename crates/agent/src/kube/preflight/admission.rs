//! Tries a workload's pod in a dry run. The API server accepts a workload whose pods it will refuse, for example for a missing PriorityClass.

use kube::api::{ApiResource, DynamicObject, PostParams};
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::kube::errors::REQUEST_TIMEOUT;
use crate::kube::object::compare::nano;

/// Stands for the UID of an object that may not exist yet.
pub(crate) const ANY_UID: &str = "00000000-0000-0000-0000-000000000000";
/// Parts of refusals that prove nothing about the real pod: the old pod still uses the quota, the pod's account is created with the workload,
/// the agent may create no pods, or a webhook has side effects.
const INCONCLUSIVE: [&str; 5] = ["quota", "service account", "serviceaccount", "cannot create resource", "does not support dry run"];

/// What the API server says to a pod.
#[derive(Debug)]
pub(crate) enum Admission {
    /// The pod's spec, with the changes that admission has made.
    Accepted(Value),
    /// The API server's message.
    Refused(String),
    Unknown,
}

/// Tries the pod of a Deployment, StatefulSet or Job.
pub(crate) async fn of_workload(client: &Client, namespace: &str, workload: &Value) -> Admission {
    of_pod(client, namespace, pod_of(workload)).await
}

pub(crate) async fn of_pod(client: &Client, namespace: &str, pod: Value) -> Admission {
    let pods: Api<DynamicObject> =
        Api::namespaced_with(client.clone(), namespace, &ApiResource::erase::<k8s_openapi::api::core::v1::Pod>(&()));
    let Ok(pod) = serde_json::from_value(pod) else { return Admission::Unknown };
    match tokio::time::timeout(REQUEST_TIMEOUT, pods.create(&PostParams { dry_run: true, ..PostParams::default() }, &pod)).await {
        Ok(Ok(mut created)) => Admission::Accepted(created.data["spec"].take()),
        Ok(Err(kube::Error::Api(status))) if is_refusal(status.code, &status.message) => Admission::Refused(status.message),
        Ok(Err(_)) | Err(_) => Admission::Unknown,
    }
}

fn is_refusal(code: u16, message: &str) -> bool {
    // Policies refuse with 422. Without "denied", this code means that the pod differs from the one that the controller would create.
    let is_conclusive = never_fits_quota(message) || !INCONCLUSIVE.iter().any(|text| message.contains(text));
    (matches!(code, 400 | 403) || code == 422 && message.contains("denied")) && is_conclusive
}

/// Whether a quota would refuse the pod even without any other pod. Roadstead's own quota does not count: it is raised with the version,
/// and its status may lag behind.
fn never_fits_quota(message: &str) -> bool {
    let amounts = |label: &str| {
        let list = message.split_once(label).and_then(|(_, rest)| rest.split(", ").next()).unwrap_or_default();
        list.split(',').filter_map(|pair| pair.split_once('=')).filter_map(|(name, amount)| Some((name, nano(&amount.into())?)))
    };
    let is_too_large = amounts("requested: ").any(|(name, wanted)| amounts("limited: ").any(|(of, limit)| of == name && wanted > limit));
    (is_too_large || message.contains("must specify")) && !message.contains("quota: tenant,")
}

/// The pod that a workload's controller would create. It names its owner, because policies may refuse pods without one.
fn pod_of(workload: &Value) -> Value {
    let (mut pod, name) = (workload["spec"]["template"].clone(), workload["metadata"]["name"].as_str().unwrap_or_default());
    (pod["apiVersion"], pod["kind"]) = ("v1".into(), "Pod".into());
    pod["metadata"]["generateName"] = format!("{name}-").into();
    pod["metadata"]["ownerReferences"] =
        json!([{"apiVersion": workload["apiVersion"], "kind": workload["kind"], "name": name, "uid": ANY_UID, "controller": true}]);
    let claimed =
        |claim: &Value| json!({"name": claim["metadata"]["name"], "persistentVolumeClaim": {"claimName": claim["metadata"]["name"]}});
    let claims = workload["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten().map(claimed);
    pod["spec"]["volumes"] = pod["spec"]["volumes"].as_array().into_iter().flatten().cloned().chain(claims).collect();
    pod
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_refuses_a_pod_only_if_ending_the_old_pod_would_not_help() {
        let exceeded = |quota: &str, memory: &str| {
            let amounts = format!(
                "requested: pods=1,requests.memory={memory}, used: pods=1,requests.memory=64Mi, limited: pods=1,requests.memory=1Gi"
            );
            is_refusal(403, &format!("pods \"db-x\" is forbidden: exceeded quota: {quota}, {amounts}"))
        };
        assert_eq!([exceeded("team", "2Gi"), exceeded("team", "1024Mi"), exceeded("tenant", "2Gi")], [true, false, false]);
        assert!(is_refusal(403, "pods \"db-x\" is forbidden: failed quota: team: must specify limits.cpu for: db"));
    }
}
