//! How long requests wait for a tenant's other workloads when a pod behind the exposed Service is ready.

use std::time::Duration;

use tokio::time::Instant;

use super::OTHERS_WITHIN;

/// For this long, the end of a StatefulSet's old pod does not count. It covers the default grace period.
const ENDS_WITHIN: Duration = Duration::from_secs(35);

pub(super) struct PartlyStarted {
    since: Instant,
    /// When the old pod of a StatefulSet was last seen ending.
    ending_at: Instant,
}

impl PartlyStarted {
    pub(super) fn at(now: Instant) -> Self {
        Self { since: now, ending_at: now }
    }

    pub(super) fn is_over(&mut self, is_ending: bool, patience: Duration, now: Instant) -> bool {
        self.ending_at = if is_ending { now.min(self.since + ENDS_WITHIN) } else { self.ending_at };
        now - self.since >= patience && now - self.ending_at >= OTHERS_WITHIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_begins_when_an_old_pod_has_ended_unless_that_pod_is_stuck() {
        let released_after = |ends_after: u64| {
            let began = Instant::now();
            let mut wait = PartlyStarted::at(began);
            (0..).find(|second| wait.is_over(*second <= ends_after, OTHERS_WITHIN, began + Duration::from_secs(*second)))
        };
        assert_eq!([0, 30, 1000].map(released_after), [10, 40, 45].map(Some));
    }
}
