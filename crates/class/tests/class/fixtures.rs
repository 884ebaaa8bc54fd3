//! Classes, tenants and clusters for tests.

use roadstead_class::{Class, Finding, Site, TrafficEntry};
use roadstead_core::model::intent::{CopyIntent, TenantIntent};
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::{
    Bytes, ClassVersion, Incarnation, Millicores, Millis, Name, Owner, PodSize, Requests, Resources, Revision, ShardId, TenantId,
    VolumeSpec,
};
use serde_json::{Value, json};

/// The documents in examples/.
const EXAMPLES: &str = include_str!("../../../../examples/classes.yaml");

/// Creates a class version from the `spec` of a document, in the same way as `apply`. `files` contains the name and content of each
/// manifest file.
pub(crate) fn version(name: &str, spec: &Value, files: Vec<(String, String)>) -> ClassVersion {
    let requests = &spec["requests"];
    let volumes: Vec<VolumeSpec> = spec["volumes"].as_array().into_iter().flatten().flat_map(volumes).collect();
    let largest = &requests["largestPod"];
    let files: Vec<Value> = files.into_iter().map(|(file, content)| json!({"file": file, "content": content})).collect();
    let mut template = json!({"manifests": files});
    for volume in spec["volumes"].as_array().into_iter().flatten() {
        for setting in ["accessMode", "volumeMode", "perReplica"].into_iter().filter(|setting| volume.get(setting).is_some()) {
            template["volumes"][volume["name"].as_str().unwrap()][setting] = volume[setting].clone();
        }
    }
    for field in [
        "operatorVolumes",
        "secrets",
        "outputs",
        "network",
        "podSecurity",
        "cede",
        "drops",
        "ready",
        "quiesce",
        "local",
        "sleep",
        "personalise",
    ] {
        if let Some(value) = spec.get(field) {
            template[field] = value.clone();
        }
    }
    ClassVersion {
        name: name.parse().unwrap(),
        version: spec["version"].as_str().unwrap_or("1.0.0").to_owned(),
        requests: Requests {
            total: Resources {
                cpu: Millicores(cpu(&requests["cpu"])),
                memory: Bytes(bytes(&requests["memory"])),
                pods: requests["pods"].as_u64().unwrap_or(0),
                storage: Bytes(bytes(&requests["storage"])),
                attachments: requests["attachments"].as_u64().unwrap_or(0),
            },
            largest_pod: PodSize { cpu: Millicores(cpu(&largest["cpu"])), memory: Bytes(bytes(&largest["memory"])) },
        },
        volumes,
        retain: Millis(0),
        values_schema: spec.get("values").map_or_else(String::new, ToString::to_string),
        backup: None,
        spares: None,
        template: template.to_string(),
        created: Revision::default(),
    }
}

/// The volumes for an entry: one for each replica if the entry has `perReplica`.
fn volumes(spec: &Value) -> Vec<VolumeSpec> {
    let name = spec["name"].as_str().unwrap();
    let names = match spec["perReplica"]["of"].as_str().and_then(|of| of.strip_prefix("StatefulSet/")) {
        Some(of) => (0..spec["perReplica"]["count"].as_u64().unwrap()).map(|number| format!("{name}-{of}-{number}")).collect(),
        None => vec![name.to_owned()],
    };
    let volume = |name: String| VolumeSpec {
        name: name.parse().unwrap(),
        size: Bytes(bytes(&spec["size"])),
        storage: spec["storage"].as_str().unwrap_or("").to_owned(),
        grow: spec["grow"].as_bool().unwrap_or(false),
    };
    names.into_iter().map(volume).collect()
}

fn cpu(value: &Value) -> u64 {
    match value.as_str() {
        Some(text) => text.strip_suffix('m').unwrap().parse().unwrap(),
        None => value.as_u64().unwrap_or(0) * 1000,
    }
}

