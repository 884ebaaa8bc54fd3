//! Sorts the tenants of a class by what they can show about a new version.

use super::health::runs_untroubled;
use super::{failed_versions, has_trouble, reports_readiness, silent_cluster};
use crate::model::rollout::MemberStatus;
use crate::model::{FeatureLevel, Name, Phase, Tenant, TenantId};
use crate::state::State;
use crate::state::digest::{self, Tag};

/// The condition of a tenant that lacks the version. Cohorts take tenants in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    /// Its present version has broken it. It belongs to the first cohort, whatever that cohort selects.
    Broken,
    /// It should run, and has no trouble.
    Healthy,
    /// Like `Healthy`, but it would have to be woken.
    Asleep,
    /// Like `Healthy`, but it moves, or its cluster is silent.
    Delayed,
    /// It has a trouble that no roll-out has caused.
    Troubled,
    /// No agent starts it: it is hibernated, pending, or in a cluster without an agent.
    NotStarted,
}

impl Condition {
    pub(super) fn can_be_canary(self) -> bool {
        matches!(self, Self::Healthy | Self::Asleep | Self::Delayed)
    }
}

/// The tenants of a class, seen from one version.
pub(super) struct Candidates {
    /// The tenants that lack the version, in the order in which shares take them. A hash of the uid spreads a share over clusters and
    /// owners, and gives the same order in every roll-out.
    pub(super) lacking: Vec<(Condition, TenantId)>,
    /// The number of tenants that have the version.
    pub(super) having: usize,
    /// The tenants that run well with the version, or that have just got it. The next roll-out waits for the latter, so it needs no further
    /// canary.
    pub(super) canaries: Vec<TenantId>,
}

impl Candidates {
    pub(super) fn of(state: &State, class: &Name, version: &str, shard_by_shard: bool) -> Self {
        let (failed, latest) = (failed_versions(state, class), state.rollout_of(class.as_str()));
        let latest_status = |tenant: &Tenant| {
            latest.filter(|latest| latest.has_changed(state, tenant))?;
            state.member_of(class, tenant.id).map(|member| &member.status)
        };
        let condition = |tenant: &Tenant| {
            let (failure, is_troubled) = (failed.get(&tenant.spec.version), has_trouble(state, tenant.id));
            let is_suspect = failure.is_some() || matches!(latest_status(tenant), Some(MemberStatus::Failed { .. }));
            if !reports_readiness(state, tenant) {
                Condition::NotStarted
            } else if failure.is_some_and(|failure| failure.is_unready(tenant.id) && !state.is_asleep(tenant.id))
                || (is_suspect && is_troubled)
            {
                Condition::Broken
            } else if is_troubled {
                Condition::Troubled
            } else if matches!(tenant.phase, Phase::Moving(_)) || silent_cluster(state, tenant).is_some() {
                Condition::Delayed
            } else if state.is_asleep(tenant.id) {
                Condition::Asleep
            } else {
                Condition::Healthy
            }
        };
        let is_continued =
            state.level() >= FeatureLevel::FAILED_VERSIONS && latest.is_some_and(|latest| latest.version == version && !latest.is_undo);
        let (mut lacking, mut having, mut canaries) = (Vec::new(), 0, Vec::new());
        for tenant in state.tenants_without_spares().filter(|tenant| tenant.spec.class == *class && !tenant.phase.is_deleted()) {
            if tenant.spec.version == version {
                having += 1;
                let is_unready = matches!(latest_status(&tenant), Some(MemberStatus::Changing { .. } | MemberStatus::Failed { .. }))
                    || state.is_asleep(tenant.id) && state.has_untried_version(tenant.id);
                let is_awaited = is_continued
                    && matches!(latest_status(&tenant), Some(MemberStatus::Changing { was_troubled: false, .. }))
                    && reports_readiness(state, &tenant);
                canaries.extend((is_awaited || (!is_unready && runs_untroubled(state, &tenant))).then_some(tenant.id));
                continue;
            }
            let shard = tenant.phase.binding().filter(|_| shard_by_shard).map(|binding| (binding.cluster, binding.shard));
            lacking.push((condition(&tenant), shard, digest::of_words(Tag::Tenant, &[tenant.id.0]), tenant.id));
        }
        lacking.sort_unstable();
        Self { lacking: lacking.into_iter().map(|(condition, .., id)| (condition, id)).collect(), having, canaries }
    }
}
