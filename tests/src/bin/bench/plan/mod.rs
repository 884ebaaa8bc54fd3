//! `plan`, `plan-small` and `drain`: how fast the planner is, and how close it gets to the best possible plan.
//!
//! The peer is the solver HiGHS. `solver.py` builds its model from the rules in docs/internals/planner-and-forecast.md, and also computes the value of the
//! planner's moves, so no figure relies on the planner's own arithmetic. The solver ignores that moves need an order. Its result is
//! therefore a bound that no plan can beat.

mod fleet;
mod scenarios;
mod solver;

use std::time::Instant;

use anyhow::{Context, Result, bail};
use roadstead_core::planner::{self, Proposal, Snapshot};
use serde_json::json;

use self::scenarios::Scenario;
use self::solver::{Method, solve};
use crate::report::{Check, Report, median};

/// Each plan is timed this often, and the median counts.
const TIMINGS: usize = 3;
/// Results that differ by less than this number of points are equal. The planner rounds to about a thousandth of a point for each move.
const EQUAL_POINTS: f64 = 0.05;

/// The value of the only option of a benchmark.
fn option(arguments: &[String], name: &str, default: usize) -> Result<usize> {
    match arguments {
        [] => Ok(default),
        [option, value] if option == name => value.parse().with_context(|| format!("{name} needs a number")),
        _ => bail!("this benchmark accepts only {name} N"),
    }
}

/// The plan for a scenario, and the time that it takes in milliseconds.
fn timed_plan(scenario: &Scenario<'_>, timings: usize) -> Result<(Proposal, f64)> {
    let snapshot = Snapshot::new(&scenario.fleet.state, scenario.kind.clone());
    let (mut plan, mut times) = (Proposal::default(), Vec::new());
    for _ in 0..timings {
        let begun = Instant::now();
        plan = planner::plan(&snapshot, &scenario.goals, &scenario.budget)?;
        times.push(begun.elapsed().as_secs_f64() * 1000.0);
    }
    Ok((plan, median(&times)))
}

/// `plan`: a fleet of 1,000 clusters, with three budgets.
pub(crate) fn large(arguments: &[String]) -> Result<Report> {
    let fleet = scenarios::large_fleet(option(arguments, "--clusters", 1000)?)?;
    let (mut slowest, mut widest, mut runs) = (0.0_f64, 0.0_f64, Vec::new());
    for scenario in scenarios::large(&fleet) {
        let (plan, ms) = timed_plan(&scenario, TIMINGS)?;
        let solved = solve(&scenario, &plan, Method::Linear)?;
        eprintln!("{}: {} moves in {ms:.0} ms, {:.3} % from the bound; {solved:?}", scenario.name, plan.moves.len(), solved.gap_percent());
        (slowest, widest) = (slowest.max(ms), widest.max(solved.gap_percent()));
        runs.push(json!({"budget": scenario.name, "moves": plan.moves.len(), "ms": ms, "solver": solved}));
    }
    let checks = vec![Check::below("ms for a plan", slowest, 1000.0), Check::at_most("% from the linear bound", widest, 1.0)];
    let details = json!({"tenants": fleet.state.tenant_count(), "runs": runs});
    Ok(Report { bench: "plan", unit: "ms", value: slowest, ratio: slowest / 1000.0, checks, details })
}

/// `plan-small`: fleets that the solver can solve exactly.
pub(crate) fn small(arguments: &[String]) -> Result<Report> {
    let count = option(arguments, "--scenarios", 50)?;
    let (mut optimal, mut widest, mut runs) = (0, 0.0_f64, Vec::new());
    for seed in 0..count as u64 {
        let fleet = scenarios::small_fleet(seed)?;
        let scenario = scenarios::small(&fleet, seed);
        let (plan, ms) = timed_plan(&scenario, 1)?;
        let solved = solve(&scenario, &plan, Method::Integer)?;
        eprintln!("{seed} {}: {} moves in {ms:.0} ms, {:.3} % off; {solved:?}", scenario.name, plan.moves.len(), solved.gap_percent());
        optimal += usize::from(solved.bound - solved.planned < EQUAL_POINTS);
        widest = widest.max(solved.gap_percent());
        runs.push(json!({"seed": seed, "kind": scenario.name, "moves": plan.moves.len(), "ms": ms, "solver": solved}));
    }
    let value = 100.0 * optimal as f64 / count as f64;
    let checks = vec![Check::at_least("% of plans that are optimal", value, 90.0), Check::at_most("% from the optimum", widest, 3.0)];
    Ok(Report { bench: "plan-small", unit: "% optimal", value, ratio: value / 90.0, checks, details: json!({"runs": runs}) })
}

/// `drain`: a full cluster is emptied into nine clusters that have too little room for all its tenants.
pub(crate) fn drain(arguments: &[String]) -> Result<Report> {
    let (mut slowest, mut stranded, mut runs) = (0.0_f64, 0.0, Vec::new());
    for seed in 0..option(arguments, "--scenarios", 9)? as u64 {
        let (name, fleet) = scenarios::full_fleet(seed)?;
        let scenario = scenarios::drain(&fleet, name);
        let (plan, ms) = timed_plan(&scenario, TIMINGS)?;
        let solved = solve(&scenario, &plan, Method::MostTenants)?;
        eprintln!("{seed} {name}: {} moves in {ms:.1} ms; {solved:?}", plan.moves.len());
        (slowest, stranded) = (slowest.max(ms), stranded + (solved.bound - solved.planned).max(0.0));
        runs.push(json!({"seed": seed, "scarce": name, "moves": plan.moves.len(), "ms": ms, "solver": solved}));
    }
    let checks =
        vec![Check::below("ms for a plan", slowest, 50.0), Check::at_most("tenants that the solver could also place", stranded, 0.0)];
    Ok(Report { bench: "drain", unit: "ms", value: slowest, ratio: slowest / 50.0, checks, details: json!({"runs": runs}) })
}
