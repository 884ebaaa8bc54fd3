//! Lets a move wait for uploads, downloads and slow answers while the tenant still serves, because a drain lets every other client wait.

use std::time::{Duration, Instant};

use roadstead_core::model::migration::GateState;

/// How long a stop is put off. Applications with long polling always have long requests.
const PATIENCE: Duration = Duration::from_secs(120);

/// Since when a gate has had long requests without a break.
#[derive(Debug, Default)]
pub(crate) struct LongRequests(Option<Instant>);

impl LongRequests {
    /// Whether the stop should wait, if the gate has `count` long requests. Callers give 0 outside of the copy, so that the next move waits again.
    pub(crate) fn delay_stop(&mut self, count: usize, now: Instant) -> bool {
        self.0 = (count > 0).then(|| self.0.unwrap_or(now));
        self.0.is_some_and(|since| now - since < PATIENCE)
    }
}

/// What a gate reports if `count` requests have outlasted its drain.
pub(crate) fn outlasted(count: usize) -> GateState {
    GateState::Failed(format!("the tenant was stopped with requests in flight, which may have failed: {count}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_waits_for_long_requests_but_not_for_ever() {
        let (mut long, start) = (LongRequests::default(), Instant::now());
        let seen = [(0, 0), (1, 1), (2, 120), (1, 121), (0, 122), (1, 123)];
        let delays = seen.map(|(count, second)| long.delay_stop(count, start + Duration::from_secs(second)));
        assert_eq!(delays, [false, true, true, false, false, true]);
    }
}
