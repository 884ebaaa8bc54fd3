//! Forecasts one hourly series: MSTL splits it into a trend, a daily and a weekly pattern, and each part is continued.
//!
//! A pattern that is fitted to noise makes a forecast worse. So each model must first predict the newest part of the series from the older
//! part, and a richer model is used only if it does that clearly better.

use roadstead_core::model::capacity::{Model, WEEK_HOURS};
use stlrs::{Mstl, Stl};

const DAY_HOURS: usize = 24;
/// A richer model is used if its squared error is at most this share of the error of the simpler model.
const CLEARLY_BETTER: f64 = 0.95;
/// Values that differ by this share count as equal.
const ROUNDING: f64 = 1e-12;

/// A forecast of one series.
#[derive(Debug)]
pub(crate) struct Fitted {
    pub(crate) model: Model,
    /// The values of the hours that follow the series.
    pub(crate) next_week: Vec<f64>,
}

/// The forecast of the model that suits the series best; `None` if that model cannot be computed.
pub(crate) fn best(series: &[f64]) -> Option<Fitted> {
    let series = without_outliers(series);
    let (older, newest) = series.split_at(series.len() - (series.len() / 3).min(WEEK_HOURS));
    let error = |model| Some(predict(older, model)?.iter().zip(newest).map(|(predicted, real)| (predicted - real).powi(2)).sum::<f64>());
    let (mut model, mut least) = (Model::Mean, error(Model::Mean)?);
    for richer in [Model::Day, Model::Week] {
        if least > 0.0
            && let Some(error) = error(richer).filter(|error| *error <= least * CLEARLY_BETTER)
        {
            (model, least) = (richer, error);
        }
    }
    Some(Fitted { model, next_week: predict(&series, model)? })
}

/// Like [`best`] for several series. A multiple of an earlier series is not fitted again: tenants of one size use all resources alike.
pub(crate) fn best_of_each(all: &[Vec<f64>]) -> Option<Vec<Fitted>> {
    let mut fitted = Vec::<Fitted>::new();
    for series in all {
        let scaled = all.iter().zip(&fitted).find_map(|(earlier, known)| {
            let factor = series.iter().zip(earlier).find(|(_, earlier)| **earlier != 0.0).map(|(own, earlier)| own / earlier)?;
            let is_multiple = series.iter().zip(earlier).all(|(own, earlier)| (own - factor * earlier).abs() <= own.abs() * ROUNDING);
            is_multiple.then(|| Fitted { model: known.model, next_week: known.next_week.iter().map(|value| value * factor).collect() })
        });
        fitted.push(scaled.or_else(|| best(series))?);
    }
    Some(fitted)
}

/// Limits the greatest and the smallest value to the next ones. One import of many tenants must not become a trend or a pattern.
fn without_outliers(series: &[f64]) -> Vec<f64> {
    let mut sorted = series.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted[..] {
        [_, low, .., high, _] => series.iter().map(|value| value.clamp(low, high)).collect(),
        _ => series.to_vec(),
    }
}

/// The week after a series. `None` if the series has less than two periods of a pattern, or the result is not finite.
fn predict(series: &[f64], model: Model) -> Option<Vec<f64>> {
    let periods: &[usize] = match model {
        Model::Mean => return Some(vec![mean_of_last(series, WEEK_HOURS); WEEK_HOURS]).filter(|week| week[0].is_finite()),
        Model::Day => &[DAY_HOURS],
        Model::Week => &[DAY_HOURS, WEEK_HOURS],
    };
    // The trend is smoothed over two weeks, so that it follows neither pattern.
    let mut smoothing = Stl::params();
    smoothing.trend_length(2 * WEEK_HOURS + 1);
    let parts = Mstl::params().stl_params(smoothing).fit(series, periods).ok()?;
    let level = mean_of_last(parts.trend(), DAY_HOURS);
    let patterns = |ahead: usize| -> f64 {
        parts.seasonal().iter().zip(periods).map(|(pattern, period)| pattern[series.len() - period + ahead % period]).sum()
    };
    let week: Vec<f64> = (0..WEEK_HOURS).map(|ahead| level + patterns(ahead)).collect();
    week.iter().all(|value| value.is_finite()).then_some(week)
}

fn mean_of_last(series: &[f64], hours: usize) -> f64 {
    let last = &series[series.len().saturating_sub(hours)..];
    last.iter().sum::<f64>() / last.len() as f64
}
