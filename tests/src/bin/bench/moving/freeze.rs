//! `freeze`: measures how long a move stops a tenant whose database writes 2 MB/s.
//!
//! The copy is kept current until further rounds hardly get shorter. Then the switch is requested.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use clap::Parser;
use roadstead_api::v1;
use roadstead_api::v1::MigrationStage;
use roadstead_api::v1::migration_service_client::MigrationServiceClient;
use roadstead_tests::process::until;
use serde_json::json;
use tonic::transport::Channel;

use super::WRITER;
use super::database::commits;
use super::local_fleet::{LocalFleet, migration, tenant};
use crate::report::{Check, Report, median};

const TENANT: &str = "db";
/// Number of verified rounds before the switch. The first round copies everything, and later rounds copy only changes.
const ROUNDS: u32 = 4;
/// Pause between two checks of a migration.
const POLL: Duration = Duration::from_millis(20);

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench freeze", disable_help_subcommand = true)]
struct Settings {
    /// Number of moves.
    #[arg(long, default_value_t = 20)]
    rounds: usize,
    /// Size of the table, which is written all over.
    #[arg(long, default_value_t = 256)]
    table_mib: u32,
}

/// The times of one move, in milliseconds.
struct Stop {
    predicted: f64,
    copying: f64,
    /// Time without a commit.
    whole: f64,
}

/// Runs the benchmark.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("freeze").chain(arguments.iter().map(String::as_str)));
    let program = std::env::current_exe()?;
    let command = [&program.display().to_string(), WRITER, "{{ volumes.data }}", &settings.table_mib.to_string()];
    let fleet = LocalFleet::start(&command, settings.table_mib / 1024 + 1).await?;
    fleet.apply(&[tenant(TENANT)])?;
    let placed: serde_json::Value = serde_json::from_str(&fleet.run(&["get", "tenant", TENANT, "-o", "json"])?)?;
    until_commit(&fleet, placed["status"]["cluster"].as_str().context("the tenant has no cluster")?).await?;
    let mut client = fleet.migrations()?;
    let mut stops = Vec::new();
    for number in 0..settings.rounds {
        let stop = move_once(&fleet, &mut client).await?;
        eprintln!(
            "move {}: the last copy took {:.0} ms; stopped for {:.0} ms, predicted {:.0} ms",
            number + 1,
            stop.copying,
            stop.whole,
            stop.predicted
        );
        stops.push(stop);
    }
    drop(fleet);
    let figures = |figure: fn(&Stop) -> f64| stops.iter().map(figure).collect::<Vec<_>>();
    let largest = |figure: fn(&Stop) -> f64| figures(figure).into_iter().fold(0.0, f64::max);
    let copying = median(&figures(|stop| stop.copying));
    let error = median(&figures(|stop| (stop.predicted / stop.whole).max(stop.whole / stop.predicted)));
    Ok(Report {
        bench: "freeze",
        unit: "ms",
        value: copying,
        ratio: copying / 300.0,
        checks: vec![
            Check::below("median in ms of the last copy", copying, 300.0),
            Check::below("longest last copy in ms", largest(|stop| stop.copying), 1_000.0),
            Check::at_most("predicted stop and real stop, the larger over the smaller, median", error, 1.5),
        ],
        details: json!({
            "stop_median_ms": median(&figures(|stop| stop.whole)), "stop_longest_ms": largest(|stop| stop.whole),
            "predicted_median_ms": median(&figures(|stop| stop.predicted)), "moves": stops.len(),
        }),
    })
}

/// Moves the tenant to the other cluster, and waits until the volumes in the old cluster are deleted.
async fn move_once(fleet: &LocalFleet, client: &mut MigrationServiceClient<Channel>) -> Result<Stop> {
    let begun = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    fleet.run(&["move", TENANT, "--hold", "--soak", "1ms"])?;
    let ready = follow(client, |now| {
        now.stage() == MigrationStage::PreCopy && now.verified_round.as_ref().is_some_and(|round| round.number >= ROUNDS)
    });
    let ready = ready.await?;
    let predicted = ready.predicted_stop.context("the stop is not predicted")?;
    fleet.run(&["migration", "switch", TENANT])?;
    let copied = follow(client, |now| now.verified_round.as_ref().is_some_and(|round| round.last)).await?;
    let copying = copied.verified_round.and_then(|round| round.duration).context("the last copy has no duration")?;
    until("the migration has ended", async || match migration(&mut client.clone(), TENANT).await? {
        Some(now) => bail!("the migration is in the stage {:?}", now.stage()),
        None => Ok(()),
    })
    .await?;
    let commits: Vec<u64> = until_commit(fleet, &ready.target).await?.into_iter().filter(|time| *time >= begun).collect();
    let whole = commits.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().unwrap_or(0);
    Ok(Stop { predicted: ms(predicted), copying: ms(copying), whole: Duration::from_millis(whole).as_secs_f64() * 1e3 })
}

/// Waits for a new commit in a cluster. Returns the times of all commits.
pub(super) async fn until_commit(fleet: &LocalFleet, cluster: &str) -> Result<Vec<u64>> {
    let volume = fleet.volumes(cluster)?.pop().context("the tenant has no volume")?;
    let before = commits(&volume).map_or(0, |commits| commits.len());
    until("the tenant writes", async || Some(commits(&volume)?).filter(|commits| commits.len() > before).context("no new commit")).await
}

/// Waits until `wanted` returns `true` for the migration.
async fn follow(client: &mut MigrationServiceClient<Channel>, wanted: impl Fn(&v1::Migration) -> bool) -> Result<v1::Migration> {
    loop {
        let now = migration(client, TENANT).await?.context("the migration has ended too early")?;
        if wanted(&now) {
            return Ok(now);
        }
        if now.stage() == MigrationStage::RollBack {
            bail!("the migration was aborted: {now:?}");
        }
        tokio::time::sleep(POLL).await;
    }
}

fn ms(duration: prost_types::Duration) -> f64 {
    Duration::try_from(duration).unwrap_or_default().as_secs_f64() * 1e3
}
