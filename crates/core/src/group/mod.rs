//! Tenants that must stay `together`, and therefore move as a group. Requires [`crate::command::FeatureLevel::GROUP_MOVES`].
//!
//! One log entry begins the migrations of all members, after room was found for all of them in one cluster. The members are then stopped
//! together and switched together. If the move of one member is aborted before the switch, the moves of the others are aborted too.
//!
//! Modules in reading order: `members` (which tenants form a group), `trial` (whether a cluster takes a group), `split` (whether
//! members are apart).

mod members;
mod trial;
mod split;

use serde::{Deserialize, Serialize};

use crate::command::Placement;
use crate::id::{ClusterId, Name, TenantId};
use crate::migration::{MoveOptions, Stage};
use crate::shared_storage::Way;
use crate::state::State;
use crate::tenant::{Phase, Tenant};

pub(crate) use members::{
    as_one_tenant, groups_of, left_by_companions, may_have_companions, moved_with, other_names, possible_members, refusal_beside_moves,
};
pub(crate) use split::{left_behind, ties, whereabouts};
pub(crate) use trial::Trial;

/// The maximum number of tenants that move together. The leader compares every member with every other member before each stop.
pub const MAX_GROUP: usize = 32;

/// A request to move a tenant that may need other tenants to come along.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRequest {
    /// Name of the tenant.
    pub name: Name,
    /// The tenants that may move too. Only those move that must stay together with the tenant.
    pub with: Vec<Name>,
    /// Name of the target cluster. If it is `None`, the leader chooses a cluster.
    pub to: Option<Name>,
    /// Options of all moves.
    pub options: MoveOptions,
    /// The way that the request names for the volumes, if any.
    pub way: Option<Way>,
}

/// A command about a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupCommand {
    /// The first version.
    V1(GroupMove),
}

/// What happens to all members of a group, or to none. Places are in an order in which each member's constraints hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupMove {
    /// Add the members to the queue of moves.
    Queue {
        /// The members.
        members: Vec<TenantId>,
        /// The target. If `None`, the leader chooses the target when the moves begin.
        to: Option<ClusterId>,
        /// Options of all moves.
        options: Box<MoveOptions>,
        /// The way that the request named for the volumes, if any.
        way: Option<Way>,
    },
    /// Begin the migrations.
    Begin {
        /// Each member with its place in the target.
        places: Vec<(TenantId, Placement)>,
        /// Options of all moves.
        options: Box<MoveOptions>,
        /// The way that the request named for the volumes, if any.
        way: Option<Way>,
    },
    /// Begin the migrations, and record this in the plan that contains their moves.
    BeginPlanned {
        /// Name of the plan.
        plan: Name,
        /// Each member with its place in the planned target.
        places: Vec<(TenantId, Placement)>,
    },
}

/// The group of a tenant whose move is queued, or has not reached the switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MoveGroup {
    V1 { members: Vec<TenantId> },
}

impl State {
    /// The other members of a tenant's group whose moves are still queued, or have not reached the switch.
    pub fn companions_of(&self, id: TenantId) -> impl Iterator<Item = Tenant> {
        let group = self.records.move_groups.get(&id);
        let members = group.into_iter().flat_map(|group| {
            let MoveGroup::V1 { members } = &**group;
            members.iter().copied()
        });
        members
            .filter(move |other| *other != id && self.records.move_groups.get(other) == group)
            .filter_map(|other| self.tenant_by_id(other))
    }

    /// Whether a tenant's move is queued, or has not reached the switch.
    pub(crate) fn is_before_switch(&self, tenant: &Tenant) -> bool {
        self.queued_move(tenant.id).is_some() || matches!(tenant.phase, Phase::Moving(moving) if moving.stage < Stage::Activate)
    }

    /// Adds a description of each broken invariant of groups to `problems`.
    pub(crate) fn check_groups(&self, problems: &mut Vec<String>) {
        let moves = |id: TenantId| self.tenant_by_id(id).is_some_and(|tenant| self.is_before_switch(&tenant));
        if !self.records.move_groups.iter().all(|(id, _)| moves(*id)) {
            problems.push("a tenant that does not move belongs to a group".to_owned());
        }
    }
}
