//! Begins moves within the limits: on request, from the queue, out of draining clusters (see [`super::drain`]), and for plans (see
//! [`super::plans`]). No move begins outside of its maintenance windows, unless its request says when the tenant may be stopped.
//!
//! Once a second, the leader makes a pass. A pass goes through the queue and begins every move that the limits allow, in order. Moves that
//! cannot begin do not hold up the moves behind them.

use super::group::queued_group;
use super::move_counts::{MoveCounts, Route};
use super::moves::{MovedBy, waits_of};
use super::pass::{MAX_SEARCHES, Pass};
use super::shared_storage::with_way;
use super::target::Target;
use super::working_copy::Decided;
use super::{Decision, WorkingCopy};
use crate::model::migration::{MAX_QUEUED_MOVES, MoveOptions, RequestedMove};
use crate::model::shared_storage::StorageCommand;
use crate::model::{ClusterId, Command, MoveRequest, Rejection, Tenant, TenantId, Timestamp};
use crate::rules::maintenance::{closed_clusters, conflicting_clusters};
use crate::rules::migration::{check_movable, check_stop, check_windows, refused};
use crate::rules::{self, find_cluster};
use crate::state::State;

impl WorkingCopy {
    /// Begins a move, or adds it to the queue while the limits do not allow it.
    pub(super) fn move_tenant(&mut self, state: &State, request: MoveRequest<'_>, accepts_loss: bool, now: Timestamp) -> Decided {
        let (MoveRequest { name, to, way, .. }, options) = (request, &MoveOptions { accepts_loss, ..request.options.clone() });
        let tenant = rules::find_tenant(state, name)?;
        if !accepts_loss {
            check_stop(state, &tenant)?;
        }
        if state.queued_move(tenant.id).is_some() {
            return Err(refused(&tenant, "a move of the tenant waits in the queue already; abort that move first"));
        }
        let to = to.map(|to| find_cluster(state, to)).transpose()?;
        let find = |working: &Self| match options.needs_maintenance_window() {
            true => working.find_timely_target(state, &tenant, to, way, now),
            false => working.find_target(state, &tenant, to, way, &[]),
        };
        match find(self) {
            Ok(target) => {
                let is_open = check_windows(state, &tenant, Some(target.1.target), options, now).is_ok();
                if is_open && self.has_turn(state, &tenant, target.1, now) {
                    return Ok(Decision::Propose(with_way(self.begin_move(state, &tenant, target, options.clone()), way)));
                }
            }
            Err(_) if self.make_room(state, tenant.id, now, |working| Some(find(working).ok()?.1.target)) => {}
            Err(why) => return Err(self.ignoring_spares(state, now, |it| it.name_group(state, &tenant, &[], to, way, why))),
        }
        let requested = RequestedMove { id: tenant.id, to, options: options.clone() };
        self.check_queue_room(&tenant, 1)?;
        let Some(way) = way else { return Ok(Decision::Propose(Command::QueueMoves { moves: vec![requested] })) };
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

    /// Checks that the queue has room for `count` more moves. `first` is the tenant that the rejection names.
    pub(super) fn check_queue_room(&self, first: &Tenant, count: usize) -> Result<(), Rejection> {
        if self.moves.queue_len() + count > MAX_QUEUED_MOVES {
            return Err(refused(first, &format!("the queue holds at most {MAX_QUEUED_MOVES} moves; try again later")));
        }
        Ok(())
    }

    /// Adds the tenants of a plan to the queue.
    pub(super) fn queue_plan(&self, state: &State, moves: &[(TenantId, ClusterId)]) -> Decided {
        let unchanged = Decision::unchanged(state.revision());
        let Some(first) = moves.first().and_then(|(id, _)| state.tenant_by_id(*id)) else { return Ok(unchanged) };
        check_movable(state, &first)?;
        self.check_queue_room(&first, moves.len())?;
        let request = |(id, to): &(TenantId, ClusterId)| RequestedMove { id: *id, to: Some(*to), options: MoveOptions::default() };
        Ok(Decision::Propose(Command::QueueMoves { moves: moves.iter().map(request).collect() }))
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
            return self.try_to_begin_group(pass, tenant, |it| it.find_group_target(state, &group, to, None, &closed).ok(), options);
        }
        match self.find_target(state, tenant, to, None, &closed) {
            Ok(target) if pass.counts.check(target.1).is_ok() => {
                pass.counts.add(target.1);
                pass.commands.push(self.begin_move(state, tenant, target, options));
            }
            Ok(_) => self.moves.try_again_soon(tenant.id, pass.now),
            Err(_) if state.queued_move(tenant.id).is_some() => {
                self.wait_for_room(pass, tenant.id, |it| Some(it.find_target(state, tenant, to, None, &closed).ok()?.1.target));
            }
            Err(_) => self.try_to_begin_group(pass, tenant, |it| it.find_target_of_drained_group(state, tenant, &closed, now), options),
        }
    }

    /// Postpones the next search for a move without a target, unless spares yield their room to it.
    pub(super) fn wait_for_room(&mut self, pass: &Pass<'_>, id: TenantId, find: impl Fn(&Self) -> Option<ClusterId>) {
        match self.make_room(pass.state, id, pass.now, find) {
            true => self.moves.try_again_soon(id, pass.now),
            false => self.moves.postpone(id, pass.now),
        }
    }

    pub(super) fn begin_move(&mut self, state: &State, tenant: &Tenant, (placement, route): Target, options: MoveOptions) -> Command {
        self.reserve_target(state, tenant, &placement, route);
        Command::MoveTenant { id: tenant.id, placement, options }
    }
}
