//! Finds one target for tenants that must stay together, and begins their moves at once. See [`crate::model::group`].
//!
//! A tenant moves in a group only if it finds no place alone.

use std::collections::BTreeSet;

use super::move_counts::Route;
use super::moves::MovedBy;
use super::pass::Pass;
use super::target::{Target, close};
use super::working_copy::Decided;
use super::{Decision, WorkingCopy};
use crate::model::group::{GroupCommand, GroupMove, GroupRequest};
use crate::model::migration::MoveOptions;
use crate::model::shared_storage::Way;
use crate::model::{ClusterId, Command, MoveRequest, Name, Placement, Rejection, Tenant, TenantId, Timestamp};
use crate::rules::group::{Trial, as_one_tenant, groups_of, may_have_companions, other_names, possible_members};
use crate::rules::maintenance::Schedule;
use crate::rules::migration::{check_stop, refused};
use crate::rules::{self, find_cluster};
use crate::schedule::{Cause, describe_reason, describe_refusal};
use crate::state::State;

/// The maximum number of clusters in which one search tries a group, the best first.
const MAX_TRIALS: usize = 32;

/// Tenants that begin to move at once, each with its target, in an order in which the target takes them.
pub(super) type Members = Vec<(Tenant, Target)>;

/// Why a group cannot move.
#[derive(Clone, Debug)]
pub(super) struct NoTarget {
    /// The message about the first member.
    pub(crate) why: Rejection,
    /// Whether a cluster refuses the members for lack of room.
    pub(super) lacks_room: bool,
}

impl WorkingCopy {
    /// Begins or queues the move of a tenant, with those of the named tenants that have to come along.
    pub(super) fn move_group(&mut self, state: &State, request: &GroupRequest, accepts_loss: bool, now: Timestamp) -> Decided {
        let GroupRequest { name, with, to, options, way } = request;
        let (tenant, options, way) = (rules::find_tenant(state, name)?, MoveOptions { accepts_loss, ..options.clone() }, *way);
        let target = to.as_ref().map(|to| find_cluster(state, to)).transpose()?;
        let find = |working: &Self| working.find_targets(state, &tenant, with, target, way);
        // In the queue, the group gets the room of spares.
        let (has_room, mut members) = match find(self) {
            Ok(members) => (true, members),
            Err(_) => (false, self.ignoring_spares(state, now, find)?),
        };
        if !accepts_loss {
            members.iter().try_for_each(|(member, _)| check_stop(state, member))?;
        }
        if members.len() == 1 || state.queued_move(tenant.id).is_some() {
            return self.move_tenant(state, MoveRequest { name, to: to.as_ref(), options: &options, way }, accepts_loss, now);
        }
        if options.needs_maintenance_window() {
            let timely = |working: &Self| working.make_timely(state, &tenant, members, target, way, now);
            members = if has_room { timely(self) } else { self.ignoring_spares(state, now, timely) }?;
        }
        let is_due = !self.moves.has_queue() && self.moves.counts(state, MovedBy::Operator, now).check_all(&routes(&members)).is_ok();
        let command = if has_room && is_due && are_windows_open(state, &members, &options, now) {
            GroupMove::Begin { places: self.reserve_group(state, members), options: Box::new(options), way }
        } else {
            self.check_queue_room(&tenant, members.len())?;
            GroupMove::Queue { members: members.iter().map(|(member, _)| member.id).collect(), to: target, options: Box::new(options), way }
        };
        Ok(Decision::Propose(Command::Group(GroupCommand::V1(command))))
    }

