//! Prints the results of a run: a line for each step as soon as the step ends, and a summary at the end.

use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::step::{Outcome, Step};

/// Number of lines that are printed from the end of a failed step's log.
const SHOWN_LINES: usize = 80;
/// Number of tests whose times the summary shows.
const DEAREST: usize = 10;

/// All steps of one run. Several threads may run steps at the same time.
pub(crate) struct Summary {
    started: Instant,
    results: Mutex<Results>,
}

#[derive(Default)]
struct Results {
    passed: usize,
    failed: usize,
    failures: Vec<String>,
    missing: Vec<String>,
    by_design: Vec<String>,
    durations: Vec<(Duration, String)>,
}

impl Summary {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), results: Mutex::default() }
    }

    fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs one step and prints its line.
    pub(crate) fn step(&self, name: &str, verbose: bool, body: impl FnOnce(&Step) -> Result<Outcome>) -> Result<()> {
        let started = Instant::now();
        let step = Step::open(name, verbose)?;
        let outcome = body(&step).unwrap_or_else(|error| Outcome::failed(format!("{error:#}")));
        let seconds = started.elapsed().as_secs_f64();
        let log = step.log_path().to_owned();
        let mut results = self.results();
        results.durations.extend(step.durations().into_iter().map(|(took, test)| (took, format!("{name}: {test}"))));
        results.missing.extend(step.missing_parts().into_iter().map(|what| format!("{name}: {what}")));
        match outcome {
            Outcome::Passed { count, note } => {
                results.passed += count;
                println!("{name:<14} ok      {seconds:>7.1} s  {note}");
            }
            Outcome::Failed { passed, failed, why, output } => {
                results.passed += passed;
                results.failed += failed;
                println!("{name:<14} FAILED  {seconds:>7.1} s  {why}");
                print_tail(&log)?;
                // The summary repeats the failure, for readers who see only the end of the output.
                let mut failure = format!("{name}: {why} (whole output: {})", log.display());
                output.iter().for_each(|line| failure.extend(["\n    | ", line]));
                results.failures.push(failure);
            }
            Outcome::Missing(why) => {
                println!("{name:<14} not run             {why}");
                results.missing.push(format!("{name}: {why}"));
            }
            Outcome::ByDesign(why) => {
                println!("{name:<14} left out            {why}");
                results.by_design.push(format!("{name}: {why}"));
            }
        }
        Ok(())
    }

    /// Whether every step so far has run and passed.
    pub(crate) fn is_good(&self) -> bool {
        let results = self.results();
        results.failed == 0 && results.missing.is_empty()
    }

    /// Prints the summary. Its last line is `N passed, M failed`. Returns whether nothing failed.
    pub(crate) fn print(self) -> bool {
        let mut results = self.results.into_inner().unwrap_or_else(PoisonError::into_inner);
        println!();
        results.durations.sort();
        for (took, test) in results.durations.iter().rev().take(DEAREST) {
            println!("{:>5} s  {test}", took.as_secs());
        }
        for line in &results.by_design {
            println!("left out by design: {line}");
        }
        let strict = std::env::var("CI").is_ok_and(|value| value == "true");
        for line in &results.missing {
            println!("NOT RUN{}: {line}", if strict { " (a failure, since CI=true)" } else { "" });
        }
        if strict {
            results.failed += results.missing.len();
        }
        for line in &results.failures {
            println!("FAILED: {line}");
        }
        println!("took {:.0} s", self.started.elapsed().as_secs_f64());
        println!("{} passed, {} failed", results.passed, results.failed);
        results.failed == 0
    }
}

fn print_tail(log: &Path) -> Result<()> {
    let bytes = std::fs::read(log).with_context(|| format!("failed to read {}", log.display()))?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    for line in &lines[lines.len().saturating_sub(SHOWN_LINES)..] {
        println!("    | {line}");
    }
    Ok(())
}
