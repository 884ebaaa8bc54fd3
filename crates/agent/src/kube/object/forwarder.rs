//! Recognises the pods that may run in the namespace of a stopped tenant: gates, forwarders, solvers of certificates, and pods that only pull
//! images. A pod that mounts a claim always keeps the tenant from counting as stopped.

use k8s_openapi::api::core::v1::{Container, Pod, PodSpec};
use roadstead_class::{FORWARDER, GATE, ObjectId, SHARED_GATE_POLICY, SOLVER_LABEL};
use serde::Deserialize;
use serde_json::Value;

use super::pods::owner;

/// The name of each Deployment, and the verb that its pod runs.
const PROXIES: [(&str, &str); 2] = [(GATE, "gate"), (FORWARDER, "forward")];

/// The command of a pod that only pulls images. No image has such a program, so its containers never start.
pub(crate) const PULL_ONLY: &str = "/roadstead-pulls-this-image-only";

pub(crate) fn gate_deployment() -> ObjectId {
    ObjectId { api_version: "apps/v1".to_owned(), kind: "Deployment".to_owned(), name: GATE.to_owned() }
}

pub(crate) fn shared_gate_policy() -> ObjectId {
    ObjectId { api_version: "networking.k8s.io/v1".to_owned(), kind: "NetworkPolicy".to_owned(), name: SHARED_GATE_POLICY.to_owned() }
}

/// Whether a pod is one of these.
pub(crate) fn is_pod(pod: &Pod) -> bool {
    let (Some(spec), owner) = (&pod.spec, owner(pod)) else { return false };
    let solves = owner.starts_with("Challenge/") && pod.metadata.labels.iter().any(|labels| labels.contains_key(SOLVER_LABEL));
    let pulls = owner.is_empty() && spec.containers.iter().any(|it| it.command.as_ref().is_some_and(|command| *command == [PULL_ONLY]));
    (solves || pulls) && !has_data(spec)
        || PROXIES.into_iter().any(|(name, verb)| only_forwards(spec, verb) && owner.strip_prefix("Deployment/") == Some(name))
}

/// Whether an object is the Deployment of a gate or a forwarder.
pub(super) fn is_deployment(kind: &str, live: &Value) -> bool {
    let spec = || PodSpec::deserialize(&live["spec"]["template"]["spec"]);
    let is_proxy = |(name, verb): (&str, &str)| live["metadata"]["name"] == name && spec().is_ok_and(|spec| only_forwards(&spec, verb));
    kind == "Deployment" && PROXIES.into_iter().any(is_proxy)
}

/// Whether a pod only forwards requests. Additional containers are allowed, because service meshes add containers to every pod.
fn only_forwards(spec: &PodSpec, verb: &str) -> bool {
    let forwards = |container: &Container| container.command.as_ref().is_some_and(|command| *command == ["roadstead", verb]);
    spec.containers.iter().any(forwards) && !has_data(spec)
}

fn has_data(spec: &PodSpec) -> bool {
    spec.volumes.iter().flatten().any(|volume| volume.persistent_volume_claim.is_some() || volume.host_path.is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_workload_with_a_claim_or_another_program_is_no_forwarder() {
        let is_forwarder = |name: &str, verb: &str, volumes: Value| {
            let spec = json!({"containers": [{"name": "a", "command": ["roadstead", verb]}], "volumes": volumes});
            let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("{name}-7"), "uid": "1", "controller": true});
            let pod = json!({"metadata": {"labels": {"pod-template-hash": "7"}, "ownerReferences": [owner]}, "spec": spec});
            let deployment = json!({"metadata": {"name": name}, "spec": {"template": {"spec": spec}}});
            (is_pod(&serde_json::from_value(pod).unwrap()), is_deployment("Deployment", &deployment))
        };
        assert_eq!(is_forwarder(FORWARDER, "forward", json!([{"name": "a", "secret": {}}])), (true, true));
        assert_eq!(
            is_forwarder(FORWARDER, "forward", json!([{"name": "a", "persistentVolumeClaim": {"claimName": "data"}}])),
            (false, false)
        );
        assert_eq!(is_forwarder(FORWARDER, "server", json!([])), (false, false));
        assert_eq!(is_forwarder(GATE, "gate", json!([])), (true, true));
        assert_eq!(is_forwarder("web", "forward", json!([])), (false, false));
    }
}
