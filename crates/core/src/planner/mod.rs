//! Computes plans: which tenants move where, in which order, and why.
//!
//! The goals give the fleet a cost in points. The planner looks for moves that lower this cost by more than their bars, within the budget.
//! It works in rounds. Each round searches on a fast model of the fleet, and then checks every move with the ledger and the scheduler's own
//! functions, which alone decide what is allowed. The plan is complete when a round finds nothing. That round is the same computation as a
//! new plan for the resulting fleet, so such a plan is empty.
//!
//! Effort is counted in evaluations, not in time, so the same input always gives the same plan. Modules in reading order:
//!
//! 1. Input and output: `goals`, `snapshot`, `proposal`.
//! 2. What is asked: `task` (the rules of each kind of plan), `movable` (which tenants may move), `calendar` (when they may move).
//! 3. The model: `cost` (of one cluster), `spread` and `reserve` (costs that span clusters), `hosts` and `problem` (the clusters and tenants
//!    of one round), `layout` (where the tenants are during a search), `mirror` (the layout in the ledger).
//! 4. The search: `search` (its steps), `greedy`, `emptying`, `packing`, `making_room`, `annealing`, `ordering`, and `dice`.
//! 5. The result: `books` (exact checks), `timetable`, `sequence` (the accepted moves), `groups` (tenants that must stay together),
//!    `report` (what stays, and why), `failover`.

mod goals;
mod snapshot;
mod proposal;

mod task;
mod movable;
mod calendar;

mod cost;
mod spread;
mod reserve;
mod hosts;
mod problem;
mod layout;
mod mirror;

mod search;
mod greedy;
mod emptying;
mod packing;
mod making_room;
mod annealing;
mod ordering;
mod dice;

mod books;
mod timetable;
mod sequence;
mod groups;
mod report;
mod failover;

pub use self::goals::{Bar, Budget, Canaries, Goals, MAX_CANARIES, MAX_MOVES, MAX_WEIGHT, OutOfRange, Points};
pub use self::proposal::{Casualty, ClusterChange, Data, Error, Fullness, Limit, MAX_STAYS, Move, Proposal, Reason, Stay, StayReason};
pub use self::snapshot::{Homecoming, Kind, Rent, Snapshot};

use self::layout::Layout;
use self::sequence::Sequence;
use self::task::{Style, Task};
use crate::state::State;
use crate::time::Millis;

/// The maximum number of rounds. Most plans need two: one that finds the moves, and one that finds nothing more.
const MAX_ROUNDS: usize = 32;

/// Computes a plan. After each move, all hard limits and constraints hold, and the fleet's cost is not higher than before the move.
///
/// # Errors
/// If a goal or budget is out of range, or if the cluster that the kind of plan names cannot take part.
pub fn plan(snapshot: &Snapshot<'_>, goals: &Goals, budget: &Budget) -> Result<Proposal, Error> {
    goals.check()?;
    budget.check()?;
    if let Kind::Failover(cluster) = snapshot.kind {
        return failover::plan(snapshot.state, cluster);
    }
    Ok(solve(&Task::new(snapshot, goals, budget, Style::Free)?))
}

/// Plans at most `max_moves` moves that only relieve clusters above their high-water mark, with the least data. No move depends on another
/// move, so the queue may begin them in any order.
pub(crate) fn relieve_directly(state: &State, max_moves: u32) -> Proposal {
    let snapshot = Snapshot::new(state, Kind::Rebalance);
    let goals = Goals { high_water: MAX_WEIGHT, ..Goals::NONE };
    let bar = Bar { per_move: 0, per_gib: 1, large_bytes: u64::MAX, per_stop_second: 0 };
    let budget = Budget { moves: Some(max_moves), rest: Millis(0), bar, ..Budget::DEFAULT };
    Task::new(&snapshot, &goals, &budget, Style::Direct).map(|task| solve(&task)).unwrap_or_default()
}

fn solve<'a>(task: &'a Task<'a>) -> Proposal {
    let start = Sequence::new(task);
    let mut sequence = start.clone();
    let mut layout = Layout::new(task, &sequence.standing());
    let cost_before = layout.starting_cost();
    for _ in 0..MAX_ROUNDS {
        let found = search::search(&mut layout, sequence.moves().is_empty());
        if !sequence.extend(&mut layout, found) {
            break;
        }
        layout = Layout::new(task, &sequence.standing());
    }
    layout.reset();
    let singles = sequence.moves().len();
    let mut reasons = groups::add_groups(&mut layout, &mut sequence);
    if sequence.moves().len() > singles {
        layout = Layout::new(task, &sequence.standing());
    }
    let mut proposal = Proposal { cost_before, ..report::report(&mut layout, &start, &sequence) };
    for stay in &mut proposal.stays {
        if let Some(why) = reasons.remove(&stay.id) {
            stay.why = why;
        }
    }
    proposal
}
