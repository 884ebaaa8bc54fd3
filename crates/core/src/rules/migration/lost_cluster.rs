//! Which copies of their data the tenants of a lost cluster have elsewhere. [`crate::apply`] uses this module, so its results never change.

use std::collections::BTreeMap;

use super::old_copy::{best_copy, fallback_in};
use super::{half_written, has_data, migration_of};
use crate::ledger::Ledger;
use crate::model::migration::{Moving, Side, Stage};
use crate::model::{
    Binding, ClusterId, FeatureLevel, Kind, Name, ObservedPhase, Phase, Rejection, Role, Share, Tenant, TenantId, in_use, places,
};
use crate::state::State;

/// For each tenant that should run in the cluster `lost`: the cluster with the intact copy that it gets when `lost` is forgotten. Also
/// returns the ledger afterwards, which does not count the tenants without such a copy.
///
/// Tenants get the room beside their old copies in the order in which `forget` handles them.
pub(crate) fn surviving_copies(state: &State, lost: ClusterId) -> (BTreeMap<TenantId, ClusterId>, Ledger) {
    let (mut copies, mut ledger) = (BTreeMap::new(), state.ledger().clone());
    for tenant in state.tenants_of_cluster(lost) {
        let serves_there = tenant.is_served_by(lost);
        let (mut kept, mut copy) = (places(&tenant), other_side(state, &tenant).filter(|_| serves_there));
        ledger.remove_places(&tenant.spec, &kept);
        kept.retain(|place| place.binding.cluster != lost && (!serves_there || copy.is_some()));
        ledger.add_places(&tenant.spec, &kept);
        if let Some((_, place)) = fallback_in(state, &ledger, &tenant, lost).filter(|_| serves_there && copy.is_none()) {
            ledger.add(&tenant.spec, Share::Full, place.cluster, place.shard);
            copy = Some(place.cluster);
        }
        copies.extend(copy.map(|cluster| (tenant.id, cluster)));
    }
    ledger.remove_cluster(lost);
    (copies, ledger)
}

/// The other cluster of a moving tenant, if that cluster has a complete copy of the volumes.
fn other_side(state: &State, tenant: &Tenant) -> Option<ClusterId> {
    let (Phase::Moving(moving), Some(migration)) = (tenant.phase, state.migration_of(tenant.id)) else { return None };
    let other = places(tenant).into_iter().find(|place| place.binding.cluster != moving.serving().cluster)?;
    let is_complete =
        if moving.stage.is_switched() || moving.is_return { !migration.has_lost_copy() } else { migration.has_complete_copy() };
    let has_better = half_written(state, tenant).is_some() && best_copy(state, tenant, moving.serving().cluster).is_some();
    (is_complete && !has_better && other.role != Role::Absent).then_some(other.binding.cluster)
}

/// The migration of a tenant, and its other place if the tenant can stay there after `cluster` is gone for good.
pub(crate) fn place_without(state: &State, cluster: ClusterId, tenant: &Tenant) -> Option<(Moving, Binding)> {
    let (moving, record) = migration_of(state, tenant)?;
    let left = match moving.side_of(cluster)? {
        Side::Target => moving.source,
        Side::Source if moving.stage.is_switched() => moving.target,
        // The target of a return still has the volumes from before the first move.
        Side::Source if moving.is_return && !record.has_lost_copy() => moving.target,
        // An abort has deleted the copy.
        Side::Source
            if moving.stage == Stage::RollBack
                && moving.target_seen == Some(ObservedPhase::Absent)
                && state.level() >= FeatureLevel::LAST_COPIES =>
        {
            return None;
        }
        // The last complete round is all that is left of the tenant's data.
        Side::Source => record.has_complete_copy().then_some(moving.target)?,
    };
    Some((moving, left))
}

/// Checks that every tenant that depends on an old copy when the cluster `lost` is forgotten has room beside that copy. Without room, the
/// tenant would start with empty or broken volumes although intact ones exist.
pub(crate) fn check_room_beside_copies(state: &State, name: &Name, lost: ClusterId) -> Result<(), Rejection> {
    let mut ledger = state.ledger().clone();
    for tenant in state.tenants_of_cluster(lost).filter(|tenant| depends_on_old_copy(state, tenant, lost)) {
        let Some(copy) = best_copy(state, &tenant, lost) else { continue };
        ledger.remove_places(&tenant.spec, &places(&tenant));
        let Some((_, place)) = fallback_in(state, &ledger, &tenant, lost) else {
            let other = state.cluster_name(copy.binding.cluster);
            let problem = format!(
                "tenant {} has its last intact copy in {other}, which has no room to run it; make room there, or delete the tenant first",
                tenant.spec.name
            );
            return Err(in_use(Kind::Cluster, name.as_str(), problem));
        };
        ledger.add(&tenant.spec, Share::Full, place.cluster, place.shard);
    }
    Ok(())
}

/// Whether only old copies can have the data of a tenant that is not deleted, after the cluster `lost` is gone.
fn depends_on_old_copy(state: &State, tenant: &Tenant, lost: ClusterId) -> bool {
    matches!(tenant.phase, Phase::Bound { .. } | Phase::Moving(Moving { deletion: None, .. }))
        && tenant.old_copy_in(lost).is_none()
        && places(tenant).iter().any(|place| has_data(state, tenant, place.binding.cluster))
        && (place_without(state, lost, tenant).is_none() || broken_source(state, tenant, lost).is_some())
}

/// The cluster that a tenant has left for the cluster `lost`, if it has lost a volume or is deleting its volumes, or if a return has half
/// overwritten them.
pub(crate) fn broken_source(state: &State, tenant: &Tenant, lost: ClusterId) -> Option<ClusterId> {
    let (moving, record) = migration_of(state, tenant)?;
    if moving.is_return && moving.serving().cluster == lost && half_written(state, tenant).is_some() {
        return Some(moving.target.cluster);
    }
    let is_needed = moving.stage.is_switched() && moving.target.cluster == lost && !tenant.phase.is_purged();
    (is_needed && (record.has_lost_copy() || moving.stage == Stage::Cleanup)).then_some(moving.source.cluster)
}
