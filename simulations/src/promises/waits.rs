//! Whatever waits says for what: no operation waits without a reason, a wait that can never end shows as a trouble, and no two operations
//! wait for each other.
//!
//! The end of a run checks the rest: once the faults have ended, every operation must end.

use roadstead_core::decide::explain_moves;
use roadstead_core::model::migration::Step;
use roadstead_core::model::plan::{MoveState, RunState};
use roadstead_core::model::{Name, Phase, Tenant, TenantId};
use roadstead_core::rules::migration::{Waits as MoveWaits, is_migration_in_trouble, next_step};
use roadstead_core::state::State;

use super::clock::{IdleTime, Stopwatches};
use crate::plan_checks::window_applies;

/// How long an operation may wait without a reason. The leader looks again at a move that had to wait after ten seconds.
const PATIENCE_MS: u64 = 12_000;

/// An operation that waits and names no reason.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Unexplained {
    Plan(Name),
    PlannedMove(Name, usize),
    Migration(TenantId, Step),
}

/// What the check keeps between two looks at the leader.
#[derive(Debug, Default)]
pub(super) struct Waits {
    unexplained: Stopwatches<Unexplained>,
}

impl Waits {
    /// `is_hopeless` returns whether a mover has reported that a tenant's copy will never succeed.
    pub(super) fn check_leader(&mut self, state: &State, idle: IdleTime, is_hopeless: impl Fn(TenantId) -> bool) -> Result<(), String> {
        check_no_cycle(state)?;
        let (now, mut unexplained) = (state.time(), Vec::new());
        for tenant in state.migrations().filter_map(|(id, _)| state.tenant_by_id(id)) {
            let next = next_step(state, &tenant, now);
            let waits_for_window = matches!(next, Some(Err(MoveWaits::Window { .. } | MoveWaits::Maintenance(_))));
            let never_ends = is_hopeless(tenant.id) || (waits_for_window && has_disjoint_windows(state, &tenant));
            if never_ends && !is_migration_in_trouble(state, &tenant, now) {
                return Err(format!("the move of tenant {} can never end, and shows no trouble: {next:?}", tenant.spec.name));
            }
            unexplained.extend(next.and_then(Result::ok).map(|step| Unexplained::Migration(tenant.id, step)));
        }
        for (stored, run) in state.plans() {
            let name = &stored.plan.name;
            if run.state == RunState::Queued && state.plan_before(name.as_str()).is_none() {
                unexplained.push(Unexplained::Plan(name.clone()));
            }
            if run.state == RunState::Running && run.moves.contains(&MoveState::Waiting) {
                let due = explain_moves(state, name, now).into_iter().filter(|(_, why)| roadstead_core::model::waits_for_turn(why));
                unexplained.extend(due.map(|(index, _)| Unexplained::PlannedMove(name.clone(), index)));
            }
        }
        match self.unexplained.overdue(unexplained, idle, PATIENCE_MS) {
            Some(what) => Err(format!("{what:?} has waited for more than {PATIENCE_MS} ms, and names no reason")),
            None => Ok(()),
        }
    }
}

/// Follows each queued plan to the plan that it says it waits for.
fn check_no_cycle(state: &State) -> Result<(), String> {
    let awaited = |name: &&Name| {
        let is_queued = state.plan_run(name.as_str())?.state == RunState::Queued;
        state.plan_before(name.as_str()).filter(|_| is_queued).map(|(other, _)| other)
    };
    let count = state.plans().count();
    match state.plans().find_map(|(stored, _)| std::iter::successors(Some(&stored.plan.name), awaited).nth(count)) {
        Some(name) => Err(format!("plan {name} waits for a plan that waits for it")),
        None => Ok(()),
    }
}

/// Whether a move needs both the policy's window and the maintenance window. The operator never lets these two overlap.
fn has_disjoint_windows(state: &State, tenant: &Tenant) -> bool {
    let Phase::Moving(moving) = tenant.phase else { return false };
    state.move_policy().window.is_some() && !moving.is_return && window_applies(state, tenant, &moving)
}
