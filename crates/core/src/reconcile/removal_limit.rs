//! The removal limit: how many tenants an agent deletes within a window without an operator's approval. Many removals at once are probably
//! a mistake.

use std::collections::BTreeMap;

use super::step::with_stop_blocker;
use super::{Action, Condition, Limits, NamespaceSeen, Step, TenantSeen};
use crate::model::intent::TenantIntent;
use crate::model::{Role, TenantId, Timestamp};

/// The message for a tenant that is being stopped, and whose removal will then need an approval.
const WILL_NEED_APPROVAL: &str =
    "it is being stopped; then its removal waits for an operator's approval, because the removal limit is reached";

/// Tracks the unapproved removals that began within the window, across all agents of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RemovalLimit {
    recent: BTreeMap<TenantId, Timestamp>,
}

impl RemovalLimit {
    pub(super) fn recent(&self) -> &BTreeMap<TenantId, Timestamp> {
        &self.recent
    }

    /// Replaces the recent removals with the list that is stored in the cluster.
    pub(super) fn restore(&mut self, stored: BTreeMap<TenantId, Timestamp>, now: Timestamp) {
        // A stored time may be in the future if a clock was wrong. Such a removal counts from now on, so it does not count longer than the
        // window.
        self.recent = stored.into_iter().map(|(id, begun)| (id, begun.min(now))).collect();
    }

    pub(super) fn forget_old(&mut self, now: Timestamp, limits: &Limits) {
        self.recent.retain(|_, begun| now.since(*begun) < limits.removal_window);
    }

    /// If a tenant is being stopped and its removal will need an approval, adds that information to the tenant's condition.
    pub(super) fn announce(&self, wanted: &TenantIntent, seen: &TenantSeen, step: &mut Step, max: usize) {
        let is_stopping = matches!(seen.namespace, NamespaceSeen::Ours(_)) && matches!(step.condition, Condition::Progressing(_));
        let is_removed_later = wanted.role == Role::Absent && is_stopping && !step.actions.contains(&Action::Delete);
        if is_removed_later && !wanted.removal_approved && !self.allows(wanted.id, max) {
            step.condition = Condition::Progressing(with_stop_blocker(WILL_NEED_APPROVAL, seen));
        }
    }

    /// Counts the deletion in a step if it is within the limit. If the deletion is neither approved nor within the limit, removes it from
    /// the step and returns true.
    pub(super) fn hold_back(&mut self, wanted: &TenantIntent, step: &mut Step, max: usize, now: Timestamp) -> bool {
        if !step.actions.contains(&Action::Delete) || wanted.removal_approved {
            return false;
        }
        if self.allows(wanted.id, max) {
            self.recent.entry(wanted.id).or_insert(now);
            return false;
        }
        step.actions.retain(|action| *action != Action::Delete);
        step.condition = Condition::HeldBack;
        true
    }

    /// Whether a removal is within the limit. A removal that has begun continues.
    fn allows(&self, id: TenantId, max: usize) -> bool {
        self.recent.contains_key(&id) || self.recent.len() < max
    }
}
