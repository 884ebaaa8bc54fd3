//! Maintenance windows as they are stored. [`crate::rules::maintenance`] decides which windows a move needs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Millis, Name, Revision, Timestamp, Window};

/// The maximum number of maintenance windows. The leader reads all of them for each move that may begin.
pub const MAX_WINDOWS: usize = 256;
/// The maximum number of times in one window: one for each day and night of a week.
pub const MAX_TIMES: usize = 14;
/// The maximum number of clusters, of classes, and of tenants that one window names.
pub const MAX_NAMES: usize = 1000;
/// The value of [`WeeklyTime::days`] for a window that opens every day.
pub const EVERY_DAY: u8 = 0x7f;

/// How far ahead a common opening of several windows is searched. Windows repeat weekly, except for changes to and from summer time.
pub(crate) const HORIZON: Millis = Millis::from_secs(15 * 24 * 3600);
/// 1 January 1970 was a Thursday.
const FIRST_WEEKDAY: i64 = 3;

/// By how many milliseconds replicated time is behind the leader's wall clock; negative if it is ahead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockLag(pub i64);

/// A period that returns on some days of each week.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeeklyTime {
    /// The period as the operator wrote it, as in `Sat,Sun 22:00-04:00 Europe/Berlin`.
    pub text: String,
    /// The days on which the period begins. Bit 0 is Monday.
    pub days: u8,
    /// The local times. If both times are equal, the period lasts a whole day.
    pub hours: Window,
}

impl WeeklyTime {
    /// How long it takes until the period begins; zero during the period.
    fn begins_in(&self, now: Timestamp) -> Millis {
        self.hours.opens_on(now, |date| self.days & (1 << (date + FIRST_WEEKDAY).rem_euclid(7)) != 0).unwrap_or(HORIZON)
    }
}

/// A maintenance window as an operator declares it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowSpec {
    pub name: Name,
    /// When the window is open.
    pub times: Vec<WeeklyTime>,
    /// Moves from and to these clusters need the window.
    pub clusters: BTreeSet<Name>,
    /// Moves of tenants of these classes need the window.
    pub classes: BTreeSet<Name>,
    /// Moves of these tenants need the window, instead of the windows of their classes.
    pub tenants: BTreeSet<Name>,
}

/// The stored record of a maintenance window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceWindow {
    /// What the operator declared.
    pub spec: WindowSpec,
    /// The log entry that changed the window last.
    pub changed: Revision,
}

impl MaintenanceWindow {
    /// How long it takes until the window opens; zero while it is open. `now` is the time of a wall clock.
    #[must_use]
    pub fn opens_in(&self, now: Timestamp) -> Millis {
        self.spec.times.iter().map(|time| time.begins_in(now)).min().unwrap_or(HORIZON)
    }
}
