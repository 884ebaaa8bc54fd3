//! The state of the cluster as the watches last reported it, by namespace.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Mutex;

use kube::api::{ApiResource, DynamicObject};
use roadstead_class::{EPOCH_LABEL, ObjectId, TENANT_LABEL};
use roadstead_core::model::{Epoch, TenantId, VolumeUid};
use roadstead_core::reconcile::{ClassMark, TenantSeen};

use super::lookup::LookupResults;
use super::unapplied::Unapplied;
use crate::kube::copies::room::{ROOM_ANNOTATION, Room};
use crate::kube::disks::marks::MarkedDisk;
use crate::kube::kind::Kind;
use crate::kube::object::labels::{
    CHANGED_BY, CLASS_MARK, HANDED_OVER, HOLDER_ANNOTATION, RECEIVING, STOPPED_LABEL, parse_epoch, parse_tenant,
};
use crate::kube::object::managed_fields::{FieldNames, STOP_MANAGER};
use crate::kube::object::pods::SlimPod;
use crate::kube::object::secrets::SlimSecret;
use crate::kube::object::{Extra, LiveObject};
use crate::kube::record::{Record, VanishedPod, api_group};

/// An index into [`ClusterState::kinds`]. Zero is Namespace.
pub(crate) type KindId = usize;

#[derive(Clone, Debug)]
pub(crate) struct NamespaceObject {
    pub(crate) live: LiveObject,
    /// The tenant in the namespace's label.
    pub(crate) tenant: Option<TenantId>,
    /// The value of the tenant's label, even if the value is not a valid tenant id.
    pub(crate) label: Option<Box<str>>,
    /// The epoch in the namespace's label; the oldest epoch if the label is missing.
    pub(crate) epoch: Epoch,
    /// Why the deletion of the namespace does not finish: the messages of the namespace's conditions.
    pub(crate) stuck: Option<Box<str>>,
    /// The record that the namespace was created with (see [`Record::planned`]).
    pub(crate) planned: Option<Box<Record>>,
    /// Whether the tenant's volumes receive data from another cluster.
    pub(crate) receiving: bool,
    /// The epoch in which the tenant was handed over to another cluster.
    pub(crate) handed_over: Option<Epoch>,
    /// The last change of the tenant's class version that an agent has acted on.
    pub(crate) class_mark: Option<ClassMark>,
    /// The UIDs of the pods that keep the tenant's volumes mounted while they are copied, separated by commas.
    pub(crate) holders: Option<Box<str>>,
    /// What a running copy needs beyond the tenant's quota.
    pub(crate) room: Option<Room>,
    /// When the namespace was locked, in Unix seconds by the cluster's clock; `None` if it is not locked.
    pub(crate) locked_at: Option<i64>,
    /// The value of [`CHANGED_BY`].
    pub(crate) changed_by: Option<Box<str>>,
}

impl NamespaceObject {
    pub(super) fn of(kind: &Kind, object: DynamicObject, names: &FieldNames) -> Self {
        let label = |name: &str| object.metadata.labels.iter().flatten().find(|(known, _)| *known == name).map(|(_, value)| value.clone());
        let annotation = |name: &str| object.metadata.annotations.as_ref().and_then(|all| all.get(name)).cloned();
        let text = label(TENANT_LABEL);
        let conditions = object.data["status"]["conditions"].as_array().map_or(&[][..], Vec::as_slice);
        let holds = conditions.iter().filter(|condition| condition["status"] == "True");
        let messages: Vec<&str> = holds.filter_map(|condition| condition["message"].as_str()).collect();
        let locks = object.metadata.managed_fields.iter().flatten().filter(|entry| entry.manager.as_deref() == Some(STOP_MANAGER));
        // Without a time, no pod counts as started after the lock.
        let locked_at = locks.filter_map(|entry| Some(entry.time.as_ref()?.0.as_second())).max().unwrap_or(i64::MAX);
        Self {
            locked_at: label(STOPPED_LABEL).map(|_| locked_at),
            changed_by: annotation(CHANGED_BY).map(Box::from),
            tenant: text.as_deref().and_then(parse_tenant),
            epoch: label(EPOCH_LABEL).as_deref().and_then(parse_epoch).unwrap_or_default(),
            label: text.map(Box::from),
            planned: Record::planned(&object.metadata).map(Box::new),
            receiving: annotation(RECEIVING).is_some(),
            handed_over: annotation(HANDED_OVER).as_deref().and_then(parse_epoch),
            class_mark: annotation(CLASS_MARK).as_deref().and_then(ClassMark::parse),
            holders: annotation(HOLDER_ANNOTATION).map(Box::from),
            room: annotation(ROOM_ANNOTATION).map(|text| serde_json::from_str(&text).unwrap_or_default()),
            stuck: (!messages.is_empty()).then(|| messages.join("; ").into()),
            live: LiveObject::of(kind, object, names),
        }
    }
}

