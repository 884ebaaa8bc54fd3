//! Benchmarks of the agent on a real API server: `sync-noop`, `agent-restart`, `agent-soak`, `drift`, `bring-up`.
//!
//! The agent's loop, interpreter and inventory run in this process, with the service account, the permissions, the admission policy and the
//! priority level of `deploy/kubernetes/agent.yaml`. The placement service is simulated: it sends the same messages and answers reports,
//! without a network ([`agent`]). Modules in reading order: [`size`], [`tenants`] (the tenants and their objects), [`cluster`] (an API
//! server, controllers, a scheduler, simulated nodes), [`counts`] (requests by kind), [`agent`], then one module for each benchmark.

mod size;
mod tenants;
mod cluster;
mod counts;
#[expect(clippy::module_inception, reason = "the parent module contains the benchmarks of the agent, this module starts an agent")]
mod agent;
mod noop;
mod restart;
mod soak;
mod drift;
mod bring_up;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use agent::Agent;
use cluster::Cluster;
pub(crate) use cluster::OWN;
pub(crate) use size::InFlight;
use size::Size;
pub(crate) use tenants::{GENERATION, TEMPLATE};

pub(crate) use agent::Parts;
pub(crate) use bring_up::run as bring_up;
pub(crate) use drift::run as drift;
pub(crate) use noop::run as noop;
pub(crate) use restart::run as restart;
pub(crate) use soak::run as soak;

/// How long 1,000 tenants may take until all of them run. Most of this time is due to the request limits of the controllers.
const UP_WITHIN: Duration = Duration::from_secs(900);

/// A cluster whose tenants are all reported as running, and the agent that created them.
async fn carrying(size: Size) -> Result<(Cluster, Agent)> {
    let cluster = Cluster::start(size).await?;
    let started = Instant::now();
    let mut agent = Agent::start(&cluster, size).await?;
    agent.until_all_run(UP_WITHIN).await.context("the tenants do not run")?;
    eprintln!("{} tenants run after {:.1} s", size.tenants, started.elapsed().as_secs_f64());
    cluster.until_quiet().await?;
    ensure!(agent.ended().is_none(), "the agent has ended");
    Ok((cluster, agent))
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
