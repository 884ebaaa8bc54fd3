//! Reads and hashes the content of files. The source uses this module to find changes. The target uses this module to verify the written data.
//!
//! A file consists of segments, and a segment consists of blocks. The hash of a file covers the hashes of its segments, and the hash of a
//! segment covers the hashes of its blocks. Threads can therefore read the segments of a file in parallel.

use std::ops::Range;
use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::SeekFrom;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

/// Content is compared and sent in blocks of this many bytes: the page size of most databases, or a multiple of it.
pub(crate) const BLOCK_BYTES: u64 = 16 << 10;
/// Number of blocks in a segment. A segment is the unit of work of a thread.
pub(crate) const SEGMENT_BLOCKS: u64 = 256;
pub(crate) const SEGMENT_BYTES: u64 = SEGMENT_BLOCKS * BLOCK_BYTES;
/// Maximum number of bytes per read. This amount stays in the processor's cache while it is hashed, encrypted and sent.
pub(crate) const READ_BYTES: usize = 256 << 10;

/// BLAKE3 hash of a block's content, with special values for holes and zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BlockHash(pub(crate) [u8; 32]);

impl BlockHash {
    /// The block is in a hole of the file.
    pub(crate) const HOLE: Self = Self([0; 32]);
    /// The block contains only zeros, and is allocated on the disk.
    pub(crate) const ZEROS: Self = {
        let mut hash = [0; 32];
        hash[31] = 1;
        Self(hash)
    };

    pub(crate) fn of(block: &[u8]) -> Self {
        if is_zero(block) { Self::ZEROS } else { Self(blake3::hash(block).into()) }
    }

    /// Whether reading the block returns only zeros. This is also true for a hole.
    fn is_zero(self) -> bool {
        self == Self::HOLE || self == Self::ZEROS
    }
}

fn is_zero(block: &[u8]) -> bool {
    let (chunks, rest) = block.as_chunks::<64>();
    chunks.iter().all(|chunk| *chunk == [0; 64]) && rest.iter().all(|byte| *byte == 0)
}

/// Hash of a segment's blocks. `None` if all blocks contain only zeros. The hash of a file skips such segments, so that huge sparse files
/// are hashed quickly.
pub(crate) fn segment_hash(blocks: &[BlockHash]) -> Option<[u8; 32]> {
    let mut hasher = None;
    for (index, block) in (0u64..).zip(blocks).filter(|(_, block)| !block.is_zero()) {
        hasher.get_or_insert_with(blake3::Hasher::new).update(&index.to_le_bytes()).update(&block.0);
    }
    hasher.map(|hasher| hasher.finalize().into())
}

/// Computes the hash of a file. The segments must be added in ascending order.
#[derive(Clone, Default)]
pub(crate) struct FileHasher(blake3::Hasher);

impl FileHasher {
    pub(crate) fn add(&mut self, segment: u64, hash: Option<[u8; 32]>) {
        if let Some(hash) = hash {
            self.0.update(&segment.to_le_bytes()).update(&hash);
        }
    }

    pub(crate) fn finish(&self) -> [u8; 32] {
        self.0.finalize().into()
    }
}

pub(crate) fn segments(size: u64) -> u64 {
    size.div_ceil(SEGMENT_BYTES)
}

/// Reads until the buffer is full or the file ends.
pub(crate) fn read_full(file: &OwnedFd, buffer: &mut [u8], offset: u64) -> Result<usize, Errno> {
    let mut length = 0;
    while length < buffer.len() {
        match rustix::io::pread(file, &mut buffer[length..], offset + length as u64) {
            Ok(0) => break,
            Ok(read) => length += read,
            Err(Errno::INTR) => {}
            Err(errno) => return Err(errno),
        }
    }
    Ok(length)
}

