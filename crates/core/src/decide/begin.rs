//! Begins moves within the limits: on request, from the queue, out of draining clusters (see [`super::drain`]), and for plans (see
//! [`super::plans`]). No move begins outside of its maintenance windows, unless its request says when the tenant may be stopped.
//!
//! Once a second, the leader makes a pass. A pass goes through the queue and begins every move that the limits allow, in order. Moves that
//! cannot begin do not hold up the moves behind them.

use std::collections::BTreeMap;

use super::group::{queued_group, routes};
use super::holds::Counted;
use super::move_counts::{LimitReached, MoveCounts, Route};
use super::moves::{MovedBy, waits_of};
use super::request::{Decided, find_cluster};
use super::shared_storage::{excluded_targets, with_way};
use super::{Decision, WorkingCopy};
use crate::apply;
use crate::cluster::Cluster;
use crate::command::{Command, Done, FeatureLevel, Kind, Outcome, Placement, Rejection};
use crate::group::{left_by_companions, may_have_companions};
use crate::id::{ClusterId, Name, TenantId};
use crate::ledger::Ledger;
use crate::maintenance::{Closed, Schedule, closed_clusters, conflicting_clusters};
use crate::migration::{
    MAX_QUEUED_MOVES, MoveOptions, RequestedMove, Side, Stage, avoided_targets, blocked_targets, recent_obstacles, settled_place,
    why_source_is_needed,
};
use crate::occupancy::{Share, place_in, places};
use crate::plan::for_restart;
use crate::reconcile::UNFINISHED_COPY;
use crate::schedule::{self, Cause, PlacementCache, Reason};
use crate::shared_storage::{StorageCommand, Way, way_of_next_move};
use crate::state::State;
use crate::tenant::{Binding, Phase, Tenant, TenantSpec};
use crate::time::Timestamp;

/// The maximum number of moves for which one pass searches a place: some milliseconds of work.
const MAX_SEARCHES: usize = 16;

/// The maximum number of queued moves for which one list or one scrape of the metrics searches a place.
const MAX_REPORTED_SEARCHES: usize = 64;

/// Why a move waits in the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueuedBecause {
    /// Too many tenants move at once.
    Limit(LimitReached),
    /// The tenant cannot move at present. The leader tries again.
    Refused(Rejection),
    /// Nothing prevents the move, so it begins within seconds.
    Due,
}

/// A place for a tenant outside of its present cluster, and the route of the move to that place.
pub(super) type Target = (Placement, Route);

/// One search for moves that can begin.
pub(super) struct Pass<'a> {
    pub(super) state: &'a State,
    pub(super) now: Timestamp,
    /// The moves in progress, including the moves that this pass began.
    pub(super) counts: MoveCounts<'a>,
    pub(super) searches: usize,
    pub(super) commands: Vec<Command>,
}

impl Pass<'_> {
    /// Whether no further move may begin in this pass.
    pub(super) fn is_over(&self) -> bool {
        self.is_out_of_searches() || self.counts.check_fleet().is_err()
    }

    pub(super) fn is_out_of_searches(&self) -> bool {
        self.searches >= MAX_SEARCHES
    }
}

impl WorkingCopy {
    /// Begins a move, or adds it to the queue while the limits do not allow it.
    pub(super) fn move_tenant(&mut self, state: &State, name: &Name, to: Option<&Name>, options: &MoveOptions, now: Timestamp) -> Decided {
        self.move_tenant_by(state, name, to, options, None, now)
    }

