//! Copies of volumes from one cluster to another. The data does not pass through the placement service.

use std::collections::BTreeSet;

use roadstead_core::model::TenantId;

use super::World;
use super::events::{AgentEvent, Event};
use crate::caller::Kind;
use crate::cluster::{Data, Namespace, Pods};
use crate::mover::Copy;
use crate::network::Micros;
use crate::planted::PlantedFault;

/// Shortest and longest time of a round.
const ROUND_US: (Micros, Micros) = (5_000, 400_000);
/// By which factor lasting errors are rarer in the many rounds before the final round.
const EARLY_ERRORS_DIVISOR: u64 = 5;

impl World {
    /// Begins the rounds that an agent's movers can begin.
    pub(super) fn begin_copies(&mut self, caller: usize) {
        let (now, pause, taken) = (self.now, self.profile.round_pause_us, self.volumes_in_use_by_other(caller));
        let Kind::Agent(agent) = &mut self.callers[caller].kind else { return };
        let cluster = &mut self.clusters[agent.cluster];
        let copies: Vec<Copy> =
            agent.intent.tenants.iter().filter_map(|tenant| agent.movers.begin_round(tenant, cluster, &taken, now, pause)).collect();
        for copy in copies {
            let after = self.rng.between(ROUND_US.0, ROUND_US.1);
            self.schedule(after, Event::Agent(caller, AgentEvent::CopyEnds(Box::new(copy))));
        }
    }

    /// Tenants whose volumes the movers of the cluster's other agent use. Only one process at a time can use a volume.
    fn volumes_in_use_by_other(&self, caller: usize) -> BTreeSet<TenantId> {
        match &self.callers[self.other_agent(caller)].kind {
            Kind::Agent(agent) if agent.runs => agent.movers.in_use(),
            Kind::Agent(_) | Kind::Client | Kind::Operator(_) => BTreeSet::new(),
        }
    }

    /// A round ends: the target has written the data, and the source receives the result.
    pub(super) fn copy_ends(&mut self, source: usize, copy: Copy) -> Result<(), String> {
        let (now, id) = (self.now, copy.tenant.id);
        let Some(target) = copy.tenant.copy.as_ref().and_then(|copy| copy.peer_address.parse::<usize>().ok()) else { return Ok(()) };
        let paused_until = [source, target].map(|caller| self.agent(caller).map_or(0, |agent| agent.paused_until)).into_iter().max();
        if let Some(until) = paused_until.filter(|until| *until > now) {
            self.schedule_at(until, Event::Agent(source, AgentEvent::CopyEnds(Box::new(copy))));
            return Ok(());
        }
        let failure_percent = self.profile.action_failure_percent;
        let source_exists = self.agent(source).is_some_and(|agent| agent.runs && agent.movers.with_certificate(id, copy.source).is_some());
        // If the connection breaks, the target keeps what it has written so far.
        let lasting_percent = self.profile.lasting_error_percent / if copy.is_final { 1 } else { EARLY_ERRORS_DIVISOR };
        let is_hopeless = lasting_percent > 0 && !self.faults_ended && self.rng.percent(lasting_percent);
        let is_broken = !source_exists || is_hopeless || self.rng.percent(failure_percent);
        let received = self.receive_copy(target, &copy, is_broken)?;
        self.record("copy", &[id.0, copy.number.into(), u64::from(received.is_some())], || {
            let Copy { number, is_final, began, data, .. } = &copy;
            format!(
                "round {number} of tenant {id} from agent {source} to {target}, final {is_final}, {data:?} read at {began}: {received:?}"
            )
        });
        let answer_lost = self.rng.percent(failure_percent);
        let Kind::Agent(agent) = &mut self.callers[source].kind else { return Ok(()) };
        let cluster = &mut self.clusters[agent.cluster];
        let may_hand_over = agent.knows_generation(cluster);
        let Some(mover) = agent.movers.with_certificate(id, copy.source) else { return Ok(()) };
        // After the last round, the source first records that the tenant was handed over, so that the tenant does not start here again.
        let has_same_volumes = received.as_ref().is_some_and(|data| data.keys().eq(copy.data.keys()));
        let is_complete = has_same_volumes && !is_broken && !answer_lost;
        if is_complete && (!copy.is_final || (may_hand_over && cluster.hand_over(&copy.tenant))) {
            mover.complete(&copy, &copy.data, now);
        } else if is_hopeless {
            self.stats.lasting_errors += 1;
            mover.give_up();
        } else {
            mover.fail(if received.is_some() && !has_same_volumes { "the target has other volumes" } else { "" });
        }
        Ok(())
    }

    /// The target receives a round. Returns what its volumes contain afterwards; `None` if the target refuses the round. If the target has
    /// other volumes than the source, nothing is written.
    fn receive_copy(&mut self, target: usize, copy: &Copy, is_broken: bool) -> Result<Option<Data>, String> {
        let (now, id, taken) = (self.now, copy.tenant.id, self.volumes_in_use_by_other(target));
        let accepts_all = self.planted == Some(PlantedFault::AcceptOldCopies);
        let mut rng = self.rng.fork();
        let Kind::Agent(agent) = &mut self.callers[target].kind else { return Ok(None) };
        let Some(tenant) = agent.intent_of(id).filter(|_| agent.runs && !taken.contains(&id)).cloned() else { return Ok(None) };
        let is_expected = tenant.copy.as_ref().and_then(|copy| copy.peer) == Some(copy.source);
        let mover = agent.movers.with_certificate(id, copy.target).filter(|_| is_expected);
        if mover.is_none() && !accepts_all {
            return Ok(None);
        }
        let names: Vec<_> = copy.data.keys().filter(|name| copy.disks.iter().all(|disk| disk.volume != **name)).collect();
        let lost = rng.pick(&names).copied().filter(|_| is_broken || rng.percent(self.profile.lost_write_percent));
        let cluster = &mut self.clusters[agent.cluster];
        cluster.advance(now);
        let Some(data) = cluster.receive(&tenant, &copy.data, lost, !accepts_all) else { return Ok(None) };
        let runs = |namespace: &Namespace| namespace.pods != Pods::None && data.keys().eq(copy.data.keys());
        if cluster.namespaces.get(&id).is_some_and(runs) {
            return Err(format!("the volumes of tenant {id} in cluster {} received data while the tenant runs there", cluster.name));
        }
        if let Some(mover) = mover.filter(|_| !is_broken && data.keys().eq(copy.data.keys())) {
            cluster.accept_disks(&tenant, &copy.disks, copy.is_final);
            self.stats.handed_over_disks += if copy.is_final { copy.disks.len() as u64 } else { 0 };
            mover.complete(copy, &data, now);
            self.move_checks.copied(id, &data);
        }
        Ok(Some(data))
    }
}
