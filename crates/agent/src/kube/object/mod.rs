//! One Kubernetes object: the few facts that the agent keeps in memory.
//!
//! Modules in reading order: `labels`, `finalizers`, `managed_fields` (the fields that Roadstead manages), `compare` (whether these
//! fields match the rendered object), `ready` (readiness by kind), `secrets`, `secret_texts`, `pods`, `rolling_update`, `forwarder` (the
//! pods that may run while a tenant is stopped), `holder_node` (where a moved pod starts), this module, `strategy`, `claim_size`.

pub(crate) mod labels;
pub(crate) mod finalizers;
pub(crate) mod managed_fields;
pub(crate) mod compare;
pub(crate) mod ready;
pub(crate) mod secrets;
pub(crate) mod secret_texts;
pub(crate) mod pods;
pub(crate) mod rolling_update;
pub(crate) mod forwarder;
pub(crate) mod holder_node;
pub(crate) mod strategy;
pub(crate) mod claim_size;

use kube::api::DynamicObject;
use roadstead_class::{EPOCH_LABEL, GATE, GATE_LABEL, SHARED_GATE, TENANT_LABEL, pod_size, scales};
use roadstead_core::model::{Epoch, PodSize, TenantId};
use serde_json::Value;

use self::labels::{DISK_ANNOTATION, parse_epoch, parse_tenant};
use self::managed_fields::{FieldNames, ManagedFields, has_stop_fields};
use self::rolling_update::RollingUpdate;
use self::secrets::SlimSecret;
use super::kind::Kind;

/// Annotation of a changed ConfigMap or Secret: the pods that had started with its earlier data. `observe::unread` has the format.
pub(crate) const READ_BY_ANNOTATION: &str = "roadstead.dev/read-by";

