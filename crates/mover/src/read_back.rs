//! Reads files from the disk itself. Data from the page cache would not prove what the disk has stored.

use std::os::fd::OwnedFd;

use rustix::fs::{Advice, OFlags};
use rustix::io::Errno;

use crate::content::{BLOCK_BYTES, SEGMENT_BYTES, read_full};

/// Maximum number of bytes per read. The kernel does not read ahead of direct reads, so these reads must be large.
pub(crate) const READ_BACK_BYTES: usize = 1 << 20;
/// Direct reads need a buffer, offset and length that are multiples of the disk's sector size.
pub(crate) const SECTOR_BYTES: usize = 4096;

/// The buffer of one thread.
#[derive(Default)]
pub(crate) struct ReadBack(Vec<u8>);

impl ReadBack {
    /// Reads a part of a segment of a synced file. `offset` is a multiple of [`BLOCK_BYTES`]. Fails if the file is too short.
    pub(crate) fn read(&mut self, file: &OwnedFd, offset: u64, length: usize) -> Result<&[u8], Errno> {
        debug_assert!(offset.is_multiple_of(BLOCK_BYTES));
        let buffer = aligned(&mut self.0, length.next_multiple_of(SECTOR_BYTES));
        let read = match bypass_cache(file).and_then(|()| rustix::io::pread(file, &mut *buffer, offset)) {
            Ok(read) if read >= length => read,
            // Not every file system supports direct reads.
            Ok(_) | Err(Errno::INVAL | Errno::INTR) => {
                rustix::fs::fcntl_setfl(file, OFlags::empty())?;
                // The kernel drops only whole groups of pages. No such group crosses the border of a segment.
                rustix::fs::fadvise(file, offset / SEGMENT_BYTES * SEGMENT_BYTES, SEGMENT_BYTES.try_into().ok(), Advice::DontNeed)?;
                read_full(file, buffer, offset)?
            }
            Err(errno) => return Err(errno),
        };
        buffer[..read].get(..length).ok_or(Errno::NODATA)
    }
}

/// A part of `buffer` that direct reads can fill. The buffer grows as needed.
pub(crate) fn aligned(buffer: &mut Vec<u8>, length: usize) -> &mut [u8] {
    if buffer.len() < length + SECTOR_BYTES {
        *buffer = vec![0; length + SECTOR_BYTES];
    }
    let start = buffer.as_ptr().align_offset(SECTOR_BYTES);
    &mut buffer[start..start + length]
}

/// Makes the reads of a file direct. Where that is allowed, they leave the access time alone, which saves a write for each file.
pub(crate) fn bypass_cache(file: &OwnedFd) -> Result<(), Errno> {
    rustix::fs::fcntl_setfl(file, OFlags::DIRECT | OFlags::NOATIME).or_else(|_| rustix::fs::fcntl_setfl(file, OFlags::DIRECT))
}
