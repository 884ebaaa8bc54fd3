//! Opens and creates the folder of a log: locks it, checks its backend, and removes logs whose creation was interrupted.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use roadstead_consensus::interface::{HardState, LogEntry, LogWrite};

use super::mark::Mark;
use super::redb::RedbStore;
use super::runs::RunLog;
use super::sled::SledStore;
use super::store::{damaged, io_error, sync_folder};
use super::{Backend, Base, Log, LogError};

/// The file that names the backend of a log. When a log is created, this file is written last.
const BACKEND_FILE: &str = "BACKEND";
/// The file that is locked while a log is open.
const LOCK_FILE: &str = "LOCK";
/// How long to wait for the lock. A process that was just killed, or its child, may still hold the lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two attempts to lock.
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// Opens or creates the log in `folder`, and verifies its content. The folder stays locked until the log is dropped.
///
/// # Errors
/// [`LogError`].
pub fn open(folder: &Path, backend: Backend) -> Result<Box<dyn Log>, LogError> {
    open_with(folder, backend, false)
}

pub(super) fn open_with(folder: &Path, backend: Backend, skip_sync: bool) -> Result<Box<dyn Log>, LogError> {
    std::fs::create_dir_all(folder).map_err(|source| io_error("create", folder, source))?;
    let lock = lock(folder)?;
    let fresh = match recorded_backend(folder)? {
        Some(recorded) if recorded == backend => false,
        Some(recorded) => return Err(LogError::Backend { path: folder.display().to_string(), recorded, wanted: backend }),
        None => true,
    };
    if fresh {
        remove_unfinished(folder)?;
    }
    let data = folder.join(backend.to_string());
    std::fs::create_dir_all(&data).map_err(|source| io_error("create", &data, source))?;
    let log: Box<dyn Log> = match backend {
        Backend::Sled => Box::new(RunLog::open(folder, SledStore::open(&data, skip_sync)?, fresh)?),
        Backend::Redb => Box::new(RunLog::open(folder, RedbStore::open(&data, skip_sync)?, fresh)?),
    };
    if fresh {
        record_backend(folder, backend)?;
    }
    Ok(Box::new(Locked { log, _lock: lock }))
}

/// A log and the lock on its folder. Fields are dropped in order, so the lock is released last.
struct Locked {
    log: Box<dyn Log>,
    _lock: File,
}

impl Log for Locked {
    fn write(&mut self, write: &LogWrite) -> Result<(), LogError> {
        self.log.write(write)
    }
    fn load(&mut self) -> Result<(HardState, Vec<LogEntry>), LogError> {
        self.log.load()
    }
    fn compact(&mut self, through: u64) -> Result<(), LogError> {
        self.log.compact(through)
    }
    fn base(&self) -> Base {
        self.log.base()
    }
}

fn lock(folder: &Path) -> Result<File, LogError> {
    let path = folder.join(LOCK_FILE);
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path).map_err(|source| io_error("open", &path, source))?;
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(file),
            Err(rustix::io::Errno::WOULDBLOCK) if Instant::now() < deadline => std::thread::sleep(LOCK_PAUSE),
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(LogError::Locked { path: folder.display().to_string() }),
            Err(error) => return Err(io_error("lock", &path, error.into())),
        }
    }
}

fn recorded_backend(folder: &Path) -> Result<Option<Backend>, LogError> {
    let path = folder.join(BACKEND_FILE);
    match std::fs::read_to_string(&path) {
        Ok(text) => text.trim().parse::<Backend>().map(Some).map_err(|what| damaged(folder, what)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() == std::io::ErrorKind::InvalidData => Err(damaged(folder, "BACKEND is not text")),
        Err(source) => Err(io_error("read", &path, source)),
    }
}

/// Removes the files of a log whose creation was interrupted. Refuses a log that has acknowledged a write: the creation of such a log was complete,
/// so the BACKEND file was lost later.
fn remove_unfinished(folder: &Path) -> Result<(), LogError> {
    if Mark::open(folder, false).is_ok_and(|mark| mark.acknowledged() > 0) {
        return Err(damaged(folder, "BACKEND is missing"));
    }
    for backend in [Backend::Sled, Backend::Redb] {
        let data = folder.join(backend.to_string());
        match std::fs::remove_dir_all(&data) {
            Ok(()) => {}
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(source) => return Err(io_error("remove", &data, source)),
        }
    }
    Ok(())
}

fn record_backend(folder: &Path, backend: Backend) -> Result<(), LogError> {
    let path = folder.join(BACKEND_FILE);
    let unfinished: PathBuf = folder.join(format!("{BACKEND_FILE}.new"));
    std::fs::write(&unfinished, format!("{backend}\n")).map_err(|source| io_error("write", &unfinished, source))?;
    let synced = File::open(&unfinished).and_then(|file| file.sync_all());
    synced.map_err(|source| io_error("sync", &unfinished, source))?;
    std::fs::rename(&unfinished, &path).map_err(|source| io_error("rename", &unfinished, source))?;
    sync_folder(folder)?;
    match folder.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_folder(parent),
        Some(_) | None => Ok(()),
    }
}
