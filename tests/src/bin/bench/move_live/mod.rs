//! `move-live`: a web program with a database moves between two whole clusters and returns, again and again, while it answers 200 requests a
//! second. The peer is a restart of the same pods in place, without a gate.

mod clients;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use roadstead_api::v1::migration_service_client::MigrationServiceClient;
use roadstead_api::v1::{self, MigrationStage};
use roadstead_tests::http;
use roadstead_tests::process::{HUNG_AFTER, until};
use roadstead_tests::shops::{Clusters, NAMES};
use roadstead_tests::testbed::EntryKind;
use serde_json::json;
use tokio::sync::watch;

use self::clients::{Answers, Clients, HOSTNAME, Seen, lost_and_doubled};
use crate::report::{Check, Report, median};

const TENANT: &str = "shop";
/// How long the clients go on after a move or a restart. The target's gate leaves the path in this time.
const AFTERWARDS: Duration = Duration::from_secs(8);
/// Pause between two checks of a migration.
const POLL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Proxy {
    /// With an Ingress in one cluster, and a Gateway in the other.
    Contour,
    Traefik,
}

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench move-live", disable_help_subcommand = true)]
struct Settings {
    /// The entry of both clusters.
    #[arg(long, default_value = "contour")]
    entry: Proxy,
    /// Where the web program keeps its orders.
    #[arg(long, default_value = "postgres", value_parser = ["postgres", "redis", "sqlite"])]
    database: String,
    /// The way of the volumes.
    #[arg(long, default_value = "copy", value_parser = ["copy", "hand-over"])]
    volumes: String,
    /// Number of moves and returns together. Each move is followed by a return.
    #[arg(long, default_value_t = 20)]
    moves: usize,
    /// Number of restarts in place.
    #[arg(long, default_value_t = 5)]
    restarts: usize,
}

/// One move or return. The times are in seconds.
struct Moved {
    seen: Seen,
    stop: f64,
    predicted: (f64, f64),
}

/// Runs the benchmark.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("move-live").chain(arguments.iter().map(String::as_str)));
    let clusters = Clusters::start(&entries(settings.entry)?, settings.database == "redis").await?;
    let home = clusters.address(0);
    clusters.run(&["cordon", NAMES[1]])?;
    let spec = json!({"owner": TENANT, "class": format!("{}@1.0.0", settings.database), "hostnames": [HOSTNAME]});
    let (file, metadata) = (clusters.group.folder().join("tenant.json"), json!({"name": TENANT}));
    std::fs::write(&file, json!({"apiVersion": "roadstead.dev/v1", "kind": "Tenant", "metadata": metadata, "spec": spec}).to_string())?;
    clusters.run(&["apply", "-f", &file.display().to_string(), "--wait", "--timeout", "300s"])?;
    clusters.run(&["uncordon", NAMES[1]])?;
    until("the shop has its table", || http::send_for(HOSTNAME, home, "POST", "/table", "")).await?;
    let (dns, answers) = watch::channel(Answers { new: home, first: home });
    let clients = Clients::start(&answers);
    let mut moves = Vec::new();
    for number in 0..settings.moves.next_multiple_of(2) {
        let moved = move_once(&clusters, &clients, &dns, &settings.volumes, number % 2 == 1).await?;
        let Moved { seen, stop, predicted: (least, most) } = &moved;
        let (wait, failed) = (seen.longest_wait, seen.failures.len());
        eprintln!(
            "move {}: longest wait {wait:.2?}, {failed} failed; stopped for {stop:.2} s, predicted {least:.2} to {most:.2} s",
            number + 1
        );
        seen.failures.iter().take(3).for_each(|failure| eprintln!("  {failure}"));
        moves.push(moved);
    }
    let (mut restarts, mut written) = (Vec::new(), Vec::new());
    for number in 1..=settings.restarts {
        let (ready_after, seen) = restart(&clusters, &clients).await?;
        let (gap, failed) = (seen.longest_gap(), seen.failures.len());
        eprintln!("restart {number}: ready after {ready_after:.2?}, no answer for {gap:.2?}, {failed} failed");
        // Clients may wait for a connection to a pod that has gone, which is no part of the restart.
        restarts.push(gap.min(ready_after).as_secs_f64());
        written.extend(seen.written);
    }
    drop(clients);
    written.extend(moves.iter().flat_map(|moved| moved.seen.written.iter().cloned()));
    // The new pod often waits 8 s for its disk, which is no part of the start. The fastest restart has waited least.
    Ok(report(&moves, restarts.into_iter().fold(f64::INFINITY, f64::min), lost_and_doubled(home, &written).await?))
}

