//! Handles agents' events: their work in clusters, their faults, and clusters that cannot reach the placement service.

use std::collections::VecDeque;

use roadstead_consensus::interface::Ticket;
use roadstead_core::apply::{Applied, Change};
use roadstead_core::model::intent::ClusterIntent;
use roadstead_core::model::migration::Stage;
use roadstead_core::model::{Ask, ClusterId, Name, Phase, Request, Revision, Tenant, Timestamp, leader_principal};
use roadstead_core::reconcile::{Action, Part};

use super::World;
use super::events::{AgentEvent, Attempt, CallerEvent, Event, FaultEvent, MachineEvent, Work};
use crate::agent::Agent;
use crate::backup::BackupIntents;
use crate::caller::{Kind, Task};
use crate::cluster::{ActionError, Call, Namespace};
use crate::focus::Focus;
use crate::network::Micros;
use crate::planted::PlantedFault;
use crate::shared_disks;

/// Typical time between two reconciliations of an agent.
const RECONCILE_EVERY_US: Micros = 120_000;
/// Shortest and longest time for which a cluster is silent.
const SILENCE_US: (Micros, Micros) = (500_000, 6_000_000);
/// Shortest and longest time of a long silence, which usually lasts until the faults end.
const LONG_SILENCE_US: (Micros, Micros) = (5_000_000, 14_000_000);
/// Percentage of silences that are long.
const LONG_SILENCE_PERCENT: u64 = 50;
/// Percentage of stops for a move during which the source becomes silent.
const SILENT_SOURCE_PERCENT: u64 = 35;
/// Percentage of reports that are about the growth of node groups.
const GROWTH_PERCENT: u64 = 4;
/// Percentage of reports that are about the readiness of tenants, in runs about roll-outs.
const READINESS_PERCENT: u64 = 40;
/// Percentage of reports that are about sleep, in runs with sleepers.
const SLEEP_PERCENT: u64 = 25;
/// Percentage of reports that are about backups, if there is any news.
const BACKUPS_PERCENT: u64 = 50;
/// Percentage of reports that are about movers, if any mover has changed.
const MOVERS_PERCENT: u64 = 50;
/// Percentage of reports that are about the findings of movers, if any finding is new.
const FINDINGS_PERCENT: u64 = 50;
/// Percentage of reports that are about shared storage, if a move waits for such a report.
const STORAGE_PERCENT: u64 = 40;
/// Percentage of those occasions on which an agent reports its driver instead.
const DRIVER_PERCENT: u64 = 25;

impl World {
    pub(super) fn handle_agent_event(&mut self, caller: usize, event: AgentEvent) -> Result<(), String> {
        match event {
            AgentEvent::Reconcile { boot } => self.reconcile(caller, boot),
            AgentEvent::Action(work) => self.act(caller, *work),
            AgentEvent::CopyEnds(copy) => self.copy_ends(caller, *copy),
            AgentEvent::LateIntent(intent) => {
                self.receive_intent(caller, *intent);
                Ok(())
            }
        }
    }

    /// The caller's agent; `None` for clients and the operator.
    pub(super) fn agent(&mut self, caller: usize) -> Option<&mut Agent> {
        match &mut self.callers[caller].kind {
            Kind::Agent(agent) => Some(agent),
            Kind::Client | Kind::Operator(_) => None,
        }
    }

    /// The callers that are agents of a cluster.
    pub(super) fn agents_of(&self, cluster: usize) -> Vec<usize> {
        let is_its_agent = |kind: &Kind| matches!(kind, Kind::Agent(agent) if agent.cluster == cluster);
        self.callers.iter().enumerate().filter(|(_, caller)| is_its_agent(&caller.kind)).map(|(number, _)| number).collect()
    }