    /// Like [`Self::move_tenant`]. `way` is the way that the request names for the volumes, if any.
    pub(super) fn move_tenant_by(
        &mut self,
        state: &State,
        name: &Name,
        to: Option<&Name>,
        options: &MoveOptions,
        way: Option<Way>,
        now: Timestamp,
    ) -> Decided {
        let tenant = apply::find_tenant(state, name)?;
        if state.queued_move(tenant.id).is_some() {
            return Err(refused(&tenant, "a move of the tenant waits in the queue already; abort that move first"));
        }
        let to = to.map(|to| find_cluster(state, to)).transpose()?;
        let target = if options.needs_maintenance_window() {
            self.find_timely_target(state, &tenant, to, way, now)
        } else {
            self.find_target_by(state, &tenant, to, way)
        };
        let target = target.map_err(|why| self.name_group(state, &tenant, &[], to, way, why))?;
        let is_open = check_windows(state, &tenant, Some(target.1.target), options, now).is_ok();
        if is_open && self.has_turn(state, &tenant, target.1, now) {
            return Ok(Decision::Propose(with_way(self.begin_move(&tenant, target, options.clone()), way)));
        }
        let requested = RequestedMove { id: tenant.id, to, options: options.clone() };
        let Some(way) = way else { return self.queue_moves(&tenant, vec![requested]) };
        self.check_queue_room(&tenant, 1)?;
        Ok(Decision::Propose(Command::Storage(StorageCommand::QueueMove { requested: Box::new(requested), way })))
    }

    /// Whether the limits let a requested move begin at once. A blocked tenant may be down, so it passes the queue, and the migrations that
    /// may wait for hours.
    fn has_turn(&self, state: &State, tenant: &Tenant, route: Route, now: Timestamp) -> bool {
        if !state.is_blocked(tenant.id) {
            return !self.moves.has_queue() && self.moves.counts(state, MovedBy::Operator, now).check(route).is_ok();
        }
        let is_parked = |id| waits_of(state, id, now).is_some_and(|waits| waits.is_chosen());
        let active = self.moves.counted_against(state, MovedBy::Operator, now).filter(|(id, _)| !is_parked(*id));
        MoveCounts::new(state, active.map(|(_, route)| route)).check(route).is_ok()
    }

    /// Adds tenants to the queue.
    fn queue_moves(&self, first: &Tenant, moves: Vec<RequestedMove>) -> Decided {
        self.check_queue_room(first, moves.len())?;
        Ok(Decision::Propose(Command::QueueMoves { moves }))
    }

    /// Checks that the queue has room for `count` more moves. `first` is the tenant that the rejection names.
    pub(super) fn check_queue_room(&self, first: &Tenant, count: usize) -> Result<(), Rejection> {
        if self.moves.queue_len() + count > MAX_QUEUED_MOVES {
            return Err(refused(first, &format!("the queue holds at most {MAX_QUEUED_MOVES} moves; try again later")));
        }
        Ok(())
    }

    /// Adds the tenants of a plan to the queue.
    pub(super) fn queue_plan(&self, state: &State, moves: &[(TenantId, ClusterId)]) -> Decided {
        let unchanged = Decision::Answer(Outcome::Done(Done::Changed { revision: state.revision() }));
        let Some(first) = moves.first().and_then(|(id, _)| state.tenant_by_id(*id)) else { return Ok(unchanged) };
        check_movable(state, &first)?;
        let request = |(id, to): &(TenantId, ClusterId)| RequestedMove { id: *id, to: Some(*to), options: MoveOptions::default() };
        self.queue_moves(&first, moves.iter().map(request).collect())
    }

    /// Begins moves that wait, and divides the bandwidth among all moves in progress.
    pub(super) fn begin_moves(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        let lacks_rate = std::mem::take(&mut self.moves.lacks_rate);
        if !self.moves.is_pass_due(state, now) {
            // A new copy cannot wait for the next pass, because it would send without a limit until then.
            return if lacks_rate { Vec::from_iter(self.divide_bandwidth(state)) } else { Vec::new() };
        }
        // Operators' orders get the room and the turns first.
        let mut pass = Pass { state, now, counts: self.moves.counts(state, MovedBy::Operator, now), searches: 0, commands: Vec::new() };
        self.begin_queued_moves(&mut pass);
        self.run_plans(&mut pass, MovedBy::Operator);
        self.begin_drains(&mut pass);
        pass.counts = self.moves.counts(state, MovedBy::Leader, now);
        self.run_plans(&mut pass, MovedBy::Leader);
        pass.expire_plans();
        if pass.searches >= MAX_SEARCHES && !pass.commands.is_empty() {
            self.moves.pass_again_soon();
        }
        pass.commands.extend(self.divide_bandwidth(state));
        pass.commands
    }

