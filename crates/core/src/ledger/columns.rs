//! The ledger's sums in the form that `schedule::scan` reads: columns of 16-bit numbers, for 64 clusters at a time.
//!
//! Requests and free amounts are rounded down to steps of a fixed size, and capped at 65,535 steps. So the scan never misses a cluster with
//! room. The scan may find a cluster with slightly too little room; an exact check afterwards refuses such a cluster. The used share is
//! rounded in the same way as in the score, so it needs no exact check.

use super::Site;
use super::counts::{Row, free};
use crate::model::{ClusterState, PoolPolicy, RESOURCE_COUNT};

/// Number of clusters in one block: a multiple of the width of every vector register.
pub(crate) const BLOCK: usize = 64;

/// Number of columns in a block: one for each resource, and one for tenants.
pub(crate) const COLUMN_COUNT: usize = RESOURCE_COUNT + 1;

/// The column with the number of tenants that still fit.
const SLOTS: usize = RESOURCE_COUNT;

/// The size of a step for each resource, as a power of two: 16 millicores, 8 MiB of memory, one pod, 256 MiB of storage, one attachment. An
/// ordinary tenant needs many steps, but far fewer than 65,535 (1,048 cores, 512 GiB of memory, 16 TiB of storage).
const STEP_BITS: [u32; RESOURCE_COUNT] = [4, 23, 0, 28, 0];

/// The size of a step of the used share, in millionths. A step is much smaller than one tenant's share of a cluster with 1,000 tenants, and
/// every share up to 100 % still fits into 16 bits.
pub(crate) const SHARE_STEP_PPM: u32 = 16;

/// The used share of a full cluster, in steps.
const FULL_STEPS: u32 = 1_000_000 / SHARE_STEP_PPM;

/// The columns of 64 clusters.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    /// Free amounts in steps. The number of tenants that still fit is 0 if `closed` is set.
    pub(crate) free: [[u16; BLOCK]; COLUMN_COUNT],
    /// The last part of the score; lower is better. Exact, unless the cluster is overfull.
    pub(crate) key: [u16; BLOCK],
    /// Why each cluster takes no tenant, as the number of a [`Closed`].
    pub(crate) closed: [u16; BLOCK],
    /// The greatest value in each column of `free`.
    most: [u16; COLUMN_COUNT],
}

/// Why a cluster takes no tenant at all. Causes that are checked before a tenant's affinity have lower numbers than `TenantCap`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub(crate) enum Closed {
    /// The cluster takes tenants.
    Not = 0,
    /// The cluster's agent has not reported since a restore.
    Fenced = 1,
    /// The cluster is cordoned.
    Cordoned = 2,
    /// All tenants should leave the cluster.
    Draining = 3,
    /// The leader has no contact with the cluster's agent.
    Silent = 4,
    /// A hard limit is exceeded.
    Overfull = 5,
    /// The tenant cap is reached.
    TenantCap = 6,
    /// All shards are full.
    Shards = 7,
}

/// The first cause for which a cluster takes no tenant.
fn closed(site: &Site, row: &Row) -> Closed {
    if site.fenced {
        return Closed::Fenced;
    }
    match site.state() {
        ClusterState::Cordoned => Closed::Cordoned,
        ClusterState::Draining => Closed::Draining,
        ClusterState::Silent => Closed::Silent,
        ClusterState::Overfull => Closed::Overfull,
        ClusterState::Active if is_overfull(site, row) => Closed::Overfull,
        ClusterState::Active if row.tenants >= site.spec.tenant_cap => Closed::TenantCap,
        ClusterState::Active if row.shard_room == 0 => Closed::Shards,
        ClusterState::Active => Closed::Not,
    }
}

impl Default for Block {
    fn default() -> Self {
        Self { free: [[0; BLOCK]; COLUMN_COUNT], key: [u16::MAX; BLOCK], closed: [Closed::Not as u16; BLOCK], most: [0; COLUMN_COUNT] }
    }
}

/// The amounts that a tenant needs, in steps, one for each column.
pub(crate) fn wanted_steps(wanted: [u64; RESOURCE_COUNT]) -> [u16; COLUMN_COUNT] {
    let mut steps = [1; COLUMN_COUNT];
    for (resource, wanted) in wanted.into_iter().enumerate() {
        steps[resource] = in_steps(resource, wanted);
    }
    steps
}

fn in_steps(resource: usize, amount: u64) -> u16 {
    u16::try_from(amount >> STEP_BITS[resource]).unwrap_or(u16::MAX)
}

