//! Queries of the state.

use std::sync::Arc;

use super::{KeptEvent, Packed, State, Verdict};
use crate::ledger::Ledger;
use crate::model::approval::RemovalApproval;
use crate::model::join::JoinToken;
use crate::model::migration::{CopyProgress, Migration, MoverSupport, QueuedMove};
use crate::model::static_volumes::StaticVolumes;
use crate::model::{
    ClassVersion, Cluster, ClusterId, ClusterInfo, ClusterState, Drain, EgressPrice, FeatureLevel, Incarnation, KnownDetails, Millis,
    MovePolicy, Name, Outcome, Owner, Place, Policy, Pool, Principal, Retry, Revision, Role, Tenant, TenantEvent, TenantFacts, TenantId,
    Timestamp, Trouble, TroubleKind, VolumeUid, place_in,
};

/// Queries about the log.
impl State {
    /// The revision of the last applied log entry.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// How often the state was restored from a backup or recovered.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.revision.incarnation
    }

    /// Replicated time of the last applied log entry.
    #[must_use]
    pub fn time(&self) -> Timestamp {
        self.time
    }

    /// The feature level that all members have agreed on.
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// The first answer to the request if its id is known, or a rejection if the id is invalid. `None` for a new request.
    #[must_use]
    pub fn answered(&self, principal: &Principal, retry: &Retry) -> Option<Outcome> {
        match self.check_request(principal, retry, self.time) {
            // An id that seems too new is not rejected here: this state's time may be hours old if nothing has changed. The leader compares
            // the id with the present time.
            Verdict::New | Verdict::TooNew | Verdict::Full(_) => None,
            verdict => Some(verdict.outcome(self.policy.spec.request_window)),
        }
    }

    /// Looks up a request id at the replicated time `now`.
    pub(crate) fn check_request(&self, principal: &Principal, retry: &Retry, now: Timestamp) -> Verdict {
        let number = self.principals.number(principal);
        if self.is_own_key(retry) {
            return self.check_key(number, retry, now);
        }
        match self.requests.check(retry, number, now, self.policy.spec.request_window) {
            // Replicated time stops while no replica runs, so `now` may lag. The API refuses ids that are ahead of the wall-clock time.
            Verdict::TooNew if self.level >= FeatureLevel::REQUEST_IDS_AHEAD => Verdict::New,
            verdict => verdict,
        }
    }
}

/// Queries about tenants.
impl State {
    /// A tenant by its name.
    #[must_use]
    pub fn tenant(&self, name: &str) -> Option<Tenant> {
        self.tenants.tenant(self.tenants.id_of(name)?)
    }

    /// Whether there is a tenant with this name.
    #[must_use]
    pub fn has_tenant(&self, name: &str) -> bool {
        self.tenants.id_of(name).is_some()
    }

    /// A tenant by its uid.
    #[must_use]
    pub fn tenant_by_id(&self, id: TenantId) -> Option<Tenant> {
        self.tenants.tenant(id)
    }

    /// All tenants. Their other records have the same order, so this is the fastest way to read them together.
    pub fn tenants_by_uid(&self) -> impl Iterator<Item = Tenant> {
        self.tenants.iter().map(Packed::tenant)
    }

