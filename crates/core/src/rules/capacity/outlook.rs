//! Adapts the forecast's margins to the present: to the time of the week, and to a burst that has just arrived.
//!
//! The crate `roadstead-forecast` removes both effects from the history with these functions before it measures the margins, and the leader
//! adds them again. So a margin keeps its probability, but is small when few tenants arrive, and large when many do.

use crate::model::capacity::{Forecast, Growth, HISTORY_HOURS, HOUR, Hour, Outlook, STEP, STEPS_PER_HOUR, WEEK_HOURS};
use crate::model::{Millis, Resource, Timestamp};
use crate::state::State;

/// Growth counts as part of a burst for this number of steps, and less the older it is.
const BURST_STEPS: usize = 4;
/// The part of a burst that leaves within this number of steps is transient: about one lead time of a cluster.
const LEAVING_STEPS: usize = 3;
/// The fewest and the most arrivals that scale a margin, in thousandths of the week's mean. Tenants also grow while none arrive.
const ARRIVALS_PERMILLE: (u128, u128) = (333, 2000);

/// What the history says about the tenants that require one region, or about all tenants.
#[derive(Debug)]
pub struct Pattern<'a> {
    forecast: &'a Forecast,
    region: &'a str,
    /// Expected arrivals in each hour of the week, in thousandths of their mean.
    arrivals_permille: Vec<u128>,
    transient_permille: u32,
}

impl<'a> Pattern<'a> {
    /// `region` is empty for the whole fleet. `transient_permille` is the result of [`transient_permille`].
    #[must_use]
    pub fn new(forecast: &'a Forecast, region: &'a str, transient_permille: u32) -> Self {
        let arrivals = |hour| forecast.segments_of(region).map(|segment| u128::from(segment.at(Hour(hour)).arrivals_milli)).sum::<u128>();
        let week: Vec<u128> = (0..WEEK_HOURS as u64).map(arrivals).collect();
        let sum: u128 = week.iter().sum();
        let arrivals_permille = week.iter().map(|hour| (hour * 1000 * WEEK_HOURS as u128).checked_div(sum).unwrap_or(1000)).collect();
        Self { forecast, region, arrivals_permille, transient_permille }
    }

    /// The outlook after all changes until `now`.
    #[must_use]
    pub fn present(&self, state: &State, now: Timestamp) -> Outlook {
        let (first, end) = (Hour(Hour::of(now).0.saturating_sub(BURST_STEPS.div_ceil(STEPS_PER_HOUR) as u64)), now.after(Millis(1)));
        self.after(&surprises(state, self.forecast, self.region, first, end), end)
    }

    /// The outlook at the time `end`, after the [`surprises`] until then.
    #[must_use]
    pub fn after(&self, surprises: &[Growth], end: Timestamp) -> Outlook {
        let last_step = Millis(end.0.saturating_sub(1) % STEP.0 + 1);
        let leaving = |resource| saturated(burst(surprises, last_step, resource) * i128::from(self.transient_permille) / 1000);
        Outlook { activity_permille: self.activity_permille(end), leaving: std::array::from_fn(leaving) }
    }

    /// The square root of the arrivals within the next hour, because the spread of a sum of independent arrivals grows like that.
    fn activity_permille(&self, now: Timestamp) -> u64 {
        let of = |hour: u64| self.arrivals_permille[(hour % WEEK_HOURS as u64) as usize];
        let (hour, passed, length) = (Hour::of(now).0, u128::from(now.0 % HOUR.0), u128::from(HOUR.0));
        let arrivals = (of(hour) * (length - passed) + of(hour + 1) * passed) / length;
        (1000 * arrivals.clamp(ARRIVALS_PERMILLE.0, ARRIVALS_PERMILLE.1)).isqrt() as u64
    }
}

/// For each step from the hour `first` until just before `end`: the growth of a region's tenants, minus what the forecast expects.
#[must_use]
pub fn surprises(state: &State, forecast: &Forecast, region: &str, first: Hour, end: Timestamp) -> Vec<Growth> {
    let unexpected = |begin: u64| {
        let expected = forecast.expected_growth(region, Timestamp(begin), STEP.min(end.since(Timestamp(begin))));
        expected.map(|amount| saturated(-amount))
    };
    let mut steps: Vec<Growth> = (first.start().0..end.0).step_by(STEP.0 as usize).map(unexpected).collect();
    for (hour, _, demand) in state.demand_since(first).filter(|(_, segment, _)| region.is_empty() || segment.region == region) {
        for (step, growth) in steps.iter_mut().skip((hour.0 - first.0) as usize * STEPS_PER_HOUR).zip(&demand.growth) {
            step.iter_mut().zip(growth).for_each(|(sum, more)| *sum = sum.saturating_add(*more));
        }
    }
    steps
}

/// The share of a burst that has soon left again in the history of a forecast, in thousandths: 0 in a fleet whose tenants stay. Fitted to
/// the fleet's CPU by least squares. Reads the whole history, so callers keep the result.
#[must_use]
pub fn transient_permille(state: &State, forecast: &Forecast) -> u32 {
    let (end, cpu) = (Hour::of(forecast.made_at), Resource::Cpu as usize);
    let Some((first, ..)) = state.demand_since(Hour(end.0.saturating_sub(HISTORY_HOURS))).next() else { return 0 };
    let (mut products, mut squares) = (0_i128, 0_i128);
    for window in surprises(state, forecast, "", first, end.start()).windows(BURST_STEPS + LEAVING_STEPS) {
        let (before, after) = window.split_at(BURST_STEPS);
        let (arrived, left) = (burst(before, STEP, cpu), -after.iter().map(|step| i128::from(step[cpu])).sum::<i128>());
        products = products.saturating_add(arrived.saturating_mul(left));
        squares = squares.saturating_add(arrived.saturating_mul(arrived));
    }
    products.saturating_mul(1000).checked_div(squares).map_or(0, |share| share.clamp(0, 1000) as u32)
}

/// How far a resource is above its mean of the last [`BURST_STEPS`]. The last of the surprises has the length `last_step`.
fn burst(surprises: &[Growth], last_step: Millis, resource: usize) -> i128 {
    let length = BURST_STEPS as u64 * STEP.0;
    let ages = std::iter::once(last_step.0 / 2).chain((last_step.0 + STEP.0 / 2..length).step_by(STEP.0 as usize));
    surprises.iter().rev().zip(ages).map(|(step, age)| i128::from(step[resource]) * i128::from(length - age) / i128::from(length)).sum()
}

fn saturated(amount: i128) -> i64 {
    amount.clamp(i64::MIN.into(), i64::MAX.into()) as i64
}
