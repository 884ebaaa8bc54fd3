//! The labels, annotations and names by which the agent recognises objects, and the values of its labels.

use roadstead_core::model::{Incarnation, Revision, TenantId};
use serde_json::{Map, Value};

/// The annotation of a namespace whose volumes receive data from another cluster. The tenant has never run with these volumes.
pub(crate) const RECEIVING: &str = "roadstead.dev/receiving";
/// The annotation with the epoch in which the tenant was handed over to another cluster.
pub(crate) const HANDED_OVER: &str = "roadstead.dev/handed-over";
/// The annotation with the tenant's [`roadstead_core::reconcile::ClassMark`].
pub(crate) const CLASS_MARK: &str = "roadstead.dev/class-changed";
/// The label of a locked namespace, in which the API server refuses the tenant's pods. See `actions::lock`.
pub const STOPPED_LABEL: &str = "roadstead.dev/stopped";
/// The annotation of a locked namespace that names a resource whose finalizer might delete something outside. The API server lets only
/// the agent delete such a namespace.
pub const OUTSIDE_ANNOTATION: &str = "roadstead.dev/outside";
/// The annotation of an old copy's namespace that names a pod that may have written to its volumes after the switch.
pub(crate) const CHANGED_BY: &str = "roadstead.dev/changed-by";
/// The start of every holder's name, and the name of the holders' PriorityClass.
pub const HOLDER: &str = "roadstead-holder";
/// The label that names the tenant of a holder or mover. This label does not make a pod a part of the tenant.
pub const MOVES_LABEL: &str = "roadstead.dev/moves";
/// The start of the keys under which a holder has the labels of the tenant's pod.
pub(super) const HOLDER_LABELS: &str = "holder.roadstead.dev/";
/// Annotation with UIDs of pods, separated by commas. A namespace lists its holders. A mover lists the pods whose volumes it mounts.
pub(crate) const HOLDER_ANNOTATION: &str = "roadstead.dev/holder";
/// The key of the taint that a cordoned node has.
pub(crate) const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";
/// The annotation of a claim that waits for a disk: a [`crate::kube::disks::Disk`] as JSON.
pub(crate) const DISK_ANNOTATION: &str = "roadstead.dev/awaited-disk";

/// Reads a tenant id: 16 hexadecimal digits.
pub(crate) fn parse_tenant(label: &str) -> Option<TenantId> {
    (label.len() == 16).then(|| u64::from_str_radix(label, 16).ok().map(TenantId)).flatten()
}

/// Reads an epoch or a generation: incarnation and index, as in `0.17`.
pub(crate) fn parse_epoch(label: &str) -> Option<Revision> {
    let (incarnation, index) = label.split_once('.')?;
    Some(Revision { incarnation: Incarnation(incarnation.parse().ok()?), index: index.parse().ok()? })
}

/// The labels that stand for a pod's labels on its holder.
pub(crate) fn holder_labels(labels: &Value) -> Map<String, Value> {
    labels.as_object().into_iter().flatten().map(|(key, value)| (holder_key(key), value.clone())).collect()
}

/// The key that replaces a label's key on a holder. The original key is hashed, because it may already have a prefix and the maximum length.
pub(crate) fn holder_key(key: &str) -> String {
    format!("{HOLDER_LABELS}{}", &blake3::hash(key.as_bytes()).to_hex()[..16])
}
