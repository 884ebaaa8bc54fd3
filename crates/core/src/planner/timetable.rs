//! Estimates when each move of a plan is done, from the maintenance windows and the policy's limits on concurrent moves and on bandwidth.
//!
//! The budget for time counts the periods in which a move is in progress, or waits for the soak time of another move. Waiting for a window
//! to begin a move is free. A copy that outlasts its window stays in progress until the next window, so that wait counts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;

use super::hosts::scaled;
use crate::model::{ClusterId, Millis, MovePolicy, ShardId, Timestamp};
use crate::rules::maintenance::Schedule;

/// The assumed time to reserve the target, to start both movers, and to check the copy.
const PREPARATION: Millis = Millis::from_secs(30);
/// The assumed speed of one copy, in bytes per second.
const COPY_RATE: u64 = 100_000_000;
/// The last copy is assumed to send one in this many bytes again.
const CHANGED_ONE_IN: u64 = 1000;

/// Something that only a limited number of moves may use at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Limited {
    Fleet,
    Cluster(ClusterId),
    Shard(ClusterId, ShardId),
    /// The numbers of two regions, in ascending order.
    Link([usize; 2]),
}

/// What the timetable needs to know about a move.
#[derive(Clone, Debug)]
pub(super) struct Trip<'a> {
    pub(super) source: ClusterId,
    pub(super) shard: ShardId,
    pub(super) target: ClusterId,
    /// The numbers of the regions of source and target.
    pub(super) regions: [usize; 2],
    pub(super) bytes: u64,
    pub(super) stop: Millis,
    /// The earliest time at which the move may begin.
    pub(super) not_before: Millis,
    /// The last soak time that the move waits for; empty if there is none.
    pub(super) soak: Range<u64>,
    pub(super) windows: Schedule<'a>,
}

/// Periods that do not overlap.
#[derive(Clone, Debug, Default)]
struct Periods(Vec<Range<u64>>);

impl Periods {
    fn add(&mut self, mut period: Range<u64>) {
        self.0.retain(|other| {
            let touches = other.start <= period.end && period.start <= other.end;
            if touches {
                period = period.start.min(other.start)..period.end.max(other.end);
            }
            !touches
        });
        self.0.push(period);
    }

    fn length(&self) -> Millis {
        Millis(self.0.iter().map(|period| period.end - period.start).sum())
    }
}

/// The moves so far. Times are in milliseconds since the start of the plan.
#[derive(Clone, Debug)]
pub(super) struct Timetable {
    /// When the plan starts.
    start: Timestamp,
    /// The periods that count against the budget.
    counted: Periods,
    /// When the latest moves that use something are done. Each heap has at most as many entries as moves are allowed at once.
    busy: BTreeMap<Limited, BinaryHeap<Reverse<u64>>>,
    /// When the bytes so far have been sent, if the fleet or a link sends as fast as it may.
    sent: BTreeMap<Limited, u64>,
}

impl Timetable {
    pub(crate) fn new(start: Timestamp) -> Self {
        Self { start, counted: Periods::default(), busy: BTreeMap::new(), sent: BTreeMap::new() }
    }

    /// The time that counts against the budget.
    pub(super) fn time(&self) -> Millis {
        self.counted.length()
    }

    /// Adds a move and returns when it is done. Returns `None` and changes nothing if the move would exceed the budget.
    pub(super) fn add(&mut self, policy: &MovePolicy, trip: &Trip<'_>, budget: Option<Millis>) -> Option<Millis> {
        let (at_once, [from, to]) = (policy.at_once, trip.regions);
        let link = Limited::Link([from.min(to), from.max(to)]);
        let limits = [
            (Limited::Fleet, at_once.fleet),
            (Limited::Cluster(trip.source), at_once.cluster),
            (Limited::Cluster(trip.target), at_once.cluster),
            (Limited::Shard(trip.source, trip.shard), at_once.shard),
            (link, at_once.link),
        ];
        let free_at = |(limited, max): &(Limited, u32)| Some(self.busy.get(limited).filter(|busy| busy.len() >= *max as usize)?.peek()?.0);
        let begins = self.next_opening(trip, limits.iter().filter_map(free_at).fold(trip.not_before.0, u64::max));
        let (copy_begins, may_send) = (begins.saturating_add(PREPARATION.0), self.next_opening(trip, trip.not_before.0));
        let sent = [(Limited::Fleet, policy.bandwidth.fleet), (link, policy.bandwidth.link)].map(|(limited, rate)| {
            let sends = self.sent.get(&limited).copied().unwrap_or(0).max(may_send);
            (limited, sends.saturating_add(rate.map_or(0, |rate| scaled(trip.bytes, 1000, rate))))
        });
        let copied = sent.iter().map(|(_, at)| *at).fold(copy_begins.saturating_add(scaled(trip.bytes, 1000, COPY_RATE)), u64::max);
        let stops = copied.saturating_add(trip.windows.stop_opens_in(self.start.after(Millis(copied))).unwrap_or_default().0);
        let done = Millis(stops.saturating_add(trip.stop.0));
        let mut counted = self.counted.clone();
        counted.add(trip.soak.clone());
        counted.add(begins..done.0);
        if budget.is_some_and(|budget| counted.length() > budget) {
            return None;
        }
        self.counted = counted;
        self.sent.extend(sent);
        for (limited, max) in limits {
            let busy = self.busy.entry(limited).or_default();
            busy.push(Reverse(done.0));
            if busy.len() > max as usize {
                busy.pop();
            }
        }
        Some(done)
    }

    /// The first time from `earliest` on at which the windows of a move are open.
    fn next_opening(&self, trip: &Trip<'_>, earliest: u64) -> u64 {
        earliest.saturating_add(trip.windows.opens_in(self.start.after(Millis(earliest))).unwrap_or_default().0)
    }
}

/// The expected duration of the last copy, during which a running tenant is stopped.
pub(super) fn last_copy(policy: &MovePolicy, bytes: u64) -> Millis {
    Millis(scaled(bytes / CHANGED_ONE_IN, 1000, COPY_RATE)).min(policy.max_stop)
}
