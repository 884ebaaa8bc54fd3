//! The default storage engine: sled 0.34, with an additional data sync.
//!
//! - sled's `flush` writes, but never syncs (spacejam/sled#1452). So each synced change ends with `fdatasync` of sled's `db` file.
//! - sled moves pages above a quarter of a segment to files under `blobs/`, and never syncs these files. Values are so small that sled never needs
//!   such a file, and a log with such a file is refused.
//! - Batches are atomic within one tree only, so there is one tree.
//! - sled panics on some damaged files, so panics are caught.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::LogError;
use super::store::{Change, Durability, Store, Visit, catch_panic, damaged, io_error, sync_folder};

/// The size of a segment of sled's file in bytes. A quarter of a segment must be larger than 17 values of 64 KiB ([`super::store::MAX_VALUE_BYTES`]).
pub(super) const SEGMENT_BYTES: usize = 8 << 20;
/// The size of sled's page cache in bytes. A small cache is enough, because a log is read only once, at the start.
const CACHE_BYTES: u64 = 64 << 20;
/// How long to wait for sled's own lock. Threads of a log that this process has just closed may still hold the lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two attempts to lock.
const LOCK_PAUSE: Duration = Duration::from_millis(10);

pub(super) struct SledStore {
    folder: PathBuf,
    db: sled::Db,
    data: File,
    skip_sync: bool,
}

impl SledStore {
    /// Opens or creates `<folder>/db`. `skip_sync` disables all syncs, for the test which shows that syncs are necessary.
    pub(super) fn open(folder: &Path, skip_sync: bool) -> Result<Self, LogError> {
        refuse_blobs(folder)?;
        remove_unfinished(folder)?;
        let db = catch_panic(folder, || open_sled(folder))?;
        let data = File::open(folder.join("db")).map_err(|source| io_error("open", folder, source))?;
        let store = Self { folder: folder.to_owned(), db, data, skip_sync };
        store.sync()?;
        if !skip_sync {
            sync_folder(folder)?;
        }
        Ok(store)
    }

    fn sync(&self) -> Result<(), LogError> {
        self.db.flush().map_err(|error| sled_error("flush", &self.folder, error))?;
        if self.skip_sync {
            return Ok(());
        }
        self.data.sync_data().map_err(|source| io_error("sync", &self.folder, source))
    }
}

fn open_sled(folder: &Path) -> Result<sled::Db, LogError> {
    let started = Instant::now();
    loop {
        let opened = sled::Config::new().path(folder).segment_size(SEGMENT_BYTES).cache_capacity(CACHE_BYTES).flush_every_ms(None).open();
        match opened {
            Ok(db) => return Ok(db),
            // This process holds the lock on the log's folder, so only its own threads can hold sled's lock.
            Err(sled::Error::Io(error)) if error.to_string().contains("could not acquire lock") && started.elapsed() < LOCK_TIMEOUT => {
                std::thread::sleep(LOCK_PAUSE);
            }
            Err(error) => return Err(sled_error("open", folder, error)),
        }
    }
}

impl Store for SledStore {
    fn commit(&mut self, change: Change, durability: Durability) -> Result<(), LogError> {
        let mut batch = sled::Batch::default();
        for key in change.deletes {
            batch.remove(key);
        }
        for (key, value) in change.puts {
            batch.insert(key, value);
        }
        catch_panic(&self.folder, || {
            self.db.apply_batch(batch).map_err(|error| sled_error("write", &self.folder, error))?;
            match durability {
                Durability::Synced => self.sync(),
                Durability::Later => Ok(()),
            }
        })?;
        refuse_blobs(&self.folder)
    }

    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<(), LogError> {
        catch_panic(&self.folder, || {
            for item in self.db.iter() {
                let (key, value) = item.map_err(|error| sled_error("read", &self.folder, error))?;
                visit(&key, &value)?;
            }
            Ok(())
        })
    }
}

/// Removes incomplete snapshots of sled (`snap.LSN.generating`), which remain after a full disk or a crash. sled would use such a file as its newest
/// snapshot, and then report a damaged log. The previous snapshot of sled still exists.
fn remove_unfinished(folder: &Path) -> Result<(), LogError> {
    let files = match std::fs::read_dir(folder) {
        Ok(files) => files,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(io_error("list", folder, source)),
    };
    for file in files {
        let file = file.map_err(|source| io_error("list", folder, source))?;
        let name = file.file_name();
        let name = name.to_string_lossy();
        if name.starts_with("snap.") && name.ends_with(".generating") {
            let path = file.path();
            std::fs::remove_file(&path).map_err(|source| io_error("remove", &path, source))?;
        }
    }
    Ok(())
}

/// Refuses a log with values under `blobs/`, because sled does not sync them.
fn refuse_blobs(folder: &Path) -> Result<(), LogError> {
    let blobs = folder.join("blobs");
    match std::fs::read_dir(&blobs).map(|mut files| files.next().is_some()) {
        Ok(true) => Err(damaged(folder, "blobs/ contains values that sled does not sync")),
        Ok(false) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(io_error("list", &blobs, source)),
    }
}

fn sled_error(action: &'static str, folder: &Path, error: sled::Error) -> LogError {
    match error {
        sled::Error::Io(source) if source.kind() == std::io::ErrorKind::UnexpectedEof => damaged(folder, "a file ends too early"),
        sled::Error::Io(source) => io_error(action, folder, source),
        sled::Error::Corruption { .. } => damaged(folder, "a checksum does not match"),
        sled::Error::ReportableBug(what) => damaged(folder, what),
        sled::Error::Unsupported(what) => damaged(folder, what),
        sled::Error::CollectionNotFound(_) => damaged(folder, "sled's tree is missing"),
    }
}
