//! What the PersistentVolume of a shared disk records: its tenant, the other clusters that may name the disk, and its original reclaim
//! policy. The marks and the policy `Retain` are always written together, and removed together.

use k8s_openapi::api::core::v1::PersistentVolume;
use kube::ResourceExt;
use roadstead_core::model::{Incarnation, Revision, TenantId};
use roadstead_core::reconcile::{DiskSeen, Sharers};
use serde_json::{Value, json};

use crate::kube::object::labels::{parse_epoch, parse_tenant};

/// The label with the UID of the tenant whose disk is shared.
pub const DISK_LABEL: &str = "roadstead.dev/disk-of";
/// The annotation with the other clusters and their migrations, as in `eu-1=0.57,eu-2=0.81`.
const SHARED_WITH: &str = "roadstead.dev/shared-with";
/// The annotation with the reclaim policy that the disk had before it was shared.
const ORIGINAL_POLICY: &str = "roadstead.dev/reclaim-policy";
/// The reclaim policy with which Kubernetes never deletes a disk.
const RETAIN: &str = "Retain";
/// The migration of an entry that cannot be read. No proof is newer, so such an entry keeps the disk.
const UNKNOWN_MIGRATION: Revision = Revision { incarnation: Incarnation(u16::MAX), index: u64::MAX };

/// The facts about a PersistentVolume that the agent keeps in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MarkedDisk {
    /// The namespace of the volume's claim.
    pub(crate) namespace: String,
    pub(crate) claim_uid: String,
    /// `is_in_use` is always false; see [`super::seen`].
    pub(crate) seen: DiskSeen,
}

impl MarkedDisk {
    pub(crate) fn of(volume: &PersistentVolume) -> Self {
        let claim = volume.spec.as_ref().and_then(|spec| spec.claim_ref.clone()).unwrap_or_default();
        let seen = DiskSeen {
            volume: claim.name.unwrap_or_default(),
            sharers: volume.annotations().get(SHARED_WITH).map(|text| parse_sharers(text)).unwrap_or_default(),
            is_retained: policy(volume) == RETAIN,
            is_in_use: false,
            is_deleting: volume.metadata.deletion_timestamp.is_some(),
        };
        Self { namespace: claim.namespace.unwrap_or_default(), claim_uid: claim.uid.unwrap_or_default(), seen }
    }
}

/// The tenant in a PersistentVolume's label.
pub(crate) fn tenant_of(volume: &PersistentVolume) -> Option<TenantId> {
    parse_tenant(volume.labels().get(DISK_LABEL)?)
}

/// Whether a PersistentVolume has the policy `Retain`, and exactly these marks.
pub(crate) fn is_retained_for(volume: &PersistentVolume, tenant: TenantId, sharers: &Sharers) -> bool {
    let seen = MarkedDisk::of(volume).seen;
    seen.is_retained && seen.sharers == *sharers && tenant_of(volume) == Some(tenant)
}

/// The reclaim policy that a disk gets when no other cluster names it any more.
pub(super) fn original_policy(volume: &PersistentVolume) -> &str {
    volume.annotations().get(ORIGINAL_POLICY).map_or_else(|| policy(volume), String::as_str)
}

/// The fields of a PersistentVolume that keep its disk from being deleted.
pub(super) fn retained(tenant: TenantId, sharers: &Sharers, original_policy: &str) -> Value {
    let sharers: Vec<String> = sharers.iter().map(|(cluster, migration)| format!("{cluster}={migration}")).collect();
    json!({
        "metadata": {
            "labels": {DISK_LABEL: tenant.to_string()},
            "annotations": {SHARED_WITH: sharers.join(","), ORIGINAL_POLICY: original_policy},
        },
        "spec": {"persistentVolumeReclaimPolicy": RETAIN},
    })
}

/// The patch that keeps a disk from being deleted. The patch fails if the PersistentVolume has changed since it was read.
pub(crate) fn retain_patch(volume: &PersistentVolume, tenant: TenantId, sharers: &Sharers) -> Value {
    let mut patch = retained(tenant, sharers, original_policy(volume));
    patch["metadata"]["resourceVersion"] = json!(volume.metadata.resource_version);
    patch
}

/// The patch that removes the marks and restores the original policy. The patch fails if the PersistentVolume has changed since it was
/// read, because another migration may have begun.
pub(crate) fn reclaim_patch(volume: &PersistentVolume) -> Value {
    json!({
        "metadata": {
            "resourceVersion": volume.metadata.resource_version,
            "labels": {DISK_LABEL: null},
            "annotations": {SHARED_WITH: null, ORIGINAL_POLICY: null},
        },
        "spec": {"persistentVolumeReclaimPolicy": original_policy(volume)},
    })
}

fn policy(volume: &PersistentVolume) -> &str {
    volume.spec.as_ref().and_then(|spec| spec.persistent_volume_reclaim_policy.as_deref()).unwrap_or(RETAIN)
}

fn parse_sharers(text: &str) -> Sharers {
    let entry = |entry: &str| {
        let (cluster, migration) = entry.split_once('=').unwrap_or((entry, ""));
        (cluster.to_owned(), parse_epoch(migration).unwrap_or(UNKNOWN_MIGRATION))
    };
    text.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(entry).collect()
}