fn entries(proxy: Proxy) -> Result<[EntryKind; 2]> {
    // The clients use no TLS. With a certificate for their hostname, a move to the Ingress would lose HTTPS.
    let own = rcgen::generate_simple_self_signed(["other.example".to_owned()])?;
    Ok(match proxy {
        Proxy::Contour => [EntryKind::Ingress, EntryKind::Gateway { certificate: own.cert.pem(), key: own.signing_key.serialize_pem() }],
        Proxy::Traefik => [EntryKind::Traefik, EntryKind::Traefik],
    })
}

async fn move_once(clusters: &Clusters, clients: &Clients, dns: &watch::Sender<Answers>, volumes: &str, is_return: bool) -> Result<Moved> {
    let target = usize::from(!is_return);
    let there = ["move", TENANT, "--to=blue", "--volumes", volumes];
    clusters.run(if is_return { &["migration", "back", TENANT] } else { &there })?;
    let mut service = MigrationServiceClient::new(clusters.group.channel(1, "admin-test")?);
    let follow = async {
        loop {
            let answer = service.get_migration(v1::GetMigrationRequest { name: TENANT.to_owned() }).await?;
            let migration = answer.into_inner().migration.context("the tenant does not move")?;
            ensure!(migration.stage() != MigrationStage::RollBack && migration.gate_problem.is_empty(), "{migration:?}");
            if matches!(migration.stage(), MigrationStage::Activate | MigrationStage::Soak) {
                dns.send_modify(|answers| answers.new = clusters.address(target));
            }
            if migration.stage() == MigrationStage::Soak {
                return Ok(migration);
            }
            tokio::time::sleep(POLL).await;
        }
    };
    let migration = tokio::time::timeout(HUNG_AFTER, follow).await.context("the move does not end")??;
    tokio::time::sleep(AFTERWARDS).await;
    if is_return {
        clusters.run(&["migration", "finish", TENANT, "--wait", "--timeout", "300s"])?;
    }
    let seconds = |time: Option<prost_types::Duration>| anyhow::Ok(Duration::try_from(time.context("a time is missing")?)?.as_secs_f64());
    let range = migration.predicted_range.context("the stop was not predicted")?;
    Ok(Moved { seen: clients.take(), stop: seconds(migration.measured_stop)?, predicted: (seconds(range.least)?, seconds(range.most)?) })
}

/// Returns the time from the deletion of the pods until their successors are ready, and what the clients have seen.
async fn restart(clusters: &Clusters, clients: &Clients) -> Result<(Duration, Seen)> {
    let (cluster, own) = (&clusters.whole[0], ["pods", "--all-namespaces", "--selector=app in (web, db)"]);
    let began = Instant::now();
    tokio::task::block_in_place(|| cluster.kubectl(&[&["delete"], &own[..]].concat()))?;
    let ready = [&["wait", "--for=condition=Ready", "--timeout=300s"], &own[..]].concat();
    until("the pods are ready again", || async { tokio::task::block_in_place(|| cluster.kubectl(&ready)) }).await?;
    let ready_after = began.elapsed();
    tokio::time::sleep(AFTERWARDS).await;
    // The gap may begin before the first answer.
    let mut seen = clients.take();
    seen.answered.insert(0, began);
    Ok((ready_after, seen))
}

fn report(moves: &[Moved], restart: f64, (lost, doubled): (usize, usize)) -> Report {
    let waits: Vec<f64> = moves.iter().map(|moved| moved.seen.longest_wait.as_secs_f64()).collect();
    let (wait, worst) = (median(&waits), waits.iter().copied().fold(0.0, f64::max));
    let failed: usize = moves.iter().map(|moved| moved.seen.failures.len()).sum();
    let learnt = moves.get(1..).unwrap_or_default();
    let share = |holds: fn(&Moved) -> bool| learnt.iter().filter(|moved| holds(moved)).count() as f64 / learnt.len() as f64;
    Report {
        bench: "move-live",
        unit: "s",
        value: wait,
        ratio: wait / restart,
        checks: vec![
            Check::at_most("failed requests", failed as f64, 0.0),
            Check::at_most("orders that are stored twice", doubled as f64, 0.0),
            Check::at_most("acknowledged orders that are lost", lost as f64, 0.0),
            Check::at_most("longest wait of a move in s, median", wait, restart + 1.0),
            Check::at_most("longest wait of a move in s, worst", worst, restart + 3.0),
            Check::at_least("share of stops within their range", share(|it| (it.predicted.0..=it.predicted.1).contains(&it.stop)), 0.9),
            Check::at_least("share of ranges that end below 1.5x + 0.5 s", share(|it| it.predicted.1 <= 1.5 * it.stop + 0.5), 0.9),
        ],
        details: json!({
            "restart_s": restart, "moves": moves.len(), "answered": moves.iter().map(|moved| moved.seen.answered.len()).sum::<usize>(),
            "stop_median_s": median(&moves.iter().map(|moved| moved.stop).collect::<Vec<_>>()),
        }),
    }
}
