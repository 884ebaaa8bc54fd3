//! The record of what the agent has created for a tenant: a ConfigMap in the tenant's namespace, written before the objects themselves.
//! Only recorded objects are ever pruned. If a recorded volume or secret is missing, it counts as lost.
//!
//! The UIDs of volumes and the hashes of secrets are recorded after the volumes and secrets were created, and before any workload starts.
//! If a volume or secret disappears before it is recorded, no workload has used it, so the agent creates it again. Until the UIDs and
//! hashes are recorded, an annotation of the namespace replaces the ConfigMap. The annotation is written together with the namespace, which
//! saves one request for each new tenant.

use std::collections::{BTreeMap, BTreeSet};

use kube::api::ObjectMeta;
use roadstead_class::{Manifest, ObjectId, Rendered, TENANT_LABEL};
use roadstead_core::model::TenantId;
use roadstead_core::reconcile::Part;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::object::managed_fields::MANAGER;
use crate::personalised::Personalised;

/// Name of the ConfigMap.
pub(crate) const NAME: &str = roadstead_class::RECORD_CONFIG_MAP;
/// The only key of the ConfigMap.
const KEY: &str = "record";
/// The annotation of a namespace that contains the first record of the tenant.
pub(crate) const PLAN: &str = "roadstead.dev/record";
/// The longest record that becomes an annotation. A longer record is written to the ConfigMap at once. Kubernetes allows 256 KiB for all
/// annotations together.
const MAX_PLAN_BYTES: usize = 128 << 10;
/// How many earlier class versions a record keeps. Undos go back a few versions at most.
const MAX_EARLIER: usize = 32;

/// Everything that the agent has created for one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Record {
    /// The tenant's id. Together with `namespace_uid` it shows whether the record belongs to this namespace or was copied from another
    /// namespace.
    pub(crate) tenant: String,
    pub(crate) namespace_uid: String,
    /// Whether the record was created before the tenant had volumes. If a record is lost, the agent creates a new record, which does not
    /// contain earlier objects.
    pub(crate) whole: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) adopted: bool,
    /// All objects except secrets and volumes.
    pub(crate) objects: BTreeSet<RecordedObject>,
    /// The tenant's volumes, by name.
    pub(crate) volumes: BTreeMap<String, RecordedVolume>,
    /// The tenant's secrets, by name.
    pub(crate) secrets: BTreeMap<String, RecordedSecret>,
    /// The secrets that count as generated, although no agent has generated their values for this tenant's owner. They give no outputs.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) foreign_secrets: BTreeSet<String>,
    /// Parts that have matched their rendering, each with a hash of that rendering. Only used with `--on-drift report`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) in_step: BTreeMap<PartName, String>,
    /// Commands of the class that were run to stop the tenant, in the order in which they were started. Cleared when the tenant runs again.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) stopping: Vec<StopCommand>,
    /// Vanished pods by UID. While the record contains such pods, the tenant does not count as stopped.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) vanished: BTreeMap<String, VanishedPod>,
    /// Jobs that have completed in another cluster, or before an undo. They are created with zero completions, so that they complete without a pod. Each entry
    /// is a [`job_key`], or a name that stands for every template.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) skipped_jobs: BTreeSet<String>,
    /// The class version that the record was last written for, as in `shop@2.0.0`. Empty for a tenant that has never had a Job.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) class: String,
    /// The class versions that the tenant has left, in the order in which it last left them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier: Vec<EarlierVersion>,
    /// The fields that were ceded when the workloads were last applied, as [`ceded_fields`]. Earlier agents have not recorded them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ceded: Option<BTreeSet<String>>,
    /// The custom resources whose operators have created claims, as in `Cluster/db`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) operated: BTreeSet<String>,
    /// Whether the tenant was installed, here or in an earlier cluster, before it got the version in `class`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) upgraded: bool,
    /// Whether the tenant was installed in an earlier cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ran_elsewhere: bool,
    /// The names of the Jobs that install the tenant. Until they have completed, its next version is no upgrade.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) install_hooks: Vec<String>,
    /// The names of the hooks that have completed. They do not run again if their Jobs are deleted.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) completed_hooks: BTreeSet<String>,
    /// The commands of `personalise` that have succeeded, here or in an earlier cluster.
    #[serde(skip_serializing_if = "Personalised::is_empty")]
    pub(crate) personalised: Personalised,
    /// The command of `personalise` that was started last, until an agent has seen its end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) personalising: Option<StartedCommand>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StartedCommand {
    /// See [`roadstead_class::Exec::key`].
    pub(crate) key: String,
    pub(crate) pod_uid: String,
}