/// Whether rounding can hide a lack of room: a cluster with exactly as many free steps as `wanted` may still have too little.
pub(crate) fn is_vague(resource: usize, wanted: u64) -> bool {
    let steps = in_steps(resource, wanted);
    steps == u16::MAX || u64::from(steps) << STEP_BITS[resource] != wanted
}

/// Rounds the used share to a step and converts it to a score. Lower is better.
fn key(policy: PoolPolicy, share_ppm: u32) -> u16 {
    let steps = (share_ppm / SHARE_STEP_PPM).min(FULL_STEPS) as u16;
    match policy {
        PoolPolicy::Spread => steps,
        PoolPolicy::Pack => FULL_STEPS as u16 - steps,
    }
}

/// The used share in steps, computed from the result of [`key`].
pub(crate) fn steps_of_key(policy: PoolPolicy, key: u16) -> u32 {
    match policy {
        PoolPolicy::Spread => u32::from(key),
        PoolPolicy::Pack => FULL_STEPS - u32::from(key),
    }
}

/// The largest used fraction of any limit, in millionths.
pub(super) fn dominant_share_ppm(site: &Site, row: &Row) -> u32 {
    let of_cap = share_ppm(u128::from(row.tenants), u64::from(site.spec.tenant_cap));
    row.used.into_iter().zip(site.limit).map(|(used, limit)| share_ppm(used, limit)).fold(of_cap, u32::max)
}

/// Whether a hard limit of the cluster or of one of its shards is exceeded.
pub(super) fn is_overfull(site: &Site, row: &Row) -> bool {
    row.tenants > site.spec.tenant_cap
        || row.shards_over > 0
        || row.used.into_iter().zip(site.limit).any(|(used, limit)| used > u128::from(limit))
}

impl Block {
    /// Updates the numbers of a cluster. `lane` is the cluster's position in the block.
    pub(crate) fn put(&mut self, lane: usize, site: &Site, row: &Row) {
        for (resource, (used, limit)) in row.used.into_iter().zip(site.limit).enumerate() {
            self.set(resource, lane, in_steps(resource, free(used, limit)));
        }
        let closed = closed(site, row);
        let slots = if closed == Closed::Not { site.spec.tenant_cap.saturating_sub(row.tenants).min(row.shard_room) } else { 0 };
        self.closed[lane] = closed as u16;
        self.set(SLOTS, lane, u16::try_from(slots).unwrap_or(u16::MAX));
        self.key[lane] = key(site.policy, dominant_share_ppm(site, row));
    }

    /// Clears the numbers of a removed cluster.
    pub(crate) fn clear(&mut self, lane: usize) {
        (0..COLUMN_COUNT).for_each(|column| self.set(column, lane, 0));
    }

    fn set(&mut self, column: usize, lane: usize, steps: u16) {
        let before = std::mem::replace(&mut self.free[column][lane], steps);
        if steps >= self.most[column] {
            self.most[column] = steps;
        } else if before == self.most[column] {
            self.most[column] = self.free[column].iter().copied().fold(0, u16::max);
        }
    }

    /// Whether any cluster in the block may have room for `wanted`.
    pub(crate) fn may_have(&self, wanted: &[u16; COLUMN_COUNT]) -> bool {
        wanted.iter().zip(&self.most).all(|(wanted, most)| wanted <= most)
    }
}

/// Quantities below this limit can be multiplied by a thousand in 64 bits: 16 PiB.
const NARROW: u64 = 1 << 54;

/// `used` in millionths of `limit`, rounded down.
fn share_ppm(used: u128, limit: u64) -> u32 {
    match (used, limit) {
        (0, _) => 0,
        (_, 0) => u32::MAX,
        // Two exact divisions in 64 bits are much faster than one in 128 bits.
        (used, limit) if used < u128::from(NARROW) && limit < NARROW => {
            let thousandfold = used as u64 * 1000;
            let (whole, rest) = (thousandfold / limit, thousandfold % limit);
            u32::try_from(whole.saturating_mul(1000).saturating_add(rest * 1000 / limit)).unwrap_or(u32::MAX)
        }
        (used, limit) => u32::try_from(used.saturating_mul(1_000_000) / u128::from(limit)).unwrap_or(u32::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn shares_are_exact(used in any::<u64>(), limit in any::<u64>(), narrower in (0_u32..64, 0_u32..64)) {
            let (used, limit) = (used >> narrower.0, limit >> narrower.1);
            let exact = match (used, limit) {
                (0, _) => 0,
                (_, 0) => u128::from(u32::MAX),
                (used, limit) => u128::from(used) * 1_000_000 / u128::from(limit),
            };
            prop_assert_eq!(u128::from(share_ppm(u128::from(used), limit)), exact.min(u128::from(u32::MAX)));
        }
    }
}
