//! The cordon that a plan sets on its cluster, and the warning for tenants that arrive during an upgrade in place.
//!
//! At most one active plan owns the cordon of a cluster ([`Run::has_cordoned`]). Only that plan may lift the cordon.

use super::applier::Applier;
use crate::model::plan::{Plan, Run};
use crate::model::{Cluster, ClusterId, EventKind, FeatureLevel, Name, Phase, Tenant, place_in};
use crate::sabotage::{self, Fault};
use crate::state::State;

impl Applier<'_> {
    /// Cordons the cluster of a plan. The plan owns the cordon if the cluster took tenants before.
    pub(super) fn set_cordon(&mut self, plan: &Plan, run: &mut Run) {
        if let Some(cluster) = cordoned_by(plan) {
            run.has_cordoned |= self.change_cordon(cluster, true);
            self.turn_back_automatic_moves_to(cluster);
        }
    }

    /// Ends the cordon that a plan has set, or passes it to another plan that needs it. A drain that an operator has begun meanwhile goes
    /// on, and so does the cordon of a failover.
    pub(super) fn lift_cordon(&mut self, plan: &Plan, run: &Run) {
        let Some(cluster) = cordoned_by(plan).filter(|id| run.has_cordoned && !has_failed_over_during(self.state, *id, run)) else {
            return;
        };
        let heir = self.state.plans().find(|(other, run)| {
            let is_other = other.plan.name != plan.name && !other.plan.purpose.is_failover();
            is_other && run.state.is_active() && cordoned_by(&other.plan) == Some(cluster)
        });
        let heir = heir.filter(|_| self.state.level() >= FeatureLevel::COMPLETE_DRAINS).map(|(other, _)| other.plan.name.clone());
        match heir {
            Some(heir) => self.set_owner_of_cordon(&heir, true),
            None => _ = self.change_cordon(cluster, false),
        }
    }

    /// Keeps the cluster of a plan that is done cordoned, whatever becomes of other plans.
    pub(super) fn leave_cordoned(&mut self, plan: &Plan) {
        if let Some(cluster) = cordoned_by(plan).filter(|_| self.state.level() >= FeatureLevel::COMPLETE_DRAINS) {
            self.take_cordon_from_plans(cluster);
        }
    }

    /// Records that a cluster's cordon was set or lifted on request, so that no earlier plan lifts the cordon when it ends.
    pub(super) fn take_cordon_from_plans(&mut self, cluster: ClusterId) {
        if self.state.level() < FeatureLevel::OPERATOR_CORDONS || sabotage::has(Fault::LiftAnyCordon) {
            return;
        }
        let is_about_cluster = |plan: &Plan| plan.subject().is_some_and(|subject| subject.id == cluster);
        let owners = self.state.plans().filter(|(stored, run)| run.has_cordoned && run.state.is_active() && is_about_cluster(&stored.plan));
        for name in owners.map(|(stored, _)| stored.plan.name.clone()).collect::<Vec<_>>() {
            self.set_owner_of_cordon(&name, false);
        }
    }

    fn set_owner_of_cordon(&mut self, plan: &Name, has_cordoned: bool) {
        if let Some((stored, mut run)) = self.find_plan(plan) {
            run.has_cordoned = has_cordoned;
            self.keep_run(&stored.plan, run);
        }
    }

    /// Returns whether the cluster has changed.
    fn change_cordon(&mut self, id: ClusterId, cordoned: bool) -> bool {
        let Some(cluster) = self.state.cluster_by_id(id).filter(|cluster| cluster.spec.cordoned != cordoned) else { return false };
        let mut after = Cluster::clone(cluster);
        (after.spec.cordoned, after.changed) = (cordoned, self.revision());
        self.keep_cluster(after);
        true
    }

    /// The warning for a tenant that enters a cluster whose upgrade in place has started, for example by an undeletion.
    pub(super) fn late_announcement(&self, before: Option<&Tenant>, after: &Tenant) -> Option<EventKind> {
        let is_in = |tenant: &Tenant, cluster| {
            matches!(tenant.phase, Phase::Bound { .. } | Phase::Moving(_)) && place_in(tenant, cluster).is_some()
        };
        if self.state.level() < FeatureLevel::COMPLETE_DRAINS {
            return None;
        }
        self.state.plans().filter(|(_, run)| run.holds_clusters()).find_map(|(stored, _)| {
            let (version, cluster) = (stored.plan.purpose.version_in_place()?, stored.plan.subject()?.id);
            let arrives = is_in(after, cluster) && !before.is_some_and(|before| is_in(before, cluster));
            arrives.then(|| EventKind::UpgradeAnnounced { cluster, version: version.to_owned() })
        })
    }
}

/// The cluster that a plan cordons, if any.
fn cordoned_by(plan: &Plan) -> Option<ClusterId> {
    plan.subject().filter(|_| plan.purpose.cordons()).map(|subject| subject.id)
}

/// Whether a failover of a cluster has started since `run` did.
fn has_failed_over_during(state: &State, cluster: ClusterId, run: &Run) -> bool {
    let is_failover = |plan: &Plan| plan.purpose.is_failover() && cordoned_by(plan) == Some(cluster);
    run.started.is_some() && state.plans().any(|(other, progress)| is_failover(&other.plan) && progress.started >= run.started)
}
