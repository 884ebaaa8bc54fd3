//! Measures how long a leader leaves something undone. Only the time counts in which the leader has no entry in flight, because a leader
//! that waits for its disk or for a majority cannot meet any deadline.

use std::collections::BTreeMap;

/// How long the leader of a term has had no entry in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct IdleTime {
    pub(super) term: u64,
    /// The sum of the idle ticks in milliseconds.
    pub(super) ms: u64,
}

/// The idle time at which each of some conditions began to hold.
#[derive(Debug)]
pub(super) struct Stopwatches<K> {
    since: BTreeMap<K, IdleTime>,
}

impl<K> Default for Stopwatches<K> {
    fn default() -> Self {
        Self { since: BTreeMap::new() }
    }
}

impl<K: Ord> Stopwatches<K> {
    /// Records the conditions that hold now. Returns a condition that has held in this term for longer than the limit.
    pub(super) fn overdue(&mut self, holding: Vec<K>, now: IdleTime, limit_ms: u64) -> Option<&K> {
        let began = |key: &K| self.since.get(key).copied().filter(|since| since.term == now.term).unwrap_or(now);
        self.since = holding.into_iter().map(|key| (began(&key), key)).map(|(since, key)| (key, since)).collect();
        self.since.iter().find(|(_, since)| now.ms - since.ms > limit_ms).map(|(key, _)| key)
    }
}
