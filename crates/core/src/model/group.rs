//! Tenants that must stay `together`, and therefore move as a group. Requires [`crate::model::FeatureLevel::GROUP_MOVES`].
//!
//! One log entry begins the migrations of all members, after room was found for all of them in one cluster. The members are then stopped
//! together and switched together. If the move of one member is aborted before the switch, the moves of the others are aborted too.

use serde::{Deserialize, Serialize};

use super::migration::MoveOptions;
use super::shared_storage::Way;
use super::{ClusterId, Name, Placement, TenantId};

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
