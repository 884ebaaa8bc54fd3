//! How long requests wait for a tenant's other workloads when a pod behind the exposed Service is ready.

use std::time::Duration;

use tokio::time::Instant;

use crate::kube::gates::objects::Start;

/// How long the cluster's network is given to follow a new policy, selector or ready pod.
pub(super) const SPREADS_WITHIN: Duration = Duration::from_secs(2);
/// The wait while the pod of a StatefulSet is replaced, which is usually the database. It may use its grace period of 30 s, and its
/// successor must attach the disk.
const REPLACED_WITHIN: Duration = Duration::from_secs(55);

#[derive(Default)]
pub(super) struct PartlyStarted {
    /// Since when a pod behind the exposed Service has been ready.
    since: Option<Instant>,
    /// When another workload was last seen not ready after that.
    others_at: Option<Instant>,
    replaces_pod: bool,
}

impl PartlyStarted {
    /// Whether requests may be released. The gate notices by itself when kube-proxy has followed the exposed Service, but not when it has
    /// followed the Service of a later workload.
    pub(super) fn is_over(&mut self, start: Start, has_ending_pod: bool, patience: Duration, now: Instant) -> bool {
        self.others_at = if start == Start::Partly { Some(now) } else { self.others_at.filter(|at| now - *at < SPREADS_WITHIN) };
        if start < Start::Partly || start == Start::Complete && self.others_at.is_none() {
            *self = Self::default();
            return start == Start::Complete;
        }
        self.replaces_pod |= has_ending_pod;
        now - *self.since.get_or_insert(now) >= if self.replaces_pod { REPLACED_WITHIN } else { patience }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `at` gives the start in each second, and whether a pod is ending.
    fn released_after(at: impl Fn(u64) -> (Start, bool)) -> Option<u64> {
        let (began, mut wait) = (Instant::now(), PartlyStarted::default());
        (0..).find(|second| wait.is_over(at(*second).0, at(*second).1, Duration::from_secs(10), began + Duration::from_secs(*second)))
    }

    #[test]
    fn requests_wait_for_kube_proxy_only_if_another_workload_is_the_last_one() {
        let complete_after = |before| released_after(|second| (if second == 0 { before } else { Start::Complete }, false));
        assert_eq!([Start::Begun, Start::Nearly, Start::Partly].map(complete_after), [1, 1, 2].map(Some));
    }

    #[test]
    fn requests_wait_longer_for_the_successor_of_a_pod_but_not_for_ever() {
        let with_end = |ends_after| released_after(|second| (Start::Partly, second < ends_after));
        assert_eq!([0, 1, 1000].map(with_end), [10, 55, 55].map(Some));
    }
}
