//! `spill`: replays two real traces with `roadstead simulate` ([`fleet`]), and compares the bills with that of a planner that knows the future
//! ([`peer`]). The traces are [`customers`] who stay, and short [`jobs`].

mod fleet;
mod peer;
mod customers;
mod jobs;

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use serde_json::json;

pub(crate) use self::customers::year;
use crate::report::Report;
use crate::trace::data::Trace;

/// Runs the benchmark.
pub(crate) fn run(arguments: &[String]) -> Result<Report> {
    let (mut traces, mut seed) = (std::env::var_os("ROADSTEAD_TRACES").filter(|folder| !folder.is_empty()).map(PathBuf::from), 42);
    for pair in arguments.chunks(2) {
        match pair {
            [option, value] if option == "--traces" => traces = Some(value.into()),
            [option, value] if option == "--seed" => seed = value.parse().context("--seed needs a whole number")?,
            _ => bail!("spill accepts --traces FOLDER and --seed N"),
        }
    }
    let (pods, mut checks) = (Trace::read(traces.as_deref())?, Vec::new());
    let customers = customers::replay(&traces.unwrap_or_default().join("signups.csv"), seed, &mut checks)?;
    let worst = customers.iter().filter_map(|it| it["ratio_to_peer"].as_f64()).fold(0.0, f64::max);
    let details = json!({
        "peer": "a planner that knows the future, has the same lead times and lets no tenant wait",
        "seed": seed, "sign_ups": customers, "jobs": jobs::replay(pods, seed, &mut checks)?,
    });
    Ok(Report { bench: "spill", unit: "times the peer's bill", value: worst, ratio: worst / customers::MAX_BILL_RATIO, checks, details })
}
