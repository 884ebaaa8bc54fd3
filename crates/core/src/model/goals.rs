//! What an operator wants from plans ([`Goals`]), and what plans may spend ([`Budget`]).
//!
//! Goals and bars are in points. One point is worth a hundredth of the fleet's currency. These types are stored with the policy, so their
//! fields must never change.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{ClusterId, Millis, Name, Owner, PodSize};

/// The greatest weight of a goal or a bar, in points. With this limit, no sum of points overflows.
pub const MAX_WEIGHT: u32 = 100_000;
/// The maximum number of moves in a plan: enough to empty the largest cluster.
pub const MAX_MOVES: u32 = 10_000;
/// The maximum number of canary clusters, and of canary owners.
pub const MAX_CANARIES: usize = 256;

/// An amount of points, in ten-thousandths of a point. This unit equals a millionth of the fleet's currency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Points(pub i64);

impl Points {
    /// The number of units in one point.
    pub const UNITS: i64 = 10_000;

    #[must_use]
    pub const fn whole(points: u32) -> Self {
        Self(points as i64 * Self::UNITS)
    }

    /// The nearest number of whole points.
    #[must_use]
    pub const fn rounded(self) -> i64 {
        self.0.saturating_add(Self::UNITS / 2).div_euclid(Self::UNITS)
    }
}

impl fmt::Display for Points {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rounded().fmt(f)
    }
}

/// What makes a fleet worse, in points. A weight of 0 turns a goal off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goals {
    /// For each average tenant by which a cluster exceeds a hard limit.
    pub overfull: u32,
    /// For each tenant above a cluster's high-water mark.
    pub high_water: u32,
    /// For an average tenant in a full cluster, and proportionally less in a cluster with a smaller dominant share. Counts only in pools
    /// with the policy `Spread`.
    pub even: u32,
    /// For each cluster that has tenants.
    pub fewer_clusters: u32,
    /// The number of hours for which the price of a tenant's pool counts.
    pub cheaper_pools_hours: u32,
    /// For each tenant by which an owner exceeds `owner_percent` in one cluster.
    pub spread_owners: u32,
    /// For each tenant by which an owner exceeds `owner_percent` in the clusters that have the same zones.
    pub spread_zones: u32,
    /// The part of an owner's tenants that may be in one cluster or zone without cost, rounded up to whole tenants. 1 to 100.
    pub owner_percent: u32,
    /// For each average tenant that would find no room after the failure that the fleet must survive.
    pub headroom: u32,
    /// Which clusters and tenants come first.
    pub canaries: Canaries,
}

/// Clusters and tenants that go first, so that a problem shows before it reaches the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Canaries {
    /// Moves from and to these clusters come first. Other clusters are upgraded only when these clusters have the wanted version.
    pub clusters: Vec<Name>,
    /// Tenants of these owners move first.
    pub owners: Vec<Owner>,
    /// How many tenants move first in an upgrade of a cluster without tenants of `owners`: the running tenants with the lowest priority.
    pub tenants: u32,
}

impl Goals {
    /// No goal at all.
    pub const NONE: Self = Self {
        overfull: 0,
        high_water: 0,
        even: 0,
        fewer_clusters: 0,
        cheaper_pools_hours: 0,
        spread_owners: 0,
        spread_zones: 0,
        owner_percent: 50,
        headroom: 0,
        canaries: Canaries { clusters: Vec::new(), owners: Vec::new(), tenants: 1 },
    };

    /// The default goals. With the default bar, a running tenant with 10 GiB moves if the shares of two clusters differ by a fifth.
    pub const DEFAULT: Self = {
        let mut goals = Self::NONE;
        (goals.overfull, goals.high_water, goals.even, goals.headroom) = (10_000, 1000, 400, 1000);
        goals
    };

    /// Checks the ranges of all fields.
    ///
    /// # Errors
    /// The first field that is out of range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check_weights(&[
            ("overfull", self.overfull),
            ("highWater", self.high_water),
            ("even", self.even),
            ("fewerClusters", self.fewer_clusters),
            ("cheaperPoolsHours", self.cheaper_pools_hours),
            ("spreadOwners", self.spread_owners),
            ("spreadZones", self.spread_zones),
            ("headroom", self.headroom),
        ])?;
        check_range("ownerPercent", self.owner_percent.into(), 1, 100)?;
        check_range("canaries.clusters", self.canaries.clusters.len() as u64, 0, MAX_CANARIES as u64)?;
        check_range("canaries.owners", self.canaries.owners.len() as u64, 0, MAX_CANARIES as u64)
    }
}

