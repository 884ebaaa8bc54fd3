//! `cargo xtask bench all`: runs every benchmark on the release build, and writes the figures into the benchmarks page.
//!
//! Each result is kept in `target/bench/COMMIT/`, so a second run continues after the last complete benchmark. The page names where each
//! figure comes from: `<!--RUN POINTER DECIMALS-->7,993<!---->` is the number at a JSON pointer in the result of a run.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::bench;
use crate::command::{command, output, root, target};

const PAGE: &str = "docs/reference/benchmarks.md";
/// What ends a figure in the page.
const END: &str = "<!---->";

/// The commands. A run is named after its benchmark, unless it begins with `NAME=`.
const RUNS: [&str; 46] = [
    "durable-place --rounds 3 --seconds 8",
    "durable-stream --rounds 1 --seconds 8",
    "read --rounds 1 --seconds 8",
    "place-beside-kube --rounds 1",
    "core-place",
    "watch",
    "failover",
    "restart --rounds 5",
    "join --rounds 1",
    "portal",
    "wait",
    "fleet",
    "soak",
    "sync-noop --rounds 40",
    "agent-restart --rounds 3",
    "agent-soak",
    "bring-up --rounds 1 --sweep 30 --kubectl 10",
    "drift",
    "inventory --seconds 30",
    "adopt",
    "bridge",
    "copy-small",
    "copy-noop",
    "copy-pages",
    "copy-sparse --scale 0.125",
    "copy-bulk",
    "copy-million",
    "freeze --rounds 10",
    "fleet-move --at-once 100",
    "fleet-move-all=fleet-move --at-once 500",
    "move-live",
    "move-sqlite=move-live --database sqlite --moves 10 --restarts 3",
    "backup",
    "recover",
    "gate",
    "wake",
    "wake-unordered=wake --unordered --cycles 10 --peer-cycles 10",
    "sign-up",
    "shared-gate",
    "density",
    "plan",
    "plan-small",
    "drain",
    "trace",
    "spill",
    "simulate",
];

/// Runs the benchmarks that have no result for this commit, or only the runs that are named. Returns whether all checks have passed.
pub(crate) fn run(only: &[String]) -> Result<bool> {
    ensure!(std::env::var_os("ROADSTEAD_BIN").is_none(), "`bench all` measures the release build; unset ROADSTEAD_BIN");
    let runs = RUNS.map(|run| run.split_once('=').unwrap_or_else(|| (run.split(' ').next().unwrap_or(run), run)));
    let unknown = only.iter().find(|name| runs.iter().all(|(known, _)| known != name));
    ensure!(unknown.is_none(), "no run is called {unknown:?}; the runs are {}", runs.map(|(name, _)| name).join(", "));
    let changed = output(command("git").args(["status", "--porcelain", "--", ".", ":!docs", ":!README.md"]))?;
    ensure!(changed.is_empty(), "results are kept by commit, so commit these changes first:\n{changed}");
    // A commit that only changes the manual keeps the results.
    let commit = output(command("git").args(["log", "-1", "--format=%h", "--", ".", ":!docs", ":!README.md"]))?;
    let (folder, mut failed) = (target().join("bench").join(commit.trim()), Vec::new());
    std::fs::create_dir_all(&folder).with_context(|| format!("failed to create {}", folder.display()))?;
    for (name, line) in runs.into_iter().filter(|(name, _)| only.is_empty() || only.iter().any(|wanted| wanted == name)) {
        if result_of(&folder, name).is_none() {
            eprintln!("== {line}");
            let words = Vec::from_iter(line.split(' ').map(str::to_owned));
            let ended = bench::prepare(&words[0], &words[1..])?.stderr(std::process::Stdio::inherit()).output()?;
            let printed = String::from_utf8_lossy(&ended.stdout);
            std::fs::write(folder.join(name).with_extension("json"), printed.lines().last().unwrap_or_default())?;
        }
        let checks = result_of(&folder, name).and_then(|result| result["checks"].as_array().cloned());
        failed.extend(checks.is_none_or(|checks| checks.iter().any(|check| check["ok"] != true)).then_some(name));
    }
    let page = root().join(PAGE);
    std::fs::write(&page, filled(&std::fs::read_to_string(&page)?, |name| result_of(&folder, name))?)?;
    eprintln!("The figures are in {PAGE}, and the results in {}. Delete a result to measure it again.", folder.display());
    if !failed.is_empty() {
        eprintln!("These runs have failed, or missed a check: {}", failed.join(", "));
    }
    Ok(failed.is_empty())
}

/// `None` also if the run has ended without a result.
fn result_of(folder: &Path, name: &str) -> Option<Value> {
    serde_json::from_slice(&std::fs::read(folder.join(name).with_extension("json")).ok()?).ok()
}

/// The page with the figures of all runs that have a result.
fn filled(page: &str, result_of: impl Fn(&str) -> Option<Value>) -> Result<String> {
    let mut parts = Vec::from_iter(page.split(END).map(str::to_owned));
    let figures = parts.len() - 1;
    for part in &mut parts[..figures] {
        let (before, source) =
            part.rsplit_once("-->").and_then(|(start, _)| start.rsplit_once("<!--")).context("a figure has no source")?;
        let [name, pointer, decimals] = source.split(' ').collect::<Vec<_>>()[..] else {
            anyhow::bail!("`{source}` is not `RUN POINTER DECIMALS`")
        };
        let Some(result) = result_of(name) else { continue };
        let figure =
            result.pointer(pointer).and_then(Value::as_f64).with_context(|| format!("the result of {name} has no number {pointer}"))?;
        *part =
            format!("{before}<!--{source}-->{}", grouped(figure, decimals.parse().with_context(|| format!("`{source}` has no decimals"))?));
    }
    Ok(parts.join(END))
}

/// A number with commas between its thousands.
fn grouped(figure: f64, decimals: usize) -> String {
    let mut text = format!("{figure:.decimals$}");
    let (first, point) = (usize::from(text.starts_with('-')), text.find('.').unwrap_or(text.len()));
    (first + 1..point).rev().filter(|at| (point - at) % 3 == 0).for_each(|at| text.insert(at, ','));
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_figures_of_runs_with_a_result_are_replaced() {
        let result = |name: &str| (name == "read").then(|| json!({"value": 1_234_567.89, "details": {"ms": [-123.456]}}));
        let page = "| <!--read /value 0-->1<!---->/s, <!--read /details/ms/0 1--><!----> | <!--gate /value 2-->0.86<!---->x |";
        let wanted =
            "| <!--read /value 0-->1,234,568<!---->/s, <!--read /details/ms/0 1-->-123.5<!----> | <!--gate /value 2-->0.86<!---->x |";
        assert_eq!(filled(page, result).unwrap(), wanted);
        assert!(filled("<!--read /rate 0-->1<!---->", result).is_err());
    }

    #[test]
    fn each_figure_of_the_page_comes_from_a_run() {
        let known = |name: &str| {
            assert!(RUNS.iter().any(|run| run.split([' ', '=']).next() == Some(name)), "{name}");
            None
        };
        filled(&std::fs::read_to_string(root().join(PAGE)).unwrap(), known).unwrap();
    }
}
