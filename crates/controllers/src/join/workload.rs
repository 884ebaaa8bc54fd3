//! The agent's Deployment with two replicas, its namespace, the Secret with its certificate or token, and its network policies.

use k8s_openapi::ByteString;
use roadstead_agent::kube::copies::manifests::MOVER_NAMESPACE;
use roadstead_agent::probe::{DIALER, LABEL, LISTENER, NO_EGRESS_PORT, NO_INGRESS_PORT, OPEN_PORT};
use serde_json::{Value, json};

use super::names::{AGENT, CONTAINER, IDENTITY_SECRET, NAMESPACE, PKI_VOLUME, REASON_ANNOTATION, TOKEN_SECRET, labels};
use super::spec::{AgentSpec, Certificate, Token};

/// User id that the image runs as.
const USER: u32 = 65532;
/// Mount path of the certificate.
const PKI: &str = "/pki";
/// Mount path of the token.
const JOIN: &str = "/join";

fn selector() -> Value {
    json!({"matchLabels": {"app.kubernetes.io/name": AGENT}})
}

/// The agent's namespace.
#[must_use]
pub fn namespace() -> Value {
    enforcing_namespace(NAMESPACE, "restricted")
}

/// The namespace of the pods that copy tenants' volumes. These pods mount folders of their node, which only the level `privileged` allows.
#[must_use]
pub fn mover_namespace() -> Value {
    enforcing_namespace(MOVER_NAMESPACE, "privileged")
}

/// The namespace of the gate that sleepers share. The agent starts that gate when the first tenant needs it.
#[must_use]
pub fn gate_namespace() -> Value {
    enforcing_namespace(roadstead_class::GATE_NAMESPACE, "restricted")
}

fn enforcing_namespace(name: &str, pod_security: &str) -> Value {
    let mut labels = labels();
    labels["pod-security.kubernetes.io/enforce"] = json!(pod_security);
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
}

/// The agent's service account.
#[must_use]
pub fn account() -> Value {
    object("v1", "ServiceAccount", AGENT, json!({}))
}

fn object(api_version: &str, kind: &str, name: &str, rest: Value) -> Value {
    let mut object = json!({
        "apiVersion": api_version,
        "kind": kind,
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": labels()},
    });
    if let (Value::Object(object), Value::Object(rest)) = (&mut object, rest) {
        object.extend(rest);
    }
    object
}

/// Secret, network policies, disruption budget and Deployment.
#[must_use]
pub fn manifests(agent: &AgentSpec) -> Vec<Value> {
    let mut all = Vec::new();
    let bytes = |text: &str| ByteString(text.as_bytes().to_vec());
    match &agent.certificate {
        Certificate::SelfRenewed(Some(Token { token, authorities })) => {
            let data = json!({"token": bytes(token), "ca.crt": bytes(authorities)});
            all.push(object("v1", "Secret", TOKEN_SECRET, json!({"type": "Opaque", "data": data})));
        }
        Certificate::Pem { certificate, key, authorities } => {
            let data = json!({"tls.crt": bytes(certificate), "tls.key": bytes(key), "ca.crt": bytes(authorities)});
            all.push(object("v1", "Secret", AGENT, json!({"type": "kubernetes.io/tls", "data": data})));
        }
        Certificate::SelfRenewed(None) | Certificate::Secret(_) => {}
    }
    let mut closed =
        object("networking.k8s.io/v1", "NetworkPolicy", AGENT, json!({"spec": {"podSelector": selector(), "policyTypes": ["Ingress"]}}));
    closed["metadata"]["annotations"] = json!({ REASON_ANNOTATION: "nothing needs to connect to the agent" });
    all.push(closed);
    all.extend(probe_policies());
    let budget = json!({"spec": {"maxUnavailable": 1, "selector": selector()}});
    all.push(object("policy/v1", "PodDisruptionBudget", AGENT, budget));
    all.push(deployment(agent));
    all
}

/// Network policies between the two probe pods. One port is allowed by both policies, one only by the egress policy, and one only by the
/// ingress policy.
pub(crate) fn probe_policies() -> [Value; 2] {
    let part = |part: &str| json!({"podSelector": {"matchLabels": {LABEL: part}}});
    let ports = |ports: [u16; 2]| json!(ports.map(|port| json!({"port": port, "protocol": "TCP"})));
    let incoming = json!({"from": [part("dialer")], "ports": ports([OPEN_PORT, NO_EGRESS_PORT])});
    let outgoing = json!({"to": [part("listener")], "ports": ports([OPEN_PORT, NO_INGRESS_PORT])});
    let policy = |name: &str, of: &str, rest: Value| {
        let mut spec = part(of);
        if let (Value::Object(spec), Value::Object(rest)) = (&mut spec, rest) {
            spec.extend(rest);
        }
        let mut policy = object("networking.k8s.io/v1", "NetworkPolicy", name, json!({"spec": spec}));
        policy["metadata"]["annotations"] =
            json!({ REASON_ANNOTATION: "the agent tests with it whether this cluster enforces network policies" });
        policy
    };
    [
        policy(LISTENER, "listener", json!({"policyTypes": ["Ingress"], "ingress": [incoming]})),
        policy(DIALER, "dialer", json!({"policyTypes": ["Egress"], "egress": [outgoing]})),
    ]
}

