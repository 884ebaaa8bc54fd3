//! Finds pods that block the rolling update of a StatefulSet.
//!
//! The controller of a StatefulSet waits until each pod is ready before it replaces any pod. So a pod of a broken version stays forever,
//! even after the StatefulSet was corrected. The agent deletes such a pod, but never a pod that is ready.

use serde_json::Value;

use super::pods::SlimPod;

/// The revisions of a StatefulSet, and the pods that it keeps.
#[derive(Clone, Debug)]
pub(crate) struct RollingUpdate {
    /// The first revision, or the last revision with which all pods were ready.
    current: Box<str>,
    /// The revision of the present template.
    update: Box<str>,
    /// Whether old pods may be intended.
    may_keep_pods: bool,
    /// Because of a partition, a pod with a lower ordinal gets the revision `current` whenever it is created.
    first_updated: u64,
}

/// What the agent deletes to give a pod the present template. The volumes stay in both cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replace {
    Pod,
    /// A new StatefulSet has no earlier revision, so its partition keeps no pod.
    StatefulSet,
}

impl RollingUpdate {
    /// Returns `None` if the status is outdated.
    pub(crate) fn of(live: &Value) -> Option<Self> {
        let status = Some(&live["status"]).filter(|status| status["observedGeneration"] == live["metadata"]["generation"])?;
        let start = live["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
        Some(Self {
            current: status["currentRevision"].as_str()?.into(),
            update: status["updateRevision"].as_str()?.into(),
            may_keep_pods: may_keep_pods(live),
            first_updated: start.saturating_add(partition(live)),
        })
    }

    /// Whether a pod is unready and has an old revision.
    pub(crate) fn waits_for(&self, pod: &SlimPod) -> bool {
        pod.trouble.is_some() && self.is_old(pod)
    }

    /// Whether a pod has an old revision.
    pub(crate) fn is_old(&self, pod: &SlimPod) -> bool {
        !pod.deleting && !pod.ended && !pod.revision.is_empty() && pod.revision != self.update
    }

    /// Whether a pod has the present revision.
    pub(crate) fn is_updated(&self, pod: &SlimPod) -> bool {
        pod.revision == self.update
    }

    /// Whether the pod with this name would have an old revision again after its deletion.
    pub(crate) fn is_kept_by_partition(&self, name: &str) -> bool {
        let ordinal = name.rsplit_once('-').and_then(|(_, ordinal)| ordinal.parse::<u64>().ok());
        self.current != self.update && ordinal.is_some_and(|ordinal| ordinal < self.first_updated)
    }

    /// What must be deleted for one of `all` pods, if anything. A pod that has been unready since `overdue`, in Unix seconds, has used up
    /// its time to start.
    pub(crate) fn remedy(&self, name: &str, pod: &SlimPod, all: &[&SlimPod], overdue: i64) -> Option<Replace> {
        let is_abandoned = pod.revision != self.current && !self.may_keep_pods;
        if !self.waits_for(pod) || !(is_abandoned || self.has_failed(pod, all, overdue)) {
            None
        } else if self.is_kept_by_partition(name) {
            all.iter().all(|other| self.waits_for(other)).then_some(Replace::StatefulSet)
        } else {
            Some(Replace::Pod)
        }
    }

    /// An old pod may be recovering its data, or only restarting, and the new revision may be broken. So no pod is given up while a new one
    /// is unready, and none before its time while an old one is ready.
    fn has_failed(&self, pod: &SlimPod, all: &[&SlimPod], overdue: i64) -> bool {
        let is_overdue = pod.is_overdue(overdue);
        let agrees = |other: &SlimPod| self.waits_for(other) || other.trouble.is_none() && (is_overdue || other.revision == self.update);
        (is_overdue || pod.cannot_start || pod.has_lost_readiness && !self.may_keep_pods) && all.iter().all(|other| agrees(other))
    }
}

fn may_keep_pods(set: &Value) -> bool {
    set["spec"]["updateStrategy"]["type"] == "OnDelete" || has_partition(set)
}

pub(super) fn has_partition(set: &Value) -> bool {
    partition(set) > 0
}

fn partition(set: &Value) -> u64 {
    set["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_u64().unwrap_or(0)
}

/// Whether a StatefulSet has a pod of an earlier template, and need not replace it.
pub(crate) fn keeps_any_old_pod(set: &Value) -> bool {
    let count = |field: &str| set["status"][field].as_u64().unwrap_or(0);
    may_keep_pods(set) && count("updatedReplicas") < count("replicas")
}

/// Whether a StatefulSet need not replace its old pods, although no pod has its present template, or although it has given their
/// template up for the one before, as in an undo.
pub(crate) fn keeps_old_pods(set: &Value) -> bool {
    let status = &set["status"];
    let has_gone_back = status["currentRevision"].is_string() && status["currentRevision"] == status["updateRevision"];
    keeps_any_old_pod(set) && (has_gone_back || status["updatedReplicas"].as_u64().unwrap_or(0) == 0)
}

/// The field of `spec` that has a workload's strategy, and the strategy other than rolling updates.
pub(super) fn other_strategy(kind: &str) -> Option<(&'static str, &'static str)> {
    match kind {
        "Deployment" => Some(("strategy", "Recreate")),
        "StatefulSet" => Some(("updateStrategy", "OnDelete")),
        _ => None,
    }
}

pub(super) fn has_other_strategy(kind: &str, body: &Value) -> bool {
    other_strategy(kind).is_some_and(|(field, other)| body["spec"][field]["type"] == other)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn set(strategy: &Value, generation: u64) -> Option<RollingUpdate> {
        let status = json!({"observedGeneration": 3, "currentRevision": "old", "updateRevision": "new"});
        RollingUpdate::of(&json!({"metadata": {"generation": generation}, "spec": {"updateStrategy": strategy}, "status": status}))
    }

    const OVERDUE: i64 = 100;

    fn ready(revision: &str) -> SlimPod {
        SlimPod { revision: revision.into(), ..SlimPod::default() }
    }

    fn unready(revision: &str) -> SlimPod {
        SlimPod { trouble: Some("not ready".into()), unready_since: Some(OVERDUE + 1), ..ready(revision) }
    }

    fn overdue(revision: &str) -> SlimPod {
        SlimPod { unready_since: Some(OVERDUE), ..unready(revision) }
    }

    fn broken(revision: &str) -> SlimPod {
        SlimPod { cannot_start: true, ..unready(revision) }
    }

    fn remedy(strategy: &Value, ordinal: usize, pods: &[SlimPod]) -> Option<Replace> {
        set(strategy, 3).unwrap().remedy(&format!("db-{ordinal}"), &pods[ordinal], &pods.iter().collect::<Vec<_>>(), OVERDUE)
    }

    #[test]
    fn only_pods_of_a_broken_earlier_revision_are_replaced() {
        let replaces_first = |pods: &[SlimPod]| remedy(&json!({}), 0, pods) == Some(Replace::Pod);
        assert!(replaces_first(&[unready("abandoned"), ready("old")]));
        assert!(replaces_first(&[broken("old")]), "the first version was broken");
        assert!(replaces_first(&[SlimPod { has_lost_readiness: true, ..unready("old") }]));
        assert!(replaces_first(&[overdue("old")]) && replaces_first(&[overdue("old"), ready("old")]));
        assert!(replaces_first(&[broken("old"), ready("new")]), "each pod gets its turn");
        assert!(!replaces_first(&[ready("abandoned")]) && !replaces_first(&[broken("new")]));
        assert!(!replaces_first(&[unready("old")]), "a database may be recovering");
        assert!(!replaces_first(&[broken("old"), ready("old")]) && !replaces_first(&[overdue("old"), broken("new")]));
    }

    #[test]
    fn a_pod_that_is_kept_on_purpose_is_replaced_only_if_it_has_failed() {
        let (on_delete, partition) = (json!({"type": "OnDelete"}), json!({"rollingUpdate": {"partition": 1}}));
        for strategy in [&on_delete, &partition] {
            assert_eq!(remedy(strategy, 1, &[ready("old"), unready("abandoned")]), None);
            assert_eq!(remedy(strategy, 0, &[SlimPod { has_lost_readiness: true, ..unready("old") }]), None);
            assert_eq!(remedy(strategy, 1, &[ready("new"), broken("abandoned")]), Some(Replace::Pod));
        }
        assert_eq!(remedy(&on_delete, 0, &[broken("old"), broken("old")]), Some(Replace::Pod));
        assert_eq!(remedy(&partition, 0, &[broken("old"), broken("old")]), Some(Replace::StatefulSet));
        assert_eq!(remedy(&partition, 0, &[overdue("old"), ready("new")]), None, "a ready pod is never ended");
    }

    #[test]
    fn one_new_pod_is_enough_to_try_a_template() {
        let keeps = |strategy: Value, status: Value| keeps_old_pods(&json!({"spec": {"updateStrategy": strategy}, "status": status}));
        for strategy in [json!({"type": "OnDelete"}), json!({"rollingUpdate": {"partition": 2}})] {
            assert!(keeps(strategy.clone(), json!({"replicas": 2})));
            assert!(keeps(strategy.clone(), json!({"replicas": 2, "updatedReplicas": 1, "currentRevision": "a", "updateRevision": "a"})));
            assert!(!keeps(strategy.clone(), json!({"replicas": 2, "updatedReplicas": 1})) && !keeps(strategy, json!({"replicas": 0})));
        }
        assert!(!keeps(json!({}), json!({"replicas": 2})), "such a StatefulSet is not ready");
    }

    #[test]
    fn no_pod_is_replaced_if_the_status_is_outdated() {
        assert!(set(&json!({}), 4).is_none());
    }
}
