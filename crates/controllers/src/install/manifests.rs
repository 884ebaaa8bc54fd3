//! The objects of an installation. deploy/helm/roadstead has the reasons for their fields, and a test compares both.

use serde_json::{Map, Value, json};

use super::record::Record;
use crate::bridge::definition;

/// The namespace of the installation, and the name of the replicas' objects.
pub const NAME: &str = "roadstead";
/// The name of the portal's objects.
pub const PORTAL: &str = "roadstead-portal";
/// The name of the relay's objects.
pub const RELAY: &str = "roadstead-relay";
/// The name of the Deployment that backs the service up.
pub const BACKUP: &str = "roadstead-backup";
/// The name of the bridge's objects.
pub const BRIDGE: &str = "roadstead-bridge";
/// The name of the installation's backup store.
pub const STORE: &str = "default";
/// The Secret with the credentials of that store.
pub const STORE_SECRET: &str = "roadstead-store";
/// The Secret with the certificates of the replicas and the portal's issuer.
pub const PKI_SECRET: &str = "roadstead-pki";
/// The Secret with the certificate that the portal shows to its callers.
pub const PORTAL_SECRET: &str = "roadstead-portal-tls";
/// The ConfigMap with the [`Record`], and its key.
pub const RECORD: (&str, &str) = ("roadstead-install", "record.json");
/// The number of replicas.
pub const REPLICAS: usize = 3;
/// The port for clients and agents.
pub const CLIENT_PORT: u16 = 7420;
/// The port of the relay.
pub const RELAY_PORT: u16 = 7440;
const DOMAIN: &str = "roadstead-replicas.roadstead.svc";
const USER: u32 = 65532;

/// The namespace, in which only pods of the strictest Pod Security level may run.
#[must_use]
pub fn namespace() -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAME, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
}

/// The ConfigMap that stores a record.
#[must_use]
pub fn stored(record: &Record) -> Value {
    object(("v1", "ConfigMap"), RECORD.0, NAME, json!({"data": {(RECORD.1): json!(record).to_string()}}))
}

/// A Secret with these files.
#[must_use]
pub fn secret(name: &str, files: impl IntoIterator<Item = (impl Into<String>, impl Into<Vec<u8>>)>) -> Value {
    let data: Map<_, _> = files.into_iter().map(|(key, content)| (key.into(), json!(k8s_openapi::ByteString(content.into())))).collect();
    object(("v1", "Secret"), name, NAME, json!({"data": data}))
}

/// The objects of the replicas. The StatefulSet is the last one.
#[must_use]
pub fn replicas(record: &Record) -> Vec<Value> {
    let (selector, settings) = (json!({"matchLabels": labels(NAME)}), &record.settings);
    let ports = [port("client", CLIENT_PORT), port("peer", 7421)];
    let headless = json!({"spec": {"clusterIP": "None", "publishNotReadyAddresses": true, "selector": labels(NAME), "ports": ports}});
    let ingress =
        json!([{"ports": [{"port": "client"}, {"port": "probes"}]}, {"ports": [{"port": "peer"}], "from": [{"podSelector": selector}]}]);
    let policy = json!({"spec": {"podSelector": selector, "policyTypes": ["Ingress"], "ingress": ingress}});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": {
        "accessModes": [if record.is_once_pod { "ReadWriteOncePod" } else { "ReadWriteOnce" }],
        "storageClassName": settings.storage_class,
        "resources": {"requests": {"storage": if settings.trial { "1Gi" } else { "20Gi" }}},
    }});
    let set = json!({"spec": {
        "replicas": REPLICAS,
        "serviceName": "roadstead-replicas",
        "podManagementPolicy": "Parallel",
        "updateStrategy": {"type": "RollingUpdate"},
        "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
        "selector": selector,
        "template": {"metadata": {"labels": labels(NAME), "annotations": {}}, "spec": replica_pod(record)},
        "volumeClaimTemplates": [claim],
    }});
    vec![
        object(("networking.k8s.io/v1", "NetworkPolicy"), NAME, NAME, policy),
        object(("policy/v1", "PodDisruptionBudget"), NAME, NAME, json!({"spec": {"maxUnavailable": 1, "selector": selector}})),
        object(("v1", "Service"), "roadstead-replicas", NAME, headless),
        service(NAME, port("client", CLIENT_PORT), Some(record)),
        object(("apps/v1", "StatefulSet"), NAME, NAME, set),
    ]
}

