//! The sums of each cluster and each shard, in dense arrays.

use crate::model::{ClusterId, ClusterSpec, RESOURCE_COUNT, ShardId};

/// How many positions a cluster gets in `Counts::shards` at first: enough for the default caps.
const FIRST_SHARDS: u32 = 10;

/// The sums of one cluster. They have 128 bits, so that no sum of reported quantities overflows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Row {
    /// The used amount of each resource.
    pub(crate) used: [u128; RESOURCE_COUNT],
    /// The number of tenants.
    pub(crate) tenants: u32,
    /// How many more tenants the cluster's shards can take, including shards that are not open yet.
    pub(crate) shard_room: u32,
    /// The number of shards that exceed their cap.
    pub(crate) shards_over: u32,
    /// The position of the cluster's first shard in `Counts::shards`, and the number of positions that belong to the cluster.
    start: u32,
    len: u32,
}

/// The sums of all clusters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counts {
    rows: Vec<Row>,
    shards: Vec<u32>,
}

/// The limits of a cluster's shards.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ShardLimits {
    /// The maximum number of tenants in one shard.
    pub(crate) cap: u32,
    /// The maximum number of shards.
    pub(crate) max: u16,
}

impl ShardLimits {
    /// The limits in a cluster's spec.
    pub(crate) fn of(spec: &ClusterSpec) -> Self {
        Self { cap: spec.shard_cap, max: spec.max_shards }
    }

    fn cap_of(self, shard: ShardId) -> u32 {
        if shard.0 < self.max { self.cap } else { 0 }
    }
}

impl Counts {
    /// The sums of a cluster; zero if nothing was ever counted in it.
    pub(crate) fn row_ref(&self, cluster: ClusterId) -> &Row {
        const NOTHING: &Row = &Row { used: [0; RESOURCE_COUNT], tenants: 0, shard_room: 0, shards_over: 0, start: 0, len: 0 };
        self.rows.get(cluster.row()).unwrap_or(NOTHING)
    }

    /// The number of tenants in each shard. Shards beyond the end of the list are empty.
    pub(crate) fn shards(&self, cluster: ClusterId) -> &[u32] {
        self.rows.get(cluster.row()).map_or(&[], |row| &self.shards[row.start as usize..(row.start + row.len) as usize])
    }

    /// All rows, in the order of the clusters' numbers.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (ClusterId, &Row)> {
        (0..).map(ClusterId).zip(&self.rows)
    }

    /// Computes the room in a cluster's shards again after the limits changed.
    pub(crate) fn relimit(&mut self, cluster: ClusterId, limits: ShardLimits) {
        self.row_mut(cluster);
        let (mut taken, mut over) = (0_u64, 0);
        for (shard, count) in self.shards(cluster).iter().enumerate() {
            let cap = limits.cap_of(ShardId(shard as u16));
            taken += u64::from((*count).min(cap));
            over += u32::from(*count > cap);
        }
        let room = u64::from(limits.cap) * u64::from(limits.max) - taken;
        let row = self.row_mut(cluster);
        row.shard_room = u32::try_from(room).unwrap_or(u32::MAX);
        row.shards_over = over;
    }

    /// The sums of a cluster, so that the caller can change them.
    pub(crate) fn row_mut(&mut self, cluster: ClusterId) -> &mut Row {
        if self.rows.len() <= cluster.row() {
            self.rows.resize(cluster.row() + 1, Row::default());
        }
        &mut self.rows[cluster.row()]
    }

    /// Adds a tenant to a shard.
    pub(crate) fn enter(&mut self, cluster: ClusterId, shard: ShardId, limits: ShardLimits) {
        self.reserve(cluster, shard);
        let row = &mut self.rows[cluster.row()];
        let count = &mut self.shards[row.start as usize + usize::from(shard.0)];
        let cap = limits.cap_of(shard);
        if *count < cap {
            row.shard_room -= 1;
        } else if *count == cap {
            row.shards_over += 1;
        }
        *count += 1;
        row.tenants += 1;
    }

    /// Removes a tenant from a shard.
    pub(crate) fn leave(&mut self, cluster: ClusterId, shard: ShardId, limits: ShardLimits) {
        const COUNTED: &str = "a tenant is only removed from the shard that it was added to";
        self.reserve(cluster, shard);
        let row = &mut self.rows[cluster.row()];
        let count = &mut self.shards[row.start as usize + usize::from(shard.0)];
        *count = count.checked_sub(1).expect(COUNTED);
        let cap = limits.cap_of(shard);
        if *count < cap {
            row.shard_room += 1;
        } else if *count == cap {
            row.shards_over -= 1;
        }
        row.tenants = row.tenants.checked_sub(1).expect(COUNTED);
    }

    /// Makes room for a shard in `Counts::shards`. If the cluster's part of this array is too small, its shards move to the end of the
    /// array, and their old positions stay unused. Each move at least doubles the part, so that less than half of the array is unused.
    fn reserve(&mut self, cluster: ClusterId, shard: ShardId) {
        let needed = u32::from(shard.0) + 1;
        let row = *self.row_mut(cluster);
        if needed <= row.len {
            return;
        }
        let len = needed.max(row.len * 2).max(FIRST_SHARDS);
        let start = self.shards.len();
        self.shards.extend_from_within(row.start as usize..(row.start + row.len) as usize);
        self.shards.resize(start + len as usize, 0);
        let row = self.row_mut(cluster);
        row.start = u32::try_from(start).expect("2^32 shards are more than the clusters of a fleet can have");
        row.len = len;
    }
}

/// The unused part of a limit.
pub(super) fn free(used: u128, limit: u64) -> u64 {
    u64::try_from(used).map_or(0, |used| limit.saturating_sub(used))
}
