//! `fleet`: a [played fleet](roadstead_tests::played) with everything at once. Measures what the leader costs and how long callers wait,
//! then the same under floods and faults, and compares the costs with those of a tenth of the fleet.
//!
//! In reading order: [`start`], [`costs`], [`faults`], [`mod@soak`] (the same fleet for an hour), this module.

mod start;
mod costs;
mod faults;
mod soak;

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Parser;
use roadstead_tests::group::Group;
use roadstead_tests::played::fleet::{PlayedFleet, REPLICAS};
use roadstead_tests::played::flood::Kind;
use roadstead_tests::played::traffic::{Churn, Traffic};
use serde_json::json;
use tokio::runtime::{Handle, Runtime};

use self::costs::Costs;
use self::start::{COHORTS, OBSERVATION, Scale};
use crate::report::{Check, Report};

/// The smaller fleet has this part of the tenants.
const SMALLER: u32 = 10;
/// The niceness of the agents' engines. In production they have machines of their own, so they get only the time that the service leaves.
const ENGINES_NICENESS: i32 = 19;

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench fleet", disable_help_subcommand = true)]
struct Settings {
    #[command(flatten)]
    scale: Scale,
    /// Seconds for which the costs are measured. Each flood lasts a third of this time.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(10..))]
    seconds: u64,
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

/// Runs `soak`.
pub(crate) async fn soak(arguments: &[String]) -> Result<Report> {
    let settings = soak::Settings::parse_from(std::iter::once("soak").chain(arguments.iter().map(String::as_str)));
    let engines = runtime(ENGINES_NICENESS)?;
    let report = soak::run(&settings, engines.handle()).await;
    engines.shutdown_background();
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
    let (fleet, _traffic) = settled(settings.scale, engines).await?;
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
    let (mut fleet, traffic) = settled(settings.scale, engines).await?;
    let loss = faults::plan_loss(&mut fleet).await?;
    let floods = faults::floods(&fleet, &traffic, &settings.floods, period / 3, floods).await?;
    fleet.begin_operations(COHORTS, OBSERVATION).await?;
    let costs = Costs::measure(&mut fleet, &traffic, period).await?;
    let outages = faults::outages(&mut fleet, &traffic, costs.slow_call()).await?;
    traffic.stop(&fleet).await?;
    fleet.verify().await?;
    drop(fleet);

    let mut checks = costs.checks(settings.scale);
    checks.extend(floods.iter().map(faults::Flooded::check));
    checks.extend(outages.iter().flat_map(faults::Outage::checks));
    checks.extend(loss.checks());
    let mut tenth = None;
    if !settings.alone {
        let (mut fleet, traffic) = settled(Scale { tenants: settings.scale.tenants / SMALLER, ..settings.scale }, engines).await?;
        fleet.begin_operations(COHORTS, OBSERVATION).await?;
        let small = Costs::measure(&mut fleet, &traffic, period).await?;
        traffic.stop(&fleet).await?;
        fleet.verify().await?;
        let growth = costs.figures().into_iter().zip(small.figures());
        let check =
            |((name, large), (_, small))| Check::at_most(&format!("{name}, divided by that of a tenth"), large / small, SMALLER.into());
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

async fn settled(scale: Scale, engines: &Handle) -> Result<(PlayedFleet, Traffic)> {
    scale.settled(Group::start(REPLICAS).await?, Churn::SignUps, engines).await
}
