//! A plan as it is stored: what it is for, its moves, and what it predicts. No field changes after the plan was computed.

use serde::{Deserialize, Serialize};

use crate::model::goals::Homecoming;
use crate::model::{ClusterId, Millis, Name, Owner, Principal, Requests, Revision, ShardId, TenantId, Timestamp};

/// The maximum number of stored plans. A new plan displaces the oldest plan that is not active.
pub const MAX_PLANS: usize = 64;
/// The maximum number of moves in a plan: twice the default tenant cap. Such a plan has about 400 KB.
pub const MAX_MOVES: usize = 2000;
/// The maximum number of staying tenants that a plan lists.
pub const MAX_STAYING: usize = 2000;
/// The maximum length of a reason, a note or a version, in bytes.
pub const MAX_TEXT_BYTES: usize = 300;

/// What a plan is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// Move tenants as the goals of the policy demand.
    Rebalance,
    /// Cordon a cluster, and move all tenants out of it.
    Drain { cluster: Name },
    /// Move tenants into a cluster.
    Fill { cluster: Name },
    /// Move all tenants out of a shard.
    Evacuate { cluster: Name, shard: ShardId },
    /// Cordon a cluster for its upgrade.
    Upgrade {
        cluster: Name,
        /// The wanted version of Kubernetes, or its beginning.
        version: String,
        /// Whether the tenants stay and are warned. Otherwise they move to clusters that have the version.
        in_place: bool,
    },
    /// Start the tenants of a lost cluster in other clusters. No data is copied.
    Failover { cluster: Name },
    /// Return tenants from rented clusters to owned clusters.
    Home(Homecoming),
}

impl Purpose {
    /// The kind of plan as a word. The names of plans begin with this word.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Rebalance => "rebalance",
            Self::Drain { .. } => "drain",
            Self::Fill { .. } => "fill",
            Self::Evacuate { .. } => "evacuate",
            Self::Upgrade { .. } => "upgrade",
            Self::Failover { .. } => "failover",
            Self::Home(_) => "home",
        }
    }

    /// Name of the cluster that the plan is about.
    #[must_use]
    pub fn cluster(&self) -> Option<&Name> {
        match self {
            Self::Rebalance | Self::Home(_) => None,
            Self::Drain { cluster }
            | Self::Fill { cluster }
            | Self::Evacuate { cluster, .. }
            | Self::Upgrade { cluster, .. }
            | Self::Failover { cluster } => Some(cluster),
        }
    }

    /// Whether the plan cordons its cluster.
    #[must_use]
    pub fn cordons(&self) -> bool {
        match self {
            Self::Drain { .. } | Self::Upgrade { .. } | Self::Failover { .. } => true,
            Self::Rebalance | Self::Fill { .. } | Self::Evacuate { .. } | Self::Home(_) => false,
        }
    }

    /// Whether the plan only improves the fleet. Other plans must empty a cluster or shard, and may exceed high-water marks to do so.
    #[must_use]
    pub fn is_optional(&self) -> bool {
        match self {
            Self::Rebalance | Self::Fill { .. } | Self::Home(_) => true,
            Self::Drain { .. } | Self::Evacuate { .. } | Self::Upgrade { .. } | Self::Failover { .. } => false,
        }
    }

    /// Whether spares give up their room for the plan's moves. They do not for a better balance.
    #[must_use]
    pub fn displaces_spares(&self) -> bool {
        !matches!(self, Self::Rebalance | Self::Fill { .. })
    }

    /// Whether the plan should move all tenants out of its cluster or shard.
    #[must_use]
    pub fn empties(&self) -> bool {
        match self {
            Self::Drain { .. } | Self::Evacuate { .. } => true,
            Self::Upgrade { in_place, .. } => !in_place,
            Self::Rebalance | Self::Fill { .. } | Self::Failover { .. } | Self::Home(_) => false,
        }
    }

    /// Whether the plan moves tenants that must stay together.
    pub(crate) fn moves_groups(&self) -> bool {
        self.empties() || matches!(self, Self::Home(_))
    }

    /// Whether the plan is a failover.
    #[must_use]
    pub fn is_failover(&self) -> bool {
        matches!(self, Self::Failover { .. })
    }

    /// The wanted version, if the plan is an upgrade in place.
    #[must_use]
    pub fn version_in_place(&self) -> Option<&str> {
        if let Self::Upgrade { version, in_place: true, .. } = self { Some(version) } else { None }
    }
}

/// The budget of one plan. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Number of moves.
    pub moves: Option<u32>,
    /// Declared size of the volumes that are copied.
    pub bytes: Option<u64>,
    /// The time during which moves of the plan are in progress. After this time, no further move begins.
    pub duration: Option<Millis>,
    /// Price of the copies, in millionths of the fleet's currency.
    pub price_micros: Option<u64>,
}

