//! The worst case: some dozen short jobs at a time, on own machines that hold 80 % of the peak.

use anyhow::Result;
use roadstead_core::model::{Bytes, Millicores, PodSize};
use serde_json::{Value, json};

use super::fleet::{CLUSTER_HOUR, DAY_S, Fleet, History, NODE, NODE_HOUR, Row, START_S};
use super::peer;
use crate::report::Check;
use crate::trace::data::{Load, Pod, Trace};

/// The five weeks at the end of the trace are replayed. They contain more than 99 % of its arrivals.
const LENGTH_S: i64 = 35 * DAY_S;
const OWN_PERCENT: u64 = 80;
/// The limit per hour pays for this share of the peak, in percent: twice what own machines lack.
const LIMIT_PERCENT: u64 = 40;
/// The limit per month pays for this number of hours at the limit per hour.
const LIMIT_HOURS: f64 = 400.0;
/// The trace once, and twice a week apart. With each, the most that the bill may be, divided by the peer's bill: for the default goal what
/// the default probability of 99 costs, and for [`HINDSIGHT`] its known price.
const LOADS: [(u64, [f64; 2]); 2] = [(1, [6.86, 3.55]), (2, [3.10, 2.33])];
/// The lowest whole probability with which at most 1 % wait in both loads.
const HINDSIGHT: u32 = 96;

/// Replays both loads with the default goal and with the best fixed probability, and adds the checks.
pub(super) fn replay(trace: Trace, seed: u64, checks: &mut Vec<Check>) -> Result<Vec<Value>> {
    let (trace, mut details) = (busy_weeks(trace), Vec::new());
    for (copies, max_ratios) in LOADS {
        let load = trace.shifted((0..copies).map(|copy| copy * 7 * DAY_S as u64));
        let (history, peak) = (history(&load), load.peak);
        let own = PodSize { cpu: Millicores(peak.cpu.0 * OWN_PERCENT / 100), memory: Bytes(peak.memory.0 * OWN_PERCENT / 100) };
        let hour = (100.0 * (CLUSTER_HOUR + NODE_HOUR * (peak.cpu.0 * LIMIT_PERCENT / 100).div_ceil(NODE.cpu.0) as f64)).round() / 100.0;
        let peak_at = history.levels().into_iter().find(|(_, used)| used.cpu >= peak.cpu).map_or(START_S, |(second, _)| second);
        for (probability, max_ratio) in [None, Some(HINDSIGHT)].into_iter().zip(max_ratios) {
            let settings = json!({
                "spendingLimit": {"hour": hour, "month": (LIMIT_HOURS * hour).round(), "horizon": "1d"}, "quota": {"clusters": 2, "nodes": 1000},
                "homeAfter": "10m", "homeSoak": "0s", "probability": probability,
            });
            let fleet = Fleet { own: vec![own], doubled: None, settings, seed };
            let run = fleet.simulate(&history)?;
            let (waited, ratio) =
                (100.0 * run.number("/waiting/waited")? / load.arrivals() as f64, run.bill()? / peer::bill_with_foresight(&history, own));
            details.push(json!({"copies": copies, "probability": probability, "waited_percent": waited, "ratio_to_peer": ratio}));
            let setting = probability.map_or_else(|| "default".to_owned(), |percent| format!("probability {percent}"));
            let check = |what: &str, value, limit| Check::at_most(&format!("jobs, {copies}x, {setting}: {what}"), value, limit);
            checks.extend([
                check("tenants that wait longer than 60 s, in percent", waited, 1.0),
                check("bill divided by the peer's bill", ratio, max_ratio),
                check("highest share of a spending limit that was used", run.limit_share(&fleet)?, 1.0),
                check("hours from the peak until all tenants are home", run.hours_until_home(peak_at, history.end()), 24.0),
            ]);
        }
    }
    Ok(details)
}

/// The end of the trace. Pods that were created earlier exist from its first second on.
fn busy_weeks(trace: Trace) -> Trace {
    let first = trace.pods.iter().map(|pod| pod.end).max().unwrap_or(0).saturating_sub(LENGTH_S as u64);
    let cut = |pod: &Pod| Pod { start: pod.start.saturating_sub(first), end: pod.end.saturating_sub(first), ..*pod };
    Trace { pods: trace.pods.iter().map(cut).collect(), nodes: trace.nodes }
}

fn history(load: &Load) -> History {
    let mut rows: Vec<Row> = load.sizes.iter().map(|size| Row { size: *size, created: None, deleted: None }).collect();
    for event in load.events.iter().filter(|event| event.second < LENGTH_S) {
        let row = &mut rows[event.tenant];
        *(if event.arrives { &mut row.created } else { &mut row.deleted }) = Some(START_S + event.second.max(0));
    }
    History(rows)
}
