//! The position of each cluster in the columns. Clusters of one pool are in the same blocks, so that a scan can go from pool to pool and
//! end in the first pool with room.
//!
//! The position of a cluster depends on which clusters were added and removed before. No decision depends on the position.

use super::{BLOCK, PoolRank};

/// Marks an unused lane in `Layout::rows`.
const NO_CLUSTER: u32 = u32::MAX;

/// A position in the columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    /// Number of the block.
    pub(crate) block: usize,
    /// Lane in the block.
    pub(crate) lane: usize,
}

/// The blocks of one pool.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) pool: PoolRank,
    /// Numbers of the blocks.
    pub(crate) blocks: Vec<usize>,
}

/// The positions of all clusters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Layout {
    /// The position of each cluster, by cluster number.
    slots: Vec<Option<Slot>>,
    /// The cluster number at each position.
    rows: Vec<[u32; BLOCK]>,
    /// The blocks of each pool, in the order of pools.
    groups: Vec<Group>,
    /// Unused blocks.
    spare: Vec<usize>,
}

impl Layout {
    /// The position of a cluster.
    pub(crate) fn slot(&self, row: usize) -> Option<Slot> {
        self.slots.get(row).copied().flatten()
    }

    /// The cluster numbers of every block.
    pub(crate) fn rows(&self) -> &[[u32; BLOCK]] {
        &self.rows
    }

    /// The blocks of each pool, in the order of pools.
    pub(crate) fn groups(&self) -> &[Group] {
        &self.groups
    }

    /// Gives a new cluster a position in the blocks of its pool.
    pub(crate) fn put(&mut self, row: usize, pool: &PoolRank) -> Slot {
        let group = match self.groups.binary_search_by(|group| group.pool.cmp(pool)) {
            Ok(found) => found,
            Err(position) => {
                self.groups.insert(position, Group { pool: pool.clone(), blocks: Vec::new() });
                position
            }
        };
        let free = |block: &usize| self.rows[*block].iter().position(|row| *row == NO_CLUSTER).map(|lane| Slot { block: *block, lane });
        let slot = self.groups[group].blocks.iter().find_map(free).unwrap_or_else(|| {
            let block = self.spare.pop().unwrap_or_else(|| {
                self.rows.push([NO_CLUSTER; BLOCK]);
                self.rows.len() - 1
            });
            self.groups[group].blocks.push(block);
            Slot { block, lane: 0 }
        });
        self.rows[slot.block][slot.lane] = row as u32;
        if self.slots.len() <= row {
            self.slots.resize(row + 1, None);
        }
        self.slots[row] = Some(slot);
        slot
    }

    /// Removes a cluster. Returns its position.
    pub(crate) fn remove(&mut self, row: usize) -> Option<Slot> {
        let slot = self.slots.get_mut(row)?.take()?;
        self.rows[slot.block][slot.lane] = NO_CLUSTER;
        let empty = |group: &Group| group.blocks.iter().all(|block| self.rows[*block].iter().all(|row| *row == NO_CLUSTER));
        if let Some(gone) = self.groups.iter().position(empty) {
            self.spare.extend(self.groups.remove(gone).blocks);
        }
        Some(slot)
    }
}
