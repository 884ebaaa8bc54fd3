//! What backups ask of requests about tenants and classes.

use crate::model::backup::{BackupCommand, BackupPolicy, StoreSpec};
use crate::model::{FeatureLevel, Kind, Rejection, TenantSpec, invalid, not_found};
use crate::state::State;

pub(crate) fn check_backups_supported(state: &State) -> Result<(), Rejection> {
    if state.level() >= FeatureLevel::BACKUPS { Ok(()) } else { Err(invalid("backup", "needs newer replicas: upgrade all of them first")) }
}

pub(super) fn check_counter_supported(state: &State, command: &BackupCommand) -> Result<(), Rejection> {
    let is_refused = command.has_counter() && state.level() < FeatureLevel::KEPT_BACKUPS;
    if is_refused { Err(invalid("backup.counter", "needs newer replicas: upgrade all of them first")) } else { Ok(()) }
}

pub(crate) fn check_recovery_supported(state: &State, field: &str, is_used: bool) -> Result<(), Rejection> {
    if is_used && state.level() < FeatureLevel::RECOVERY {
        Err(invalid(field, "needs newer replicas: upgrade all of them first"))
    } else {
        Ok(())
    }
}

/// Checks the policy of a class, or the one that holds for a `tenant`.
pub(crate) fn check_backup_policy(state: &State, policy: Option<&BackupPolicy>, tenant: Option<&TenantSpec>) -> Result<(), Rejection> {
    let Some(BackupPolicy { store, verify, .. }) = policy else { return Ok(()) };
    check_backups_supported(state)?;
    check_recovery_supported(state, "backup.verify", verify.is_some())?;
    let store = state.backup_store(store).ok_or_else(|| not_found(Kind::BackupStore, store.as_str()))?;
    tenant.map_or(Ok(()), |tenant| check_residency(&store.spec, tenant))
}

pub(super) fn check_residency(store: &StoreSpec, tenant: &TenantSpec) -> Result<(), Rejection> {
    let Some(needed) = tenant.constraints.residency.as_ref().filter(|needed| **needed != store.residency) else { return Ok(()) };
    Err(invalid("spec.backup.store", format!("tenant {} needs the residency {needed:?}, which store {} lacks", tenant.name, store.name)))
}
