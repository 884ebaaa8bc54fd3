//! When sleepers get their version.
//!
//! A roll-out wakes only the sleepers that it needs as evidence. The others are released when the last cohort has passed, so a roll-out that
//! stops never reaches them. They then get the version without waking, and start with it.
//!
//! A sleeper that is needed as evidence first starts with its present version. Its old pods then serve it if the new version fails.
//!
//! A sleeping tenant cannot show that the version keeps working. So a ready member gets an order to wake that carries the id of the roll-out,
//! and that no report ends. Its agent keeps it awake until the cohort is over.

use crate::model::rollout::{Member, MemberStatus, Rollout, RolloutState, RolloutStep};
use crate::model::sleep::Order;
use crate::model::{FeatureLevel, Millis, Tenant, TenantId};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// The first of several cohorts wakes sleepers until it has tried this many tenants. More could use up the room that a pool reserves for
/// awake sleepers.
const CANARIES: usize = 20;

/// The members of a roll-out without those that wait for a later cohort, sorted by uid.
pub(super) type Reached<'a> = [(TenantId, &'a Member)];

/// Whether sleepers get their version now. An undo proves nothing, so it holds no sleeper back.
pub(super) fn has_released_sleepers(state: &State, rollout: &Rollout) -> bool {
    rollout.is_undo || state.records.released_sleepers.get(&rollout.class).is_some() || sabotage::has(Fault::ReleaseSleepersEarly)
}

/// Whether a waiting member is held back because it sleeps. A member that has woken during the present cohort waits for the next cohort: in a
/// large class, some tenant has always just woken, and the soak time would never end.
pub(super) fn awaits_release(state: &State, rollout: &Rollout, id: TenantId) -> bool {
    let has_slept = state.sleep_of(id).is_some_and(|sleep| sleep.is_asleep || sleep.since > rollout.state_since);
    has_slept && !has_released_sleepers(state, rollout)
}

/// Whether a member gets its version without waking.
pub(crate) fn stays_asleep(state: &State, rollout: &Rollout, id: TenantId) -> bool {
    state.is_asleep(id) && has_released_sleepers(state, rollout)
}

/// Whether a roll-out keeps the members that become ready awake for their soak time.
pub(crate) fn keeps_awake(state: &State, rollout: &Rollout) -> bool {
    let soaks = rollout.state == RolloutState::Running && rollout.options.soak > Millis(0) && !has_released_sleepers(state, rollout);
    soaks && state.level() >= FeatureLevel::ADMITTED_SHARES
}

/// Whether a tenant's open order is that of a roll-out which [`keeps_awake`].
pub(crate) fn is_kept_awake(state: &State, id: TenantId) -> bool {
    let Some((given, Order::Wake)) = state.sleep_of(id).and_then(|sleep| sleep.order) else { return false };
    let is_ready =
        |rollout: &Rollout| state.member_of(&rollout.class, id).is_some_and(|it| matches!(it.status, MemberStatus::Ready { .. }));
    state.rollouts().any(|rollout| rollout.id == given && keeps_awake(state, rollout) && is_ready(rollout))
}

/// The step for a member whose turn has come: `change`, unless the member must wake first.
pub(super) fn once_awake(state: &State, rollout: &Rollout, tenant: &Tenant, change: RolloutStep) -> Option<RolloutStep> {
    let id = tenant.id;
    match state.sleep_of(id) {
        _ if state.failed_version(&tenant.spec.class, &tenant.spec.version).is_some() => Some(change),
        // A blocked tenant may be unable to start with its present version.
        _ if stays_asleep(state, rollout, id) || rollout.is_undo || state.is_blocked(id) => Some(change),
        Some(sleep) if matches!(sleep.order, Some((_, Order::Wake))) => None,
        Some(sleep) if sleep.is_asleep || sleep.order.is_some() => Some(RolloutStep::Await(id)),
        Some(_) | None => Some(change),
    }
}

/// The members of the cohorts that have begun which are not changed now, sorted by uid.
pub(super) fn held_sleepers(state: &State, rollout: &Rollout, reached: &Reached<'_>) -> Vec<TenantId> {
    let (mut held, mut tried) = (Vec::new(), 0);
    for (id, member) in reached.iter().copied().filter(|(_, member)| member.cohort <= rollout.cohort) {
        match member.status {
            MemberStatus::Waiting if awaits_release(state, rollout, id) => held.push(id),
            MemberStatus::Waiting | MemberStatus::Changing { .. } | MemberStatus::Ready { .. } | MemberStatus::Failed { .. } => tried += 1,
            MemberStatus::Unverified | MemberStatus::Skipped(_) => {}
        }
    }
    let canaries = if rollout.cohort == 0 && rollout.options.cohorts.len() > 1 { CANARIES.saturating_sub(tried) } else { 0 };
    held.split_off(canaries.min(held.len()))
}