/// The objects of the portal and the relay.
#[must_use]
pub fn others(record: &Record) -> Vec<Value> {
    vec![
        service(PORTAL, port("portal", 7423), None),
        deployment(PORTAL, if record.settings.trial { 1 } else { 2 }, portal_pod(record)),
        service(RELAY, port("relay", RELAY_PORT), Some(record)),
        with(deployment(RELAY, 1, relay_pod(record)), json!({"spec": {"strategy": {"type": "Recreate"}}})),
    ]
}

/// The Deployment that backs the service up; none if the installation has no store.
#[must_use]
pub fn backup(record: &Record) -> Vec<Value> {
    record.settings.store.iter().map(|_| deployment(BACKUP, 1, backup_pod(record))).collect()
}

/// The objects of the bridge. They are needed only if the record names a namespace for it.
#[must_use]
pub fn bridge(record: &Record) -> Vec<Value> {
    const RBAC: &str = "rbac.authorization.k8s.io";
    let rule =
        |group: &str, resources: &str, verbs: &str| json!({"apiGroups": [group], "resources": words(resources), "verbs": words(verbs)});
    let rules = [
        rule(definition::GROUP, "tenants tenants/status", "list watch patch"),
        with(rule("apiextensions.k8s.io", "customresourcedefinitions", "get create patch"), json!({"resourceNames": [definition::NAME]})),
        rule("", "namespaces", "get"),
        rule("", "events", "create"),
    ];
    let of_cluster = |kind: &str, body| {
        with(json!({"apiVersion": format!("{RBAC}/v1"), "kind": kind, "metadata": {"name": BRIDGE, "labels": labels(BRIDGE)}}), body)
    };
    let subjects = [json!({"kind": "ServiceAccount", "name": BRIDGE, "namespace": NAME})];
    vec![
        object(("v1", "ServiceAccount"), BRIDGE, BRIDGE, json!({})),
        of_cluster("ClusterRole", json!({"rules": rules})),
        of_cluster(
            "ClusterRoleBinding",
            json!({"roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": BRIDGE}, "subjects": subjects}),
        ),
        with(deployment(BRIDGE, 1, bridge_pod(record)), json!({"spec": {"strategy": {"type": "Recreate"}}})),
    ]
}

fn deployment(name: &str, replicas: u8, pod: Value) -> Value {
    let template = json!({"metadata": {"labels": labels(name)}, "spec": pod});
    let spec = json!({"replicas": replicas, "selector": {"matchLabels": labels(name)}, "template": template});
    object(("apps/v1", "Deployment"), name, name, json!({"spec": spec}))
}

/// The labels of the objects of the replicas ([`NAME`]), or of another part.
fn labels(part: &str) -> Value {
    json!({"app.kubernetes.io/name": part, "app.kubernetes.io/instance": NAME})
}

/// Adds `more` to `value`, also within nested objects.
fn with(mut value: Value, more: Value) -> Value {
    let Value::Object(fields) = more else { return more };
    if fields.is_empty() && value.is_null() {
        return json!({});
    }
    for (key, field) in fields {
        value[&key] = with(value[&key].take(), field);
    }
    value
}