    fn begin_queued_moves(&mut self, pass: &mut Pass<'_>) {
        for (id, cluster, shard) in self.moves.queued(pass.now) {
            if pass.is_over() {
                return;
            }
            let Some(queued) = pass.state.queued_move(id) else { continue };
            let target_check = queued.to.map_or(Ok(()), |to| pass.counts.check_cluster(to));
            if target_check.and_then(|()| pass.counts.check_source(cluster, shard)).is_ok()
                && let Some(tenant) = pass.state.tenant_by_id(id)
            {
                self.try_to_begin(pass, &tenant, queued.to, queued.options.clone());
            }
        }
    }

    /// Searches a place for a tenant and begins its move, or postpones the next search.
    pub(super) fn try_to_begin(&mut self, pass: &mut Pass<'_>, tenant: &Tenant, to: Option<ClusterId>, options: MoveOptions) {
        if self.holds.contains_key(&tenant.id) {
            return;
        }
        if check_windows(pass.state, tenant, to, &options, pass.now).is_err() {
            return self.moves.try_again_soon(tenant.id, pass.now);
        }
        pass.searches += 1;
        let (state, now) = (pass.state, pass.now);
        let mut closed = if options.needs_maintenance_window() { closed_clusters(state, now) } else { Vec::new() };
        if options.needs_maintenance_window() && state.move_policy().window.is_some() {
            closed.extend(conflicting_clusters(state, std::slice::from_ref(tenant), now));
        }
        if let Some(group) = queued_group(state, tenant) {
            let found = self.find_group_target(state, &group, to, None, &closed).ok();
            return self.try_to_begin_group(pass, tenant, found, options);
        }
        match self.find_target_outside(state, tenant, to, None, &closed) {
            Ok(target) if pass.counts.check(target.1).is_ok() => {
                pass.counts.add(target.1);
                pass.commands.push(self.begin_move(tenant, target, options));
            }
            Ok(_) => self.moves.try_again_soon(tenant.id, pass.now),
            Err(_) if state.queued_move(tenant.id).is_some() => self.moves.postpone(tenant.id, pass.now),
            Err(_) => {
                let found = self.find_target_of_drained_group(state, tenant, &closed, now);
                self.try_to_begin_group(pass, tenant, found, options);
            }
        }
    }

    pub(super) fn begin_move(&mut self, tenant: &Tenant, (placement, route): Target, options: MoveOptions) -> Command {
        self.reserve_target(tenant, &placement, route);
        Command::MoveTenant { id: tenant.id, placement, options }
    }

    /// Reserves a tenant's new place, and counts its move, until the command that begins the move is applied.
    pub(super) fn reserve_target(&mut self, tenant: &Tenant, placement: &Placement, route: Route) {
        let reserved = Counted { spec: tenant.spec.clone(), share: Share::Full, cluster: placement.cluster, shard: placement.shard };
        // A tenant that moves back in its soak time still counts in full in its target.
        let held = place_in(tenant, placement.cluster).filter(|place| place.share == Share::Full);
        self.hold(tenant.id, held.map(|place| Counted::in_place(tenant, place)), reserved);
        self.moves.proposed(tenant.id, route);
    }

    /// Checks whether a tenant can move now, and chooses its place: in the cluster `to`, or in the cluster that fits best.
    pub(super) fn find_target(&self, state: &State, tenant: &Tenant, to: Option<ClusterId>) -> Result<Target, Rejection> {
        self.find_target_by(state, tenant, to, None)
    }

    /// Like [`Self::find_target`]. `way` is the way that the request names for the volumes, if any.
    pub(super) fn find_target_by(
        &self,
        state: &State,
        tenant: &Tenant,
        to: Option<ClusterId>,
        way: Option<Way>,
    ) -> Result<Target, Rejection> {
        self.find_target_outside(state, tenant, to, way, &[])
    }

