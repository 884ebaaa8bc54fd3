//! The output of a benchmark: lines for people, then one line of JSON.

use anyhow::Result;
use serde::Serialize;
use serde_json::Value;

/// A measured value, its limit for passing, and whether the value passes.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Check {
    name: String,
    value: f64,
    limit: f64,
    ok: bool,
}

impl Check {
    /// The value must not be below the limit.
    pub(crate) fn at_least(name: &str, value: f64, limit: f64) -> Self {
        Self { name: name.to_owned(), value, limit, ok: value >= limit }
    }

    /// The value must not be above the limit.
    pub(crate) fn at_most(name: &str, value: f64, limit: f64) -> Self {
        Self { name: name.to_owned(), value, limit, ok: value <= limit }
    }

    /// The value must be below the limit.
    pub(crate) fn below(name: &str, value: f64, limit: f64) -> Self {
        Self { name: name.to_owned(), value, limit, ok: value < limit }
    }
}

/// The result of a benchmark.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    /// The name of the benchmark.
    pub(crate) bench: &'static str,
    /// The unit of `value`.
    pub(crate) unit: &'static str,
    /// The measured figure.
    pub(crate) value: f64,
    /// The figure divided by the peer's figure or by the limit.
    pub(crate) ratio: f64,
    /// All limits for passing.
    pub(crate) checks: Vec<Check>,
    /// Everything else that was measured.
    pub(crate) details: Value,
}

impl Report {
    /// Prints the checks, then the JSON as the last line. Returns whether all checks passed.
    pub(crate) fn print(&self) -> Result<bool> {
        for check in &self.checks {
            let word = if check.ok { "ok  " } else { "MISS" };
            eprintln!("{word} {}: {:.3} (limit {:.3})", check.name, check.value, check.limit);
        }
        println!("{}", serde_json::to_string(self)?);
        Ok(self.checks.iter().all(|check| check.ok))
    }
}

pub(crate) fn median(figures: &[f64]) -> f64 {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => 0.0,
        n if n % 2 == 1 => sorted[n / 2],
        n => f64::midpoint(sorted[n / 2 - 1], sorted[n / 2]),
    }
}

/// The smallest figure that this share of the figures does not exceed.
pub(crate) fn percentile(figures: &[f64], share: f64) -> f64 {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    let place = (1..=sorted.len()).position(|count| count as f64 >= share * sorted.len() as f64);
    place.map_or(f64::NAN, |place| sorted[place])
}
