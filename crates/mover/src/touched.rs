//! Records which parts of the target's files a round has written, so that only these parts are read back.

use std::collections::HashMap;
use std::os::fd::OwnedFd;
use std::sync::Mutex;

use rustix::fs::{AtFlags, Stat};
use rustix::io::Errno;

use crate::folder::Volume;
use crate::frames::Piece;
use crate::jobs::SMALL_BYTES;

/// Maximum number of files whose written ranges are kept in memory, with about 150 bytes each. Further files are read back as a whole.
const MAX_TOUCHED: usize = 100_000;

/// Ranges of existing files that were written since the last verified round, by volume and inode. The rest of such a file is not read back.
#[derive(Debug, Default)]
pub(crate) struct Touched(Mutex<HashMap<(u16, u64), Written>>);

#[derive(Clone, Debug)]
pub(crate) struct Written {
    /// Change time of the file before the first write.
    pub(crate) before_ns: i64,
    /// Offset and length.
    pub(crate) ranges: Vec<(u64, u64)>,
}

impl Touched {
    pub(crate) fn of<'v>(&'v self, volume: &'v Volume, index: u16) -> Tracker<'v> {
        Tracker { touched: self, volume, index }
    }

    pub(crate) fn add(&self, volume: u16, inode: u64, pieces: &[Piece]) {
        if let Some(written) = self.0.lock().expect("never poisoned").get_mut(&(volume, inode)) {
            for piece in pieces {
                match written.ranges.last_mut() {
                    Some((offset, length)) if offset.saturating_add(*length) == piece.offset => *length += u64::from(piece.length),
                    _ => written.ranges.push((piece.offset, piece.length.into())),
                }
            }
        }
    }

    pub(crate) fn get(&self, volume: u16, inode: u64) -> Option<Written> {
        self.0.lock().expect("never poisoned").get(&(volume, inode)).cloned()
    }

    pub(crate) fn clear(&self) {
        self.0.lock().expect("never poisoned").clear();
    }
}

/// The part of [`Touched`] for one volume.
#[derive(Clone, Copy)]
pub(crate) struct Tracker<'v> {
    touched: &'v Touched,
    volume: &'v Volume,
    index: u16,
}

impl Tracker<'_> {
    /// Records that a file is about to change, and returns its inode. `stat` is the status of the file before the change.
    pub(crate) fn begin(self, stat: &Stat) -> u64 {
        let stamp = self.volume.stamp(stat);
        let written = || Written { before_ns: stamp.changed_ns, ranges: Vec::new() };
        let mut touched = self.touched.0.lock().expect("never poisoned");
        if stamp.size > SMALL_BYTES && touched.len() < MAX_TOUCHED {
            touched.entry((self.index, stamp.inode)).or_insert_with(written);
        }
        stamp.inode
    }

    /// Like [`begin`](Self::begin), for a file that is not open.
    pub(crate) fn note(self, parent: &OwnedFd, name: &[u8]) -> Result<u64, Errno> {
        Ok(self.begin(&rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?))
    }

    /// Forgets the ranges for the inode of a new file. These ranges belong to a deleted file that had the same inode.
    pub(crate) fn forget(self, file: &OwnedFd) -> Result<(), Errno> {
        let mut touched = self.touched.0.lock().expect("never poisoned");
        if !touched.is_empty() {
            touched.remove(&(self.index, self.volume.stamp(&rustix::fs::fstat(file)?).inode));
        }
        Ok(())
    }
}
