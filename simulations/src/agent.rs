//! The agent of a simulated cluster: receives intents, observes the cluster, lets [`reconcile()`] decide, and reports.
//!
//! A restart loses everything in memory. The cluster records recent removals and the generation of the newest intent that an agent has
//! acted on. Several agents may work for one cluster without knowing about each other.

use std::collections::BTreeMap;

use roadstead_core::model::intent::{ClusterIntent, TenantIntent};
use roadstead_core::model::migration::Side;
use roadstead_core::model::rollout::{ReadyReport, ReadyTenant};
use roadstead_core::model::shared_storage::{ObservedVolumes, StorageAsk};
use roadstead_core::model::sleep::{SleepCommand, SleepIntent};
use roadstead_core::model::{
    Ask, Capacity, ClusterInfo, GrowthReport, GrowthRoom, Incarnation, Millis, Name, Observation, ObservedFacts, ObservedPhase,
    ObservedTenant, Owner, Report, Requests, Revision, Role, RolloutAsk, ShardId, TenantId, Timestamp, TroubleKind, VolumeUid,
};
use roadstead_core::reconcile::{
    self, Action, ClusterSeen, Condition, Limits, Memory, NamespaceSeen, Round, Step, TenantSeen, VolumeSeen, reconcile,
};

use crate::backup::{BackupIntents, Backups};
use crate::cluster::Cluster;
use crate::fleet;
use crate::mover::Movers;
use crate::network::Micros;
use crate::planted::PlantedFault;
use crate::rng::Rng;
use crate::shared_disks::DRIVER;
use crate::sleep::Sleepers;

/// Time between two complete reports in microseconds. Reports must be repeated, because their effect can change. For example, the report
/// "stopped" has no effect on a hibernated tenant, but completes the deletion once that tenant is deleted.
const FULL_REPORT_EVERY_US: Micros = 3_000_000;

/// The report on one tenant.
#[derive(Clone, Debug, PartialEq)]
struct TenantReport {
    seen: ObservedFacts,
    observed: Option<ObservedPhase>,
}

#[derive(Clone, Debug)]
pub struct Agent {
    /// Number of the agent's cluster.
    pub cluster: usize,
    /// Number of starts so far. Events with a lower number are ignored.
    pub boot: u64,
    /// Whether the agent's process runs.
    pub runs: bool,
    /// The process is paused until this time.
    pub paused_until: Micros,
    /// The last received intent.
    pub intent: ClusterIntent,
    /// The reconciler's memory, such as back-off after failures.
    pub memory: Memory,
    /// Limits on parallel work and removals.
    pub limits: Limits,
    /// Recent removals as last read from the cluster's record.
    recorded_removals: BTreeMap<TenantId, Timestamp>,
    /// The last observation of the cluster.
    observed: ClusterSeen,
    /// Generation of the intent at the time of the last observation.
    observed_with: Revision,
    /// Tenants with actions in progress, each with its intent from the start of the work.
    busy: BTreeMap<TenantId, TenantIntent>,
    /// Copies of the volumes of tenants that move.
    pub movers: Movers,
    pub backups: Backups,
    sleepers: Sleepers,
    /// Reports that the placement service has accepted.
    accepted: BTreeMap<TenantId, TenantReport>,
    /// Reports in the last message, which is not yet answered.
    sent: BTreeMap<TenantId, TenantReport>,
    /// When the next complete report is due.
    next_full_report: Micros,
    /// The incarnation for which the service awaits a report of everything in the cluster, including orphans.
    complete: Option<Incarnation>,
    /// The cluster's CPU in millicores; changes from time to time.
    cpu: u64,
}

