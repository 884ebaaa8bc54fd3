//! Limits how many tenants an agent works on at a time. Each of these tenants takes a slot. No shard gets more than half of the slots, so
//! that other shards make progress if all actions for one shard hang.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roadstead_core::model::ShardId;
use tokio_util::sync::CancellationToken;

/// The slot of a tenant. The tenant's worker has a copy.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) shard: ShardId,
    is_change: bool,
    is_outdated: Arc<AtomicBool>,
    /// Cancelled when a changed intent wants the tenant to run.
    pub(super) stop: CancellationToken,
}

impl Slot {
    /// Marks the worker's actions as outdated, because the tenant's intent has changed. The worker finishes its current action and starts
    /// no other action.
    pub(super) fn outdate(&self) {
        self.is_outdated.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }
}

/// The number of slots.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlotLimits {
    /// The largest number of tenants that the agent works on at a time.
    pub(super) tenants: usize,
    /// The largest number of tenants whose running objects are changed at a time.
    pub(super) changes: usize,
}

/// The slots that are taken, by shard.
#[derive(Debug)]
pub(super) struct Slots {
    limits: SlotLimits,
    taken: BTreeMap<ShardId, Taken>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Taken {
    tenants: usize,
    changes: usize,
}

impl Taken {
    fn add(&mut self, is_change: bool) {
        self.tenants += 1;
        self.changes += usize::from(is_change);
    }
}

impl Slots {
    pub(super) fn new<'a>(limits: SlotLimits, in_work: impl Iterator<Item = &'a Slot>) -> Self {
        let mut taken = BTreeMap::<ShardId, Taken>::new();
        for slot in in_work {
            taken.entry(slot.shard).or_default().add(slot.is_change);
        }
        Self { limits, taken }
    }

    /// Whether all slots are taken.
    pub(super) fn are_full(&self) -> bool {
        self.all_taken().tenants >= self.limits.tenants
    }

    /// Takes a slot for a tenant of this shard, if one is free.
    pub(super) fn take(&mut self, shard: ShardId, is_change: bool) -> Option<Slot> {
        let (all, of_shard) = (self.all_taken(), self.taken.entry(shard).or_default());
        let SlotLimits { tenants, changes } = self.limits;
        let is_free = all.tenants < tenants && of_shard.tenants < tenants.div_ceil(2);
        let may_change = all.changes < changes && of_shard.changes < changes.div_ceil(2);
        if !is_free || (is_change && !may_change) {
            return None;
        }
        of_shard.add(is_change);
        Some(Slot { shard, is_change, is_outdated: Arc::default(), stop: CancellationToken::new() })
    }

    fn all_taken(&self) -> Taken {
        self.taken
            .values()
            .fold(Taken::default(), |sum, taken| Taken { tenants: sum.tenants + taken.tenants, changes: sum.changes + taken.changes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: SlotLimits = SlotLimits { tenants: 8, changes: 4 };

    #[test]
    fn no_shard_takes_more_than_half_of_all_slots_or_of_the_slots_for_changes() {
        let mut slots = Slots::new(LIMITS, [].iter());
        let of_one: Vec<bool> =
            [true, true, true, false, false, false].into_iter().map(|is_change| slots.take(ShardId(0), is_change).is_some()).collect();
        assert_eq!(of_one, [true, true, false, true, true, false]);
        let of_others: Vec<bool> = (1..4).map(|shard| slots.take(ShardId(shard), true).is_some()).collect();
        assert_eq!(of_others, [true, true, false], "all four slots for changes are taken");
        assert!(!slots.are_full());
        let last: Vec<Slot> = (3..5).filter_map(|shard| slots.take(ShardId(shard), false)).collect();
        assert_eq!((last.len(), slots.are_full()), (2, true));
        assert!(slots.take(ShardId(9), false).is_none());
        assert!(!Slots::new(LIMITS, last.iter()).are_full(), "finished tenants free their slots");
    }
}