/// A class version that a tenant has left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EarlierVersion {
    pub(crate) class: String,
    /// The names of the Jobs that had completed.
    pub(crate) jobs: BTreeSet<String>,
}

/// A pod that was removed from the API while its node was not ready. Its containers may still run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VanishedPod {
    /// Name of the pod.
    pub(crate) pod: String,
    pub(crate) node: String,
}

/// A command of the class that was started in a pod to stop the tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StopCommand {
    /// Kind and name of the workload, as in `StatefulSet/db`.
    pub(crate) workload: String,
    pub(crate) pod: String,
    /// UID of the pod. It distinguishes the pod from a later pod with the same name, which has not run the command.
    pub(crate) uid: String,
    pub(crate) run: Vec<String>,
    /// The command that undoes the effect of `run`. It comes from the class version that also contained `run`.
    pub(crate) undo: Vec<String>,
    /// Whether the command has succeeded.
    pub(crate) done: bool,
}

/// An object that was created for a tenant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RecordedObject {
    pub(crate) part: PartName,
    pub(crate) api_version: String,
    pub(crate) kind: String,
    pub(crate) name: String,
}

/// A volume of a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedVolume {
    /// Name of the volume's claim.
    pub(crate) claim: String,
    /// UID of the volume's claim; `None` until the claim was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) uid: Option<String>,
}

/// A secret of a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedSecret {
    /// Whether the agent has generated the secret's data. Generated data exists nowhere else.
    pub(crate) generated: bool,
    /// Hash of the secret's data; `None` until the secret was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hash: Option<String>,
}

/// The written form of a [`Part`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum PartName {
    Bounds,
    Secrets,
    Workloads,
    Routes,
}

impl From<Part> for PartName {
    fn from(part: Part) -> Self {
        match part {
            Part::Bounds => Self::Bounds,
            Part::Secrets => Self::Secrets,
            Part::Workloads => Self::Workloads,
            Part::Routes => Self::Routes,
        }
    }
}

impl RecordedObject {
    fn new(part: Part, id: &ObjectId) -> Self {
        Self { part: part.into(), api_version: id.api_version.clone(), kind: id.kind.clone(), name: id.name.clone() }
    }

    /// Whether `self` and `id` identify the same object. The API versions may differ.
    pub(crate) fn is(&self, id: &ObjectId) -> bool {
        self.kind == id.kind && self.name == id.name && api_group(&self.api_version) == api_group(&id.api_version)
    }

    pub(crate) fn is_rendered(&self, rendered: &Rendered) -> bool {
        rendered.parts.values().flatten().any(|manifest| self.is(&manifest.id))
    }

    pub(crate) fn id(&self) -> ObjectId {
        ObjectId { api_version: self.api_version.clone(), kind: self.kind.clone(), name: self.name.clone() }
    }
}

/// A Job's name with a hash of its template, so that a later Job with the same name is not mistaken for it.
pub(crate) fn job_key(job: &Manifest) -> String {
    format!("{}/{}", job.id.name, &blake3::hash(job.body["spec"]["template"].to_string().as_bytes()).to_hex()[..16])
}

/// The ceded fields of a rendering, as in `Deployment/web:spec.replicas`.
pub(crate) fn ceded_fields(rendered: &Rendered) -> BTreeSet<String> {
    rendered.ceded.iter().map(ToString::to_string).collect()
}

/// The rendered Jobs that need not run again after they have completed. A Job whose role allows writes may create objects, which do not move.
pub(crate) fn skippable_jobs(rendered: &Rendered) -> Vec<&Manifest> {
    let all: Vec<&Manifest> = rendered.manifests().collect();
    all.iter().copied().filter(|manifest| manifest.id.kind == "Job" && !has_rights(&manifest.body, &all)).collect()
}

