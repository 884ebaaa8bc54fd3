//! Checks each action in a cluster against the decisions in the log.
//!
//! The checks read tenants' phases from the log, not the intents that agents receive, so that they also find errors in intents.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::apply::{Applied, Change};
use roadstead_core::model::backup::RestoreStage;
use roadstead_core::model::intent::ClusterIntent;
use roadstead_core::model::migration::{Moving, Stage};
use roadstead_core::model::{
    Desired, Epoch, FeatureLevel, Incarnation, Name, Phase, Revision, Role, Tenant, TenantId, Timestamp, TroubleCause, TroubleKind,
    VolumeUid, place_in,
};
use roadstead_core::reconcile::{Limits, TenantSeen, undone_class_change};
use roadstead_core::rules::intent::of_tenant;
use roadstead_core::state::State;

use crate::backup_checks::runs_half_written;
use crate::cluster::{Call, Cluster, Namespace, Pods};
use crate::move_checks::MoveChecks;

/// The decisions in the log of one incarnation.
#[derive(Clone, Debug, Default)]
struct Decided {
    /// Tenants that should stop, each with the epoch of the decision.
    stopped: BTreeSet<(TenantId, Epoch)>,
    /// Tenants that should be removed with all their data, each with the epoch of the decision.
    removed: BTreeSet<(TenantId, Epoch)>,
    /// Tenants whose removal is complete, as reported by an agent.
    gone: BTreeSet<TenantId>,
    /// UIDs of reported volumes by cluster and tenant, each with the revision that recorded the UID.
    volumes: BTreeMap<(Name, TenantId, Name), (VolumeUid, Revision)>,
    /// Tenants whose removal an operator has approved, each with its epoch.
    approved: BTreeSet<(TenantId, Epoch)>,
    /// Copies that a migration leaves behind, each with the epoch of the decision. Their removal needs no approval.
    left_behind: BTreeSet<(TenantId, Epoch)>,
}

impl Decided {
    /// Records what a migration decides about its source and its target.
    fn record_move(&mut self, id: TenantId, moving: &Moving) {
        let (source, target) = ((id, moving.source.epoch), (id, moving.target.epoch));
        if let Some(deletion) = moving.deletion {
            self.stopped.extend([source, target]);
            if deletion.purge {
                self.removed.extend([source, target]);
                self.left_behind.insert(if moving.stage.is_switched() { source } else { target });
            }
        }
        match moving.stage {
            Stage::Reserve | Stage::PreCopy => {}
            Stage::Quiesce | Stage::FinalCopy | Stage::Activate | Stage::Soak => drop(self.stopped.insert(source)),
            Stage::Cleanup => drop(self.left_behind.insert(source)),
            Stage::RollBack => drop(self.left_behind.insert(target)),
        }
    }
}

/// The data that the checks keep between actions.
#[derive(Debug, Default)]
pub struct ClusterChecks {
    decided: BTreeMap<Incarnation, Decided>,
    /// Clusters whose agents have sent a complete report, by incarnation.
    fully_reported: BTreeSet<(Incarnation, Name)>,
    /// Clusters whose report no restore needs: released rented clusters, and empty clusters whose report an operator has waived.
    excused: BTreeSet<Name>,
    /// The incarnation in which a cluster got its agent, for clusters that did not start with the run.
    joined: BTreeMap<Name, Incarnation>,
    /// All volumes that were created. A tenant's volumes leave this map when an intent deletes the tenant.
    volumes: BTreeMap<(usize, TenantId, Name), VolumeUid>,
    /// All created namespaces, except namespaces that were deleted because of an intent or by hand.
    namespaces: BTreeSet<(usize, TenantId)>,
    /// Tenants with objects that were deleted by hand.
    damaged: BTreeSet<TenantId>,
    /// Tenants that had a place or a namespace in a cluster that is lost.
    of_lost_cluster: BTreeSet<TenantId>,
    /// Recent removals without an operator's approval, by cluster, each with the time when it began. Both agents of a cluster count
    /// together, also across restarts.
    unapproved: BTreeMap<usize, BTreeMap<TenantId, Timestamp>>,
}

