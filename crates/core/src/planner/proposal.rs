//! The output of the planner: moves in their order, their effect on clusters, and the tenants that stay.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::goals::{OutOfRange, Points};
use crate::model::{ClusterId, Millis, Name, Resources, Revision, ShardId, TenantId, Timestamp};

/// The maximum number of tenants in [`Proposal::stays`], unless the plan empties a cluster or a shard.
pub const MAX_STAYS: usize = 1000;

/// A plan as the planner computes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The revision that the plan was computed from.
    pub revision: Revision,
    /// The moves, in order. Each tenant moves at most once.
    pub moves: Vec<Move>,
    /// The clusters that the plan changes or should relieve, sorted by number.
    pub clusters: Vec<ClusterChange>,
    /// Tenants that stay in a cluster or shard that should be emptied, or that is still above its mark or a limit.
    pub stays: Vec<Stay>,
    /// The number of further tenants that stay and are not listed.
    pub unlisted_stays: u32,
    /// The number of tenants that the search has left out because they move, or rest after a move. Only clusters that were read count.
    pub resting: u32,
    /// The cost of the fleet before the plan. The gains of the moves lower it.
    pub cost_before: Points,
    /// The expected time that counts against the budget: until the last tenant runs in its target, without the periods in which the plan
    /// only waits for maintenance windows.
    pub time: Millis,
    /// The budget that kept further moves out of the plan, if any.
    pub limited_by: Option<Limit>,
    /// The tenants of the cluster in a plan of the kind [`super::Kind::Failover`]; empty in other plans.
    pub failover: Vec<Casualty>,
}

impl Proposal {
    /// The sum of the moves' gains.
    #[must_use]
    pub fn gain(&self) -> Points {
        Points(self.moves.iter().map(|planned| planned.gain.0).fold(0, i64::saturating_add))
    }

    /// The sum of the moves' bars.
    #[must_use]
    pub fn bar(&self) -> Points {
        Points(self.moves.iter().map(|planned| planned.bar.0).fold(0, i64::saturating_add))
    }

    /// The bytes of all moves.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.moves.iter().map(|planned| planned.bytes).fold(0, u64::saturating_add)
    }

    /// The price of all moves, in millionths of the fleet's currency.
    #[must_use]
    pub fn money_micros(&self) -> u64 {
        self.moves.iter().map(|planned| planned.money_micros).fold(0, u64::saturating_add)
    }

    /// The expected time until the last tenant runs in its target, if the plan is applied at once.
    #[must_use]
    pub fn done_after(&self) -> Millis {
        self.moves.iter().map(|planned| planned.done_after).max().unwrap_or_default()
    }
}

/// One move of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub id: TenantId,
    pub tenant: Name,
    /// The cluster that the tenant leaves.
    pub source: ClusterId,
    /// The tenant's shard in the source.
    pub shard: ShardId,
    /// The cluster that the tenant goes to. The shard is chosen when the move begins.
    pub target: ClusterId,
    /// Why the tenant moves.
    pub reason: Reason,
    /// Declared size of the tenant's volumes.
    pub bytes: u64,
    /// How long the tenant is expected to be stopped; zero if it is hibernated.
    pub stop: Millis,
    /// Price of the copy, in millionths of the fleet's currency.
    pub money_micros: u64,
    /// How much the move lowers the fleet's cost after all earlier moves. Never negative.
    pub gain: Points,
    /// What the move must gain to pay for itself.
    pub bar: Points,
    /// The move begins only when the tenants of all earlier waves run in their targets. Waves begin at 0 and never decrease.
    pub wave: u32,
    /// Positions of earlier moves whose migrations must have ended, including the soak time, before the target takes this tenant.
    pub after: Vec<u32>,
    /// The expected time until the tenant runs in its target, if the plan is applied at once.
    pub done_after: Millis,
}