fn has_rights(job: &Value, all: &[&Manifest]) -> bool {
    let account = &job["spec"]["template"]["spec"]["serviceAccountName"];
    let bindings = all.iter().filter(|manifest| manifest.id.kind == "RoleBinding");
    let own = bindings.filter(|binding| items(&binding.body["subjects"]).any(|subject| subject["name"] == *account));
    let roles = own.flat_map(|binding| all.iter().filter(|role| role.id.kind == "Role" && binding.body["roleRef"]["name"] == role.id.name));
    let writes = |rule: &Value| {
        items(&rule["verbs"]).any(|verb| verb != "get" && verb != "list" && verb != "watch")
            && items(&rule["resources"]).any(|kind| kind != "leases")
    };
    roles.flat_map(|role| items(&role.body["rules"])).any(writes)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Whether a rendering contains a secret of this name.
pub(crate) fn renders_secret(rendered: &Rendered, name: &str) -> bool {
    rendered.secrets.iter().any(|plan| plan.manifest.id.name == *name)
}

/// An object of the core group, version `v1`.
pub(crate) fn core_object(kind: &str, name: &str) -> ObjectId {
    ObjectId { api_version: "v1".to_owned(), kind: kind.to_owned(), name: name.to_owned() }
}

/// Returns `apps` for `apps/v1`, and an empty text for the core group.
pub(crate) fn api_group(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

impl Record {
    /// Reads the record from its ConfigMap; `None` if the record is not readable. In that case, the agent does not know what was created.
    pub(crate) fn of(live: &Value) -> Option<Self> {
        serde_json::from_str(live["data"][KEY].as_str()?).ok()
    }

    /// Reads the first record from the annotation of a namespace. Returns `None` if the agent has not created the namespace. For example, a
    /// restore may have created the namespace with a copy of the annotation. The first record does not contain later objects, so it is
    /// never `whole`.
    pub(crate) fn planned(namespace: &ObjectMeta) -> Option<Self> {
        namespace.managed_fields.as_ref()?.iter().find(|entry| entry.manager.as_deref() == Some(MANAGER))?;
        let text = namespace.annotations.as_ref()?.get(PLAN)?;
        let plan: Self = serde_json::from_str(text).ok()?;
        Some(Self { namespace_uid: namespace.uid.clone()?, whole: false, ..plan })
    }

    /// Returns the annotation for a namespace that the agent is about to create; `None` if the annotation would be too long.
    pub(crate) fn plan(tenant: TenantId, rendered: &Rendered) -> Option<String> {
        let text = serde_json::to_string(&Self::default().with(tenant, "", rendered)).ok()?;
        (text.len() <= MAX_PLAN_BYTES).then_some(text)
    }

    /// Returns a copy of the record to which all rendered objects are added.
    pub(crate) fn with(&self, tenant: TenantId, namespace_uid: &str, rendered: &Rendered) -> Self {
        let mut record = self.clone();
        (record.tenant, record.adopted) = (tenant.to_string(), rendered.is_adopted);
        namespace_uid.clone_into(&mut record.namespace_uid);
        for (part, manifests) in &rendered.parts {
            record.objects.extend(manifests.iter().map(|manifest| RecordedObject::new(*part, &manifest.id)));
        }
        for (name, claim) in &rendered.volumes {
            let volume = record.volumes.entry(name.to_string()).or_default();
            if volume.claim.is_empty() {
                volume.claim.clone_from(&claim.id.name);
            }
        }
        for plan in &rendered.secrets {
            let generated = matches!(plan.source, roadstead_class::SecretSource::Generate { .. });
            // A copied or given secret keeps its values when a later version generates it.
            if generated && self.is_foreign(&plan.manifest.id.name) {
                record.foreign_secrets.insert(plan.manifest.id.name.clone());
            }
            record.secrets.entry(plan.manifest.id.name.clone()).or_default().generated |= generated;
        }
        record.ceded.get_or_insert_with(|| ceded_fields(rendered));
        record
    }

    /// Whether a secret that the class generates is one of [`Self::foreign_secrets`], or will be with the next update of the record.
    pub(crate) fn is_foreign(&self, secret: &str) -> bool {
        self.foreign_secrets.contains(secret) || self.secrets.get(secret).is_some_and(|recorded| !recorded.generated)
    }

    /// Whether the hooks for upgrades apply, and not those for a new tenant.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.upgraded || self.adopted
    }

    /// Whether the record must be told of a class version with [`Self::change_version`].
    pub(crate) fn lacks_version(&self, class: &str, rendered: &Rendered) -> bool {
        self.class != class && (!self.class.is_empty() || rendered.manifests().any(|manifest| manifest.id.kind == "Job"))
    }

    /// Records a change of the class version. `completed` names the Jobs that have completed with the version before. If the tenant returns to
    /// an earlier version, returns the Jobs that had completed then.
    pub(crate) fn change_version(&mut self, class: String, mut completed: BTreeSet<String>) -> BTreeSet<String> {
        let left = std::mem::replace(&mut self.class, class);
        // A tenant that has arrived stopped has not created the Jobs that it skips.
        completed.extend(self.skipped_jobs.iter().filter_map(|key| key.split('/').next()).map(str::to_owned));
        completed.extend(self.completed_hooks.clone());
        completed.extend(self.earlier.extract_if(.., |earlier| earlier.class == left).flat_map(|earlier| earlier.jobs));
        self.earlier.extend((!left.is_empty()).then_some(EarlierVersion { class: left, jobs: completed }));
        self.earlier.drain(..self.earlier.len().saturating_sub(MAX_EARLIER));
        self.earlier.iter().find(|earlier| earlier.class == self.class).map(|earlier| earlier.jobs.clone()).unwrap_or_default()
    }

    /// Whether a Job has completed in another cluster, or before an undo.
    pub(crate) fn skips(&self, job: &Manifest) -> bool {
        !self.skipped_jobs.is_empty() && (self.skipped_jobs.contains(&job.id.name) || self.skipped_jobs.contains(&job_key(job)))
    }

    /// Lets a Job run again if a later version has it. Ignores other kinds. Returns whether the record has changed.
    pub(crate) fn forget_job(&mut self, id: &ObjectId) -> bool {
        self.keep_skipping(|name| id.kind != "Job" || name != id.name)
    }

    /// Lets all Jobs run again whose names `is_kept` rejects. Returns whether the record has changed.
    pub(crate) fn keep_skipping(&mut self, is_kept: impl Fn(&str) -> bool) -> bool {
        let before = self.skipped_jobs.len();
        self.skipped_jobs.retain(|key| key.split('/').next().is_some_and(&is_kept));
        self.skipped_jobs.len() < before
    }

    /// Whether the record contains everything that was created. This is also true if the record contains a volume's UID, because the
    /// secrets that protect the volume were recorded before the UID.
    pub(crate) fn is_complete(&self) -> bool {
        self.whole || self.volumes.values().any(|volume| volume.uid.is_some())
    }

    /// Objects of a part that were created and are no longer rendered. The result never contains generated secrets, because their data
    /// exists nowhere else.
    pub(crate) fn stale<'a>(&'a self, part: Part, rendered: &'a Rendered) -> impl Iterator<Item = ObjectId> {
        let objects = self.objects.iter().filter(move |object| object.part == PartName::from(part) && !object.is_rendered(rendered));
        // After a restore, the service may no longer know that an adopted Secret was given.
        let is_kept = move |name: &str| renders_secret(rendered, name) || rendered.is_adopted && rendered.moving_secrets.contains(name);
        let is_stale = move |name: &str, secret: &RecordedSecret| part == Part::Secrets && !secret.generated && !is_kept(name);
        let secrets = self.secrets.iter().filter(move |(name, secret)| is_stale(name, secret));
        objects.map(RecordedObject::id).chain(secrets.map(|(name, _)| core_object("Secret", name)))
    }

    /// Returns the ConfigMap to apply.
    pub(crate) fn body(&self, namespace: &str) -> Value {
        let text = serde_json::to_string(self).unwrap_or_default();
        let labels = json!({ TENANT_LABEL: self.tenant });
        json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": { "name": NAME, "namespace": namespace, "labels": labels },
            "data": { KEY: text },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_with_another_template_is_not_skipped() {
        let id = ObjectId { api_version: "batch/v1".to_owned(), kind: "Job".to_owned(), name: "migrate".to_owned() };
        let job = |image: &str| Manifest { id: id.clone(), body: json!({"spec": {"template": {"image": image}}}) };
        let mut record = Record { skipped_jobs: BTreeSet::from([job_key(&job("1"))]), ..Record::default() };
        assert!(record.skips(&job("1")) && !record.skips(&job("2")));
        assert!(record.forget_job(&id) && !record.skips(&job("1")));
    }

    #[test]
    fn a_version_keeps_its_completed_jobs_over_any_number_of_returns() {
        let mut record = Record::default();
        let mut change = |to: &str, completed: &[&str]| {
            Vec::from_iter(record.change_version(to.to_owned(), completed.iter().map(|&name| name.to_owned()).collect()))
        };
        assert!(change("1", &[]).is_empty() && change("2", &["init"]).is_empty());
        assert_eq!(change("1", &["create-table"]), ["init"]);
        assert_eq!(change("2", &[]), ["create-table"]);
        assert_eq!(change("1", &[]), ["init"], "a stopped tenant has no completed Jobs to show");
    }

    #[test]
    fn a_skipped_job_counts_as_completed_with_the_version_that_is_left() {
        let mut record = Record { class: "1".to_owned(), skipped_jobs: ["seed/hash".to_owned()].into(), ..Record::default() };
        record.change_version("2".to_owned(), BTreeSet::new());
        record.keep_skipping(|_| false);
        assert_eq!(record.change_version("1".to_owned(), BTreeSet::new()), ["seed".to_owned()].into());
    }

    #[test]
    fn only_a_job_whose_role_allows_writes_may_create_objects() {
        let object = |kind: &str, body| {
            let id = ObjectId { api_version: "rbac.authorization.k8s.io/v1".to_owned(), kind: kind.to_owned(), name: "keys".to_owned() };
            Manifest { id, body }
        };
        let binding = object("RoleBinding", json!({"roleRef": {"name": "keys"}, "subjects": [{"kind": "ServiceAccount", "name": "keys"}]}));
        let creates = |account: &str, verb: &str, resource: &str| {
            let role = object("Role", json!({"rules": [{"verbs": [verb], "resources": [resource]}]}));
            has_rights(&json!({"spec": {"template": {"spec": {"serviceAccountName": account}}}}), &[&binding, &role])
        };
        assert!(creates("keys", "create", "secrets"));
        assert!(!creates("tenant", "create", "secrets") && !creates("keys", "list", "pods") && !creates("keys", "update", "leases"));
    }

    #[test]
    fn a_record_keeps_its_stored_form() {
        let stored = json!({
            "tenant": "0000000000000007", "namespaceUid": "u", "whole": true,
            "objects": [{"part": "workloads", "apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}],
            "volumes": {"data": {"claim": "data", "uid": "v"}, "new": {"claim": "new"}},
            "secrets": {"db": {"generated": true, "hash": "h"}, "smtp": {"generated": false}},
            "inStep": {"bounds": "h", "routes": "h", "secrets": "h", "workloads": "h"},
            "stopping": [{"workload": "Deployment/web", "pod": "web-0", "uid": "p", "run": ["a"], "undo": ["b"], "done": true}],
            "vanished": {"q": {"pod": "web-1", "node": "far"}},
            "skippedJobs": ["seed"],
            "class": "shop@2", "earlier": [{"class": "shop@1", "jobs": ["init"]}],
        });
        let record: Record = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!((record.objects.len(), record.stopping.len(), record.vanished.len()), (1, 1, 1));
        assert_eq!(serde_json::to_value(&record).unwrap(), stored);
        let empty = json!({"tenant": "", "namespaceUid": "", "whole": false, "objects": [], "volumes": {}, "secrets": {}});
        assert_eq!(serde_json::to_value(Record::default()).unwrap(), empty);
    }
}
