//! Recomputes all derived data and compares it with the stored data. Only tests and the simulator use this module.

use std::collections::{BTreeMap, BTreeSet};

use super::{Packed, Parent, State, settled_place};
use crate::ledger::Ledger;
use crate::model::migration::Stage;
use crate::model::{MAX_OLD_COPIES, MAX_REASON_BYTES, Phase, Tenant, places};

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
        self.check_parents(&mut problems);
        self.check_plans(&mut problems);
        self.check_groups(&mut problems);
        self.check_sleep(&mut problems);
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

    fn check_parents(&self, problems: &mut Vec<String>) {
        self.records.for_each_parent(&mut |map, parent| {
            let exists = match &parent {
                Parent::Tenant(id) | Parent::Version(id) => self.tenants.get(*id).is_some(),
                Parent::Bound(id) => self.tenant_by_id(*id).is_some_and(|tenant| matches!(tenant.phase, Phase::Bound { .. })),
                Parent::Move(id) => self.migration_of(*id).is_some(),
                Parent::QueuedMove(id) => self.queued_move(*id).is_some(),
                Parent::Cluster(id) => self.cluster_by_id(*id).is_some(),
                Parent::Drain(id) => self.drain_of(*id).is_some(),
                Parent::Pool(name) => self.pool(name.as_str()).is_some(),
            };
            if !exists {
                problems.push(format!("a record in {map} belongs to {parent:?}, which does not exist"));
            }
        });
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
            self.copy_sleepers(&mut fresh, cluster.id);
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

        if self.clusters.values().any(|cluster| cluster.entry != self.records.cluster_entries.get(&cluster.id).cloned().unwrap_or_default())
        {
            problems.push("copy of a cluster's entry".to_owned());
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