impl ClusterChecks {
    /// Records the decisions in the state with which an incarnation begins. Does nothing if the incarnation is already known.
    pub fn incarnation_begins(&mut self, state: &State) {
        let incarnation = state.incarnation();
        if self.decided.contains_key(&incarnation) {
            return;
        }
        self.decided.insert(incarnation, Decided::default());
        for tenant in state.clusters().flat_map(|cluster| state.tenants_of_cluster(cluster.id)) {
            self.record(state, state.revision(), &tenant, state.facts_of(tenant.id).map_or(&[], |facts| &facts.volumes));
        }
    }

    /// Checks the tenants that an agent has decided to delete. Returns how many of them an operator has approved.
    ///
    /// # Errors
    /// If too many tenants without approval are removed within the time window.
    pub fn check_removals(
        &mut self,
        cluster: usize,
        intent: &ClusterIntent,
        deleted: &[TenantId],
        limits: &Limits,
        now: Timestamp,
    ) -> Result<u64, String> {
        let decided = self.decided.get(&intent.generation.incarnation);
        let unapproved = self.unapproved.entry(cluster).or_default();
        unapproved.retain(|_, begun| now.since(*begun) < limits.removal_window);
        let mut count = 0;
        for tenant in intent.tenants.iter().filter(|tenant| deleted.contains(&tenant.id)) {
            let key = (tenant.id, tenant.epoch);
            if decided.is_some_and(|decided| decided.approved.contains(&key)) {
                count += 1;
            } else if decided.is_none_or(|decided| !decided.left_behind.contains(&key)) {
                unapproved.entry(tenant.id).or_insert(now);
            }
        }
        // `removals_per_mille` never raises the limit, because simulated clusters have too few tenants.
        if unapproved.len() > limits.removals {
            return Err(format!(
                "{unapproved:?} are removed in cluster {cluster} within {} ms without an operator's approval",
                limits.removal_window.0
            ));
        }
        Ok(count)
    }

    /// Records the decisions of an entry that no replica had applied before. `state` contains this entry, and perhaps later entries.
    ///
    /// # Errors
    /// If the entry ends the wait for a cluster's report after a restore although the cluster has not reported.
    pub fn applied(&mut self, state: &State, applied: &Applied) -> Result<(), String> {
        let approved =
            state.clusters().flat_map(|cluster| state.approved_removals(cluster.id)).map(|(tenant, approval)| (tenant.id, approval.epoch));
        self.decided.entry(state.incarnation()).or_default().approved.extend(approved);
        for change in &applied.changes {
            match change {
                Change::Tenant { after: Some(after), facts, .. } => {
                    self.record(state, applied.revision, after, facts.as_ref().map_or(&[], |facts| &facts.volumes));
                }
                Change::Tenant { before: Some(before), after: None, .. } => {
                    if let Phase::Releasing { .. } | Phase::Purging { .. } = before.phase {
                        self.decided.entry(applied.revision.incarnation).or_default().gone.insert(before.id);
                    }
                }
                Change::Cluster { before: Some(before), after: Some(after) } if before.fenced && !after.fenced => {
                    let (at, name) = (applied.revision, &after.spec.name);
                    if !self.fully_reported.contains(&(at.incarnation, name.clone())) && !self.excused.contains(name) {
                        return Err(format!(
                            "entry {} ends the wait for cluster {name}, which has not reported everything since the restore",
                            at.index
                        ));
                    }
                }
                Change::Cluster { before: Some(before), after: None } if before.rented.is_some() => self.excuse(&before.spec.name),
                Change::Tenant { before: None, after: None, .. }
                | Change::Cluster { .. }
                | Change::Pool { .. }
                | Change::Class { .. }
                | Change::Policy { .. } => {}
            }
        }
        Ok(())
    }