/// Mount and volume with the token or certificate.
fn mounts(certificate: &Certificate) -> (Value, Value) {
    let (name, path, secret) = match certificate {
        // Optional, because the Secret can be deleted after the token was used.
        Certificate::SelfRenewed(_) => ("join", JOIN, json!({"secretName": TOKEN_SECRET, "defaultMode": 0o440, "optional": true})),
        Certificate::Secret(name) => (PKI_VOLUME, PKI, json!({"secretName": name, "defaultMode": 0o440})),
        Certificate::Pem { .. } => (PKI_VOLUME, PKI, json!({"secretName": AGENT, "defaultMode": 0o440})),
    };
    (json!({"name": name, "mountPath": path, "readOnly": true}), json!({"name": name, "secret": secret}))
}

fn deployment(agent: &AgentSpec) -> Value {
    let (mounted, volume) = mounts(&agent.certificate);
    let mut args = vec![format!("--cluster={}", agent.cluster)];
    args.extend(agent.servers.iter().map(|server| format!("--server={server}")));
    args.extend(match &agent.certificate {
        Certificate::SelfRenewed(_) => {
            [format!("--identity-secret={IDENTITY_SECRET}"), format!("--token-file={JOIN}/token"), format!("--ca={JOIN}/ca.crt")]
        }
        Certificate::Secret(_) | Certificate::Pem { .. } => {
            [format!("--cert={PKI}/tls.crt"), format!("--key={PKI}/tls.key"), format!("--ca={PKI}/ca.crt")]
        }
    });
    args.push(format!("--probe-image={}", agent.image));
    args.extend(agent.site.flags());
    args.extend(agent.capacity.flags());
    args.extend(agent.behaviour.flags());
    args.extend(agent.moves.flags());
    let container = json!({
        "name": CONTAINER,
        "image": agent.image,
        "command": ["roadstead", "agent"],
        "args": args,
        // An agent that watches 100,000 pods needs half of the memory limit.
        "resources": {"requests": {"cpu": "200m", "memory": "256Mi"}, "limits": {"memory": "1Gi"}},
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
        },
        "volumeMounts": [mounted],
    });
    // The replicas prefer different nodes, but do not require them. In a cluster with one node, both replicas run on this node, and the
    // second replica takes over if the first replica crashes.
    let apart = json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [
        {"weight": 100, "podAffinityTerm": {"topologyKey": "kubernetes.io/hostname", "labelSelector": selector()}},
    ]}});
    let mut pod = json!({
        "serviceAccountName": AGENT,
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": USER,
            "runAsGroup": USER,
            "fsGroup": USER,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "affinity": apart,
        "containers": [container],
        "volumes": [volume],
    });
    if let Some(name) = &agent.site.pull_secret {
        pod["imagePullSecrets"] = json!([{"name": name}]);
    }
    object(
        "apps/v1",
        "Deployment",
        AGENT,
        json!({"spec": {
            "replicas": 2,
            "selector": selector(),
            "template": {"metadata": {"labels": labels()}, "spec": pod},
        }}),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::join::spec::tests::{example, with_token};

    #[test]
    fn the_agents_flags_have_cluster_replicas_and_certificate() {
        let deployment = deployment(&example());
        let pod = &deployment["spec"]["template"]["spec"];
        let args = ["--cluster=eu-1", "--server=r1.example.com:7420", "--cert=/pki/tls.crt", "--key=/pki/tls.key", "--ca=/pki/ca.crt"];
        let image = format!("--probe-image={}", example().image);
        assert_eq!(pod["containers"][0]["args"], json!([args.as_slice(), &[&*image]].concat()));
        assert_eq!(pod["volumes"][0]["secret"]["secretName"], "given");
    }

    #[test]
    fn an_agent_with_a_token_has_flags_for_token_and_identity() {
        let manifests = manifests(&with_token());
        assert_eq!(
            (&manifests[0]["metadata"]["name"], &manifests[0]["data"]),
            (&json!(TOKEN_SECRET), &json!({"token": "dA==", "ca.crt": "YQ=="}))
        );
        let pod = &manifests.last().expect("manifests")["spec"]["template"]["spec"];
        let args = pod["containers"][0]["args"].to_string();
        for wanted in ["--identity-secret=roadstead-agent-identity", "--token-file=/join/token", "--ca=/join/ca.crt"] {
            assert!(args.contains(wanted), "{args}");
        }
        assert_eq!(pod["volumes"][0]["secret"]["optional"], true);
    }

    #[test]
    fn a_secret_holds_the_given_certificate() {
        let pem = |text: &str| text.to_owned();
        let certificate = Certificate::Pem { certificate: pem("c"), key: pem("k"), authorities: pem("a") };
        let manifests = manifests(&AgentSpec { certificate, ..example() });
        assert_eq!(manifests[0]["data"], json!({"tls.crt": "Yw==", "tls.key": "aw==", "ca.crt": "YQ=="}));
    }
}
