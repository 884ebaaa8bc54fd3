//! What the leader uses, and how long callers wait, during one period.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Result;
use roadstead_tests::http;
use roadstead_tests::played::fleet::{AWAKE_SHARE, PlayedFleet};
use roadstead_tests::played::traffic::{Call, Traffic};
use serde::Serialize;

use super::start::Scale;
use crate::report::{Check, percentile};

const MIB: f64 = 1024.0 * 1024.0;
/// The time in which the calls at the end of a period are answered.
const LAST_ANSWERS: Duration = Duration::from_secs(2);
/// The share of the planned wakes that must have happened. With fewer, the machine was too slow for the agents, and the load too light.
const LEAST_LOAD: f64 = 0.9;

/// The delays of some calls.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Delays {
    pub(super) calls: usize,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) max_ms: f64,
}

impl Delays {
    /// Waits for a period, and returns it when its calls are answered.
    pub(super) async fn period(length: Duration) -> Range<Instant> {
        let from = Instant::now();
        tokio::time::sleep(length + LAST_ANSWERS).await;
        from..from + length
    }

    pub(super) fn of(traffic: &Traffic, kinds: &[Call], period: &Range<Instant>) -> Self {
        let all = kinds.iter().flat_map(|kind| traffic.delays(*kind, period));
        let all = Vec::from_iter(all.map(|(_, took)| took.as_secs_f64() * 1e3));
        Self { calls: all.len(), p50_ms: percentile(&all, 0.5), p99_ms: percentile(&all, 0.99), max_ms: percentile(&all, 1.0) }
    }
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Costs {
    tenants: usize,
    clusters: u32,
    pub(super) leader_cores: f64,
    leader_mib: f64,
    log_bytes_per_second: f64,
    log_entries_per_second: f64,
    elections: f64,
    wakes_per_second: f64,
    backups_per_second: f64,
    moves: u64,
    awake: u64,
    place: Delays,
    get: Delays,
    status: Delays,
    page: Delays,
}

impl Costs {
    #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
    pub(super) async fn measure(fleet: &mut PlayedFleet, traffic: &Traffic, length: Duration) -> Result<Self> {
        let leader = fleet.group.leader().await?;
        let probes = fleet.group.replica(leader).probes;
        let (before, counted) = (counters(probes).await?, fleet.witness.counts());
        let used = fleet.group.process(leader)?.processor_time()?;
        let period = Delays::period(length).await;
        let (seconds, counts, process) = (period.start.elapsed().as_secs_f64(), fleet.witness.counts(), fleet.group.process(leader)?);
        let (used, memory) = (process.processor_time()? - used, process.memory("VmRSS")?);
        let after = counters(probes).await?;
        let [log_bytes, log_entries, elections] = std::array::from_fn(|index| after[index] - before[index]);
        let [place, get, status, page] =
            [Call::Place, Call::Get, Call::Status, Call::Page].map(|kind| Delays::of(traffic, &[kind], &period));
        let costs = Self {
            tenants: fleet.ledger.counts().0,
            clusters: fleet.size.clusters,
            leader_cores: used.as_secs_f64() / seconds,
            leader_mib: memory as f64 / MIB,
            log_bytes_per_second: log_bytes / seconds,
            log_entries_per_second: log_entries / seconds,
            elections,
            wakes_per_second: (counts.wakes - counted.wakes) as f64 / seconds,
            backups_per_second: (counts.backups - counted.backups) as f64 / seconds,
            moves: counts.moves - counted.moves,
            awake: counts.running,
            place,
            get,
            status,
            page,
        };
        eprintln!("{}", serde_json::to_string(&costs)?);
        Ok(costs)
    }

    /// A call that takes longer than the slowest `place` or `get` of this period counts as slow.
    pub(super) fn slow_call(&self) -> Duration {
        Duration::try_from_secs_f64(self.place.max_ms.max(self.get.max_ms) / 1e3).unwrap_or_default()
    }

    /// The costs that must grow no faster than the fleet. A small fleet has too few calls for a p99.
    pub(super) fn figures(&self) -> [(&'static str, f64); 6] {
        [
            ("the leader's processor time", self.leader_cores),
            ("the leader's memory", self.leader_mib),
            ("the bytes of the log", self.log_bytes_per_second),
            ("the median of place", self.place.p50_ms),
            ("the median of status", self.status.p50_ms),
            ("the median of the page", self.page.p50_ms),
        ]
    }

    /// Checks that the load was as planned, and that the leader has stayed.
    #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
    pub(super) fn checks(&self, scale: Scale) -> Vec<Check> {
        let planned = f64::from(scale.tenants) * AWAKE_SHARE / scale.idle as f64;
        vec![
            Check::at_least("wakes per second", self.wakes_per_second, planned * LEAST_LOAD),
            Check::at_least("moves", self.moves as f64, 1.0),
            Check::at_most("elections", self.elections, 0.0),
        ]
    }
}

/// The bytes and the entries that a replica has written to its log, and its term.
async fn counters(probes: std::net::SocketAddr) -> Result<[f64; 3]> {
    let metric = |name| http::metric(probes, name);
    Ok([
        metric("roadstead_log_written_bytes_total").await?,
        metric("roadstead_raft_applied_index").await?,
        metric("roadstead_raft_term").await?,
    ])
}
