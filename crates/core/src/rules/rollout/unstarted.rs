//! Tenants that have never started their present version, because they got it while they slept or were hibernated.
//!
//! Many applications convert their data at the start, and only from the version before. So a roll-out wakes such a sleeper before it gives it
//! the next version. A failed version is never started, and no roll-out wakes a hibernated tenant.

use std::collections::BTreeMap;

use super::{has_failed, reports_readiness};
use crate::model::rollout::{MemberStatus, Rollout, RolloutStep};
use crate::model::sleep::{Order, Sleepers, Tally};
use crate::model::{ClusterId, Desired, EventKind, Name, Tenant, TenantId, Timestamp};
use crate::state::State;

/// Whether `version` needs a start with the tenant's present version, and no agent has reported the tenant as ready with that.
fn lacks_start(state: &State, tenant: &Tenant, version: &str) -> bool {
    let class = &tenant.spec.class;
    // After an undo, and on the way back, the tenant's data is that of the earlier version already.
    let returns = state.rolled_out(tenant.id).is_some_and(|it| it.is_undo || it.replaced.last().is_some_and(|last| last == version));
    let is_needed = !returns && tenant.spec.version != version && !state.class_sleep(class, version).skips_versions;
    is_needed && state.has_untried_version(tenant.id) && state.failed_version(class, &tenant.spec.version).is_none()
}

/// When a sleeper last woke, if it had its present version then.
fn woke_at(state: &State, id: TenantId) -> Option<Timestamp> {
    let mut events = state.sleep_of(id)?.events.iter();
    events.find(|event| event.kind == EventKind::Woke && event.revision > state.class_set_at(id)).map(|event| event.time)
}

/// The sleeping and the hibernated tenants that should start before they get `version`, sorted by name. This reads every tenant.
#[must_use]
pub fn never_started(state: &State, class: &Name, version: &str) -> Vec<Tenant> {
    let latest = state.rollout_of(class.as_str()).map(|latest| &latest.version);
    let failed = latest.filter(|latest| has_failed(state, class, latest));
    let is_stopped = |it: &Tenant| it.spec.desired != Desired::Running || state.is_asleep(it.id) && woke_at(state, it.id).is_none();
    let own = state.tenants_without_spares().filter(|it| it.spec.class == *class && !it.phase.is_deleted() && it.phase.binding().is_some());
    own.filter(|it| is_stopped(it) && lacks_start(state, it, version) && failed != Some(&it.spec.version)).collect()
}

/// Whether a waiting member must still start with its present version. A start that is blocked or takes too long holds the next version
/// back no longer, because that version may be its repair.
pub(super) fn must_start(state: &State, rollout: &Rollout, tenant: &Tenant, now: Timestamp) -> bool {
    let id = tenant.id;
    let is_due = match woke_at(state, id) {
        None => state.is_asleep(id),
        Some(woke) => !state.is_asleep(id) && now < woke.after(rollout.options.ready_within),
    };
    is_due && !rollout.is_undo && reports_readiness(state, tenant) && !state.is_blocked(id) && lacks_start(state, tenant, &rollout.version)
}

/// The first waiting member that must still start with its present version.
#[must_use]
pub fn awaited_start(state: &State, rollout: &Rollout, now: Timestamp) -> Option<Tenant> {
    let waiting = state.members_of(&rollout.class).filter(|(_, it)| it.status == MemberStatus::Waiting && it.cohort <= rollout.cohort);
    let mut untried = waiting.filter(|(id, _)| state.has_untried_version(*id)).filter_map(|(id, _)| state.tenant_by_id(id));
    untried.find(|tenant| must_start(state, rollout, tenant, now))
}

/// The sleepers of each cluster, if the members that one pass of the leader wakes were awake.
#[derive(Default)]
pub(super) struct Wakes(BTreeMap<ClusterId, Sleepers>);

impl Wakes {
    /// The step that wakes a member which [`must_start`]; `None` if it is waking, or must wait until other sleepers have fallen asleep again.
    pub(super) fn wake(&mut self, state: &State, tenant: &Tenant) -> Option<RolloutStep> {
        let is_ordered = matches!(state.sleep_of(tenant.id).filter(|sleep| sleep.is_asleep)?.order, Some((_, Order::Wake)));
        (self.take_room(state, tenant, |all_sleep| is_ordered || all_sleep) && !is_ordered).then_some(RolloutStep::Await(tenant.id))
    }

    /// Whether a member may get its restore, which wakes it. `is_busy` is whether other members of its cluster are being changed.
    pub(super) fn admit_restore(&mut self, state: &State, tenant: &Tenant, is_busy: bool) -> bool {
        !state.is_asleep(tenant.id) || self.take_room(state, tenant, |all_sleep| all_sleep && !is_busy)
    }

    /// Counts a sleeper as awake if its cluster has room, or if it `may_exceed` the room, given whether all others sleep.
    fn take_room(&mut self, state: &State, tenant: &Tenant, may_exceed: impl Fn(bool) -> bool) -> bool {
        let Some(cluster) = tenant.phase.binding().map(|binding| binding.cluster) else { return false };
        let (ledger, share, own) = (state.ledger(), state.sleep_share(cluster), Tally::of(tenant.spec.requests.total));
        let before = self.0.entry(cluster).or_insert_with(|| state.counted_sleepers(cluster));
        let after = Sleepers { awake: before.awake.plus(own), asleep: before.asleep.minus(own), ..*before };
        let taken = ledger.credit(cluster).saturating_sub(after.credit(share));
        if !may_exceed(before.awake.tenants == 0) && taken.exceeds(ledger.limit(cluster).saturating_sub(ledger.used(cluster))) {
            return false;
        }
        *before = after;
        true
    }
}