impl Limits {
    /// These limits, with the values of `defaults` for those that are missing.
    #[must_use]
    pub fn or(self, defaults: Self) -> Self {
        Self {
            moves: self.moves.or(defaults.moves),
            bytes: self.bytes.or(defaults.bytes),
            duration: self.duration.or(defaults.duration),
            price_micros: self.price_micros.or(defaults.price_micros),
        }
    }
}

/// One move of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub id: TenantId,
    pub tenant: Name,
    /// Owner of the tenant.
    pub owner: Owner,
    /// What the tenant requested. The move is skipped if the tenant requests more when its turn comes.
    pub requests: Requests,
    /// The cluster that the tenant leaves.
    pub source: ClusterId,
    /// The tenant's shard in the source.
    pub source_shard: ShardId,
    /// The cluster that the tenant goes to.
    pub target: ClusterId,
    /// Why the tenant moves, for people.
    pub why: String,
    /// Declared size of the volumes that are copied.
    pub bytes: u64,
    /// Price of the copy, in millionths of the fleet's currency.
    pub price_micros: u64,
    /// How long the tenant will probably be stopped, without the last copy; `None` if unknown.
    pub stop: Option<Millis>,
    /// Indexes of earlier moves that must be done first. If one of them does not happen, this move is skipped.
    pub after: Vec<u32>,
    /// The move begins only after all moves of lower waves have ended, whatever their outcome.
    pub wave: u32,
    /// Whether the tenant tries the target before the others. The plan is aborted if this move fails.
    pub is_canary: bool,
    /// Whether the tenant moves because the source is above its high-water mark. The move is skipped if that is no longer so.
    pub relieves_source: bool,
}

/// A cluster before and after a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outlook {
    pub id: ClusterId,
    /// Name of the cluster.
    pub name: Name,
    /// High-water mark.
    pub high_water: u32,
    /// Number of tenants before the plan.
    pub tenants_before: u32,
    /// Number of tenants after the plan.
    pub tenants_after: u32,
    /// The largest used share of any limit before the plan, in millionths.
    pub share_before_ppm: u32,
    /// The largest used share of any limit after the plan, in millionths.
    pub share_after_ppm: u32,
}

/// A tenant that a plan leaves where it is. A failover also lists every tenant that has data in the lost cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staying {
    pub id: TenantId,
    pub tenant: Name,
    /// Why the tenant stays, for people.
    pub why: String,
    /// Declared size of the tenant's volumes.
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Name, as in `drain-3f9a1c`.
    pub name: Name,
    /// What the plan is for.
    pub purpose: Purpose,
    /// The revision that the plan was computed from.
    pub revision: Revision,
    /// The budget.
    pub limits: Limits,
    /// How long a source keeps the volumes and the room of a moved tenant.
    pub soak: Millis,
    /// The moves, in the order in which they begin. At most [`MAX_MOVES`].
    pub moves: Vec<Move>,
    /// The cluster of `purpose`, and all sources and targets, sorted by name. No other plan runs in these clusters at the same time.
    pub clusters: Vec<Outlook>,
    /// The first [`MAX_STAYING`] tenants that should move, but stay.
    pub staying: Vec<Staying>,
    /// Number of all tenants that should move, but stay.
    pub staying_count: u32,
    /// How much closer the plan brings the fleet to its goals, in points.
    pub gain: i64,
    /// How long the plan will probably take, without waiting for windows.
    pub duration: Millis,
    /// Remarks for people.
    pub notes: Vec<String>,
}

impl Plan {
    /// The cluster that the plan is about.
    #[must_use]
    pub fn subject(&self) -> Option<&Outlook> {
        let name = self.purpose.cluster()?;
        self.clusters.iter().find(|cluster| cluster.name == *name)
    }

    /// One of the plan's clusters.
    #[must_use]
    pub fn cluster(&self, id: ClusterId) -> Option<&Outlook> {
        self.clusters.iter().find(|cluster| cluster.id == id)
    }

    /// The name that a cluster had when the plan was computed.
    #[must_use]
    pub fn cluster_name(&self, id: ClusterId) -> &str {
        self.cluster(id).map_or("", |cluster| cluster.name.as_str())
    }

    /// A cluster that both plans use.
    #[must_use]
    pub fn common_cluster(&self, other: &Self) -> Option<&Name> {
        let is_in_other = |name: &&Name| other.clusters.binary_search_by(|cluster| cluster.name.cmp(name)).is_ok();
        self.clusters.iter().map(|cluster| &cluster.name).find(is_in_other)
    }

    /// Declared size of all volumes that are copied.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.moves.iter().map(|planned| planned.bytes).fold(0, u64::saturating_add)
    }

    /// Price of all copies, in millionths of the fleet's currency.
    #[must_use]
    pub fn price_micros(&self) -> u64 {
        self.moves.iter().map(|planned| planned.price_micros).fold(0, u64::saturating_add)
    }
}

/// A plan with the circumstances of its creation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPlan {
    pub plan: Plan,
    /// The caller that requested the plan.
    pub author: Principal,
    /// The log entry that stored the plan.
    pub created: Revision,
    /// Replicated time of that entry.
    pub created_at: Timestamp,
}