impl Default for Goals {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// What one plan may spend. `None` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// The number of moves. A plan never has more than [`MAX_MOVES`].
    pub moves: Option<u32>,
    /// The declared size of all volumes that are copied.
    pub bytes: Option<u64>,
    /// The expected time until the last tenant runs in its target, without the periods in which all moves wait for their maintenance
    /// windows to begin.
    pub time: Option<Millis>,
    /// The price of all copies, in millionths of the fleet's currency.
    pub money_micros: Option<u64>,
    /// How long a tenant stays after a move or an aborted move, unless its cluster or shard must be emptied.
    pub rest: Millis,
    /// How long a source keeps the volumes of a moved tenant. The tenant's room in the source is free only afterwards.
    pub soak: Millis,
    /// What a move must gain.
    pub bar: Bar,
}

/// What a move must gain, in points. The price of the copy is added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bar {
    /// For each move of a running tenant. A hibernated tenant needs half as much.
    pub per_move: u32,
    /// For each GiB of volumes.
    pub per_gib: u32,
    /// Data above this number of bytes counts [`Bar::LARGE_FACTOR`] times.
    pub large_bytes: u64,
    /// For each second of the expected stop.
    pub per_stop_second: u32,
}

impl Bar {
    /// How many times the data above `large_bytes` counts.
    pub const LARGE_FACTOR: u64 = 4;
}

impl Budget {
    /// The default budget, which has no limits.
    pub const DEFAULT: Self = Self {
        moves: None,
        bytes: None,
        time: None,
        money_micros: None,
        rest: Millis::from_secs(24 * 3600),
        soak: Millis::from_secs(24 * 3600),
        bar: Bar { per_move: 20, per_gib: 1, large_bytes: 100 << 30, per_stop_second: 1 },
    };

    /// Checks the ranges of all fields.
    ///
    /// # Errors
    /// The first field that is out of range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        let Bar { per_move, per_gib, large_bytes: _, per_stop_second } = self.bar;
        check_weights(&[("bar.perMove", per_move), ("bar.perGib", per_gib), ("bar.perStopSecond", per_stop_second)])?;
        check_range("moves", self.moves.unwrap_or(0).into(), 0, MAX_MOVES.into())
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// A number in [`Goals`] or [`Budget`], or the length of a list, is too small or too great.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} must be between {min} and {max}")]
pub struct OutOfRange {
    /// The field's name in documents, relative to the goals or the budget.
    pub field: &'static str,
    /// The smallest allowed value.
    pub min: u64,
    /// The greatest allowed value.
    pub max: u64,
}

fn check_weights(weights: &[(&'static str, u32)]) -> Result<(), OutOfRange> {
    weights.iter().try_for_each(|(field, weight)| check_range(field, (*weight).into(), 0, MAX_WEIGHT.into()))
}

fn check_range(field: &'static str, value: u64, min: u64, max: u64) -> Result<(), OutOfRange> {
    if (min..=max).contains(&value) { Ok(()) } else { Err(OutOfRange { field, min, max }) }
}

/// What decides whether a tenant returns to a home pool. The goals and the budget's bar do not apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Homecoming {
    /// What clusters in burst pools cost. The pools' prices for a tenant-hour count too, also for clusters that are not listed.
    /// The tenants of a cluster that the service has ordered return only if that cluster is listed.
    pub rents: Vec<Rent>,
    /// A tenant returns if the rent that is saved in this time exceeds the price of the copy and of the stop.
    pub horizon: Millis,
    /// The price of stopping a running tenant for one second, in millionths of the fleet's currency.
    pub stop_micros_per_second: u64,
    /// No move fills a resource or the tenant cap of a home cluster beyond this share, in millionths. High-water marks apply too.
    pub max_share_ppm: u32,
}

/// What one cluster costs. Prices are in millionths of the fleet's currency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rent {
    pub cluster: ClusterId,
    /// The hourly price that is saved only when the cluster is empty.
    pub cluster_micros_per_hour: u64,
    pub node: PodSize,
    /// The hourly price of a node. A tenant saves the part of a node that it requests.
    pub node_micros_per_hour: u64,
    /// The price of one GB (10^9 bytes) of volumes for a month of 730 hours.
    pub storage_micros_per_gb_month: u64,
}