/// A namespace and its contents.
#[derive(Debug, Default)]
pub(crate) struct NamespaceState {
    /// `None` while the watch has not reported the namespace, or after it was deleted.
    pub(crate) object: Option<NamespaceObject>,
    pub(crate) objects: BTreeMap<KindId, BTreeMap<Box<str>, LiveObject>>,
    pub(crate) pods: BTreeMap<Box<str>, SlimPod>,
    /// Pods that have vanished since this process started, by UID. The record contains pods that vanished earlier.
    pub(crate) vanished: BTreeMap<String, VanishedPod>,
    /// Names of pods that were deleted by force and whose grace period has not passed, by UID.
    pub(crate) forced: BTreeMap<Box<str>, String>,
    /// Whether the API server has confirmed that the namespace has no pods. Becomes false again as soon as the namespace gets a pod or an
    /// object that may start pods.
    pub(crate) has_no_pods: bool,
    /// The record in the namespace's ConfigMap.
    pub(crate) record: Option<Record>,
    /// The record that was last deleted. Operators delete it to accept a changed secret, which must not make Jobs run again.
    pub(crate) deleted_record: Option<Box<Record>>,
    /// Whether this process has created the namespace, and has not written the ConfigMap with the record yet. In that case, the agent knows
    /// all objects in the namespace without the record.
    pub(crate) is_new: bool,
    /// The scheduled time and the cause of each CronJob's last failed run, by name. Kubernetes may delete the run's pods at once.
    pub(crate) failed_runs: BTreeMap<Box<str>, (i64, String)>,
    /// The workloads whose pods with volumes were killed after their grace period, since the tenant last ran during a copy.
    pub(crate) killed: BTreeSet<Box<str>>,
    /// The workloads that this process has scaled down since it last unlocked the namespace.
    pub(crate) scaled_down: BTreeSet<Box<str>>,
    /// The UIDs of resources that this process has not pruned, because they own an object with an unknown finalizer.
    pub(crate) owners_of_outside: BTreeSet<Box<str>>,
    /// Errors of pod creation from each workload's events. The key names the workload, such as `StatefulSet/db`.
    pub(crate) pod_errors: BTreeMap<Box<str>, Box<str>>,
    /// For each object, the version that the last apply returned, and a hash of what was applied. If this version already differs
    /// from the rendering, something in the cluster changes the object at each apply.
    pub(crate) applied: BTreeMap<String, (u64, blake3::Hash)>,
    /// Identifies the desired objects that the tenant has matched. Cleared when the desired objects change.
    pub(crate) matched: Mutex<Option<DesiredKey>>,
    pub(crate) unapplied: Unapplied,
    /// When the workloads last got pods that must mount their volumes before any holder does.
    pub(crate) first_mount: Option<std::time::Instant>,
    /// Whether the tenant's pods are not created until its holders have ended.
    pub(crate) awaits_holders: bool,
    /// Counts the changes of this namespace.
    pub(crate) changes: u64,
    /// The last comparison with the tenant's intent, and its inputs.
    pub(crate) cached: Mutex<Option<(CacheKey, TenantSeen)>>,
}

impl NamespaceState {
    /// Returns the record from the ConfigMap. If there is no ConfigMap, returns the record in the namespace's annotation.
    pub(crate) fn recorded(&self) -> Option<&Record> {
        self.record.as_ref().or_else(|| self.object.as_ref()?.planned.as_deref())
    }

    /// Whether the namespace has the label [`STOPPED_LABEL`].
    pub(crate) fn is_locked(&self) -> bool {
        self.object.as_ref().is_some_and(|object| object.locked_at.is_some())
    }

    /// Whether the agent has recorded this pod UID as a holder. A holder only keeps the tenant's volumes mounted while they are copied.
    pub(crate) fn is_holder(&self, uid: &str) -> bool {
        self.object
            .as_ref()
            .and_then(|object| object.holders.as_deref())
            .is_some_and(|holders| holders.split(',').any(|holder| holder == uid))
    }

    /// The pods that keep the tenant's volumes mounted.
    pub(crate) fn holders(&self) -> impl Iterator<Item = &SlimPod> {
        self.pods.values().filter(|pod| self.is_holder(&pod.uid))
    }

    /// Name of the PersistentVolume to which a claim is bound.
    pub(crate) fn bound_volume(&self, claim: &str) -> Option<&str> {
        self.objects.values().find_map(|objects| match &objects.get(claim)?.extra {
            Extra::Claim { volume, .. } => Some(&**volume).filter(|volume| !volume.is_empty()),
            Extra::Nothing | Extra::Secret(_) => None,
        })
    }
}

