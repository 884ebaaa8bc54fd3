//! The cost of one cluster as a function of its load. All costs are in the units of [`Points`].
//!
//! Except for `in_use`, every term is convex: one more tenant never costs less than the tenant before. The greedy search relies on this.

use super::Reason;
use crate::ledger::{DIMENSIONS, Load};
use crate::model::Resource;
use crate::model::goals::Points;

/// Shares are fixed-point numbers with this many bits after the point.
const SHARE_BITS: u32 = 30;
/// A share of 100 %.
pub(super) const WHOLE: u64 = 1 << SHARE_BITS;
/// The cost of evenness rises in this many steps from an empty to a full cluster. Clusters in the same step count as even.
pub(super) const BANDS: u64 = 20;
/// The greatest cost of one term. The terms of all clusters that a plan changes can be added without overflow.
const MAX_TERM: u64 = 1 << 46;
/// What each average tenant costs by which a cluster differs from its level in a plan that fills a cluster.
const OFF_LEVEL: Points = Points::whole(10_000);

/// Divides by a fixed amount. A multiplication is several times faster than a division.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Divisor {
    shift: u32,
    inverse: u64,
}

impl Divisor {
    pub(crate) fn new(whole: u64) -> Self {
        let shift = whole.max(1).ilog2().saturating_sub(31);
        Self { shift, inverse: (1_u64 << (SHARE_BITS + 32)).div_ceil((whole >> shift).max(1)) }
    }

    /// An amount as a share of the whole.
    #[inline]
    fn share(self, amount: u64) -> u64 {
        u64::try_from((u128::from(amount >> self.shift) * u128::from(self.inverse)) >> 32).unwrap_or(u64::MAX)
    }
}

/// The rent of a cluster's nodes and volumes, for the whole time that counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct MeteredRent {
    /// The CPU and the memory of a node.
    pub(super) node: [Divisor; 2],
    pub(super) per_node: u64,
    pub(super) gigabyte: Divisor,
    pub(super) per_gigabyte: u64,
}

/// The parameters of one cluster's cost.
#[derive(Clone, Debug, Default)]
pub(super) struct ClusterCost {
    pub(super) limits: [Divisor; DIMENSIONS],
    /// How many average tenants the empty cluster holds.
    pub(super) size: u64,
    pub(crate) high_water: u64,
    /// The cost of exceeding a limit by 100 %.
    pub(crate) overfull: u64,
    /// The cost of a tenant above the high-water mark.
    pub(super) above_mark: u64,
    /// How much the cost of a share of 100 % grows with each band.
    pub(super) per_band: u64,
    /// The cost of having any tenant.
    pub(super) in_use: u64,
    /// The price of a tenant in the cluster's pool.
    pub(super) per_tenant: u64,
    pub(super) metered: Option<MeteredRent>,
    /// The share that the cluster should have, in a plan that fills a cluster.
    pub(super) level: Option<u64>,
}

/// The terms of a cluster's cost.
pub(super) type Terms = [i64; 6];

/// The reason of a move that gains most in each of the [`Terms`].
pub(super) const REASONS: [Reason; 6] =
    [Reason::Overfull, Reason::HighWater, Reason::Even, Reason::FewerClusters, Reason::CheaperPool, Reason::Fill];

impl ClusterCost {
    /// The dominant share of a load, where [`WHOLE`] is 100 %.
    #[inline]
    pub(super) fn share(&self, load: &Load) -> u64 {
        let mut share = 0;
        for dimension in 0..DIMENSIONS {
            share = share.max(self.limits[dimension].share(load.0[dimension]));
        }
        share
    }

    #[inline]
    pub(super) fn of(&self, load: &Load) -> i64 {
        let [overfull, above_mark, even, in_use, rent, level] = self.terms(load);
        overfull + above_mark + even + in_use + rent + level
    }

    #[inline]
    pub(super) fn terms(&self, load: &Load) -> Terms {
        let (share, tenants) = (self.share(load), load.tenants());
        // The sum of how far the share is above the lower end of each band.
        let band = (share.min(WHOLE) * BANDS) >> SHARE_BITS;
        let above_bands = share.saturating_mul(band) - band * (band + 1) / 2 * WHOLE / BANDS;
        let off_level = self.level.map_or(0, |level| times(self.size * OFF_LEVEL.0.unsigned_abs(), share.abs_diff(level)));
        let metered = self.metered.as_ref().map_or(0, |rent| rent.of(load));
        [
            term(times(self.overfull, share.saturating_sub(WHOLE))),
            term(self.above_mark.saturating_mul(tenants.saturating_sub(self.high_water))),
            term(times(self.per_band, above_bands)),
            term(if tenants > 0 { self.in_use } else { 0 }),
            term(self.per_tenant.saturating_mul(tenants).saturating_add(metered)),
            term(off_level),
        ]
    }
}

impl MeteredRent {
    fn of(&self, load: &Load) -> u64 {
        let [cpu, memory, storage] = [Resource::Cpu, Resource::Memory, Resource::Storage].map(|resource| load.0[resource as usize]);
        let nodes = self.node[0].share(cpu).max(self.node[1].share(memory));
        times(self.per_node, nodes).saturating_add(times(self.per_gigabyte, self.gigabyte.share(storage)))
    }
}

/// A rate times a share.
#[inline]
fn times(rate: u64, share: u64) -> u64 {
    u64::try_from((u128::from(rate) * u128::from(share)) >> SHARE_BITS).unwrap_or(u64::MAX)
}

#[inline]
fn term(cost: u64) -> i64 {
    cost.min(MAX_TERM).cast_signed()
}

/// A weight in the units of [`Points`].
pub(super) const fn units(points: u32) -> u64 {
    Points::whole(points).0.unsigned_abs()
}
