//! What a report of readiness means for a roll-out.

use super::is_stopped_by_move;
use crate::model::rollout::{Member, MemberStatus, ReadyTenant};
use crate::model::sleep::Order;
use crate::model::{ClusterId, Desired, FeatureLevel, Name, Tenant};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// Whether a report is the first that shows a tenant ready with its present version.
pub(crate) fn proves_version(state: &State, cluster: ClusterId, seen: &ReadyTenant) -> bool {
    let is_current = |tenant: Tenant| {
        tenant.spec.version == seen.version && tenant.phase.binding().is_some_and(|at| (at.cluster, at.epoch) == (cluster, seen.epoch))
    };
    state.has_untried_version(seen.id) && state.tenant_by_id(seen.id).is_some_and(is_current)
}

/// The class and the member that a report makes ready; `None` if the report changes nothing, or is about another place, epoch or version.
pub(crate) fn member_becoming_ready(state: &State, cluster: ClusterId, seen: &ReadyTenant) -> Option<(Name, Member)> {
    let tenant = state.tenant_by_id(seen.id)?;
    let (binding, rollout) = (tenant.phase.binding()?, state.rollout_of(tenant.spec.class.as_str())?);
    let is_of_version = tenant.spec.version == seen.version || sabotage::has(Fault::AcceptOldReadiness);
    let is_current = binding.cluster == cluster && binding.epoch == seen.epoch && is_of_version && rollout.has_changed(state, &tenant);
    // The report may have been sent before the tenant was hibernated, deleted, or stopped by its move.
    let is_stopped = state.level() >= FeatureLevel::FAILED_VERSIONS
        && (tenant.spec.desired != Desired::Running || tenant.phase.is_deleted() || is_stopped_by_move(&tenant));
    let member = state.member_of(&rollout.class, seen.id).filter(|_| is_current && !is_stopped)?;
    match member.status {
        MemberStatus::Changing { .. } | MemberStatus::Unverified | MemberStatus::Failed { .. } => Some((tenant.spec.class, member.clone())),
        MemberStatus::Waiting | MemberStatus::Ready { .. } | MemberStatus::Skipped(_) => None,
    }
}

/// Like [`member_becoming_ready`], for a report that the tenant is scaled to zero. A failure stays, because nothing has refuted it.
pub(crate) fn member_becoming_idle(state: &State, cluster: ClusterId, seen: &ReadyTenant) -> Option<(Name, Member)> {
    // The agent has yet to wake the tenant.
    if state.sleep_of(seen.id).is_some_and(|sleep| matches!(sleep.order, Some((_, Order::Wake)))) {
        return None;
    }
    let is_awaited = |member: &Member| matches!(member.status, MemberStatus::Changing { .. }) && member.relapse.is_none();
    member_becoming_ready(state, cluster, seen).filter(|(_, member)| is_awaited(member) && state.level() >= FeatureLevel::FAILED_VERSIONS)
}