/// The parts of a range that are allocated on the disk. The other parts are holes.
pub(crate) fn extents(file: &impl AsFd, range: Range<u64>) -> Result<Vec<Range<u64>>, Errno> {
    let mut extents = Vec::new();
    let mut offset = range.start;
    while offset < range.end {
        let start = match rustix::fs::seek(file, SeekFrom::Data(offset)) {
            Ok(start) if start < range.end => start,
            Ok(_) | Err(Errno::NXIO) => break,
            // The file system does not report holes.
            Err(Errno::INVAL | Errno::OPNOTSUPP) => {
                extents.push(offset..range.end);
                break;
            }
            Err(errno) => return Err(errno),
        };
        let end = match rustix::fs::seek(file, SeekFrom::Hole(start)) {
            Ok(end) => end.min(range.end),
            // The file became shorter.
            Err(Errno::NXIO) => range.end,
            Err(errno) => return Err(errno),
        };
        extents.push(start..end);
        offset = end;
    }
    Ok(extents)
}

/// Divides a range of a file into segments of `segment_bytes`, and returns the numbers of the segments that are not only holes, in ascending
/// order. The time depends on the amount of data, and not on the size of the holes.
pub(crate) fn data_segments(file: &impl AsFd, range: Range<u64>, segment_bytes: u64) -> Result<Vec<Range<u64>>, Errno> {
    let (mut found, mut offset) = (Vec::new(), range.start);
    while offset < range.end {
        let data =
            rustix::fs::seek(file, SeekFrom::Data(offset)).and_then(|start| Ok(start..rustix::fs::seek(file, SeekFrom::Hole(start))?));
        let data = match data {
            Ok(data) if data.start < range.end => data.start.max(offset)..data.end.clamp(data.start.max(offset) + 1, range.end),
            Ok(_) | Err(Errno::NXIO) => break,
            // The file system does not report holes.
            Err(Errno::INVAL | Errno::OPNOTSUPP) => offset..range.end,
            Err(errno) => return Err(errno),
        };
        let end = (data.end - range.start).div_ceil(segment_bytes);
        found.push((data.start - range.start) / segment_bytes..end);
        offset = range.start + end * segment_bytes;
    }
    Ok(joined(found))
}

/// Sorts ranges, and joins those that touch or overlap.
pub(crate) fn joined(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let is_touching = next.start <= last.end;
        if is_touching {
            last.end = last.end.max(next.end);
        }
        is_touching
    });
    ranges
}

/// Extends ranges to whole blocks, and joins ranges that touch. No range extends beyond `limit`.
pub(crate) fn whole_blocks(ranges: &[Range<u64>], limit: u64) -> Vec<Range<u64>> {
    let mut runs: Vec<Range<u64>> = Vec::new();
    for range in ranges {
        let start = range.start / BLOCK_BYTES * BLOCK_BYTES;
        let end = range.end.next_multiple_of(BLOCK_BYTES).min(limit);
        match runs.last_mut() {
            Some(last) if start <= last.end => last.end = last.end.max(end),
            _ => runs.push(start..end),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn zeros_and_holes_have_the_same_hash() {
        let data = BlockHash::of(&[7; 100]);
        let hash = |blocks: &[BlockHash]| segment_hash(blocks);
        assert_eq!(hash(&[BlockHash::HOLE, data]), hash(&[BlockHash::of(&[0; 100]), data]));
        assert_ne!(hash(&[BlockHash::HOLE, data]), hash(&[data, BlockHash::HOLE]));
        assert_eq!(hash(&[BlockHash::HOLE, BlockHash::ZEROS]), None);
    }

    #[test]
    fn extents_leave_holes_out() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(1 << 20).unwrap();
        file.write_at(&[1; 4096], 512 << 10).unwrap();
        let file = OwnedFd::from(file);
        assert_eq!(extents(&file, 0..1 << 20).unwrap(), vec![Range { start: 512 << 10, end: 516 << 10 }]);
        assert_eq!(extents(&file, 0..100).unwrap(), []);
    }

    #[test]
    fn ranges_grow_to_whole_blocks() {
        assert_eq!(whole_blocks(&[1..2, 16_385..16_386, 65_536..65_540], 65_540), [0..32_768, 65_536..65_540]);
    }
}
