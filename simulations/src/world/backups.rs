//! Backups and restores. Random times almost never hit the short stages of a migration, so some runs also take and restore backups right after
//! a step of a migration.

use roadstead_core::apply::{Applied, Change};
use roadstead_core::model::{EventKind, ObservedPhase, Phase};
use roadstead_core::state::State;

use super::World;
use crate::caller::Task;
use crate::verdict::Stats;

impl World {
    /// The operator restores the last backup, or takes a new one from this machine.
    pub(super) fn back_up_or_restore(&mut self, machine: usize) {
        // After a confirmed stop, a restore may leave an orphan without a record of the handover, which the checks would report.
        let has_confirmed_stop =
            self.clusters.iter().flat_map(|cluster| cluster.namespaces.values()).any(|namespace| namespace.held_in.is_some());
        // A restore would wait for the report of a lost cluster.
        if !self.callers[0].is_done() || has_confirmed_stop || self.clusters.iter().any(|cluster| cluster.is_lost) {
            return;
        }
        if let Some(backup) = self.backup.take().filter(|_| self.rng.percent(60)) {
            self.record("restore", &[backup.revision().index], || format!("the backup of {} is restored", backup.revision()));
            self.restore_kinds = self.newest_state().map(|state| kinds_of_restore(&backup, state)).unwrap_or_default();
            self.operate(Task::Restore(backup));
        } else {
            self.backup = self.machines[machine].replica.as_ref().map(|replica| Box::new(replica.state().clone()));
        }
    }

    /// Sometimes takes or restores a backup after an entry that changed a migration. The riskiest moment for a backup or restore is right
    /// after a handover.
    pub(super) fn back_up_or_restore_after_step(&mut self, machine: usize, applied: &Applied) {
        let weight = |change: &Change| {
            let Change::Tenant { before: Some(before), after: Some(after), .. } = change else { return None };
            let Phase::Moving(moving) = after.phase else { return None };
            let is_handed_over = !moving.stage.is_switched() && moving.source_seen == Some(ObservedPhase::HandedOver);
            (before.phase != after.phase).then_some(if is_handed_over { 10 } else { 1 })
        };
        let Some(weight) = applied.changes.iter().filter_map(weight).max().filter(|_| !self.faults_ended) else { return };
        if self.rng.percent(weight * self.profile.backup_after_step_percent) {
            self.back_up_or_restore(machine);
        }
    }
}

/// The counts that a restore adds to the statistics: whether its backup was taken before, during or after a migration. `replaced` is the
/// state before the restore.
fn kinds_of_restore(backup: &State, replaced: &State) -> Stats {
    let (mut is_before, mut is_during, mut is_after) = (false, false, false);
    for tenant in backup.tenants_after(None) {
        is_during |= matches!(tenant.phase, Phase::Moving(_));
        if matches!(tenant.phase, Phase::Bound { .. }) {
            let mut later = replaced.events_of(tenant.id).0.into_iter().filter(|event| event.revision > backup.revision());
            is_before |= later.any(|event| matches!(event.kind, EventKind::MoveStarted { .. }));
            is_after |= backup.events_of(tenant.id).0.iter().any(|event| matches!(event.kind, EventKind::MoveEnded { .. }));
        }
    }
    Stats {
        restores_before_moves: is_before.into(),
        restores_during_moves: is_during.into(),
        restores_after_moves: is_after.into(),
        ..Stats::default()
    }
}
