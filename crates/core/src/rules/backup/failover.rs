//! Which tenants of a lost cluster need no backup, because another cluster has the same disks or a newer copy.

use crate::model::backup::RestoreStage;
use crate::model::migration::Stage;
use crate::model::shared_storage::VolumePlan;
use crate::model::{ClusterId, FeatureLevel, Phase, Tenant};
use crate::rules::migration::{migration_of, place_without, was_changed_in};
use crate::rules::shared_storage::volume_plan;
use crate::state::State;

/// The other cluster of a move, if it has claims for all disks. After a change of the tenant, that cluster may lack a volume or secret.
pub(crate) fn keeps_disks_in(state: &State, tenant: &Tenant) -> Option<ClusterId> {
    let (moving, record) = migration_of(state, tenant).filter(|_| state.level() >= FeatureLevel::SURVIVING_DISKS)?;
    let (_, other) = place_without(state, moving.serving().cluster, tenant)?;
    let names_all = !matches!(moving.stage, Stage::Cleanup | Stage::RollBack) && volume_plan(state, tenant.id) == VolumePlan::AllReattached;
    let key = state.secret_key(other.cluster);
    let has_secrets = state.secrets_of(tenant.id).is_none_or(|all| all.given.values().all(|secret| secret.copy_for(key).is_some()));
    (names_all && has_secrets && !record.has_lost_copy() && !was_changed_in(state, tenant, &record)).then_some(other.cluster)
}

/// Whether a failover writes a tenant's backup over its copy in this cluster.
pub(crate) fn replaces_copy(state: &State, tenant: &Tenant, copy: ClusterId) -> bool {
    let Some((point, lost)) = state.recovery_point(tenant.id).zip(tenant.phase.binding()) else { return false };
    // This copy may have been read while the tenant wrote.
    let is_live = matches!(tenant.phase, Phase::Moving(it) if it.target.cluster == copy && !it.stage.is_switched() && !it.is_return);
    let is_worse =
        is_live && state.level() >= FeatureLevel::LOST_CLUSTERS || point.revision >= lost.epoch || was_given_up(state, tenant, copy);
    state.restore_of(tenant.id).is_some() || is_worse && keeps_disks_in(state, tenant) != Some(copy)
}

/// Whether the tenant was restored after it had left its old copy in this cluster.
fn was_given_up(state: &State, tenant: &Tenant, cluster: ClusterId) -> bool {
    let last = state.backups_of(tenant.id).and_then(|it| it.restore.as_ref()).filter(|it| it.stage == RestoreStage::Done);
    let is_later = last.zip(tenant.old_copy_in(cluster)).is_some_and(|(restore, copy)| restore.id > copy.migration);
    is_later && state.level() >= FeatureLevel::RESTORES_AFTER_MOVES
}
