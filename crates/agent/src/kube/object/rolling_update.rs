//! Finds pods that block the rolling update of a StatefulSet.
//!
//! The controller of a StatefulSet waits until each pod is ready before it replaces any pod. So a pod of a broken version stays forever,
//! even after the StatefulSet was corrected. The agent deletes such a pod, but never a pod that is ready.

use serde_json::Value;

use super::pods::SlimPod;

/// The revisions of a StatefulSet that updates all its pods in order.
#[derive(Clone, Debug)]
pub(crate) struct RollingUpdate {
    /// The first revision, or the last revision with which all pods were ready.
    current: Box<str>,
    /// The revision of the present template.
    update: Box<str>,
}

impl RollingUpdate {
    /// Returns `None` if the status is outdated, or if the StatefulSet keeps old pods on purpose.
    pub(crate) fn of(live: &Value) -> Option<Self> {
        let status = &live["status"];
        if may_keep_pods(live) || status["observedGeneration"] != live["metadata"]["generation"] {
            return None;
        }
        Some(Self { current: status["currentRevision"].as_str()?.into(), update: status["updateRevision"].as_str()?.into() })
    }

    /// Whether the update waits for this pod, which has an old revision.
    pub(crate) fn waits_for(&self, pod: &SlimPod) -> bool {
        pod.trouble.is_some() && !pod.deleting && !pod.ended && !pod.revision.is_empty() && pod.revision != self.update
    }

    /// Whether the agent should delete a pod. A pod of the current revision may only be restarting, and the new revision may be broken. So
    /// such a pod is deleted only if it cannot start, and all other pods are unready and have an old revision.
    pub(crate) fn should_replace<'a>(&self, pod: &SlimPod, mut all: impl Iterator<Item = &'a SlimPod>) -> bool {
        self.waits_for(pod) && (pod.revision != self.current || pod.cannot_start && all.all(|other| self.waits_for(other)))
    }
}

fn may_keep_pods(set: &Value) -> bool {
    set["spec"]["updateStrategy"]["type"] == "OnDelete" || has_partition(set)
}

pub(super) fn has_partition(set: &Value) -> bool {
    set["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_u64().unwrap_or(0) > 0
}

/// Whether a StatefulSet has a pod of an earlier template, and need not replace it.
pub(crate) fn keeps_any_old_pod(set: &Value) -> bool {
    let count = |field: &str| set["status"][field].as_u64().unwrap_or(0);
    may_keep_pods(set) && count("updatedReplicas") < count("replicas")
}

/// Whether a StatefulSet has pods, of which none has its present template, and need not replace them.
pub(crate) fn keeps_old_pods(set: &Value) -> bool {
    let count = |field: &str| set["status"][field].as_u64().unwrap_or(0);
    may_keep_pods(set) && count("replicas") > 0 && count("updatedReplicas") == 0
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn set(strategy: &Value, generation: u64) -> Option<RollingUpdate> {
        let status = json!({"observedGeneration": 3, "currentRevision": "old", "updateRevision": "new"});
        RollingUpdate::of(&json!({"metadata": {"generation": generation}, "spec": {"updateStrategy": strategy}, "status": status}))
    }

    #[test]
    fn only_pods_of_a_broken_earlier_revision_are_replaced() {
        let ready = |revision: &str| SlimPod { revision: revision.into(), ..SlimPod::default() };
        let unready = |revision| SlimPod { trouble: Some("not ready".into()), ..ready(revision) };
        let broken = |revision| SlimPod { cannot_start: true, ..unready(revision) };
        let replaces_first = |pods: &[SlimPod]| set(&json!({}), 3).unwrap().should_replace(&pods[0], pods.iter());
        assert!(replaces_first(&[unready("abandoned"), ready("old")]));
        assert!(replaces_first(&[broken("old")]), "the first version was broken");
        assert!(!replaces_first(&[ready("abandoned")]) && !replaces_first(&[broken("new")]));
        assert!(!replaces_first(&[unready("old")]), "a database may be recovering");
        assert!(!replaces_first(&[broken("old"), ready("old")]) && !replaces_first(&[broken("old"), broken("new")]));
    }

    #[test]
    fn one_new_pod_is_enough_to_try_a_template() {
        let keeps = |strategy: Value, status: Value| keeps_old_pods(&json!({"spec": {"updateStrategy": strategy}, "status": status}));
        for strategy in [json!({"type": "OnDelete"}), json!({"rollingUpdate": {"partition": 2}})] {
            assert!(keeps(strategy.clone(), json!({"replicas": 2})));
            assert!(!keeps(strategy.clone(), json!({"replicas": 2, "updatedReplicas": 1})) && !keeps(strategy, json!({"replicas": 0})));
        }
        assert!(!keeps(json!({}), json!({"replicas": 2})), "such a StatefulSet is not ready");
    }

    #[test]
    fn no_pod_is_replaced_if_old_pods_are_intended_or_the_status_is_outdated() {
        assert!(set(&json!({"type": "OnDelete"}), 3).is_none() && set(&json!({"rollingUpdate": {"partition": 1}}), 3).is_none());
        assert!(set(&json!({}), 4).is_none());
    }
}
