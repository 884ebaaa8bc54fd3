//! Decides whether the deletion of an object might delete something outside of the cluster.

use kube::api::ObjectMeta;
use roadstead_class::{HARMLESS_DELETION, may_reach_outside};

/// The finalizers of Kubernetes' garbage collector.
const BUILT_IN: [&str; 2] = ["foregroundDeletion", "orphan"];

/// Whether an object has the annotation [`HARMLESS_DELETION`].
pub(crate) fn is_declared_harmless(object: &ObjectMeta) -> bool {
    let (annotation, harmless) = HARMLESS_DELETION;
    object.annotations.as_ref().and_then(|all| all.get(annotation)).is_some_and(|value| value == harmless)
}

/// Whether a controller waits for an object's deletion, and it is unknown what the controller does then. An object that is being deleted
/// does not count, because nothing can protect it any more.
pub(crate) fn has_unknown_finalizer(api_version: &str, kind: &str, object: &ObjectMeta) -> bool {
    let has_finalizer = object.finalizers.iter().flatten().any(|name| !BUILT_IN.contains(&name.as_str()));
    has_finalizer && object.deletion_timestamp.is_none() && may_reach_outside(api_version, kind) && !is_declared_harmless(object)
}