    /// Tenants in the order of their names, beginning after the name `after`.
    pub fn tenants_after<'a>(&'a self, after: Option<&str>) -> Box<dyn Iterator<Item = Tenant> + 'a> {
        Box::new(self.tenants.names_after(after).map(Packed::tenant))
    }

    /// Tenants that have a place in a cluster, sorted by uid. Tenants that have only an old copy there are left out.
    pub fn tenants_of_cluster<'a>(&'a self, cluster: ClusterId) -> Box<dyn Iterator<Item = Tenant> + 'a> {
        Box::new(self.tenants_with_objects_in(cluster).filter(move |tenant| tenant.old_copy_in(cluster).is_none()))
    }

    /// Tenants that have a place of any kind in a cluster, sorted by uid.
    pub fn tenants_with_objects_in(&self, cluster: ClusterId) -> impl Iterator<Item = Tenant> {
        self.tenants.of_cluster(cluster).filter_map(|id| self.tenant_by_id(id))
    }

    /// Tenants that have old copies, sorted by uid.
    pub fn tenants_with_old_copies(&self) -> impl Iterator<Item = Tenant> {
        self.tenants.with_old_copies().iter().filter_map(|id| self.tenant_by_id(*id))
    }

    /// The tenants of an owner, sorted by uid.
    pub fn tenants_of_owner<'a>(&'a self, owner: &Owner) -> Box<dyn Iterator<Item = Tenant> + 'a> {
        Box::new(self.tenants.of_owner(owner).filter_map(|id| self.tenant_by_id(id)))
    }

    /// A tenant that lists a hostname, and does not belong to the owner `except`. Replicas may choose different tenants among several.
    #[must_use]
    pub fn tenant_with_hostname(&self, hostname: &str, except: Option<&Owner>) -> Option<Tenant> {
        self.tenants.with_hostname(hostname, except).next()
    }

    /// The tenants that list a hostname, in no fixed order.
    pub fn tenants_with_hostname<'a>(&'a self, hostname: &'a str) -> impl Iterator<Item = Tenant> + 'a {
        self.tenants.with_hostname(hostname, None)
    }

    /// Waiting tenants, in the order in which the leader tries to place them.
    pub fn pending_tenants<'a>(&'a self) -> Box<dyn Iterator<Item = &'a Arc<Tenant>> + 'a> {
        Box::new(self.tenants.pending().values())
    }

    /// The number of tenants, including pending and deleted tenants.
    #[must_use]
    pub fn tenant_count(&self) -> usize {
        self.tenants.len()
    }

    /// The number of pending tenants.
    #[must_use]
    pub fn pending_count(&self) -> usize {
        self.tenants.pending().len()
    }

    /// The number of tenants whose constraints do not hold in their clusters.
    #[must_use]
    pub fn misplaced_count(&self) -> usize {
        self.tenants.misplaced
    }

    /// The history of a tenant, oldest event first, and whether older events were dropped.
    #[must_use]
    pub fn events_of(&self, id: TenantId) -> (Vec<TenantEvent>, bool) {
        let Some((events, dropped)) = self.tenants.get(id).and_then(|packed| packed.history().read()) else {
            return (Vec::new(), false);
        };
        let named = |event: KeptEvent| {
            let principal = self.principals.name(event.principal)?.clone();
            Some(TenantEvent { time: event.time, revision: event.revision, principal, kind: event.kind })
        };
        let mut events: Vec<TenantEvent> = events.into_iter().filter_map(named).collect();
        for event in self.sleep_of(id).iter().flat_map(|sleep| &sleep.events) {
            events.insert(events.partition_point(|other| other.revision <= event.revision), event.clone());
        }
        (events, dropped)
    }

    /// Volumes and trouble of a tenant, from its agent's last report.
    #[must_use]
    pub fn facts_of(&self, id: TenantId) -> Option<&TenantFacts> {
        self.records.tenant_facts.get(&id)
    }

    /// A tenant's trouble in the cluster where it should run.
    #[must_use]
    pub fn trouble_of(&self, id: TenantId) -> Option<&Trouble> {
        self.facts_of(id)?.trouble.as_ref()
    }

    /// Whether a tenant has lost a volume in the cluster where it should run. Its agent neither starts nor copies such a tenant.
    #[must_use]
    pub fn has_lost_volume(&self, id: TenantId) -> bool {
        self.trouble_of(id).is_some_and(|trouble| trouble.kind == TroubleKind::VolumeLost)
    }

    /// Whether a tenant's agent cannot bring it into its desired state, or has waited for that for too long.
    #[must_use]
    pub fn is_blocked(&self, id: TenantId) -> bool {
        self.trouble_of(id).is_some_and(|trouble| trouble.kind == TroubleKind::Blocked)
    }

    /// How long a tenant's volumes are kept after its deletion.
    pub(crate) fn retention(&self, tenant: &Tenant) -> Millis {
        self.class(tenant.spec.class.as_str(), &tenant.spec.version).map_or_else(Default::default, |class| class.retain)
    }

    /// The UIDs of a tenant's volumes in one cluster, if the cluster's agent has reported them.
    #[must_use]
    pub fn volumes_in(&self, tenant: &Tenant, cluster: ClusterId) -> &[(Name, VolumeUid)] {
        self.facts_in(tenant, cluster).map_or(&[], |facts| &facts.volumes)
    }

    /// The facts (volumes and trouble) that one cluster's agent has reported about a tenant. An old copy contains its own facts.
    #[must_use]
    pub fn facts_in(&self, tenant: &Tenant, cluster: ClusterId) -> Option<&TenantFacts> {
        place_in(tenant, cluster).filter(|place| !place.is_old_copy())?;
        if tenant.is_served_by(cluster) {
            return self.facts_of(tenant.id);
        }
        self.migration_of(tenant.id).map(|migration| &migration.other_facts)
    }

    /// The tenants that have a trouble in the cluster where they should run, each with the kind of the trouble.
    pub fn troubled_tenants(&self) -> impl Iterator<Item = (TenantId, TroubleKind)> {
        self.records.tenant_facts.iter().filter_map(|(id, facts)| Some((*id, facts.trouble.as_ref()?.kind)))
    }

    /// The migration of a tenant that moves.
    #[must_use]
    pub fn migration_of(&self, id: TenantId) -> Option<&Migration> {
        self.records.migrations.get(&id)
    }

    /// Every migration, by the tenants' uids.
    pub fn migrations(&self) -> impl Iterator<Item = (TenantId, &Migration)> {
        self.records.migrations.iter().map(|(id, migration)| (*id, migration))
    }

    /// The progress of a moving tenant's copy; `None` until the source's agent reports progress.
    #[must_use]
    pub fn copy_progress(&self, id: TenantId) -> Option<CopyProgress> {
        self.records.copy_progress.get(&id).copied()
    }

    /// The move of a tenant that waits in the queue.
    #[must_use]
    pub fn queued_move(&self, id: TenantId) -> Option<&QueuedMove> {
        self.records.queued_moves.get(&id)
    }

    /// Every move that waits in the queue, by the tenants' uids.
    pub fn queued_moves(&self) -> impl Iterator<Item = (TenantId, &QueuedMove)> {
        self.records.queued_moves.iter().map(|(id, queued)| (*id, queued))
    }
}

