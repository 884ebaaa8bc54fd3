//! How long requests wait for a tenant's other workloads when a pod behind the exposed Service is ready.

use std::time::Duration;

use tokio::time::Instant;

use crate::kube::gates::objects::Start;

/// How long the cluster's network is given to follow a new policy, selector or ready pod.
pub(super) const SPREADS_WITHIN: Duration = Duration::from_secs(2);
/// The wait while the pod of a StatefulSet is replaced, which is usually the database. It may use its grace period of 30 s, and its
/// successor must attach the disk.
const REPLACED_WITHIN: Duration = Duration::from_secs(55);

pub(super) struct PartlyStarted {
    since: Instant,
    replaces_pod: bool,
}

impl PartlyStarted {
    pub(super) fn at(now: Instant) -> Self {
        Self { since: now, replaces_pod: false }
    }

    pub(super) fn is_over(&mut self, has_ending_pod: bool, patience: Duration, now: Instant) -> bool {
        self.replaces_pod |= has_ending_pod;
        now - self.since >= if self.replaces_pod { REPLACED_WITHIN } else { patience }
    }
}

/// When a tenant was last seen partly started.
#[derive(Default)]
pub(super) struct LastPartly(Option<Instant>);

impl LastPartly {
    /// The start as the tenant's pods see it: the Service of the last workload refuses them until kube-proxy has followed its readiness.
    pub(super) fn seen_by_pods(&mut self, start: Start, now: Instant) -> Start {
        match start {
            Start::NotBegun | Start::Begun => self.0 = None,
            Start::Partly => self.0 = Some(now),
            Start::Complete if self.0.is_some_and(|at| now - at < SPREADS_WITHIN) => return Start::Partly,
            Start::Complete => {}
        }
        start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_wait_for_kube_proxy_only_if_another_workload_is_the_last_one() {
        let complete_after = |before: Start| {
            let (began, mut last) = (Instant::now(), LastPartly::default());
            last.seen_by_pods(before, began);
            (0..).find(|second| last.seen_by_pods(Start::Complete, began + Duration::from_secs(*second)) == Start::Complete)
        };
        assert_eq!([Start::Begun, Start::Partly].map(complete_after), [Some(0), Some(2)]);
    }

    #[test]
    fn requests_wait_longer_for_the_successor_of_a_pod_but_not_for_ever() {
        let released_after = |ends_after: u64| {
            let (began, patience) = (Instant::now(), Duration::from_secs(10));
            let mut wait = PartlyStarted::at(began);
            (0..).find(|second| wait.is_over(*second < ends_after, patience, began + Duration::from_secs(*second)))
        };
        assert_eq!([0, 1, 1000].map(released_after), [10, 55, 55].map(Some));
    }
}