    /// Chooses the place of a tenant: alone if possible, or else with those of the tenants in `with` that have to come along.
    pub(super) fn find_targets(
        &self,
        state: &State,
        tenant: &Tenant,
        with: &[Name],
        to: Option<ClusterId>,
        way: Option<Way>,
    ) -> Result<Members, Rejection> {
        let alone = match self.find_target(state, tenant, to, way, &[]) {
            Ok(target) => return Ok(vec![(tenant.clone(), target)]),
            Err(why @ Rejection::Unplaceable { .. }) if may_have_companions(state, &tenant.spec) => why,
            Err(why) => return Err(why),
        };
        let named = with.iter().filter_map(|name| state.tenant(name.as_str())).filter(|other| state.queued_move(other.id).is_none());
        let named: Vec<Tenant> = named.collect();
        let found = self.find_any_group_target(state, groups_of(tenant, named.iter()), to, way, &[]);
        let why = match found {
            Some(Ok(members)) => return Ok(members),
            Some(Err(none)) => none.why,
            None => alone,
        };
        Err(self.name_group(state, tenant, &named, to, way, why))
    }

    /// Replaces the refusal of a move by the command that moves the tenant's whole group, if that command would succeed.
    pub(super) fn name_group(
        &self,
        state: &State,
        tenant: &Tenant,
        named: &[Tenant],
        to: Option<ClusterId>,
        way: Option<Way>,
        why: Rejection,
    ) -> Rejection {
        let Some(source) = tenant.phase.binding().filter(|_| may_have_companions(state, &tenant.spec)) else { return why };
        let candidates = possible_members(state, source.cluster);
        let groups = groups_of(tenant, candidates.iter().chain(named));
        let Some(Ok(members)) = self.find_any_group_target(state, groups, to, way, &[]) else { return why };
        let group: Vec<Tenant> = members.into_iter().map(|(member, _)| member).collect();
        let target = to.and_then(|to| state.cluster_by_id(to)).map(|to| format!(" --to {}", to.spec.name)).unwrap_or_default();
        let (name, others) = (&tenant.spec.name, other_names(&group, tenant));
        let command = format!("roadstead move {name} {}{target}", others.replace(',', ""));
        refused(tenant, &format!("it must stay together with {others}; `{command}` moves them all"))
    }

    /// The places of the first group that finds a target, or else the refusal of the last group; `None` if there is no group.
    pub(super) fn find_any_group_target(
        &self,
        state: &State,
        groups: Vec<Vec<Tenant>>,
        to: Option<ClusterId>,
        way: Option<Way>,
        closed: &[ClusterId],
    ) -> Option<Result<Members, NoTarget>> {
        let mut found = None;
        for group in groups {
            if found.insert(self.find_group_target(state, &group, to, way, closed)).is_ok() {
                break;
            }
        }
        found
    }

    /// Checks whether all members of a group can move now, and chooses their places in one cluster. The group must not be empty.
    pub(super) fn find_group_target(
        &self,
        state: &State,
        group: &[Tenant],
        to: Option<ClusterId>,
        way: Option<Way>,
        closed: &[ClusterId],
    ) -> Result<Members, NoTarget> {
        let (first, residents) = (&group[0], self.proposed.combined_with(state));
        let fails = |lacks_room, what: String| {
            let problem = format!("it must move together with {}, and {what}", other_names(group, first));
            NoTarget { why: refused(first, &problem), lacks_room }
        };
        let (mut sources, mut unusable) = (Vec::new(), BTreeSet::new());
        for member in group {
            let (source, own) = self
                .prepare_search(state, member, to, way, closed)
                .map_err(|why| fails(false, format!("{} cannot move: {}", member.spec.name, why.problem())))?;
            unusable.extend(own.sites().filter(|(_, site)| site.spec.cordoned).map(|(cluster, _)| cluster));
            sources.push(source);
        }
        let trial = Trial::new(state, self.ledger.clone(), &residents, group);
        let mut ledger = trial.ledger().clone();
        unusable.into_iter().filter_map(|id| state.cluster_by_id(id)).for_each(|cluster| close(&mut ledger, state, cluster));
        let cluster_name = |id| state.cluster_name(id).to_owned();
        let (whole, mut refusal) = (Tenant { spec: as_one_tenant(group), ..first.clone() }, None);
        let mut lacks_room = false;
        for _ in 0..MAX_TRIALS {
            let best = match self.place_elsewhere(state, &ledger, &whole, sources[0], to) {
                Ok((best, _)) => best,
                Err(why) => {
                    let reason = if let Rejection::Unplaceable { reason } = why { reason } else { Vec::new() };
                    lacks_room |= Cause::all_in(&reason).into_iter().any(Cause::is_lack_of_room);
                    refusal.get_or_insert_with(|| describe_reason(&reason, &cluster_name));
                    break;
                }
            };
            match trial.fit(best.cluster) {
                Ok(shards) => {
                    let member = |(position, shard): (usize, _)| {
                        let route = Route { source: sources[position].cluster, shard: sources[position].shard, target: best.cluster };
                        (group[position].clone(), (Placement { shard, ..best.clone() }, route))
                    };
                    return Ok(shards.into_iter().map(member).collect());
                }
                Err((position, why)) => {
                    let (cluster, member) = (cluster_name(best.cluster), &group[position].spec.name);
                    lacks_room |= Cause::of(&why).is_lack_of_room();
                    refusal.get_or_insert_with(|| format!("{cluster} refuses {member}: {}", describe_refusal(&why)));
                    state.cluster_by_id(best.cluster).into_iter().for_each(|cluster| close(&mut ledger, state, cluster));
                }
            }
        }
        Err(fails(lacks_room, format!("no cluster takes them all: {}", refusal.unwrap_or_default())))
    }