    /// Starts or restarts an agent.
    pub(super) fn start_agent(&mut self, caller: usize) {
        let Kind::Agent(agent) = &mut self.callers[caller].kind else { return };
        agent.start(&self.clusters[agent.cluster], self.now, self.planted);
        let boot = agent.boot;
        self.record("agent", &[caller as u64, boot], || format!("agent {caller} starts"));
        self.callers[caller].job = None;
        self.callers[caller].serial += 1;
        let serial = self.callers[caller].serial;
        self.schedule(1_000, Event::Caller(caller, CallerEvent::NextTask { serial }));
        self.schedule(5_000, Event::Agent(caller, AgentEvent::Reconcile { boot }));
    }

    /// An agent observes its cluster, decides, and begins work.
    fn reconcile(&mut self, caller: usize, boot: u64) -> Result<(), String> {
        let (now, planted) = (self.now, self.planted);
        let mut rng = self.rng.fork();
        let Kind::Agent(agent) = &mut self.callers[caller].kind else { return Ok(()) };
        if !agent.runs || agent.boot != boot {
            return Ok(());
        }
        let until = agent.paused_until;
        if until > now {
            self.schedule_at(until, Event::Agent(caller, AgentEvent::Reconcile { boot }));
            return Ok(());
        }
        let cluster = &mut self.clusters[agent.cluster];
        cluster.advance(now);
        let mut begun = Vec::new();
        // Sometimes recording the generation fails, and sometimes the agent decides on an old observation.
        if !rng.percent(self.profile.action_failure_percent) && agent.record_generation(cluster, planted) {
            if !agent.has_observed() || !rng.percent(25) {
                agent.observe(cluster, now, planted);
            }
            let deleted;
            (begun, deleted) = agent.begin_work(cluster, now);
            self.stats.approved_removals +=
                self.cluster_checks.check_removals(agent.cluster, &agent.intent, &deleted, &agent.limits, Timestamp(now / 1000))?;
        }
        let generation = agent.intent.generation;
        self.begin_copies(caller);
        self.advance_backups(caller)?;
        self.stats.concurrent_agents += u64::from(!begun.is_empty() && self.other_agent_is_working(caller));
        for (tenant, actions) in begun {
            let mut remaining: VecDeque<Action> = actions.into();
            let Some(action) = remaining.pop_front() else { continue };
            let work = Work { boot, call: Call { generation, tenant, action }, remaining };
            let after = rng.between(1_000, self.profile.max_action_us);
            self.schedule(after, Event::Agent(caller, AgentEvent::Action(Box::new(work))));
        }
        let after = rng.between(RECONCILE_EVERY_US / 2, RECONCILE_EVERY_US * 2);
        self.schedule(after, Event::Agent(caller, AgentEvent::Reconcile { boot }));
        Ok(())
    }

    /// Whether the other agent of an agent's cluster is working.
    fn other_agent_is_working(&self, caller: usize) -> bool {
        matches!(&self.callers[self.other_agent(caller)].kind, Kind::Agent(agent) if agent.is_working())
    }

    /// The other agent of an agent's cluster.
    pub(super) fn other_agent(&self, caller: usize) -> usize {
        self.first_agent + ((caller - self.first_agent) ^ 1)
    }

