//! Recomputes all derived data and compares it with the stored data. Only tests and the simulator use this module.

use std::collections::{BTreeMap, BTreeSet};

use super::{Packed, State, settled_place};
use crate::ledger::Ledger;
use crate::model::migration::Stage;
use crate::model::{ClusterEntry, MAX_OLD_COPIES, MAX_REASON_BYTES, Phase, Tenant, places};

impl State {
    /// Checks all invariants. Returns a description of each broken invariant.
    #[must_use]
    pub fn check_invariants(&self) -> Vec<String> {
        let mut problems = Vec::new();
        self.tenants.check(&mut problems);
        self.check_digests(&mut problems);
        self.check_ledger(&mut problems);
        self.check_capacity(&mut problems);
        self.check_references(&mut problems);
        self.check_rollouts(&mut problems);
        self.check_shared_storage(&mut problems);
        self.check_plans(&mut problems);
        self.check_groups(&mut problems);
        problems
    }

    fn check_digests(&self, problems: &mut Vec<String>) {
        let maps = [
            ("clusters", self.clusters.has_right_digest()),
            ("generations", self.generations.has_right_digest()),
            ("pools", self.pools.has_right_digest()),
            ("classes", self.classes.has_right_digest()),
            ("principals", self.principals.has_right_digest()),
            ("request ids", self.requests.recomputed_digest() == self.requests.digest()),
        ];
        let wrong = maps.into_iter().filter(|(_, right)| !right).map(|(map, _)| map);
        problems.extend(wrong.chain(self.records.wrong_digests()).map(|map| format!("digest of {map}")));
    }

    /// Checks that each record about shared storage has the record that it extends.
    fn check_shared_storage(&self, problems: &mut Vec<String>) {
        let records = &self.records;
        let is_sound = records.cluster_storage.iter().all(|(id, _)| self.clusters.get(id).is_some())
            && records.reattachments.iter().all(|(id, _)| self.migration_of(*id).is_some())
            && records.vacated.iter().all(|(id, _)| self.tenants.get(*id).is_some())
            && records.queued_ways.iter().all(|(id, _)| self.queued_move(*id).is_some())
            && records.drain_ways.iter().all(|(id, _)| self.drain_of(*id).is_some());
        if !is_sound {
            problems.push("a record about shared storage whose cluster, tenant, move or drain does not exist".to_owned());
        }
    }

    /// Whether each old copy has a class and a cluster of its own, which only the target of a copy in progress may share.
    fn has_sound_old_copies(&self, tenant: &Tenant) -> bool {
        let taken = match tenant.phase {
            Phase::Pending { .. } => return tenant.old_copies.is_empty(),
            Phase::Moving(moving) if moving.stage < Stage::Activate => vec![moving.source],
            Phase::Moving(moving) => vec![moving.source, moving.target],
            Phase::Bound { binding, .. }
            | Phase::Releasing { binding, .. }
            | Phase::Retained { binding, .. }
            | Phase::Purging { binding, .. } => vec![binding],
        };
        let mut taken: BTreeSet<_> = taken.iter().map(|binding| binding.cluster).collect();
        let has_class = tenant.old_copies.iter().all(|copy| self.class(copy.spec.class.as_str(), &copy.spec.version).is_some());
        has_class && tenant.old_copies.len() <= MAX_OLD_COPIES && tenant.old_copies.iter().all(|copy| taken.insert(copy.binding.cluster))
    }

    /// Checks that the ledger counts exactly the places of all tenants.
    fn check_ledger(&self, problems: &mut Vec<String>) {
        let mut fresh = Ledger::default();
        for cluster in self.clusters.values() {
            fresh.put_cluster(cluster, self.pool(cluster.spec.pool.as_str()).map(|pool| &**pool));
        }
        for tenant in self.tenants.iter().map(Packed::tenant) {
            fresh.add_places(&tenant.spec, &places(&tenant));
        }
        if fresh.digest() != self.ledger.digest() {
            problems.push("the ledger does not count the tenants' places".to_owned());
        }
        for cluster in self.clusters.values() {
            let id = cluster.id;
            if fresh.used(id) != self.ledger.used(id) || fresh.tenants(id) != self.ledger.tenants(id) {
                problems.push(format!("sums of cluster {}", cluster.spec.name));
            }
            if fresh.cluster_state(id) != self.ledger.cluster_state(id) || fresh.limit(id) != self.ledger.limit(id) {
                problems.push(format!("state and limits of cluster {}", cluster.spec.name));
            }
        }
    }

