//! When a cluster will be full: a straight line through its hourly peaks, by least squares.

use roadstead_core::model::capacity::{FillHistory, HOUR, Hour, WEEK_HOURS};
use roadstead_core::model::{Millis, Timestamp};

/// The fewest hours from which a trend is computed.
const MIN_HOURS: usize = 6;
/// A trend says nothing about a time further ahead than this.
const MAX_HOURS_AHEAD: f64 = 365.0 * 24.0;

/// When the trend of the last week reaches 100 percent; `now` if the cluster is full. `None` if that takes more than a year, or the history
/// is too short.
#[must_use]
pub fn full_at(history: &FillHistory, now: Timestamp) -> Option<Timestamp> {
    if history.present >= 100 {
        return Some(now);
    }
    let peaks = history.until(Hour::of(now)).peaks;
    let peaks = Some(&peaks[peaks.len().saturating_sub(WEEK_HOURS)..]).filter(|peaks| peaks.len() >= MIN_HOURS)?;
    let from_middle = |hour: usize| hour as f64 - (peaks.len() - 1) as f64 / 2.0;
    let covariance: f64 = peaks.iter().enumerate().map(|(hour, peak)| from_middle(hour) * f64::from(*peak)).sum();
    let percent_per_hour = covariance / (0..peaks.len()).map(|hour| from_middle(hour).powi(2)).sum::<f64>();
    let hours = f64::from(100 - history.present) / percent_per_hour;
    (0.0..=MAX_HOURS_AHEAD).contains(&hours).then(|| now.after(Millis((hours * HOUR.0 as f64) as u64)))
}
