//! Improves a layout by small changes of up to three tenants at once (simulated annealing).
//!
//! In a small fleet the search also accepts changes for the worse, less and less often, so that it finds combinations in which no single
//! move pays. In a large fleet that would take too long, so the search makes a few steps and accepts only improvements.

use arrayvec::ArrayVec;

use super::dice::Dice;
use super::emptying::move_all_out;
use super::layout::{Layout, SMALL_FLEET, Shift};
use super::ordering::Best;
use crate::model::goals::Points;

/// The number of steps in a small fleet is this factor times the targets times the square of the candidates, and at most [`MAX_STEPS`].
const STEPS_FACTOR: usize = 40;
/// About 100 ms of work.
const MAX_STEPS: usize = 1_000_000;
/// The number of evaluations in a large fleet, for each candidate and in all. A step takes about six evaluations.
const WORK_PER_CANDIDATE: u64 = 60;
const MAX_WORK_IF_LARGE: u64 = 300_000;
/// The first temperature of each cycle, in quarters of the average bar. Every cycle begins with the best layout so far.
const CYCLES: [i64; 8] = [2, 8, 1, 4, 24, 1, 6, 2];
/// In each cycle the temperature falls this many times, by a fifth each time.
const STAGES: usize = 20;
/// One in this many steps empties a whole cluster, or returns its tenants.
const WHOLE_CLUSTER_EVERY: usize = 64;

/// Searches for a layout that is better than the best layout so far.
pub(super) fn anneal(layout: &mut Layout<'_>, best: &mut Best) {
    let (candidates, targets) = (layout.candidate_count(), layout.problem.targets.len());
    if candidates == 0 || targets == 0 {
        return;
    }
    let mut dice = Dice::default();
    if layout.problem.average.tenants() > SMALL_FLEET as u64 {
        layout.restore(&best.shifts);
        let last_work = layout.work + MAX_WORK_IF_LARGE.min(WORK_PER_CANDIDATE * candidates as u64);
        while layout.work < last_work {
            layout.work += 1;
            step(layout, &mut dice, -1);
        }
        return best.consider(layout);
    }
    let bars = layout.problem.candidates.iter().map(|candidate| candidate.bars[1]);
    let average_bar = (bars.sum::<i64>() / candidates as i64).max(Points::UNITS);
    let steps = (STEPS_FACTOR * candidates * candidates * targets).min(MAX_STEPS).div_ceil(CYCLES.len() * STAGES);
    for quarters in CYCLES {
        layout.restore(&best.shifts);
        let mut temperature = average_bar * quarters / 4;
        for _ in 0..STAGES {
            // Checks by the ledger and steps for whole clusters take longer, so they count as several steps.
            let last_work = layout.work + 16 * steps as u64;
            for _ in 0..steps {
                let tolerance = dice.tolerance(temperature);
                if layout.work < last_work && step(layout, &mut dice, tolerance) {
                    best.consider(layout);
                }
            }
            temperature -= temperature / 5;
        }
    }
}

/// Tries one change, and keeps it unless the value rises by more than `tolerance`. Returns whether the change was kept.
fn step(layout: &mut Layout<'_>, dice: &mut Dice, tolerance: i64) -> bool {
    layout.keep();
    let (mark, value) = (layout.mark(), layout.value());
    let is_possible = if dice.below(WHOLE_CLUSTER_EVERY) == 0 { change_cluster(layout, dice) } else { change_tenants(layout, dice) };
    let is_kept = is_possible && layout.value() - value <= tolerance;
    if !is_kept {
        layout.revert(mark);
    }
    is_kept
}

fn change_tenants(layout: &mut Layout<'_>, dice: &mut Dice) -> bool {
    let mut shifts = ArrayVec::<Shift, 3>::new();
    for _ in 0..[1, 2, 2, 2, 3][dice.below(5)] {
        let Some((tenant, cluster)) = propose(layout, dice, shifts.last().copied()) else { continue };
        let candidate = layout.candidate(tenant);
        let is_allowed = cluster == candidate.home || layout.problem.allows(candidate, cluster);
        if is_allowed && cluster != layout.place(tenant) && shifts.iter().all(|(other, _)| *other != tenant) {
            shifts.push((tenant, cluster));
        }
    }
    shifts.iter().for_each(|(tenant, _)| layout.lift(*tenant));
    // Tenants that return go first, because the check for a return relies on the arrivals that are there.
    shifts.sort_by_key(|(tenant, cluster)| *cluster != layout.candidate(*tenant).home);
    !shifts.is_empty()
        && shifts.into_iter().all(|(tenant, cluster)| {
            let may_enter = layout.may_enter(tenant, cluster);
            if may_enter {
                layout.put(tenant, cluster);
            }
            may_enter
        })
}

/// A tenant and a new cluster for it. Most proposals make up for the `previous` change: they refill its cluster, or relieve its target.
fn propose(layout: &Layout<'_>, dice: &mut Dice, previous: Option<Shift>) -> Option<Shift> {
    let resident_of = |cluster: usize, dice: &mut Dice| {
        let residents = layout.problem.residents[cluster].as_ref().filter(|residents| !residents.is_empty())?;
        Some(residents.start + dice.below(residents.len()))
    };
    let tenant = match (previous, dice.below(5)) {
        (Some((_, target)), 0 | 1) => resident_of(target, dice),
        (_, 0..=3) => dice.pick(layout.away()),
        (_, _) => None,
    };
    let tenant = tenant.unwrap_or_else(|| dice.below(layout.candidate_count()));
    let cluster = match (previous, dice.below(4)) {
        (_, 0) if !layout.is_home(tenant) => layout.candidate(tenant).home,
        (Some((other, _)), 0..=2) if layout.place(other) != layout.place(tenant) => layout.place(other),
        (_, _) => dice.pick(&layout.problem.targets)?,
    };
    Some((tenant, cluster))
}

/// Empties a cluster that costs something while it has tenants, or returns the tenants of an emptied cluster and empties another cluster.
fn change_cluster(layout: &mut Layout<'_>, dice: &mut Dice) -> bool {
    let [cluster, other] = [(); 2].map(|()| layout.candidate(dice.below(layout.candidate_count())).home);
    if layout.problem.hosts[cluster].cost.in_use == 0 || layout.problem.task.emptied().is_some() {
        return false;
    }
    if layout.load(cluster).tenants() > 0 {
        return move_all_out(layout, cluster);
    }
    layout.residents(cluster).all(|tenant| layout.try_shift(tenant, cluster)) && (cluster == other || move_all_out(layout, other))
}
