//! `backup`: measures the first and the second backup of a tenant whose database writes, compared with plain restic on the same volume.
//!
//! Both backups are scheduled, because a requested backup is also read back. Only the database changes between them.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use serde_json::{Value, json};

use super::WRITER;
use super::fleet_move::{clusters, fill};
use super::freeze::until_commit;
use super::local_fleet::{LocalFleet, saved_tenant, statuses, tenant};
use super::restic::Restic;
use crate::report::{Check, Report};

const TENANT: &str = "db";
/// The database writes all over its table, so the table is small.
const TABLE_MIB: &str = "8";
/// Pause between two checks of the tenant.
const POLL: Duration = Duration::from_millis(50);
/// The second backup would compare files that changed less than 45 s before the first one.
const FILES_AGE: Duration = Duration::from_secs(50);
/// A backup that takes longer counts as hung.
const TIMEOUT: Duration = Duration::from_secs(1800);

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench backup", disable_help_subcommand = true)]
struct Settings {
    /// Size of the files beside the database, in MiB.
    #[arg(long, default_value_t = 2048)]
    mib: usize,
}

struct Timing {
    took_s: f64,
    /// The longest time without a commit.
    wait_s: f64,
}

/// Runs the benchmark.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("backup").chain(arguments.iter().map(String::as_str)));
    let command = [&std::env::current_exe()?.display().to_string(), WRITER, "{{ volumes.data }}", TABLE_MIB];
    let fleet = LocalFleet::start(&command, u32::try_from(settings.mib / 1024 + 1)?).await?;
    let clusters = clusters(&fleet)?;
    let cluster = &clusters[0];
    fleet.run(&["cordon", &clusters[1]])?;
    fleet.apply(&[tenant(TENANT)])?;
    let volume = fleet.volumes(cluster)?.pop().context("the tenant has no volume")?;
    fill(&volume, settings.mib << 20, &mut 1)?;
    let filled = tokio::time::Instant::now();
    let restic = Restic { repository: fleet.path("peer"), password: "bench".to_owned(), cache: fleet.path("cache") };
    let plain_backup = || restic.run(&volume, &["backup", "."]);

    let peer_first = measure(&fleet, cluster, async { restic.run(&volume, &["init"]).and_then(|()| plain_backup()) }).await?;
    tokio::time::sleep_until(filled + FILES_AGE).await;
    let first = measure(&fleet, cluster, back_up(&fleet, "24h")).await?;
    // After this pause, the shortest schedule makes a backup due at once.
    tokio::time::sleep(Duration::from_secs(60)).await;
    let peer_second = measure(&fleet, cluster, async { plain_backup() }).await?;
    let second = measure(&fleet, cluster, back_up(&fleet, "1m")).await?;
    let ratio = first.took_s / peer_first.took_s;
    Ok(Report {
        bench: "backup",
        unit: "s",
        value: first.took_s,
        ratio,
        checks: vec![
            Check::at_most("time of the first backup over that of restic", ratio, 1.15),
            Check::at_most("time of the second backup over that of restic", second.took_s / peer_second.took_s, 1.0),
            Check::below("longest time in s without a commit", first.wait_s.max(second.wait_s), 1.0),
        ],
        details: json!({"first": compare(&first, &peer_first), "second": compare(&second, &peer_second), "bytes": settings.mib << 20}),
    })
}

fn compare(own: &Timing, peer: &Timing) -> Value {
    json!({
        "roadstead_s": own.took_s, "restic_s": peer.took_s, "ratio": own.took_s / peer.took_s, "difference_s": own.took_s - peer.took_s,
        "wait_s": own.wait_s, "restic_wait_s": peer.wait_s,
    })
}

async fn measure(fleet: &LocalFleet, cluster: &str, backup: impl Future<Output = Result<()>>) -> Result<Timing> {
    rustix::fs::sync();
    let last_commit = until_commit(fleet, cluster).await?.len() - 1;
    let begun = Instant::now();
    backup.await?;
    let took_s = begun.elapsed().as_secs_f64();
    let commits = until_commit(fleet, cluster).await?;
    let wait_ms = commits[last_commit..].windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().context("no commit")?;
    Ok(Timing { took_s, wait_s: Duration::from_millis(wait_ms).as_secs_f64() })
}

/// Sets the schedule, and waits until the placement service has recorded a new backup.
async fn back_up(fleet: &LocalFleet, every: &str) -> Result<()> {
    let channel = fleet.channel()?;
    let newest = async || statuses(&channel).await.map(|mut all| all.pop()?.backup?.newest);
    let (before, begun) = (newest().await?, Instant::now());
    fleet.apply_with(&[saved_tenant(TENANT, every)], &[])?;
    while newest().await? == before {
        ensure!(begun.elapsed() < TIMEOUT, "no backup within {TIMEOUT:?}");
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