fn object((api_version, kind): (&str, &str), name: &str, part: &str, body: Value) -> Value {
    with(json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": NAME, "labels": labels(part)}}), body)
}

fn port(name: &str, number: u16) -> Value {
    json!({"name": name, "port": number, "targetPort": name})
}

/// With a record, the Service is a load balancer that has the record's annotations.
fn service(part: &str, port: Value, exposed: Option<&Record>) -> Value {
    let annotations = exposed.iter().flat_map(|record| &record.settings.service_annotations);
    let annotations: Map<_, _> = annotations.map(|(key, value)| (key.clone(), json!(value))).collect();
    let spec = json!({"type": if exposed.is_some() { "LoadBalancer" } else { "ClusterIP" }, "selector": labels(part), "ports": [port]});
    object(("v1", "Service"), part, part, json!({"metadata": {"annotations": annotations}, "spec": spec}))
}

fn pod(record: &Record, fields: Value) -> Value {
    let security =
        json!({"runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER, "fsGroup": USER, "seccompProfile": {"type": "RuntimeDefault"}});
    let mut pod = json!({"automountServiceAccountToken": false, "enableServiceLinks": false, "securityContext": security});
    if let Some(name) = &record.settings.pull_secret {
        pod["imagePullSecrets"] = json!([{"name": name}]);
    }
    with(pod, fields)
}

/// `resources` are the requests for CPU and memory, and the limit for memory.
fn container(record: &Record, [cpu, memory, limit]: [&str; 3], fields: Value) -> Value {
    let requests = if record.settings.trial { json!({"cpu": "50m", "memory": "64Mi"}) } else { json!({"cpu": cpu, "memory": memory}) };
    let security = json!({"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}});
    let resources = json!({"requests": requests, "limits": {"memory": limit}});
    with(json!({"image": record.settings.image(), "resources": resources, "securityContext": security}), fields)
}

fn spread(part: &str, over: &str) -> Value {
    json!([{"maxSkew": 1, "topologyKey": over, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {"matchLabels": labels(part)}}])
}

fn probe(path: &str, port: &str, period_s: u8, failures: u8) -> Value {
    json!({"httpGet": {"path": path, "port": port}, "periodSeconds": period_s, "failureThreshold": failures})
}

fn ports(ports: &[(&str, u16)]) -> Value {
    ports.iter().map(|(name, number)| json!({"name": name, "containerPort": number})).collect()
}

/// A flag with the address of each replica.
fn each_replica(flag: &str, port: u16) -> String {
    Vec::from_iter((0..REPLICAS).map(|number| format!("--{flag}={NAME}-{number}.{DOMAIN}:{port}"))).join(" ")
}

fn words(text: &str) -> Value {
    text.split_whitespace().collect()
}

fn pki_volume(sources: Value) -> Value {
    json!([{"name": "pki", "projected": {"defaultMode": 0o440, "sources": sources}}])
}

fn source(secret: &str, keys: &[&str]) -> Value {
    json!({"secret": {"name": secret, "items": keys.iter().map(|key| json!({"key": key, "path": key})).collect::<Value>()}})
}

fn replica_pod(record: &Record) -> Value {
    const FILES: &str = "--cert=/pki/replica.crt --key=/pki/replica.key --ca=/pki/ca.crt --crl=/pki/crl.pem";
    let mounts = json!({"volumeMounts": [{"name": "data", "mountPath": "/data"}, {"name": "pki", "mountPath": "/pki", "readOnly": true}]});
    let replica = |fields| container(record, ["1", "1Gi", "4Gi"], with(mounts.clone(), fields));
    let (via, founder) =
        (each_replica("via", 7421), if record.is_closed { String::new() } else { format!("--founder={NAME}-0.{DOMAIN}:7421") });
    let addresses = format!("--client-address=$(POD_NAME).{DOMAIN}:7420 --peer-address=$(POD_NAME).{DOMAIN}:7421");
    let prepare = replica(json!({
        "name": "prepare",
        "command": words("roadstead server prepare"),
        "args": words(&format!("--data=/data/replica {addresses} {via} {founder} {FILES}")),
        "env": [{"name": "POD_NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
    }));
    let listen = "--listen-client=[::]:7420 --listen-peer=[::]:7421 --listen-probes=[::]:7422";
    let run = replica(json!({
        "name": "replica",
        "command": words("roadstead server run"),
        "args": words(&format!("--data=/data/replica {listen} {FILES} --issuer-cert=/pki/issuer.crt --issuer-key=/pki/issuer.key")),
        "ports": ports(&[("client", CLIENT_PORT), ("peer", 7421), ("probes", 7422)]),
        "startupProbe": probe("/healthz", "probes", 2, 60),
        "livenessProbe": probe("/healthz", "probes", 10, 6),
        "readinessProbe": probe("/readyz", "probes", 2, 3),
    }));
    let mut fields = json!({
        "terminationGracePeriodSeconds": 45,
        "securityContext": {"fsGroupChangePolicy": "OnRootMismatch"},
        "topologySpreadConstraints": spread(NAME, "topology.kubernetes.io/zone"),
        "initContainers": [prepare],
        "containers": [run],
        "volumes": pki_volume(json!([{"secret": {"name": PKI_SECRET}}])),
    });
    if !record.settings.trial {
        let apart = json!([{"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": labels(NAME)}}]);
        fields["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] = apart;
    }
    pod(record, fields)
}

fn portal_pod(record: &Record) -> Value {
    let servers = each_replica("server", CLIENT_PORT);
    let files =
        "--ca=/pki/ca.crt --issuer-cert=/pki/portal.crt --issuer-key=/pki/portal.key --tls-cert=/pki/tls.crt --tls-key=/pki/tls.key";
    let logins = record.settings.logins_secret.as_deref().map(|secret| source(secret, &["logins.yaml"]));
    let logins_flag = if logins.is_some() { "--logins=/pki/logins.yaml" } else { "" };
    let portal = json!({
        "name": "portal",
        "command": words("roadstead portal"),
        "args": words(&format!("--listen=[::]:7423 --listen-metrics=[::]:7424 {servers} {files} {logins_flag}")),
        "ports": ports(&[("portal", 7423), ("metrics", 7424)]),
        "readinessProbe": with(probe("/readyz", "portal", 2, 3), json!({"httpGet": {"scheme": "HTTPS"}})),
        "volumeMounts": [{"name": "pki", "mountPath": "/pki", "readOnly": true}],
    });
    let sources = [source(PKI_SECRET, &["portal.crt", "portal.key", "ca.crt"]), source(PORTAL_SECRET, &["tls.crt", "tls.key"])];
    let fields = json!({
        "topologySpreadConstraints": spread(PORTAL, "kubernetes.io/hostname"),
        "containers": [container(record, ["200m", "256Mi", "2Gi"], portal)],
        "volumes": pki_volume(sources.into_iter().chain(logins).collect()),
    });
    pod(record, fields)
}

fn backup_pod(record: &Record) -> Value {
    let (servers, files) = (each_replica("server", CLIENT_PORT), "--ca=/pki/ca.crt --cert=/pki/backup.crt --key=/pki/backup.key");
    let backup = json!({
        "name": "backup",
        "command": words("roadstead admin backup"),
        "args": words(&format!("--store={STORE} --every=1h --credentials=/bucket --listen-metrics=[::]:7425 {servers} {files}")),
        "ports": ports(&[("metrics", 7425)]),
        "readinessProbe": probe("/readyz", "metrics", 2, 3),
        "volumeMounts": [{"name": "pki", "mountPath": "/pki", "readOnly": true}, {"name": "bucket", "mountPath": "/bucket", "readOnly": true}],
    });
    let pki = pki_volume(json!([source(PKI_SECRET, &["backup.crt", "backup.key", "ca.crt"])]))[0].take();
    let volumes = [pki, json!({"name": "bucket", "secret": {"secretName": STORE_SECRET, "defaultMode": 0o440}})];
    pod(record, json!({"containers": [container(record, ["50m", "128Mi", "2Gi"], backup)], "volumes": volumes}))
}

fn bridge_pod(record: &Record) -> Value {
    let (servers, files) = (each_replica("server", CLIENT_PORT), "--ca=/pki/ca.crt --cert=/pki/bridge.crt --key=/pki/bridge.key");
    let namespaces = String::from_iter(record.settings.bridge.iter().map(|owners| format!("--namespace={owners} ")));
    let bridge = json!({
        "name": "bridge",
        "command": words("roadstead bridge"),
        "args": words(&format!("{namespaces}{servers} {files}")),
        "volumeMounts": [{"name": "pki", "mountPath": "/pki", "readOnly": true}],
    });
    let fields = json!({
        "serviceAccountName": BRIDGE,
        "automountServiceAccountToken": true,
        "containers": [container(record, ["100m", "256Mi", "2Gi"], bridge)],
        "volumes": pki_volume(json!([source(PKI_SECRET, &["bridge.crt", "bridge.key", "ca.crt"])])),
    });
    pod(record, fields)
}

fn relay_pod(record: &Record) -> Value {
    let relay = json!({
        "name": "relay",
        "command": words("roadstead relay"),
        "args": ["--listen=[::]:7440"],
        "ports": ports(&[("relay", RELAY_PORT)]),
        "readinessProbe": {"tcpSocket": {"port": "relay"}, "periodSeconds": 2},
    });
    pod(record, json!({"containers": [container(record, ["200m", "128Mi", "2Gi"], relay)]}))
}
