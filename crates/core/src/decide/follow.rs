//! Updates the working copy after a log entry was applied.

use std::collections::BTreeSet;

use super::refused::Changed;
use super::{WorkingCopy, holds};
use crate::apply::{Applied, Change};
use crate::model::{Batch, ClusterId, Quota, Tenant, TenantId, places};
use crate::rules::capacity::overrun_clusters;
use crate::state::State;

impl WorkingCopy {
    /// Updates the working copy after an entry was applied. `mine` means that this working copy decided the entry's commands, and has
    /// reservations for them.
    pub fn applied(&mut self, state: &State, batch: &Batch, applied: &Applied, mine: bool) {
        let mut counted = BTreeSet::new();
        if mine {
            let created = holds::created_by(applied);
            self.release_reservations(state, batch, applied, &created);
            counted.extend(created.into_iter().flatten());
        }
        for change in &applied.changes {
            self.follow(state, change, &counted);
        }
        let were_overrun = std::mem::replace(&mut self.overrun, overrun_clusters(state, state.time()));
        if !were_overrun.is_subset(&self.overrun) {
            self.waiting.retry_all();
        }
    }

    /// Updates the working copy after one change. `counted` has the new tenants that the working copy already counts.
    pub(super) fn follow(&mut self, state: &State, change: &Change, counted: &BTreeSet<TenantId>) {
        match change {
            Change::Tenant { before, after, .. } => {
                let (before, after) = (before.as_deref(), after.as_deref());
                if let Some(changed) = after.or(before) {
                    self.moves.follow(state, changed.id, after);
                }
                let is_counted = before.is_none() && after.is_some_and(|after| counted.contains(&after.id));
                if !is_counted {
                    let changed = self.recount(before, after);
                    if let Some(before) = before {
                        self.retry_after_change_of(state, before, changed);
                    }
                }
                before.into_iter().chain(after).flat_map(places).for_each(|place| self.follow_credit(state, place.binding.cluster));
                self.renting.pods.follow(before, after);
                self.waiting.follow(before, after);
            }
            Change::Cluster { before, after: Some(after) } => {
                self.ledger.put_cluster(after, state.pool(after.spec.pool.as_str()).map(|pool| &**pool));
                self.follow_credit(state, after.id);
                let same_spec = before.as_ref().is_some_and(|before| before.spec == after.spec);
                if !same_spec || before.as_ref().is_some_and(|before| before.rented != after.rented) {
                    self.moves.retry_postponed();
                }
                self.waiting.cluster_changed(after.id, if same_spec { Changed::Report } else { Changed::Spec });
            }
            Change::Cluster { before, after: None } => {
                if let Some(before) = before {
                    self.ledger.remove_cluster(before.id);
                    self.moves.cluster_deleted(state);
                }
                self.waiting.retry_all();
            }
            Change::Pool { after, .. } => {
                let Some(pool) = after else { return };
                self.waiting.retry_all();
                for cluster in state.clusters().filter(|cluster| cluster.spec.pool == pool.spec.name) {
                    self.ledger.put_cluster(cluster, Some(pool));
                    self.follow_credit(state, cluster.id);
                }
            }
            Change::Policy { .. } => self.waiting.retry_all(),
            Change::Class { .. } => {}
        }
    }

    pub(super) fn follow_credit(&mut self, state: &State, cluster: ClusterId) {
        let (known, credit) = (self.ledger.credit(cluster), state.sleep_credit(cluster));
        state.copy_sleepers(&mut self.ledger, cluster);
        if credit.exceeds(known) {
            self.waiting.room_freed(cluster);
        }
    }

    /// Retries waiting tenants that may fit after a change of another tenant. `recounted` means that the change has also changed what the
    /// ledger counts for that tenant.
    fn retry_after_change_of(&mut self, state: &State, before: &Tenant, recounted: bool) {
        let places = places(before);
        if recounted && !places.is_empty() {
            places.iter().for_each(|place| self.waiting.room_freed(place.binding.cluster));
            // Tenants that were refused because of this tenant's affinity terms may fit anywhere now.
            if !before.spec.constraints.affinity.is_empty() {
                self.waiting.retry_all();
            }
        }
        // The owner may be within its quota again, so its waiting tenants may fit into any cluster.
        let policy = &state.policy().spec;
        let quota = policy.quotas.get(&before.spec.owner).unwrap_or(&policy.default_quota);
        if *quota != Quota::default() && state.tenants.pending_of_owner(&before.spec.owner) > 0 {
            self.waiting.retry_all();
        }
    }
}
