//! The leader's indexes over moves: which moves count against limits, which migrations may take a step, and the queue in its order.
//!
//! The indexes follow from the state and from proposals in flight. They are not replicated.

use std::collections::{BTreeMap, BTreeSet};

use super::move_counts::{MoveCounts, Route};
use crate::model::migration::{Stage, Turn};
use crate::model::plan::Run;
use crate::model::{ClusterId, Millis, Phase, ShardId, Tenant, TenantId, Timestamp};
use crate::rules::migration::{Waits, may_return_from_soak, next_step, old_copies_due};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// Time between two passes that begin moves.
const PASS_EVERY: Millis = Millis::from_secs(1);
/// Shorter time between two passes, used when the next pass will probably begin a move.
const EARLY_PASS_AFTER: Millis = Millis(100);
/// The pause after the first failed search for a target. The pause doubles with each further failure.
const FIRST_PAUSE: Millis = Millis::from_secs(10);
/// The longest pause between two attempts.
const LONGEST_PAUSE: Millis = Millis::from_secs(600);

/// Whether an operator's order or an automatic plan wants a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MovedBy {
    Operator,
    Leader,
}

impl MovedBy {
    pub(crate) fn of(run: &Run) -> Self {
        if run.is_automatic() { Self::Leader } else { Self::Operator }
    }
}

/// What a tenant's migration waits for; `None` if it can take a step, or does not exist.
pub(super) fn waits_of(state: &State, id: TenantId, now: Timestamp) -> Option<Waits> {
    next_step(state, &state.tenant_by_id(id)?, now)?.err()
}

/// Tenants, sorted by a key.
#[derive(Clone, Debug)]
struct Ordered<K> {
    keys: BTreeMap<TenantId, K>,
    order: BTreeSet<(K, TenantId)>,
}

impl<K> Default for Ordered<K> {
    fn default() -> Self {
        Self { keys: BTreeMap::new(), order: BTreeSet::new() }
    }
}

impl<K: Ord + Copy> Ordered<K> {
    /// Sets the key of a tenant, or removes the tenant.
    fn set(&mut self, id: TenantId, key: Option<K>) {
        if let Some(before) = self.keys.remove(&id) {
            self.order.remove(&(before, id));
        }
        if let Some(key) = key {
            self.keys.insert(id, key);
            self.order.insert((key, id));
        }
    }
}

/// The leader's indexes of queued moves and of moves in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct Moves {
    /// Moves that count against the limits, including moves whose first proposal is in flight.
    counted: BTreeMap<TenantId, Route>,
    /// Migrations that may take a step at any time.
    active: BTreeSet<TenantId>,
    /// Migrations and old copies that wait until their soak time has passed. There may be thousands, so the leader examines each migration only when its
    /// soak time ends.
    soaking: Ordered<Timestamp>,
    /// The queue, with the present place of each tenant.
    queue: Ordered<(Turn, ClusterId, ShardId)>,
    /// Tenants whose move could not begin: the time of the next attempt, and the pause before that attempt.
    postponed: BTreeMap<TenantId, (Timestamp, Millis)>,
    last_pass: Option<Timestamp>,
    /// Whether the next pass is due after [`EARLY_PASS_AFTER`].
    is_pass_early: bool,
    /// Whether a copy without a rate has begun or changed since the bandwidth was last divided.
    pub(super) lacks_rate: bool,
}

impl Moves {
    pub(crate) fn new(state: &State) -> Self {
        let mut moves = Self::default();
        let ids = state.migrations().map(|(id, _)| id).chain(state.queued_moves().map(|(id, _)| id));
        for tenant in ids.filter_map(|id| state.tenant_by_id(id)).chain(state.tenants_with_old_copies()) {
            moves.follow(state, tenant.id, Some(&tenant));
        }
        if sabotage::has(Fault::ForgetMovesOfOldLeader) {
            moves.counted.clear();
        }
        moves
    }

    /// Updates the indexes after a change of a tenant. `after` is `None` if the tenant was dropped.
    pub(super) fn follow(&mut self, state: &State, id: TenantId, after: Option<&Tenant>) {
        match after.and_then(|after| Route::of(&after.phase)) {
            Some(route) => {
                self.counted.insert(id, route);
                self.lacks_rate |= state.migration_of(id).is_some_and(|record| record.max_rate.is_none());
            }
            None => self.is_pass_early |= self.counted.remove(&id).is_some(),
        }
        let stage = after.and_then(|after| if let Phase::Moving(moving) = &after.phase { Some(moving.stage) } else { None });
        // The old volumes of a purged tenant are not kept.
        let is_purged = after.is_some_and(|after| after.phase.is_purged());
        let soaks = stage == Some(Stage::Soak) && !is_purged && !sabotage::has(Fault::DeleteSourceEarly);
        let record = if soaks { state.migration_of(id) } else { None };
        let soak_end = record.map(|record| record.stage_since.after(record.soak()));
        self.soaking.set(id, soak_end.into_iter().chain(after.and_then(|after| old_copies_due(state, after))).min());
        if (stage.is_some() && !soaks) || after.is_some_and(|after| may_return_from_soak(state, after)) {
            self.active.insert(id);
        } else {
            self.active.remove(&id);
        }
        let place = after.and_then(|after| after.phase.binding());
        let waits = state.queued_move(id).zip(place).map(|(queued, place)| (queued.turn, place.cluster, place.shard));
        if waits.is_none() {
            self.postponed.remove(&id);
        }
        self.queue.set(id, waits);
    }

