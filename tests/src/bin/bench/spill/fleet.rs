//! Writes a history and a fleet to files, and runs `roadstead simulate` on them.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_core::model::{Bytes, Millicores, PodSize};
use roadstead_tests::group::binary;
use serde_json::{Value, json};

pub(super) const HOUR_S: i64 = 3600;
pub(super) const DAY_S: i64 = 24 * HOUR_S;
/// 1 January 2024, for histories without dates.
pub(super) const START_S: i64 = 1_704_067_200;
pub(super) const NODE: PodSize = PodSize { cpu: Millicores(16_000), memory: Bytes(64 << 30) };
/// Prices per hour, near the list prices of large providers.
pub(super) const NODE_HOUR: f64 = 0.77;
pub(super) const CLUSTER_HOUR: f64 = 0.1;
/// Clusters and nodes alike take 10 to 33 minutes.
pub(super) const MEAN_LEAD_S: i64 = (10 + 33) * 30;

/// A tenant. Times are seconds since 1970.
#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) size: PodSize,
    pub(super) created: Option<i64>,
    pub(super) deleted: Option<i64>,
}

pub(super) struct History(pub(super) Vec<Row>);

impl History {
    /// The sums of all requests after each arrival and deletion.
    pub(super) fn levels(&self) -> Vec<(i64, PodSize)> {
        let arrivals = self.0.iter().map(|row| (row.created.unwrap_or(0), 1, row.size));
        let mut changes: Vec<_> = arrivals.chain(self.0.iter().filter_map(|row| Some((row.deleted?, -1, row.size)))).collect();
        changes.sort_unstable();
        let (mut cpu, mut memory) = (0_i64, 0_i64);
        let level = |(second, sign, size): (i64, i64, PodSize)| {
            (cpu, memory) = (cpu + sign * size.cpu.0 as i64, memory + sign * size.memory.0 as i64);
            (second, PodSize { cpu: Millicores(cpu.max(0) as u64), memory: Bytes(memory.max(0) as u64) })
        };
        changes.into_iter().map(level).collect()
    }

    /// The end of the last day.
    pub(super) fn end(&self) -> i64 {
        (self.0.iter().filter_map(|row| row.deleted.or(row.created)).max().unwrap_or(0) / DAY_S + 1) * DAY_S
    }
}

#[derive(Clone, Default)]
pub(super) struct Fleet {
    /// The sizes of own clusters.
    pub(super) own: Vec<PodSize>,
    /// When own clusters are doubled.
    pub(super) doubled: Option<i64>,
    /// The fields of the pool's `cloud` beyond prices, sizes and lead times.
    pub(super) settings: Value,
    pub(super) seed: u64,
}

/// One of the `runs` that `roadstead simulate` prints.
pub(super) struct Replayed(pub(super) Value);

impl Fleet {
    pub(super) fn simulate(&self, history: &History) -> Result<Replayed> {
        let (folder, cell) = (tempfile::tempdir()?, |at: Option<i64>| at.map(|at| at.to_string()).unwrap_or_default());
        let line =
            |(index, row): (usize, &Row)| format!("t{index},{},{},app@{}\n", cell(row.created), cell(row.deleted), version(row.size));
        let trace = format!("name,created,deleted,class\n{}", history.0.iter().enumerate().map(line).collect::<String>());
        let classes: String = history.0.iter().map(|row| row.size).collect::<BTreeSet<_>>().into_iter().map(class).collect();
        for (name, text) in
            [("trace.csv", trace), ("fleet.yaml", self.pools() + &classes + &self.clusters("own")), ("more.yaml", self.clusters("new"))]
        {
            std::fs::write(folder.path().join(name), text)?;
        }
        let mut command = Command::new(std::path::absolute(binary()?)?);
        command.current_dir(&folder).args(["simulate", "--trace=trace.csv", "-f=fleet.yaml", "-o=json", &format!("--seed={}", self.seed)]);
        let output = command.args(self.doubled.map(|at| format!("--then={at}=more.yaml"))).output()?;
        ensure!(output.status.success(), "roadstead simulate has failed: {}", String::from_utf8_lossy(&output.stderr));
        let run = Replayed(serde_json::from_slice::<Value>(&output.stdout)?["runs"][0].take());
        eprintln!("replayed {} tenants: {} waited, the bill is {:.0}", history.0.len(), run.0["waiting"]["waited"], run.bill()?);
        Ok(run)
    }

