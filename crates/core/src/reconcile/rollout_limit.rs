//! The roll-out limit: how many running tenants of a class are changed at a time. The next tenant may be changed when one of the changed
//! tenants is ready again, has failed, or takes too long.

use std::collections::{BTreeMap, BTreeSet};

use super::{Action, Condition, Limits, NamespaceSeen, Part, PartSeen, Step, TenantSeen};
use crate::model::intent::TenantIntent;
use crate::model::migration::Stage;
use crate::model::{Name, Role, TenantId, Timestamp};

/// The tenants that are being changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RolloutLimit {
    /// Tenants whose running objects were changed and that are not ready again yet, with their class and the time when the change began.
    changing: BTreeMap<TenantId, (Name, Timestamp)>,
    /// Tenants whose workloads were not ready when they last matched their rendering. A change may be their repair, so it does not wait.
    unready: BTreeSet<TenantId>,
    /// Tenants whose objects have been seen since this agent started.
    seen: BTreeSet<TenantId>,
    /// [`TenantSeen::rendering`] of each running tenant at the time when the tenant was last ready.
    ready_as: BTreeMap<TenantId, u64>,
}

impl RolloutLimit {
    /// Handles a tenant that this agent sees for the first time. If the tenant is not ready, the previous agent was probably changing it,
    /// so it counts as changing.
    pub(super) fn observe(&mut self, wanted: &TenantIntent, seen: &TenantSeen, now: Timestamp) {
        if !self.seen.insert(wanted.id) || wanted.role != Role::Run || !matches!(seen.namespace, NamespaceSeen::Ours(_)) {
            return;
        }
        if seen.parts.values().any(|part| matches!(part, PartSeen::Waits(_))) {
            self.changing.insert(wanted.id, (wanted.class.clone(), now));
        }
    }

    /// Ends the change of a tenant, so that another tenant may be changed.
    pub(super) fn end_change(&mut self, id: TenantId) {
        self.changing.remove(&id);
    }

    /// Removes the actions of a tenant whose running objects would be changed while the limit is reached.
    pub(super) fn restrict(&mut self, wanted: &TenantIntent, seen: &TenantSeen, step: &mut Step, limits: &Limits, now: Timestamp) {
        let is_repair = self.is_repair(wanted, seen, step);
        match (wanted.role, seen.parts.get(&Part::Workloads)) {
            (Role::Run, Some(PartSeen::Waits(_))) => drop(self.unready.insert(wanted.id)),
            (Role::Run, Some(PartSeen::Differs)) => {}
            _ => drop(self.unready.remove(&wanted.id)),
        }
        // The limit does not apply while a moving tenant is stopped, forwarded or started again, or a sleeper wakes, because the tenant's clients are waiting.
        let is_switching = wanted.forward_to().is_some() || wanted.copy.as_ref().is_some_and(|copy| copy.stage == Stage::Activate);
        if !changes_running_objects(seen, step) || is_repair || is_switching || wanted.wakes() {
            return;
        }
        let others = || self.changing.values().filter(|(class, _)| *class == wanted.class).count();
        // A customer waits for the spare that was just taken.
        let is_urgent = self.unready.contains(&wanted.id) || wanted.spare.is_some() && seen.namespace != NamespaceSeen::Ours(wanted.epoch);
        if !self.changing.contains_key(&wanted.id) && !is_urgent && others() >= limits.max_changing {
            step.actions.clear();
            if let Condition::Progressing(why) = &mut step.condition {
                *why = "its change waits until other changed tenants of its class in this cluster are ready".to_owned();
            }
            return;
        }
        self.changing.entry(wanted.id).or_insert_with(|| (wanted.class.clone(), now));
    }

    /// Whether a change only restores the objects as they were when the tenant was last ready. For this comparison, stores the rendering of
    /// a ready tenant.
    fn is_repair(&mut self, wanted: &TenantIntent, seen: &TenantSeen, step: &Step) -> bool {
        let Some(rendering) = seen.rendering.filter(|_| wanted.role == Role::Run) else {
            self.ready_as.remove(&wanted.id);
            return false;
        };
        let is_known = self.ready_as.get(&wanted.id) == Some(&rendering);
        if step.condition == Condition::Running && !is_known {
            self.ready_as.insert(wanted.id, rendering);
        }
        is_known
    }

    /// Forgets tenants that the intent does not name, and ends changes that are complete, blocked, or take too long.
    pub(super) fn forget_old(&mut self, steps: &[(&TenantIntent, Step)], now: Timestamp, limits: &Limits) {
        if self.ready_as.len() > steps.len() || self.seen.len() > steps.len() {
            let named: BTreeSet<TenantId> = steps.iter().map(|(wanted, _)| wanted.id).collect();
            self.ready_as.retain(|id, _| named.contains(id));
            self.seen.retain(|id| named.contains(id));
            self.unready.retain(|id| named.contains(id));
        }
        if self.changing.is_empty() {
            return;
        }
        let progressing = steps.iter().filter(|(_, step)| matches!(step.condition, Condition::Progressing(_)));
        let progressing: BTreeSet<TenantId> = progressing.map(|(wanted, _)| wanted.id).collect();
        self.changing.retain(|id, (_, begun)| now.since(*begun) < limits.change_timeout && progressing.contains(id));
    }
}

/// Whether a step changes objects that exist. Creating or deleting a tenant does not count, because neither interrupts a tenant that is in
/// use.
fn changes_running_objects(seen: &TenantSeen, step: &Step) -> bool {
    step.actions.iter().any(|action| matches!(action, Action::Put(part) if seen.parts.get(part) == Some(&PartSeen::Differs)))
}
