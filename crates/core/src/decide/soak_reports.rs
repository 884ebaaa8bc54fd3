//! Holds back the end of a cohort's soak time until the clusters of its tenants have reported again.
//!
//! A cluster whose agent has just failed does not count as silent yet, so its tenants would pass for ready.

use std::collections::{BTreeMap, BTreeSet};

use super::Contacts;
use crate::model::rollout::{Rollout, RolloutState};
use crate::model::{ClusterId, Millis, Name, Timestamp};
use crate::rules::rollout::{Progress, soaking_members};
use crate::state::State;

/// An agent that has just started reports a tenant that is not ready after five seconds.
pub(super) const TROUBLE_WITHIN: Millis = Millis::from_secs(7);
/// The longest time between two reports while a roll-out with a soak time runs. A report without news is not written to the log.
const REPORT_EVERY: Millis = Millis::from_secs(4);

/// The time within which agents should report again: `usual`, or less if a roll-out will wait for reports.
pub(super) fn interval_during_soaks(state: &State, usual: Millis) -> Millis {
    let soaks = state.rollouts().any(|rollout| rollout.state == RolloutState::Running && rollout.options.soak > Millis(0));
    if soaks { usual.min(REPORT_EVERY) } else { usual }
}

/// For each class and cluster, the first report since the end of the soak time. Not replicated.
#[derive(Clone, Debug, Default)]
pub(super) struct SoakReports(BTreeMap<Name, BTreeMap<ClusterId, Timestamp>>);

impl SoakReports {
    /// Whether the agents have had the chance to report every trouble of the soak time that has just ended.
    pub(super) fn confirm(&mut self, state: &State, rollout: &Rollout, progress: &Progress, contacts: &Contacts) -> bool {
        let mut clusters: BTreeSet<ClusterId> =
            soaking_members(state, rollout).filter_map(|(tenant, _)| Some(tenant.phase.binding()?.cluster)).collect();
        if progress.begun.total() == 0 && rollout.options.soak > Millis(0) {
            // The canaries had the version before, and may be anywhere.
            clusters.extend(state.clusters().map(|cluster| cluster.id));
        }
        clusters.retain(|id| state.cluster_by_id(*id).is_some_and(|cluster| cluster.has_agent && !cluster.silent));
        let (soaked_at, known) = (progress.soaked_at.max(progress.canaries_soaked_at), self.0.remove(&rollout.class).unwrap_or_default());
        let first_report = |id| known.get(&id).copied().into_iter().chain([contacts.last(id)]).find(|time| *time >= soaked_at);
        let first: BTreeMap<_, _> = clusters.iter().filter_map(|id| Some((*id, first_report(*id)?))).collect();
        let is_confirmed = clusters.iter().all(|id| first.get(id).is_some_and(|first| contacts.last(*id) >= first.after(TROUBLE_WITHIN)));
        if !is_confirmed {
            self.0.insert(rollout.class.clone(), first);
        }
        is_confirmed
    }
}
