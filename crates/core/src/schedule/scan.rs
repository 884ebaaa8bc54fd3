//! The scan: finds the best clusters with room, 64 clusters at a time.
//!
//! The scan consists of plain loops over arrays of 16-bit numbers, which the compiler turns into vector instructions. The scan never misses
//! a cluster that fits, but may find clusters that do not fit. So the caller checks each result exactly, and takes the next best cluster if
//! the check fails.

use crate::ledger::{BLOCK, Block, COLUMN_COUNT, Layout};

/// The rank of clusters that are not candidates.
pub(super) const NONE: u16 = u16::MAX;

/// A rank for each position in the columns. Lower is better.
pub(crate) type Ranks = Vec<[u16; BLOCK]>;

/// The merit of each cluster in a block: the rank in the upper 16 bits, and [`Block::key`] in the lower 16 bits. Lower is better.
type Merits = [u32; BLOCK];

/// The merit of candidates is always below this value.
const NO_MERIT: u32 = (NONE as u32) << 16;

/// The candidates that a scan found. The buffers are reused.
#[derive(Clone, Debug, Default)]
pub(crate) struct Found {
    merits: Vec<Merits>,
    /// For each entry of `merits`: its lowest merit, and its block.
    lowest: Vec<(u32, usize)>,
}

impl Found {
    /// Removes all candidates.
    pub(crate) fn clear(&mut self) {
        self.merits.clear();
        self.lowest.clear();
    }

    /// Adds the clusters of one block that may have room. The rank of a cluster consists of its rank in `ranking` (the upper bits) and its
    /// rank in `nodes` (the lower bits). If one of these is [`NONE`], the cluster is left out.
    pub(crate) fn add(&mut self, number: usize, block: &Block, wanted: &[u16; COLUMN_COUNT], ranking: &[u16; BLOCK], nodes: &[u16; BLOCK]) {
        let mut merits = [NO_MERIT; BLOCK];
        let lowest = rank(&mut merits, block, wanted, ranking, nodes);
        if lowest < NO_MERIT {
            self.merits.push(merits);
            self.lowest.push((lowest, number));
        }
    }

    /// Removes the best candidate. Returns its rank, its key and the number of the cluster. Of equal candidates, the cluster with the
    /// lowest number is the best.
    pub(crate) fn pop(&mut self, layout: &Layout) -> Option<(u16, u16, u32)> {
        let lowest = self.lowest.iter().map(|(lowest, _)| *lowest).min().filter(|lowest| *lowest < NO_MERIT)?;
        let equal = self.lowest.iter().zip(&self.merits).filter(|((merit, _), _)| *merit == lowest);
        let row = equal.map(|((_, block), merits)| first_of(merits, lowest, &layout.rows()[*block])).min()?;
        let slot = layout.slot(row as usize)?;
        let found = self.lowest.iter().position(|(_, block)| *block == slot.block)?;
        self.merits[found][slot.lane] = NO_MERIT;
        self.lowest[found].0 = self.merits[found].iter().copied().fold(NO_MERIT, u32::min);
        Some(((lowest >> 16) as u16, lowest as u16, row))
    }
}

/// The lowest number of the clusters with this merit.
fn first_of(merits: &Merits, merit: u32, rows: &[u32; BLOCK]) -> u32 {
    let mut first = u32::MAX;
    for lane in 0..BLOCK {
        first = first.min(if merits[lane] == merit { rows[lane] } else { u32::MAX });
    }
    first
}

#[inline(always)]
fn rank_plainly(merits: &mut Merits, block: &Block, wanted: &[u16; COLUMN_COUNT], ranking: &[u16; BLOCK], nodes: &[u16; BLOCK]) -> u32 {
    let mut refused = [0_u16; BLOCK];
    for (wanted, free) in wanted.iter().zip(&block.free) {
        for lane in 0..BLOCK {
            refused[lane] |= if free[lane] < *wanted { NONE } else { 0 };
        }
    }
    let mut lowest = NO_MERIT;
    for lane in 0..BLOCK {
        let rank = refused[lane] | ranking[lane] | nodes[lane];
        merits[lane] = u32::from(rank) << 16 | u32::from(block.key[lane]);
        lowest = lowest.min(merits[lane]);
    }
    lowest
}

/// As [`rank_plainly`], for processors with wider registers.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn rank_widely(merits: &mut Merits, block: &Block, wanted: &[u16; COLUMN_COUNT], ranking: &[u16; BLOCK], nodes: &[u16; BLOCK]) -> u32 {
    rank_plainly(merits, block, wanted, ranking, nodes)
}

/// Computes the merit of every cluster in a block. Returns the lowest merit.
fn rank(merits: &mut Merits, block: &Block, wanted: &[u16; COLUMN_COUNT], ranking: &[u16; BLOCK], nodes: &[u16; BLOCK]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("avx2") {
        #[allow(unsafe_code, reason = "the only way to use instructions that not every processor has; both ways are the same code")]
        // SAFETY: the condition above has checked that the processor supports AVX2.
        return unsafe { rank_widely(merits, block, wanted, ranking, nodes) };
    }
    rank_plainly(merits, block, wanted, ranking, nodes)
}
