//! `spill`: replays a real trace on a fleet whose own machines hold 80 % of the peak, and rents the rest.
//!
//! The real core and the real forecast decide in virtual time ([`fleet`]). Only the world is a model: the provider with its lead times and
//! its bill ([`provider`]), and the agents ([`agents`]). The bill is compared with that of a planner that knows the future
//! ([`peer`]), and divided into [`parts`]. The load is the busy last five weeks of the trace, once and twice; further copies are shifted by
//! whole weeks and days.

mod agents;
mod fleet;
mod parts;
mod peer;
mod provider;

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use roadstead_core::model::{Bytes, Millicores, PodSize};
use serde_json::{Value, json};

use self::fleet::Fleet;
use self::provider::{LEAD_S, MEAN_LEAD_S};
use crate::report::{Check, Report};
use crate::trace::data::{Load, Pod, Trace};

const HOUR_S: u64 = 3600;
const DAY_S: u64 = 24 * HOUR_S;
/// The weeks at the end of the trace that are replayed. They contain more than 99 % of its arrivals.
const WEEKS: u64 = 5;
const LENGTH_S: u64 = WEEKS * 7 * DAY_S;
/// Own machines hold this share of the peaks of CPU and of memory, in percent.
const OWN_PERCENT: u64 = 80;
/// The pool's probability, in thousandths: the lowest whole percentage with which at most 1 % wait, with one copy and with two.
const PROBABILITY: u32 = 960;
/// Limits for passing: tenants that wait longer than a minute in percent, and the bill divided by the peer's bill.
const MAX_WAITING_PERCENT: f64 = 1.0;
const MAX_BILL_RATIO: f64 = 1.15;

/// Arguments of the command line.
struct Options {
    traces: Option<PathBuf>,
    seed: u64,
    /// The numbers of copies of the trace, one for each replay.
    copies: Vec<u64>,
    probability: u32,
}

impl Options {
    fn of(arguments: &[String]) -> Result<Self> {
        let traces = std::env::var_os("ROADSTEAD_TRACES").filter(|folder| !folder.is_empty()).map(PathBuf::from);
        let mut options = Self { traces, seed: 42, copies: vec![1, 2], probability: PROBABILITY };
        let mut arguments = arguments.iter();
        while let Some(option) = arguments.next() {
            let value = arguments.next().with_context(|| format!("{option} needs a value"))?;
            let not_a_number = || format!("{option} needs a whole number, not {value}");
            match option.as_str() {
                "--traces" => options.traces = Some(value.into()),
                "--seed" => options.seed = value.parse().with_context(not_a_number)?,
                "--copies" => options.copies = vec![value.parse().with_context(not_a_number)?],
                "--permille" => options.probability = value.parse().with_context(not_a_number)?,
                _ => bail!("spill accepts --traces FOLDER, --seed N, --copies N and --permille N"),
            }
        }
        Ok(options)
    }
}

/// Runs the benchmark.
pub(crate) fn run(arguments: &[String]) -> Result<Report> {
    let options = Options::of(arguments)?;
    let trace = busy_weeks(Trace::read(options.traces.as_deref())?);
    let (mut checks, mut replays, mut worst) = (Vec::new(), Vec::new(), 0.0_f64);
    for &copies in &options.copies {
        let offsets = (0..copies).map(|copy| (copy % WEEKS * 7 + copy / WEEKS) * DAY_S % LENGTH_S);
        let (ratio, details) = replay(&trace.shifted(offsets), copies, &options, &mut checks)?;
        worst = worst.max(ratio);
        replays.push(details);
    }
    let details = json!({
        "peer": "a planner that knows the future, has the same lead times and lets no tenant wait",
        "seed": options.seed, "probability_permille": options.probability, "replays": replays,
    });
    Ok(Report { bench: "spill", unit: "times the peer's bill", value: worst, ratio: worst / MAX_BILL_RATIO, checks, details })
}

/// The end of the trace. Pods that were created earlier exist from its first second on.
fn busy_weeks(trace: Trace) -> Trace {
    let first = trace.pods.iter().map(|pod| pod.end).max().unwrap_or(0).saturating_sub(LENGTH_S);
    let cut = |pod: &Pod| Pod { start: pod.start.saturating_sub(first), end: pod.end.saturating_sub(first), ..*pod };
    Trace { pods: trace.pods.iter().map(cut).collect(), nodes: trace.nodes }
}

/// Replays one load, and adds its checks. Returns the bill divided by the peer's bill, and the details.
fn replay(load: &Load, copies: u64, options: &Options, checks: &mut Vec<Check>) -> Result<(f64, Value)> {
    let own = PodSize { cpu: Millicores(load.peak.cpu.0 * OWN_PERCENT / 100), memory: Bytes(load.peak.memory.0 * OWN_PERCENT / 100) };
    let [peer, bound] = [MEAN_LEAD_S, LEAD_S.start].map(|lead_s| peer::bill_with_foresight(load, own, lead_s));
    let outcome = Fleet::new(load, own, options.probability, options.seed)?.replay(load)?;
    let waiting_percent = 100.0 * outcome.waited as f64 / load.arrivals() as f64;
    let (ratio, ratio_to_bound) = (outcome.bill / peer, outcome.bill / bound);
    checks.extend([
        Check::at_most(&format!("{copies}x: tenants that wait longer than 60 s, in percent"), waiting_percent, MAX_WAITING_PERCENT),
        Check::at_most(&format!("{copies}x: bill divided by the peer's bill"), ratio, MAX_BILL_RATIO),
        Check::at_most(&format!("{copies}x: highest share of a spending limit that was used"), outcome.limit_share, 1.0),
        Check::at_most(&format!("{copies}x: hours from the peak until all tenants are home"), outcome.hours_until_home, 24.0),
    ]);
    let details = json!({
        "copies": copies, "arrivals": load.arrivals(), "peak_cores": load.peak.cpu.0 / 1000, "waited": outcome.waited,
        "bill": outcome.bill, "bill_by_the_service": outcome.recorded_bill, "lower_bound": bound, "clusters": outcome.clusters,
        "moves_home": outcome.moves, "forecast_error_percent": outcome.forecast_error_percent, "forecast_model": outcome.forecast_model,
        "parts_of_the_bill": outcome.parts,
        "peer_bill": peer, "ratio_to_peer": ratio, "ratio_to_lower_bound": ratio_to_bound,
    });
    Ok((ratio, details))
}