    fn pools(&self) -> String {
        let lead = json!({"p50": format!("{MEAN_LEAD_S}s"), "p99": "33m"});
        let mut cloud = json!({
            "prices": {"currency": "USD", "nodeHour": NODE_HOUR, "clusterHour": CLUSTER_HOUR}, "quota": {"clusters": 100, "nodes": 5000},
            "node": {"cpu": format!("{}m", NODE.cpu.0), "memory": NODE.memory.0, "storage": 0},
            "leadTime": {"cluster": lead, "node": lead}, "cluster": {"provider": "cloud", "region": "cloud"},
        });
        self.settings.as_object().into_iter().flatten().for_each(|(field, value)| cloud[field] = value.clone());
        document("Pool", "own", &json!({"kind": "home"}))
            + &document("Pool", "cloud", &json!({"kind": "burst", "order": 1, "policy": "pack", "cloud": cloud}))
    }

    fn clusters(&self, prefix: &str) -> String {
        let cluster = |(index, size): (usize, &PodSize)| {
            let capacity = json!({"allocatable": {"cpu": format!("{}m", size.cpu.0), "memory": size.memory.0, "pods": 100_000}});
            document(
                "Cluster",
                &format!("{prefix}-{index}"),
                &json!({"pool": "own", "provider": "own", "region": "own", "capacity": capacity}),
            )
        };
        self.own.iter().enumerate().map(cluster).collect()
    }
}

impl Replayed {
    pub(super) fn number(&self, pointer: &str) -> Result<f64> {
        self.0.pointer(pointer).and_then(Value::as_f64).with_context(|| format!("the result has no {pointer}"))
    }

    pub(super) fn bill(&self) -> Result<f64> {
        Ok(self.number("/bill/totalMicros")? / 1e6)
    }

    /// The highest share of a spending limit that was used.
    pub(super) fn limit_share(&self, fleet: &Fleet) -> Result<f64> {
        let limit = |field: &str| fleet.settings["spendingLimit"][field].as_f64().map(|limit| limit * 1e6).context("the pool has no limit");
        let months = self.0["bill"]["months"].as_array().into_iter().flatten().filter_map(|month| month["totalMicros"].as_f64());
        Ok((months.fold(0.0, f64::max) / limit("month")?).max(self.number("/bill/peakHourMicros")? / limit("hour")?))
    }

    /// The hours from a second until rented clusters have no tenant; those until `end` if that never happens.
    pub(super) fn hours_until_home(&self, from: i64, end: i64) -> f64 {
        let until = |spill: &Value| spill["until"].as_str().and_then(roadstead_replay::trace::time).map_or(end, |at| at.0 as i64 / 1000);
        let home = self.0["spills"].as_array().into_iter().flatten().map(until).find(|until| *until >= from);
        (home.unwrap_or(from) - from) as f64 / HOUR_S as f64
    }
}

fn document(kind: &str, name: &str, spec: &Value) -> String {
    format!("---\n{}\n", json!({"apiVersion": "roadstead.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}))
}

fn version(size: PodSize) -> String {
    format!("{}.{}.0", size.cpu.0, size.memory.0 >> 20)
}

/// The class version of a size. Its largest pod is empty, so only the sums count, as they do for the peer.
fn class(size: PodSize) -> String {
    let requests = json!({"cpu": format!("{}m", size.cpu.0), "memory": size.memory.0, "pods": 1, "largestPod": {"cpu": 0, "memory": 0}});
    document("Class", "app", &json!({"version": version(size), "requests": requests, "retain": "0s"}))
}
