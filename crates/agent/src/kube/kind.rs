//! The kinds of objects that the agent watches.

/// Kinds that are always watched, even if no class contains them, because the agent cannot observe any tenant without them. Namespace must
/// be the first kind, because [`super::store::NAMESPACE`] is its index.
pub(super) const REQUIRED_KINDS: [(&str, &str); 10] = [
    ("v1", "Namespace"),
    ("v1", "ConfigMap"),
    ("v1", "Secret"),
    ("v1", "PersistentVolumeClaim"),
    ("apps/v1", "Deployment"),
    ("apps/v1", "StatefulSet"),
    ("apps/v1", "DaemonSet"),
    ("batch/v1", "Job"),
    ("batch/v1", "CronJob"),
    ("autoscaling/v2", "HorizontalPodAutoscaler"),
];

/// A kind of objects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    /// Group and version, as in `apps/v1`.
    pub api_version: String,
    /// Name of the kind, as in `Deployment`.
    pub kind: String,
}
