//! Tries waiting tenants again, in the order that [`super::waiting`] describes.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Bound;
use std::sync::Arc;

use super::admission::{self, has_room};
use super::waiting::{ChangedClusters, Pass, Waiting};
use super::working_copy::Counted;
use super::{WorkingCopy, headroom_to_keep};
use crate::model::{ClusterId, Command, FeatureLevel, Share, Tenant, TenantId, Timestamp};
use crate::rules::group::{RestoredGroups, with_room_for};
use crate::rules::{quota_reason, where_restorable};
use crate::schedule::{Cause, Reason};
use crate::state::{PendingKey, State, pending_key};

/// The maximum number of waiting tenants that one call checks against the changed clusters: about a millisecond of work. The policy limits
/// how many of these tenants the call tries to place.
const MAX_CHECKED: usize = 4096;
/// The maximum number of waiting tenants that are checked before a new tenant is placed: about 16 us of work. If more tenants would have to
/// be checked, the new tenant waits.
const MAX_CHECKED_FOR_NEWCOMER: usize = 16;
/// The maximum number of changed reasons that one call proposes to store. Reasons are only for people, so a delay does no harm.
const MAX_REASONS: usize = 16;

/// Sorts the tenants that one call tries: by priority, then by the number of tenants that the owner has, then by arrival.
type Turn = (Reverse<i32>, u32, Timestamp, TenantId);

impl WorkingCopy {
    /// Waiting tenants that would never be tried again. This list must always be empty. Used by tests and simulations.
    #[must_use]
    pub fn never_retried(&self, state: &State) -> Vec<TenantId> {
        self.waiting.never_retried(state).collect()
    }

    /// Tries to place waiting tenants that may fit, in order, and at most as many as the policy allows.
    pub(super) fn place_waiting(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        if self.waiting.is_idle() {
            return Vec::new();
        }
        if self.waiting.pass.is_none() && !self.waiting.next.is_empty() {
            self.waiting.pass = Some(Pass { clusters: std::mem::take(&mut self.waiting.next), after: None });
        }
        let candidates = self.candidates(state, now);
        let mut queue: BinaryHeap<Reverse<Turn>> = candidates.iter().map(|tenant| Reverse(self.turn(tenant))).collect();
        let mut commands = Vec::new();
        let mut reasons = 0;
        let restores = candidates.iter().any(|tenant| state.recovery_point(tenant.id).is_some());
        let pending = if restores { Vec::from_iter(state.tenants.pending().values().map(|tenant| &**tenant)) } else { Vec::new() };
        let groups = RestoredGroups::among(state, pending.iter().copied());
        while let Some(Reverse(turn)) = queue.pop() {
            let Some(tenant) = state.tenants.pending().get(&(turn.0, turn.2, turn.3)) else { continue };
            // Placements in this call may have moved the tenant back in the queue, because its owner has more tenants now.
            let current_turn = self.turn(tenant);
            if current_turn > turn && queue.peek().is_some_and(|Reverse(next)| *next < current_turn) {
                queue.push(Reverse(current_turn));
                continue;
            }
            if self.waiting.in_flight.contains(&tenant.id) {
                continue;
            }
            let companions = groups.companions(tenant, |other| !self.waiting.in_flight.contains(&other.id));
            commands.extend(self.try_to_place(state, tenant, &companions, &mut reasons));
            // The companions follow at once, before other tenants take their room.
            if self.waiting.in_flight.contains(&tenant.id) {
                commands.extend(companions.iter().filter_map(|companion| self.try_to_place(state, companion, &[], &mut reasons)));
            }
        }
        commands
    }

    fn turn(&self, tenant: &Tenant) -> Turn {
        let since = pending_key(tenant).map_or_else(Timestamp::default, |(_, since, _)| since);
        (Reverse(tenant.spec.priority), self.ledger.owner_use(&tenant.spec.owner).0, since, tenant.id)
    }

    /// The tenants that this call tries: untried tenants first, then the next tenants of the pass for which there may be room.
    fn candidates(&mut self, state: &State, now: Timestamp) -> Vec<Arc<Tenant>> {
        let max = state.policy().spec.pending_tries_per_batch as usize;
        let may_be_tried = |waiting: &Waiting, tenant: &Tenant| {
            !waiting.in_flight.contains(&tenant.id) && tenant.spec.deadline.is_none_or(|deadline| deadline > now)
        };
        let mut candidates: Vec<Arc<Tenant>> = Vec::new();
        while candidates.len() < max
            && let Some(key) = self.waiting.untried.pop_first()
        {
            candidates.extend(state.tenants.pending().get(&key).filter(|tenant| may_be_tried(&self.waiting, tenant)).cloned());
        }
        let Some(mut pass) = self.waiting.pass.take() else { return candidates };
        let untried: BTreeSet<TenantId> = candidates.iter().map(|tenant| tenant.id).collect();
        let from = pass.after.map_or(Bound::Unbounded, Bound::Excluded);
        let residents = self.proposed.combined_with(state);
        let (mut is_done, mut still_refused) = (true, Vec::new());
        for (checked, key) in pass.clusters.queue(&self.waiting.refused, state, from).enumerate() {
            if candidates.len() >= max || checked >= MAX_CHECKED {
                is_done = false;
                break;
            }
            pass.after = Some(key);
            let Some(tenant) = state.tenants.pending().get(&key) else { continue };
            if !may_be_tried(&self.waiting, tenant) || untried.contains(&key.2) {
                continue;
            }
            // Room in any cluster adds to the headroom, even if this tenant cannot use that cluster.
            if self.waiting.refused.has_cause(key, Cause::Headroom) {
                candidates.push(tenant.clone());
                continue;
            }
            match pass.clusters.check_room(&self.ledger, &residents, &tenant.spec) {
                Ok(()) => candidates.push(tenant.clone()),
                Err(causes) => still_refused.push((key, causes)),
            }
        }
        for (key, causes) in still_refused {
            self.waiting.refused.add_causes(key, causes);
        }
        if !is_done {
            self.waiting.pass = Some(pass);
        }
        candidates
    }