    /// An action reaches its cluster, even if the agent has stopped in the meantime.
    fn act(&mut self, caller: usize, work: Work) -> Result<(), String> {
        let Work { boot, mut call, mut remaining } = work;
        let (now, planted) = (self.now, self.planted);
        let Kind::Agent(agent) = &mut self.callers[caller].kind else { return Ok(()) };
        let (number, id) = (agent.cluster, call.tenant.id);
        let mut rng = self.rng.fork();
        let fails = rng.percent(self.profile.action_failure_percent);
        self.clusters.iter_mut().for_each(|cluster| cluster.advance(now));
        let before = self.clusters[number].namespaces.get(&id).cloned();
        let mut result = Err(ActionError::Retry);
        // Half of the failed actions take effect nevertheless.
        if !fails || rng.percent(50) {
            result = self.clusters[number].act(&call, now, planted != Some(PlantedFault::ActOnOlderIntents));
            self.cluster_checks.check_action(number, before.as_ref(), &call, &self.clusters, &mut self.move_checks)?;
            let deleted = std::mem::take(&mut self.clusters[number].deleted_disks);
            if !self.cluster_checks.is_damaged(id) {
                shared_disks::check_deleted(id, &deleted, &self.clusters)?;
            }
            self.stats.actions += u64::from(result.is_ok());
            if result.is_ok() && call.action == Action::Put(Part::Workloads) {
                self.focused.rollout_checks.workloads_applied(&call.tenant);
                if let Some(ready_at) = self.clusters[number].namespaces.get(&id).and_then(Namespace::ready_at) {
                    self.promises.pods_started(&call.tenant, ready_at);
                }
            }
        }
        if fails {
            result = Err(ActionError::Retry);
        }
        self.record("act", &[caller as u64, id.0, u64::from(result.is_ok())], || {
            format!("agent {caller} in cluster {number}, tenant {id}: {:?} of {}: {result:?}", call.action, call.generation)
        });
        let Kind::Agent(agent) = &mut self.callers[caller].kind else { return Ok(()) };
        if !agent.runs || agent.boot != boot {
            return Ok(());
        }
        match result {
            Ok(()) => match remaining.pop_front() {
                Some(action) if agent.may_continue(&call.tenant) || planted == Some(PlantedFault::ActOnOlderIntents) => {
                    (call.generation, call.action) = (agent.intent.generation, action);
                    let at = now.max(agent.paused_until) + rng.between(1_000, self.profile.max_action_us);
                    self.schedule_at(at, Event::Agent(caller, AgentEvent::Action(Box::new(Work { boot, call, remaining }))));
                    return Ok(());
                }
                Some(_) => {}
                None => agent.memory.record_success(id),
            },
            Err(ActionError::Stale) => agent.read_generation(&self.clusters[number]),
            Err(ActionError::Retry) => agent.memory.record_failure(id, Timestamp(now / 1000), None),
        }
        agent.end_work(id);
        Ok(())
    }

    /// An agent receives an intent, either as the answer to its read or as a late copy.
    pub(super) fn receive_intent(&mut self, caller: usize, (intent, backups): (ClusterIntent, BackupIntents)) {
        let now = self.now;
        self.record("intent", &[caller as u64, intent.generation.index, intent.tenants.len() as u64], || {
            format!("agent {caller} receives the intent of {} with {} tenants", intent.generation, intent.tenants.len())
        });
        let Kind::Agent(agent) = &mut self.callers[caller].kind else { return };
        if agent.runs && agent.paused_until <= now {
            self.stats.outdated_intents += u64::from(intent.generation < self.clusters[agent.cluster].generation);
            agent.receive_intent(intent, backups, caller);
        }
    }

    /// An agent's next report, if it may report now.
    pub(super) fn next_report(&mut self, number: usize) -> Option<Task> {
        let (now, planted) = (self.now, self.planted);
        let caller = &mut self.callers[number];
        let Kind::Agent(agent) = &mut caller.kind else { return None };
        if !agent.runs || agent.paused_until > now {
            return None;
        }
        let cluster = &mut self.clusters[agent.cluster];
        cluster.advance(now);
        if !agent.record_generation(cluster, planted) {
            return None;
        }
        if cluster.shares_storage
            && caller.rng.percent(STORAGE_PERCENT)
            && let Some(ask) = agent.report_storage(cluster, caller.rng.percent(DRIVER_PERCENT))
        {
            return Some(Task::Request(ask));
        }
        if self.profile.sleeps && caller.rng.percent(SLEEP_PERCENT) {
            return Some(Task::Request(agent.report_sleep(cluster, &mut caller.rng)));
        }
        if self.profile.focus.is_some_and(Focus::has_rollouts) && caller.rng.percent(READINESS_PERCENT) {
            return Some(Task::Request(agent.report_readiness(cluster, now)));
        }
        if self.profile.focus == Some(Focus::Backups)
            && caller.rng.percent(BACKUPS_PERCENT)
            && let Some(ask) = agent.report_backups(cluster)
        {
            return Some(Task::Request(ask));
        }
        if self.profile.lasting_error_percent > 0
            && caller.rng.percent(FINDINGS_PERCENT)
            && let Some(ask) = agent.report_findings(cluster)
        {
            return Some(Task::Request(ask));
        }
        if caller.rng.percent(GROWTH_PERCENT) {
            return Some(Task::Request(agent.report_growth(cluster, &mut caller.rng)));
        }
        if caller.rng.percent(MOVERS_PERCENT)
            && let Some(ask) = agent.report_movers(cluster)
        {
            return Some(Task::Request(ask));
        }
        let (ask, complete) = agent.report(cluster, now, planted, &mut caller.rng)?;
        if let Some(incarnation) = complete {
            self.cluster_checks.full_report(incarnation, cluster);
        }
        Some(Task::Request(ask))
    }

