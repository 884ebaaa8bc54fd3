//! The end of a run: after the faults have ended, the group must answer all callers and agree, and the clusters must match the state.

use std::collections::BTreeSet;

use roadstead_consensus::member::Membership;

use super::World;
use crate::backup_checks;
use crate::caller::Caller;
use crate::cluster_checks::orphans;
use crate::focus::Focus;
use crate::linearizable;
use crate::network::Micros;

/// Time for the recovery after the faults have ended.
const RECOVERY_US: Micros = 40_000_000;
/// The deadline of the recovery is extended as long as the slowest replica applies at least one entry within this time.
const STANDSTILL_US: Micros = 5_000_000;
/// Longest time for the recovery, even if the slowest replica still makes progress.
const MAX_RECOVERY_US: Micros = 3 * RECOVERY_US;
/// Time between two comparisons of the clusters with the state. A comparison reads every tenant, so it costs more than most events.
const COMPARE_EVERY_US: Micros = 200_000;

/// The deadline of the recovery, which moves while the slowest replica makes progress.
pub(super) struct Recovery {
    deadline: Micros,
    latest: Micros,
    /// Last entry that the slowest replica has applied.
    slowest: u64,
    /// Number of moves that have begun or ended in a run about plans.
    moves: u64,
    next_comparison: Micros,
}

impl World {
    pub(super) fn recovery(&self) -> Recovery {
        let faults_end = self.profile.faults_end_us;
        Recovery { deadline: faults_end + RECOVERY_US, latest: faults_end + MAX_RECOVERY_US, slowest: 0, moves: 0, next_comparison: 0 }
    }

    /// Whether the run is over: faults have ended, callers have their answers, replicas agree, and clusters match the newest state.
    pub(super) fn is_settled(&self, recovery: &mut Recovery) -> bool {
        if self.now < recovery.next_comparison || !self.faults_ended || !self.callers.iter().all(Caller::is_done) || !self.replicas_agree()
        {
            return false;
        }
        recovery.next_comparison = self.now + COMPARE_EVERY_US;
        self.unsettled_cluster().is_none()
    }

    /// Checks that the run does not exceed its deadline.
    ///
    /// # Errors
    /// Which callers, replicas or clusters have not recovered.
    pub(super) fn check_progress(&self, recovery: &mut Recovery) -> Result<(), String> {
        let slowest = self.machines.iter().map(|machine| machine.applied).min().unwrap_or(0);
        if self.faults_ended && slowest > recovery.slowest {
            // A follower that missed many entries may need more time than the others.
            recovery.deadline = recovery.deadline.max(self.now + STANDSTILL_US).min(recovery.latest);
            recovery.slowest = slowest;
        }
        let moves = self.stats.focused.planned_moves + self.stats.focused.drained + self.stats.moves + self.stats.aborted_moves;
        if self.profile.focus.is_some_and(Focus::has_plans) && std::mem::replace(&mut recovery.moves, moves) < moves {
            // With small limits, tenants move one after the other.
            recovery.deadline = recovery.deadline.max(self.now + RECOVERY_US);
            recovery.latest = recovery.latest.max(recovery.deadline);
        }
        if self.now > recovery.deadline { Err(self.missing_progress()) } else { Ok(()) }
    }

    /// The members that the most advanced replica knows.
    pub(super) fn membership(&self) -> Membership {
        let newest = self.replicas().max_by_key(|replica| replica.state().revision());
        newest.map(|replica| replica.membership().clone()).unwrap_or_default()
    }

    fn replicas_agree(&self) -> bool {
        let membership = self.membership();
        let mut revisions = membership.ids().into_iter().map(|id| {
            let machine = self.members.get(&id).map(|machine| &self.machines[*machine])?;
            let replica = machine.replica.as_ref().filter(|replica| replica.id() == id)?;
            Some(replica.state().revision())
        });
        let first = revisions.next().flatten();
        first.is_some_and(|first| first.index >= self.history.last)
            && revisions.all(|revision| revision == first)
            && membership.learners.is_empty()
    }

    /// The first difference between the clusters and the newest state, or a roll-out or plan that has not ended.
    fn unsettled_cluster(&self) -> Option<String> {
        let state = self.newest_state()?;
        let in_clusters = || backup_checks::unsettled(state).or_else(|| self.cluster_checks.unsettled(state, &self.clusters));
        self.unsettled_loss(state).or_else(in_clusters).or_else(|| self.unsettled_cloud(state)).or_else(|| self.unsettled_focus())
    }

    /// Checks at the end of a run that no acknowledged write is lost, that replicas have the same state, and that registers were
    /// linearizable.
    pub(super) fn check_end(&mut self) -> Result<(), String> {
        let membership = self.membership();
        (self.stats.orphans, self.stats.running_orphans) = self.newest_state().map_or((0, 0), |state| orphans(state, &self.clusters));
        let mut digests = BTreeSet::new();
        for id in membership.ids() {
            let replica = self.members.get(&id).and_then(|machine| self.machines[*machine].replica.as_ref());
            let replica = replica.ok_or("a member does not run at the end")?;
            let state = replica.state();
            if state.revision() < self.acknowledged {
                return Err(format!("revision {} was acknowledged, but the group ends at {}", self.acknowledged, state.revision()));
            }
            digests.insert(state.digest());
        }
        if digests.len() > 1 {
            return Err("replicas have different states at the end".to_owned());
        }
        if !self.restored {
            for (register, operations) in &self.registers {
                if !linearizable::check(operations) {
                    return Err(format!(
                        "the {} operations on {register} are not linearizable; the last one is {:?}",
                        operations.len(),
                        operations.last()
                    ));
                }
            }
        }
        Ok(())
    }

    /// Why the run does not end.
    fn missing_progress(&self) -> String {
        let waiting: Vec<String> =
            self.callers.iter().filter(|caller| !caller.is_done()).map(|caller| caller.principal.to_string()).collect();
        let replicas: Vec<String> = self
            .machines
            .iter()
            .map(|machine| {
                format!(
                    "machine {} at entry {} in term {}{}",
                    machine.number,
                    machine.applied,
                    machine.status.term,
                    if machine.status.leading { ", leading" } else { "" }
                )
            })
            .collect();
        let unsettled = self.unsettled_cluster().unwrap_or_default();
        let clusters = self.newest_state().into_iter().flat_map(|state| state.clusters());
        let awaited: Vec<&str> = clusters.filter(|cluster| cluster.fenced).map(|cluster| cluster.spec.name.as_str()).collect();
        format!(
            "no recovery after the faults ended: callers {waiting:?} wait for answers; {replicas:?}; the last entry is {}; \
             a restore awaits {awaited:?}; {unsettled}",
            self.history.last
        )
    }
}
