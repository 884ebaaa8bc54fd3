//! A cluster that is destroyed for good, and the simulated operator who fails it over.
//!
//! The operator confirms the stop of no other cluster. After a false confirmation, tenants would run twice, and the service cannot prevent
//! that.

use roadstead_core::decide::explain_moves;
use roadstead_core::decide::planning::{Order, make};
use roadstead_core::model::Ask;
use roadstead_core::model::plan::{PlanControl, PlanRequest, Purpose, RunState};
use roadstead_core::state::State;

use super::World;
use crate::focus::Focus;
use crate::network::Micros;

/// The earliest loss of a cluster. Before, plans should have time to move tenants.
const EARLIEST_LOSS_US: Micros = 7_000_000;
/// The longest time until a lost cluster is marked as silent, so that its failover fits into the run.
const MAX_SILENT_AFTER_MS: u64 = 3_000;
/// Percentage of confirmations that also give up the data. The other failovers leave all tenants, and are repeated.
const ACCEPTS_LOSS_PERCENT: u64 = 60;
/// Percentage of failovers that the operator discards. A plan that does not list a tenant's data can never be applied.
const DISCARD_PERCENT: u64 = 20;

impl World {
    /// Decides whether and when the run loses a cluster. Call this before the policy is set.
    pub(super) fn schedule_loss(&mut self) {
        if self.focused.rng.percent(self.profile.lost_cluster_percent) {
            self.focused.loss_at = Some(self.focused.rng.between(EARLIEST_LOSS_US, self.profile.faults_end_us));
            self.profile.silent_after_ms = self.profile.silent_after_ms.min(MAX_SILENT_AFTER_MS);
        }
    }

    /// Destroys a cluster when its time has come, unless the run has restored a backup or rents clusters.
    pub(super) fn lose_cluster(&mut self) {
        let now = self.now;
        if self.focused.loss_at.take_if(|at| *at <= now).is_none() || self.restored || self.spill.is_some() {
            return;
        }
        let number = self.focused.rng.below(self.clusters.len() as u64) as usize;
        self.record("lost", &[number as u64], || format!("cluster {number} is destroyed"));
        self.clusters[number].is_lost = true;
        for tenant in std::mem::take(&mut self.clusters[number].namespaces).into_keys() {
            self.cluster_checks.lost_with_cluster(number, tenant);
        }
    }

    /// The operator's next request to fail the lost cluster over, if any.
    pub(super) fn fail_over(&mut self, state: &State) -> Option<Ask> {
        let number = self.clusters.iter().position(|cluster| cluster.is_lost)?;
        let lost = state.cluster(self.clusters[number].name.as_str())?;
        // Until the cluster is silent, the service gives it further tenants.
        state.tenants_of_cluster(lost.id).for_each(|tenant| self.cluster_checks.lost_with_cluster(number, tenant.id));
        let rng = &mut self.focused.rng;
        let Some((stored, run)) = state.plans().find(|(stored, run)| stored.plan.purpose.is_failover() && run.ended.is_none()) else {
            if state.tenants_of_cluster(lost.id).all(|tenant| tenant.spec.is_spare()) && self.profile.focus == Some(Focus::Backups) {
                return Some(Ask::DeleteCluster { name: lost.spec.name.clone(), forget: true });
            }
            let plan = make(state, &Order::new(Purpose::Failover { cluster: lost.spec.name.clone() }), rng.next_u64()).ok()?;
            return Some(Ask::Plan(PlanRequest::Store { plan: Box::new(plan), apply: false }));
        };
        let control = match run.state {
            RunState::Proposed if rng.percent(DISCARD_PERCENT) => PlanControl::Abort,
            RunState::Proposed if self.profile.focus == Some(Focus::Backups) => {
                PlanControl::Restore { accepts_loss: rng.percent(ACCEPTS_LOSS_PERCENT) }
            }
            RunState::Proposed => PlanControl::FailOver { accepts_loss: rng.percent(ACCEPTS_LOSS_PERCENT) },
            RunState::Queued | RunState::Running | RunState::Paused | RunState::Done | RunState::Aborted => return None,
        };
        Some(Ask::Plan(PlanRequest::Control { name: stored.plan.name.clone(), control }))
    }

    /// A lost cluster that the service still knows.
    pub(super) fn unsettled_loss(&self, state: &State) -> Option<String> {
        let lost = self.clusters.iter().find(|cluster| cluster.is_lost && state.cluster(cluster.name.as_str()).is_some())?;
        let failover = state.plans().find(|(stored, run)| stored.plan.purpose.is_failover() && run.state.is_active());
        let waits = failover.map(|(stored, _)| explain_moves(state, &stored.plan.name, state.time())).unwrap_or_default();
        Some(format!("the lost cluster {} is not failed over: {waits:?}", lost.name))
    }
}