impl Agent {
    /// An agent that is not yet started.
    #[must_use]
    pub fn new(cluster: usize, rng: &mut Rng) -> Self {
        let limits = Limits {
            max_changing: rng.between(1, 6) as usize,
            change_timeout: Millis(rng.between(1_000, 4_000)),
            removals: rng.between(1, 5) as usize,
            removals_per_mille: 10,
            removal_window: Millis(rng.between(500, 3_000)),
        };
        Self {
            cluster,
            boot: 0,
            runs: false,
            paused_until: 0,
            intent: ClusterIntent::default(),
            memory: Memory::default(),
            limits,
            recorded_removals: BTreeMap::new(),
            observed: ClusterSeen::default(),
            observed_with: Revision::default(),
            busy: BTreeMap::new(),
            movers: Movers::default(),
            backups: Backups::default(),
            sleepers: Sleepers::default(),
            accepted: BTreeMap::new(),
            sent: BTreeMap::new(),
            next_full_report: 0,
            complete: None,
            cpu: fleet::SMALL_TENANTS * 100,
        }
    }

    /// Starts the agent. The agent's memory contains only the removals that the cluster has recorded.
    pub fn start(&mut self, cluster: &Cluster, now: Micros, planted: Option<PlantedFault>) {
        let mut memory = Memory::default();
        if planted != Some(PlantedFault::ForgetRemovalsOnRestart) {
            memory.restore_removals(cluster.removals.clone(), Timestamp(now / 1000));
        }
        let fresh = Self {
            cluster: self.cluster,
            boot: self.boot + 1,
            runs: true,
            paused_until: 0,
            intent: ClusterIntent::default(),
            memory,
            limits: self.limits,
            recorded_removals: cluster.removals.clone(),
            observed: ClusterSeen { generation: cluster.generation, tenants: BTreeMap::new() },
            observed_with: Revision::default(),
            busy: BTreeMap::new(),
            movers: Movers::default(),
            backups: Backups::default(),
            sleepers: Sleepers::default(),
            accepted: BTreeMap::new(),
            sent: BTreeMap::new(),
            next_full_report: 0,
            complete: None,
            cpu: self.cpu,
        };
        *self = fresh;
    }

    /// Receives an intent, which may be late, duplicated, or from a replica that lags. `number` identifies the agent.
    pub fn receive_intent(&mut self, intent: ClusterIntent, backups: BackupIntents, number: usize) {
        self.backups.follow(&intent, backups);
        self.movers.follow(&intent, (number, self.boot));
        for tenant in &intent.tenants {
            if self.intent_of(tenant.id) != Some(tenant) {
                self.memory.retry_now(tenant.id);
            }
        }
        self.intent = intent;
    }

    /// The last received intent of a tenant.
    #[must_use]
    pub fn intent_of(&self, id: TenantId) -> Option<&TenantIntent> {
        self.intent.tenants.iter().find(|tenant| tenant.id == id)
    }

    /// Records the intent's generation in the cluster, which must happen before any action. Returns `false` if the cluster has recorded a
    /// newer generation. The agent must not act then.
    pub fn record_generation(&mut self, cluster: &mut Cluster, planted: Option<PlantedFault>) -> bool {
        if planted == Some(PlantedFault::ActOnOlderIntents) {
            self.observed.generation = self.intent.generation;
            cluster.generation = cluster.generation.max(self.intent.generation);
            return true;
        }
        if self.intent.generation > self.observed.generation {
            match cluster.record_generation(self.intent.generation) {
                Ok(()) => self.observed.generation = self.intent.generation,
                Err(newer) => self.observed.generation = newer,
            }
        }
        self.intent.generation == self.observed.generation
    }

    /// Whether the cluster was observed since the current intent arrived. An older observation may lack objects that the intent depends on.
    #[must_use]
    pub fn has_observed(&self) -> bool {
        self.observed_with == self.intent.generation
    }