    /// Checks that all references point to existing objects, and that no number exceeds the counter that assigns it.
    fn check_references(&self, problems: &mut Vec<String>) {
        let mut classes: BTreeMap<(String, String), u32> = BTreeMap::new();
        for packed in self.tenants.iter() {
            let tenant = packed.tenant();
            let name = &tenant.spec.name;
            *classes.entry((tenant.spec.class.to_string(), tenant.spec.version.clone())).or_default() += 1;
            if tenant.id.0 & ((1 << 48) - 1) >= self.next_tenant {
                problems.push(format!("tenant {name} has a number that was never assigned"));
            }
            if tenant.reason.len() > MAX_REASON_BYTES || tenant.changed > self.revision || packed.history().read().is_none() {
                problems.push(format!("reason, revision or history of tenant {name}"));
            }
            for binding in places(&tenant).into_iter().map(|place| place.binding) {
                let cluster = self.cluster_by_id(binding.cluster);
                if cluster.is_none_or(|cluster| binding.shard.0 >= cluster.shards) || binding.epoch > self.revision {
                    problems.push(format!("binding of tenant {name}"));
                }
            }
            if matches!(tenant.phase, Phase::Moving(_)) != self.migration_of(tenant.id).is_some() {
                problems.push(format!("migration of tenant {name}"));
            }
            if self.queued_move(tenant.id).is_some() && settled_place(self, &tenant).is_none() {
                problems.push(format!("tenant {name} waits to move but is not placed"));
            }
            if !self.has_sound_old_copies(&tenant) {
                problems.push(format!("old copies of tenant {name}"));
            }
            if tenant.misplaced && matches!(tenant.phase, Phase::Pending { .. }) {
                problems.push(format!("tenant {name} is misplaced but has no place"));
            }
        }
        let records = &self.records;
        let tenants = records.tenant_facts.iter().map(|(id, _)| id).chain(records.removal_approvals.iter().map(|(id, _)| id));
        let tenants = tenants.chain(records.migrations.iter().map(|(id, _)| id)).chain(records.queued_moves.iter().map(|(id, _)| id));
        let tenants = tenants.chain(records.tenant_secrets.iter().map(|(id, _)| id));
        let tenants = tenants.chain(records.copy_progress.iter().map(|(id, _)| id)).chain(records.findings.iter().map(|(id, _)| id));
        let tenants = tenants.chain(records.short_volumes.iter().map(|(id, _)| id));
        if tenants.into_iter().any(|id| self.tenants.get(*id).is_none()) {
            problems.push("a record of a tenant that does not exist".to_owned());
        }
        let clusters = records.cluster_infos.iter().map(|(id, _)| id);
        let clusters = clusters.chain(records.cluster_details.iter().map(|(id, _)| id)).chain(records.join_tokens.iter().map(|(id, _)| id));
        let clusters = clusters.chain(records.secret_keys.iter().map(|(id, _)| id));
        let clusters = clusters.chain(records.mover_supports.iter().map(|(id, _)| id)).chain(records.drains.iter().map(|(id, _)| id));
        let clusters = clusters.chain(records.static_volumes.iter().map(|(id, _)| id)).chain(records.orphans.iter().map(|(id, _)| id));
        if clusters.into_iter().any(|id| self.clusters.get(id).is_none()) {
            problems.push("a record of a cluster that does not exist".to_owned());
        }
        if self.clusters.values().any(|cluster| {
            cluster.entry != records.cluster_entries.get(&cluster.id).map(|entry| ClusterEntry::clone(entry)).unwrap_or_default()
        }) {
            problems.push("copy of a cluster's entry".to_owned());
        }
        if records.egress_prices.iter().any(|(pool, _)| self.pool(pool.as_str()).is_none()) {
            problems.push("a price of a pool that does not exist".to_owned());
        }
        let used: BTreeMap<_, _> =
            self.classes.used().map(|(class, tenants)| ((class.name.to_string(), class.version.clone()), tenants)).collect();
        if used != classes {
            problems.push("number of tenants that use each class".to_owned());
        }
        if self.fenced as usize != self.fenced_clusters().count() || self.clusters.len() != self.cluster_ids.len() {
            problems.push("index of clusters by name, or number of fenced clusters".to_owned());
        }
        if self.clusters.values().any(|cluster| self.pool(cluster.spec.pool.as_str()).is_none() || cluster.id.0 >= self.next_cluster) {
            problems.push("pool or number of a cluster".to_owned());
        }
    }
}
