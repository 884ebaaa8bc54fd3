//! Documents of classes, and their conversion to and from the API's messages.
//!
//! Fields that the placement service uses (requests, volumes, retention) are typed. The other fields (manifests, secrets, network,
//! readiness, quiescing) form the template, which agents receive unchanged. [`roadstead_class`] parses and checks the template.

use std::collections::BTreeMap;
use std::path::Path;

use roadstead_api::v1;
use roadstead_class::{Class, Finding, MAX_REPLICA_VOLUMES, replica_volume};
use roadstead_core::model::{
    Bytes as CoreBytes, ClassVersion, Millicores, Millis, Name, PodSize, Requests as CoreRequests, Resources, Revision, VolumeSpec,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::backup::BackupPolicy;
use crate::findings::Findings;
use crate::is_default;
use crate::quantity::{Bytes, Label, Span, duration_from_wire, duration_to_wire};
use crate::resources::Requests;
use crate::sleep::Spares;

/// Maximum number of manifest files in a class.
pub const MAX_MANIFESTS: usize = 256;

/// One immutable version of a class.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClassSpec {
    /// Version, as in 3.2.0.
    pub version: String,
    /// JSON Schema of the tenants' values. Without it, tenants have no values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<Map<String, Value>>,
    /// Resources that one tenant requests, including additional pods during updates, but without its volumes.
    pub requests: Requests,
    /// Volumes of every tenant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<Volume>,
    /// Claims that Kubernetes operators create for the custom resources of the class. `requests` must include them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_volumes: Option<Value>,
    /// How long volumes are kept after a tenant was deleted.
    #[serde(default)]
    pub retain: Span,
    /// How the tenants are backed up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupPolicy>,
    /// Secrets that are copied, generated, composed of texts, given by callers, or created in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets: Option<Value>,
    /// Generated values that a tenant's owner may read, as in `{password: {secret: admin, key: password}}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outputs: Option<Value>,
    /// Whether clients may read the logs of their tenants.
    #[serde(default, skip_serializing_if = "is_default")]
    pub client_logs: bool,
    /// Exposed services, and allowed traffic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Value>,
    /// Pod Security level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_security: Option<PodSecurity>,
    /// The manifests were found running. Checks of their pods only warn, and they may contain network policies, quotas and limits.
    #[serde(default, skip_serializing_if = "is_default")]
    pub adopted: bool,
    /// Kubernetes manifests: file patterns relative to the document, which `apply` replaces by the content of the files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub manifests: Vec<Manifest>,
    /// Fields that other controllers manage, as in `Deployment/web:spec.replicas`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cede: Vec<String>,
    /// What earlier versions had and this one gives up on purpose, as in `Volume/cache` or `Secret/db.password`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drops: Vec<String>,
    /// Conditions for a tenant to be ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<Value>,
    /// Steps that stop a tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quiesce: Option<Value>,
    /// When idle tenants sleep, and which requests do not wake them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sleep: Option<Value>,
    /// How many tenants are started in advance, so that a new tenant runs at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spares: Option<Spares>,
    /// Steps that give a spare its name, owner, hostnames and values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub personalise: Option<Value>,
    /// Processes that run for a tenant in a local cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local: Option<Value>,
}

/// Pod Security levels of Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PodSecurity {
    /// No restrictions.
    Privileged,
    /// Prevents known privilege escalations.
    Baseline,
    /// Follows current hardening practices.
    Restricted,
}

/// A volume of every tenant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Volume {
    /// Name, unique within the class.
    pub name: Label,
    /// Size. A tenant may set a larger size.
    pub size: Bytes,
    /// Kind of storage. Each cluster maps the kind to a StorageClass.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub storage: String,
    /// Whether the volume may grow without being replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub grow: bool,
    /// How many nodes or pods can use the volume at the same time. The storage must support the mode.
    #[serde(default, skip_serializing_if = "is_default")]
    pub access_mode: AccessMode,
    /// Whether pods see a folder or a block device.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volume_mode: VolumeMode,
    /// Create a volume of this size for each replica of a StatefulSet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_replica: Option<PerReplica>,
}

