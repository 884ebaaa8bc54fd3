//! The order in which objects get their steps. Each kind of call has its own queue and limit, so that a change does not wait for statuses.

use std::collections::{HashSet, VecDeque};

use super::decide::Step;
use super::object::Key;

/// Changes that are sent at a time. The service writes simultaneous changes to its log together.
const MAX_CHANGES: usize = 256;
/// Writes to the API server at a time: few, so that the objects' authors are not slowed.
const MAX_WRITES: usize = 4;

/// Keys in the order of their arrival, each at most once.
#[derive(Debug, Default)]
pub(super) struct Queue {
    order: VecDeque<Key>,
    known: HashSet<Key>,
}

impl Queue {
    pub(super) fn push(&mut self, key: &Key) {
        if self.known.insert(key.clone()) {
            self.order.push_back(key.clone());
        }
    }

    pub(super) fn pop(&mut self) -> Option<Key> {
        let key = self.order.pop_front()?;
        self.known.remove(&key);
        Some(key)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

/// The server that a step calls.
#[derive(Clone, Copy, Debug)]
pub(super) enum Lane {
    Service,
    ApiServer,
}

impl Lane {
    /// `None` for verdicts, which are requested for many tenants in one call.
    pub(super) fn of(step: &Step) -> Option<Self> {
        match step {
            Step::Place(_) | Step::Update(..) | Step::Delete | Step::Keep => Some(Self::Service),
            Step::SetFinalizer(_) | Step::WriteStatus(_) => Some(Self::ApiServer),
            Step::Judge => None,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Queues {
    /// For each lane: the objects that wait for room, and the number of calls in progress.
    lanes: [(Queue, usize); 2],
}

impl Queues {
    fn has_room(&self, lane: Lane) -> bool {
        self.lanes[lane as usize].1 < [MAX_CHANGES, MAX_WRITES][lane as usize]
    }

    /// An object whose lane has room now. It must be decided again, because its step may have changed.
    pub(super) fn pop(&mut self) -> Option<Key> {
        let has_work = |lane: &Lane| self.has_room(*lane) && !self.lanes[*lane as usize].0.is_empty();
        let lane = [Lane::Service, Lane::ApiServer].into_iter().find(has_work)?;
        self.lanes[lane as usize].0.pop()
    }

    /// Takes room for a call, or else lets the object wait for room.
    pub(super) fn begin(&mut self, lane: Lane, key: &Key) -> bool {
        let (has_room, (waiting, calls)) = (self.has_room(lane), &mut self.lanes[lane as usize]);
        if has_room {
            *calls += 1
        } else {
            waiting.push(key)
        }
        has_room
    }

    pub(super) fn end(&mut self, lane: Lane) {
        self.lanes[lane as usize].1 -= 1;
    }
}
