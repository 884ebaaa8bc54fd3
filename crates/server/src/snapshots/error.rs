//! Errors of snapshots, and file operations that return them.

use std::fs::File;
use std::path::Path;

use roadstead_consensus::member::GroupId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotId {
    /// The index of the last entry that the snapshot contains.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
}

/// Why a snapshot could not be written or read.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file was deleted, because newer snapshots exist.
    #[error("the snapshot at index {} (term {}) no longer exists", id.index, id.term)]
    Gone { id: SnapshotId },
    /// The disk is full; the incomplete file was deleted.
    #[error("no space left on the disk of {path}: free some space; earlier snapshots are not affected")]
    Full {
        /// The file.
        path: String,
    },
    /// The file is damaged.
    #[error("{path} is damaged: {what}")]
    Damaged {
        /// The file.
        path: String,
        /// The damage.
        what: String,
    },
    /// The file belongs to another group.
    #[error("{path} belongs to group {:032x}, but this replica belongs to group {:032x}", found.0, expected.0)]
    OtherGroup {
        /// The file.
        path: String,
        /// The group in the file.
        found: GroupId,
        /// The group of this replica.
        expected: GroupId,
    },
    /// All files are damaged, or entries between the newest valid snapshot and the log are missing.
    #[error("the snapshots in {path} cannot be used ({what}): remove the data folder, and join this replica again as a new member")]
    Unusable {
        /// The folder.
        path: String,
        /// The problem with each file.
        what: String,
    },
    /// The file system failed.
    #[error("failed to {action} {path}: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or folder.
        path: String,
        /// The cause.
        source: std::io::Error,
    },
}

pub(super) fn damaged(path: &Path, what: &str) -> SnapshotError {
    SnapshotError::Damaged { path: path.display().to_string(), what: what.to_owned() }
}

pub(super) fn io_error(action: &'static str, path: &Path, source: std::io::Error) -> SnapshotError {
    let path = path.display().to_string();
    match source.kind() {
        std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => SnapshotError::Full { path },
        _ => SnapshotError::Io { action, path, source },
    }
}

pub(super) fn remove(path: &Path) -> Result<(), SnapshotError> {
    match std::fs::remove_file(path) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(io_error("remove", path, source)),
    }
}

pub(super) fn sync_folder(folder: &Path) -> Result<(), SnapshotError> {
    File::open(folder).and_then(|file| file.sync_all()).map_err(|source| io_error("sync", folder, source))
}
