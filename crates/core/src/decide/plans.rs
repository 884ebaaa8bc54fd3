//! Carries out plans: starts queued plans, begins or skips their moves, and ends them.
//!
//! Everything follows from the state, so any leader continues a plan. The leader never changes a tenant or a target of a plan.

use std::collections::BTreeMap;

use super::WorkingCopy;
use super::moves::MovedBy;
use super::pass::Pass;
use super::plan_checks::{Progress, Turn, Wait};
use crate::model::group::{GroupCommand, GroupMove};
use crate::model::plan::{MoveState, Plan, PlanCommand, Run, RunState, StoredPlan};
use crate::model::{Command, ITS_TURN, Name, Owner, Timestamp};
use crate::rules::plan::{Ending, awaited_departure};
use crate::state::State;

/// The maximum number of waiting moves for which [`explain_moves`] searches a place.
const MAX_EXPLAINED_SEARCHES: usize = 16;

impl WorkingCopy {
    /// Proposes the next commands of operators' plans, or of automatic plans.
    pub(super) fn run_plans(&mut self, pass: &mut Pass<'_>, by: MovedBy) {
        let (state, before) = (pass.state, pass.commands.len());
        for (StoredPlan { plan, .. }, run) in state.plans().filter(|(_, run)| MovedBy::of(run) == by) {
            let name = plan.name.clone();
            match run.state {
                RunState::Queued if state.plan_before(name.as_str()).is_none() => pass.propose(PlanCommand::Start { name }),
                RunState::Running => match run.ending(state, plan) {
                    None => self.begin_planned_moves(pass, plan, run),
                    Some(Ending::Done) if awaited_departure(state, plan, run).is_some() => {}
                    Some(Ending::Done | Ending::Aborted(_)) => pass.propose(PlanCommand::End { name }),
                },
                RunState::Proposed | RunState::Queued | RunState::Paused | RunState::Done | RunState::Aborted => {}
            }
        }
        if pass.commands.len() > before {
            self.moves.pass_again_soon();
        }
    }

    /// Goes through the waiting moves in their order. A move that must wait does not hold up the moves behind it.
    fn begin_planned_moves(&mut self, pass: &mut Pass<'_>, plan: &Plan, run: &Run) {
        let mut progress = Progress::new(pass.state, plan, run, self.moves_by_owner(pass.state, run, pass.now), pass.now);
        let mut skipped = Vec::new();
        for (index, planned) in (0..).zip(&plan.moves).filter(|(index, _)| run.moves[*index as usize] == MoveState::Waiting) {
            if pass.is_out_of_searches() {
                break;
            }
            // The queue postpones a move without a place again and again, before plans get their turn. Such a tenant must still be skipped.
            if self.moves.is_tried_again_soon(planned.id, pass.now) && pass.state.queued_move(planned.id).is_none() {
                continue;
            }
            let turn = progress.check(planned, &pass.counts).and_then(|tenant| {
                pass.searches += 1;
                let find = |working: &Self| progress.find_places(working, planned, &tenant, &pass.counts);
                match find(self) {
                    Err(_)
                        if plan.purpose.displaces_spares()
                            && self.make_room(pass.state, tenant.id, pass.now, |it| find(it).ok().and(Some(planned.target))) =>
                    {
                        Err(Turn::MuchLater(Wait::Spares))
                    }
                    found => found,
                }
            });
            match turn {
                Ok(members) => {
                    for (member, (_, route)) in &members {
                        pass.counts.add(*route);
                        progress.count(&member.spec.owner, route.source);
                    }
                    let (name, places) = (plan.name.clone(), self.reserve_group(pass.state, members));
                    pass.commands.push(match <[_; 1]>::try_from(places) {
                        Ok([(id, placement)]) => Command::Plan(PlanCommand::BeginMove { name, index, id, placement }),
                        Err(places) => Command::Group(GroupCommand::V1(GroupMove::BeginPlanned { plan: name, places })),
                    });
                }
                Err(Turn::Never(what)) => skipped.push((index, what)),
                Err(Turn::MuchLater(_)) => self.moves.try_again_soon(planned.id, pass.now),
                Err(Turn::Later(_)) => {}
            }
        }
        if !skipped.is_empty() {
            pass.propose(PlanCommand::SkipMoves { name: plan.name.clone(), moves: skipped });
        }
    }

    /// For each owner, the number of moves in progress that count against the moves of a plan.
    fn moves_by_owner(&self, state: &State, run: &Run, now: Timestamp) -> BTreeMap<Owner, u32> {
        let (counted, mut counts) = (self.moves.counted_against(state, MovedBy::of(run), now), BTreeMap::new());
        for tenant in counted.filter(|(_, route)| route.is_live(state)).filter_map(|(id, _)| state.tenant_by_id(id)) {
            *counts.entry(tenant.spec.owner).or_default() += 1;
        }
        counts
    }
}

impl Pass<'_> {
    /// Deletes the plans that have expired.
    pub(super) fn expire_plans(&mut self) {
        if self.state.plans().any(|(stored, run)| run.expires(stored).is_some_and(|end| end <= self.now)) {
            self.propose(PlanCommand::Expire);
        }
    }

    fn propose(&mut self, command: PlanCommand) {
        self.commands.push(Command::Plan(command));
    }
}

/// What each waiting move of a running plan waits for, by the index of the move. The texts are messages for people.
#[must_use]
pub fn explain_moves(state: &State, name: &Name, now: Timestamp) -> BTreeMap<usize, String> {
    let running = state.plan(name.as_str()).zip(state.plan_run(name.as_str())).filter(|(_, run)| run.state == RunState::Running);
    let Some((StoredPlan { plan, .. }, run)) = running else { return BTreeMap::new() };
    let working = WorkingCopy::new(state);
    let after_purge = plan.purpose.displaces_spares().then(|| WorkingCopy::without_spares(state));
    let counts = working.moves.counts(state, MovedBy::of(run), now);
    let progress = Progress::new(state, plan, run, working.moves_by_owner(state, run, now), now);
    let mut searches = 0;
    let explain = |(index, planned)| {
        let turn = progress.check(planned, &counts).and_then(|tenant| {
            searches += 1;
            let find = |working| progress.find_places(working, planned, &tenant, &counts).map(drop);
            match (searches <= MAX_EXPLAINED_SEARCHES).then(|| find(&working)) {
                Some(Err(why)) => Err(after_purge.as_ref().map_or(why, |it| find(it).err().unwrap_or(Turn::MuchLater(Wait::Spares)))),
                Some(Ok(())) | None => Ok(()),
            }
        });
        let text = match turn {
            Ok(()) => ITS_TURN.to_owned(),
            Err(Turn::Later(wait) | Turn::MuchLater(wait)) => wait.to_string(),
            Err(Turn::Never(what)) => format!("it will be skipped: {what}"),
        };
        (index, text)
    };
    plan.moves.iter().enumerate().filter(|(index, _)| run.moves[*index] == MoveState::Waiting).map(explain).collect()
}