    /// Like [`Self::find_target_by`], but never chooses one of the `closed` clusters.
    pub(super) fn find_target_outside(
        &self,
        state: &State,
        tenant: &Tenant,
        to: Option<ClusterId>,
        way: Option<Way>,
        closed: &[ClusterId],
    ) -> Result<Target, Rejection> {
        let (source, mut ledger) = self.prepare_search(state, tenant, to, way, closed)?;
        left_by_companions(state, tenant).into_iter().filter_map(|id| state.cluster_by_id(id)).for_each(|it| close(&mut ledger, state, it));
        let named = to.and_then(|to| state.cluster_by_id(to));
        if let Some(pin) = tenant.spec.constraints.cluster.as_ref().filter(|pin| named.is_some_and(|to| to.spec.name != **pin)) {
            return Err(refused(tenant, &format!("it is pinned to {pin}; change its `constraints.cluster` first")));
        }
        self.place_elsewhere(state, &ledger, tenant, source, to)
    }

    /// Checks whether a tenant can move now. Returns its present place, and a ledger without the tenant in which only possible targets are
    /// open.
    pub(super) fn prepare_search(
        &self,
        state: &State,
        tenant: &Tenant,
        to: Option<ClusterId>,
        way: Option<Way>,
        closed: &[ClusterId],
    ) -> Result<(Binding, Ledger), Rejection> {
        let source = check_movable(state, tenant)?;
        let name = |cluster| state.cluster_by_id(cluster).map_or_else(String::new, |cluster| cluster.spec.name.to_string());
        if to == Some(source.cluster) {
            return Err(refused(tenant, &format!("it is in cluster {} already", name(source.cluster))));
        }
        if self.holds.contains_key(&tenant.id) {
            return Err(refused(tenant, "another change of the tenant is in progress; try again"));
        }
        if state.cluster_by_id(source.cluster).is_some_and(|cluster| cluster.silent) {
            return Err(refused(tenant, &format!("the agent of its cluster {} does not report", name(source.cluster))));
        }
        for cluster in [Some(source.cluster), to].into_iter().flatten() {
            if let Some(problem) = state.move_obstacle(cluster) {
                return Err(refused(tenant, &format!("cluster {} cannot take part: {problem}", name(cluster))));
            }
        }
        let way = way.unwrap_or_else(|| way_of_next_move(state, tenant));
        let mut excluded = excluded_targets(state, tenant, source.cluster, to, way)?;
        for (cluster, why) in blocked_targets(state, tenant, way) {
            if to == Some(cluster) {
                return Err(refused(tenant, &format!("its old copy in {} {why}", name(cluster))));
            }
            excluded.extend(state.cluster_by_id(cluster).map(|cluster| &**cluster));
        }
        let mut ledger = self.ledger_without(state, tenant, source.cluster, to);
        excluded.iter().for_each(|cluster| close(&mut ledger, state, cluster));
        closed.iter().filter_map(|id| state.cluster_by_id(*id)).for_each(|cluster| close(&mut ledger, state, cluster));
        Ok((source, ledger))
    }

    /// Chooses a shard in `target` for a tenant of a lost cluster. Nothing is copied, so neither cluster needs to support migrations.
    pub(super) fn find_new_home(&self, state: &State, tenant: &Tenant, source: Binding, target: ClusterId) -> Result<Target, Rejection> {
        // Proposals in flight may count other members of a group differently than their records do. `apply` checks the place again.
        let counted = if may_have_companions(state, &tenant.spec) { state.ledger() } else { &self.ledger };
        let (ledger, spec) = for_restart(state, counted.clone(), tenant, source.cluster);
        self.place_elsewhere(state, &ledger, &Tenant { spec, ..tenant.clone() }, source, Some(target))
    }

