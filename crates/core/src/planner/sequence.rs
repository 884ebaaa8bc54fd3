//! The moves that a plan has accepted so far. Each move is checked with the ledger before it is accepted.
//!
//! A moving tenant counts in both clusters until its migration has ended. So a move may fit only after other migrations have ended, and
//! then names them in [`Move::after`].

use std::collections::BTreeSet;
use std::rc::Rc;

use super::books::Books;
use super::layout::{LEAVING_GAIN, Layout, Shift};
use super::movable::destination;
use super::ordering::stage;
use super::problem::{Spending, Standing};
use super::task::{Examined, Style, Task};
use super::timetable::{Timetable, Trip, last_copy};
use super::{Limit, Move, Reason};
use crate::ledger::Ledger;
use crate::model::goals::{MAX_MOVES, Points};
use crate::model::sleep::Tally;
use crate::model::{ClusterId, Millis, Phase, ShardId, Share, TenantId, place_in, places};
use crate::rules::group::Trial;
use crate::rules::maintenance::Schedule;
use crate::rules::sleep::too_many_awake;
use crate::rules::spare::without_spares;
use crate::state::State;

/// The accepted moves, and the fleet after them.
#[derive(Clone)]
pub(super) struct Sequence {
    moves: Vec<Move>,
    /// The tenant of each move.
    tenants: Vec<Rc<Examined>>,
    moved: BTreeSet<TenantId>,
    left: Spending,
    /// Counts each tenant only where it will be.
    settled: Ledger,
    /// The fleet if each move ends before the next move begins.
    hard: Books,
    /// The fleet if no move ends, except for the moves in `awaited`.
    peak: Books,
    /// The positions of the moves that later moves wait for.
    awaited: BTreeSet<u32>,
    timetable: Timetable,
    /// The stage of the last move, and when its wave may begin.
    wave: (u32, Millis),
    /// Whether the budget for time has kept out a move.
    pub(super) is_out_of_time: bool,
}

impl Sequence {
    /// A sequence without moves. Moves that are in progress or queued count as done, but their sources still hold their room.
    pub(crate) fn new(task: &Task<'_>) -> Self {
        let (state, budget) = (task.state, &task.budget);
        let (mut settled, mut hard) = (state.ledger().clone(), Books::new(state));
        let ids = state.migrations().map(|(id, _)| id).chain(state.queued_moves().map(|(id, _)| id));
        for tenant in ids.collect::<BTreeSet<_>>().into_iter().filter_map(|id| state.tenant_by_id(id)) {
            settled.remove_places(&tenant.spec, &places(&tenant));
            for place in places(&tenant).into_iter().filter(|place| place.share == Share::Full) {
                state.shift_share(&mut settled, &tenant, place.binding.cluster, Tally::minus);
            }
            if let Phase::Moving(moving) = &tenant.phase {
                settled.add(&tenant.spec, Share::Full, destination(moving).cluster, destination(moving).shard);
                state.shift_share(&mut settled, &tenant, destination(moving).cluster, Tally::plus);
            } else if let Some(target) = state.queued_move(tenant.id).and_then(|queued| queued.to) {
                let shard = hard.any_shard(state, &tenant.spec, target);
                hard.enter(state, &tenant, (target, shard));
                state.shift_share(&mut settled, &tenant, target, Tally::plus);
                settled.add(&tenant.spec, Share::Full, target, shard);
            }
        }
        // Spares yield to moves that empty a cluster or end rent, but not to moves that only improve the balance.
        if task.emptied().is_some() || task.homecoming().is_some() {
            settled = without_spares(state, &settled, state.time());
            hard.leave_out_spares(state);
        }
        let [bytes, money] = [budget.bytes, budget.money_micros].map(|limit| limit.unwrap_or(u64::MAX));
        Self {
            moves: Vec::new(),
            tenants: Vec::new(),
            moved: BTreeSet::new(),
            left: Spending { moves: budget.moves.unwrap_or(MAX_MOVES).into(), bytes, money },
            settled,
            peak: hard.clone(),
            hard,
            awaited: BTreeSet::new(),
            timetable: Timetable::new(task.snapshot.now),
            wave: (0, Millis(0)),
            is_out_of_time: false,
        }
    }