    /// Observes all tenants in the cluster.
    pub fn observe(&mut self, cluster: &Cluster, now: Micros, planted: Option<PlantedFault>) {
        let named = self.intent.tenants.iter().map(|tenant| (tenant.id, cluster.observe(tenant.id, Some(tenant), now)));
        let labelled = cluster.namespaces.keys().filter(|id| self.intent_of(**id).is_none());
        let mut tenants: BTreeMap<TenantId, TenantSeen> = labelled.map(|id| (*id, cluster.observe(*id, None, now))).collect();
        tenants.extend(named);
        if planted == Some(PlantedFault::RecreateLostVolumes) {
            self.intent.tenants.iter_mut().flat_map(|tenant| &mut tenant.volumes).for_each(|volume| volume.uid = None);
        }
        if planted == Some(PlantedFault::IgnoreRemovalLimit) {
            self.intent.tenants.iter_mut().for_each(|tenant| tenant.removal_approved = true);
        }
        if planted == Some(PlantedFault::DeleteOrphans) {
            let orphans = tenants.iter().filter(|(id, _)| self.intent_of(**id).is_none());
            let gone: Vec<TenantIntent> = orphans.filter_map(|(id, seen)| removal_intent(*id, &seen.namespace)).collect();
            self.intent.tenants.extend(gone);
        }
        self.observed.tenants = tenants;
        self.observed_with = self.intent.generation;
    }

    /// Decides the next actions.
    fn reconcile(&mut self, now: Micros) -> Round {
        reconcile(&self.intent, &self.observed, &self.limits, &mut self.memory, Timestamp(now / 1000))
    }

    /// Records new removals in the cluster before they begin. Drops removals that could not be recorded because another agent has changed
    /// the record.
    fn record_removals(&mut self, round: &mut Round, cluster: &mut Cluster, now: Micros) {
        let begun = self.memory.recent_removals().clone();
        if begun.iter().all(|(id, at)| self.recorded_removals.get(id) == Some(at)) {
            return;
        }
        self.recorded_removals = cluster.record_removals(&self.recorded_removals, &begun);
        for (id, step) in &mut round.steps {
            if begun.contains_key(id) && self.recorded_removals.get(id) != begun.get(id) {
                step.actions.retain(|action| *action != Action::Delete);
            }
        }
        self.memory.restore_removals(self.recorded_removals.clone(), Timestamp(now / 1000));
    }

    /// Decides and begins work. Returns the intent and the ordered actions of each tenant with new work, and all tenants that the agent has
    /// decided to delete.
    pub fn begin_work(&mut self, cluster: &mut Cluster, now: Micros) -> (Vec<(TenantIntent, Vec<Action>)>, Vec<TenantId>) {
        let mut round = self.reconcile(now);
        self.record_removals(&mut round, cluster, now);
        let mut work = Vec::new();
        let deletes = |(id, step): &(TenantId, Step)| step.actions.contains(&Action::Delete).then_some(*id);
        let deleted = round.steps.iter().filter_map(deletes).collect();
        for (id, step) in round.steps {
            if !self.busy.contains_key(&id)
                && let Some(tenant) = self.intent.tenants.iter().find(|tenant| tenant.id == id)
                && let Some(seen) = self.observed.tenants.get(&id)
            {
                self.backups.begin(tenant, seen, &step, Timestamp(now / 1000));
            }
            if step.actions.is_empty() || self.busy.contains_key(&id) {
                continue;
            }
            if let Some(intent) = self.intent_of(id).cloned() {
                self.busy.insert(id, intent.clone());
                work.push((intent, step.actions));
            }
        }
        (work, deleted)
    }

    /// Whether work that began with this intent may continue, because the intent has not changed.
    #[must_use]
    pub fn may_continue(&self, intent: &TenantIntent) -> bool {
        self.intent.generation == self.observed.generation && self.intent_of(intent.id) == Some(intent)
    }

    /// Ends the work on a tenant.
    pub fn end_work(&mut self, id: TenantId) {
        self.busy.remove(&id);
    }

    /// Whether work on any tenant is in progress.
    #[must_use]
    pub fn is_working(&self) -> bool {
        self.runs && !self.busy.is_empty()
    }

    /// Learns from the cluster's record that another agent has acted on a newer generation.
    pub fn read_generation(&mut self, cluster: &Cluster) {
        self.observed.generation = self.observed.generation.max(cluster.generation);
    }

