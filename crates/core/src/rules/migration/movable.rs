//! Whether a tenant may begin to move, and which targets are excluded.

use super::blocked_targets;
use super::old_copy::why_source_is_needed;
use crate::model::migration::{MoveOptions, Stage};
use crate::model::shared_storage::Way;
use crate::model::{Binding, Cluster, ClusterId, FeatureLevel, Kind, Phase, Rejection, Tenant, Timestamp, UNFINISHED_COPY};
use crate::rules::maintenance::{Closed, Schedule};
use crate::rules::shared_storage::{can_reattach, way_of_next_move, why_no_reattachment};
use crate::state::{State, settled_place};

/// Checks that a tenant's phase and its old copies allow a move to `target`. `way` is the way that the request named, if any.
pub(crate) fn check_departure(state: &State, tenant: &Tenant, target: ClusterId, way: Option<Way>) -> Result<(), Rejection> {
    let binding = settled_place(state, tenant).ok_or(Rejection::Stale)?;
    let way = way.unwrap_or_else(|| way_of_next_move(state, tenant));
    let is_blocked = blocked_targets(state, tenant, way).iter().any(|(cluster, _)| *cluster == target);
    if target == binding.cluster
        || is_blocked
        || tenant.spec.is_spare()
        || why_source_is_needed(state, tenant).is_some()
        || state.restore_of(tenant.id).is_some()
    {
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
    let refused = |problem: &str| Err(refused(tenant, problem));
    if state.level() < FeatureLevel::MIGRATION {
        return refused("not every replica can move tenants yet; upgrade all replicas first");
    }
    crate::rules::check_not_restoring(state, tenant)?;
    crate::rules::spare::check_not_spare(tenant)?;
    match tenant.phase {
        Phase::Bound { .. } if state.trouble_of(tenant.id).is_some_and(|trouble| trouble.why == UNFINISHED_COPY) => {
            refused(UNFINISHED_COPY)
        }
        Phase::Bound { binding, .. } => Ok(binding),
        Phase::Moving(_) if let Some(binding) = settled_place(state, tenant) => {
            why_source_is_needed(state, tenant).map_or(Ok(binding), |why| refused(&why))
        }
        Phase::Pending { .. } => refused("it waits for room and is in no cluster yet"),
        Phase::Moving(moving) if moving.deletion.is_none() && moving.stage == Stage::Soak => refused(
            "its last move is in the soak time; end that with `roadstead migration finish`, or return with `roadstead migration back`",
        ),
        Phase::Moving(moving) if moving.deletion.is_none() && moving.stage == Stage::RollBack => {
            refused("its last move is being rolled back; try again when `roadstead get migrations` no longer lists it")
        }
        Phase::Moving(moving) if moving.deletion.is_none() && moving.stage.is_switched() => {
            refused("it moves already, and was switched; wait for that move with `roadstead wait migration`")
        }
        Phase::Moving(moving) if moving.deletion.is_none() => {
            refused("it moves already; wait for that move, or end it with `roadstead migration abort`")
        }
        phase if phase.is_purged() && state.level() >= FeatureLevel::COMPLETE_DRAINS => {
            refused("it has been deleted, and is being removed")
        }
        Phase::Moving(_) | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => {
            refused("it has been deleted; undelete it first")
        }
    }
}

/// The trouble of a tenant, if its agent would refuse every move because of it. Only an operator's `move` tries it anyway.
pub(crate) fn held_by_trouble(state: &State, tenant: &Tenant) -> Option<String> {
    let trouble = state.trouble_of(tenant.id)?;
    (state.has_lost_volume(tenant.id) || trouble.undone_class_change().is_some()).then(|| trouble.why.clone())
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