    pub(super) fn moves(&self) -> &[Move] {
        &self.moves
    }

    /// The time of the moves that counts against the budget.
    pub(super) fn time(&self) -> Millis {
        self.timetable.time()
    }

    pub(super) fn standing(&self) -> Standing<'_> {
        Standing { settled: &self.settled, hard: &self.hard, moved: &self.moved, left: self.left }
    }

    /// Accepts the moves of a round, as far as they pass the checks and still pay. Returns whether any move was accepted.
    pub(super) fn extend(&mut self, layout: &mut Layout<'_>, mut shifts: Vec<Shift>) -> bool {
        while !shifts.is_empty() {
            let mut extended = self.clone();
            layout.reset();
            let (accepted, refused): (Vec<Shift>, Vec<Shift>) = shifts.iter().partition(|shift| extended.push(layout, **shift));
            self.is_out_of_time = extended.is_out_of_time;
            // A move that does not pay for itself may have been meant for a refused move of the same cluster.
            let concerned: BTreeSet<usize> =
                refused.iter().flat_map(|(tenant, target)| [layout.candidate(*tenant).home, *target]).collect();
            let is_useful = |(shift, planned): &(&Shift, &Move)| {
                layout.candidate(shift.0).must_leave || planned.gain > planned.bar || !concerned.contains(&planned.source.row())
            };
            shifts = accepted.iter().zip(&extended.moves[self.moves.len()..]).filter(is_useful).map(|(shift, _)| *shift).collect();
            if shifts.len() == accepted.len() {
                let pays = layout.value() < 0;
                if pays {
                    extended.name_helpers(layout.problem.task, self.moves.len());
                    *self = extended;
                }
                return pays;
            }
        }
        false
    }

    /// Checks a move, and makes it in this sequence and in the layout. Returns false and changes nothing if the move is not possible.
    fn push(&mut self, layout: &mut Layout<'_>, shift @ (tenant, target): Shift) -> bool {
        let (mark, cost) = (layout.mark(), layout.cost);
        layout.lift(tenant);
        let goal = layout.best_goal(tenant, target);
        layout.revert(mark);
        let is_accepted = layout.try_safe_shift(tenant, target) && self.accept(layout, shift, goal, Points(cost - layout.cost)).is_some();
        if !is_accepted {
            layout.revert(mark);
        }
        is_accepted
    }

    fn accept(&mut self, layout: &Layout<'_>, shift: Shift, goal: Reason, gain: Points) -> Option<()> {
        let (task, candidate) = (layout.problem.task, layout.candidate(shift.0));
        let (state, examined, target) = (task.state, &candidate.examined, ClusterId(shift.1 as u32));
        let shard = admit(&mut self.hard, state, examined, target)?;
        let (peak_shard, ended) = self.wait_for_room(task, examined, target, candidate.is_entangled)?;
        let is_needed = |earlier: &u32| candidate.is_entangled || self.moves[*earlier as usize].source == target;
        let after: BTreeSet<u32> = self.awaited.iter().chain(&ended).copied().filter(is_needed).collect();
        let planned = self.describe(layout, shift, after.into_iter().collect(), goal, gain);
        let (wave, trip) = self.trip(layout, shift, stage(layout, shift), &planned);
        let Some(done_after) = self.timetable.add(state.move_policy(), &trip, task.budget.time) else {
            self.is_out_of_time = true;
            self.reopen(state, &ended);
            return None;
        };
        self.awaited.extend(ended);
        self.record(layout, shift.0, Move { done_after, ..planned }, [shard, peak_shard], wave);
        Some(())
    }

    /// This sequence with the moves of tenants that begin at once. The caller must revert the layout after an error, which is the budget
    /// that is used up, or `None` if the target refuses the tenants.
    pub(super) fn with_group(&self, layout: &mut Layout<'_>, members: &[usize], target: usize) -> Result<Self, Option<Limit>> {
        let (task, residents) = (layout.problem.task, self.peak.residents(layout.problem.task.state));
        let tenants: Vec<_> = members.iter().map(|member| layout.candidate(*member).examined.tenant.clone()).collect();
        let trial = Trial::new(task.state, self.peak.ledger().clone(), &residents, &tenants);
        let shards = trial.fit(ClusterId(target as u32)).map_err(|_| None)?;
        let is_canary = task.upgrade_to().is_some() && task.goals.canaries.tenants > 0 && self.moves.is_empty();
        let (stage, reason) = if is_canary { (0, Reason::Canary) } else { (u32::MAX, task.reason().unwrap_or(Reason::Drain)) };
        let mut extended = self.clone();
        for (position, shard) in shards {
            let shift @ (member, _) = (members[position], target);
            layout.lacks(layout.spending(member, target)).map_or(Ok(()), |limit| Err(Some(limit)))?;
            let cost = layout.cost;
            layout.lift(member);
            if task.keeps_marks() && layout.entry(member, target).is_none() {
                return Err(None);
            }
            layout.put(member, target);
            let gain = Points((cost - layout.cost).max(0));
            let planned = extended.describe(layout, shift, self.awaited.iter().copied().collect(), reason, gain);
            let (wave, trip) = extended.trip(layout, shift, stage, &planned);
            let trip = Trip { windows: Schedule::of_group(task.state, &tenants, &[planned.source, planned.target]), ..trip };
            let done_after = extended.timetable.add(task.state.move_policy(), &trip, task.budget.time).ok_or(Some(Limit::Time))?;
            extended.record(layout, member, Move { reason, done_after, ..planned }, [shard; 2], wave);
        }
        Ok(extended)
    }

    /// Adds a move that has passed all checks. `shards` are the tenant's shards in `hard` and in `peak`.
    fn record(&mut self, layout: &Layout<'_>, tenant: usize, planned: Move, [shard, peak_shard]: [ShardId; 2], wave: (u32, Millis)) {
        let (state, examined, target) = (layout.problem.task.state, &layout.candidate(tenant).examined, planned.target);
        let (spec, source) = (&examined.tenant.spec, (examined.cluster, examined.shard));
        self.hard.leave(state, &examined.tenant, source);
        // A tenant that moves back in its soak time counts in its target already.
        if place_in(&examined.tenant, target).is_none_or(|place| place.share != Share::Full) {
            self.hard.enter(state, &examined.tenant, (target, shard));
            self.peak.enter(state, &examined.tenant, (target, peak_shard));
        }
        self.settled.remove(spec, Share::Full, source.0, source.1);
        self.settled.add(spec, Share::Full, target, shard);
        state.shift_share(&mut self.settled, &examined.tenant, target, Tally::plus);
        // A sleeper's move frees nothing for tenants that are awake, only for later peaks. A rebalance would move all sleepers in vain.
        if layout.problem.task.reason().is_some() || too_many_awake(state, source.0).is_none() {
            state.shift_share(&mut self.settled, &examined.tenant, source.0, Tally::minus);
        }
        self.moved.insert(examined.tenant.id);
        self.tenants.push(Rc::clone(examined));
        let last_wave = self.moves.last().map_or(0, |last| last.wave + u32::from(wave.0 != self.wave.0));
        self.moves.push(Move { wave: last_wave, ..planned });
        (self.wave, self.left) = (wave, layout.left);
    }

    /// Ends earlier moves in `peak`, the oldest first, until the target takes the tenant. Returns the tenant's shard, and those moves.
    fn wait_for_room(
        &mut self,
        task: &Task<'_>,
        examined: &Examined,
        target: ClusterId,
        is_entangled: bool,
    ) -> Option<(ShardId, Vec<u32>)> {
        if let Some(shard) = admit(&mut self.peak, task.state, examined, target) {
            return Some((shard, Vec::new()));
        }
        // An affinity term may concern a whole region, so any earlier move can be in the way of an entangled tenant.
        let is_elsewhere = |earlier: &u32| self.moves[*earlier as usize].source != target;
        let may_help =
            |earlier: &u32| task.style == Style::Free && !self.awaited.contains(earlier) && (is_entangled || !is_elsewhere(earlier));
        let mut open: Vec<u32> = (0..self.moves.len() as u32).filter(may_help).collect();
        open.sort_by_key(is_elsewhere);
        for (count, earlier) in open.iter().enumerate() {
            let other = &self.tenants[*earlier as usize];
            self.peak.leave(task.state, &other.tenant, (other.cluster, other.shard));
            if let Some(shard) = admit(&mut self.peak, task.state, examined, target) {
                return Some((shard, open[..=count].to_vec()));
            }
        }
        self.reopen(task.state, &open);
        None
    }

    /// Undoes [`Self::wait_for_room`].
    fn reopen(&mut self, state: &State, ended: &[u32]) {
        for other in ended.iter().map(|earlier| &self.tenants[*earlier as usize]) {
            self.peak.enter(state, &other.tenant, (other.cluster, other.shard));
        }
    }

    /// A move without its wave and time. `goal` and `gain` are what the move does for the goals.
    fn describe(&self, layout: &Layout<'_>, (tenant, target): Shift, after: Vec<u32>, goal: Reason, gain: Points) -> Move {
        let (task, candidate) = (layout.problem.task, layout.candidate(tenant));
        let (examined, spending) = (&candidate.examined, layout.spending(tenant, target));
        let copy = if examined.is_stopped { Millis(0) } else { last_copy(task.state.move_policy(), spending.bytes) };
        let (reason, gain) = match (task.emptied(), candidate.must_leave) {
            (None, _) => (task.reason().unwrap_or(goal), gain),
            (Some(_), false) => (Reason::MakesRoom, Points(0)),
            (Some(_), true) if candidate.is_canary && task.upgrade_to().is_some() => (Reason::Canary, LEAVING_GAIN),
            (Some(_), true) => (task.reason().unwrap_or(goal), LEAVING_GAIN),
        };
        Move {
            id: examined.tenant.id,
            tenant: examined.tenant.spec.name.clone(),
            source: examined.cluster,
            shard: examined.shard,
            target: ClusterId(target as u32),
            reason,
            bytes: spending.bytes,
            stop: Millis(examined.restart.0.saturating_add(copy.0)),
            money_micros: spending.money,
            gain,
            bar: Points(layout.problem.bar(candidate, target)),
            wave: 0,
            after,
            done_after: Millis(0),
        }
    }

    /// The new value of `self.wave` with this move, and the move for the timetable.
    fn trip<'a>(&self, layout: &Layout<'a>, shift: Shift, stage: u32, planned: &Move) -> ((u32, Millis), Trip<'a>) {
        let soak = layout.problem.task.budget.soak;
        let all_done = || self.moves.iter().map(|earlier| earlier.done_after).max().unwrap_or_default();
        let wave = if stage == self.wave.0 { self.wave } else { (stage, all_done()) };
        let awaited = planned.after.iter().map(|earlier| self.moves[*earlier as usize].done_after.0).max();
        let soak = awaited.map_or(0..0, |done| done..done.saturating_add(soak.0));
        let Move { source, shard, target, bytes, stop, .. } = *planned;
        let regions = [source, target].map(|cluster| layout.problem.hosts[cluster.row()].region);
        let windows = Schedule::of(layout.problem.task.state, Some(&layout.candidate(shift.0).examined.tenant), &[source, target]);
        (wave, Trip { source, shard, target, regions, bytes, stop, not_before: wave.1.max(Millis(soak.end)), soak, windows })
    }

    /// Gives each move from position `first` on that does not pay for itself the reason for which it is in the plan.
    fn name_helpers(&mut self, task: &Task<'_>, first: usize) {
        let mut later_targets = BTreeSet::new();
        for planned in self.moves[first..].iter_mut().rev().filter(|_| task.reason().is_none()) {
            if planned.gain <= planned.bar && later_targets.contains(&planned.source) {
                planned.reason = Reason::MakesRoom;
            } else if planned.gain <= planned.bar && task.goals.fewer_clusters > 0 && self.settled.tenants(planned.source) == 0 {
                planned.reason = Reason::FewerClusters;
            }
            later_targets.insert(planned.target);
        }
    }
}

/// The shard that a tenant would get in a target. As in a real move, the tenant's present place does not count in the check.
fn admit(books: &mut Books, state: &State, examined: &Examined, target: ClusterId) -> Option<ShardId> {
    let (spec, source) = (&examined.tenant.spec, (examined.cluster, examined.shard));
    books.leave(state, &examined.tenant, source);
    let shard = books.admit(state, spec, target).ok();
    books.enter(state, &examined.tenant, source);
    shard
}
