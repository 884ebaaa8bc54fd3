//! Replicated time: the newest time in the log, plus the time that has passed since this replica applied or proposed that entry.
//!
//! `now` is the driver's monotonic time. A new leader continues from the time of the last applied entry, so replicated time neither jumps
//! back nor stops when the leader changes.

use roadstead_core::model::{Millis, Timestamp};

use crate::interface::Monotonic;

/// The newest time in the log, and the driver's time when this replica recorded it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    time: Timestamp,
    seen: Monotonic,
}

impl Clock {
    /// Records the time of an entry that was applied, or proposed by this leader.
    pub(crate) fn saw(&mut self, time: Timestamp, now: Monotonic) {
        if time > self.time {
            *self = Self { time, seen: now };
        }
    }

    /// The replicated time for an entry that is proposed now.
    pub(crate) fn at(&self, now: Monotonic) -> Timestamp {
        self.time.after(Millis(now.0.saturating_sub(self.seen.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_advances_between_entries_and_when_the_leader_changes() {
        let mut clock = Clock::default();
        clock.saw(Timestamp(1_000), Monotonic(50));
        assert_eq!(clock.at(Monotonic(80)), Timestamp(1_030));
        clock.saw(Timestamp(1_000), Monotonic(90));
        assert_eq!(clock.at(Monotonic(90)), Timestamp(1_040), "an empty entry repeats the time and does not stop the clock");
    }

    #[test]
    fn time_never_runs_backwards() {
        let mut clock = Clock::default();
        clock.saw(Timestamp(1_000), Monotonic(50));
        clock.saw(Timestamp(900), Monotonic(60));
        assert_eq!(clock.at(Monotonic(40)), Timestamp(1_000), "an earlier driver time adds nothing");
    }
}