    /// Records that the placement service has accepted the last report. `complete` is the incarnation for which the service awaits a
    /// complete report, if any.
    pub fn report_accepted(&mut self, complete: Option<Incarnation>) {
        self.accepted.append(&mut self.sent);
        self.movers.report_accepted();
        self.complete = complete;
    }

    /// Forgets all accepted reports, so that the agent reports everything again. Needed when the agent changes to another replica, whose
    /// state may lack the reports.
    pub fn forget_reports(&mut self) {
        self.accepted.clear();
        self.sent.clear();
        self.movers.forget_reports();
    }

    /// Reports the movers that have changed. `None` if nothing has changed.
    pub fn report_movers(&mut self, cluster: &Cluster) -> Option<Ask> {
        let report = self.movers.report(&self.intent, cluster)?;
        // Forget the unanswered report, so that the answer to this message does not count as the answer to that report.
        self.sent.clear();
        Some(report)
    }

    /// Reports the findings of movers that have changed. `None` if nothing has changed.
    pub fn report_findings(&mut self, cluster: &Cluster) -> Option<Ask> {
        let report = self.movers.report_findings(&self.intent, cluster)?;
        // Forget the unanswered report, so that the answer to this message does not count as the answer to that report.
        self.sent.clear();
        Some(report)
    }

    /// Reports the news of backups and restores. `None` if there is none.
    pub fn report_backups(&mut self, cluster: &Cluster) -> Option<Ask> {
        let report = self.backups.report(cluster)?;
        // Forget the unanswered reports, so that the answer to this message does not count as the answer to those reports.
        self.sent.clear();
        self.movers.forget_sent();
        Some(report)
    }

    /// Whether this agent knows the newest generation that any agent of the cluster has acted on.
    #[must_use]
    pub fn knows_generation(&self, cluster: &Cluster) -> bool {
        cluster.generation <= self.observed.generation
    }

    /// Observes the cluster and returns the next report. If the report is complete, also returns the incarnation for which it is complete.
    /// Returns `None` while the agent's intent is outdated.
    pub fn report(
        &mut self,
        cluster: &Cluster,
        now: Micros,
        planted: Option<PlantedFault>,
        rng: &mut Rng,
    ) -> Option<(Ask, Option<Incarnation>)> {
        if now >= self.next_full_report && planted != Some(PlantedFault::NeverRepeatReports) {
            self.next_full_report = now + FULL_REPORT_EVERY_US;
            self.forget_reports();
        }
        let before = (planted == Some(PlantedFault::ReportDuringWork)).then(|| self.observed.tenants.clone());
        self.observe(cluster, now, planted);
        for (id, seen) in before.into_iter().flatten().filter(|(id, _)| self.busy.contains_key(id)) {
            self.observed.tenants.insert(id, seen);
        }
        let complete = self
            .complete
            .filter(|incarnation| planted == Some(PlantedFault::ReportCompleteTooEarly) || self.is_current_in(*incarnation, cluster));
        let round = reconcile(&self.intent, &self.observed, &self.limits, &mut self.memory.clone(), Timestamp(now / 1000));
        if round.stale {
            return None;
        }
        let mut all: BTreeMap<TenantId, TenantReport> = BTreeMap::new();
        for (id, step) in &round.steps {
            let (Some(intent), Some(seen)) = (self.intent_of(*id), self.observed.tenants.get(id)) else { continue };
            let is_idle = planted == Some(PlantedFault::ReportDuringWork) || !self.busy.contains_key(id);
            all.insert(*id, tenant_report(intent, seen, &step.condition, is_idle));
        }
        let news: BTreeMap<_, _> = if complete.is_some() {
            let orphans = round.orphans.iter().filter_map(|id| Some((*id, unnamed_report(*id, self.observed.tenants.get(id)?)?)));
            all.into_iter().chain(orphans).collect()
        } else {
            all.into_iter().filter(|(id, report)| self.accepted.get(id) != Some(report)).collect()
        };
        self.accepted.retain(|id, _| round.steps.iter().any(|(named, _)| named == id));
        let observed = news
            .values()
            .filter_map(|TenantReport { seen, observed }| Some(ObservedTenant { id: seen.id, epoch: seen.epoch, phase: (*observed)? }));
        if rng.percent(10) {
            self.cpu = rng.between(fleet::SMALL_TENANTS / 2, fleet::SMALL_TENANTS * 2) * 100;
        }
        let report = Report {
            cluster: cluster.name.clone(),
            uid: cluster.uid.clone(),
            capacity: Some(Capacity { allocatable: fleet::allocatable(self.cpu), ..Capacity::default() }),
            tenants: observed.collect(),
            by_agent: true,
            complete,
        };
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let (orphans, held_back) = (count(round.orphans.len()), count(round.held_back.len()));
        let info = ClusterInfo { version: cluster.version.to_owned(), orphans, held_back, ..ClusterInfo::default() };
        let tenants = news.values().map(|report| report.seen.clone()).collect();
        self.sent = news;
        self.movers.forget_sent();
        Some((Ask::Observe(Box::new(Observation { report, tenants, info: Some(info) })), complete))
    }

