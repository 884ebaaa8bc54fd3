//! Runs many seeds in parallel on all processors.

use std::ops::{ControlFlow, Range};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::planted::PlantedFault;
use crate::verdict::{Stats, Verdict};
use crate::world::World;

/// The result of several seeds.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// Number of seeds that were run.
    pub seeds: u64,
    /// The run with the lowest seed that violates a rule.
    pub first: Option<Verdict>,
    /// Sums over all runs.
    pub stats: Stats,
}

/// Runs one seed, with a trace of all events if `trace` is set.
#[must_use]
pub fn run(seed: u64, planted: Option<PlantedFault>, trace: bool) -> Verdict {
    World::new(seed, planted, trace).run()
}

/// Runs seeds until one violates a rule. The returned violation does not depend on the number of processors.
#[must_use]
pub fn search(seeds: Range<u64>, planted: Option<PlantedFault>) -> Summary {
    run_all(seeds, planted, |_| true, |_| ControlFlow::Break(()))
}

/// Runs the seeds that are `wanted`. `on_violation` gets each violation, and decides whether later seeds are run.
///
/// # Panics
/// If a worker thread panics outside of a run, which is a bug in this function.
pub fn run_all(
    seeds: Range<u64>,
    planted: Option<PlantedFault>,
    wanted: impl Fn(u64) -> bool + Sync,
    on_violation: impl Fn(&str) -> ControlFlow<()> + Sync,
) -> Summary {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicU64::new(seeds.end);
    let summary = Mutex::new(Summary::default());
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= stop.load(Ordering::Relaxed) {
                        return;
                    }
                    if !wanted(seed) {
                        continue;
                    }
                    let verdict = caught(seed, planted);
                    let mut summary = summary.lock().expect("no thread panics while it holds the lock");
                    summary.add(&verdict);
                    if verdict.violation.as_deref().is_some_and(|rule| on_violation(rule).is_break()) {
                        stop.fetch_min(seed, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    summary.into_inner().expect("no thread panics while it holds the lock")
}

/// Runs one seed. A panic counts as a violation, because the product must never panic.
fn caught(seed: u64, planted: Option<PlantedFault>) -> Verdict {
    std::panic::catch_unwind(|| run(seed, planted, false)).unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().cloned().or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let violation = Some(format!("seed {seed}: a replica panicked: {}", message.unwrap_or_default()));
        Verdict { seed, violation, hash: 0, trace: Vec::new(), stats: Stats::default() }
    })
}

impl Summary {
    fn add(&mut self, verdict: &Verdict) {
        self.seeds += 1;
        self.stats.add(&verdict.stats);
        let earlier = self.first.as_ref().is_none_or(|first| verdict.seed < first.seed);
        if verdict.violation.is_some() && earlier {
            self.first = Some(verdict.clone());
        }
    }
}
