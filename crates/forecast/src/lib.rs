//! Forecasts arrivals and growth of tenants from the fleet's history.
//!
//! This crate computes with floating-point numbers, so replicas need not get the same result. Only the leader calls [`next`], outside of
//! the replica's thread, and the result enters the log as integers. Modules in reading order: `series` (the history as numbers), `model`
//! (trend, day and week of one series), `margins` (how far growth has exceeded the models), `fill` (when a cluster will be full).

mod series;
mod model;
mod margins;
mod fill;

use roadstead_core::model::capacity::{ExpectedHour, Forecast, ForecastError, HOUR, Hour, Segment, SegmentForecast, WEEK_HOURS};
use roadstead_core::model::{FeatureLevel, Millis, RESOURCE_COUNT, Timestamp};
use roadstead_core::state::State;

pub use fill::full_at;

use self::series::{History, Series};

/// The hours of history that the first forecast needs.
pub const MIN_HISTORY_HOURS: usize = 24;
/// The time between two forecasts. A few more hours hardly change a model of four weeks.
pub const FORECAST_EVERY: Millis = Millis(6 * HOUR.0);

/// A new forecast; `None` if the stored forecast is recent, or the history is too short. Takes up to some seconds.
#[must_use]
pub fn next(state: &State, now: Timestamp) -> Option<Forecast> {
    let last = state.forecast();
    if state.level() < FeatureLevel::SPILLOVER || last.is_some_and(|last| now.since(last.made_at) < FORECAST_EVERY) {
        return None;
    }
    let history = History::of(state, Hour::of(now)).filter(|history| history.hours >= MIN_HISTORY_HOURS)?;
    let forecast = |(segment, series): (&Segment, &Series)| {
        let earlier = last.and_then(|last| Some((last.segments.iter().find(|known| known.segment == *segment)?, Hour::of(last.made_at))));
        let error = earlier.map_or_else(ForecastError::default, |(earlier, since)| error_so_far(earlier, since, history.first, series));
        let fitted = fit(segment, history.first, series).or_else(|| earlier.map(|(earlier, _)| earlier.clone()))?;
        Some(SegmentForecast { error, ..fitted })
    };
    let models = Forecast { made_at: now, segments: history.segments.iter().filter_map(forecast).collect(), margins: Vec::new() };
    Some(Forecast { margins: margins::all(state, &models, history.first), ..models })
}

/// The model of a segment; `None` if the history gives no usable model.
fn fit(segment: &Segment, first: Hour, series: &Series) -> Option<SegmentForecast> {
    let arrivals = model::best(&series.arrivals)?;
    let growth = model::best_of_each(&Vec::from_iter((0..RESOURCE_COUNT).map(|resource| series.hourly_growth(resource))))?;
    let mut week = vec![ExpectedHour::default(); WEEK_HOURS];
    let now = first.0 as usize + series.arrivals.len();
    for ahead in 0..WEEK_HOURS {
        // Conversions to integers saturate, so negative arrivals become 0.
        week[(now + ahead) % WEEK_HOURS] = ExpectedHour {
            arrivals_milli: (arrivals.next_week[ahead] * 1000.0).round() as u64,
            growth: std::array::from_fn(|resource| growth[resource].next_week[ahead].round() as i64),
        };
    }
    Some(SegmentForecast { segment: segment.clone(), model: arrivals.model, week, error: ForecastError::default() })
}

/// Adds the hours since an earlier forecast was made to its error.
fn error_so_far(earlier: &SegmentForecast, since: Hour, first: Hour, series: &Series) -> ForecastError {
    let mut error = earlier.error;
    for (hour, arrivals) in (first.0..).map(Hour).zip(&series.arrivals).filter(|(hour, _)| *hour >= since) {
        let arrivals = *arrivals as u64;
        error.hours += 1;
        error.arrivals += arrivals;
        error.missed_milli += earlier.at(hour).arrivals_milli.abs_diff(arrivals * 1000);
    }
    error
}