    fn try_to_place(&mut self, state: &State, tenant: &Tenant, companions: &[Tenant], reasons: &mut usize) -> Option<Command> {
        let (residents, survive) = (self.proposed.combined_with(state), headroom_to_keep(state, tenant));
        let spec = with_room_for(state, (&self.ledger, &residents), &tenant.spec, companions);
        let decision = spec.and_then(|spec| {
            where_restorable(state, tenant, &residents, |residents| {
                admission::place(&mut self.cache, &self.ledger, residents, &spec, survive)
            })
        });
        if let Some(key) = pending_key(tenant) {
            self.waiting.refused.insert(key, decision.as_ref().err().map_or(&[], |unplaceable| &unplaceable.reason));
        }
        match decision {
            // The cluster changed during this pass. Leave the cluster to the next pass, so that tenants that come before this tenant can
            // use it first.
            Ok(placement) if self.waiting.next.contains(placement.cluster) => None,
            Ok(mut placement) => {
                if let Some(reason) = quota_reason(state, &self.ledger, tenant) {
                    let is_supported = state.level() >= FeatureLevel::WAITING_REASONS;
                    return if is_supported { store_reason(tenant, reason.encode(), reasons) } else { None };
                }
                placement.policy = state.policy().changed;
                let (cluster, shard) = (placement.cluster, placement.shard);
                self.hold(tenant.id, None, Counted { spec: tenant.spec.clone(), share: Share::Full, cluster, shard });
                self.waiting.in_flight.insert(tenant.id);
                Some(Command::BindTenant { id: tenant.id, placement })
            }
            Err(unplaceable) => store_reason(tenant, unplaceable.reason, reasons),
        }
    }

    /// Whether a waiting tenant of at least this priority could use room in `cluster`, and was not tried since the cluster changed. Returns
    /// true if there are too many waiting tenants to check. More of them are checked for a new tenant that cannot wait, because a wrong
    /// `true` would reject that tenant.
    pub(super) fn waiting_could_use(&self, state: &State, priority: i32, cluster: ClusterId, may_wait: bool) -> bool {
        let waiting = &self.waiting;
        if waiting.is_idle() {
            return false;
        }
        let residents = self.proposed.combined_with(state);
        let max_checked = if may_wait { MAX_CHECKED_FOR_NEWCOMER } else { MAX_CHECKED };
        let fits = |tenant: &Tenant| {
            has_room(&self.ledger, &residents, &tenant.spec, cluster) && quota_reason(state, &self.ledger, tenant).is_none()
        };
        let mut checked = 0;
        let mut could_use = |key: &PendingKey| {
            if waiting.in_flight.contains(&key.2) {
                return false;
            }
            checked += 1;
            let tenant = state.tenants.pending().get(key);
            checked > max_checked || tenant.is_some_and(|tenant| fits(tenant))
        };
        let comes_first = |key: &PendingKey| key.0.0 >= priority;
        if waiting.untried.iter().take_while(|key| comes_first(key)).any(&mut could_use) {
            return true;
        }
        let mut any_in = |changed: &ChangedClusters, from: Bound<PendingKey>| {
            changed.contains(cluster) && changed.queue(&waiting.refused, state, from).take_while(comes_first).any(|key| could_use(&key))
        };
        let rest = |pass: &Pass| pass.after.map_or(Bound::Unbounded, Bound::Excluded);
        any_in(&waiting.next, Bound::Unbounded) || waiting.pass.as_ref().is_some_and(|pass| any_in(&pass.clusters, rest(pass)))
    }
}

/// The command that stores a waiting tenant's new reason; `None` if the old and the new reason differ only in their numbers. A reason of
/// another kind is always stored. If only the clusters' causes differ, at most [`MAX_REASONS`] reasons are stored in one call of the
/// leader; `stored` counts these reasons.
fn store_reason(tenant: &Tenant, reason: Vec<u8>, stored: &mut usize) -> Option<Command> {
    let is_needed = match (Reason::decode(&tenant.reason), Reason::decode(&reason)) {
        (Some(Reason::Unplaceable { causes: old, .. }), Some(Reason::Unplaceable { causes: new, .. })) => {
            let differs = old.iter().map(|(cause, _)| cause).ne(new.iter().map(|(cause, _)| cause));
            *stored += usize::from(differs);
            differs && (old.is_empty() || *stored <= MAX_REASONS)
        }
        (Some(Reason::Quota { resource, limit, .. }), Some(Reason::Quota { resource: new_resource, limit: new_limit, .. })) => {
            (resource, limit) != (new_resource, new_limit)
        }
        (old, new) => old != new,
    };
    is_needed.then_some(Command::UpdatePendingReason { id: tenant.id, reason })
}
