//! What the leader uses, and how long callers wait, during one period.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use roadstead_tests::http;
use roadstead_tests::played::fleet::{AWAKE_SHARE, PlayedFleet};
use roadstead_tests::played::traffic::{Call, Traffic};
use serde::Serialize;

use crate::report::Check;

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
        let mut sorted = Vec::from_iter(all.map(|(_, took)| took.as_secs_f64() * 1e3));
        sorted.sort_by(f64::total_cmp);
        let at = |percent: usize| sorted.get((sorted.len() * percent).div_ceil(100).saturating_sub(1)).copied().unwrap_or(f64::NAN);
        Self { calls: sorted.len(), p50_ms: at(50), p99_ms: at(99), max_ms: at(100) }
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
    /// The slowest `place` or `get`.
    #[serde(skip)]
    pub(super) slowest_call: Duration,
}

impl Costs {
    #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
    pub(super) async fn measure(fleet: &mut PlayedFleet, traffic: &Traffic, length: Duration) -> Result<Self> {
        let leader = fleet.group.leader().await?;
        let probes = fleet.group.replica(leader).probes;
        let (before, counted) = (http::get(probes, "/metrics").await?, fleet.witness.counts());
        let used = fleet.group.process(leader)?.processor_time()?;
        let period = Delays::period(length).await;
        let (seconds, counts, process) = (period.start.elapsed().as_secs_f64(), fleet.witness.counts(), fleet.group.process(leader)?);
        let (used, memory) = (process.processor_time()? - used, process.memory("VmRSS")?);
        let after = http::get(probes, "/metrics").await?;
        let increase = |name: &str| Ok::<_, anyhow::Error>(metric(&after, name)? - metric(&before, name)?);
        let [place, get, status, page] =
            [Call::Place, Call::Get, Call::Status, Call::Page].map(|kind| Delays::of(traffic, &[kind], &period));
        let costs = Self {
            tenants: fleet.acknowledged.count(),
            clusters: fleet.size.clusters,
            leader_cores: used.as_secs_f64() / seconds,
            leader_mib: memory as f64 / MIB,
            log_bytes_per_second: increase("roadstead_log_written_bytes_total")? / seconds,
            log_entries_per_second: increase("roadstead_raft_applied_index")? / seconds,
            elections: increase("roadstead_raft_term")?,
            wakes_per_second: (counts.wakes - counted.wakes) as f64 / seconds,
            backups_per_second: (counts.backups - counted.backups) as f64 / seconds,
            moves: counts.moves - counted.moves,
            awake: counts.running,
            place,
            get,
            status,
            page,
            slowest_call: Duration::try_from_secs_f64(place.max_ms.max(get.max_ms) / 1e3).context("no call was answered")?,
        };
        eprintln!("{}", serde_json::to_string(&costs)?);
        Ok(costs)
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
    pub(super) fn checks(&self, idle_seconds: u64, tenants: u32) -> Vec<Check> {
        let planned = f64::from(tenants) * AWAKE_SHARE / idle_seconds as f64;
        vec![
            Check::at_least("wakes per second", self.wakes_per_second, planned * LEAST_LOAD),
            Check::at_least("moves", self.moves as f64, 1.0),
            Check::at_most("elections", self.elections, 0.0),
        ]
    }
}

fn metric(metrics: &str, name: &str) -> Result<f64> {
    let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
    value.with_context(|| format!("the replica has no metric {name}"))
}
