//! `soak`: the fleet of `fleet` for an hour, with as many deletions as sign-ups, under one fault after the other. Checks that the
//! service's memory, descriptors and files level off, and that nothing is lost or runs twice.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Parser;
use roadstead_tests::http;
use roadstead_tests::played::faults::{Fault, Faults, STEADY};
use roadstead_tests::played::fleet::{PlayedFleet, REPLICAS};
use roadstead_tests::played::traffic::Churn;
use serde::Serialize;
use serde_json::json;
use tokio::runtime::Handle;

use super::start::{COHORTS, OBSERVATION, Scale};
use crate::levels::{self, GROWTH, MIB, Used};
use crate::report::{Check, Report};

/// How long each fault lasts, and the pause after it.
const FAULT_LASTS: Duration = Duration::from_secs(20);

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench soak", disable_help_subcommand = true)]
pub(super) struct Settings {
    #[command(flatten)]
    scale: Scale,
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(3..=300))]
    minutes: u64,
    /// The replicas begin with this program, an earlier release, and are upgraded one by one.
    #[arg(long)]
    earlier: Option<PathBuf>,
}

/// What the replica [`STEADY`] uses at one time.
#[derive(Clone, Copy, Debug, Serialize)]
struct Sample {
    second: u64,
    #[serde(flatten)]
    used: Used,
    snapshot_mib: f64,
    log_mib: f64,
}

impl Sample {
    #[expect(clippy::cast_precision_loss, reason = "bytes are far below 2^52")]
    async fn take(fleet: &mut PlayedFleet, began: Instant) -> Result<Self> {
        let (probes, log) = (fleet.group.replica(STEADY).probes, fleet.group.replica(STEADY).data.join("log"));
        Ok(Self {
            second: began.elapsed().as_secs(),
            used: Used::by(fleet.group.process(STEADY)?.id())?,
            snapshot_mib: http::metric(probes, "roadstead_snapshot_last_size_bytes").await? / MIB,
            log_mib: bytes_below(&log) as f64 / MIB,
        })
    }
}

/// A file that vanishes meanwhile does not count.
fn bytes_below(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes_below(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

#[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
pub(super) async fn run(settings: &Settings, engines: &Handle) -> Result<Report> {
    let (faults, group) = Faults::start_group(settings.earlier.clone()).await?;
    let (mut fleet, traffic) = settings.scale.settled(group, Churn::SignUpsAndDeletions, engines).await?;
    // Declared after the fleet, so that the small disk is unmounted before the fleet's folder is removed.
    let mut faults = faults;
    if settings.earlier.is_some() {
        Faults::upgrade(&mut fleet.group).await?;
        eprintln!("all replicas are upgraded");
    }
    fleet.begin_operations(COHORTS, OBSERVATION).await?;
    let (began, mut samples, mut schedule) = (Instant::now(), Vec::new(), Fault::ALL.into_iter().cycle());
    while let Some(fault) = schedule.next().filter(|_| began.elapsed().as_secs() < settings.minutes * 60) {
        faults.cause(fault, &mut fleet, FAULT_LASTS).await?;
        tokio::time::sleep(FAULT_LASTS).await;
        let sample = Sample::take(&mut fleet, began).await?;
        eprintln!("after {fault:?}: {sample:.0?}, {:?}", fleet.witness.counts());
        samples.push(sample);
    }
    // A replica that has ended by itself would otherwise look like one that does not answer.
    for number in 1..=REPLICAS {
        let process = fleet.group.process(number)?;
        anyhow::ensure!(process.ended()?.is_none(), "replica {number} has ended:\n{}", process.log_tail());
    }
    traffic.stop(&fleet).await?;
    fleet.verify().await?;

    let (counts, (placed, deleted)) = (fleet.witness.counts(), fleet.ledger.counts());
    let value = levels::growth(&samples, |sample| sample.used.memory_mib);
    Ok(Report {
        bench: "soak",
        unit: "growth of a replica's memory",
        value,
        ratio: value / GROWTH,
        checks: vec![
            levels::check("memory", &samples, |sample| sample.used.memory_mib),
            levels::check("descriptors", &samples, |sample| sample.used.descriptors),
            levels::check("stored state", &samples, |sample| sample.snapshot_mib),
            levels::check("the log's folder", &samples, |sample| sample.log_mib),
            Check::at_least("faults", samples.len() as f64, Fault::ALL.len() as f64),
        ],
        details: json!({"placed": placed, "deleted": deleted, "wakes": counts.wakes, "moves": counts.moves, "samples": samples}),
    })
}