/// Why a tenant moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reason {
    /// The source exceeds a hard limit.
    Overfull,
    /// The source is above its high-water mark.
    HighWater,
    /// The target has a smaller dominant share.
    Even,
    /// The plan leaves the source empty.
    FewerClusters,
    /// The target's pool is cheaper.
    CheaperPool,
    /// Too many tenants of the owner are in the source.
    SpreadOwner,
    /// Too many tenants of the owner are in the source's zones.
    SpreadZone,
    /// The move leaves more usable room for a failure.
    Headroom,
    /// The move makes room for a later move.
    MakesRoom,
    /// The source is drained.
    Drain,
    /// The target is filled.
    Fill,
    /// The tenant's shard is evacuated.
    Evacuate,
    /// The source is emptied for an upgrade.
    Upgrade,
    /// The tenant tries the wanted version before the other tenants.
    Canary,
    /// The tenant returns to a home pool.
    Home,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Overfull => "the source exceeds a hard limit",
            Self::HighWater => "the source is above its high-water mark",
            Self::Even => "the target is less full",
            Self::FewerClusters => "the source becomes empty",
            Self::CheaperPool => "the target's pool is cheaper",
            Self::SpreadOwner => "too many tenants of the owner are in the source",
            Self::SpreadZone => "too many tenants of the owner are in the source's zones",
            Self::Headroom => "leaves more room for a failure",
            Self::MakesRoom => "makes room for a later move",
            Self::Drain => "the source is drained",
            Self::Fill => "the target is filled",
            Self::Evacuate => "the shard is evacuated",
            Self::Upgrade => "the source is emptied for an upgrade",
            Self::Canary => "canary: tries the new version first",
            Self::Home => "the saved rent exceeds the price of the move",
        })
    }
}

/// A cluster before and after a plan. Moves that were in progress or queued before the plan count as done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterChange {
    pub cluster: ClusterId,
    /// The cluster's high-water mark.
    pub high_water: u32,
    /// Before the first move.
    pub before: Fullness,
    /// After the last move.
    pub after: Fullness,
}

/// How full a cluster is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fullness {
    /// Number of tenants.
    pub tenants: u32,
    /// Requested resources.
    pub used: Resources,
    /// The dominant share, in millionths.
    pub share_ppm: u32,
}

/// A tenant that a plan leaves in its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stay {
    pub id: TenantId,
    pub tenant: Name,
    /// The tenant's cluster.
    pub cluster: ClusterId,
    /// Why the tenant stays.
    pub why: StayReason,
}

/// Why a tenant stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StayReason {
    /// The tenant's constraints name its cluster.
    Pinned,
    /// The tenant has moved recently, and rests until this time.
    Rests(Timestamp),
    /// The tenant cannot move at present. The text is a message for people.
    Obstacle(String),
    /// No cluster takes the tenant. The text is a message for people.
    NoRoom(String),
    /// No move of the tenant gains more than its bar.
    NotWorthIt,
    /// The move would exceed a budget.
    Budget(Limit),
}

impl fmt::Display for StayReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pinned => f.write_str("it is pinned to its cluster"),
            Self::Rests(_) => f.write_str("it rests after its last move"),
            Self::Obstacle(what) => f.write_str(what),
            Self::NoRoom(why) => write!(f, "no cluster takes it: {why}"),
            Self::NotWorthIt => f.write_str("a move would gain less than it costs"),
            Self::Budget(limit) => write!(f, "the budget for {limit} is used up"),
        }
    }
}

/// One of the limits in a [`crate::model::goals::Budget`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Limit {
    /// The number of moves.
    Moves,
    /// The bytes that are copied.
    Bytes,
    /// The time until the plan is done.
    Time,
    /// The price of the copies.
    Money,
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Moves => "moves",
            Self::Bytes => "bytes",
            Self::Time => "time",
            Self::Money => "money",
        })
    }
}

/// What the loss of a cluster means for one of its tenants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Casualty {
    pub id: TenantId,
    pub tenant: Name,
    /// Declared size of the tenant's volumes.
    pub bytes: u64,
    /// Where the tenant's data is.
    pub data: Data,
    /// The cluster in which the tenant could start; `None` if no cluster takes the tenant, or if the tenant was deleted.
    pub restart_in: Option<ClusterId>,
    /// Why `restart_in` is `None`, as a message for people; otherwise empty.
    pub why_not: String,
}

/// Where the data of a lost cluster's tenant is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Data {
    /// The tenant has no volumes, so it loses nothing.
    None,
    /// Only in the lost cluster. Elsewhere, the tenant would start with empty volumes.
    OnlyThere,
    /// A migration has left a complete copy in this cluster. The copy lacks the latest writes.
    OlderCopy(ClusterId),
}

/// Why no plan can be made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A goal or a budget is invalid.
    #[error(transparent)]
    OutOfRange(#[from] OutOfRange),
    /// The kind of plan names a cluster that does not exist.
    #[error("there is no cluster with the number {}", .0.0)]
    NoSuchCluster(ClusterId),
    /// The cluster that the kind of plan names cannot take part.
    #[error("cluster {cluster} {problem}")]
    Cluster {
        cluster: Name,
        /// The cause and the next step, as the rest of a sentence about the cluster.
        problem: String,
    },
}
