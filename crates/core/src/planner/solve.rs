//! The rounds of a plan: search, check, and repeat until a round finds nothing.

use super::layout::Layout;
use super::sequence::Sequence;
use super::task::{Style, Task};
use super::{Error, Kind, Proposal, Snapshot, failover, groups, report, search};
use crate::model::Millis;
use crate::model::goals::{Bar, Budget, Goals, MAX_WEIGHT};
use crate::state::State;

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
