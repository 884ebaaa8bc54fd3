//! The fields of the state, and the functions that change a tenant together with all data that is derived from it.

use std::sync::Arc;

use imbl::OrdMap;

use super::Parent;
use super::classes::Classes;
use super::digest::{self, Tag};
use super::digest_map::DigestMap;
use super::history::History;
use super::principals::Principals;
use super::records::Records;
use super::requests::Requests;
use super::sleeper_sums::SleeperSums;
use super::tenants::Tenants;
use crate::ledger::Ledger;
use crate::model::migration::{Migration, Stage};
use crate::model::rollout::UntriedVersion;
use crate::model::{
    Binding, Cluster, ClusterId, FIRST_LEVEL, FeatureLevel, Name, Phase, Policy, Pool, Revision, Tenant, TenantFacts, TenantId, Timestamp,
    places,
};

/// Everything that is replicated.
#[derive(Clone, Debug)]
pub struct State {
    pub(crate) revision: Revision,
    pub(crate) time: Timestamp,
    pub(crate) level: FeatureLevel,
    /// How many tenant numbers have been assigned.
    pub(crate) next_tenant: u64,
    /// How many cluster numbers have been assigned.
    pub(crate) next_cluster: u32,
    pub(crate) tenants: Tenants,
    pub(super) clusters: DigestMap<ClusterId, Arc<Cluster>>,
    pub(super) cluster_ids: OrdMap<Name, ClusterId>,
    /// The generation of each cluster's intent: the revision of its last change. Stored separately from the clusters, because every change
    /// of a tenant changes a generation.
    pub(super) generations: DigestMap<ClusterId, Revision>,
    pub(super) pools: DigestMap<Name, Arc<Pool>>,
    pub(super) classes: Classes,
    pub(super) policy: Arc<Policy>,
    pub(crate) requests: Requests,
    pub(crate) principals: Principals,
    pub(crate) records: Records,
    pub(super) ledger: Arc<Ledger>,
    pub(super) sleepers: SleeperSums,
    /// How many clusters have not reported since a restore.
    pub(super) fenced: u32,
    /// Deliberate fault, which the simulator must find: `apply` does not check placements again.
    #[cfg(feature = "sabotage")]
    pub unchecked: bool,
}

// The compiler takes a tenth of a second to derive these traits through the persistent maps, and does so again for each async function that
// can reach a state. Without these lines, the server takes twice as long to build.
#[allow(unsafe_code, reason = "`State::has_only_shareable_fields` proves it")]
// SAFETY: all fields are `Send`.
unsafe impl Send for State {}
#[allow(unsafe_code, reason = "`State::has_only_shareable_fields` proves it")]
// SAFETY: all fields are `Sync`.
unsafe impl Sync for State {}

impl State {
    /// Compiles only if it names every field, and each of them is `Send` and `Sync`.
    #[expect(dead_code, reason = "only the compiler reads it")]
    fn has_only_shareable_fields(self) -> impl Send + Sync {
        let Self {
            revision,
            time,
            level,
            next_tenant,
            next_cluster,
            tenants,
            clusters,
            cluster_ids,
            generations,
            pools,
            classes,
            policy,
            requests,
            principals,
            records,
            ledger,
            sleepers,
            fenced,
            #[cfg(feature = "sabotage")]
                unchecked: _,
        } = self;
        let maps = (tenants, clusters, cluster_ids, generations, pools, classes, requests, principals, records, ledger, sleepers);
        (maps, revision, time, level, next_tenant, next_cluster, policy, fenced)
    }
}

impl Default for State {
    fn default() -> Self {
        Self {
            revision: Revision::default(),
            time: Timestamp::default(),
            level: FIRST_LEVEL,
            next_tenant: 0,
            next_cluster: 0,
            tenants: Tenants::default(),
            clusters: DigestMap::default(),
            cluster_ids: OrdMap::new(),
            generations: DigestMap::default(),
            pools: DigestMap::default(),
            classes: Classes::default(),
            policy: Arc::default(),
            requests: Requests::default(),
            principals: Principals::default(),
            records: Records::default(),
            ledger: Arc::default(),
            sleepers: SleeperSums::default(),
            fenced: 0,
            #[cfg(feature = "sabotage")]
            unchecked: false,
        }
    }
}