/// Returns an object's `resourceVersion` as a number (it is a revision of etcd), or zero if the object has none.
pub(crate) fn version(text: Option<&str>) -> u64 {
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// An object as the API server last returned it.
#[derive(Clone, Debug)]
pub(crate) struct LiveObject {
    pub(crate) version: u64,
    pub(crate) uid: Box<str>,
    /// The fields that Roadstead manages.
    pub(crate) managed: ManagedFields,
    /// Whether a controller owns the object. The agent never prunes such an object.
    pub(crate) controlled: bool,
    /// Whether the agent keeps the object scaled down or suspended (see `STOP_MANAGER`).
    pub(crate) held_stopped: bool,
    /// Whether the object has a deletion timestamp.
    pub(crate) deleting: bool,
    /// See [`finalizers::has_unknown_finalizer`].
    pub(crate) has_unknown_finalizer: bool,
    pub(crate) is_declared_harmless: bool,
    /// Why the object is not ready; `None` if it is ready.
    pub(crate) not_ready: Option<Box<str>>,
    /// Types of the conditions whose status is `True`.
    pub(crate) conditions: Box<[Box<str>]>,
    /// Whether the object starts no pods of the tenant: see [`ready::is_stopped`].
    pub(crate) stopped: bool,
    /// False if the object asks for zero replicas. Its last pods may still run.
    pub(crate) wants_pods: bool,
    /// The revisions of a StatefulSet.
    pub(crate) rolling_update: Option<Box<RollingUpdate>>,
    /// When an agent last changed the object, in Unix seconds by the cluster's clock; 0 if never.
    pub(crate) changed_at: i64,
    /// When a run of a CronJob last succeeded, in the same unit.
    pub(crate) succeeded_at: i64,
    /// When the last run of a CronJob was scheduled, and whether a run is active.
    pub(crate) last_run: Option<(i64, bool)>,
    /// See [`rolling_update::keeps_old_pods`].
    pub(crate) keeps_old_pods: bool,
    /// See [`rolling_update::keeps_any_old_pod`].
    pub(crate) keeps_any_old_pod: bool,
    /// The replicas of a Deployment or StatefulSet, and the requests of its template.
    pub(crate) pods: Option<(u64, PodSize)>,
    /// Whether new pods may get an earlier template: a Deployment is paused, or a StatefulSet has a partition.
    pub(crate) may_start_old_pods: bool,
    /// Whether a workload has a strategy other than rolling updates.
    pub(crate) has_other_strategy: bool,
    /// See [`ready::is_replacing_pods`].
    pub(crate) is_replacing_pods: bool,
    /// Whether a Service selects the tenant's gate instead of the tenant's pods.
    pub(crate) leads_to_gate: bool,
    /// Whether that gate is the one that sleepers share.
    pub(crate) leads_to_shared_gate: bool,
    /// Whether a Service has a `loadBalancerClass`, which a webhook may have added.
    pub(crate) has_balancer_class: bool,
    /// Whether the pods of a workload prefer the node of their holder.
    pub(crate) prefers_holder: bool,
    /// The value of [`READ_BY_ANNOTATION`].
    pub(crate) read_by: Option<Box<str>>,
    /// Facts that only some kinds have.
    pub(crate) extra: Extra,
}

/// Facts that only some kinds of objects have.
#[derive(Clone, Debug)]
pub(crate) enum Extra {
    Nothing,
    /// A PersistentVolumeClaim.
    Claim {
        /// The tenant in the claim's labels.
        tenant: Option<TenantId>,
        /// The epoch in the claim's labels.
        epoch: Option<Epoch>,
        /// Current size in bytes.
        bytes: u64,
        /// Requested size in bytes.
        requested: u64,
        /// Whether the claim's PersistentVolume is lost.
        lost: bool,
        /// Name of the claim's PersistentVolume; empty while the claim is unbound.
        volume: Box<str>,
        /// Whether the claim waits for the PersistentVolume of a disk from another cluster.
        awaits_disk: bool,
    },
    Secret(SlimSecret),
}

impl LiveObject {
    /// Whether a Job has completed.
    pub(crate) fn is_complete(&self) -> bool {
        self.conditions.iter().any(|condition| &**condition == "Complete")
    }

    /// The type and hashes of a Secret; `None` for other kinds.
    pub(crate) fn secret(&self) -> Option<&SlimSecret> {
        match &self.extra {
            Extra::Secret(slim) => Some(slim),
            Extra::Nothing | Extra::Claim { .. } => None,
        }
    }

    /// Extracts the facts from an object.
    pub(crate) fn of(kind: &Kind, mut object: DynamicObject, names: &FieldNames) -> Self {
        let entries = object.metadata.managed_fields.take().unwrap_or_default();
        // Builds one tree that includes the metadata, without copying the rest.
        let mut live = object.data.take();
        if let Some(fields) = live.as_object_mut() {
            fields.insert("metadata".to_owned(), serde_json::to_value(&object.metadata).unwrap_or_default());
        }
        let extra = match kind.kind.as_str() {
            "Secret" => {
                let hashes = secrets::hashes(&live["data"]);
                // Only hashes are kept in memory, so that a core dump of the agent contains no secrets.
                if let Some(data) = live.get_mut("data").filter(|data| data.is_object()) {
                    *data = serde_json::to_value(&hashes).unwrap_or_default();
                }
                let texts = live["metadata"]["annotations"][secret_texts::ANNOTATION].as_str().map(Box::from);
                Extra::Secret(SlimSecret { texts, ..SlimSecret::new(live["type"].as_str(), hashes) })
            }
            "PersistentVolumeClaim" => claim(&live),
            _ => Extra::Nothing,
        };
        let own = entries.iter().filter(|entry| entry.manager.as_deref() == Some(managed_fields::MANAGER));
        let time_of = |field: &str| live["status"][field].as_str()?.parse().ok().map(jiff::Timestamp::as_second);
        let owners = object.metadata.owner_references.iter().flatten();
        Self {
            version: version(object.metadata.resource_version.as_deref()),
            uid: object.metadata.uid.as_deref().unwrap_or_default().into(),
            managed: match ManagedFields::applied(&live, &entries, names) {
                // Namespaces are created, not applied, so that an existing namespace is never taken over.
                managed if managed.is_empty() && kind.kind == "Namespace" => ManagedFields::created(&live, &entries, names),
                managed => managed,
            },
            controlled: owners.into_iter().any(|owner| owner.controller == Some(true)),
            held_stopped: has_stop_fields(&entries),
            deleting: object.metadata.deletion_timestamp.is_some(),
            has_unknown_finalizer: finalizers::has_unknown_finalizer(&kind.api_version, &kind.kind, &object.metadata),
            is_declared_harmless: finalizers::is_declared_harmless(&object.metadata),
            not_ready: ready::not_ready(&kind.kind, &live).map(Box::from),
            conditions: ready::true_conditions(&live),
            wants_pods: live["spec"]["replicas"] != 0 && !forwarder::is_deployment(&kind.kind, &live),
            stopped: ready::is_stopped(&kind.kind, &live) || forwarder::is_deployment(&kind.kind, &live),
            rolling_update: (kind.kind == "StatefulSet").then(|| RollingUpdate::of(&live)).flatten().map(Box::new),
            changed_at: own.filter_map(|entry| Some(entry.time.as_ref()?.0.as_second())).max().unwrap_or(0),
            succeeded_at: time_of("lastSuccessfulTime").unwrap_or(0),
            last_run: time_of("lastScheduleTime").map(|time| (time, live["status"]["active"][0].is_object())),
            keeps_old_pods: kind.kind == "StatefulSet" && rolling_update::keeps_old_pods(&live),
            keeps_any_old_pod: kind.kind == "StatefulSet" && rolling_update::keeps_any_old_pod(&live),
            pods: scales(&kind.kind).then(|| pods_of(&live)),
            may_start_old_pods: match kind.kind.as_str() {
                "Deployment" => live["spec"]["paused"] == true,
                "StatefulSet" => rolling_update::has_partition(&live),
                _ => false,
            },
            has_other_strategy: rolling_update::has_other_strategy(&kind.kind, &live),
            is_replacing_pods: ready::is_replacing_pods(&kind.kind, &live),
            leads_to_gate: kind.kind == "Service" && live["spec"]["selector"][GATE_LABEL].is_string() && live["metadata"]["name"] != GATE,
            leads_to_shared_gate: kind.kind == "Service" && live["spec"]["selector"][GATE_LABEL] == SHARED_GATE,
            has_balancer_class: live["spec"]["loadBalancerClass"].is_string(),
            prefers_holder: holder_node::is_preferred(&live),
            read_by: live["metadata"]["annotations"][READ_BY_ANNOTATION].as_str().map(Box::from),
            extra,
        }
    }
}

/// The replicas of a Deployment or StatefulSet, and the requests of its template.
pub(crate) fn pods_of(workload: &Value) -> (u64, PodSize) {
    (workload["spec"]["replicas"].as_u64().unwrap_or(1), pod_size(&workload["spec"]["template"]["spec"], &mut drop))
}

fn claim(live: &Value) -> Extra {
    let size = |path: &str| live.pointer(path).and_then(compare::nano).and_then(|nano| u64::try_from(nano / 1_000_000_000).ok());
    let requested = size("/spec/resources/requests/storage").unwrap_or(0);
    Extra::Claim {
        tenant: live["metadata"]["labels"][TENANT_LABEL].as_str().and_then(parse_tenant),
        epoch: live["metadata"]["labels"][EPOCH_LABEL].as_str().and_then(parse_epoch),
        bytes: size("/status/capacity/storage").unwrap_or(requested),
        requested,
        lost: live["status"]["phase"] == "Lost",
        volume: live["spec"]["volumeName"].as_str().unwrap_or_default().into(),
        awaits_disk: live["metadata"]["annotations"][DISK_ANNOTATION].is_string(),
    }
}
