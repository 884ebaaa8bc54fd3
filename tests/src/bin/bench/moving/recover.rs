//! `recover`: measures how long the tenants of a lost cluster need to run from their backups, compared with plain restic.
//!
//! The time begins with `plan apply`. Beside the store, the disk holds one copy of the data at a time.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use futures::{StreamExt, TryStreamExt};
use roadstead_api::v1;
use roadstead_tests::process::{HUNG_AFTER, Process, until};
use serde_json::{Value, json};

use super::fleet_move::{BATCH, clusters, fill};
use super::local_fleet::{LocalFleet, saved_tenant, statuses, tenant};
use super::restic::Restic;
use crate::report::{Check, Report};

/// The peer runs as many restores at a time as an agent does.
const AT_ONCE: usize = 8;
/// Pause between two checks of the fleet.
const POLL: Duration = Duration::from_millis(250);

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench recover", disable_help_subcommand = true)]
struct Settings {
    /// Number of tenants.
    #[arg(long, default_value_t = 200)]
    tenants: usize,
    /// Size of each tenant's volume in MiB.
    #[arg(long, default_value_t = 20)]
    mib: usize,
}

/// Runs the benchmark.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let Settings { tenants, mib } = Settings::parse_from(std::iter::once("recover").chain(arguments.iter().map(String::as_str)));
    ensure!((1..=500).contains(&tenants), "--tenants must be from 1 to 500");
    let mut fleet = LocalFleet::start(&["sleep", "1000000"], 1).await?;
    let (clusters, key) = (clusters(&fleet)?, fleet.path("fleet/recovery.key").display().to_string());
    let (lost, survivor) = (&clusters[0], &clusters[1]);
    fleet.run(&["cordon", survivor])?;
    let names: Vec<String> = (0..tenants).map(|number| format!("t{number}")).collect();
    for batch in names.chunks(BATCH) {
        fleet.apply(&batch.iter().map(|name| tenant(name)).collect::<Vec<_>>())?;
    }
    let mut seed = 1;
    fleet.volumes(lost)?.iter().try_for_each(|volume| fill(volume, mib << 20, &mut seed))?;
    let saved = digests(&fleet, lost)?;
    ensure!(saved.len() == tenants, "{lost} has {} tenants", saved.len());
    for batch in names.chunks(BATCH) {
        fleet.apply_with(&batch.iter().map(|name| saved_tenant(name, "24h")).collect::<Vec<_>>(), &[])?;
    }
    until_all(&fleet, "have a backup", |status| status.backup.as_ref().is_some_and(|backup| backup.newest.is_some())).await?;
    fleet.run(&["uncordon", survivor])?;
    fleet.lose(lost)?;
    until("the cluster is silent", async || {
        let cluster: Value = serde_json::from_str(&fleet.run(&["get", "cluster", lost, "-o", "json"])?)?;
        ensure!(cluster["status"]["silent"] == true, "{cluster}");
        Ok(())
    })
    .await?;

    let peer_s = restore_with_restic(&fleet, &key, &saved).await?;
    eprintln!("plain restic: {peer_s:.1} s");
    let plan = fleet.run(&["plan", "failover", lost, "-o", "name"])?;
    let plan = plan.lines().next().context("the plan has no name")?;
    let mut apply = fleet.command(&["plan", "apply", plan, "--confirm-stopped", "--restore", "--recovery-key", &key, "--watch"])?;
    rustix::fs::sync();
    let mut apply = Process::start("plan apply", &mut apply, &fleet.path("apply.log"))?;
    let (first_s, all_s) = until_all(&fleet, "run again", runs_again).await.with_context(|| apply.log_tail())?;
    ensure!(apply.wait()?.success(), "{}", apply.log_tail());
    ensure!(digests(&fleet, survivor)? == saved, "the restored data differs");
    Ok(Report {
        bench: "recover",
        unit: "s",
        value: all_s,
        ratio: all_s / peer_s,
        checks: vec![
            Check::at_most("time over that of restic", all_s / peer_s, 1.4),
            Check::at_most("time in s until the first tenant runs", first_s, 10.0),
        ],
        details: json!({"restic_s": peer_s, "first_s": first_s, "difference_s": all_s - peer_s, "tenants": tenants, "bytes": tenants * (mib << 20)}),
    })
}

