//! `cargo xtask bench NAME`: builds in release mode and runs `roadstead-bench`.

use std::process::Command;

use anyhow::{Context, Result};

use crate::command::{cargo, command, target};
use crate::step::Step;
use crate::tools;

/// Benchmarks that compare with etcd.
const WITH_PEER: [&str; 3] = ["durable-place", "durable-stream", "read"];
/// Benchmarks that compare with a solver.
const WITH_SOLVER: [&str; 3] = ["plan", "plan-small", "drain"];
/// Benchmarks that run control planes of Kubernetes.
const WITH_KUBERNETES: [&str; 9] =
    ["bridge", "adopt", "inventory", "place-beside-kube", "sync-noop", "agent-restart", "agent-soak", "drift", "bring-up"];

/// A benchmark of the mover. These benchmarks need only the mover's own crate.
fn copy(name: &str, arguments: &[String]) -> Command {
    let mut bench = cargo(&["bench", "--package", "roadstead-mover", "--bench", "copy", "--", name]);
    bench.args(arguments);
    bench
}

/// Builds and runs a benchmark. Returns whether all its checks have passed. The last line on stdout is the result as JSON.
pub(crate) fn run(name: &str, arguments: &[String]) -> Result<bool> {
    let succeeds = |mut bench: Command| Ok::<_, anyhow::Error>(bench.status().context("failed to start the benchmark")?.success());
    Ok((name != "list" || succeeds(copy(name, arguments))?) && succeeds(prepare(name, arguments)?)?)
}

/// Builds a benchmark, sets its tools up, and returns its command. Benchmarks start the program that `ROADSTEAD_BIN` names, or else the
/// release build.
pub(crate) fn prepare(name: &str, arguments: &[String]) -> Result<Command> {
    if name.starts_with("copy-") {
        tools::rsync(&Step::open("bench-setup", false)?)?.map_err(anyhow::Error::msg)?;
        return Ok(copy(name, arguments));
    }
    // Do not build the simulator with these packages. Cargo would unite their features, and the benchmarks would contain the simulator's
    // deliberate faults.
    let mut build = cargo(&["build", "--release", "--package", "roadstead-cli", "--package", "roadstead-tests"]);
    build.args(["--bin", "roadstead", "--bin", "roadstead-bench"]);
    anyhow::ensure!(build.status().context("failed to run cargo build")?.success(), "the benchmarks do not build in release");
    let release = target().join("release");
    let mut bench = command(release.join("roadstead-bench"));
    let measured = std::env::var_os("ROADSTEAD_BIN").unwrap_or_else(|| release.join("roadstead").into());
    bench.arg(name).args(arguments).env("ROADSTEAD_BIN", measured);
    if WITH_PEER.contains(&name) {
        let step = Step::open("bench-setup", false)?;
        let etcd = tools::etcd(&step)?.map_err(anyhow::Error::msg)?;
        tools::strace(&step)?.map_err(anyhow::Error::msg)?;
        bench.env("ROADSTEAD_ETCD", etcd);
    }
    if WITH_SOLVER.contains(&name) {
        bench.env("ROADSTEAD_SOLVER", tools::solver(&Step::open("bench-setup", false)?)?.map_err(anyhow::Error::msg)?);
    }
    if name == "soak" {
        tools::faketime(&Step::open("bench-setup", false)?)?.map_err(anyhow::Error::msg)?;
    }
    if ["backup", "recover"].contains(&name) {
        tools::restic(&Step::open("bench-setup", false)?)?.map_err(anyhow::Error::msg)?;
    }
    if ["gate", "shared-gate"].contains(&name) {
        tools::web_programs(&Step::open("bench-setup", false)?)?.map_err(anyhow::Error::msg)?;
    }
    if ["move-live", "wake", "sign-up"].contains(&name) {
        anyhow::ensure!(tools::set_up_all()?, "the test bed cannot be set up");
        if arguments.iter().any(|argument| argument.ends_with("redis")) {
            tools::redis(&Step::open("bench-setup", false)?)?.map_err(anyhow::Error::msg)?;
        }
        if arguments.iter().any(|argument| argument.ends_with("traefik")) {
            tools::traefik(&Step::open("bench-setup", false)?)?.map_err(anyhow::Error::msg)?;
        }
    }
    if WITH_KUBERNETES.contains(&name) {
        let step = Step::open("bench-setup", false)?;
        tools::kubernetes(&step)?.map_err(anyhow::Error::msg)?;
    }
    Ok(bench)
}