    /// Begins the moves of a tenant's group, or postpones the tenant's next search. `find` returns `None` if the group has no target.
    pub(super) fn try_to_begin_group(
        &mut self,
        pass: &mut Pass<'_>,
        tenant: &Tenant,
        find: impl Fn(&Self) -> Option<Members>,
        options: MoveOptions,
    ) {
        let Some(members) = find(self) else {
            return self.wait_for_room(pass, tenant.id, |working| Some(routes(&find(working)?)[0].target));
        };
        let routes = routes(&members);
        if pass.counts.check_all(&routes).is_err() || !are_windows_open(pass.state, &members, &options, pass.now) {
            return self.moves.try_again_soon(tenant.id, pass.now);
        }
        routes.into_iter().for_each(|route| pass.counts.add(route));
        let command = GroupMove::Begin { places: self.reserve_group(pass.state, members), options: Box::new(options), way: None };
        pass.commands.push(Command::Group(GroupCommand::V1(command)));
    }

    /// Reserves the places of all members until the command that begins their moves is applied.
    pub(super) fn reserve_group(&mut self, state: &State, members: Members) -> Vec<(TenantId, Placement)> {
        let reserve = |(member, (placement, route)): (Tenant, Target)| {
            self.reserve_target(state, &member, &placement, route);
            (member.id, placement)
        };
        members.into_iter().map(reserve).collect()
    }
}

/// A tenant and the tenants whose moves were queued with its move; `None` if there are no such tenants.
pub(super) fn queued_group(state: &State, tenant: &Tenant) -> Option<Vec<Tenant>> {
    let mut companions = state.companions_of(tenant.id).peekable();
    companions.peek()?;
    Some([tenant.clone()].into_iter().chain(companions).collect())
}

/// The maintenance windows of all members, and of their clusters.
pub(super) fn schedule_of<'a>(state: &'a State, members: &Members) -> Schedule<'a> {
    let clusters: Vec<ClusterId> = routes(members).into_iter().flat_map(|route| [route.source, route.target]).collect();
    Schedule::of_group(state, members.iter().map(|(member, _)| member), &clusters)
}

pub(super) fn routes(members: &Members) -> Vec<Route> {
    members.iter().map(|(_, (_, route))| *route).collect()
}

fn are_windows_open(state: &State, members: &Members, options: &MoveOptions, now: Timestamp) -> bool {
    !options.needs_maintenance_window() || schedule_of(state, members).check(now).is_ok()
}
