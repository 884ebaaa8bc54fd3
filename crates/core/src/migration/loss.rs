//! Which copies of their data the tenants of a lost cluster have elsewhere. [`crate::apply`] uses this module, so its results never change.

use std::collections::BTreeMap;

use super::{best_copy, fallback_in, half_written};
use crate::id::{ClusterId, TenantId};
use crate::ledger::Ledger;
use crate::occupancy::{Role, Share, places};
use crate::state::State;
use crate::tenant::{Phase, Tenant};

/// For each tenant that should run in the cluster `lost`: the cluster with the intact copy that it gets when `lost` is forgotten. Also
/// returns the ledger afterwards, which does not count the tenants without such a copy.
///
/// Tenants get the room beside their old copies in the order in which `forget` handles them.
pub(crate) fn surviving_copies(state: &State, lost: ClusterId) -> (BTreeMap<TenantId, ClusterId>, Ledger) {
    let (mut copies, mut ledger) = (BTreeMap::new(), state.ledger().clone());
    for tenant in state.tenants_of_cluster(lost) {
        let serves_there = tenant.phase.binding().is_some_and(|binding| binding.cluster == lost);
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
