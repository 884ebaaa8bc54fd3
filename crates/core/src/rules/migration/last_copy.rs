//! Copies that are all that is left of a volume. Requires [`FeatureLevel::LAST_COPIES`].
//!
//! The loss of a detached volume does not stop the tenant, and must not hide or be hidden by another trouble. So it is no trouble in the
//! tenant's facts: the agent reports the volume with the UID [`crate::model::VolumeUid::LOST`].

use super::lost_data::rescued_by;
use super::{has_lost_data, lost_detached, old_volumes};
use crate::model::migration::Stage;
use crate::model::{ClassVersion, FeatureLevel, Phase, Tenant};
use crate::state::State;

/// If a tenant has lost a detached volume that its old volumes still include: the cause and the next steps, as a message for people.
#[must_use]
pub fn detached_loss(state: &State, tenant: &Tenant) -> Option<String> {
    lost_detached(state, tenant.id).next()?;
    old_volumes(state, tenant).iter().rev().filter(|copy| !copy.is_being_deleted()).find_map(|copy| {
        let (volume, name) = (rescued_by(state, tenant.id, &copy.facts)?, &tenant.spec.name);
        let cluster = &state.cluster_by_id(copy.binding.cluster)?.spec.name;
        Some(format!(
            "its detached volume {volume} is gone, so {cluster} keeps its copy; `roadstead move {name} --to {cluster}` gets the volume \
             back as it was there, and `roadstead migration finish {name} --i-know` gives it up"
        ))
    })
}

/// Why a new class version must not mount its volumes, as a message for people: the tenant would be stopped for the loss of one of them.
pub(crate) fn mounts_lost_volume(state: &State, tenant: &Tenant, class: &ClassVersion) -> Option<String> {
    let lost =
        lost_detached(state, tenant.id).find(|lost| class.volumes.iter().any(|volume| volume.name_for(&tenant.spec.name) == **lost))?;
    let loss = detached_loss(state, tenant).unwrap_or_else(|| {
        format!("its detached volume {lost} is gone, and no copy has it; for an empty volume, use a version that gives it another name")
    });
    Some(format!("version {} mounts a lost volume: {loss}", class.version))
}

/// Why a migration must not stop its tenant without a confirmation, as a message for people: the target may have only a part of a detached
/// volume, and after the switch that part would count as the volume.
pub(super) fn partly_copied(state: &State, tenant: &Tenant) -> Option<String> {
    let record = state.migration_of(tenant.id).filter(|record| !record.is_loss_accepted && abort_loses_data(state, tenant))?;
    let (volume, name) = (rescued_by(state, tenant.id, &record.other_facts)?, &tenant.spec.name);
    Some(format!(
        "the source has lost the detached volume {volume} during the copy, so the target may have only a part of it; `roadstead migration \
         switch {name} --i-know` keeps that part, and `roadstead migration abort {name} --i-know` deletes it"
    ))
}

/// Whether the source of a tenant's migration is silent, and may thus be lost, while the target has a complete copy of its volumes.
pub(crate) fn may_have_lost_source(state: &State, tenant: &Tenant) -> bool {
    let (Phase::Moving(moving), Some(record)) = (tenant.phase, state.migration_of(tenant.id)) else { return false };
    let is_silent = state.cluster_by_id(moving.source.cluster).is_some_and(|source| source.silent);
    is_silent && record.has_complete_copy() && tenant.spec.requests.total.storage.0 > 0
}

/// Whether an abort of a tenant's migration would delete the only copy of data that the source has lost, may have lost, or is about to lose.
/// Only an operator may abort such a migration, with a confirmation.
#[must_use]
pub fn abort_loses_data(state: &State, tenant: &Tenant) -> bool {
    let (Phase::Moving(moving), Some(record)) = (tenant.phase, state.migration_of(tenant.id)) else { return false };
    // The target of a return keeps its volumes after an abort, and so does an old copy.
    let is_kept = moving.is_return || tenant.old_copies.iter().any(|copy| copy.binding.cluster == moving.target.cluster);
    let is_lost = has_lost_data(state, tenant.id)
        || rescued_by(state, tenant.id, &record.other_facts).is_some()
        || may_have_lost_source(state, tenant);
    state.level() >= FeatureLevel::LAST_COPIES && moving.stage <= Stage::FinalCopy && !is_kept && is_lost && record.has_begun_to_copy()
}
