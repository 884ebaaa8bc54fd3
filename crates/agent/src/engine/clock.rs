//! Time for the engine: a wall clock that never jumps, and the timer that wakes up the main loop.

use std::time::SystemTime;

use roadstead_core::model::{Millis, Timestamp};
use tokio::time::Instant;

/// Wall time that follows the monotonic clock, so that it never jumps while the agent runs.
///
/// Agents with different clocks share only the times that are stored in the cluster, such as the start of a removal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    started: Instant,
    started_at: Timestamp,
}

impl Clock {
    /// Starts a clock at the system's current time.
    pub(super) fn start() -> Self {
        let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self { started: Instant::now(), started_at: Timestamp(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX)) }
    }

    pub(super) fn now(&self) -> Timestamp {
        self.started_at.after(Millis(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)))
    }
}

/// The next time at which the main loop must run even if there is no event.
#[derive(Debug, Default)]
pub(super) struct WakeUp(Option<Instant>);

impl WakeUp {
    /// Whether `time` has passed. If not, schedules a wake-up at `time`.
    pub(super) fn check_or_schedule(&mut self, time: Instant) -> bool {
        let has_passed = Instant::now() >= time;
        if !has_passed {
            self.0 = Some(self.0.map_or(time, |earliest| earliest.min(time)));
        }
        has_passed
    }

    /// Waits until the earliest scheduled wake-up. Never returns if no wake-up is scheduled.
    pub(super) async fn wait(&mut self) {
        match self.0 {
            Some(time) => tokio::time::sleep_until(time).await,
            None => std::future::pending().await,
        }
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_loop_wakes_up_once_at_the_earliest_scheduled_time() {
        let (start, mut wake_up) = (Instant::now(), WakeUp::default());
        assert!(wake_up.check_or_schedule(start));
        assert!(!wake_up.check_or_schedule(start + Duration::from_secs(3)));
        assert!(!wake_up.check_or_schedule(start + Duration::from_secs(2)));
        wake_up.wait().await;
        assert_eq!(start.elapsed(), Duration::from_secs(2));
        assert!(tokio::time::timeout(Duration::from_secs(60), wake_up.wait()).await.is_err(), "no other wake-up is scheduled");
    }
}
