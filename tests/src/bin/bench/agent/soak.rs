//! `agent-soak`: checks that the memory, descriptors and tasks of an agent level off while its tenants come, change and go.
//!
//! The figures are those of this process, so they include the simulated nodes and the simulated placement service.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use roadstead_api::v1::tenant_intent::Role;
use roadstead_tests::process::until;
use serde::Serialize;
use serde_json::json;

use super::size::Size;
use super::{UP_WITHIN, carrying, tenants};
use crate::levels::{self, GROWTH, Used};
use crate::report::{Check, Report};

/// Each round deletes one of this many tenants, and creates and changes as many.
const ONE_OF: u32 = 20;
/// The value that a change sets.
const THEME: &str = "light";

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench agent-soak", disable_help_subcommand = true)]
struct Settings {
    #[command(flatten)]
    size: Size,
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(3..=300))]
    minutes: u64,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct Sample {
    second: u64,
    replaced: u32,
    #[serde(flatten)]
    used: Used,
    tasks: u32,
}

/// Runs the benchmark.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let Settings { size, minutes } = Settings::parse_from(std::iter::once("agent-soak").chain(arguments.iter().map(String::as_str)));
    let (cluster, mut agent) = carrying(size).await?;
    let (began, step, mut replaced, mut samples) = (Instant::now(), size.tenants.div_ceil(ONE_OF), 0, Vec::new());
    while began.elapsed() < Duration::from_mins(minutes) {
        let from = |first: u32| replaced + first..replaced + first + step;
        agent.change(from(0), size.shard, |intent| (intent.role, intent.removal_agreed) = (Role::Absent.into(), true))?;
        agent.change(from(size.tenants), size.shard, |_| {})?;
        agent.change(from(size.tenants / 2), size.shard, |intent| intent.values_json = json!({"theme": THEME}).to_string())?;
        agent.until_all_run(UP_WITHIN).await.context("the tenants are not replaced")?;
        for number in from(size.tenants / 2) {
            let maps = Api::<ConfigMap>::namespaced(cluster.client.clone(), &tenants::namespace(number));
            until("the tenant is changed", || async {
                let settings = maps.get("settings").await?.data.unwrap_or_default();
                ensure!(settings.get("theme").is_some_and(|theme| theme == THEME), "{settings:?}");
                Ok(())
            })
            .await?;
        }
        replaced += step;
        let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks().try_into()?;
        let sample = Sample { second: began.elapsed().as_secs(), replaced, used: Used::by(std::process::id())?, tasks };
        eprintln!("{sample:.0?}");
        samples.push(sample);
    }
    let value = levels::growth(&samples, |sample| sample.used.memory_mib);
    Ok(Report {
        bench: "agent-soak",
        unit: "growth of the agent's memory",
        value,
        ratio: value / GROWTH,
        checks: vec![
            levels::check("memory", &samples, |sample| sample.used.memory_mib),
            levels::check("descriptors", &samples, |sample| sample.used.descriptors),
            levels::check("tasks", &samples, |sample| sample.tasks.into()),
            Check::at_least("replaced tenants", replaced.into(), size.tenants.into()),
        ],
        details: json!({"samples": samples}),
    })
}