    /// Records the decisions about a tenant. `volumes` are the volumes in the cluster in which the tenant runs or should run.
    fn record(&mut self, state: &State, at: Revision, tenant: &Tenant, volumes: &[(Name, VolumeUid)]) {
        let decided = self.decided.entry(at.incarnation).or_default();
        let Some(binding) = tenant.phase.binding() else { return };
        for (name, uid) in volumes {
            if let Some(cluster) = state.cluster_by_id(binding.cluster) {
                decided.volumes.entry((cluster.spec.name.clone(), tenant.id, name.clone())).or_insert((*uid, at));
            }
        }
        for copy in &tenant.old_copies {
            decided.stopped.insert((tenant.id, copy.binding.epoch));
            let deleted = copy.is_being_deleted().then_some((tenant.id, copy.binding.epoch));
            decided.left_behind.extend(deleted);
            decided.removed.extend(deleted.filter(|_| tenant.phase.is_purged()));
        }
        let (stop, remove) = match tenant.phase {
            Phase::Pending { .. } => (false, false),
            Phase::Bound { .. } => (tenant.spec.desired != Desired::Running, false),
            Phase::Releasing { purge, .. } => (true, purge),
            Phase::Retained { .. } => (true, false),
            Phase::Purging { .. } => (true, true),
            Phase::Moving(moving) => {
                decided.record_move(tenant.id, &moving);
                if let Some(target) = state.cluster_by_id(moving.target.cluster).filter(|_| moving.stage == Stage::Reserve) {
                    // The target gets new volumes, so forget the volumes that are recorded there. A restored backup may still list volumes
                    // that were deleted before the restore.
                    decided.volumes.retain(|(cluster, id, _), _| (cluster, *id) != (&target.spec.name, tenant.id));
                }
                (tenant.spec.desired != Desired::Running, false)
            }
        };
        // If the state has later entries, the stage at this entry is unknown.
        let restore = state.backups_of(tenant.id).and_then(|backups| backups.restore.as_ref());
        if stop || restore.is_some_and(|it| matches!(it.stage, RestoreStage::Save | RestoreStage::Write) || state.revision() > at) {
            decided.stopped.insert((tenant.id, binding.epoch));
        }
        if remove && tenant.spec.is_spare() {
            decided.approved.insert((tenant.id, binding.epoch));
        }
        if remove {
            decided.removed.insert((tenant.id, binding.epoch));
        }
    }

    /// Records that an agent has sent a complete report of its cluster for an incarnation. The report counts only if the cluster refuses
    /// actions of earlier incarnations.
    pub fn full_report(&mut self, incarnation: Incarnation, cluster: &Cluster) {
        if cluster.generation.incarnation >= incarnation {
            self.fully_reported.insert((incarnation, cluster.name.clone()));
        }
    }

    /// Records that a cluster holds no tenants, and need not report after a restore.
    pub fn excuse(&mut self, cluster: &Name) {
        self.excused.insert(cluster.clone());
    }

    /// Records that a cluster gets its first agent. The cluster has nothing to report about this incarnation's restore.
    pub fn joins(&mut self, cluster: &Name, incarnation: Incarnation) {
        self.joined.insert(cluster.clone(), incarnation);
    }

    /// Records that a volume of a tenant, or the tenant's namespace if `all`, was deleted by hand.
    pub fn deleted_by_hand(&mut self, number: usize, tenant: TenantId, all: bool) {
        self.damaged.insert(tenant);
        if all {
            self.namespaces.remove(&(number, tenant));
        }
    }

    /// Records that a tenant has lost everything that it had in a cluster.
    pub fn lost_with_cluster(&mut self, number: usize, tenant: TenantId) {
        self.deleted_by_hand(number, tenant, true);
        self.of_lost_cluster.insert(tenant);
    }

    /// Whether objects of a tenant were deleted by hand.
    #[must_use]
    pub fn is_damaged(&self, tenant: TenantId) -> bool {
        self.damaged.contains(&tenant)
    }

    /// A tenant whose namespace has disappeared from a cluster although no intent ordered its deletion.
    fn vanished(&self, number: usize, cluster: &Cluster) -> Option<TenantId> {
        let mut made = self.namespaces.range((number, TenantId(0))..=(number, TenantId(u64::MAX)));
        made.find(|(_, id)| !cluster.namespaces.contains_key(id)).map(|(_, id)| *id)
    }

