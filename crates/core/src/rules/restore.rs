//! The wait for all clusters after a restore, and what their reports prove about places that the backup does not know.

use crate::model::migration::Moving;
use crate::model::{
    Cluster, ClusterId, Epoch, FeatureLevel, Incarnation, ObservedPhase, ObservedTenant, Phase, Place, Rejection, Role, Tenant, places,
};
use crate::state::State;

/// Rejects a command while any cluster has not reported since a restore.
pub(crate) fn check_fence(state: &State) -> Result<(), Rejection> {
    match state.fenced_count() {
        0 => Ok(()),
        waiting => Err(Rejection::Fenced { waiting }),
    }
}

/// Whether a pending tenant may be bound to a cluster because the cluster reports the tenant. `cluster` is the cluster's record before the
/// report.
///
/// Such a binding is allowed only from a restore until every cluster has reported. At any other time, a cluster could obtain the values of
/// a pending tenant by reporting that tenant.
pub(crate) fn may_be_adopted(state: &State, cluster: &Cluster) -> bool {
    is_restoring(state, cluster) || state.level() < FeatureLevel::ADOPT_ONLY_AFTER_RESTORE
}

/// Whether the service still waits for clusters to report after a restore. `cluster` is the record from before the current report, so the
/// result is also true for the last of these reports.
pub(crate) fn is_restoring(state: &State, cluster: &Cluster) -> bool {
    cluster.fenced || state.fenced_count() > 0
}

/// Whether a cluster reports a tenant with a newer epoch than the tenant's binding has. This happens if the tenant was bound again after
/// the restored backup was taken.
pub(crate) fn has_later_epoch(state: &State, place: &Place, seen: &ObservedTenant) -> bool {
    // A purge may have begun before the newer epoch was known: while a waived cluster was away, the retention time of the backup may have
    // ended for a tenant that was undeleted since.
    seen.phase.has_latest_data()
        && (place.role != Role::Absent || state.level() >= FeatureLevel::RESTORED_DELETIONS)
        && state.level() >= FeatureLevel::OBSERVED_FACTS
        && seen.epoch > place.binding.epoch
}

/// Whether a purge finds volumes that a forgotten restore of the tenant has begun to write. The agent needs a newer epoch to remove them.
pub(crate) fn purges_forgotten_write(state: &State, place: &Place, seen: &ObservedTenant) -> bool {
    let is_half_written = seen.phase == ObservedPhase::Receiving && seen.epoch > place.binding.epoch && state.backups_of(seen.id).is_some();
    is_half_written && place.role == Role::Absent && state.fenced_count() == 0 && state.level() >= FeatureLevel::LOST_CLUSTERS
}

/// The phase of a moving tenant after a cluster's report; `None` if the report changes nothing. For `is_restoring`, see
/// [`Moving::observed`].
pub(crate) fn moving_after(
    state: &State,
    tenant: &Tenant,
    cluster: ClusterId,
    seen: &ObservedTenant,
    is_restoring: bool,
) -> Option<Moving> {
    let Phase::Moving(mut moving) = tenant.phase else { return None };
    let is_newer = seen.epoch > moving.binding(moving.side_of(cluster)?).epoch;
    if is_newer && !tenant.phase.is_purged() && state.level() >= FeatureLevel::RESTORED_DELETIONS {
        // A cluster that has handed the tenant over has the only complete copy until its target has started the tenant.
        let may_be_latest = seen.phase.has_latest_data() || seen.phase == ObservedPhase::HandedOver;
        // This report comes too late to be compared with the others. With a new epoch, the migration would delete or overwrite the volumes.
        if may_be_latest && !is_restoring && has_waiver(state) && cluster != moving.serving().cluster {
            return None;
        }
        // The deletion gave the serving cluster its epoch, so the tenant was undeleted after the backup.
        if seen.phase.has_latest_data() && seen.epoch > moving.serving().epoch {
            moving.deletion = None;
        }
    }
    moving.observed(cluster, seen, tenant.spec.desired, is_restoring, state.revision())
}

/// Whether an operator has waived a report since the last restore.
pub(crate) fn has_waiver(state: &State) -> bool {
    state.records.waived_in.get(&()).is_some_and(|waived| *waived == state.incarnation())
}

/// Whether the tenant moved to the reporting cluster after the backup was taken, so that the restored state has no place for it there.
pub(crate) fn has_moved(state: &State, cluster: &Cluster, tenant: &Tenant, seen: &ObservedTenant) -> bool {
    seen.phase.has_latest_data()
        && is_newer_place(tenant, seen.epoch)
        && is_restoring(state, cluster)
        && state.level() >= FeatureLevel::MIGRATION
}

/// Whether this epoch is newer than all of the tenant's places, and so was assigned after the backup. Always false for a tenant that is
/// being purged, because a purge cannot be undone.
pub(crate) fn is_newer_place(tenant: &Tenant, epoch: Epoch) -> bool {
    let places = places(tenant);
    let is_purged = !places.is_empty() && places.iter().all(|place| place.role == Role::Absent || place.is_old_copy());
    !is_purged && places.iter().all(|place| epoch > place.binding.epoch)
}

/// Whether the service waits for a list of rented clusters that was made in this incarnation.
pub(crate) fn ends_wait_for_orders(state: &State, incarnation: Incarnation) -> bool {
    state.records.awaited_orders.get(&()).is_some_and(|awaited| awaited.0 == incarnation)
}