/// Removals that need an operator's approval.
impl State {
    /// The approval of a tenant's removal from one place, if there is a valid approval.
    pub(crate) fn removal_approval(&self, tenant: TenantId, place: &Place) -> Option<RemovalApproval> {
        let approval = self.records.removal_approvals.get(&tenant)?;
        (approval.epoch == place.binding.epoch && approval.until > self.time).then_some(*approval)
    }

    /// Tenants whose approval has expired.
    pub(crate) fn expired_approvals(&self, now: Timestamp) -> impl Iterator<Item = TenantId> {
        self.records.removal_approvals.iter().filter(move |(_, approval)| approval.until <= now).map(|(id, _)| *id)
    }

    /// Tenants whose removal from a cluster an operator has approved, sorted by uid.
    pub fn approved_removals(&self, cluster: ClusterId) -> impl Iterator<Item = (Tenant, RemovalApproval)> {
        self.records.removal_approvals.iter().filter_map(move |(id, _)| {
            let tenant = self.tenant_by_id(*id)?;
            let approval = self.removal_approval(*id, &place_in(&tenant, cluster)?)?;
            Some((tenant, approval))
        })
    }

    /// Tenants whose removal from a cluster waits for an operator's approval, in the order in which the agent removes them: by shard, then
    /// by uid.
    #[must_use]
    pub fn held_back(&self, cluster: ClusterId) -> Vec<Tenant> {
        let is_held_back = |facts: &TenantFacts| facts.trouble.as_ref().is_some_and(|trouble| trouble.kind == TroubleKind::HeldBack);
        let reported = self.tenants.of_cluster(cluster).filter(|id| self.facts_of(*id).is_some_and(is_held_back));
        let waits = |id: TenantId| {
            let tenant = self.tenant_by_id(id)?;
            let place = place_in(&tenant, cluster)?;
            let waits = place.role == Role::Absent && self.removal_approval(id, &place).is_none();
            waits.then_some((place.binding.shard, id, tenant))
        };
        let mut waiting: Vec<_> = reported.filter_map(waits).collect();
        waiting.sort_by_key(|(shard, id, _)| (*shard, *id));
        waiting.into_iter().map(|(_, _, tenant)| tenant).collect()
    }
}