    /// Checks an action that was carried out in a cluster. `before` is the tenant's namespace before the action.
    ///
    /// # Errors
    /// The violated rule.
    pub fn check_action(
        &mut self,
        number: usize,
        before: Option<&Namespace>,
        call: &Call,
        clusters: &[Cluster],
        data: &mut MoveChecks,
    ) -> Result<(), String> {
        let (id, cluster) = (call.tenant.id, &clusters[number]);
        let wrong = |what: &str| {
            Err(format!(
                "tenant {id} in cluster {}: {what} ({:?} of {} in epoch {})",
                cluster.name, call.action, call.generation, call.tenant.epoch
            ))
        };
        let after = cluster.namespaces.get(&id);
        if let Some(id) = self.vanished(number, cluster) {
            return Err(format!(
                "the namespace of tenant {id} has disappeared from cluster {} although no intent required it",
                cluster.name
            ));
        }
        let pods = |namespace: Option<&Namespace>| namespace.map_or(Pods::None, |namespace| namespace.pods);
        if before == after {
            return Ok(());
        }
        if call.generation < cluster.generation {
            return wrong("an action for an older intent was carried out");
        }
        if before.zip(after).is_some_and(|(before, after)| after.epoch < before.epoch) {
            return wrong("an older epoch has claimed its namespace");
        }
        let elsewhere = |other: &Cluster| other.name != cluster.name && pods(other.namespaces.get(&id)) != Pods::None;
        if pods(after) != Pods::None
            && let Some(other) = clusters.iter().find(|other| elsewhere(other))
        {
            return wrong(&format!("it also runs in cluster {}", other.name));
        }
        if after.is_some_and(runs_half_written) {
            return wrong("it runs on a half-written restore");
        }
        data.follow_writes(id, clusters);
        if let Some(after) = after.filter(|after| pods(before) == Pods::None && after.pods != Pods::None && !self.damaged.contains(&id)) {
            data.check_start(id, after).or_else(|what| wrong(&what))?;
        }
        let nothing = Decided::default();
        let (generation, key) = (call.generation, (id, call.tenant.epoch));
        let decided = self.decided.get(&generation.incarnation).unwrap_or(&nothing);
        let damaged = before.is_some_and(|before| before.volumes.values().any(|volume| !volume.exists)) || self.damaged.contains(&id);
        if pods(before) == Pods::Running && pods(after) != Pods::Running && !damaged && !decided.stopped.contains(&key) {
            return wrong("it was stopped without a decision in the log");
        }
        if before.is_some_and(|before| before.gone_at.is_none()) && after.is_none_or(|after| after.gone_at.is_some()) {
            let is_removed = decided.removed.contains(&key);
            let is_left_behind = !is_removed && decided.left_behind.contains(&key);
            if call.tenant.role != Role::Absent || !(is_removed || is_left_behind) {
                return wrong("it was deleted without a decision in the log for this epoch");
            }
            if pods(before) != Pods::None {
                return wrong("it was deleted while its pods could still write");
            }
            if let Some(other) = self.unreported_cluster(generation.incarnation, clusters) {
                return wrong(&format!("it was deleted after a restore, before cluster {other} had reported everything"));
            }
            if !is_left_behind {
                data.deleted(id);
            } else if !self.damaged.contains(&id) {
                data.check_left_behind(id, number, clusters).or_else(|what| wrong(&what))?;
            }
            self.volumes.retain(|(cluster, tenant, _), _| (*cluster, *tenant) != (number, id));
            self.namespaces.remove(&(number, id));
            let deleted = (&cluster.name, &id);
            self.decided.values_mut().for_each(|decided| decided.volumes.retain(|(cluster, tenant, _), _| (cluster, tenant) != deleted));
            return Ok(());
        }
        if after.is_some_and(|after| after.gone_at.is_none()) {
            self.namespaces.insert((number, id));
        }
        for (name, volume) in after.iter().flat_map(|after| &after.volumes) {
            let known = decided.volumes.get(&(cluster.name.clone(), id, name.clone()));
            if before.is_some_and(|before| before.volumes.contains_key(name)) {
                continue;
            }
            if known.is_some_and(|(_, since)| *since <= generation) {
                return wrong(&format!("volume {name} was created again although the log knows its UID"));
            }
            if self.volumes.insert((number, id, name.clone()), volume.uid).is_some() && !self.damaged.contains(&id) {
                return wrong(&format!("volume {name} was created twice"));
            }
        }
        Ok(())
    }

