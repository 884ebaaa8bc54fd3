//! The input of the planner: the fleet at one revision, and the kind of plan that is wanted.

use serde::{Deserialize, Serialize};

use crate::model::goals::Homecoming;
use crate::model::{ClusterId, Failure, ShardId, Tenant, Timestamp};
use crate::state::State;

/// The fleet at one revision, and what should be planned.
#[derive(Clone)]
pub struct Snapshot<'a> {
    /// The fleet.
    pub state: &'a State,
    /// The kind of plan.
    pub kind: Kind,
    /// The present replicated time, which decides whether a tenant still rests, and when maintenance windows open.
    pub now: Timestamp,
    /// The failure that the fleet must survive, if any.
    pub survive: Option<Failure>,
    /// Whether the caller can begin several moves at once, so that tenants that must stay together can leave an emptied or rented cluster.
    pub moves_groups: bool,
    /// Returns the reason if the caller knows that a tenant cannot move, for example because of its class. This crate does not read the
    /// templates of classes. The function is called once for each tenant that might move.
    pub obstacle: &'a dyn Fn(&Tenant) -> Option<String>,
}

impl<'a> Snapshot<'a> {
    /// A snapshot at the state's own time, without a failure to survive and without obstacles.
    #[must_use]
    pub fn new(state: &'a State, kind: Kind) -> Self {
        Self { state, kind, now: state.time(), survive: None, moves_groups: false, obstacle: &|_| None }
    }
}

/// What a plan is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Improves the fleet according to the goals.
    Rebalance,
    /// Empties a cluster.
    Drain(ClusterId),
    /// Moves tenants into a cluster until it is as full as the other clusters of its pool.
    Fill(ClusterId),
    /// Moves the tenants of one shard to other clusters.
    Evacuate(ClusterId, ShardId),
    /// Empties a cluster onto clusters of the wanted version: canaries first, then shard by shard.
    Upgrade {
        cluster: ClusterId,
        /// The Kubernetes version of the targets. `v1.35` also matches `v1.35.2`. If empty, every version that is not older than the
        /// cluster's own version matches.
        version: String,
    },
    /// Shows what the loss of a cluster would mean for its tenants. Such a plan has no moves.
    Failover(ClusterId),
    /// Returns tenants from burst pools to home pools.
    Home(Homecoming),
}
