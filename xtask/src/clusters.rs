//! `cargo xtask clusters up`: prepares tools and binaries, then runs `roadstead-clusters`, which starts real clusters to try a change by
//! hand.

use std::os::unix::process::CommandExt;

use anyhow::{Context, Result, ensure};

use crate::checks;
use crate::command::{command, target};
use crate::step::Outcome;
use crate::summary::Summary;
use crate::tools;

/// Sets up tools and binaries, then replaces this process by `roadstead-clusters`, which receives Ctrl-C itself.
pub(crate) fn up(count: u8, full: bool) -> Result<bool> {
    let summary = Summary::new();
    for (name, tool) in tools::FOR_CLUSTERS.into_iter().chain(tools::FOR_FULL_CLUSTERS.into_iter().filter(|_| full)) {
        summary.step(name, false, |step| Ok(tool(step)?.map_or_else(Outcome::failed, |path| Outcome::ok(path.display().to_string()))))?;
    }
    summary.step("build", false, checks::build)?;
    ensure!(summary.is_good(), "the clusters cannot start before all of these steps succeed; see the first failed step");
    let binaries = target().join("debug");
    let mut clusters = command(binaries.join("roadstead-clusters"));
    clusters.arg(count.to_string()).env("ROADSTEAD_BIN", binaries.join("roadstead")).env("ROADSTEAD_TOOLS", tools::folder());
    clusters.args(full.then_some("--full"));
    Err(clusters.exec()).context("failed to start roadstead-clusters")
}