/// The replicas that have a volume each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PerReplica {
    /// The StatefulSet, as in `StatefulSet/db`.
    pub of: String,
    /// Number of replicas.
    pub count: u32,
    /// The name under which pods mount the volume, and with which its claims begin; the volume's name if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mounted_as: Option<String>,
}

impl PerReplica {
    /// The name of each replica's volume. `name` is the name of the volume in the document.
    fn volumes(&self, name: &str) -> impl Iterator<Item = String> {
        let stateful_set = self.of.strip_prefix("StatefulSet/").unwrap_or(&self.of);
        // A count above the maximum is refused when the template is parsed.
        (0..self.count.min(MAX_REPLICA_VOLUMES))
            .map(move |number| replica_volume(self.mounted_as.as_deref().unwrap_or(name), stateful_set, number))
    }
}

impl Volume {
    /// The names of the volumes that a tenant gets for this entry.
    fn names(&self) -> Vec<String> {
        self.per_replica.as_ref().map_or_else(|| vec![self.name.0.clone()], |replicas| replicas.volumes(&self.name.0).collect())
    }
}

/// Access modes of Kubernetes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AccessMode {
    /// One node.
    #[default]
    ReadWriteOnce,
    /// Any number of nodes.
    ReadWriteMany,
    /// One pod.
    ReadWriteOncePod,
}

/// Volume modes of Kubernetes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum VolumeMode {
    /// A folder with files.
    #[default]
    Filesystem,
    /// A block device.
    Block,
}

/// A pattern of manifest files, or the content of one file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Manifest {
    /// A path relative to the document; `*` in the file name matches any text.
    Pattern(String),
    /// The content of a file.
    File(ManifestFile),
}

/// A manifest file with its content.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ManifestFile {
    /// Path as written in the document.
    pub file: String,
    /// Content.
    pub content: String,
}

/// Fields of a volume that the placement service does not read.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct VolumeSettings {
    #[serde(skip_serializing_if = "is_default")]
    access_mode: AccessMode,
    #[serde(skip_serializing_if = "is_default")]
    volume_mode: VolumeMode,
    #[serde(skip_serializing_if = "Option::is_none")]
    per_replica: Option<PerReplica>,
}

/// The fields of a class that the placement service does not read. They are stored as JSON.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Template {
    /// By name of the volume. Volumes with default settings have no entry.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    volumes: BTreeMap<String, VolumeSettings>,
    #[serde(skip_serializing_if = "Option::is_none")]
    operator_volumes: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    secrets: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outputs: Option<Value>,
    #[serde(skip_serializing_if = "is_default")]
    client_logs: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    network: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pod_security: Option<PodSecurity>,
    #[serde(skip_serializing_if = "is_default")]
    adopted: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    manifests: Vec<Manifest>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    cede: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    drops: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ready: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quiesce: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sleep: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    personalise: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    local: Option<Value>,
}

impl ClassSpec {
    /// Checks rules that involve several fields, and the objects that the class would create for a tenant. Returns the problems that apply only to
    /// new versions of a class. Existing versions are exempt, because they may be older than these rules.
    pub fn check(&self, name: &str, findings: &mut Findings) -> Vec<Finding> {
        if self.version.is_empty() || self.version.len() > roadstead_core::model::MAX_VERSION_LEN {
            findings.add("spec.version", format!("must have from 1 to {} characters", roadstead_core::model::MAX_VERSION_LEN));
        } else if let Some(bad) = self.version.chars().find(|c| !(c.is_ascii_alphanumeric() || ".-+_".contains(*c))) {
            findings.add("spec.version", format!("{bad:?} is not allowed: use letters, digits and any of . - + _"));
        }
        let requests = &self.requests;
        if requests.largest_pod.cpu > requests.cpu {
            findings.add("spec.requests.largestPod.cpu", "must not be more than spec.requests.cpu, the sum over all pods");
        }
        if requests.largest_pod.memory > requests.memory {
            findings.add("spec.requests.largestPod.memory", "must not be more than spec.requests.memory, the sum over all pods");
        }
        self.backup.iter().for_each(|policy| policy.check(findings));
        self.spares.iter().for_each(|spares| spares.check(findings));
        let mut seen = BTreeMap::new();
        for (index, volume) in self.volumes.iter().enumerate() {
            if let Some(first) = seen.insert(&volume.name, index) {
                findings.add(format!("spec.volumes[{index}].name"), format!("`{}` is also the name of volume {first}", volume.name));
            }
            // The name of a replica's volume includes the name of the StatefulSet, so it may be too long.
            if let Some(error) = volume.names().iter().find_map(|name| Name::new(name).err()) {
                findings.add(format!("spec.volumes[{index}].perReplica.of"), format!("the names of the replicas' volumes: {error}"));
            }
        }
        // Check the objects only if the fields are valid. Otherwise one mistake could be reported twice.
        let is_valid = findings.is_empty();
        match self.parsed(name) {
            Ok(Some(class)) if is_valid => roadstead_class::check(&class),
            Ok(_) => Vec::new(),
            Err(found) => {
                found.into_iter().for_each(|Finding { field, problem }| findings.add(field, problem));
                Vec::new()
            }
        }
    }

