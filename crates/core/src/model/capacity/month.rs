//! Calendar months in UTC, for bills and monthly limits.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::Timestamp;

const DAY_MS: u64 = 24 * 3600 * 1000;
/// Days of a year before each month, without a leap day.
const DAYS_BEFORE: [u64; 12] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
/// The Gregorian calendar repeats after this number of days and months.
const CYCLE: (u64, u64) = (146_097, 4800);

/// A month, counted from January 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Month(pub u64);

impl Month {
    /// The month that contains a time.
    #[must_use]
    pub fn of(time: Timestamp) -> Self {
        // The estimate from the mean length of a month is wrong by at most one month.
        let estimate = time.0 / DAY_MS * CYCLE.1 / CYCLE.0;
        [estimate + 1, estimate].into_iter().map(Self).find(|month| month.start() <= time).unwrap_or(Self(estimate.saturating_sub(1)))
    }

    /// The first moment of the month.
    #[must_use]
    pub fn start(self) -> Timestamp {
        let (years, month) = (self.0 / 12, (self.0 % 12) as usize);
        let leap_days_until = |year: u64| year / 4 - year / 100 + year / 400;
        let last_february = if month < 2 { 1969 + years } else { 1970 + years };
        let days = 365 * years + DAYS_BEFORE[month] + leap_days_until(last_february) - leap_days_until(1969);
        Timestamp(days.saturating_mul(DAY_MS))
    }

    /// The first moment after the month.
    #[must_use]
    pub fn end(self) -> Timestamp {
        Self(self.0 + 1).start()
    }
}

impl fmt::Display for Month {
    /// Writes the month as in `2031-04`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:02}", 1970 + self.0 / 12, self.0 % 12 + 1)
    }
}