    /// Observes the cluster, and reports each ready tenant with the version of its intent. The server derives the same request from the
    /// class digests in a real agent's report.
    pub fn report_readiness(&mut self, cluster: &Cluster, now: Micros) -> Ask {
        // Forget the unanswered reports, so that the answer to this message does not count as the answer to those reports.
        self.sent.clear();
        self.movers.forget_sent();
        self.observe(cluster, now, None);
        let round = reconcile(&self.intent, &self.observed, &self.limits, &mut self.memory.clone(), Timestamp(now / 1000));
        let ready = round.steps.iter().filter(|(_, step)| step.condition == Condition::Running).filter_map(|(id, _)| self.intent_of(*id));
        let tenants = ready
            .filter(|intent| !self.sleepers.is_asleep(intent.id))
            .map(|intent| ReadyTenant { id: intent.id, epoch: intent.epoch, version: intent.version.clone() })
            .collect();
        Ask::Rollout(RolloutAsk::Ready(Box::new(ReadyReport { cluster: cluster.name.clone(), uid: cluster.uid.clone(), tenants })))
    }

    /// Lets tenants fall asleep and wake, and reports all of them.
    pub fn report_sleep(&mut self, cluster: &Cluster, rng: &mut Rng) -> Ask {
        // Forget the unanswered reports, so that the answer to this message does not count as the answer to those reports.
        self.sent.clear();
        self.movers.forget_sent();
        let tenants = self.sleepers.advance(&self.intent, rng);
        Ask::Sleep(SleepCommand::Report { cluster: cluster.name.clone(), uid: cluster.uid.clone(), tenants })
    }

    /// Reports a random amount by which the cluster's node groups may still grow.
    pub fn report_growth(&mut self, cluster: &Cluster, rng: &mut Rng) -> Ask {
        // Forget the unanswered reports, so that the answer to this message does not count as the answer to those reports.
        self.sent.clear();
        self.movers.forget_sent();
        let total = fleet::allocatable(rng.below(fleet::SMALL_TENANTS) * 100);
        let room = GrowthRoom { total, nodes: Vec::new() };
        Ask::ReportGrowth(Box::new(GrowthReport { cluster: cluster.name.clone(), uid: cluster.uid.clone(), room }))
    }

    /// Reports the volumes of tenants whose moves wait for the choice between copy and hand-over. If there are none, reports the driver of
    /// the shared storage if `with_driver` is set.
    pub fn report_storage(&mut self, cluster: &Cluster, with_driver: bool) -> Option<Ask> {
        let is_asked =
            |tenant: &&TenantIntent| tenant.awaits_choice() && tenant.copy.as_ref().is_some_and(|copy| copy.side == Side::Source);
        let observed =
            |tenant: &TenantIntent| ObservedVolumes { id: tenant.id, epoch: tenant.epoch, volumes: cluster.volume_facts(tenant) };
        let tenants: Vec<ObservedVolumes> = self.intent.tenants.iter().filter(is_asked).map(observed).collect();
        if tenants.is_empty() && !with_driver {
            return None;
        }
        // Forget the unanswered reports, so that the answer to this message does not count as the answer to those reports.
        self.sent.clear();
        self.movers.forget_sent();
        let (cluster, uid) = (cluster.name.clone(), cluster.uid.clone());
        Some(Ask::Storage(if tenants.is_empty() {
            StorageAsk::ReportDrivers { cluster, uid, drivers: vec![DRIVER.to_owned()] }
        } else {
            StorageAsk::ReportVolumes { cluster, uid, tenants }
        }))
    }