    /// A cluster that has not reported everything since the restore that began an incarnation.
    fn unreported_cluster<'a>(&self, incarnation: Incarnation, clusters: &'a [Cluster]) -> Option<&'a Name> {
        if incarnation == Incarnation::default() {
            return None;
        }
        let is_awaited = |name: &&Name| !self.excused.contains(*name) && self.joined.get(*name).is_none_or(|joined| *joined < incarnation);
        clusters
            .iter()
            .map(|cluster| &cluster.name)
            .filter(is_awaited)
            .find(|name| !self.fully_reported.contains(&(incarnation, (*name).clone())))
    }

    /// The first difference between the clusters and the newest state. Soon after the faults have ended, no difference may remain.
    #[must_use]
    pub fn unsettled(&self, state: &State, clusters: &[Cluster]) -> Option<String> {
        for cluster in clusters {
            let Some(bound) = state.cluster(cluster.name.as_str()) else { continue };
            if bound.silent && !cluster.is_lost {
                return Some(format!("cluster {} is still marked as silent although its agent reports", cluster.name));
            }
            for tenant in state.tenants_with_objects_in(bound.id) {
                let namespace = cluster.namespaces.get(&tenant.id);
                if tenant.old_copy_in(bound.id).is_some() {
                    if self.damaged.contains(&tenant.id) {
                        continue;
                    }
                    return Some(format!("the old copy of tenant {} in cluster {} is not deleted: {tenant:?}", tenant.id, cluster.name));
                }
                if matches!(tenant.phase, Phase::Moving(_)) && self.damaged.contains(&tenant.id) {
                    // Objects of this tenant were deleted by hand, so its copy may never finish.
                    continue;
                }
                if has_undone_class_change(state, &tenant, clusters) {
                    // The tenant stays as it is until an operator gives it the newer version again.
                    continue;
                }
                if let Some(what) = tenant_unsettled(state, &tenant, namespace) {
                    let (id, name, phase) = (tenant.id, &tenant.spec.name, tenant.phase);
                    return Some(format!("tenant {id} ({name}) in cluster {}: {what}: {phase:?}, {namespace:?}", cluster.name));
                }
            }
        }
        if state.incarnation() == Incarnation::default()
            && let Some((cluster, id)) = left_copy(state, clusters, &self.of_lost_cluster)
        {
            return Some(format!("a copy of tenant {id} is left in cluster {cluster}"));
        }
        let decided = self.decided.get(&state.incarnation())?;
        // If a restore undoes a migration, the copied volumes may stay behind. Agents report such copies as orphans.
        let is_copy = |namespace: &Namespace| namespace.receiving || namespace.handed_over == Some(namespace.epoch);
        let is_left = |(id, namespace): &(&TenantId, &Namespace)| decided.gone.contains(id) && !is_copy(namespace);
        let left = |cluster: &Cluster| cluster.namespaces.iter().find(is_left).map(|(id, _)| (cluster.name.clone(), *id));
        clusters
            .iter()
            .find_map(left)
            .map(|(cluster, id)| format!("tenant {id} is removed, but its namespace still exists in cluster {cluster}"))
    }
}

/// Finds a namespace of an existing tenant in a cluster where the tenant has no place. Returns the cluster and the tenant. The
/// incomplete copy of a tenant whose source is lost may stay, because it is all that is left of the data.
fn left_copy(state: &State, clusters: &[Cluster], of_lost_cluster: &BTreeSet<TenantId>) -> Option<(Name, TenantId)> {
    clusters.iter().find_map(|cluster| {
        let known = state.cluster(cluster.name.as_str())?.id;
        let is_left = |id: &&TenantId| state.tenant_by_id(**id).is_some_and(|tenant| place_in(&tenant, known).is_none());
        cluster.namespaces.keys().filter(|id| !of_lost_cluster.contains(id)).find(is_left).map(|id| (cluster.name.clone(), *id))
    })
}