    /// A copy of the ledger for choosing a target, in which the tenant does not count. These clusters take no tenants in the copy: the
    /// tenant's present cluster, clusters that cannot take part in migrations, and clusters that recently had an obstacle for this tenant
    /// or its class. A recent obstacle is ignored for the cluster that `to` names.
    pub(super) fn ledger_without(&self, state: &State, tenant: &Tenant, source: ClusterId, to: Option<ClusterId>) -> Ledger {
        let own = recent_obstacles(state, tenant.id).filter(|(side, _, _)| *side == Side::Target).map(|(_, cluster, _)| cluster);
        let failed = own.chain(avoided_targets(state, &tenant.spec.class).map(|(cluster, _)| cluster));
        let avoided: Vec<ClusterId> = failed.filter(|cluster| Some(*cluster) != to).chain([source]).collect();
        let mut ledger = self.ledger.clone();
        ledger.remove_places(&tenant.spec, &places(tenant));
        for cluster in state.clusters().filter(|cluster| avoided.contains(&cluster.id) || state.move_obstacle(cluster.id).is_some()) {
            close(&mut ledger, state, cluster);
        }
        ledger
    }

    /// A place outside of the tenant's present cluster. `ledger` must not count the tenant.
    pub(super) fn place_elsewhere(
        &self,
        state: &State,
        ledger: &Ledger,
        tenant: &Tenant,
        source: Binding,
        to: Option<ClusterId>,
    ) -> Result<Target, Rejection> {
        let mut spec = TenantSpec::clone(&tenant.spec);
        if let Some(to) = to.and_then(|to| state.cluster_by_id(to)) {
            let mut constraints = (*spec.constraints).clone();
            constraints.cluster = Some(to.spec.name.clone());
            spec.constraints = constraints.into();
        }
        let mut placement = schedule::place(&mut PlacementCache::default(), ledger, &self.proposed.combined_with(state), &spec)
            .map_err(|none| Rejection::Unplaceable { reason: name_avoided(state, ledger, &spec, none.reason) })?;
        placement.policy = state.policy().changed;
        let route = Route { source: source.cluster, shard: source.shard, target: placement.cluster };
        Ok((placement, route))
    }
}

/// Lets a cluster take no tenants in a copy of the ledger.
pub(super) fn close(ledger: &mut Ledger, state: &State, cluster: &Cluster) {
    let mut closed = cluster.clone();
    closed.spec.cordoned = true;
    ledger.put_cluster(&closed, state.pool(closed.spec.pool.as_str()).map(|pool| &**pool));
}

/// Corrects the reason of a search in `ledger`, which counts the clusters that [`close`] has closed as cordoned.
fn name_avoided(state: &State, ledger: &Ledger, spec: &TenantSpec, reason: Vec<u8>) -> Vec<u8> {
    let decoded = Reason::decode(&reason).filter(|_| state.level() >= FeatureLevel::CONSTRAINTS_IN_MOVES);
    let Some(Reason::Unplaceable { clusters, mut causes, closest }) = decoded else { return reason };
    let Some((_, cordoned)) = causes.iter_mut().find(|(cause, _)| *cause == Cause::Cordoned) else { return reason };
    let is_open = |id| state.cluster_by_id(id).is_some_and(|cluster| !cluster.spec.cordoned && !cluster.fenced);
    let closed = ledger.sites().filter(|(id, site)| site.spec.cordoned && is_open(*id));
    let avoided = closed.filter(|(_, site)| site.first_refusal(spec).is_none() && site.takes_pod(spec.requests.largest_pod)).count();
    let avoided = (avoided as u32).min(*cordoned);
    *cordoned -= avoided;
    causes.push((Cause::Avoided, avoided));
    causes.retain(|(_, count)| *count > 0);
    Reason::Unplaceable { clusters, causes, closest }.encode()
}

/// Checks the maintenance windows of a tenant, of its cluster, and of its target if that is known.
pub(super) fn check_windows(
    state: &State,
    tenant: &Tenant,
    to: Option<ClusterId>,
    options: &MoveOptions,
    now: Timestamp,
) -> Result<(), Closed> {
    let clusters: Vec<ClusterId> = tenant.phase.binding().map(|binding| binding.cluster).into_iter().chain(to).collect();
    if options.needs_maintenance_window() { Schedule::of(state, Some(tenant), &clusters).check(now) } else { Ok(()) }
}