    /// A fault of a random agent or its cluster: the agent restarts or pauses, both agents run at once, or an object is deleted by hand.
    pub(super) fn agent_fault(&mut self) {
        let cluster = self.rng.below(self.clusters.len() as u64) as usize;
        let agents = self.agents_of(cluster);
        let Some(caller) = self.rng.pick(&agents).copied() else { return };
        let drawn = self.rng.below(100);
        match drawn {
            0..40 => self.start_agent(caller),
            40..58 => {
                let until = self.now + self.rng.between(100_000, 3_000_000);
                self.record("agent pause", &[caller as u64], || format!("agent {caller} is paused"));
                if let Some(agent) = self.agent(caller) {
                    agent.paused_until = until;
                }
            }
            58..80 => {
                self.record("agents", &[cluster as u64], || format!("both agents of cluster {cluster} run"));
                for caller in agents {
                    if !self.agent(caller).is_some_and(|agent| agent.runs) {
                        self.start_agent(caller);
                    }
                }
            }
            _ => {
                let (mut rng, all) = (self.rng.fork(), drawn >= 95);
                let now = self.now;
                self.clusters[cluster].advance(now);
                if let Some(tenant) = self.clusters[cluster].delete_by_hand(&mut rng, all) {
                    self.cluster_checks.deleted_by_hand(cluster, tenant, all);
                    self.record("harm", &[tenant.0], || {
                        let object = if all { "namespace" } else { "first volume" };
                        format!("the {object} of tenant {tenant} in cluster {cluster} is deleted by hand")
                    });
                }
            }
        }
    }

    /// Some clusters cannot reach the placement service for a while. Sometimes this affects only the cluster that a tenant is leaving.
    pub(super) fn silence_clusters(&mut self) {
        let left = self.cluster_being_left().filter(|_| self.rng.percent(50));
        for cluster in 0..self.clusters.len() {
            if !left.map_or_else(|| self.rng.percent(50), |left| left == cluster) {
                continue;
            }
            let is_long = left.is_some() || self.rng.percent(LONG_SILENCE_PERCENT);
            self.silence(cluster, if is_long { LONG_SILENCE_US } else { SILENCE_US });
        }
    }

    /// Sometimes disconnects a source cluster just when it is ordered to stop a tenant, so that an operator must confirm the stop.
    pub(super) fn silence_source_after_step(&mut self, applied: &Applied) {
        let is_stopped = |tenant: &Tenant| matches!(tenant.phase, Phase::Moving(moving) if moving.stage == Stage::Quiesce);
        for change in &applied.changes {
            let Change::Tenant { before: Some(before), after: Some(after), .. } = change else { continue };
            let may_fail = !self.faults_ended && self.profile.weights.silence > 0;
            if !(may_fail && is_stopped(after) && !is_stopped(before) && self.rng.percent(SILENT_SOURCE_PERCENT)) {
                continue;
            }
            let source = after.phase.binding().and_then(|binding| self.newest_state()?.cluster_by_id(binding.cluster));
            if let Some(cluster) = source.and_then(|source| self.clusters.iter().position(|cluster| cluster.name == source.spec.name)) {
                self.silence(cluster, LONG_SILENCE_US);
            }
        }
    }

