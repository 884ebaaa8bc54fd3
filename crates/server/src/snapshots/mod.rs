//! Manages the folder of a replica's snapshots: writes snapshots atomically, keeps the two newest, loads the newest valid snapshot, and transfers
//! snapshots to and from peers.
//!
//! Modules in reading order: `error`, `file` (the format of a file).

mod error;
mod file;

#[cfg(test)]
mod tests;

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use roadstead_consensus::member::{GroupId, Membership};
use roadstead_core::state::State;

pub use self::error::{SnapshotError, SnapshotId};
use self::error::{damaged, io_error, remove, sync_folder};
pub use self::file::{Header, Snapshot, read_backup, write_backup};
use self::file::{read_file, write_file};

/// The number of snapshots to keep.
const KEPT: usize = 2;
/// The suffix of a complete file.
const FINISHED: &str = ".snapshot";
/// The suffix of a file that is being written.
const UNFINISHED: &str = ".unfinished";
/// The suffix of a file that is being fetched from a peer.
const FETCHED: &str = ".fetched";

/// The folder of a replica's snapshots.
#[derive(Clone, Debug)]
pub struct Snapshots {
    folder: PathBuf,
    group: GroupId,
}

impl Snapshots {
    /// Opens or creates the folder. Removes files that an earlier process did not finish writing. Keeps incomplete files from peers, so that their
    /// transfer can be resumed.
    ///
    /// # Errors
    /// [`SnapshotError::Io`] or [`SnapshotError::Full`].
    pub fn open(folder: &Path, group: GroupId) -> Result<Self, SnapshotError> {
        std::fs::create_dir_all(folder).map_err(|source| io_error("create", folder, source))?;
        let snapshots = Self { folder: folder.to_owned(), group };
        for (_, path) in snapshots.files(UNFINISHED)? {
            remove(&path)?;
        }
        Ok(snapshots)
    }

    /// Writes and syncs a snapshot, and deletes all but the two newest snapshots.
    ///
    /// # Errors
    /// [`SnapshotError::Full`] or [`SnapshotError::Io`]; earlier snapshots are not affected.
    pub fn write(&self, term: u64, index: u64, membership: &Membership, state: &State) -> Result<(), SnapshotError> {
        let header = Header { group: self.group, term, index, membership: membership.clone() };
        self.write_chunks(&header, roadstead_core::state::snapshot(state))
    }

    fn write_chunks(&self, header: &Header, chunks: impl Iterator<Item = Vec<u8>>) -> Result<(), SnapshotError> {
        let unfinished = self.path(header.id(), UNFINISHED);
        let written = write_file(&unfinished, header, chunks);
        if let Err(source) = written {
            remove(&unfinished)?;
            return Err(io_error("write", &unfinished, source));
        }
        self.finish(&unfinished, header.id())
    }

    /// Renames a synced file to its final name, and deletes the oldest files.
    fn finish(&self, unfinished: &Path, id: SnapshotId) -> Result<(), SnapshotError> {
        let path = self.path(id, FINISHED);
        std::fs::rename(unfinished, &path).map_err(|source| io_error("rename", unfinished, source))?;
        sync_folder(&self.folder)?;
        let mut files = self.files(FINISHED)?;
        files.truncate(files.len().saturating_sub(KEPT));
        for (_, old) in files {
            remove(&old)?;
        }
        Ok(())
    }

    /// All complete snapshots, oldest first. The files may be damaged.
    ///
    /// # Errors
    /// [`SnapshotError::Io`].
    pub fn list(&self) -> Result<Vec<SnapshotId>, SnapshotError> {
        Ok(self.files(FINISHED)?.into_iter().map(|(id, _)| id).collect())
    }

    /// Reads one snapshot.
    ///
    /// # Errors
    /// [`SnapshotError`].
    pub fn read(&self, id: SnapshotId) -> Result<Snapshot, SnapshotError> {
        let path = self.path(id, FINISHED);
        let snapshot = read_file(&path, self.group)?;
        if snapshot.header.id() == id {
            return Ok(snapshot);
        }
        Err(damaged(&path, "its header is that of another snapshot"))
    }

    /// Reads the newest valid snapshot that has no gap between its last entry and the start of the log. `log_begins_after` is
    /// [`crate::log::Base::index`]. Returns `None` if there is no snapshot and the log was never compacted. Also returns the problems of newer files.
    /// These files are kept until newer snapshots replace them.
    ///
    /// # Errors
    /// [`SnapshotError::Unusable`] if no file can be used.
    pub fn load(&self, log_begins_after: u64) -> Result<(Option<Snapshot>, Vec<String>), SnapshotError> {
        self.load_after(self.newest()?, log_begins_after)
    }

    /// Reads the newest snapshot, if any, for [`Self::load_after`]. This method can run while another thread still reads the log.
    ///
    /// # Errors
    /// [`SnapshotError::Io`].
    pub fn newest(&self) -> Result<Option<Newest>, SnapshotError> {
        Ok(self.list()?.pop().map(|id| Newest { id, read: self.read(id) }))
    }

