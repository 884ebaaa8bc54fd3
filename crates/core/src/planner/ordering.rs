//! Puts the moves of a layout into an order in which each move has room, and no move makes the fleet worse.
//!
//! The preferred order is: canaries, then in an upgrade shard by shard, then by the opening of maintenance windows, then hibernated
//! tenants, then the moves that gain most. A move that is not possible in its turn follows as soon as another move has made it possible.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::layout::{Layout, Shift};
use crate::model::{ClusterId, Name};

/// How often the order is tried again with the moves first that were left over.
const MAX_ATTEMPTS: usize = 4;
/// The search stops looking at better layouts after this many of them had no complete order.
const MAX_FAILURES: usize = 2000;

/// The best layout so far whose moves have an order.
#[derive(Debug, Default)]
pub(super) struct Best {
    value: i64,
    /// The moves, in order.
    pub(super) shifts: Vec<Shift>,
    /// The values of layouts without a complete order.
    failures: BTreeSet<i64>,
}

impl Best {
    /// Takes the layout if it is better, or the part of it that has an order. Does not change the layout, but its marks become invalid.
    #[inline]
    pub(super) fn consider(&mut self, layout: &mut Layout<'_>) {
        let value = layout.value();
        if value >= self.value || self.failures.len() >= MAX_FAILURES || self.failures.contains(&value) {
            return;
        }
        let wanted = layout.shifts();
        let (reached, shifts) = order(layout, &wanted);
        if reached > value {
            self.failures.insert(value);
        }
        if reached < self.value {
            (self.value, self.shifts) = (reached, shifts);
        }
        layout.restore(&wanted);
    }
}

/// The group of moves that a move belongs to. Each group waits for the group before it.
pub(super) fn stage(layout: &Layout<'_>, (tenant, target): Shift) -> u32 {
    let (task, candidate) = (layout.problem.task, layout.candidate(tenant));
    if task.upgrade_to().is_some() {
        return match (candidate.must_leave, candidate.is_canary) {
            (true, true) => 0,
            (false, _) => 1,
            (true, false) => 2 + u32::from(candidate.examined.shard.0),
        };
    }
    let is_cluster = |name: &Name, row: usize| task.state.cluster(name.as_str()).is_some_and(|it| it.id == ClusterId(row as u32));
    let touches_canary = task.goals.canaries.clusters.iter().any(|name| is_cluster(name, candidate.home) || is_cluster(name, target));
    u32::from(!(candidate.is_canary || touches_canary))
}

/// In an upgrade that moves no tenant of a canary owner, chooses other tenants to go first.
pub(super) fn choose_canaries(layout: &mut Layout<'_>, best: &mut Best) {
    let task = layout.problem.task;
    let mut leaving: Vec<usize> =
        best.shifts.iter().map(|(tenant, _)| *tenant).filter(|tenant| layout.candidate(*tenant).must_leave).collect();
    if task.upgrade_to().is_none() || leaving.iter().any(|tenant| layout.candidate(*tenant).is_canary) {
        return;
    }
    // A hibernated tenant does not start, so it shows nothing about the new version.
    leaving.retain(|tenant| !layout.candidate(*tenant).examined.is_stopped);
    leaving.sort_by_key(|tenant| {
        let examined = &layout.candidate(*tenant).examined;
        (examined.tenant.spec.priority, examined.bytes, *tenant)
    });
    for tenant in leaving.into_iter().take(task.goals.canaries.tenants as usize) {
        layout.problem.candidates[tenant].is_canary = true;
    }
    let (reached, shifts) = order(layout, &best.shifts);
    if reached <= best.value {
        best.shifts = shifts;
    }
}

/// Orders as many of the wanted moves as is useful. Returns the value that they reach, and the moves. Changes the layout.
fn order(layout: &mut Layout<'_>, wanted: &[Shift]) -> (i64, Vec<Shift>) {
    layout.reset();
    let mut wanted = wanted.to_vec();
    wanted.sort_by_cached_key(|shift @ &(tenant, target)| {
        let gain = layout.relief(tenant) - layout.problem.toll(layout.candidate(tenant), target);
        let (examined, wait) = (&layout.candidate(tenant).examined, layout.problem.wait_minutes(layout.candidate(tenant), target));
        (stage(layout, *shift), wait, !examined.is_stopped, Reverse(gain), examined.bytes, tenant)
    });
    let mut best = (0, Vec::new());
    for _ in 0..MAX_ATTEMPTS {
        let Attempt { mut done, waiting, lowest } = Attempt::make(layout, &wanted);
        wanted = waiting.iter().chain(&done).copied().collect();
        if lowest.0 < best.0 {
            done.truncate(lowest.1);
            best = (lowest.0, done);
        }
        if waiting.is_empty() {
            break;
        }
    }
    best
}

#[derive(Default)]
struct Attempt {
    done: Vec<Shift>,
    /// The moves that were not possible so far.
    waiting: Vec<Shift>,
    /// The lowest value so far, and the number of moves that reach it.
    lowest: (i64, usize),
}

impl Attempt {
    fn make(layout: &mut Layout<'_>, wanted: &[Shift]) -> Self {
        layout.reset();
        let mut attempt = Self::default();
        for shift in wanted.iter().copied() {
            let mut checked = attempt.done.len();
            attempt.try_to_make(layout, shift);
            while let Some((tenant, target)) = attempt.done.get(checked).copied() {
                checked += 1;
                let changed = [layout.candidate(tenant).home, target];
                let is_affected =
                    |(other, cluster): &mut Shift| changed.contains(cluster) || changed.contains(&layout.candidate(*other).home);
                let affected: Vec<Shift> = attempt.waiting.extract_if(.., is_affected).collect();
                affected.into_iter().for_each(|shift| attempt.try_to_make(layout, shift));
            }
        }
        attempt
    }

    fn try_to_make(&mut self, layout: &mut Layout<'_>, shift: Shift) {
        if layout.try_safe_shift(shift.0, shift.1) {
            self.done.push(shift);
            self.lowest = self.lowest.min((layout.value(), self.done.len()));
        } else {
            self.waiting.push(shift);
        }
    }
}