    /// Removes moves that left the queue because their target was deleted.
    pub(super) fn cluster_deleted(&mut self, state: &State) {
        let gone: Vec<TenantId> = self.queue.keys.keys().filter(|id| state.queued_move(**id).is_none()).copied().collect();
        gone.into_iter().for_each(|id| self.queue.set(id, None));
    }

    /// Counts a move against the limits as soon as the command that begins it is proposed.
    pub(super) fn proposed(&mut self, id: TenantId, route: Route) {
        self.counted.insert(id, route);
    }

    /// Moves that count against the limits.
    pub(super) fn counted(&self) -> impl Iterator<Item = (TenantId, Route)> {
        self.counted.iter().map(|(id, route)| (*id, *route))
    }

    /// The moves that count when a move of an operator's order or of an automatic plan should begin. An automatic move that may wait for
    /// hours holds up only other automatic moves.
    pub(super) fn counted_against(&self, state: &State, by: MovedBy, now: Timestamp) -> impl Iterator<Item = (TenantId, Route)> {
        let gives_way = move |id| {
            let run = state.planned_move(id).and_then(|planned| state.plan_run(planned.plan.as_str()));
            run.is_some_and(Run::is_automatic) && waits_of(state, id, now).is_some_and(|waits| waits.is_chosen() || waits.needs_operator())
        };
        self.counted().filter(move |(id, _)| by == MovedBy::Leader || !gives_way(*id))
    }

    pub(super) fn counts<'a>(&self, state: &'a State, by: MovedBy, now: Timestamp) -> MoveCounts<'a> {
        MoveCounts::new(state, self.counted_against(state, by, now).map(|(_, route)| route))
    }

    pub(super) fn has_queue(&self) -> bool {
        self.queue_len() > 0
    }

    pub(super) fn queue_len(&self) -> usize {
        self.queue.keys.len()
    }

    /// Whether the leader should look for moves that can begin, and divide the bandwidth again. A pass is due once a second, and sooner
    /// after a move has ended.
    pub(super) fn is_pass_due(&mut self, state: &State, now: Timestamp) -> bool {
        let has_moves = self.has_queue() || !self.counted.is_empty();
        let has_work = has_moves || state.drains().any(|(_, drain)| !drain.is_stopped) || state.plans().next().is_some();
        let pause = if self.is_pass_early { EARLY_PASS_AFTER } else { PASS_EVERY };
        let is_due = has_work && self.last_pass.is_none_or(|last| now >= last.after(pause));
        if is_due {
            (self.last_pass, self.is_pass_early) = (Some(now), false);
        }
        is_due
    }

    /// Schedules the next pass early, because this pass ended before it had begun all moves that can begin.
    pub(super) fn pass_again_soon(&mut self) {
        self.is_pass_early = true;
    }

    /// Whether a tenant's move may be tried now; `false` while the move is postponed.
    pub(super) fn may_be_tried(&self, id: TenantId, now: Timestamp) -> bool {
        self.postponed.get(&id).is_none_or(|(at, _)| *at <= now)
    }

    /// Whether a tenant's move is postponed briefly. Plans ignore longer pauses: those come from a drain that has found no place earlier.
    pub(super) fn is_tried_again_soon(&self, id: TenantId, now: Timestamp) -> bool {
        self.postponed.get(&id).is_some_and(|(at, pause)| *at > now && *pause == FIRST_PAUSE)
    }

    /// The queued moves that may be tried now, in order, with the present place of each tenant.
    pub(super) fn queued(&self, now: Timestamp) -> Vec<(TenantId, ClusterId, ShardId)> {
        let waiting = self.queue.order.iter().filter(|(_, id)| self.may_be_tried(*id, now));
        waiting.map(|((_, cluster, shard), id)| (*id, *cluster, *shard)).collect()
    }

    /// Postpones a move briefly, because a limit of its target is reached.
    pub(super) fn try_again_soon(&mut self, id: TenantId, now: Timestamp) {
        self.postponed.insert(id, (now.after(FIRST_PAUSE), FIRST_PAUSE));
    }

    /// Records that a move found no place. The pauses become longer, so that later moves in the queue get their turn.
    pub(super) fn postpone(&mut self, id: TenantId, now: Timestamp) {
        let pause = self.postponed.get(&id).map_or(FIRST_PAUSE, |(_, pause)| Millis(pause.0 * 2).min(LONGEST_PAUSE));
        self.postponed.insert(id, (now.after(pause), pause));
    }

    /// Ends the pauses of all moves, because a cluster may have got room.
    pub(super) fn retry_postponed(&mut self) {
        self.postponed.clear();
    }

    /// Migrations that may take a step now.
    pub(super) fn steppable(&self, now: Timestamp) -> impl Iterator<Item = TenantId> {
        let soaked = self.soaking.order.iter().take_while(move |(end, _)| *end <= now).map(|(_, id)| *id);
        self.active.iter().copied().chain(soaked.filter(|id| !self.active.contains(id)))
    }
}
