//! Writes and reads backups. A backup is one file with a consistent copy of the state and a checksum.
//!
//! The file is a snapshot file (see [`crate::snapshots`]), followed by a trailer: [`MARK`] and the BLAKE3 hash of the snapshot file. A backup is
//! written to the data folder before the first byte is sent. Otherwise a slow client would keep a copy of the state in memory.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use roadstead_core::model::Revision;
use roadstead_core::state::State;

use crate::handle::{Handle, ReadError};
use crate::snapshots::{self, Header, SnapshotError};

/// The first bytes of the trailer.
const MARK: &[u8; 8] = b"RSBACKUP";
/// The size of the trailer in bytes: the mark and a BLAKE3 hash.
const TRAILER_BYTES: u64 = 8 + 32;
/// The size in bytes of the pieces in which a backup is sent. Each piece is one message, and must stay below gRPC's default limit of 4 MiB.
const PIECE_BYTES: usize = 1 << 20;
/// The largest backup that can be restored, in bytes. A backup of a million tenants is smaller than 1 GiB.
pub(crate) const MAX_BACKUP_BYTES: u64 = 16 << 30;
/// The folder for backups that are being sent or received, within the data folder.
pub(crate) const FOLDER: &str = "backups";

/// Why a backup failed, or cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The state could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The snapshot within the file could not be written or read.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The file is incomplete, damaged, or no backup.
    #[error("this is not a complete backup: {what}")]
    Damaged {
        /// The problem.
        what: String,
    },
    /// The file system failed.
    #[error("failed to {action} the backup file: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The cause.
        source: std::io::Error,
    },
    /// The task that worked on the backup has panicked.
    #[error("the server panicked while it processed the backup; its log contains the cause")]
    Panicked,
}

/// A file that is deleted when this value is dropped.
#[derive(Debug)]
struct TemporaryFile(PathBuf);

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // If this fails, the next start of the replica deletes the file.
        let _ = std::fs::remove_file(&self.0);
    }
}

impl TemporaryFile {
    fn new(folder: &Path) -> Result<Self, BackupError> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        std::fs::create_dir_all(folder).map_err(io("create the folder of"))?;
        Ok(Self(folder.join(format!("{}.unfinished", COUNT.fetch_add(1, Ordering::Relaxed)))))
    }
}

fn io(action: &'static str) -> impl Fn(std::io::Error) -> BackupError {
    move |source| BackupError::Io { action, source }
}

/// A backup that is ready to be sent.
#[derive(Debug)]
pub struct Backup {
    /// The revision of the state in the backup.
    pub revision: Revision,
    /// The size of the backup file.
    pub total_bytes: u64,
    file: File,
    _temporary: TemporaryFile,
}

impl Backup {
    /// Reads the next piece from disk; `None` at the end.
    ///
    /// # Errors
    /// [`BackupError::Io`].
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, BackupError> {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        let read = (&mut self.file).take(PIECE_BYTES as u64).read_to_end(&mut piece).map_err(io("read"))?;
        Ok((read > 0).then(|| Bytes::from(piece)))
    }
}

impl Handle {
    /// Writes a backup that contains all acknowledged changes.
    ///
    /// # Errors
    /// [`BackupError`].
    pub async fn backup(&self) -> Result<Backup, BackupError> {
        let state = self.read(true).await?;
        let raft_status = self.raft_status().borrow().clone();
        let revision = state.revision();
        let header = Header { group: self.group(), term: raft_status.term, index: revision.index, membership: raft_status.membership };
        let folder = self.scratch_folder().to_owned();
        let written = tokio::task::spawn_blocking(move || write(&folder, &header, &state));
        let (file, total_bytes, temporary) = written.await.map_err(|_| BackupError::Panicked)??;
        Ok(Backup { revision, total_bytes, file, _temporary: temporary })
    }

    /// Begins to receive a backup.
    ///
    /// # Errors
    /// [`BackupError::Io`].
    pub fn receive_backup(&self) -> Result<IncomingBackup, BackupError> {
        let temporary = TemporaryFile::new(self.scratch_folder())?;
        let file =
            File::options().create(true).truncate(true).read(true).write(true).mode(0o600).open(&temporary.0).map_err(io("create"))?;
        Ok(IncomingBackup { temporary, file, bytes: 0 })
    }
}

fn write(folder: &Path, header: &Header, state: &State) -> Result<(File, u64, TemporaryFile), BackupError> {
    let temporary = TemporaryFile::new(folder)?;
    snapshots::write_backup(&temporary.0, header, state)?;
    let mut file = File::options().read(true).write(true).open(&temporary.0).map_err(io("open"))?;
    let hash = hash(&mut file)?;
    file.write_all(MARK).and_then(|()| file.write_all(hash.as_bytes())).map_err(io("write"))?;
    let total_bytes = file.stream_position().map_err(io("measure"))?;
    file.seek(SeekFrom::Start(0)).map_err(io("rewind"))?;
    Ok((file, total_bytes, temporary))
}

fn hash(reader: &mut impl Read) -> Result<blake3::Hash, BackupError> {
    Ok(blake3::Hasher::new().update_reader(reader).map_err(io("read"))?.finalize())
}

/// A backup that is being received.
#[derive(Debug)]
pub struct IncomingBackup {
    temporary: TemporaryFile,
    file: File,
    bytes: u64,
}

impl IncomingBackup {
    /// Appends the next piece.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] if the backup is larger than 16 GiB, or [`BackupError::Io`].
    pub fn push(&mut self, piece: &[u8]) -> Result<(), BackupError> {
        self.bytes += piece.len() as u64;
        if self.bytes > MAX_BACKUP_BYTES {
            return Err(damaged(&format!("it is larger than {} GiB", MAX_BACKUP_BYTES >> 30)));
        }
        self.file.write_all(piece).map_err(io("write"))
    }

    /// Verifies and decodes the backup, and returns its state for [`Handle::restore`].
    ///
    /// # Errors
    /// [`BackupError`].
    pub async fn finish(self) -> Result<Box<State>, BackupError> {
        tokio::task::spawn_blocking(move || self.verify()).await.map_err(|_| BackupError::Panicked)?
    }

    fn verify(mut self) -> Result<Box<State>, BackupError> {
        let content = self.bytes.checked_sub(TRAILER_BYTES).ok_or_else(|| damaged("it is too short"))?;
        let mut trailer = [0; TRAILER_BYTES as usize];
        self.file.seek(SeekFrom::Start(content)).and_then(|_| self.file.read_exact(&mut trailer)).map_err(io("read"))?;
        let (mark, expected) = trailer.split_at(MARK.len());
        if mark != MARK {
            return Err(damaged("its end is missing, or it is another kind of file"));
        }
        self.file.set_len(content).and_then(|()| self.file.seek(SeekFrom::Start(0))).map_err(io("truncate"))?;
        if hash(&mut self.file)?.as_bytes() != expected {
            return Err(damaged("its checksum does not match"));
        }
        Ok(Box::new(snapshots::read_backup(&self.temporary.0)?.state))
    }
}

fn damaged(what: &str) -> BackupError {
    BackupError::Damaged { what: what.to_owned() }
}
