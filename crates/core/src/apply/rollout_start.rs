//! Begins a roll-out, and keeps what the roll-out that it replaces has found out.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::applier::{Applier, CommandResult};
use crate::model::rollout::{FailedVersion, Member, MemberStatus, RolledOut, Rollout, RolloutState, Start};
use crate::model::{FeatureLevel, Tenant, TenantId};
use crate::rules::rollout::{check_rollout_start, check_rollout_stop, has_failed, troubled_after_undo, troubled_with};
use crate::state::State;

impl Applier<'_> {
    pub(super) fn start_rollout(&mut self, start: &Start, is_retry: bool) -> CommandResult {
        if self.state.level() >= FeatureLevel::FAILED_VERSIONS {
            check_rollout_stop(self.state, start, is_retry)?;
        }
        check_rollout_start(self.state, start)?;
        let mut unready = unready_members(self.state, start);
        unready.extend(troubled_tenants(self.state, start, is_retry, &unready));
        if let Some(latest) = self.state.rollout_of(start.class.as_str()).cloned() {
            let is_given_up = if latest.version == start.version { start.is_undo } else { has_only_unready(self.state, &latest) };
            self.record_failure(&latest, is_given_up);
        }
        if is_retry {
            self.state.records.failed_versions.remove(&(start.class.clone(), start.version.clone()));
        }
        self.state.remove_rollout(&start.class);
        for (id, member, rolled) in unready {
            self.state.put_member(&start.class, id, member);
            self.state.records.rolled_out.insert(id, RolledOut { by: self.revision(), ..rolled });
        }
        for chosen in &start.members {
            let Some(tenant) = self.state.tenant_by_id(chosen.id) else { continue };
            let place = tenant.phase.binding().map(|binding| (binding.cluster, binding.shard));
            let status = chosen.skip.clone().map_or(MemberStatus::Waiting, MemberStatus::Skipped);
            self.state.put_member(
                &start.class,
                chosen.id,
                Member { cohort: chosen.cohort, place, checked: chosen.checked, status, relapse: None },
            );
        }
        self.keep_rollout(Rollout {
            id: self.revision(),
            class: start.class.clone(),
            version: start.version.clone(),
            is_undo: start.is_undo,
            options: start.options.clone(),
            cohort: 0,
            state: RolloutState::Running,
            state_since: self.time(),
            started_at: self.time(),
            started_by: self.caller(),
        });
        Ok(self.done())
    }

    /// Records the version of a class's latest roll-out if it has failed, or an operator has given it up.
    pub(super) fn record_failure(&mut self, latest: &Rollout, is_given_up: bool) {
        let Rollout { class, version, .. } = latest;
        let can_record = self.state.level() >= FeatureLevel::FAILED_VERSIONS && self.state.class(class.as_str(), version).is_some();
        if can_record && (is_given_up || has_failed(self.state, class, version)) {
            let failed = Arc::new(FailedVersion::of(self.state, latest));
            self.state.records.failed_versions.insert((class.clone(), version.clone()), failed);
        }
    }
}

/// Whether a roll-out has changed healthy tenants, and none of its tenants is ready. Once the roll-out is replaced, troubles of these tenants
/// no longer count against its version, so an undo could return tenants to a version that has never worked.
fn has_only_unready(state: &State, rollout: &Rollout) -> bool {
    let has = |holds: fn(&MemberStatus) -> bool| state.members_of(&rollout.class).any(|(_, member)| holds(&member.status));
    has(|status| matches!(status, MemberStatus::Changing { was_troubled: false, .. }))
        && !has(|status| matches!(status, MemberStatus::Ready { .. }))
}

/// The members that the latest roll-out has changed to the version of `start`, and that are not ready, or not for the soak time. They
/// join the last cohort of the new roll-out: otherwise they would pass for tenants that run well, and their failures would no
/// longer be listed. An undo takes over the members of an aborted undo in the same way.
fn unready_members(state: &State, start: &Start) -> Vec<(TenantId, Member, RolledOut)> {
    let is_continued = |latest: &&Rollout| {
        latest.version == start.version && latest.is_undo == start.is_undo && (!start.is_undo || latest.state == RolloutState::Aborted)
    };
    let latest = state.rollout_of(start.class.as_str()).filter(is_continued);
    let Some(latest) = latest.filter(|_| state.level() >= FeatureLevel::FAILED_VERSIONS) else { return Vec::new() };
    let cohort = last_cohort(start);
    let unready = state.members_of(&start.class).filter_map(|(id, member)| {
        let status = match &member.status {
            MemberStatus::Changing { .. } => member.status.clone(),
            MemberStatus::Ready { since } if since.after(start.options.soak) > state.time() => member.status.clone(),
            MemberStatus::Failed { why, .. } => MemberStatus::Failed { why: why.clone(), counts: false },
            MemberStatus::Waiting | MemberStatus::Ready { .. } | MemberStatus::Unverified | MemberStatus::Skipped(_) => return None,
        };
        let rolled = state.rolled_out(id).filter(|rolled| rolled.by == latest.id)?;
        Some((id, Member { cohort, status, relapse: None, ..member.clone() }, rolled.clone()))
    });
    unready.collect()
}

/// The further tenants that have a trouble with what a retry or a repeated undo should give them. They are listed as failed, so that the
/// command does not succeed while they are down.
fn troubled_tenants(
    state: &State,
    start: &Start,
    is_retry: bool,
    taken: &[(TenantId, Member, RolledOut)],
) -> Vec<(TenantId, Member, RolledOut)> {
    let undo = state.rollout_of(start.class.as_str()).filter(|latest| latest.is_undo && start.is_undo && latest.version == start.version);
    let found: Vec<Tenant> = match undo {
        _ if state.level() < FeatureLevel::FAILED_VERSIONS => Vec::new(),
        Some(_) => troubled_after_undo(state, &start.class).collect(),
        None => troubled_with(state, &start.class, &start.version).filter(|_| is_retry).collect(),
    };
    let members: BTreeSet<TenantId> = taken.iter().map(|(id, ..)| *id).chain(start.members.iter().map(|chosen| chosen.id)).collect();
    let failed = found.into_iter().filter(|tenant| !members.contains(&tenant.id)).filter_map(|Tenant { id, .. }| {
        let status = MemberStatus::Failed { why: state.trouble_of(id)?.why.clone(), counts: false };
        Some((id, Member { cohort: last_cohort(start), place: None, checked: 0, status, relapse: None }, state.rolled_out(id)?.clone()))
    });
    failed.collect()
}

fn last_cohort(start: &Start) -> u8 {
    u8::try_from(start.options.cohorts.len().saturating_sub(1)).unwrap_or(u8::MAX)
}
