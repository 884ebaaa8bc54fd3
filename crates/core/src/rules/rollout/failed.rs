//! Versions that have failed: their roll-out has stopped and was not resumed, was undone, was aborted and has too many tenants with troubles,
//! or was replaced while none of its changed tenants was ready.
//!
//! The latest roll-out of a class shows by its state whether its version has failed. A record is stored when that state would be lost: when
//! the roll-out is aborted or replaced. Records require [`FeatureLevel::FAILED_VERSIONS`].

use std::collections::{BTreeMap, BTreeSet};

use super::health::runs_well;
use super::{Progress, has_trouble};
use crate::model::rollout::{FailedVersion, MemberStatus, Rollout, RolloutState};
use crate::model::{Desired, EventKind, FeatureLevel, Millis, Name, Phase, SpecChange, Tenant, TenantSpec, TroubleKind};
use crate::state::State;

impl FailedVersion {
    /// The record for the version of a class's latest roll-out, whether or not the version has failed.
    pub(crate) fn of(state: &State, rollout: &Rollout) -> Self {
        if rollout.is_undo {
            return state.failed_version(&rollout.class, &rollout.version).cloned().unwrap_or(Self::V1 { unready: BTreeSet::new() });
        }
        let unready = state.members_of(&rollout.class).filter(|(id, member)| match member.status {
            MemberStatus::Changing { .. } | MemberStatus::Unverified | MemberStatus::Failed { .. } => true,
            MemberStatus::Ready { .. } => has_trouble(state, *id) || member.open_relapse(&rollout.options, state.time()).is_some(),
            MemberStatus::Waiting | MemberStatus::Skipped(_) => false,
        });
        // A changed tenant that is deleted before it is ready leaves the roll-out, and may be undeleted.
        let has_left = |id| state.member_of(&rollout.class, id).is_none_or(|member| matches!(member.status, MemberStatus::Skipped(_)));
        let left = state.all_rolled_out().filter(|(id, rolled)| rolled.by == rollout.id && has_left(*id)).map(|(id, _)| id);
        // An earlier roll-out of the same version may have broken tenants, too.
        let earlier = troubled_with(state, &rollout.class, &rollout.version).map(|tenant| tenant.id);
        Self::V1 { unready: unready.map(|(id, _)| id).chain(left).chain(earlier).collect() }
    }
}

/// Whether a version has failed. No roll-out gives such a version to a tenant, unless an operator resumes or retries it.
#[must_use]
pub fn has_failed(state: &State, class: &Name, version: &str) -> bool {
    let shows_failure = |latest: &Rollout| {
        let mut progress = Progress::of(state, latest);
        progress.failing += failing_after_abort(state, latest);
        latest.is_undo || latest.state == RolloutState::Stopped || progress.has_too_many_failures()
    };
    state.failed_version(class, version).is_some()
        || state.rollout_of(class.as_str()).is_some_and(|latest| latest.version == version && shows_failure(latest))
}

/// Whether an update to `spec` starts a hibernated tenant with a failed version.
#[must_use]
pub fn wakes_failed_version(state: &State, spec: &TenantSpec) -> bool {
    let is_stopped = state.tenant(spec.name.as_str()).is_some_and(|tenant| tenant.spec.desired != Desired::Running);
    is_stopped && spec.desired == Desired::Running && has_failed(state, &spec.class, &spec.version)
}

/// The number of members of an aborted roll-out that have got a trouble with its version. The leader no longer judges these members.
fn failing_after_abort(state: &State, rollout: &Rollout) -> u32 {
    if rollout.state != RolloutState::Aborted || state.level() < FeatureLevel::FAILED_VERSIONS {
        return 0;
    }
    let troubled = state.members_of(&rollout.class).filter(|(id, member)| match member.status {
        MemberStatus::Changing { was_troubled, .. } => !was_troubled && has_trouble(state, *id),
        MemberStatus::Ready { .. } => member.open_relapse(&rollout.options, state.time()).is_some_and(|relapse| !relapse.is_accepted),
        MemberStatus::Waiting | MemberStatus::Unverified | MemberStatus::Failed { .. } | MemberStatus::Skipped(_) => false,
    });
    let failing = troubled.filter_map(|(id, _)| state.tenant_by_id(id)).filter(|tenant| rollout.has_changed(state, tenant));
    u32::try_from(failing.count()).unwrap_or(u32::MAX)
}

/// The tenants that a roll-out or an undo has changed to a version, and that have a trouble.
pub fn troubled_with(state: &State, class: &Name, version: &str) -> impl Iterator<Item = Tenant> {
    let troubled = state.all_rolled_out().filter(|(id, _)| has_trouble(state, *id));
    troubled.filter_map(|(id, _)| state.tenant_by_id(id)).filter(move |tenant| has_version(tenant, class, version))
}

/// Like [`troubled_with`], wherever the tenants have the version from. Those that have never run count only when their trouble lasts. This
/// reads every tenant.
#[must_use]
pub fn all_troubled_with(state: &State, class: &Name, version: &str) -> Vec<Tenant> {
    const TIME_TO_START: Millis = Millis::from_secs(20);
    let is_starting = |tenant: &Tenant| {
        let is_new = state.rolled_out(tenant.id).is_none() && matches!(tenant.phase, Phase::Bound { running: false, .. });
        is_new
            && state.trouble_of(tenant.id).is_some_and(|it| it.kind == TroubleKind::Waits && state.time().since(it.since) < TIME_TO_START)
    };
    state.tenants_without_spares().filter(|it| has_version(it, class, version) && has_trouble(state, it.id) && !is_starting(it)).collect()
}