    /// Whether both the intent and the generation recorded in the cluster belong to this incarnation. If so, no action of an earlier
    /// incarnation can begin.
    fn is_current_in(&self, incarnation: Incarnation, cluster: &Cluster) -> bool {
        self.intent.generation.incarnation >= incarnation && cluster.generation == self.intent.generation
    }
}

/// The report on a tenant that the intent names. While actions are in progress (`is_idle` is `false`), the tenant is never reported as
/// stopped or gone.
fn tenant_report(intent: &TenantIntent, seen: &TenantSeen, condition: &Condition, is_idle: bool) -> TenantReport {
    let uid = |volume: &VolumeSeen| match volume {
        VolumeSeen::Present { uid, .. } | VolumeSeen::Deleting { uid } => Some(*uid),
        VolumeSeen::NeverCreated | VolumeSeen::Lost => None,
    };
    let own = seen.volumes.iter().filter(|_| !reconcile::finds_orphan(intent, seen));
    let volumes: Vec<(Name, VolumeUid)> = own.filter_map(|(name, volume)| Some((name.clone(), uid(volume)?))).collect();
    let observed = reconcile::observed_phase(intent, seen, condition).filter(|observed| is_idle || *observed == ObservedPhase::Running);
    let trouble = match condition {
        Condition::Running | Condition::Stopped | Condition::Absent | Condition::Progressing(_) | Condition::Late(_) => None,
        Condition::VolumeLost(name) => Some((TroubleKind::VolumeLost, name.to_string())),
        Condition::SecretLost(name) => Some((TroubleKind::SecretLost, name.to_string())),
        Condition::HeldBack => Some((TroubleKind::HeldBack, String::new())),
        Condition::Blocked(why) => Some((TroubleKind::Blocked, why.clone())),
    };
    if let NamespaceSeen::Ours(epoch) = seen.namespace
        && epoch > intent.epoch
    {
        return TenantReport { seen: ObservedFacts { id: intent.id, epoch, volumes, trouble }, observed: Some(reconcile::presence(seen)) };
    }
    TenantReport { seen: ObservedFacts { id: intent.id, epoch: intent.epoch, volumes, trouble }, observed }
}

/// The report on a namespace whose tenant the intent does not name.
fn unnamed_report(id: TenantId, seen: &TenantSeen) -> Option<TenantReport> {
    let NamespaceSeen::Ours(epoch) = seen.namespace else { return None };
    let observed = reconcile::presence(seen);
    Some(TenantReport { seen: ObservedFacts { id, epoch, volumes: Vec::new(), trouble: None }, observed: Some(observed) })
}

/// The intent with which a faulty agent would remove a namespace that no intent names.
fn removal_intent(id: TenantId, home: &NamespaceSeen) -> Option<TenantIntent> {
    let NamespaceSeen::Ours(epoch) = *home else { return None };
    let name = fleet::name("orphan");
    Some(TenantIntent {
        id,
        epoch,
        shard: ShardId(0),
        role: Role::Absent,
        name: name.clone(),
        owner: Owner::new("nobody").expect("simulated owners are valid"),
        class: name,
        version: String::new(),
        values: String::new(),
        hostnames: Vec::new(),
        volumes: Vec::new(),
        requests: Requests::default(),
        removal_approved: false,
        adoption: None,
        refill: None,
        deny_egress: false,
        sleep: SleepIntent::default(),
        spare: None,
        links: Default::default(),
        restore: Default::default(),
        vacated: Default::default(),
        secrets: Default::default(),
        copy: None,
    })
}