/// The number of namespaces that no intent names (orphans), and the number of orphans with running pods.
#[must_use]
pub fn orphans(state: &State, clusters: &[Cluster]) -> (u64, u64) {
    let (mut all, mut running) = (0, 0);
    for cluster in clusters {
        let bound = state.cluster(cluster.name.as_str()).map(|bound| bound.id);
        let named: BTreeSet<TenantId> =
            bound.into_iter().flat_map(|id| state.tenants_with_objects_in(id)).map(|tenant| tenant.id).collect();
        for (_, namespace) in cluster.namespaces.iter().filter(|(id, namespace)| namespace.gone_at.is_none() && !named.contains(id)) {
            all += 1;
            running += u64::from(namespace.pods == Pods::Running);
        }
    }
    (all, running)
}

fn has_undone_class_change(state: &State, tenant: &Tenant, clusters: &[Cluster]) -> bool {
    let is_blocked = state.is_blocked(tenant.id);
    let Some(home) = tenant.phase.binding().filter(|_| is_blocked).and_then(|at| state.cluster_by_id(at.cluster)) else { return false };
    let namespace = clusters.iter().find(|cluster| cluster.name == home.spec.name).and_then(|cluster| cluster.namespaces.get(&tenant.id));
    let seen = TenantSeen { class_mark: namespace.and_then(|namespace| namespace.class_mark.clone()), ..TenantSeen::default() };
    of_tenant(state, tenant, home.id).is_some_and(|wanted| undone_class_change(&wanted, &seen).is_some())
}

fn tenant_unsettled(state: &State, tenant: &Tenant, namespace: Option<&Namespace>) -> Option<String> {
    let trouble = state.trouble_of(tenant.id).map(|trouble| trouble.kind);
    let later = namespace.zip(tenant.phase.binding()).is_some_and(|(namespace, binding)| namespace.epoch > binding.epoch);
    if later && state.level() < FeatureLevel::OBSERVED_FACTS {
        // The namespace has an epoch that a restore has undone. Below this feature level, the service cannot adopt such a tenant.
        return None;
    }
    // After a waiver, a tenant that was handed over since the backup may run in the waived cluster. It stays stopped, and shows a trouble.
    let is_handed_over = later && namespace.is_some_and(|namespace| namespace.handed_over.is_some());
    if is_handed_over && trouble == Some(TroubleKind::Blocked) {
        return None;
    }
    // The unfinished copy is all that is left of the tenant's data, so only an operator deletes it.
    let cause = state.trouble_of(tenant.id).and_then(|trouble| trouble.cause());
    if cause == Some(TroubleCause::UnfinishedCopy) && namespace.is_some_and(|namespace| namespace.receiving && namespace.pods == Pods::None)
    {
        return None;
    }
    let pods = namespace.map_or(Pods::None, |namespace| namespace.pods);
    let is_lost = namespace.is_some_and(|namespace| namespace.volumes.values().any(|volume| !volume.exists));
    let lost = trouble == Some(TroubleKind::VolumeLost);
    if is_lost && !lost && state.level() >= FeatureLevel::OBSERVED_FACTS && matches!(tenant.phase, Phase::Bound { .. }) {
        return Some("a volume is lost, but the service does not know it".to_owned());
    }
    let lost = lost || is_lost;
    match (tenant.phase, tenant.spec.desired) {
        (Phase::Bound { running, .. }, Desired::Running) if !lost => {
            if pods != Pods::Running {
                return Some("it should run, but does not".to_owned());
            }
            if state.sleep_of(tenant.id).is_some_and(|sleep| sleep.order.is_some()) {
                return Some("its order is not answered".to_owned());
            }
            (!running).then(|| "it runs, but the service does not know it".to_owned())
        }
        (Phase::Bound { running, .. }, _) => {
            if pods != Pods::None {
                return Some("it should be stopped, but runs".to_owned());
            }
            running.then(|| "it is stopped, but the service does not know it".to_owned())
        }
        (Phase::Retained { .. }, _) => (pods != Pods::None).then(|| "it is deleted, but runs".to_owned()),
        (Phase::Releasing { .. } | Phase::Purging { .. }, _) => Some("its removal does not finish".to_owned()),
        (Phase::Moving(_), _) => Some("its migration does not end".to_owned()),
        (Phase::Pending { .. }, _) => None,
    }
}
