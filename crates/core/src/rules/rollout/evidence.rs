//! Whether the present cohort has shown that the version works, so that the next cohort may begin.
//!
//! One tenant of the cohort must be ready with the version now. A tenant that was ready, and has since been hibernated, deleted or given
//! another version, proves nothing. A cohort has no members if its tenants had the version before its turn; these tenants then count.
//!
//! `apply` uses this rule, so a change needs a new feature level.

use super::health::{lacks_agent, runs_untroubled, runs_well};
use super::{reports_readiness, silent_cluster};
use crate::model::rollout::{Cohort, MemberStatus, Rollout};
use crate::model::{FeatureLevel, Millis, Tenant, TenantId, Timestamp};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// A tenant without a trouble gets at least this time to become ready; a member gets the policy's `silent_after` if that is shorter. Its agent
/// watches containers without a probe for some seconds before it reports the version.
pub(super) const TIME_TO_PROVE: Millis = Millis::from_secs(20);

/// What the tenants of a cohort show about the version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// A tenant is ready with the version, or no later cohort has a tenant to change.
    Sufficient,
    /// No tenant is ready, but the agent of this tenant may still report it as ready.
    Awaited(TenantId),
    /// No tenant is ready, and none will be unless an operator acts.
    Missing,
}

/// What the present cohort of a roll-out shows.
#[must_use]
pub fn evidence(state: &State, rollout: &Rollout, now: Timestamp) -> Evidence {
    let members = || state.members_of(&rollout.class);
    let tenants = || members().filter_map(|(id, _)| state.tenant_by_id(id));
    let holds_back = members().any(|(_, member)| member.cohort > rollout.cohort && member.status == MemberStatus::Waiting);
    if state.level() < FeatureLevel::FAILED_VERSIONS || !holds_back || tenants().all(|tenant| lacks_agent(state, &tenant)) {
        return Evidence::Sufficient;
    }
    if sabotage::has(Fault::ReleaseCohortUntried) {
        return Evidence::Sufficient;
    }
    let mut own = members().filter(|(_, member)| member.cohort == rollout.cohort).peekable();
    if own.peek().is_some() {
        return best(state, rollout, now, own.filter_map(|(id, _)| state.tenant_by_id(id)));
    }
    let is_selected = |tenant: &Tenant| {
        let cohort = rollout.options.cohorts.get(usize::from(rollout.cohort));
        tenant.spec.class == rollout.class && tenant.spec.version == rollout.version && cohort.is_some_and(|it| matches(state, it, tenant))
    };
    // Members come first, because one of them usually ends the search.
    best(state, rollout, now, tenants().chain(state.tenants_without_spares()).filter(is_selected))
}

fn best(state: &State, rollout: &Rollout, now: Timestamp, tenants: impl Iterator<Item = Tenant>) -> Evidence {
    // No step fails a tenant that is not a member, and such a tenant may never be ready, for example if it is scaled to zero.
    let is_overdue = now.since(rollout.started_at) >= rollout.options.ready_within.max(TIME_TO_PROVE);
    let mut best = Evidence::Missing;
    for tenant in tenants.filter(|tenant| !tenant.phase.is_deleted() && reports_readiness(state, tenant)) {
        let is_ready = match state.member_of(&rollout.class, tenant.id).map(|member| &member.status) {
            Some(MemberStatus::Ready { .. }) if rollout.has_changed(state, &tenant) => true,
            Some(MemberStatus::Unverified) if rollout.has_changed(state, &tenant) => false,
            Some(MemberStatus::Waiting | MemberStatus::Changing { .. }) => false,
            None if runs_well(state, &tenant) => true,
            None if runs_untroubled(state, &tenant) && (!is_overdue || silent_cluster(state, &tenant).is_some()) => false,
            Some(MemberStatus::Ready { .. } | MemberStatus::Unverified | MemberStatus::Failed { .. } | MemberStatus::Skipped(_)) | None => {
                continue;
            }
        };
        if is_ready && silent_cluster(state, &tenant).is_none() {
            return Evidence::Sufficient;
        }
        if best == Evidence::Missing {
            best = Evidence::Awaited(tenant.id);
        }
    }
    best
}

/// Whether a cohort may take a tenant. A share may take any tenant.
pub(super) fn matches(state: &State, cohort: &Cohort, tenant: &Tenant) -> bool {
    match cohort {
        Cohort::Share(_) => true,
        Cohort::Owner(owner) => tenant.spec.owner == *owner,
        Cohort::TenantLabel((key, value)) => tenant.spec.labels.get(key) == Some(value.as_str()),
        Cohort::Label { key, value } => {
            let cluster = tenant.phase.binding().and_then(|binding| state.cluster_by_id(binding.cluster));
            cluster.is_some_and(|cluster| cluster.spec.labels.get(key) == Some(value))
        }
    }
}
