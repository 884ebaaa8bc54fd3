//! Decides when a change is reported: at once if it may change a placement decision, otherwise after a delay. Pure: time is an argument.
//!
//! Each report becomes an entry in the replicated log, and hundreds of pods may be created or deleted per second. Therefore:
//! - A change is reported at once if the number of nodes, of ready nodes, of open nodes or of free static volumes has changed, or if a
//!   sum has changed by more than the capacity divided by [`SIGNIFICANT_PART`].
//! - Any other change is reported after [`MAX_DELAY`].
//! - Two reports are at least [`MIN_INTERVAL`] apart.
//! - The first report waits until it is known what autoscalers may add, but at most for [`GROWTH_TIMEOUT`]. Without this information, the
//!   report shows too little room, never too much.

use std::time::Duration;

use roadstead_core::model::{Capacity, Resource, Resources};

use super::tally::Census;

/// A change of a sum is significant if it exceeds the capacity divided by this number: half a percent.
const SIGNIFICANT_PART: u64 = 200;
/// Even the smallest change is reported after this time.
pub const MAX_DELAY: Duration = Duration::from_secs(10);
/// The shortest time between two reports.
pub const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// How long the first report waits for the autoscalers' limits. The wait begins when all other facts are known. During this time, a failed
/// list is retried five times.
pub(crate) const GROWTH_TIMEOUT: Duration = Duration::from_secs(20);

/// The part of a report that determines when the next report is due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Capacity and use, without the sizes of nodes.
    pub(crate) sums: Capacity,
    pub(crate) census: Census,
    /// Number of free static volumes.
    pub(crate) free_volumes: u64,
    /// UID and version of the cluster.
    pub(crate) identity: (String, String),
}

impl Summary {
    /// Whether the changes since `reported` may change a placement decision.
    fn may_change_decisions(&self, reported: &Self) -> bool {
        let nodes = |census: &Census| (census.nodes, census.ready, census.open);
        let moved = |resource: &Resource| {
            let capacity = self.sums.allocatable.get(*resource);
            let has_moved =
                |now: &Resources, before: &Resources| now.get(*resource).abs_diff(before.get(*resource)) > capacity / SIGNIFICANT_PART;
            has_moved(&self.sums.allocatable, &reported.sums.allocatable)
                || has_moved(&self.sums.used_by_others, &reported.sums.used_by_others)
        };
        nodes(&self.census) != nodes(&reported.census)
            || self.free_volumes != reported.free_volumes
            || self.identity != reported.identity
            || Resource::ALL.iter().any(moved)
    }
}

/// Delays the first report until the autoscalers' limits are known. All times are durations since the start of the inventory.
#[derive(Debug, Default)]
pub(crate) struct GrowthWait {
    /// When the capacity became known.
    since: Option<Duration>,
}

impl GrowthWait {
    /// Returns when the wait ends; `None` while the capacity is unknown.
    pub(crate) fn ends(&mut self, knows_capacity: bool, knows_growth: bool, now: Duration) -> Option<Duration> {
        if !knows_capacity {
            return None;
        }
        let since = *self.since.get_or_insert(now);
        Some(if knows_growth { since } else { since + GROWTH_TIMEOUT })
    }
}

/// Calculates when the next report is due. All times are durations since the start of the inventory.
#[derive(Debug, Default)]
pub(crate) struct ReportTimer {
    reported: Option<(Summary, Duration)>,
    /// When the next report is due; `None` if nothing has changed.
    due: Option<Duration>,
}

impl ReportTimer {
    /// Records a possible change, and returns when the next report is due.
    pub(crate) fn changed(&mut self, summary: &Summary, now: Duration) -> Option<Duration> {
        let due = match &self.reported {
            None => now,
            Some((reported, at)) if summary.may_change_decisions(reported) => now.max(*at + MIN_INTERVAL),
            Some(_) => now + MAX_DELAY,
        };
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
        self.due
    }

    /// Records that a report was sent.
    pub(crate) fn reported(&mut self, summary: Summary, now: Duration) {
        *self = Self { reported: Some((summary, now)), due: None };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roadstead_core::model::{Bytes, Millicores, Resources};

    const START: Duration = Duration::from_secs(100);

    fn summary(others_cpu: u64, open: u32) -> Summary {
        let all = |cpu| Resources { cpu: Millicores(cpu), memory: Bytes(1 << 40), pods: 10_000, ..Resources::default() };
        let used = Resources { cpu: Millicores(others_cpu), ..Resources::default() };
        let sums = Capacity { allocatable: all(1_000_000), used_by_others: used, nodes: Vec::new() };
        Summary { sums, census: Census { nodes: 9, ready: 9, open, ..Census::default() }, ..Summary::default() }
    }

    fn reported() -> ReportTimer {
        let mut timer = ReportTimer::default();
        assert_eq!(timer.changed(&summary(0, 9), START), Some(START));
        timer.reported(summary(0, 9), START);
        timer
    }

    #[test]
    fn a_change_that_may_change_decisions_is_reported_at_once() {
        let now = START + Duration::from_secs(3);
        assert_eq!(reported().changed(&summary(5_001, 9), now), Some(now));
        assert_eq!(reported().changed(&summary(0, 8), now), Some(now));
    }

    #[test]
    fn a_small_change_is_reported_after_the_delay_even_if_others_follow() {
        let (mut timer, now) = (reported(), START + Duration::from_secs(3));
        assert_eq!(timer.changed(&summary(1, 9), now), Some(now + MAX_DELAY));
        assert_eq!(timer.changed(&summary(5_000, 9), now + MAX_DELAY / 2), Some(now + MAX_DELAY));
        let later = now + MAX_DELAY / 2;
        assert_eq!(timer.changed(&summary(5_001, 9), later), Some(later));
    }

    #[test]
    fn small_changes_add_up_until_they_are_reported_at_once() {
        let (mut timer, mut now) = (reported(), START + MIN_INTERVAL);
        let first = (1..=5_001).find(|cpu| {
            now += Duration::from_micros(1);
            timer.changed(&summary(*cpu, 9), now) == Some(now)
        });
        assert_eq!(first, Some(5_001));
    }

    #[test]
    fn reports_are_never_closer_than_the_minimum_interval() {
        let mut timer = reported();
        let soon = START + MIN_INTERVAL / 4;
        assert_eq!(timer.changed(&summary(500_000, 9), soon), Some(START + MIN_INTERVAL));
        timer.reported(summary(500_000, 9), START + MIN_INTERVAL);
        assert_eq!(timer.changed(&summary(0, 9), START + MIN_INTERVAL + soon - START), Some(START + 2 * MIN_INTERVAL));
    }

    #[test]
    fn the_first_report_waits_for_the_capacity_without_limit_and_for_growth_briefly() {
        let mut growth_wait = GrowthWait::default();
        let later = START + 100 * GROWTH_TIMEOUT;
        assert_eq!(growth_wait.ends(false, true, START), None);
        assert_eq!(growth_wait.ends(false, false, later), None);
        assert_eq!(growth_wait.ends(true, false, later), Some(later + GROWTH_TIMEOUT));
        assert_eq!(growth_wait.ends(true, false, later + GROWTH_TIMEOUT), Some(later + GROWTH_TIMEOUT));
        assert_eq!(
            growth_wait.ends(true, true, later + GROWTH_TIMEOUT / 2),
            Some(later),
            "the wait ends at once, because the growth is known"
        );
    }
}