fn bytes(value: &Value) -> u64 {
    let Some(text) = value.as_str() else { return value.as_u64().unwrap_or(0) };
    let (number, unit) = text.split_at(text.len() - 2);
    let shift = ["Ki", "Mi", "Gi", "Ti"].iter().position(|known| *known == unit).unwrap() + 1;
    number.parse::<u64>().unwrap() << (10 * shift)
}

/// The classes in examples/.
pub(crate) fn examples() -> Vec<ClassVersion> {
    examples_in(EXAMPLES)
}

/// The classes in these documents, with their manifests from `examples/`.
pub(crate) fn examples_in(documents: &str) -> Vec<ClassVersion> {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
    let documents: Vec<Value> = serde_saphyr::from_multiple(documents).unwrap();
    let files = |pattern: &Value| {
        let (inner, _) = pattern.as_str().unwrap().split_once('/').unwrap();
        let mut files: Vec<String> =
            std::fs::read_dir(folder.join(inner)).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        files.sort();
        let read = |file: String| (format!("{inner}/{file}"), std::fs::read_to_string(folder.join(inner).join(&file)).unwrap());
        files.into_iter().map(read).collect::<Vec<_>>()
    };
    let class = |document: Value| {
        let spec = &document["spec"];
        let manifests = spec["manifests"].as_array().into_iter().flatten().flat_map(files).collect();
        version(document["metadata"]["name"].as_str().unwrap(), spec, manifests)
    };
    documents.into_iter().map(class).collect()
}

/// Parses a class with this `spec` and one manifest file, or no file if `manifests` is empty.
pub(crate) fn class_of(spec: Value, manifests: &str) -> Result<Class, Vec<Finding>> {
    let files = if manifests.is_empty() { Vec::new() } else { vec![("shop.yaml".to_owned(), manifests.to_owned())] };
    Class::parse(&version("shop", &spec, files))
}

/// A tenant of a class with these values.
pub(crate) fn tenant(class: &Class, values: &Value) -> TenantIntent {
    TenantIntent {
        id: TenantId::new(Incarnation(0), 7),
        epoch: Revision { incarnation: Incarnation(1), index: 42 },
        shard: ShardId(3),
        owner: Owner::new("acme-gmbh").unwrap(),
        values: values.to_string(),
        hostnames: vec!["shop.acme.example".to_owned()],
        ..class.unplaced_tenant(Name::new("acme").unwrap(), |_| None)
    }
}

/// The settings of a cluster that supports every feature of a class.
pub(crate) fn site() -> Site {
    Site {
        cluster: "eu-1".to_owned(),
        region: "eu-central".to_owned(),
        storage: [("fast", "nvme"), ("bulk", "hdd")].map(|(kind, class)| (kind.to_owned(), class.to_owned())).into(),
        entry: TrafficEntry::Ingress { class: "edge".to_owned(), from_namespace: "ingress".to_owned() },
        ..Site::default()
    }
}

/// The YAML of a workload named `web`. Its container requests 100m of CPU and 128Mi of memory. `fields` contains additional fields of the
/// workload's `spec`.
pub(crate) fn workload(kind: &str, fields: &str) -> String {
    let group = if kind.ends_with("Job") { "batch/v1" } else { "apps/v1" };
    format!(
        "apiVersion: {group}
kind: {kind}
metadata: {{name: web}}
spec:
  {fields}
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      securityContext: {{runAsNonRoot: true, seccompProfile: {{type: RuntimeDefault}}}}
      containers:
      - name: web
        image: registry.example/web:1
        securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL]}}}}
        resources: {{requests: {{cpu: 100m, memory: 128Mi}}}}
"
    )
}

/// The part of a tenant's intent in the source of its migration.
pub(crate) fn leaving(tenant: &TenantIntent, stage: Stage, forward_to: Option<Vec<String>>) -> CopyIntent {
    CopyIntent {
        migration: tenant.epoch,
        side: Side::Source,
        stage,
        peer: None,
        peer_address: String::new(),
        max_rate: None,
        leave: Vec::new(),
        forward_to,
        quiet_time: None,
        is_purged: false,
        reattach: None,
    }
}
