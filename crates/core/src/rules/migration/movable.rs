//! Whether a tenant may begin to move, and which targets are excluded.

use super::blocked_targets;
use crate::model::migration::MoveOptions;
use crate::model::shared_storage::Way;
use crate::model::{Binding, Cluster, ClusterId, FeatureLevel, Kind, Rejection, Tenant, Timestamp};
use crate::rules::conflict::{Engagement, Operation, check_free, conflict, engagements};
use crate::rules::maintenance::{Closed, Schedule};
use crate::rules::shared_storage::{can_reattach, way_of_next_move, why_no_reattachment};
use crate::state::{State, settled_place};

/// Checks that a tenant's phase and its old copies allow a move to `target`. `way` is the way that the request named, if any.
pub(crate) fn check_departure(state: &State, tenant: &Tenant, target: ClusterId, way: Option<Way>) -> Result<(), Rejection> {
    let binding = settled_place(state, tenant).ok_or(Rejection::Stale)?;
    let way = way.unwrap_or_else(|| way_of_next_move(state, tenant));
    let is_blocked = blocked_targets(state, tenant, way).iter().any(|(cluster, _)| *cluster == target);
    // Only the leader refuses an unfinished copy, and a failover must be able to leave one behind.
    let is_engaged = engagements(state, tenant).any(|it| it != Engagement::UnfinishedCopy && conflict(Operation::Move, it).is_some());
    if target == binding.cluster || is_blocked || is_engaged {
        return Err(Rejection::Stale);
    }
    Ok(())
}

/// Checks the maintenance windows of a tenant, of its cluster, and of its target if that is known.
pub(crate) fn check_windows(
    state: &State,
    tenant: &Tenant,
    to: Option<ClusterId>,
    options: &MoveOptions,
    now: Timestamp,
) -> Result<(), Closed> {
    let clusters: Vec<ClusterId> = tenant.phase.binding().map(|binding| binding.cluster).into_iter().chain(to).collect();
    if options.needs_maintenance_window() { Schedule::of(state, Some(tenant), &clusters).check(now) } else { Ok(()) }
}

/// Checks that a tenant can begin to move. Returns the tenant's present place.
pub(crate) fn check_movable(state: &State, tenant: &Tenant) -> Result<Binding, Rejection> {
    if state.level() < FeatureLevel::MIGRATION {
        return Err(refused(tenant, "not every replica can move tenants yet; upgrade all replicas first"));
    }
    check_free(state, tenant, Operation::Move)?;
    settled_place(state, tenant).ok_or(Rejection::Stale)
}

pub(crate) fn refused(tenant: &Tenant, problem: &str) -> Rejection {
    Rejection::InUse { kind: Kind::Tenant, name: tenant.spec.name.to_string(), problem: problem.to_owned() }
}

/// The clusters to which a tenant's volumes cannot move in this way.
///
/// # Errors
/// The volumes cannot move to the cluster `to`, or to any cluster.
pub(crate) fn excluded_targets<'a>(
    state: &'a State,
    tenant: &Tenant,
    source: ClusterId,
    to: Option<ClusterId>,
    way: Way,
) -> Result<Vec<&'a Cluster>, Rejection> {
    if way != Way::Reattach {
        return Ok(Vec::new());
    }
    let refusal = |why: &str| refused(tenant, &format!("its volumes cannot be handed over: {why}"));
    if let Some(why) = to.and_then(|to| why_no_reattachment(state, source, to)) {
        return Err(refusal(&why));
    }
    let others = state.clusters().map(|cluster| &**cluster).filter(|cluster| cluster.id != source);
    let (reaching, excluded): (Vec<&Cluster>, Vec<&Cluster>) = others.partition(|cluster| can_reattach(state, source, cluster.id));
    if reaching.is_empty() {
        return Err(refusal(
            "no other cluster reaches its storage; set `sharedStorage` for both clusters, and join them with --shared-storage",
        ));
    }
    Ok(excluded)
}