fn runs_again(status: &v1::TenantStatus) -> bool {
    let restore = status.backup.as_ref().and_then(|backup| backup.restore.as_ref());
    status.phase() == v1::Phase::Running && restore.is_some_and(|restore| restore.stage() == v1::RestoreStage::Done)
}

/// Returns the seconds until the first tenant is done, and until all are.
async fn until_all(fleet: &LocalFleet, what: &str, is_done: fn(&v1::TenantStatus) -> bool) -> Result<(f64, f64)> {
    let (begun, channel) = (Instant::now(), fleet.channel()?);
    let (mut first, mut most, mut last_progress) = (None, 0, begun);
    loop {
        let all = statuses(&channel).await?;
        let done = all.iter().filter(|status| is_done(status)).count();
        if done > most {
            (most, last_progress) = (done, Instant::now());
            let first = first.get_or_insert(begun.elapsed());
            if done == all.len() {
                eprintln!("{done} tenants {what} after {:.1?}", begun.elapsed());
                return Ok((first.as_secs_f64(), begun.elapsed().as_secs_f64()));
            }
        }
        ensure!(last_progress.elapsed() < HUNG_AFTER, "only {done} tenants {what}");
        tokio::time::sleep(POLL).await;
    }
}

/// Returns the seconds until all data is on the disk. Verifies and deletes the copies afterwards.
async fn restore_with_restic(fleet: &LocalFleet, key: &str, saved: &BTreeMap<String, u64>) -> Result<f64> {
    let (copies, mut restores) = (fleet.scratch("copies")?, Vec::new());
    for entry in fs::read_dir(fleet.path("fleet/backups"))? {
        let repository = entry?.path();
        let password = fleet.run(&["backup", "password", &repository.display().to_string(), "--recovery-key", key])?.trim().to_owned();
        let (name, copies) = (tenant_of(&repository)?, copies.clone());
        let restic = Restic { repository, password, cache: copies.join("cache") };
        restores.push(move || restic.run(&copies, &["restore", "--no-lock", "--host", "data", "--target", &name, "latest"]));
    }
    rustix::fs::sync();
    let begun = Instant::now();
    let restores = futures::stream::iter(restores).map(async |restore| tokio::task::spawn_blocking(restore).await?);
    restores.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
    rustix::fs::syncfs(fs::File::open(&copies)?)?;
    let took_s = begun.elapsed().as_secs_f64();
    for (name, expected) in saved {
        ensure!(digest(&copies.join(name))? == *expected, "restic's copy of {name} differs");
    }
    fs::remove_dir_all(copies)?;
    Ok(took_s)
}

/// The names of a tenant's folder and repository begin with the tenant's name.
fn tenant_of(path: &Path) -> Result<String> {
    Ok(path.file_name().and_then(|name| name.to_str()?.split(['-', '.']).next()).context("the folder has no name")?.to_owned())
}

/// The digest of each volume in a cluster, by the tenant's name.
fn digests(fleet: &LocalFleet, cluster: &str) -> Result<BTreeMap<String, u64>> {
    let entry = |volume: &Path| Ok((tenant_of(volume.ancestors().nth(2).context("a volume has no tenant")?)?, digest(volume)?));
    fleet.volumes(cluster)?.iter().map(|volume| entry(volume)).collect()
}

/// A hash of the files' names and contents that does not depend on their order.
fn digest(volume: &Path) -> Result<u64> {
    fs::read_dir(volume)?.try_fold(0, |digest, file| {
        let (file, mut hasher) = (file?, DefaultHasher::new());
        (file.file_name(), fs::read(file.path())?).hash(&mut hasher);
        // The agent writes a new marker into each new volume.
        Ok(if file.file_name() == ".roadstead-volume" { digest } else { digest ^ hasher.finish() })
    })
}
