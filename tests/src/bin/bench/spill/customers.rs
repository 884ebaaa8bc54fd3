//! Customers who stay: real sign-ups with the default settings, and a generated year that measures the speed of a replay.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use roadstead_core::model::{Bytes, Millicores, PodSize, Timestamp};
use serde_json::{Value, json};

use super::fleet::{DAY_S, Fleet, History, NODE, NODE_HOUR, Row, START_S};
use super::peer;
use crate::chance::Chance;
use crate::report::{Check, Report};

/// The bill divided by the peer's bill must not be above this limit.
pub(super) const MAX_BILL_RATIO: f64 = 1.1;
const TENANTS_PER_NODE: u64 = 25;
/// Own clusters have the machines for this number of tenants, which is below their high-water mark.
const TENANTS_PER_CLUSTER: u64 = 800;
/// The day of the trace on which own machines are doubled: the middle of its sixth month.
const DOUBLED_ON_DAY: i64 = 167;
/// The generated year: its tenants, those that own machines hold, and the percentage that leaves.
const YEAR: (usize, u64, usize) = (50_000, 30_000, 10);
const MAX_YEAR_S: f64 = 60.0;

fn size_of(tenants: u64) -> PodSize {
    PodSize { cpu: Millicores(tenants * NODE.cpu.0 / TENANTS_PER_NODE), memory: Bytes(tenants * (2 << 30)) }
}

fn clusters_for(tenants: u64) -> Vec<PodSize> {
    (0..tenants).step_by(TENANTS_PER_CLUSTER as usize).map(|before| size_of((tenants - before).min(TENANTS_PER_CLUSTER))).collect()
}

/// Replays the sign-ups on own machines of three sizes, and adds the checks.
pub(super) fn replay(file: &Path, seed: u64, checks: &mut Vec<Check>) -> Result<Vec<Value>> {
    let bytes =
        std::fs::read(file).with_context(|| format!("failed to read {}; docs/reference/benchmarks.md describes it", file.display()))?;
    let (trace, second) = (roadstead_replay::trace::read(&bytes, None)?, |at: Timestamp| at.0 as i64 / 1000);
    let history = History(
        trace.entries.iter().map(|it| Row { size: size_of(1), created: it.created.map(second), deleted: it.deleted.map(second) }).collect(),
    );
    let first = history.0.iter().filter(|row| row.created.is_none()).count() as u64;
    let last = history.0.iter().filter(|row| row.deleted.is_none()).count() as u64;
    let mut details = Vec::new();
    for percent in [30, 60, 90] {
        let own = first + last.saturating_sub(first) * percent / 100;
        // The limits pay for one and a half times what own machines lack in the end.
        let hour = (1.5 * NODE_HOUR * last.saturating_sub(own).div_ceil(TENANTS_PER_NODE) as f64).ceil();
        let fleet = Fleet {
            own: clusters_for(own),
            doubled: None,
            settings: json!({"spendingLimit": {"hour": hour, "month": 744.0 * hour}}),
            seed,
        };
        let (run, peer) = (fleet.simulate(&history)?, peer::bill_with_foresight(&history, size_of(own)));
        let day = second(trace.period.0) + DOUBLED_ON_DAY * DAY_S;
        let doubled = Fleet { doubled: Some(day), ..fleet.clone() }.simulate(&history)?;
        let check = |what: &str, value, limit| Check::at_most(&format!("sign-ups, full at {percent} %: {what}"), value, limit);
        checks.extend([
            check("later tenants that wait longer than 60 s, in percent", run.number("/waiting/percent")?, 1.0),
            check("bill divided by the peer's bill", run.bill()? / peer, MAX_BILL_RATIO),
            check("highest share of a spending limit that was used", run.limit_share(&fleet)?, 1.0),
            check("hours from the doubling until all tenants are home", doubled.hours_until_home(day, history.end()), 24.0),
            check("second moves of a tenant", doubled.number("/moves/total")? - doubled.number("/moves/tenants")?, 0.0),
        ]);
        details.push(json!({
            "full_at_percent": percent, "waiting": run.0["waiting"], "moves": run.0["moves"], "bill": run.bill()?, "peer_bill": peer,
            "ratio_to_peer": run.bill()? / peer, "moves_if_doubled": doubled.0["moves"],
        }));
    }
    Ok(details)
}

/// The benchmark `simulate`.
pub(crate) fn year() -> Result<Report> {
    let ((tenants, own, leaving_percent), mut chance, length) = (YEAR, Chance::new(1), 365 * DAY_S as usize);
    let row = |_| {
        let created = chance.below(length);
        let deleted = (chance.below(100) < leaving_percent).then(|| created + chance.below(length - created));
        Row { size: size_of(1), created: Some(START_S + created as i64), deleted: deleted.map(|at| START_S + at as i64) }
    };
    let (history, began) = (History((0..tenants).map(row).collect()), Instant::now());
    let run = Fleet { own: clusters_for(own), ..Fleet::default() }.simulate(&history)?;
    let seconds = began.elapsed().as_secs_f64();
    let checks = vec![
        Check::below("seconds", seconds, MAX_YEAR_S),
        Check::at_most("tenants that wait, in percent", run.number("/waiting/percent")?, 1.0),
    ];
    let details = json!({"tenants": tenants, "moves": run.0["moves"], "ratio_to_peer": run.bill()? / peer::bill_with_foresight(&history, size_of(own))});
    Ok(Report { bench: "simulate", unit: "s", value: seconds, ratio: seconds / MAX_YEAR_S, checks, details })
}
