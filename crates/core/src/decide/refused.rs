//! Waiting tenants, indexed by the causes of their last refusal by clusters. When a cluster changes, the leader checks only tenants that
//! may fit because of this change.
//!
//! The index is built from the leader's own attempts to place tenants, and is not replicated. It does not use the reasons that are stored
//! with tenants, because those are only for people and may be outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::model::TenantId;
use crate::schedule::Cause;
use crate::state::PendingKey;

/// What changed in a cluster, and therefore which refusals may be outdated. Each variant includes all variants before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Changed {
    /// A tenant left, or uses less.
    #[default]
    Room,
    /// The agent reported new capacity or nodes, or made contact again after a silence.
    Report,
    /// The cluster's spec changed: labels, region, taints, limits.
    Spec,
}

impl Changed {
    /// The smallest change of a cluster that can remove this cause of refusal.
    fn needed_for(cause: Cause) -> Self {
        match cause {
            Cause::Overfull
            | Cause::Together
            | Cause::Apart
            | Cause::OwnerLimit
            | Cause::TenantCap
            | Cause::Shards
            | Cause::Cpu
            | Cause::Memory
            | Cause::Pods
            | Cause::Storage
            | Cause::Attachments
            | Cause::Volumes
            | Cause::Headroom => Self::Room,
            Cause::LargestPod | Cause::Fenced | Cause::Silent => Self::Report,
            Cause::Dedicated
            | Cause::Cluster
            | Cause::Pool
            | Cause::Provider
            | Cause::Region
            | Cause::Zone
            | Cause::Residency
            | Cause::Label
            | Cause::Taint
            | Cause::OtherConstraint
            | Cause::SpendingLimit
            | Cause::Avoided
            | Cause::Orphan
            | Cause::Cordoned
            | Cause::Draining => Self::Spec,
        }
    }
}

/// The index of refused tenants.
#[derive(Clone, Debug, Default)]
pub(super) struct Refused {
    by_cause: BTreeMap<Cause, BTreeSet<PendingKey>>,
    /// Tenants that wait although no cluster refused them. For example, they yield to other waiting tenants, or exceed a quota.
    not_by_clusters: BTreeSet<PendingKey>,
    causes: BTreeMap<TenantId, Vec<Cause>>,
}

impl Refused {
    /// Adds a tenant that the leader tried to place. `reason` is the encoded reason why clusters refused the tenant, and is empty if no
    /// cluster refused it.
    pub(super) fn insert(&mut self, key: PendingKey, reason: &[u8]) {
        self.remove(key);
        let causes = Cause::all_in(reason);
        if causes.is_empty() {
            self.not_by_clusters.insert(key);
        }
        for cause in &causes {
            self.by_cause.entry(*cause).or_default().insert(key);
        }
        self.causes.insert(key.2, causes);
    }

    /// Adds causes to a tenant that was checked again: the changed clusters still refuse the tenant, but for other causes.
    pub(super) fn add_causes(&mut self, key: PendingKey, causes: Vec<Cause>) {
        let known = self.causes.entry(key.2).or_default();
        for cause in causes.into_iter().filter(|cause| !known.contains(cause)).collect::<BTreeSet<_>>() {
            known.push(cause);
            self.by_cause.entry(cause).or_default().insert(key);
        }
    }

    pub(super) fn has_cause(&self, key: PendingKey, cause: Cause) -> bool {
        self.by_cause.get(&cause).is_some_and(|keys| keys.contains(&key))
    }

    pub(crate) fn contains(&self, key: PendingKey) -> bool {
        self.causes.contains_key(&key.2)
    }

    /// Removes a tenant that no longer waits, or whose spec or position in the queue changed.
    pub(super) fn remove(&mut self, key: PendingKey) {
        for cause in self.causes.remove(&key.2).unwrap_or_default() {
            if let Some(keys) = self.by_cause.get_mut(&cause) {
                keys.remove(&key);
            }
        }
        self.not_by_clusters.remove(&key);
    }

    /// Tenants that may fit after a change, in the order of the queue, without duplicates.
    pub(super) fn helped_by(&self, changed: Changed, from: Bound<PendingKey>) -> impl Iterator<Item = PendingKey> {
        let helped = self.by_cause.iter().filter(move |(cause, _)| Changed::needed_for(**cause) <= changed).map(|(_, keys)| keys);
        let range = (from, Bound::Unbounded);
        let mut lists: Vec<_> = helped.chain([&self.not_by_clusters]).map(|keys| keys.range(range).copied().peekable()).collect();
        // Merge the ascending lists.
        std::iter::from_fn(move || {
            let first = lists.iter_mut().filter_map(|list| list.peek().copied()).min()?;
            for list in &mut lists {
                list.next_if_eq(&first);
            }
            Some(first)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use super::*;
    use crate::model::Timestamp;
    use crate::schedule::Reason;

    fn key(priority: i32, id: u64) -> PendingKey {
        (Reverse(priority), Timestamp(id), TenantId(id))
    }

    fn reason(causes: &[Cause]) -> Vec<u8> {
        Reason::Unplaceable { clusters: 3, causes: causes.iter().map(|cause| (*cause, 1)).collect(), closest: None }.encode()
    }

    fn helped(refused: &Refused, changed: Changed) -> Vec<u64> {
        refused.helped_by(changed, Bound::Unbounded).map(|key| key.2.0).collect()
    }

    #[test]
    fn a_change_selects_tenants_by_cause_in_order_and_once() {
        let mut refused = Refused::default();
        refused.insert(key(0, 1), &reason(&[Cause::Region, Cause::Cpu, Cause::Memory]));
        refused.insert(key(0, 2), &reason(&[Cause::Region]));
        refused.insert(key(9, 3), &reason(&[Cause::Silent, Cause::Shards]));
        refused.insert(key(0, 4), &reason(&[Cause::LargestPod, Cause::Taint]));
        refused.insert(key(0, 5), &reason(&[]));
        assert_eq!(helped(&refused, Changed::Room), [3, 1, 5]);
        assert_eq!(helped(&refused, Changed::Report), [3, 1, 4, 5]);
        assert_eq!(helped(&refused, Changed::Spec), [3, 1, 2, 4, 5]);
        let after = refused.helped_by(Changed::Room, Bound::Excluded(key(9, 3)));
        assert_eq!(after.map(|key| key.2.0).collect::<Vec<_>>(), [1, 5]);
        refused.insert(key(0, 1), &reason(&[Cause::Region]));
        refused.remove(key(0, 5));
        assert_eq!(helped(&refused, Changed::Room), [3]);
        refused.insert(key(0, 2), &reason(&[Cause::Cpu]));
        assert_eq!(helped(&refused, Changed::Room), [3, 2]);
    }
}
