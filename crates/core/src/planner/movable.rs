//! Examines one tenant: whether it may move, how much data it has, and how long a move would stop it.

use std::rc::Rc;

use super::StayReason;
use super::task::{Examined, Task};
use crate::model::migration::{Moving, Side, Stage};
use crate::model::{Binding, ClusterId, EventKind, Millis, Phase, Tenant, Timestamp};
use crate::rules::conflict::{Engagement, Operation, held_by_trouble, is_prevented_by};
use crate::rules::migration::{
    blocked_targets, check_movable, loses_volume_if_stopped, predicted_restart, recent_obstacles, volume_bytes, worse_targets,
};
use crate::rules::shared_storage::way_of_next_move;

/// The assumed restart of a tenant whose class has never moved, and that has never been seen to start.
const UNKNOWN_RESTART: Millis = Millis::from_secs(30);

/// Where a moving tenant will be when its migration has ended.
pub(super) fn destination(moving: &Moving) -> Binding {
    if moving.stage == Stage::RollBack { moving.source } else { moving.target }
}

/// Examines a tenant that has a place in `cluster`. Returns `None` if the tenant leaves this cluster even without a plan, or is a spare.
fn examine(task: &Task<'_>, cluster: ClusterId, tenant: Tenant) -> Option<Examined> {
    let state = task.state;
    let binding = if let Phase::Moving(moving) = &tenant.phase { destination(moving) } else { tenant.phase.binding()? };
    if binding.cluster != cluster || is_prevented_by(state, &tenant, Operation::PlannedMove, Engagement::Queued) || tenant.spec.is_spare() {
        return None;
    }
    let events = state.events_of(tenant.id).0;
    let ends_move = |kind: &EventKind| matches!(kind, EventKind::Switched { .. } | EventKind::RolledBack { .. });
    let last_move = events.iter().rev().find(|event| ends_move(&event.kind)).map(|event| event.time);
    let obstacles: Vec<_> = if last_move.is_some() { recent_obstacles(state, tenant.id).collect() } else { Vec::new() };
    let reported = obstacles.iter().rfind(|(side, at, _)| (*side, *at) == (Side::Source, cluster)).map(|(_, _, what)| what.as_str());
    let blocked = blocked_targets(state, &tenant, way_of_next_move(state, &tenant)).into_iter().map(|(cluster, _)| cluster);
    // A tenant that must leave tries such a cluster, because the orphans may be those of others.
    let with_orphan = state.may_have_orphan_of(tenant.id).map(|lost| lost.id).filter(|_| !task.must_leave(cluster, binding.shard));
    let blocked: Vec<_> =
        blocked.chain(with_orphan).chain(task.avoided_by(&tenant.spec.class)).chain(worse_targets(state, &tenant)).collect();
    Some(Examined {
        cluster,
        shard: binding.shard,
        bytes: volume_bytes(state, &tenant),
        restart: predicted_restart(state, &tenant).unwrap_or(UNKNOWN_RESTART),
        avoided: obstacles.iter().filter(|(side, _, _)| *side == Side::Target).map(|(_, at, _)| *at).chain(blocked).collect(),
        stays: why_it_stays(task, &tenant, binding, last_move, reported),
        is_stopped: !state.is_awake(&tenant),
        tenant,
    })
}

/// `reported` is an obstacle that the agent of the tenant's cluster found at a recent attempt to move the tenant.
fn why_it_stays(task: &Task<'_>, tenant: &Tenant, at: Binding, last_move: Option<Timestamp>, reported: Option<&str>) -> Option<StayReason> {
    if let Err(rejection) = check_movable(task.state, tenant) {
        return Some(StayReason::Obstacle(rejection.problem()));
    }
    if tenant.spec.constraints.cluster.is_some() {
        return Some(StayReason::Pinned);
    }
    if loses_volume_if_stopped(task.state, tenant) {
        return Some(StayReason::Obstacle("one of its volumes is being deleted, and a stop would destroy it".to_owned()));
    }
    let reported = || reported.map(|what| format!("{what} (found at the last attempt to move it)"));
    if let Some(what) = (task.snapshot.obstacle)(tenant).or_else(|| held_by_trouble(task.state, tenant)).or_else(reported) {
        return Some(StayReason::Obstacle(what));
    }
    let until = last_move?.after(task.budget.rest);
    (until > task.snapshot.now && !task.must_leave(at.cluster, at.shard)).then_some(StayReason::Rests(until))
}

impl<'a> Task<'a> {
    /// The tenants that are in a cluster and not about to leave it, sorted by uid.
    pub(super) fn tenants_of(&self, cluster: ClusterId) -> Rc<[Rc<Examined>]> {
        let read = || self.state.tenants_of_cluster(cluster).filter_map(|tenant| examine(self, cluster, tenant)).map(Rc::new).collect();
        Rc::clone(self.examined.borrow_mut().entry(cluster).or_insert_with(read))
    }
}