    fn silence(&mut self, cluster: usize, (shortest, longest): (Micros, Micros)) {
        let until = self.now + self.rng.between(shortest, longest);
        self.record("silence", &[cluster as u64, until], || format!("cluster {cluster} cannot reach the placement service"));
        self.clusters[cluster].silent_until = until;
    }

    /// Counts clusters that an entry marks as silent or as no longer silent. Only a service with a planted fault reacts to a silent
    /// cluster.
    pub(super) fn silence_changed(&mut self, machine: usize, applied: &Applied) {
        for change in &applied.changes {
            let Change::Cluster { before: Some(before), after: Some(after) } = change else { continue };
            self.stats.ended_silences += u64::from(before.silent && !after.silent);
            if before.silent || !after.silent {
                continue;
            }
            self.stats.silences += 1;
            if !self.faults_ended {
                let after = self.rng.between(100_000, 1_000_000);
                self.schedule(after, Event::Fault(FaultEvent::ConfirmStop));
            }
            let name = &after.spec.name;
            self.record("silent", &[u64::from(after.id.0)], || format!("cluster {name} is marked as silent"));
            for ask in self.faulty_reaction(machine, after.id, name) {
                self.request_by_leader(machine, ask);
            }
        }
    }

    /// Requests with which a faulty service would react to a silent cluster.
    fn faulty_reaction(&self, machine: usize, cluster: ClusterId, name: &Name) -> Vec<Ask> {
        let Some(replica) = &self.machines[machine].replica else { return Vec::new() };
        match self.planted {
            Some(PlantedFault::ForgetSilentClusters) => vec![Ask::DeleteCluster { name: name.clone(), forget: true }],
            Some(PlantedFault::ReleaseSilentTenants) => {
                let release = |tenant: Tenant| Ask::ReleaseTenant { name: tenant.spec.name, purge: false, expected: None };
                replica.state().tenants_of_cluster(cluster).map(release).collect()
            }
            Some(_) | None => Vec::new(),
        }
    }

    /// Sends a replica a request whose principal is the leader. No caller gets the answer.
    pub(super) fn request_by_leader(&mut self, machine: usize, ask: Ask) {
        self.last_ticket += 1;
        let (ticket, task) = (Ticket(self.last_ticket), Task::Request(ask.clone()));
        let attempt =
            Attempt { caller: 0, serial: u64::MAX, key: None, floor: Revision::default(), retry: None, known_outcome: None, task };
        self.attempts.insert(ticket, attempt);
        let target = &mut self.machines[machine];
        target.inbox.push((ticket, Request { principal: leader_principal(), retry: None, ask }));
        let boot = target.boot;
        self.schedule(1_000, Event::Machine(machine, MachineEvent::HandOverRequests { boot }));
    }

    /// Ends all faults of agents and clusters. One agent per cluster continues.
    pub(super) fn end_agent_faults(&mut self) {
        for cluster in 0..self.clusters.len() {
            self.clusters[cluster].silent_until = 0;
            let agents = self.agents_of(cluster);
            let continues = agents.iter().copied().find(|caller| matches!(&self.callers[*caller].kind, Kind::Agent(agent) if agent.runs));
            for caller in agents {
                let Some(agent) = self.agent(caller) else { continue };
                (agent.runs, agent.paused_until) = (Some(caller) == continues, 0);
                // After this point no operator approves removals, so remove the limit.
                agent.limits.removals = usize::MAX;
                // End all back-offs, because a back-off may last longer than the time allowed for the recovery.
                agent.intent.tenants.iter().for_each(|tenant| agent.memory.retry_now(tenant.id));
            }
        }
        (self.profile.action_failure_percent, self.profile.late_intent_percent) = (0, 0);
    }
}
