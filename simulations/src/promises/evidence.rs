//! A roll-out goes on by evidence only: a cohort releases the next only if the version has run in it, and a version that has failed reaches
//! no further tenant unless an operator insists.
//!
//! The evidence comes from the pods in the model clusters, not from reports.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::rollout::{MemberStatus, Rollout, RolloutCommand, RolloutControl, RolloutState};
use roadstead_core::model::{Command, Revision, TenantId};
use roadstead_core::state::State;

use crate::network::Micros;
use crate::transition::Step;

/// What the check keeps between commands. Only one class has roll-outs.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// When the pods of each tenant first were, or will be, ready with each version.
    ready_at: BTreeMap<(String, TenantId), Micros>,
    /// The tenants with which each cohort of each roll-out began.
    cohorts: BTreeMap<(Revision, u8), Vec<TenantId>>,
    /// Versions whose roll-out has stopped or was undone, and that no operator has resumed or retried since.
    pub(super) failed: BTreeSet<String>,
}

impl Evidence {
    pub(super) fn pods_started(&mut self, tenant: &TenantIntent, ready_at: Micros) {
        let first = self.ready_at.entry((tenant.version.clone(), tenant.id)).or_insert(ready_at);
        *first = ready_at.min(*first);
    }

    pub(super) fn check(&mut self, step: &Step<'_>, now: Micros) -> Result<(), String> {
        let Command::Rollout(command) = &step.envelope.command else { return Ok(()) };
        let Some(is) = step.after.rollouts().next() else { return Ok(()) };
        let Some(was) = step.before.rollouts().next().filter(|was| was.id == is.id) else {
            self.begin(&step.after, is, matches!(command, RolloutCommand::Retry(_)));
            return Ok(());
        };
        if let RolloutCommand::Control { control: RolloutControl::Resume, .. } = command {
            self.failed.retain(|version| is.is_undo || is.state != RolloutState::Running || *version != is.version);
            return Ok(());
        }
        if is.state == RolloutState::Stopped {
            self.failed.insert(is.version.clone());
        }
        if is.is_undo || !matches!(command, RolloutCommand::Step { .. }) {
            return Ok(());
        }
        let mut changed = step.changed_tenants().filter(|(was, is)| was.as_ref().is_some_and(|was| was.spec.version != is.spec.version));
        if let Some((_, tenant)) = changed.find(|(_, tenant)| self.failed.contains(&tenant.spec.version)) {
            return Err(format!("tenant {} got version {}, which has failed", tenant.spec.name, tenant.spec.version));
        }
        if is.cohort > was.cohort && has_tenants_to_protect(&step.before, was) && !self.has_run(was, now) {
            return Err(format!("cohort {} began although no tenant of cohort {} was ready with {}", is.cohort, was.cohort, is.version));
        }
        Ok(())
    }

    fn begin(&mut self, state: &State, rollout: &Rollout, is_retry: bool) {
        if rollout.is_undo {
            self.failed.insert(rollout.version.clone());
        } else if is_retry {
            self.failed.remove(&rollout.version);
        }
        for (id, member) in state.members_of(&rollout.class) {
            self.cohorts.entry((rollout.id, member.cohort)).or_default().push(id);
        }
    }

    /// Whether a tenant of the present cohort has been ready with the version. For a cohort without tenants, any tenant counts.
    fn has_run(&self, rollout: &Rollout, now: Micros) -> bool {
        let cohort = self.cohorts.get(&(rollout.id, rollout.cohort));
        let mut ready = self.ready_at.iter().filter(|((version, _), at)| *version == rollout.version && **at <= now);
        ready.any(|((_, id), _)| cohort.is_none_or(|cohort| cohort.contains(id)))
    }
}

/// Whether a later cohort has a tenant to change. In clusters without agents, a roll-out only changes records.
fn has_tenants_to_protect(state: &State, rollout: &Rollout) -> bool {
    let later = state.members_of(&rollout.class).filter(|(_, it)| it.cohort > rollout.cohort && it.status == MemberStatus::Waiting);
    let mut clusters = later.filter_map(|(id, _)| state.cluster_by_id(state.tenant_by_id(id)?.phase.binding()?.cluster));
    clusters.any(|cluster| cluster.has_agent)
}
