//! Commands about the service itself: expiry, feature levels, incarnations, fences.

use super::applier::{Applier, CommandResult};
use crate::model::{Cluster, ClusterId, Done, Drain, FeatureLevel, Incarnation, Name, Phase, Rejection, TenantId};
use crate::rules::named_cluster;

impl Applier<'_> {
    /// Purges deleted tenants whose retention has passed, drops waiting tenants whose deadline has passed, and removes expired approvals.
    pub(super) fn expire(&mut self, limit: u32) -> CommandResult {
        let now = self.time();
        let due = self.state.tenants.expiries().iter().take_while(|(time, _)| *time <= now).take(limit as usize);
        let due: Vec<TenantId> = due.map(|(_, id)| *id).collect();
        for id in due {
            match self.state.tenant_by_id(id) {
                Some(tenant) if let Phase::Retained { binding, .. } = tenant.phase => self.purge_tenant(tenant, binding),
                Some(_) | None => self.drop_tenant(id),
            }
        }
        self.remove_expired_approvals(limit as usize);
        Ok(self.done())
    }

    pub(super) fn raise_level(&mut self, level: FeatureLevel) -> CommandResult {
        self.state.level = self.state.level.max(level);
        self.state.begin_usage();
        Ok(self.done())
    }

    /// Begins a new incarnation after a restore. The restored state lacks changes made since the backup, so every cluster is fenced until
    /// its agent has reported its tenants.
    pub(super) fn incarnate(&mut self, incarnation: Incarnation) -> CommandResult {
        if incarnation <= self.state.incarnation() {
            let what = format!("incarnation {} follows {}", incarnation.0, self.state.incarnation().0);
            return Err(Rejection::Broken { what });
        }
        self.state.revision.incarnation = incarnation;
        self.abort_unwritten_restores();
        self.hold_after_restore();
        self.abandon_spares();
        // A token may be used only once, and any of these tokens may have been used since the backup.
        self.state.records.join_tokens = Default::default();
        // Any of these tokens may have been revoked since the backup.
        self.state.records.tokens = Default::default();
        // Operators gave these approvals before the restore. The tenants may be in another state now.
        self.state.records.removal_approvals = Default::default();
        // These sightings come from reports after an earlier restore, so they are outdated.
        self.state.records.sightings = Default::default();
        self.state.records.data_claims = Default::default();
        self.state.records.claimed_volumes = Default::default();
        self.state.records.awaited_orders = Default::default();
        self.await_rented_clusters();
        self.pause_restored_rollouts();
        self.halt_plans_after_restore();
        self.dissolve_groups();
        self.halt_moves_after_restore();
        // Also fence clusters without tenants: they may have received tenants since the backup.
        for cluster in self.state.clusters().cloned().collect::<Vec<_>>() {
            self.state.touch_generation(cluster.id);
            self.keep_cluster(Cluster { fenced: true, ..Cluster::clone(&cluster) });
        }
        Ok(self.done())
    }

    /// Stops the drains and cancels the queued moves, because operators may have ended them since the backup. Only operators order either.
    /// Groups must be dissolved first, so that a cancelled move rolls no other migration back.
    fn halt_moves_after_restore(&mut self) {
        if self.state.level() < FeatureLevel::RESTORED_DRAINS {
            return;
        }
        for (id, since) in self.state.drains().map(|(id, drain)| (id, drain.since)).collect::<Vec<_>>() {
            self.state.records.drains.insert(id, Drain { since, is_stopped: true });
        }
        for id in self.state.queued_moves().map(|(id, _)| id).collect::<Vec<_>>() {
            self.cancel_queued_move(id);
        }
    }

    pub(super) fn waive_fence(&mut self, name: Option<&Name>) -> CommandResult {
        let fenced: Vec<ClusterId> = match name {
            Some(name) => {
                let cluster = named_cluster(self.state, name)?;
                if !cluster.fenced {
                    return Ok(Done::Changed { revision: cluster.changed });
                }
                vec![cluster.id]
            }
            None => self.state.fenced_clusters().map(|cluster| cluster.id).collect(),
        };
        for id in fenced {
            let Some(cluster) = self.state.cluster_by_id(id) else { continue };
            // A rented cluster may have got tenants since the backup. While it is silent, it is not released.
            let is_unknown =
                self.state.order(cluster.spec.name.as_str()).is_some() && self.state.level() >= FeatureLevel::RESTORED_DELETIONS;
            let after = Cluster { fenced: false, silent: cluster.silent || (is_unknown && cluster.has_agent), ..Cluster::clone(cluster) };
            self.keep_cluster(after);
            self.drop_copies_in(id);
            self.record_waiver();
        }
        if name.is_none() && self.state.awaits_rented_clusters() {
            self.end_wait_for_orders();
            self.record_waiver();
        }
        self.follow_reports();
        self.resume_removals();
        Ok(self.done())
    }

    /// While any cluster is fenced, intents remove no tenant (see [`crate::rules::intent::of_tenant`]). When the last fence ends, this function
    /// gives every cluster's intent a new generation, so that agents receive the removals.
    pub(super) fn resume_removals(&mut self) {
        if self.state.fenced_count() > 0 || self.state.level() < FeatureLevel::OBSERVED_FACTS {
            return;
        }
        let all: Vec<ClusterId> = self.state.clusters().map(|cluster| cluster.id).collect();
        for id in all {
            self.state.touch_generation(id);
        }
    }
}
