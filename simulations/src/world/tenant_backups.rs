//! Runs about backups of tenants: the operator's requests, and the steps of the agents' jobs.

use roadstead_core::model::backup::BackupCommand;
use roadstead_core::model::{Ask, Phase, Tenant, Timestamp, TroubleCause};
use roadstead_core::state::State;

use super::World;
use crate::backup::{Surroundings, date};
use crate::backup_checks::{check_expiry, check_overwrite};
use crate::caller::Kind;
use crate::cluster::{Cluster, Namespace};

/// Percentage of the steps of jobs in which the store fails, until the faults end.
const STORE_FAILURE_PERCENT: u64 = 8;
/// Percentage of an agent's reconciliations in which a job makes no progress.
const SLOW_STEP_PERCENT: u64 = 25;

impl World {
    /// The operator's next request: a failover, a backup, a restore or an abort.
    pub(super) fn manage_backups(&mut self, state: &State) -> Option<Ask> {
        self.lose_cluster();
        self.fail_over(state).or_else(|| Some(Ask::Backup(Box::new(self.draw_backup_command(state)?))))
    }

    fn draw_backup_command(&mut self, state: &State) -> Option<BackupCommand> {
        let tenants = state.backed_up().filter(|id| state.recovery_point(*id).is_some()).filter_map(|id| state.tenant_by_id(id));
        let (restoring, others): (Vec<Tenant>, Vec<Tenant>) = tenants.partition(|tenant| state.restore_of(tenant.id).is_some());
        if self.faults_ended {
            let waits =
                |tenant: &Tenant| state.trouble_of(tenant.id).is_some_and(|trouble| trouble.cause() == Some(TroubleCause::FindsOwnVolumes));
            if let Some(tenant) = restoring.into_iter().find(waits) {
                return Some(BackupCommand::AbortRestore(tenant.spec.name));
            }
            let tenant = state.tenants_after(None).find(|tenant| self.has_forgotten_write(state, tenant))?;
            return self.draw_restore(state, &tenant);
        }
        let rng = &mut self.focused.rng;
        let tenant = match rng.below(100) {
            0..15 => return Some(BackupCommand::Request(rng.pick(&others)?.spec.name.clone())),
            15..30 => return Some(BackupCommand::AbortRestore(rng.pick(&restoring)?.spec.name.clone())),
            30..45 => rng.pick(&restoring)?,
            _ => rng.pick(&others)?,
        };
        self.draw_restore(state, tenant)
    }

    /// Whether a restore of the service has undone the start of the stage `Write`. The tenant then stays stopped until its next restore.
    fn has_forgotten_write(&self, state: &State, tenant: &Tenant) -> bool {
        let Phase::Bound { binding, .. } = tenant.phase else { return false };
        let is_home = |cluster: &&Cluster| state.cluster(cluster.name.as_str()).is_some_and(|known| known.id == binding.cluster);
        let namespace = self.clusters.iter().find(is_home).and_then(|cluster| cluster.namespaces.get(&tenant.id));
        state.restore_of(tenant.id).is_none() && namespace.is_some_and(|it| it.receiving && it.epoch > binding.epoch)
    }

    fn draw_restore(&mut self, state: &State, tenant: &Tenant) -> Option<BackupCommand> {
        let backups = self.focused.store.get(&state.backups_of(tenant.id)?.repository.as_ref()?.name)?;
        let intact: Vec<_> = backups.iter().filter(|(_, backup)| backup.is_intact).collect();
        Some(BackupCommand::Restore(tenant.spec.name.clone(), self.focused.rng.pick(&intact)?.0.clone()))
    }

    /// Advances an agent's jobs, and checks what they overwrite and what expires.
    pub(super) fn advance_backups(&mut self, caller: usize) -> Result<(), String> {
        if let Kind::Agent(agent) = &self.callers[caller].kind {
            for intent in agent.backups.intents() {
                self.stats.focused.expired_backups += check_expiry(intent, &mut self.focused.store, date(Timestamp(self.now / 1000)))?;
            }
        }
        for (id, work) in self.agent(caller).map(|agent| agent.backups.jobs()).unwrap_or_default() {
            let Kind::Agent(agent) = &mut self.callers[caller].kind else { break };
            let (cluster, store, rng) = (&mut self.clusters[agent.cluster], &mut self.focused.store, &mut self.focused.rng);
            if cluster.is_lost || rng.percent(SLOW_STEP_PERCENT) {
                continue;
            }
            let data = |cluster: &Cluster| cluster.namespaces.get(&id).map(Namespace::existing_data).unwrap_or_default();
            let (before, store_fails) = (data(cluster), !self.faults_ended && rng.percent(STORE_FAILURE_PERCENT));
            let mut around = Surroundings { cluster, store, generation: agent.intent.generation, store_fails, planted: self.planted };
            let (news, after) = (agent.backups.advance(id, &mut around), data(cluster));
            let name = agent.intent_of(id).expect("a job ends when its tenant leaves the intent").name.clone();
            self.record("backup", &[caller as u64, id.0], || {
                format!("agent {caller}, tenant {id} ({name}): {work:?}, {before:?} to {after:?}: {news:?}")
            });
            if before != after {
                self.stats.focused.overwritten_volumes += check_overwrite(name.as_str(), &before, &after, &self.focused.store)?;
                self.move_checks.restored(id, after, self.now);
            }
        }
        Ok(())
    }
}
