//! `fleet`: a [played fleet](roadstead_tests::played) with everything at once. Measures what the leader costs and how long callers wait,
//! then the same under floods and faults, and compares the costs with those of a tenth of the fleet.
//!
//! In reading order: [`costs`], [`faults`], this module.

mod costs;
mod faults;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;
use roadstead_tests::group::Options;
use roadstead_tests::played::fleet::{AWAKE_SHARE, PlayedFleet, Size};
use roadstead_tests::played::flood::Kind;
use roadstead_tests::played::traffic::Traffic;
use roadstead_tests::process::HUNG_AFTER;
use serde_json::json;
use tokio::runtime::{Handle, Runtime};

use self::costs::Costs;
use crate::report::{Check, Report};

/// The mean number of tenants in a cluster. It gives 150 clusters for 100,000 tenants.
const TENANTS_PER_CLUSTER: u32 = 667;
const TENANT_CAP: u32 = 1_000;
/// The smaller fleet has this part of the tenants.
const SCALE: u32 = 10;
/// One roll-out takes at most 100,000 tenants, and sign-ups have added to the fleet.
const COHORTS: &str = "5%,25%,95%";
/// How long the tenants of a cohort must stay ready, and how long a move's old volumes stay.
const OBSERVATION: Duration = Duration::from_secs(10);
/// The pause between two lines of progress while the fleet settles.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// The niceness of the agents' engines. In production they have machines of their own, so they get only the time that the service leaves.
const ENGINES_NICENESS: i32 = 19;

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench fleet", disable_help_subcommand = true)]
struct Settings {
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(4_000..))]
    tenants: u32,
    /// Seconds for which the costs are measured. Each flood lasts a third of this time.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(10..))]
    seconds: u64,
    /// Seconds after which an idle tenant sleeps. With 100, 5 % of 100,000 tenants are awake at 50 wakes a second.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(2..))]
    idle: u64,
    /// The floods to try.
    #[arg(long, value_delimiter = ',', num_args = 0.., default_value = "reads,lists,writes,reports")]
    floods: Vec<Kind>,
    /// Leave out the run with a tenth of the tenants.
    #[arg(long)]
    alone: bool,
    /// Measure nothing. Print how to reach the fleet, and keep its customers and agents running for `--seconds`.
    #[arg(long)]
    serve: bool,
}

/// Runs the benchmark. Returns no report with `--serve`.
pub(crate) async fn run(arguments: &[String]) -> Result<Option<Report>> {
    let settings = Settings::parse_from(std::iter::once("fleet").chain(arguments.iter().map(String::as_str)));
    let (engines, floods) = (runtime(ENGINES_NICENESS)?, runtime(0)?);
    let report = match settings.serve {
        true => serve(&settings, engines.handle()).await.map(|()| None),
        false => measure(&settings, engines.handle(), floods.handle()).await.map(Some),
    };
    [engines, floods].into_iter().for_each(Runtime::shutdown_background);
    report
}

fn runtime(niceness: i32) -> Result<Runtime> {
    // On Linux, each thread has a niceness of its own.
    let yield_time = move || rustix::process::nice(niceness).map(drop).expect("a thread may lower its priority");
    Ok(tokio::runtime::Builder::new_multi_thread()
        .thread_name(format!("nice-{niceness}"))
        .on_thread_start(yield_time)
        .enable_all()
        .build()?)
}

async fn serve(settings: &Settings, engines: &Handle) -> Result<()> {
    let (fleet, _traffic) = settled(settings, settings.tenants, engines).await?;
    for (name, value) in fleet.command(&[])?.as_std().get_envs() {
        println!("export {}={}", name.display(), value.unwrap_or_default().display());
    }
    tokio::time::sleep(Duration::from_secs(settings.seconds)).await;
    let violations = fleet.witness.violations();
    ensure!(violations.is_empty(), "{}", violations.join("\n"));
    Ok(())
}

async fn measure(settings: &Settings, engines: &Handle, floods: &Handle) -> Result<Report> {
    let period = Duration::from_secs(settings.seconds);
    let (mut fleet, traffic) = settled(settings, settings.tenants, engines).await?;
    let loss = faults::plan_loss(&fleet).await?;
    let floods = faults::floods(&fleet, &traffic, &settings.floods, period / 3, floods).await?;
    fleet.begin_operations(COHORTS, OBSERVATION).await?;
    let costs = Costs::measure(&mut fleet, &traffic, period).await?;
    let outages = faults::outages(&mut fleet, &traffic, costs.slowest_call).await?;
    traffic.stop(&fleet).await?;
    fleet.verify().await?;
    drop(fleet);

    let mut checks = costs.checks(settings.idle, settings.tenants);
    checks.extend(floods.iter().map(faults::Flooded::check));
    checks.extend(outages.iter().flat_map(faults::Outage::checks));
    checks.extend(loss.checks());
    let mut tenth = None;
    if !settings.alone {
        let (mut fleet, traffic) = settled(settings, settings.tenants / SCALE, engines).await?;
        fleet.begin_operations(COHORTS, OBSERVATION).await?;
        let small = Costs::measure(&mut fleet, &traffic, period).await?;
        traffic.stop(&fleet).await?;
        fleet.verify().await?;
        let growth = costs.figures().into_iter().zip(small.figures());
        let check =
            |((name, large), (_, small))| Check::at_most(&format!("{name}, divided by that of a tenth"), large / small, SCALE.into());
        checks.extend(growth.map(check));
        tenth = Some(small);
    }
    Ok(Report {
        bench: "fleet",
        unit: "cores of the leader",
        value: costs.leader_cores,
        ratio: tenth.as_ref().map_or(1.0, |tenth| costs.leader_cores / tenth.leader_cores),
        checks,
        details: json!({"costs": costs, "tenth": tenth, "floods": floods, "outages": outages, "loss": loss}),
    })
}

/// Starts a fleet with its traffic, and waits until the tenants with which it was filled have fallen asleep and made their backups.
async fn settled(settings: &Settings, tenants: u32, engines: &Handle) -> Result<(PlayedFleet, Traffic)> {
    let idle = Duration::from_secs(settings.idle);
    let size = Size { tenants, clusters: tenants.div_ceil(TENANTS_PER_CLUSTER), tenant_cap: TENANT_CAP, idle };
    let began = Instant::now();
    let fleet = PlayedFleet::start(size, Options::default(), engines).await?;
    let (mut fewest, mut fell_at) = (u64::MAX, Instant::now());
    eprintln!("{tenants} tenants are placed in {} clusters; the replicas' logs are in {}", size.clusters, fleet.group.folder().display());
    while fewest > 0 {
        tokio::time::sleep(PROGRESS_EVERY).await;
        let left = fleet.unsettled().await?;
        eprintln!("{:>4} s: {left} tenants have yet to sleep and make a backup; {:?}", began.elapsed().as_secs(), fleet.witness.counts());
        if left < fewest {
            (fewest, fell_at) = (left, Instant::now());
        }
        ensure!(fell_at.elapsed() < idle + HUNG_AFTER, "the fleet does not settle");
    }
    let traffic = Traffic::start(&fleet).await?;
    eprintln!("customers arrive; after {} s, {} % of the tenants are awake", idle.as_secs(), AWAKE_SHARE * 100.0);
    tokio::time::sleep(idle).await;
    Ok((fleet, traffic))
}
