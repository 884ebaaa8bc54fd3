//! Admission policies for the namespaces of stopped tenants. They hold for every client, and also while no agent runs. The agent labels these
//! namespaces, so the API server evaluates nothing for running tenants.

use roadstead_agent::kube::{MOVES_LABEL, OUTSIDE_ANNOTATION, STOPPED_LABEL};
use roadstead_class::{FORWARDER_LABEL, GATE_LABEL, SOLVER_LABEL, TENANT_LABEL};
use serde_json::{Value, json};

use super::admission::binding;
use super::names::{AGENT, NAMESPACE, REASON_ANNOTATION, labels};

/// The label of a pod that a person starts in a stopped tenant, for example to repair a volume.
pub const BY_HAND_LABEL: &str = "roadstead.dev/by-hand";

/// The policies and their bindings.
#[must_use]
pub fn manifests() -> Vec<Value> {
    [pods(), deletion()].concat()
}

/// Admits holders, the pods of people, and proxies and solvers of certificates, which mount no data.
fn pods() -> [Value; 2] {
    let has_one_of =
        |labels: &[&str]| format!("has(object.metadata.labels) && {}.exists(name, name in object.metadata.labels)", json!(labels));
    let expression = format!(
        "({} && !has(object.metadata.ownerReferences)) || \
         ({} && (!has(object.spec.volumes) || !object.spec.volumes.exists(v, has(v.persistentVolumeClaim) || has(v.hostPath))))",
        has_one_of(&[MOVES_LABEL, BY_HAND_LABEL]),
        has_one_of(&[GATE_LABEL, FORWARDER_LABEL, SOLVER_LABEL]),
    );
    let message = format!(
        "This copy of the tenant is stopped: its namespace has the label {STOPPED_LABEL}. To work on its volumes, create a pod with the label \
         {BY_HAND_LABEL}."
    );
    policy(
        "roadstead-stopped-pods",
        "keeps scalers and operators from starting a stopped tenant",
        ("CREATE", "pods"),
        &expression,
        &message,
    )
}

/// Operators delete the orphans of a failover by hand, so the agent's own check does not protect them.
fn deletion() -> [Value; 2] {
    let expression = format!("!has(oldObject.metadata.annotations) || !('{OUTSIDE_ANNOTATION}' in oldObject.metadata.annotations)");
    let message = format!(
        "The namespace's annotation {OUTSIDE_ANNOTATION} names a custom resource whose finalizer might delete something that the tenant still \
         uses, such as a cloud's database. Make the controllers of all such resources keep what they stand for, then remove the annotation."
    );
    let why = "keeps the deletion of a stopped copy from deleting something outside of the cluster";
    policy("roadstead-stopped-deletion", why, ("DELETE", "namespaces"), &expression, &message)
}

fn policy(name: &str, why: &str, (operation, resource): (&str, &str), expression: &str, message: &str) -> [Value; 2] {
    let is_stopped = [TENANT_LABEL, STOPPED_LABEL].map(|key| json!({"key": key, "operator": "Exists"}));
    let policy = json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicy",
        "metadata": {"name": name, "labels": labels(), "annotations": {REASON_ANNOTATION: why}},
        "spec": {
            "failurePolicy": "Fail",
            "matchConstraints": {
                "resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": [resource], "operations": [operation]}],
                "namespaceSelector": {"matchExpressions": is_stopped},
            },
            // The agent tries the tenant's pods in dry runs before it starts the tenant, and makes its own check before a deletion.
            "matchConditions": [{
                "name": "not-the-agent",
                "expression": format!("request.userInfo.username != 'system:serviceaccount:{NAMESPACE}:{AGENT}'"),
            }],
            "validations": [{"expression": expression, "message": message, "reason": "Forbidden"}],
        },
    });
    [policy, binding(name)]
}