/// Inputs of a comparison: the rendering's digest, whether the tenant should run, its known volumes, the namespace's `changes`, and the
/// cluster's `shared_changes`.
pub(crate) type CacheKey = (String, (bool, bool), Box<[Option<VolumeUid>]>, u64, u64);

/// Identifies a tenant's desired objects: the hash of the rendering, the epoch, and the hash of the quota, which the agent may raise.
pub(crate) type DesiredKey = (u64, Epoch, u64);

/// Whether the cluster serves a kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Served {
    /// Not known yet.
    #[default]
    Unknown,
    /// Served, and all objects are listed.
    Listed,
    /// Not served.
    Missing,
    /// Objects of this kind may exist, but cannot be listed, for this reason.
    Broken(String),
}

/// A volume that is attached to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attachment {
    /// Name of the PersistentVolume.
    pub(crate) volume: String,
    pub(crate) node: String,
}

/// A kind and its watch.
#[derive(Debug)]
pub(crate) struct KindState {
    pub(crate) kind: Kind,
    pub(crate) served: Served,
    pub(crate) resource: Option<ApiResource>,
    /// The newest version that the watch has reported.
    pub(super) newest: u64,
}

/// Everything that the watches reported.
#[derive(Debug, Default)]
pub(crate) struct ClusterState {
    pub(crate) kinds: Vec<KindState>,
    /// All namespaces, by name.
    pub(crate) namespaces: HashMap<String, NamespaceState>,
    /// For each tenant, the names of all namespaces with the tenant's label.
    pub(crate) by_tenant: HashMap<TenantId, BTreeSet<String>>,
    /// Whether a node is ready, by the name of the node.
    pub(crate) nodes: HashMap<String, bool>,
    /// The keys of the taints that keep new pods off a node, by the name of the node. Has no entry for a node without such taints.
    pub(crate) taints: HashMap<String, Vec<String>>,
    /// The attached volumes, by the name of the VolumeAttachment.
    pub(crate) attachments: HashMap<String, Attachment>,
    /// For each tenant with shared disks, their PersistentVolumes by name.
    pub(crate) disks: HashMap<TenantId, BTreeMap<String, MarkedDisk>>,
    /// Secrets of the template namespace, which tenants' secrets are copied from.
    pub(crate) templates: BTreeMap<String, SlimSecret>,
    pub(crate) template_namespace: String,
    /// The entries of `feed::cluster_objects::LISTS` whose objects were already listed.
    pub(crate) listed: BTreeSet<&'static str>,
    /// Counts changes that may affect every tenant.
    pub(crate) shared_changes: u64,
    pub(crate) lookups: LookupResults,
}

impl ClusterState {
    /// Finds a kind in this API version. If the kind is not watched in this version, finds it in another served version, which contains the
    /// same objects.
    pub(crate) fn kind_of(&self, api_version: &str, kind: &str) -> Option<KindId> {
        let exact = self.kinds.iter().position(|known| known.kind.kind == kind && known.kind.api_version == api_version);
        let same = |known: &KindState| known.kind.kind == kind && api_group(&known.kind.api_version) == api_group(api_version);
        exact.or_else(|| self.kinds.iter().position(|known| same(known) && known.served != Served::Missing))
    }

    /// Finds an object in a namespace.
    pub(crate) fn object<'a>(&self, ns: &'a NamespaceState, id: &ObjectId) -> Option<&'a LiveObject> {
        ns.objects.get(&self.kind_of(&id.api_version, &id.kind)?)?.get(id.name.as_str())
    }

    /// Names of the namespaces with a claim that is bound to a PersistentVolume.
    pub(crate) fn namespaces_using_volume(&self, volume: &str) -> Vec<String> {
        let bound = |live: &LiveObject| matches!(&live.extra, Extra::Claim { volume: bound, .. } if **bound == *volume);
        let namespaces = self.namespaces.iter().filter(|(_, ns)| ns.objects.values().flat_map(BTreeMap::values).any(bound));
        namespaces.map(|(name, _)| name.clone()).collect()
    }

    /// Drops the result of a lookup, because something newer was reported.
    pub(super) fn forget_lookup(&mut self, kind: KindId, namespace: Option<&str>, name: &str) {
        self.lookups.forget(&self.kinds[kind].kind.kind, namespace, name);
    }

    /// Whether this version of an object is already in the store, so that the object need not be parsed again.
    pub(super) fn has_version(&self, kind: KindId, object: &DynamicObject, version: u64) -> bool {
        let Some(name) = object.metadata.name.as_deref() else { return false };
        let known = match object.metadata.namespace.as_deref() {
            None => self.namespaces.get(name).and_then(|ns| ns.object.as_ref()).map(|object| &object.live),
            Some(namespace) => self.namespaces.get(namespace).and_then(|ns| ns.objects.get(&kind)?.get(name)),
        };
        known.is_some_and(|known| version > 0 && known.version == version)
    }
}