impl State {
    /// A digest of everything that is replicated: equal on every replica that has applied the same entries.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let scalars = [
            u64::from(self.revision.incarnation.0),
            self.revision.index,
            self.time.0,
            u64::from(self.level.0),
            self.next_tenant,
            u64::from(self.next_cluster),
            self.requests.floor_ms(),
        ];
        let parts = [
            digest::of_words(Tag::Scalars, &scalars),
            digest::of(Tag::Policy, &*self.policy),
            self.tenants.digest(),
            self.clusters.digest(),
            self.generations.digest(),
            self.pools.digest(),
            self.classes.digest(),
            self.requests.digest(),
            self.principals.digest(),
            self.records.digest(),
        ];
        parts.into_iter().fold(0, u64::wrapping_add)
    }

    pub(crate) fn ledger_mut(&mut self) -> &mut Ledger {
        Arc::make_mut(&mut self.ledger)
    }

    pub(crate) fn set_policy(&mut self, policy: Arc<Policy>) {
        self.policy = policy;
    }

    /// Adds a tenant, or replaces the record `before`.
    pub(crate) fn put_tenant(&mut self, before: Option<&Tenant>, tenant: &Arc<Tenant>, history: &History) {
        self.tenants.put(before, tenant, history);
        if before.is_some_and(|before| matches!(before.phase, Phase::Moving(_))) && !matches!(tenant.phase, Phase::Moving(_)) {
            self.drop_unused_copies(tenant);
        }
        if !matches!(tenant.phase, Phase::Moving(_)) {
            self.records.remove_all_of(&Parent::Move(tenant.id));
        }
        if settled_place(self, tenant).is_none() {
            // Only a tenant that is settled can begin to move.
            self.remove_queued_move(tenant.id);
        }
        if !matches!(tenant.phase, Phase::Bound { .. }) {
            self.records.remove_all_of(&Parent::Bound(tenant.id));
        }
        let rate = before.and_then(|before| self.usage_rate(before));
        self.recount_sleeper(before, Some(tenant));
        if let Some(before) = before {
            self.follow_usage(before, rate, Some(tenant));
        }
        self.update_derived(before, Some(tenant));
    }

    /// Removes a tenant with all its records.
    pub(crate) fn remove_tenant(&mut self, id: TenantId) -> Option<Tenant> {
        let before = self.tenants.remove(id)?;
        self.follow_usage(&before, self.usage_rate(&before), None);
        self.recount_sleeper(Some(&before), None);
        self.leave_family(id);
        self.records.remove_all_of(&Parent::Tenant(id));
        self.update_derived(Some(&before), None);
        Some(before)
    }

    /// Takes a tenant's move out of the queue.
    pub(crate) fn remove_queued_move(&mut self, id: TenantId) {
        self.records.remove_all_of(&Parent::QueuedMove(id));
    }

    /// Replaces the facts that one cluster's agent has reported about a tenant. This can change the cluster's intent, which contains the
    /// UIDs of the tenant's volumes.
    pub(crate) fn put_facts(&mut self, cluster: ClusterId, tenant: &Tenant, facts: TenantFacts) {
        let same_volumes = self.volumes_in(tenant, cluster) == facts.volumes;
        let record = self.records.migrations.get(&tenant.id).filter(|_| !tenant.is_served_by(cluster));
        match record.cloned() {
            Some(record) => self.records.migrations.insert(tenant.id, Migration { other_facts: facts, ..record }),
            None => self.set_facts(tenant.id, facts),
        }
        if !same_volumes {
            self.touch_generation(cluster);
        }
    }

    /// Stores a tenant's facts, or removes its entry if the facts are empty.
    pub(crate) fn set_facts(&mut self, id: TenantId, facts: TenantFacts) {
        self.records.tenant_facts.set(id, Some(facts).filter(|facts| *facts != TenantFacts::default()));
    }

    /// Updates the data outside of [`Tenants`] that is derived from a tenant: the ledger, the use of classes, the generations of clusters.
    fn update_derived(&mut self, before: Option<&Tenant>, after: Option<&Tenant>) {
        self.ledger_mut().recount(before, after);
        let (old, new) = (before.map(class_of), after.map(class_of));
        if old != new {
            if let Some(before) = before {
                self.records.remove_all_of(&Parent::Version(before.id));
                if after.is_some() && self.level >= FeatureLevel::CLASS_MARKS {
                    self.records.class_changes.insert(before.id, self.revision);
                }

                if after.is_some() && self.level >= FeatureLevel::FAILED_VERSIONS {
                    self.records.untried_versions.insert(before.id, UntriedVersion::V1);
                }
            }
            if let Some((class, version)) = old {
                self.classes.remove_tenant(class, version);
            }
            if let Some((class, version)) = new {
                self.classes.add_tenants(class, version, 1);
            }
        }
        for tenant in [before, after].into_iter().flatten() {
            for place in places(tenant) {
                self.touch_generation(place.binding.cluster);
            }
        }
    }

    /// Records that the intent of a cluster changes with the entry that is being applied.
    pub(crate) fn touch_generation(&mut self, cluster: ClusterId) {
        if self.generations.get(&cluster) != Some(&self.revision) {
            self.generations.insert(cluster, self.revision);
        }
    }
}

fn class_of(tenant: &Tenant) -> (&Name, &str) {
    (&tenant.spec.class, &tenant.spec.version)
}

/// The place from which a tenant could begin a move, as far as its phase is concerned: the tenant is placed, or has only the soak time or
/// the clean-up of its last migration left.
#[must_use]
pub fn settled_place(state: &State, tenant: &Tenant) -> Option<Binding> {
    match tenant.phase {
        Phase::Bound { binding, .. } => Some(binding),
        Phase::Moving(moving) if state.level() >= FeatureLevel::OLD_COPIES && moving.deletion.is_none() => {
            matches!(moving.stage, Stage::Soak | Stage::Cleanup).then_some(moving.target)
        }
        Phase::Moving(_) | Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => None,
    }
}
