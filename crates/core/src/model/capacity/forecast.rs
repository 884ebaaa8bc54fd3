//! The stored forecast of arrivals and growth, in integers. The crate `roadstead-forecast` computes it from the history.
//!
//! A model covers one week and then repeats. So the last good model stays in use for as long as no newer model arrives.

use serde::{Deserialize, Serialize};

use super::{Growth, HOUR, Hour, MAX_SEGMENTS, STEP, Segment};
use crate::model::{Millis, RESOURCE_COUNT, Rejection, Resources, Timestamp};

/// The hours of a model.
pub const WEEK_HOURS: usize = 7 * 24;
/// The lengths of time for which margins are stored, in steps of the history.
pub const MARGIN_STEPS: [u64; 6] = [1, 2, 3, 4, 6, 12];
/// The probabilities for which margins are stored, in thousandths.
pub const MARGIN_PERMILLES: [u64; 7] = [500, 800, 900, 950, 980, 990, 999];
/// The most that a burst or a dip changes a margin, in percent. The rest always stays, because a burst may begin a lasting rise.
pub const MAX_LEAVING_PERCENT: u8 = 50;

/// What a model contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Model {
    /// The mean of the last week.
    Mean,
    /// A trend and a daily pattern.
    Day,
    /// A trend, a daily and a weekly pattern.
    Week,
}

impl Model {
    /// The name in answers.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Mean => "mean",
            Self::Day => "trend+day",
            Self::Week => "trend+day+week",
        }
    }
}

/// What is expected of a segment in one hour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectedHour {
    /// New tenants, in thousandths.
    pub arrivals_milli: u64,
    /// The change of all tenants' requests.
    pub growth: Growth,
}

/// How far earlier forecasts of hourly arrivals were from what happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForecastError {
    /// The number of hours that were compared.
    pub hours: u32,
    /// The sum of the absolute errors, in thousandths of a tenant.
    pub missed_milli: u64,
    /// The tenants that arrived in these hours.
    pub arrivals: u64,
}

impl ForecastError {
    /// The sum of the errors in percent of the arrivals; `None` if no tenant arrived.
    #[must_use]
    pub fn percent(self) -> Option<u64> {
        (self.missed_milli / 10).checked_div(self.arrivals)
    }
}

/// The forecast for one segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentForecast {
    pub segment: Segment,
    /// What the model of arrivals contains.
    pub model: Model,
    /// [`WEEK_HOURS`] hours. The index of an hour is its number modulo that length.
    pub week: Vec<ExpectedHour>,
    /// The error so far.
    pub error: ForecastError,
}

impl SegmentForecast {
    /// What is expected in an hour.
    #[must_use]
    pub fn at(&self, hour: Hour) -> ExpectedHour {
        self.week.get((hour.0 % WEEK_HOURS as u64) as usize).copied().unwrap_or_default()
    }
}

/// How far growth has exceeded the model in the past, at an average moment. An [`Outlook`] adapts it to the present.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Margins {
    /// The region that the tenants require; empty for all tenants of the fleet.
    pub region: String,
    /// For each of [`MARGIN_STEPS`] and each of [`MARGIN_PERMILLES`]: the excess within that time, which was not passed with that probability.
    pub excess: [[Resources; MARGIN_PERMILLES.len()]; MARGIN_STEPS.len()],
}

impl Margins {
    pub(crate) fn at(&self, resource: usize, lead: Millis, permille: u32) -> u64 {
        let by_length = self.excess.map(|row| between(&MARGIN_PERMILLES, &row.map(|sum| sum.to_array()[resource]), permille.into()));
        between(&MARGIN_STEPS.map(|steps| steps * STEP.0), &by_length, lead.0)
    }
}

/// The forecast of the whole fleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forecast {
    /// When the forecast was made.
    pub made_at: Timestamp,
    /// The segments, in ascending order.
    pub segments: Vec<SegmentForecast>,
    /// The margins of each required region, then those of the whole fleet.
    pub margins: Vec<Margins>,
}

impl Forecast {
    /// The growth that the tenants of `margins` do not exceed within `lead` with this probability. Never negative: an expected decline
    /// frees no capacity.
    #[must_use]
    pub fn rise(&self, margins: &Margins, outlook: &Outlook, now: Timestamp, lead: Millis, permille: u32) -> Resources {
        let margin = |resource| outlook.adapt(margins.at(resource, lead, permille), resource);
        let expected = self.expected_growth(&margins.region, now, lead.min(Millis(HOUR.0 * WEEK_HOURS as u64)));
        Resources::from_array(std::array::from_fn(|resource| {
            u64::try_from(expected[resource].max(0) + margin(resource)).unwrap_or(u64::MAX)
        }))
    }

    /// The segments that require a region; all segments if `region` is empty.
    pub(crate) fn segments_of(&self, region: &str) -> impl Iterator<Item = &SegmentForecast> {
        self.segments.iter().filter(move |found| region.is_empty() || found.segment.region == region)
    }

    pub(crate) fn expected_growth(&self, region: &str, now: Timestamp, length: Millis) -> [i128; RESOURCE_COUNT] {
        let (end, mut sum) = (now.after(length), [0; RESOURCE_COUNT]);
        for hour in (Hour::of(now).0..=Hour::of(end).0).map(Hour) {
            let overlap = end.min(hour.start().after(HOUR)).since(now.max(hour.start()));
            for segment in self.segments_of(region) {
                for (sum, growth) in sum.iter_mut().zip(segment.at(hour).growth) {
                    *sum += i128::from(growth) * i128::from(overlap.0);
                }
            }
        }
        // If each hour were rounded, a steady forecast would dip whenever the time spans two hours.
        sum.map(|sum| sum / i128::from(HOUR.0))
    }

    /// Checks that the forecast has a bounded size.
    pub(crate) fn check(&self) -> Result<(), Rejection> {
        let is_bounded = self.segments.len().max(self.margins.len()) <= MAX_SEGMENTS + 1;
        if is_bounded && self.segments.iter().all(|segment| segment.week.len() == WEEK_HOURS) {
            return Ok(());
        }
        Err(Rejection::Invalid { field: "forecast".to_owned(), problem: "has too many segments, or does not cover a week".to_owned() })
    }
}

/// The value at `x` on the straight lines from the origin through the given points. After the last point, the value stays the same.
fn between(xs: &[u64], ys: &[u64], x: u64) -> u64 {
    let mut before = (0, 0);
    for (next_x, next_y) in xs.iter().copied().zip(ys.iter().copied()) {
        if x <= next_x {
            let weighted = u128::from(before.1) * u128::from(next_x - x) + u128::from(next_y) * u128::from(x - before.0);
            return (weighted / u128::from(next_x - before.0)) as u64;
        }
        before = (next_x, next_y);
    }
    before.1
}

/// How the present differs from an average moment of the history, for the tenants of one region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outlook {
    /// The factor for margins, in thousandths. Never 0.
    pub activity_permille: u64,
    /// The recent growth that is expected to leave again soon. Negative after a dip.
    pub leaving: Growth,
}

impl Outlook {
    /// The margin of a resource at this moment.
    pub(crate) fn adapt(&self, usual: u64, resource: usize) -> i128 {
        let margin = i128::from(usual) * i128::from(self.activity_permille) / 1000;
        let most = margin * i128::from(MAX_LEAVING_PERCENT) / 100;
        margin - i128::from(self.leaving[resource]).clamp(-most, most)
    }
}
