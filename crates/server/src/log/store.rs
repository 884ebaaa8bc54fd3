//! The interface of a storage engine: an ordered map of small values with atomic, synced batches. The interface does not depend on the format of
//! entries.

use std::fs::File;
use std::path::Path;

use super::LogError;

/// A key of at most 16 bytes. Keys are in the order of their bytes.
pub(super) type Key = Vec<u8>;

/// The largest value in bytes. sled moves pages above a quarter of a segment ([`super::sled::SEGMENT_BYTES`]) to separate files, and never syncs
/// these files. A page contains up to 17 values.
pub(super) const MAX_VALUE_BYTES: usize = 64 << 10;

/// One atomic change.
#[derive(Debug, Default)]
pub(super) struct Change {
    /// Keys to set.
    pub(super) puts: Vec<(Key, Vec<u8>)>,
    /// Keys to delete. No key in `puts` may be in this list.
    pub(super) deletes: Vec<Key>,
}

/// Whether a change must be on disk when `commit` returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Durability {
    /// This change and all earlier changes survive a power loss.
    Synced,
    /// A power loss may undo this change, together with all later changes.
    Later,
}

/// Receives every key and value of a [`Store`]. An error ends the scan.
pub(super) type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), LogError> + 'a;

/// An ordered map on disk.
pub(super) trait Store: Send {
    /// Makes a change atomically.
    fn commit(&mut self, change: Change, durability: Durability) -> Result<(), LogError>;

    /// Visits all values in ascending order of keys.
    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<(), LogError>;
}

/// Whether the cause of an error is a full disk.
pub(super) fn is_full(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded | std::io::ErrorKind::FileTooLarge)
}

pub(super) fn io_error(action: &'static str, path: &Path, source: std::io::Error) -> LogError {
    let path = path.display().to_string();
    if is_full(&source) { LogError::Full { path } } else { LogError::Io { action, path, source } }
}

pub(super) fn damaged(folder: &Path, what: impl std::fmt::Display) -> LogError {
    LogError::Damaged { path: folder.display().to_string(), what: what.to_string() }
}

/// Syncs a folder, so that new and renamed files in it survive a power loss.
pub(super) fn sync_folder(folder: &Path) -> Result<(), LogError> {
    File::open(folder).and_then(|file| file.sync_all()).map_err(|source| io_error("sync", folder, source))
}

/// Runs `work`, and reports a panic as [`LogError::Damaged`]: storage engines panic on some damaged files.
pub(super) fn catch_panic<T>(path: &Path, work: impl FnOnce() -> Result<T, LogError>) -> Result<T, LogError> {
    match std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)) {
        Ok(result) => result,
        Err(panic) => {
            let what = panic
                .downcast_ref::<String>()
                .cloned()
                .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
                .unwrap_or_else(|| "the storage engine panicked".to_owned());
            Err(damaged(path, what))
        }
    }
}
