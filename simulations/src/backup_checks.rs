//! Checks restores of tenants. The checks compare the volumes with the store, and do not rely on the stages that agents report.

use roadstead_core::model::backup::RestoreStage;
use roadstead_core::state::State;

use crate::backup::Store;
use crate::cluster::{Data, HALF_WRITTEN, Namespace, Pods};
use crate::focus::FocusStats;
use crate::transition::Transition;

/// Checks a tenant's volumes before and after a step of a restore. Returns how many volumes with data were overwritten.
///
/// # Errors
/// The volume whose earlier data is in none of the tenant's backups.
pub fn check_overwrite(tenant: &str, before: &Data, after: &Data, store: &Store) -> Result<u64, String> {
    let mut count = 0;
    for (name, written) in before.iter().filter(|(name, written)| **written > HALF_WRITTEN && after.get(*name) != Some(written)) {
        let repositories = store.iter().filter(|(repository, _)| repository.split('.').next() == Some(tenant));
        if !repositories.flat_map(|(_, backups)| backups.values()).any(|backup| backup.data.get(name) == Some(written)) {
            return Err(format!("a restore overwrites volume {name} of tenant {tenant}, but no backup has its writes until {written}"));
        }
        count += 1;
    }
    Ok(count)
}

/// Must be called right after the action that may have started the pods, because their first write replaces the mark.
#[must_use]
pub fn runs_half_written(namespace: &Namespace) -> bool {
    namespace.pods != Pods::None && namespace.volumes.values().any(|volume| volume.written == HALF_WRITTEN)
}

/// Counts the restores that an entry has ended.
pub fn count_restores(entry: &Transition<'_>, stats: &mut FocusStats) {
    let open = entry.before.backed_up().filter(|id| entry.before.restore_of(*id).is_some());
    for restore in open.filter_map(|id| entry.after.backups_of(id)?.restore.as_ref()) {
        match restore.stage {
            RestoreStage::Done if restore.saved_in.is_some() => stats.restored_in_place += 1,
            RestoreStage::Done => stats.restored_elsewhere += 1,
            RestoreStage::Aborted => stats.aborted_restores += 1,
            RestoreStage::Check | RestoreStage::Save | RestoreStage::Write => {}
        }
    }
}

/// A restore that has not ended although its tenant has a cluster.
#[must_use]
pub fn unsettled(state: &State) -> Option<String> {
    let mut placed = state.backed_up().filter(|id| state.tenant_by_id(*id).is_some_and(|tenant| tenant.phase.binding().is_some()));
    placed.find_map(|id| Some(format!("the restore of tenant {id} does not end: {:?}, {:?}", state.restore_of(id)?, state.trouble_of(id))))
}
