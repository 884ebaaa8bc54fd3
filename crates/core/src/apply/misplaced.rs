//! Checks whether a tenant's constraints still hold in the cluster and shard where the tenant is. If a constraint no longer holds, the
//! tenant is marked as misplaced, but not moved.

use std::collections::BTreeSet;

use super::Change;
use super::applier::Applier;
use crate::ledger::{Ledger, Residents};
use crate::model::{Binding, ClusterId, EventKind, FeatureLevel, Phase, ShardId, Tenant, TenantSpec, places};
use crate::rules::broken_constraints;
use crate::rules::group::{ties, whereabouts};
use crate::state::State;

impl Applier<'_> {
    /// Whether a tenant is misplaced after the record `after` has replaced `before`.
    pub(super) fn misplaced(&self, before: Option<&Tenant>, after: &Tenant) -> bool {
        let Some(binding) = checked_place(self.state, after) else { return after.misplaced };
        let mut ledger = self.state.ledger().clone();
        if let Some(before) = before {
            ledger.remove_places(&before.spec, &places(before));
        }
        !constraints_hold(&ledger, self.state, &after.spec, binding.cluster, binding.shard) || is_split(self.state, after)
    }

    /// Updates the flag `misplaced` on both sides of each `Together` term that a command may have broken or mended. `earlier_changes` is
    /// the number of changes before that command.
    pub(super) fn follow_ties(&mut self, earlier_changes: usize) {
        let mut concerned = BTreeSet::new();
        for change in &self.changes[earlier_changes..] {
            let Change::Tenant { before, after, .. } = change else { continue };
            if before.as_deref().zip(after.as_deref()).is_some_and(|(before, after)| has_same_ties(before, after)) {
                continue;
            }
            for tenant in before.iter().chain(after) {
                for (other, is_broken) in ties(self.state, tenant) {
                    concerned.extend([&**tenant, &other].into_iter().filter(|side| is_broken || side.misplaced).map(|side| side.id));
                }
            }
        }
        for id in concerned {
            let Some(tenant) = self.state.tenant_by_id(id) else { continue };
            let misplaced = self.misplaced(Some(&tenant), &tenant);
            if misplaced != tenant.misplaced {
                self.keep_tenant(Tenant { misplaced, ..tenant }, self.misplaced_event(misplaced));
            }
        }
    }

    /// Updates the flag `misplaced` of a tenant that has left its cluster, or is undeleted. Returns the event if the flag has changed.
    pub(super) fn follow_place(&self, before: Option<&Tenant>, after: &mut Tenant) -> Option<EventKind> {
        let before = before.filter(|_| self.state.level() >= FeatureLevel::CONSTRAINTS_IN_MOVES)?;
        let left = before.phase.binding()?.cluster;
        let Some(binding) = after.phase.binding() else {
            after.misplaced = false;
            return None;
        };
        if binding.cluster == left && checked_place(self.state, before).is_some() {
            return None;
        }
        after.misplaced = self.misplaced(Some(before), after);
        self.misplaced_event(after.misplaced).filter(|_| after.misplaced != before.misplaced)
    }

    /// Updates the flag `misplaced` of a cluster's tenants after the cluster's spec has changed.
    pub(super) fn recheck_constraints(&mut self, cluster: ClusterId) {
        let mut ledger = self.state.ledger().clone();
        let mut changed = Vec::new();
        for tenant in self.state.tenants_of_cluster(cluster) {
            let Some(binding) = checked_place(self.state, &tenant).filter(|binding| binding.cluster == cluster) else { continue };
            let places = places(&tenant);
            ledger.remove_places(&tenant.spec, &places);
            let hold = constraints_hold(&ledger, self.state, &tenant.spec, cluster, binding.shard);
            ledger.add_places(&tenant.spec, &places);
            if hold == tenant.misplaced && !(hold && is_split(self.state, &tenant)) {
                changed.push(tenant);
            }
        }
        for tenant in changed {
            let misplaced = !tenant.misplaced;
            self.keep_tenant(Tenant { misplaced, ..tenant }, self.misplaced_event(misplaced));
        }
    }

    /// The event for the tenant's history when the flag `misplaced` changes. `None` if the feature level does not have this event.
    pub(super) fn misplaced_event(&self, misplaced: bool) -> Option<EventKind> {
        (self.state.level() >= FeatureLevel::MISPLACED_EVENTS).then_some(EventKind::Misplaced { misplaced })
    }
}

fn is_split(state: &State, tenant: &Tenant) -> bool {
    ties(state, tenant).iter().any(|(_, is_broken)| *is_broken)
}

/// Whether a change of a tenant leaves its affinity terms, and the terms that name it, as they were.
fn has_same_ties(before: &Tenant, after: &Tenant) -> bool {
    let counted = |tenant: &Tenant| places(tenant).into_iter().map(|place| (place.binding.cluster, place.binding.shard, place.share));
    whereabouts(before) == whereabouts(after)
        && counted(before).eq(counted(after))
        && before.spec.constraints.affinity == after.spec.constraints.affinity
}

/// The place in which a tenant's constraints should hold; `None` for a pending or deleted tenant.
fn checked_place(state: &State, tenant: &Tenant) -> Option<Binding> {
    match tenant.phase {
        Phase::Bound { binding, .. } => Some(binding),
        Phase::Moving(moving) if moving.deletion.is_none() && state.level() >= FeatureLevel::CONSTRAINTS_IN_MOVES => Some(moving.serving()),
        Phase::Moving(_) | Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => None,
    }
}

/// Whether all constraints of a tenant hold in a shard. The ledger must not count this tenant.
///
/// Taints are ignored, because they only keep new tenants out. The size of nodes is ignored, because it is a limit and not a constraint.
fn constraints_hold(ledger: &Ledger, residents: &dyn Residents, spec: &TenantSpec, cluster: ClusterId, shard: ShardId) -> bool {
    broken_constraints(ledger, residents, spec, cluster, shard).is_empty()
}
