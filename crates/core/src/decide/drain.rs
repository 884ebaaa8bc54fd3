//! Moves tenants out of clusters that are being drained, and finds out which tenants cannot move.
//!
//! The state stores only that a cluster should be drained. The leader searches the cluster for tenants that can move whenever the limits
//! allow another move. So a drain also concerns tenants that an operator undeletes meanwhile, and any leader can continue the drain.

use std::collections::BTreeMap;

use super::WorkingCopy;
use super::group::{Members, queued_group};
use super::pass::Pass;
use crate::model::migration::{AbortCause, MoveOptions, Side, Stage};
use crate::model::plan::{MoveState, RunState};
use crate::model::shared_storage::Way;
use crate::model::{ClusterId, EventKind, Millis, Phase, Rejection, Tenant, TenantId, Timestamp};
use crate::rules::conflict::{Operation, first_conflict, held_by_trouble};
use crate::rules::group::{groups_of, may_have_companions, possible_members};
use crate::rules::maintenance::{Closed, Schedule, closed_clusters};
use crate::rules::migration::{avoided_targets, check_movable, check_stop, loss_everywhere, recent_obstacles, refused};
use crate::rules::shared_storage::{needs_no_copy, way_of_next_move};
use crate::state::{State, settled_place};

/// How long a tenant stays in a draining cluster after its migration was aborted. Without this pause, a lasting problem would cause an
/// endless series of copies.
const PAUSE_AFTER_ABORT: Millis = Millis::from_secs(15 * 60);

/// A tenant that cannot leave its cluster at present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stuck {
    pub tenant: Tenant,
    /// Why the tenant cannot move.
    pub why: Rejection,
}

/// What a drain does, or would do, with the tenants of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrainForecast {
    /// Tenants that can move, one after the other.
    pub movable: u32,
    /// How many of the `movable` tenants wait for room that is rented for them.
    pub awaiting_room: u32,
    /// What is rented for tenants that fit nowhere, or why not. Messages for people.
    pub renting: Vec<String>,
    /// Each of the `movable` tenants that has room now, with the cluster that it would go to.
    pub targets: Vec<(TenantId, ClusterId)>,
    /// How many of the `movable` tenants would go to a cluster that reaches their storage, and would not be copied.
    pub without_copy: u32,
    /// Tenants that move to another cluster, and still run here.
    pub moving: u32,
    /// Tenants that run elsewhere, and whose old volumes are still here.
    pub moved: u32,
    /// Deleted tenants whose volumes are still here.
    pub deleted: u32,
    /// Tenants that cannot move.
    pub stuck: Vec<Stuck>,
}

impl WorkingCopy {
    /// Begins to move tenants out of all draining clusters.
    pub(super) fn begin_drains(&mut self, pass: &mut Pass<'_>) {
        let state = pass.state;
        for (cluster, _) in state.drains().filter(|(_, drain)| !drain.is_stopped) {
            let options = MoveOptions { soak: state.drain_soak(cluster), ..MoveOptions::default() };
            // Sleepers come first, because their moves stop no pod.
            let ids = |asleep| state.tenants.of_cluster(cluster).filter(move |id| state.is_asleep(*id) == asleep);
            for tenant in ids(true).chain(ids(false)).filter_map(|id| state.tenant_by_id(id)) {
                if pass.is_over() || pass.counts.check_cluster(cluster).is_err() {
                    break;
                }
                let Some(binding) = settled_place(state, &tenant).filter(|binding| binding.cluster == cluster) else { continue };
                if pass.counts.check_source(cluster, binding.shard).is_ok()
                    && first_conflict(state, &tenant, Operation::Drain).is_none()
                    && self.moves.may_be_tried(tenant.id, pass.now)
                    && !was_just_aborted(state, &tenant, pass.now)
                {
                    self.try_to_begin(pass, &tenant, None, options.clone());
                }
            }
        }
    }

    /// The places of a tenant that cannot leave a draining cluster alone, and of the tenants that must come along.
    pub(super) fn find_target_of_drained_group(
        &self,
        state: &State,
        tenant: &Tenant,
        closed: &[ClusterId],
        now: Timestamp,
    ) -> Option<Members> {
        let source = tenant.phase.binding().filter(|_| may_have_companions(state, &tenant.spec))?;
        let candidates = possible_members(state, source.cluster);
        let groups = groups_of(tenant, candidates.iter().filter(|other| !was_just_aborted(state, other, now)));
        self.find_any_group_target(state, groups, None, None, closed)?.ok()
    }