    /// Parses this class; `None` if its name or a volume's name is not valid.
    ///
    /// # Errors
    /// All problems of the template.
    pub fn parsed(&self, name: &str) -> Result<Option<Class>, Vec<Finding>> {
        self.to_version(name).map(|version| Class::parse(&version)).transpose()
    }

    /// This class as the placement service stores it; `None` if its name or a volume's name is not valid.
    fn to_version(&self, name: &str) -> Option<ClassVersion> {
        let volumes = self.volumes.iter().flat_map(|volume| volume.names().into_iter().map(move |name| (name, volume)));
        let volume = |(name, volume): (String, &Volume)| {
            let name = Name::new(&name).ok()?;
            Some(VolumeSpec { name, size: CoreBytes(volume.size.0), storage: volume.storage.clone(), grow: volume.grow })
        };
        let requests = &self.requests;
        Some(ClassVersion {
            name: Name::new(name).ok()?,
            version: self.version.clone(),
            requests: CoreRequests {
                total: Resources {
                    cpu: Millicores(requests.cpu.0),
                    memory: CoreBytes(requests.memory.0),
                    pods: requests.pods,
                    storage: CoreBytes(requests.storage.0),
                    attachments: requests.attachments,
                },
                largest_pod: PodSize { cpu: Millicores(requests.largest_pod.cpu.0), memory: CoreBytes(requests.largest_pod.memory.0) },
            },
            volumes: volumes.map(volume).collect::<Option<_>>()?,
            retain: Millis(self.retain.0),
            values_schema: self.values_schema().unwrap_or_default(),
            backup: None,
            spares: self.spares.and_then(Spares::to_wire).as_ref().and_then(roadstead_wire::spares::spares_unchecked),
            template: template_of(self),
            created: Revision::default(),
        })
    }

    /// The JSON Schema of the tenants' values as text. `None` if the class has no schema.
    #[must_use]
    pub fn values_schema(&self) -> Option<String> {
        self.values.as_ref().map(|schema| Value::Object(schema.clone()).to_string())
    }

    /// Replaces file patterns by the content of the files; `folder` is the document's folder.
    pub fn inline(&mut self, folder: &Path, findings: &mut Findings) {
        let mut files = Vec::new();
        for (index, manifest) in std::mem::take(&mut self.manifests).into_iter().enumerate() {
            match manifest {
                Manifest::File(_) => files.push(manifest),
                Manifest::Pattern(pattern) => match crate::glob::read(folder, &pattern) {
                    Ok(found) => files.extend(found.into_iter().map(|(file, content)| Manifest::File(ManifestFile { file, content }))),
                    Err(message) => findings.add(format!("spec.manifests[{index}]"), message),
                },
            }
        }
        if files.len() > MAX_MANIFESTS {
            findings.add("spec.manifests", format!("matches {} files; at most {MAX_MANIFESTS} are allowed", files.len()));
        }
        self.manifests = files;
    }

