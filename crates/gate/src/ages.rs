//! Counts the requests that have been in flight for long, without a timer for each one.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

/// A request is long after this time. It would probably outlast a drain, or let all held requests wait.
const LONG_AFTER: Duration = Duration::from_secs(2);
/// Requests that begin within this time count as equally old.
const STEP: Duration = Duration::from_millis(500);

/// A request counts until this value is dropped.
pub(crate) type Counted = Arc<()>;

/// The requests in flight by their start, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Ages(Vec<(Instant, Weak<()>)>);

impl Ages {
    pub(crate) fn begin(&mut self, now: Instant) -> Counted {
        self.0.last().filter(|(began, _)| now - *began < STEP).and_then(|(_, others)| others.upgrade()).unwrap_or_else(|| {
            let first = Arc::new(());
            self.0.retain(|(_, requests)| requests.strong_count() > 0);
            self.0.push((now, Arc::downgrade(&first)));
            first
        })
    }

    pub(crate) fn long(&self, now: Instant) -> usize {
        self.0.iter().filter(|(began, _)| now - *began >= LONG_AFTER).map(|(_, requests)| requests.strong_count()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_long_from_its_age_until_its_end() {
        let (mut ages, start) = (Ages::default(), Instant::now());
        let (first, _second, _later) = (ages.begin(start), ages.begin(start), ages.begin(start + STEP));
        assert_eq!([STEP, LONG_AFTER, LONG_AFTER + STEP].map(|passed| ages.long(start + passed)), [0, 2, 3]);
        drop(first);
        assert_eq!(ages.long(start + LONG_AFTER), 1);
    }
}