    /// Where a drain would move a tenant, and the tenants among `candidates` that must come along.
    fn forecast_departure(&self, state: &State, tenant: &Tenant, candidates: &[Tenant], way: Option<Way>) -> Result<Members, Rejection> {
        check_stop(state, tenant)?;
        if let Some(queued) = state.queued_move(tenant.id) {
            let found = match queued_group(state, tenant) {
                None => self.find_target(state, tenant, queued.to, way, &[]).ok().map(|target| vec![(tenant.clone(), target)]),
                Some(group) => self.find_group_target(state, &group, queued.to, way, &[]).ok(),
            };
            let name = &tenant.spec.name;
            let problem = || format!("its move in the queue cannot begin; see `roadstead describe migration {name}`, or abort that move");
            return found.ok_or_else(|| refused(tenant, &problem()));
        }
        match self.find_timely_target(state, tenant, None, way, state.time()) {
            Ok(target) => Ok(vec![(tenant.clone(), target)]),
            Err(why @ Rejection::Unplaceable { .. }) if may_have_companions(state, &tenant.spec) => {
                let groups = groups_of(tenant, candidates.iter().filter(|other| !self.holds.contains_key(&other.id)));
                let members = self.find_any_group_target(state, groups, None, way, &[]).ok_or(why)?.map_err(|none| none.why)?;
                self.make_timely(state, tenant, members, None, way, state.time())
            }
            Err(why) => Err(why),
        }
    }
}

/// Whether a tenant has recently stayed in its cluster after an abort, or has returned to it. What an operator did before the drain began
/// does not count, because the drain is the later order. Nor does an abort before a move that has succeeded.
fn was_just_aborted(state: &State, tenant: &Tenant, now: Timestamp) -> bool {
    let Some(home) = tenant.phase.binding().map(|binding| binding.cluster) else { return false };
    let is_during_drain = |time| state.drain_of(home).is_some_and(|drain| time > drain.since);
    let (mut has_left, mut setback) = (false, None);
    for event in state.events_of(tenant.id).0 {
        match event.kind {
            EventKind::RolledBack { cause: AbortCause::Requested | AbortCause::Companion(_), .. } if !is_during_drain(event.time) => {}
            EventKind::RolledBack { .. } => setback = Some(event.time),
            EventKind::Switched { from, to } => {
                let has_returned = std::mem::replace(&mut has_left, from == home) && to == home;
                setback = (has_returned && is_during_drain(event.time)).then_some(event.time);
            }
            _ => {}
        }
    }
    setback.is_some_and(|time| now.since(time) < PAUSE_AFTER_ABORT)
}

/// Finds out which tenants can leave a cluster. Each such tenant takes up room in its new cluster before the next tenant is examined.
/// `class_obstacle` returns the reason if a tenant's class prevents every move. The caller provides this function, because this crate does
/// not read the templates of classes.
/// `way` is the way that the request names for the volumes, if any.
#[must_use]
pub fn forecast_drain(
    state: &State,
    cluster: ClusterId,
    way: Option<Way>,
    mut class_obstacle: impl FnMut(&Tenant) -> Option<String>,
) -> DrainForecast {
    let (mut working, mut forecast) = (WorkingCopy::without_spares(state), DrainForecast::default());
    let mut candidates = possible_members(state, cluster);
    candidates.retain(|tenant| class_obstacle(tenant).is_none() && !was_just_aborted(state, tenant, state.time()));
    for tenant in state.tenants_with_objects_in(cluster) {
        let is_here = settled_place(state, &tenant).is_some_and(|binding| binding.cluster == cluster);
        if working.holds.contains_key(&tenant.id) {
            // The tenant was counted with its group.
            continue;
        }
        let reported = || {
            let (_, _, what) = recent_obstacles(state, tenant.id).filter(|(side, at, _)| (*side, *at) == (Side::Source, cluster)).last()?;
            Some(format!("{what} (found at the last attempt; `roadstead move {}` tries again now)", tenant.spec.name))
        };
        match tenant.phase {
            Phase::Bound { .. } if tenant.spec.is_spare() => {}
            _ if tenant.old_copy_in(cluster).is_some() => forecast.moved += 1,
            _ if is_here && let Some(what) = class_obstacle(&tenant).or_else(|| held_by_trouble(state, &tenant)).or_else(reported) => {
                forecast.stuck.push(Stuck { why: refused(&tenant, &what), tenant });
            }
            _ if is_here && was_just_aborted(state, &tenant, state.time()) => {
                let what = format!(
                    "its last migration was aborted or undone, and is repeated after {PAUSE_AFTER_ABORT}; `roadstead events` shows why"
                );
                forecast.stuck.push(Stuck { why: refused(&tenant, &what), tenant });
            }
            _ if is_here => match working.forecast_departure(state, &tenant, &candidates, way) {
                Ok(members) => {
                    for (member, (_, route)) in members.iter().filter(|(_, (_, route))| route.source == cluster) {
                        forecast.without_copy += u32::from(match way.unwrap_or_else(|| way_of_next_move(state, member)) {
                            Way::Auto => needs_no_copy(state, cluster, route.target),
                            Way::Copy => false,
                            Way::Reattach => true,
                        });
                        forecast.targets.push((member.id, route.target));
                        forecast.movable += 1;
                    }
                    working.reserve_group(state, members);
                }
                Err(why) => {
                    let failed = avoided_targets(state, &tenant.spec.class).find(|(failed, _)| *failed != cluster);
                    let failed = failed.map(|(_, what)| what).or_else(|| loss_everywhere(state, &tenant, cluster));
                    let failed = failed.filter(|_| matches!(why, Rejection::Unplaceable { .. }));
                    let why = failed.map_or(why, |what| refused(&tenant, &format!("no other cluster takes it: {what}")));
                    forecast.stuck.push(Stuck { tenant, why });
                }
            },
            Phase::Moving(moving) if moving.deletion.is_some() => forecast.deleted += 1,
            Phase::Moving(moving) if moving.stage == Stage::Soak && moving.target.cluster == cluster => {
                forecast.stuck.extend(check_movable(state, &tenant).err().map(|why| Stuck { tenant, why }));
            }
            Phase::Moving(moving) if moving.serving().cluster == cluster || moving.stage.is_counted() => forecast.moving += 1,
            Phase::Moving(_) => forecast.moved += 1,
            Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => forecast.deleted += 1,
            Phase::Pending { .. } | Phase::Bound { .. } => {}
        }
    }
    forecast.stuck.retain(|stuck| !working.holds.contains_key(&stuck.tenant.id));
    let homeless = forecast.stuck.iter().map(|stuck| &stuck.tenant).filter(|tenant| class_obstacle(tenant).is_none());
    let (served, renting) = working.forecast_renting(state, homeless.cloned().collect(), way);
    forecast.stuck.retain(|stuck| !served.contains(&stuck.tenant.id));
    (forecast.awaiting_room, forecast.renting) = (served.len() as u32, renting);
    forecast.movable += forecast.awaiting_room;
    forecast
}

