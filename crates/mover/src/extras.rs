//! Finds the properties of a file or folder that are never copied: flags and reserved space.

use std::os::fd::OwnedFd;

use crate::clock::FileTimes;
use crate::content::{SEGMENT_BYTES, data_segments, extents};
use crate::folder::{Found, Volume};
use crate::loss::{Loss, Losses};

/// The flags that a user sets, as `lsattr` prints them: `c` compressed, `S` synchronous, `i` immutable, `a` append only, `d` no dump, `A` no
/// access time, `E` encrypted, `j` journaled data, `D` synchronous folder, `V` verity, `C` no copy on write, `F` case-insensitive.
const FLAGS: u32 = 0x4 | 0x8 | 0x10 | 0x20 | 0x40 | 0x80 | 0x800 | 0x4000 | 0x1_0000 | 0x10_0000 | 0x80_0000 | 0x4000_0000;
/// Allocated space beyond a file's data that is not named: this amount, and a part of the data. File systems need it for their own records.
const OVERHEAD_BYTES: u64 = 1 << 20;
const OVERHEAD_DIVISOR: u64 = 16;

/// Adds the losses of a regular file or a folder, and returns the number of its bytes that are not in holes. An entry that cannot be opened
/// has no losses here, because reading its content reports the cause.
pub(crate) fn inspect(volume: &Volume, found: &Found<'_>, losses: &mut Losses) -> u64 {
    let size = if found.is_folder() { 0 } else { found.stat.st_size.unsigned_abs() };
    // File servers have no flags, and opening an entry costs a request.
    let is_useful = found.is_sparse() || volume.file_times != FileTimes::Remote || volume.is_fuse;
    let opened = if is_useful { found.open().ok() } else { None };
    let flags = opened.as_ref().and_then(|entry| rustix::fs::ioctl_getflags(entry).ok());
    losses.add_if(Loss::Flags, flags.is_some_and(|flags| flags.bits() & FLAGS != 0));
    let data = opened.filter(|_| found.is_sparse()).and_then(|file| data_bytes(&file, size)).unwrap_or(size);
    let most = data.saturating_add(data / OVERHEAD_DIVISOR + OVERHEAD_BYTES);
    losses.add_if(Loss::ReservedSpace, !found.is_folder() && found.allocated_bytes() > most);
    data
}

fn data_bytes(file: &OwnedFd, size: u64) -> Option<u64> {
    let mut bytes = 0;
    for segments in data_segments(file, 0..size, SEGMENT_BYTES).ok()? {
        let range = segments.start * SEGMENT_BYTES..(segments.end * SEGMENT_BYTES).min(size);
        bytes += extents(file, range).ok()?.iter().map(|extent| extent.end - extent.start).sum::<u64>();
    }
    Some(bytes)
}