/// Queries about clusters.
impl State {
    /// A cluster by its name.
    #[must_use]
    pub fn cluster(&self, name: &str) -> Option<&Arc<Cluster>> {
        self.clusters.get(self.cluster_ids.get(name)?)
    }

    /// A cluster by its number.
    #[must_use]
    pub fn cluster_by_id(&self, id: ClusterId) -> Option<&Arc<Cluster>> {
        self.clusters.get(&id)
    }

    /// The name of a cluster, for messages. It is empty if the cluster does not exist.
    pub(crate) fn cluster_name(&self, id: ClusterId) -> &str {
        self.cluster_by_id(id).map_or("", |cluster| cluster.spec.name.as_str())
    }

    /// Every cluster, sorted by name.
    pub fn clusters<'a>(&'a self) -> Box<dyn Iterator<Item = &'a Arc<Cluster>> + 'a> {
        Box::new(self.cluster_ids.values().filter_map(|id| self.clusters.get(id)))
    }

    /// Every cluster with its generation, sorted by number.
    pub(crate) fn clusters_with_generations(&self) -> impl Iterator<Item = (&Arc<Cluster>, Revision)> {
        self.generations.iter().filter_map(|(id, revision)| Some((self.clusters.get(id)?, *revision)))
    }

    /// The generation of a cluster's intent: the revision of its last change. Agents ignore intents with an older generation.
    #[must_use]
    pub fn generation(&self, id: ClusterId) -> Revision {
        self.generations.get(&id).copied().unwrap_or_default()
    }

    /// The state of a cluster; see [`Ledger::cluster_state`].
    #[must_use]
    pub fn cluster_state(&self, id: ClusterId) -> Option<ClusterState> {
        self.ledger.cluster_state(id)
    }

    /// Clusters whose agents have not reported since a restore.
    pub fn fenced_clusters<'a>(&'a self) -> Box<dyn Iterator<Item = &'a Arc<Cluster>> + 'a> {
        Box::new(self.clusters().filter(|cluster| cluster.fenced))
    }

    /// How many reports are missing since a restore: one for each fenced cluster, and one if [`Self::awaits_rented_clusters`]. Until all
    /// have arrived, no tenant is placed, changed or deleted.
    #[must_use]
    pub fn fenced_count(&self) -> u32 {
        self.fenced + u32::from(self.awaits_rented_clusters())
    }

    /// Clusters to which autoscaled groups may still add nodes.
    pub(crate) fn growing_clusters(&self) -> impl Iterator<Item = &Cluster> {
        self.clusters.values().map(|cluster| &**cluster).filter(|cluster| !cluster.growth.is_empty())
    }

    /// The join token of a cluster, even if it was already used.
    #[must_use]
    pub fn token_of(&self, id: ClusterId) -> Option<&JoinToken> {
        self.records.join_tokens.get(&id)
    }

    /// Versions and numbers of nodes of a cluster; `None` until its agent has reported them.
    #[must_use]
    pub fn info_of(&self, id: ClusterId) -> Option<&ClusterInfo> {
        self.records.cluster_infos.get(&id)
    }

    /// The number of orphans that a cluster's agent has reported. It is not known which of them run.
    #[must_use]
    pub fn orphan_count(&self, id: ClusterId) -> u32 {
        self.info_of(id).map_or(0, |info| info.orphans)
    }

    /// Whether a cluster reports this version of Kubernetes: `v1.3` matches `v1.3.2` and `1.3+k3s1`, but not `v1.35.0`. [`crate::apply`] uses
    /// this function, so its results must never change.
    #[must_use]
    pub fn has_version(&self, cluster: ClusterId, wanted: &str) -> bool {
        let rest = self.info_of(cluster).and_then(|info| info.version.trim_start_matches('v').strip_prefix(wanted.trim_start_matches('v')));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '-', '+']))
    }

    /// Whether tenants can move from and to a cluster, once its agent has reported it.
    #[must_use]
    pub fn mover_support(&self, id: ClusterId) -> Option<&MoverSupport> {
        self.records.mover_supports.get(&id)
    }

    /// The static volumes of a cluster; `None` if tenants use no such volumes there.
    #[must_use]
    pub fn static_volumes(&self, id: ClusterId) -> Option<&StaticVolumes> {
        self.records.static_volumes.get(&id)
    }

    /// Why tenants cannot move from or to a cluster; `None` if they can.
    #[must_use]
    pub fn move_obstacle(&self, id: ClusterId) -> Option<&str> {
        match self.mover_support(id) {
            None if self.cluster_by_id(id).is_some_and(|cluster| !cluster.has_agent) => {
                Some("it has no agent; install one with `roadstead join`")
            }
            None => Some("its agent does not support moving tenants; upgrade it"),
            Some(support) => Some(&support.problem[..]).filter(|problem| !problem.is_empty()),
        }
    }

    /// The drain of a cluster; `None` if the cluster is not being drained.
    #[must_use]
    pub fn drain_of(&self, id: ClusterId) -> Option<&Drain> {
        self.records.drains.get(&id)
    }

    /// Every drain, by the numbers of the clusters.
    pub fn drains(&self) -> impl Iterator<Item = (ClusterId, &Drain)> {
        self.records.drains.iter().map(|(id, drain)| (*id, drain))
    }

    /// Details of a cluster; `None` until its agent has reported them.
    #[must_use]
    pub fn details_of(&self, id: ClusterId) -> Option<&KnownDetails> {
        self.records.cluster_details.get(&id)
    }
}