/// Explains why moves wait in the queue, at one revision of the state.
#[derive(Debug)]
pub struct QueueReport<'a> {
    state: &'a State,
    working: WorkingCopy,
    counts: MoveCounts<'a>,
}

impl<'a> QueueReport<'a> {
    /// A report about the queue of this state.
    #[must_use]
    pub fn new(state: &'a State) -> Self {
        let working = WorkingCopy::new(state);
        let counts = working.moves.counts(state, MovedBy::Operator, state.time());
        Self { state, working, counts }
    }

    /// The limit that keeps a queued move from beginning, if any. This check is fast enough for every move in the queue.
    #[must_use]
    pub fn limit(&self, tenant: &Tenant) -> Option<LimitReached> {
        let binding = tenant.phase.binding()?;
        let to = self.state.queued_move(tenant.id)?.to;
        let source = self.counts.check_source(binding.cluster, binding.shard);
        source.and_then(|()| to.map_or(Ok(()), |to| self.counts.check_cluster(to))).err()
    }

    /// The maintenance windows that keep a queued move from beginning, if any.
    #[must_use]
    pub fn closed_windows(&self, tenant: &Tenant, now: Timestamp) -> Option<Closed> {
        let queued = self.state.queued_move(tenant.id)?;
        check_windows(self.state, tenant, queued.to, &queued.options, now).err()
    }

    /// The queued moves that find no target, with the reasons. Only the first moves that no limit holds back are examined. A move without a
    /// target stays in the queue while others begin, so it gets among these.
    #[must_use]
    pub fn refused(&self) -> BTreeMap<TenantId, Rejection> {
        let queue = self.working.moves.queued(self.state.time()).into_iter().filter_map(|(id, ..)| self.state.tenant_by_id(id));
        let refusal = |tenant: Tenant| match self.because(&tenant) {
            QueuedBecause::Refused(rejection) => Some((tenant.id, rejection)),
            QueuedBecause::Limit(_) | QueuedBecause::Due => None,
        };
        queue.filter(|tenant| self.limit(tenant).is_none()).take(MAX_REPORTED_SEARCHES).filter_map(refusal).collect()
    }

    /// Why a queued move has not begun. This includes a search for a place.
    #[must_use]
    pub fn because(&self, tenant: &Tenant) -> QueuedBecause {
        if let Some(limit) = self.limit(tenant) {
            return QueuedBecause::Limit(limit);
        }
        let queued = self.state.queued_move(tenant.id);
        let to = queued.and_then(|queued| queued.to);
        let needs_window = queued.is_some_and(|queued| queued.options.needs_maintenance_window());
        if let Some(group) = queued_group(self.state, tenant) {
            let mut found = self.working.find_group_target(self.state, &group, to, None, &[]).map_err(|none| none.why);
            if needs_window {
                found = found.and_then(|members| self.working.make_timely(self.state, tenant, members, to, None, self.state.time()));
            }
            return match found {
                Err(why) => QueuedBecause::Refused(why),
                Ok(members) => self.counts.check_all(&routes(&members)).err().map_or(QueuedBecause::Due, QueuedBecause::Limit),
            };
        }
        let found = if needs_window {
            self.working.find_timely_target(self.state, tenant, to, None, self.state.time())
        } else {
            self.working.find_target(self.state, tenant, to)
        };
        match found {
            Err(rejection) => QueuedBecause::Refused(rejection),
            Ok((_, route)) => self.counts.check(route).err().map_or(QueuedBecause::Due, QueuedBecause::Limit),
        }
    }
}

/// Checks that a tenant can begin to move. Returns the tenant's present place.
pub(crate) fn check_movable(state: &State, tenant: &Tenant) -> Result<Binding, Rejection> {
    let refused = |problem: &str| Err(refused(tenant, problem));
    if state.level() < FeatureLevel::MIGRATION {
        return refused("not every replica can move tenants yet; upgrade all replicas first");
    }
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

pub(super) fn refused(tenant: &Tenant, problem: &str) -> Rejection {
    Rejection::InUse { kind: Kind::Tenant, name: tenant.spec.name.to_string(), problem: problem.to_owned() }
}
