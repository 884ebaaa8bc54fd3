//! Daily windows of time in a time zone.
//!
//! This crate reads no time-zone database, and replicas may have different databases. So a window contains the UTC offsets of its zone,
//! which the server looked up when it received the window.
//!
//! A local time that daylight saving time skips counts with the offset from before the change: 02:30 becomes 03:30. A local time that occurs
//! twice means its first occurrence. So a window opens exactly once on each of its days.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Millis, Timestamp};

pub const DAY_MINUTES: u16 = 24 * 60;
/// The longest name of a time zone, in bytes.
pub const MAX_ZONE_BYTES: usize = 64;
/// The maximum number of UTC offsets in one window: two changes a year for twenty years, plus a reserve.
pub const MAX_OFFSETS: usize = 48;

const MINUTE_MS: u64 = 60_000;

/// A window that opens once a day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// Local time at which the window opens, in minutes after midnight.
    pub from: u16,
    /// Local time at which the window closes. If this time is not later than `from`, the window closes on the next day.
    pub until: u16,
    /// Name of the time zone, as in `Europe/Berlin`.
    pub zone: String,
    /// Offsets from UTC in seconds, each with the time from which it is valid. Sorted by time. The first offset also applies to all earlier times.
    pub offsets: Vec<(Timestamp, i32)>,
}

impl Window {
    /// Whether the window is open.
    #[must_use]
    pub fn is_open(&self, now: Timestamp) -> bool {
        self.opens_in(now) == Millis(0)
    }

    /// How long it takes until the window opens, in whole minutes; zero if it is open.
    #[must_use]
    pub fn opens_in(&self, now: Timestamp) -> Millis {
        self.opens_on(now, |_| true).unwrap_or_default()
    }

    /// Like [`Self::opens_in`], for a window that opens only on some dates, which are counted in local days since 1970. `None` if no date
    /// of the next week is chosen.
    pub(crate) fn opens_on(&self, now: Timestamp, is_chosen: impl Fn(i64) -> bool) -> Option<Millis> {
        let minute = (now.0 / MINUTE_MS).cast_signed();
        // The local date differs from the date in UTC by a day at most, and a period that is open may have begun the day before.
        let today = minute.div_euclid(i64::from(DAY_MINUTES));
        let next =
            (today - 2..=today + 8).filter(|date| is_chosen(*date)).map(|date| self.period(date)).find(|period| minute < period.end)?;
        Some(Millis(u64::try_from(next.start - minute).unwrap_or(0) * MINUTE_MS))
    }

    /// The period that begins on a local date, in minutes since 1970 in UTC.
    fn period(&self, date: i64) -> Range<i64> {
        let day = i64::from(DAY_MINUTES);
        let length = (i64::from(self.until) - i64::from(self.from) - 1).rem_euclid(day) + 1;
        let local = date * day + i64::from(self.from);
        let (start, end) = (self.in_utc(local), self.in_utc(local + length));
        // If the skipped hour leaves nothing of the period, the period keeps its usual length.
        start..if end > start { end } else { start + length }
    }

    /// Converts a local time. Both times are in minutes since 1970.
    fn in_utc(&self, local: i64) -> i64 {
        let mut offsets =
            self.offsets.iter().map(|(since, seconds)| ((since.0 / MINUTE_MS).cast_signed(), local - i64::from(seconds / 60)));
        let mut time = offsets.next().map_or(local, |(_, time)| time);
        for (change, with_next_offset) in offsets {
            // The time lies before the change, or the change skips it.
            if time < change || with_next_offset < change {
                break;
            }
            time = with_next_offset;
        }
        time
    }
}

impl fmt::Display for Window {
    /// Writes the window as users write it: `22:00-04:00 Europe/Berlin`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from, until] = [self.from, self.until].map(|minute| format!("{:02}:{:02}", minute / 60, minute % 60));
        write!(f, "{from}-{until} {}", self.zone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn window(from: u16, until: u16) -> Window {
        // Summer time begins at hour 1000.
        let offsets = vec![(Timestamp(0), 3600), (Timestamp(1000 * HOUR), 7200)];
        Window { from: from * 60, until: until * 60, zone: "Europe/Berlin".to_owned(), offsets }
    }

    #[test]
    fn a_window_may_pass_midnight_and_follows_summer_time() {
        let night = window(22, 4);
        let open: Vec<u64> = (0..24).filter(|hour| night.is_open(Timestamp(hour * HOUR))).collect();
        assert_eq!(open, [0, 1, 2, 21, 22, 23], "22:00 is 21:00 in UTC");
        let summer = (2400..2424).filter(|hour| night.is_open(Timestamp(hour * HOUR))).map(|hour| hour - 2400);
        assert_eq!(summer.collect::<Vec<_>>(), [0, 1, 20, 21, 22, 23]);
        let day = window(9, 17);
        assert!(day.is_open(Timestamp(8 * HOUR)) && !day.is_open(Timestamp(16 * HOUR)));
        assert_eq!(day.opens_in(Timestamp(6 * HOUR)), Millis(2 * HOUR));
        assert_eq!(day.opens_in(Timestamp(20 * HOUR)), Millis(12 * HOUR));
        assert_eq!(night.to_string(), "22:00-04:00 Europe/Berlin");
    }

    /// The minutes around hour 49 in which a window is open, counted from that hour. At that hour, 01:00 in UTC, the offset changes.
    fn open_around_change(from: u16, until: u16, [before, after]: [i32; 2]) -> Range<i64> {
        let offsets = vec![(Timestamp(0), before * 3600), (Timestamp(49 * HOUR), after * 3600)];
        let window = Window { from, until, zone: "Europe/Berlin".to_owned(), offsets };
        let at = |minute: i64| Timestamp((49 * HOUR).saturating_add_signed(minute * 60_000));
        let open: Vec<i64> = (-600..600).filter(|minute| window.is_open(at(*minute))).collect();
        let period = open[0]..open[open.len() - 1] + 1;
        assert_eq!(open, period.clone().collect::<Vec<_>>(), "it opens once");
        assert!((-600..period.start).all(|minute| at(minute).after(window.opens_in(at(minute))) == at(period.start)), "as announced");
        period
    }

    #[test]
    fn a_window_opens_once_and_as_announced_when_an_hour_is_skipped() {
        let open = |from, until| open_around_change(from, until, [1, 2]);
        assert_eq!(
            [open(120, 180), open(150, 165), open(120, 360), open(60, 150), open(240, 300)],
            [0..60, 30..45, 0..180, -60..30, 60..120]
        );
    }

    #[test]
    fn a_window_opens_once_and_as_announced_when_an_hour_is_repeated() {
        let open = |from, until| open_around_change(from, until, [2, 1]);
        assert_eq!([open(120, 180), open(120, 150), open(150, 240), open(240, 300)], [-60..60, -60..-30, -30..120, 120..180]);
    }
}