/// Queries about pools, classes, the policy and the ledger.
impl State {
    /// A pool by its name.
    #[must_use]
    pub fn pool(&self, name: &str) -> Option<&Arc<Pool>> {
        self.pools.get(name)
    }

    /// The price of traffic that leaves the regions of a pool's clusters.
    #[must_use]
    pub fn egress_price(&self, pool: &Name) -> EgressPrice {
        self.records.egress_prices.get(pool).copied().unwrap_or_default()
    }

    /// All pools, in the order in which they are tried.
    pub fn pools<'a>(&'a self) -> Box<dyn Iterator<Item = &'a Arc<Pool>> + 'a> {
        let mut pools: Vec<_> = self.pools.values().collect();
        pools.sort_by_key(|pool| (pool.spec.order, pool.spec.price_micros, pool.spec.name.clone()));
        Box::new(pools.into_iter())
    }

    /// A class version.
    #[must_use]
    pub fn class(&self, name: &str, version: &str) -> Option<&Arc<ClassVersion>> {
        self.classes.get(name, version)
    }

    /// All class versions, sorted by name, then by version.
    pub fn classes<'a>(&'a self) -> Box<dyn Iterator<Item = &'a Arc<ClassVersion>> + 'a> {
        Box::new(self.classes.iter())
    }

    /// The number of tenants that use a class version, including deleted tenants.
    #[must_use]
    pub fn class_use(&self, name: &str, version: &str) -> u32 {
        self.classes.tenants(name, version)
    }

    #[must_use]
    pub fn policy(&self) -> &Arc<Policy> {
        &self.policy
    }

    /// The policy for moves of tenants.
    #[must_use]
    pub fn move_policy(&self) -> &MovePolicy {
        static DEFAULT: MovePolicy = MovePolicy::DEFAULT;
        self.records.move_policy.get(&()).unwrap_or(&DEFAULT)
    }

    /// The limits of clusters, and the sums that count against them.
    #[must_use]
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }
}
