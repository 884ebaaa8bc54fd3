//! Exponential back-off: tenants whose actions failed, and shards whose API requests were rejected, wait before they are tried again.

use std::collections::{BTreeMap, BTreeSet};

use super::Step;
use crate::model::intent::TenantIntent;
use crate::model::{Millis, ShardId, TenantId, Timestamp};

/// The delay after the first failure. Each further failure doubles the delay.
const FIRST_DELAY: Millis = Millis(1000);
/// The maximum delay. A tenant should recover soon after its problem is fixed.
const LONGEST_DELAY: Millis = Millis(300_000);

/// Tenants and shards that wait, with the end of their delay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Backoff {
    failures: BTreeMap<TenantId, Failure>,
    paused_shards: BTreeMap<ShardId, Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Failure {
    /// The number of failures since the last success.
    count: u32,
    /// The end of the delay. A change of the tenant ends the delay early.
    until: Timestamp,
    /// The earliest time for a retry that the API server allows. A change of the tenant does not allow an earlier retry.
    not_before: Timestamp,
}

impl Backoff {
    /// Delays a tenant after a failed action. `retry_after` is the delay that the API server asked for, if any.
    pub(super) fn record_failure(&mut self, id: TenantId, now: Timestamp, retry_after: Option<Millis>) {
        let failure = self.failures.entry(id).or_insert(Failure { count: 0, until: now, not_before: Timestamp::default() });
        let doubled = FIRST_DELAY.0.saturating_mul(1 << failure.count.min(20));
        // Add up to a quarter of the delay. The added time depends on the uid, so that tenants that failed together are not retried
        // together.
        let jitter = doubled / 4 * (id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) / 256;
        let delay = Millis((doubled + jitter).min(LONGEST_DELAY.0));
        failure.count = failure.count.saturating_add(1);
        failure.not_before = retry_after.map_or(Timestamp::default(), |delay| now.after(delay));
        failure.until = now.after(delay).max(failure.not_before);
    }

    pub(super) fn record_success(&mut self, id: TenantId) {
        self.failures.remove(&id);
    }

    /// Ends a tenant's delay, but not before the time that the API server asked for.
    pub(super) fn retry_now(&mut self, id: TenantId) {
        if let Some(failure) = self.failures.get_mut(&id) {
            failure.until = failure.not_before;
        }
    }

    /// Pauses a shard: no action begins there until the delay has passed. A longer pause that was set earlier stays in force.
    pub(super) fn pause_shard(&mut self, shard: ShardId, now: Timestamp, delay: Millis) {
        let until = now.after(delay.min(LONGEST_DELAY));
        self.paused_shards.entry(shard).and_modify(|known| *known = until.max(*known)).or_insert(until);
    }

    /// When the next delay ends.
    pub(super) fn next_retry(&self) -> Option<Timestamp> {
        self.failures.values().map(|failure| failure.until).chain(self.paused_shards.values().copied()).min()
    }

    pub(super) fn failure_count(&self, id: TenantId) -> u32 {
        self.failures.get(&id).map_or(0, |failure| failure.count)
    }

    pub(super) fn is_waiting(&self, id: TenantId, now: Timestamp) -> bool {
        self.failures.get(&id).is_some_and(|failure| failure.until > now)
    }

    /// Removes the actions of a tenant if the tenant or its shard must wait.
    pub(super) fn restrict(&self, wanted: &TenantIntent, step: &mut Step, now: Timestamp) {
        let is_paused = self.paused_shards.get(&wanted.shard).is_some_and(|until| *until > now);
        if is_paused || self.is_waiting(wanted.id, now) {
            step.actions.clear();
        }
    }

    /// Forgets pauses that have ended, and tenants that the intent does not name.
    pub(super) fn forget_old(&mut self, steps: &[(&TenantIntent, Step)], now: Timestamp) {
        self.paused_shards.retain(|_, until| *until > now);
        if !self.failures.is_empty() {
            let named: BTreeSet<TenantId> = steps.iter().map(|(wanted, _)| wanted.id).collect();
            self.failures.retain(|id, _| named.contains(id));
        }
    }
}