/// A message for people about each running plan that may hold up a drain, because operators' plans get their turn first, and about each
/// paused plan whose tenants the drain moves.
#[must_use]
pub fn plans_before_drain(state: &State, cluster: ClusterId) -> Vec<String> {
    let running = state.plans().filter(|(_, run)| matches!(run.state, RunState::Running | RunState::Paused) && !run.is_automatic());
    let messages = running.filter_map(|(stored, run)| {
        let mut moves = stored.plan.moves.iter().zip(&run.moves);
        let (first, _) = moves.find(|(planned, state)| planned.source == cluster && **state == MoveState::Waiting)?;
        let (plan, tenant) = (&stored.plan.name, &first.tenant);
        if run.state == RunState::Paused {
            return Some(format!(
                "plan {plan} is paused, but the drain moves its tenants, such as {tenant}; `roadstead drain --stop` stops that"
            ));
        }
        Some(format!(
            "plan {plan} waits to move tenant {tenant}, and goes before the drain; see `roadstead plan show {plan}`, or abort the plan"
        ))
    });
    messages.collect()
}

/// The windows that keep tenants in a cluster, with one entry for each tenant, the earliest opening first. A tenant waits either to begin
/// its move, or to be stopped after its copy. `forecast` must be about this cluster.
#[must_use]
pub fn closed_windows_of_drain(state: &State, cluster: ClusterId, forecast: &DrainForecast, now: Timestamp) -> Vec<Closed> {
    if state.maintenance_windows().next().is_none() {
        return Vec::new();
    }
    let (working, closed) = (WorkingCopy::new(state), closed_clusters(state, now));
    let targets: BTreeMap<TenantId, ClusterId> = forecast.targets.iter().copied().collect();
    let target_of = |tenant: &Tenant| match tenant.phase {
        _ if let Some(&best) = targets.get(&tenant.id) => {
            // The drain prefers any open cluster to the best cluster.
            let open = closed.contains(&best).then(|| working.find_target(state, tenant, None, None, &closed));
            Some(open.and_then(Result::ok).map_or(best, |(_, route)| route.target))
        }
        Phase::Moving(moving) if moving.source.cluster == cluster && moving.stage <= Stage::PreCopy && !moving.is_return => {
            let migration = state.migration_of(tenant.id)?;
            (migration.options.needs_maintenance_window() && !migration.is_switch_requested).then_some(moving.target.cluster)
        }
        Phase::Bound { .. }
        | Phase::Moving(_)
        | Phase::Pending { .. }
        | Phase::Releasing { .. }
        | Phase::Retained { .. }
        | Phase::Purging { .. } => None,
    };
    let wait_of = |tenant: Tenant| Schedule::of(state, Some(&tenant), &[cluster, target_of(&tenant)?]).check(now).err();
    let mut waits: Vec<Closed> = state.tenants_of_cluster(cluster).filter_map(wait_of).collect();
    waits.sort_by_key(|closed| (closed.opens_in.is_none(), closed.opens_in));
    waits
}
