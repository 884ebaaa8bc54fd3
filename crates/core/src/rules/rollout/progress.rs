//! Counts the members of a roll-out by their status.

use super::silent_cluster;
use super::sleepers::awaits_release;
use crate::model::rollout::{Member, MemberStatus, Rollout};
use crate::model::{FeatureLevel, Millis, Tenant, TenantId, Timestamp};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// Numbers of members, by [`MemberStatus`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Not changed yet.
    pub waiting: u32,
    /// Changed, and not ready yet.
    pub changing: u32,
    /// Ready with the new version.
    pub ready: u32,
    /// Changed, but not started.
    pub unverified: u32,
    /// Blocked, or not ready in time.
    pub failed: u32,
    /// Left alone.
    pub skipped: u32,
}

impl Counts {
    /// The number of all members.
    #[must_use]
    pub fn total(&self) -> u32 {
        self.waiting + self.changing + self.ready + self.unverified + self.failed + self.skipped
    }

    fn add(&mut self, status: &MemberStatus) {
        *match status {
            MemberStatus::Waiting => &mut self.waiting,
            MemberStatus::Changing { .. } => &mut self.changing,
            MemberStatus::Ready { .. } => &mut self.ready,
            MemberStatus::Unverified => &mut self.unverified,
            MemberStatus::Failed { .. } => &mut self.failed,
            MemberStatus::Skipped(_) => &mut self.skipped,
        } += 1;
    }
}

/// How far a roll-out is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The members of each cohort.
    pub cohorts: Vec<Counts>,
    /// All members.
    pub all: Counts,
    /// The members of the cohorts that have begun.
    pub begun: Counts,
    /// The number of failed members that count against the limit.
    pub failing: u32,
    /// The limit for `failing`.
    pub max_failing: u32,
    /// The number of members that were ready, have a trouble now, and would count against the limit if they failed.
    pub relapsed: u32,
    /// Whether members wait for their change, although a member of an earlier cohort has failed and no member is ready any more.
    pub has_lost_canaries: bool,
    /// When the soak time of the member that became ready last is over.
    pub soaked_at: Timestamp,
    /// When the soak time ends for canaries that had the version before the roll-out began. Only the leader waits for it.
    pub canaries_soaked_at: Timestamp,
    /// A ready member whose soak time cannot end, because its cluster is silent.
    pub silent: Option<TenantId>,
}

impl Progress {
    /// Counts the members of a roll-out. This reads every member.
    #[must_use]
    pub fn of(state: &State, rollout: &Rollout) -> Self {
        let mut progress = Self { cohorts: vec![Counts::default(); rollout.options.cohorts.len()], ..Self::default() };
        let mut held = 0;
        for (id, member) in state.members_of(&rollout.class) {
            progress.all.add(&member.status);
            if let Some(cohort) = progress.cohorts.get_mut(usize::from(member.cohort)) {
                cohort.add(&member.status);
            }
            if member.cohort <= rollout.cohort {
                progress.begun.add(&member.status);
                held += u32::from(member.status == MemberStatus::Waiting && awaits_release(state, rollout, id));
            }
            if let MemberStatus::Ready { since } = member.status {
                progress.soaked_at = progress.soaked_at.max(since.after(rollout.options.soak));
            }
            let has_failed = matches!(member.status, MemberStatus::Failed { counts: true, .. });
            progress.failing += u32::from(has_failed);
            progress.has_lost_canaries |= has_failed && member.cohort < rollout.cohort;
            progress.relapsed +=
                u32::from(member.relapse.is_some() && matches!(member.status, MemberStatus::Changing { was_troubled: false, .. }));
        }
        progress.has_lost_canaries &=
            progress.all.ready == 0 && progress.begun.waiting > 0 && state.level() >= FeatureLevel::FAILED_VERSIONS;
        if state.clusters().any(|cluster| cluster.silent) {
            let mut tenants = soaking_members(state, rollout).map(|(tenant, _)| tenant);
            progress.silent = tenants.find(|tenant| silent_cluster(state, tenant).is_some()).map(|tenant| tenant.id);
        }
        // The version has had its soak time. Sleepers keep waking with it, and would extend that time for ever.
        if state.records.released_sleepers.get(&rollout.class).is_some() {
            progress.soaked_at = Timestamp::default();
        }
        if progress.begun.total() == 0 {
            progress.canaries_soaked_at = rollout.started_at.after(rollout.options.soak);
        }
        // Sleepers that are not tried would raise the limit above the number of canaries.
        progress.max_failing = rollout.options.max_failing.among(progress.begun.total() - progress.begun.skipped - held);
        progress
    }

    /// Whether more members have failed than the roll-out allows.
    #[must_use]
    pub fn has_too_many_failures(&self) -> bool {
        self.failing > self.max_failing && !sabotage::has(Fault::IgnoreFailedTenants)
    }

    /// Whether the evidence for the version no longer holds, so that no further member may be changed, even in a cohort that has begun.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.has_lost_canaries || self.relapsed > 0 && (self.all.ready == 0 || self.failing + self.relapsed > self.max_failing)
    }

    /// Whether the roll-out must stop: too many members have failed, or none is left that could restore the evidence.
    pub(crate) fn must_stop(&self) -> bool {
        self.has_too_many_failures() || self.has_lost_canaries && self.all.changing == 0
    }

    /// Whether every changed member is accounted for, so that the next cohort may begin.
    pub(crate) fn is_settled(&self, now: Timestamp) -> bool {
        self.all.changing == 0 && !self.has_too_many_failures() && self.soaked_at <= now && self.silent.is_none()
    }
}

/// The ready members whose soak time the roll-out still needs. Members of earlier cohorts have had theirs.
pub(crate) fn soaking_members<'a>(state: &'a State, rollout: &'a Rollout) -> impl Iterator<Item = (Tenant, &'a Member)> {
    let soaks = rollout.options.soak > Millis(0) && !rollout.state.has_ended() && state.level() >= FeatureLevel::FAILED_VERSIONS;
    let members = soaks.then(|| state.members_of(&rollout.class)).into_iter().flatten();
    let ready = members.filter(|(_, member)| member.cohort >= rollout.cohort && matches!(member.status, MemberStatus::Ready { .. }));
    ready.filter_map(|(id, member)| Some((state.tenant_by_id(id).filter(|tenant| !tenant.phase.is_deleted())?, member)))
}