/// If the latest roll-out of a class is an undo: the tenants that have returned from its version, and have a trouble.
pub fn troubled_after_undo(state: &State, class: &Name) -> impl Iterator<Item = Tenant> {
    let undo = state.rollout_of(class.as_str()).filter(|latest| latest.is_undo);
    let troubled = state.all_rolled_out().filter(|(id, _)| has_trouble(state, *id)).filter_map(|(id, _)| state.tenant_by_id(id));
    let has_returned = move |tenant: &Tenant, undo: &Rollout| {
        let by_earlier_undo = state.rolled_out(tenant.id).is_some_and(|it| it.is_undo && it.replaced.last() == Some(&undo.version));
        undo.has_changed(state, tenant) || (by_earlier_undo && tenant.spec.class == undo.class)
    };
    troubled.filter(move |tenant| undo.is_some_and(|undo| has_returned(tenant, undo)) && !tenant.phase.is_deleted())
}

fn has_version(tenant: &Tenant, class: &Name, version: &str) -> bool {
    tenant.spec.class == *class && tenant.spec.version == version && !tenant.phase.is_deleted()
}

/// A tenant that a roll-out has changed to a version and that has a trouble or was stopped with one, if no tenant runs well with the
/// version. This holds whatever has become of the tenant's roll-out.
#[must_use]
pub fn troubled_canary(state: &State, class: &Name, version: &str) -> Option<Tenant> {
    let changed = state.all_rolled_out().filter_map(|(id, _)| state.tenant_by_id(id));
    let stopped =
        changed.filter(|tenant| (&tenant.spec.class, &*tenant.spec.version) == (class, version) && was_stopped_in_trouble(state, tenant));
    let canary = troubled_with(state, class, version)
        .chain(stopped)
        .find(|tenant| state.rolled_out(tenant.id).is_some_and(|rolled| !rolled.is_undo))?;
    (!state.tenants_without_spares().any(|tenant| has_version(&tenant, class, version) && runs_well(state, &tenant))).then_some(canary)
}

/// Whether a tenant had a trouble with its present version when it was hibernated or deleted. A stop ends the trouble, but refutes nothing.
fn was_stopped_in_trouble(state: &State, tenant: &Tenant) -> bool {
    if tenant.spec.desired == Desired::Running && !tenant.phase.is_deleted() {
        return false;
    }
    let (mut is_troubled, mut was_troubled) = (false, false);
    for event in state.events_of(tenant.id).0 {
        match &event.kind {
            EventKind::TroubleBegan { kind, .. } => is_troubled = *kind != TroubleKind::Warning,
            EventKind::TroubleEnded(_) => is_troubled = false,
            EventKind::Running => was_troubled = false,
            EventKind::SpecChanged(changes) if changes.iter().any(|change| matches!(change, SpecChange::Class { .. })) => {
                (is_troubled, was_troubled) = (false, false);
            }
            EventKind::SpecChanged(changes) if changes.iter().any(|change| matches!(change, SpecChange::Desired(_))) => {
                was_troubled |= is_troubled;
            }
            EventKind::Released { .. } => was_troubled |= is_troubled,
            _ => {}
        }
    }
    was_troubled
}

/// The versions of a class that have failed.
pub(crate) fn failed_versions(state: &State, class: &Name) -> BTreeMap<String, FailedVersion> {
    let stored = state.failed_versions_of(class).map(|(version, failed)| (version.to_owned(), failed.clone()));
    let latest = state.rollout_of(class.as_str()).filter(|latest| has_failed(state, class, &latest.version));
    stored.chain(latest.map(|latest| (latest.version.clone(), FailedVersion::of(state, latest)))).collect()
}

/// Whether a tenant has a failed version with which it was not ready. Only stored records count.
pub(crate) fn is_broken(state: &State, tenant: &Tenant) -> bool {
    state.failed_version(&tenant.spec.class, &tenant.spec.version).is_some_and(|failed| failed.is_unready(tenant.id))
}

/// The tenants that have a failed version and that an undo does not return, sorted by name. Deleted tenants count while they can be
/// undeleted. Empty for other roll-outs.
///
/// This reads every tenant, unless no tenant has a failed version.
#[must_use]
pub fn left_by_undo(state: &State, undo: &Rollout) -> Vec<Tenant> {
    let failed: BTreeSet<&str> = state.failed_versions_of(&undo.class).map(|(version, _)| version).chain([&*undo.version]).collect();
    if !undo.is_undo || failed.iter().all(|version| state.class_use(undo.class.as_str(), version) == 0) {
        return Vec::new();
    }
    let has_failed_version = |tenant: &Tenant| tenant.spec.class == undo.class && failed.contains(tenant.spec.version.as_str());
    // Before the undo has begun, the stored members are those of the roll-out that it ends.
    let has_begun = state.rollout_of(undo.class.as_str()).is_some_and(|latest| latest.is_undo);
    let member = |tenant: &Tenant| state.member_of(&undo.class, tenant.id).filter(|_| has_begun);
    let is_accounted_for = |tenant: &Tenant| match member(tenant).map(|member| &member.status) {
        Some(MemberStatus::Waiting) => !undo.state.has_ended(),
        // The roll-out lists these members with their causes.
        Some(MemberStatus::Skipped(_) | MemberStatus::Failed { .. }) => true,
        Some(MemberStatus::Changing { .. } | MemberStatus::Ready { .. } | MemberStatus::Unverified) | None => false,
    };
    state
        .tenants_without_spares()
        .filter(|tenant| has_failed_version(tenant) && !tenant.phase.is_purged() && !is_accounted_for(tenant))
        .collect()
}