    /// Converts this class to the API's message.
    #[must_use]
    pub fn to_wire(&self, name: &str) -> v1::Class {
        let volumes = self.volumes.iter().flat_map(|volume| {
            volume.names().into_iter().map(|name| v1::VolumeSpec {
                name,
                size_bytes: volume.size.0,
                storage: volume.storage.clone(),
                grow: volume.grow,
            })
        });
        v1::Class {
            name: name.to_owned(),
            version: self.version.clone(),
            requests: Some((&self.requests).into()),
            volumes: volumes.collect(),
            retain: Some(duration_to_wire(self.retain)),
            values_schema_json: self.values_schema().unwrap_or_default(),
            template_json: template_of(self),
            revision: None,
            tenants: 0,
            backup: self.backup.as_ref().map(Into::into),
            spares: self.spares.and_then(Spares::to_wire),
            stocks: Vec::new(),
            digest: String::new(),
        }
    }
}

fn template_of(spec: &ClassSpec) -> String {
    let settings = |volume: &Volume| VolumeSettings {
        access_mode: volume.access_mode,
        volume_mode: volume.volume_mode,
        per_replica: volume.per_replica.clone(),
    };
    let volumes = spec.volumes.iter().map(|volume| (volume.name.0.clone(), settings(volume)));
    let template = Template {
        volumes: volumes.filter(|(_, settings)| !is_default(settings)).collect(),
        operator_volumes: spec.operator_volumes.clone(),
        secrets: spec.secrets.clone(),
        outputs: spec.outputs.clone(),
        client_logs: spec.client_logs,
        network: spec.network.clone(),
        pod_security: spec.pod_security,
        adopted: spec.adopted,
        manifests: spec.manifests.clone(),
        cede: spec.cede.clone(),
        drops: spec.drops.clone(),
        ready: spec.ready.clone(),
        quiesce: spec.quiesce.clone(),
        sleep: spec.sleep.clone(),
        personalise: spec.personalise.clone(),
        local: spec.local.clone(),
    };
    serde_json::to_string(&template).expect("the template has text keys and finite numbers")
}

impl From<&v1::Class> for ClassSpec {
    fn from(wire: &v1::Class) -> Self {
        let template: Template = serde_json::from_str(&wire.template_json).unwrap_or_default();
        // In a document, the volumes of all replicas share one entry.
        let entry = |volume: &v1::VolumeSpec| {
            let belongs = |(name, settings): &(&String, &VolumeSettings)| {
                settings.per_replica.as_ref().is_some_and(|replicas| replicas.volumes(name).any(|other| other == volume.name))
            };
            template.volumes.iter().find(belongs).map_or_else(|| volume.name.clone(), |(name, _)| name.clone())
        };
        let mut volumes: Vec<Volume> = Vec::new();
        for volume in &wire.volumes {
            let name = entry(volume);
            if volumes.last().is_some_and(|last| last.name.0 == name) {
                continue;
            }
            let VolumeSettings { access_mode, volume_mode, per_replica } = template.volumes.get(&name).cloned().unwrap_or_default();
            volumes.push(Volume {
                name: Label(name),
                size: Bytes(volume.size_bytes),
                storage: volume.storage.clone(),
                grow: volume.grow,
                access_mode,
                volume_mode,
                per_replica,
            });
        }
        Self {
            version: wire.version.clone(),
            values: serde_json::from_str(&wire.values_schema_json).ok(),
            requests: wire.requests.as_ref().map(Into::into).unwrap_or_default(),
            volumes,
            retain: wire.retain.as_ref().map(duration_from_wire).unwrap_or_default(),
            operator_volumes: template.operator_volumes,
            secrets: template.secrets,
            outputs: template.outputs,
            client_logs: template.client_logs,
            network: template.network,
            pod_security: template.pod_security,
            adopted: template.adopted,
            manifests: template.manifests,
            cede: template.cede,
            drops: template.drops,
            backup: wire.backup.as_ref().map(Into::into),
            ready: template.ready,
            quiesce: template.quiesce,
            sleep: template.sleep,
            spares: wire.spares.as_ref().map(Into::into),
            personalise: template.personalise,
            local: template.local,
        }
    }
}