    /// Like [`Self::load`], but [`Self::newest`] has read the newest snapshot already.
    ///
    /// # Errors
    /// As for [`Self::load`].
    pub fn load_after(&self, newest: Option<Newest>, log_begins_after: u64) -> Result<(Option<Snapshot>, Vec<String>), SnapshotError> {
        let mut problems = Vec::new();
        let mut newest = newest;
        let mut files = self.files(FINISHED)?;
        files.reverse();
        for (id, _) in &files {
            if id.index < log_begins_after {
                problems.push(format!("entries {} to {log_begins_after} after the snapshot are missing in the log", id.index + 1));
                continue;
            }
            let read = newest.take_if(|newest| newest.id == *id).map_or_else(|| self.read(*id), |newest| newest.read);
            match read {
                Ok(snapshot) => return Ok((Some(snapshot), problems)),
                Err(error @ (SnapshotError::Damaged { .. } | SnapshotError::Gone { .. })) => problems.push(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        if files.is_empty() && log_begins_after == 0 {
            return Ok((None, problems));
        }
        if files.is_empty() {
            problems.push(format!("there is no snapshot, and the log does not contain entries 1 to {log_begins_after}"));
        }
        Err(SnapshotError::Unusable { path: self.folder.display().to_string(), what: problems.join("; ") })
    }

    /// Opens a snapshot to send it to a peer. The snapshot can still be sent if it is deleted meanwhile.
    ///
    /// # Errors
    /// [`SnapshotError::Gone`] if it does not exist.
    pub fn serve(&self, id: SnapshotId) -> Result<Served, SnapshotError> {
        let path = self.path(id, FINISHED);
        let file = File::open(&path).map_err(|source| open_error(&path, id, source))?;
        let total_bytes = file.metadata().map_err(|source| io_error("read", &path, source))?.len();
        Ok(Served { path, file, total_bytes })
    }

    /// Begins or resumes fetching a snapshot from a peer.
    ///
    /// # Errors
    /// [`SnapshotError::Io`].
    pub fn fetch(&self, id: SnapshotId) -> Result<Fetch, SnapshotError> {
        for (other, path) in self.files(FETCHED)? {
            if other != id {
                remove(&path)?;
            }
        }
        let path = self.path(id, FETCHED);
        let opened = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
        let file = opened.map_err(|source| io_error("create", &path, source))?;
        let received = file.metadata().map_err(|source| io_error("read", &path, source))?.len();
        Ok(Fetch { snapshots: self.clone(), id, path, file, received })
    }

    fn path(&self, id: SnapshotId, suffix: &str) -> PathBuf {
        self.folder.join(format!("{:016x}-{:016x}{suffix}", id.index, id.term))
    }

    /// The files with this suffix, oldest first.
    fn files(&self, suffix: &str) -> Result<Vec<(SnapshotId, PathBuf)>, SnapshotError> {
        let mut found = Vec::new();
        let list = std::fs::read_dir(&self.folder).map_err(|source| io_error("list", &self.folder, source))?;
        for file in list {
            let file = file.map_err(|source| io_error("list", &self.folder, source))?;
            let name = file.file_name();
            let id = name.to_str().and_then(|name| name.strip_suffix(suffix)).and_then(parse_name);
            found.extend(id.map(|id| (id, file.path())));
        }
        found.sort();
        Ok(found)
    }
}

fn parse_name(name: &str) -> Option<SnapshotId> {
    let (index, term) = name.split_once('-')?;
    let number = |text: &str| if text.len() == 16 { u64::from_str_radix(text, 16).ok() } else { None };
    Some(SnapshotId { index: number(index)?, term: number(term)? })
}

/// The newest snapshot, or the reason why it could not be read.
#[derive(Debug)]
pub struct Newest {
    id: SnapshotId,
    read: Result<Snapshot, SnapshotError>,
}

/// A snapshot that is being sent to a peer.
#[derive(Debug)]
pub struct Served {
    path: PathBuf,
    file: File,
    total_bytes: u64,
}

impl Served {
    /// The size of the file.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// Reads up to `max` bytes from `offset` on; the result is empty at the end of the file.
    ///
    /// # Errors
    /// [`SnapshotError::Io`].
    pub fn range(&self, offset: u64, max: usize) -> Result<Vec<u8>, SnapshotError> {
        let left = usize::try_from(self.total_bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut bytes = vec![0; left.min(max)];
        self.file.read_exact_at(&mut bytes, offset).map_err(|source| io_error("read", &self.path, source))?;
        Ok(bytes)
    }
}

/// A snapshot that is being fetched from a peer.
#[derive(Debug)]
pub struct Fetch {
    snapshots: Snapshots,
    id: SnapshotId,
    path: PathBuf,
    file: File,
    received: u64,
}

impl Fetch {
    /// The number of bytes received so far, which is the offset of the next piece.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Appends the next piece.
    ///
    /// # Errors
    /// [`SnapshotError::Full`] or [`SnapshotError::Io`].
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.file.write_all_at(bytes, self.received).map_err(|source| io_error("write", &self.path, source))?;
        self.received += bytes.len() as u64;
        Ok(())
    }

    /// Syncs, verifies and decodes the file, and keeps it as a snapshot of this replica.
    ///
    /// # Errors
    /// [`SnapshotError::Damaged`] or [`SnapshotError::OtherGroup`]; the file is then deleted, so that the next transfer begins again.
    pub fn finish(self) -> Result<Snapshot, SnapshotError> {
        self.file.sync_all().map_err(|source| io_error("sync", &self.path, source))?;
        let checked = read_file(&self.path, self.snapshots.group).and_then(|snapshot| {
            let matches = snapshot.header.id() == self.id;
            if matches { Ok(snapshot) } else { Err(damaged(&self.path, "it is not the requested snapshot")) }
        });
        if checked.is_err() {
            remove(&self.path)?;
        }
        let snapshot = checked?;
        self.snapshots.finish(&self.path, self.id)?;
        Ok(snapshot)
    }
}

fn open_error(path: &Path, id: SnapshotId, source: std::io::Error) -> SnapshotError {
    if source.kind() == std::io::ErrorKind::NotFound { SnapshotError::Gone { id } } else { io_error("open", path, source) }
}
