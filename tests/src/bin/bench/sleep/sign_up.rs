//! `sign-up`: the time from `roadstead place` until the first answer from the database under the new hostname, through a real entry. The
//! peer is the same class without spares.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;
use roadstead_tests::process::until;
use roadstead_tests::shops::Clusters;
use roadstead_tests::testbed::EntryKind;
use serde_json::json;

use crate::report::{Check, Report, median, percentile};

const ASK_EVERY: Duration = Duration::from_millis(20);

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench sign-up", disable_help_subcommand = true)]
struct Settings {
    /// Sign-ups with a spare.
    #[arg(long, default_value_t = 100)]
    tenants: u32,
    /// Sign-ups without a spare.
    #[arg(long, default_value_t = 3)]
    peers: u32,
}

/// Runs the benchmark.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("sign-up").chain(arguments.iter().map(String::as_str)));
    let clusters = Clusters::start(&[EntryKind::Ingress], false).await?;
    let (mut with, mut without) = (Vec::new(), Vec::new());
    clusters.apply_sleepy("1.0.0", |text| text)?;
    for number in 0..settings.peers {
        without.push(sign_up(&clusters, &format!("peer-{number}"), "1.0.0", false).await?);
    }
    clusters.apply_sleepy("2.0.0", |text| text.replace("  personalise:", "  spares: 3\n  personalise:"))?;
    for number in 0..settings.tenants {
        until("a spare runs", || async {
            // The agent removes only five tenants without an approval, and the others keep their room.
            let _none_waits = clusters.run(&["allow-removals", "red", "--count", "100"]);
            let spares = clusters.run(&["get", "spares"])?;
            ensure!(spares.contains("Running"), "{spares}{}", clusters.run(&["get", "tenants"])?);
            Ok(())
        })
        .await?;
        with.push(sign_up(&clusters, &format!("shop-{number}"), "2.0.0", true).await?);
    }
    let (p50, p99) = (median(&with), percentile(&with, 0.99));
    Ok(Report {
        bench: "sign-up",
        unit: "s",
        value: p50,
        ratio: p50 / median(&without),
        checks: vec![
            Check::below("seconds at p50", p50, 1.0),
            Check::below("seconds at p99", p99, 2.0),
            Check::at_least("sign-ups", settings.tenants.into(), 100.0),
        ],
        details: json!({"without_spare": median(&without), "with": with, "without": without}),
    })
}

/// Returns the seconds until the first answer, and purges the tenant unless it is the first.
async fn sign_up(clusters: &Clusters, name: &str, version: &str, has_spare: bool) -> Result<f64> {
    let began = Instant::now();
    let placed = clusters.place_sleepy(name, version)?;
    ensure!(placed.contains("took a spare") == has_spare, "{placed}");
    while clusters.ask(0, name, ("POST", "/table"), "").await.is_err() {
        ensure!(began.elapsed() < Duration::from_secs(300), "{name} does not answer");
        tokio::time::sleep(ASK_EVERY).await;
    }
    let took = began.elapsed();
    eprintln!("{name}: answered after {took:.2?}");
    // A provider's entry always has a route, and so an open listener.
    if name != "peer-0" {
        clusters.run(&["delete", "tenant", name, "--purge"])?;
    }
    Ok(took.as_secs_f64())
}
