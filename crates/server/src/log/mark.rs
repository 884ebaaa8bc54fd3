//! The mark: the number of the last acknowledged write, in a file outside of the storage engine.
//!
//! If the newest records are damaged, a storage engine may treat them as unfinished writes and drop them without an error. The mark shows that these
//! writes were acknowledged. The mark is written after each synced write, but the mark itself is not synced: after a power loss, the mark may be
//! older than the log, but never newer. Two slots in separate disk sectors are written alternately, so that one slot is always intact.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::LogError;
use super::store::{damaged, io_error, sync_folder};

/// The name of the file in the log's folder.
const FILE: &str = "MARK";
/// The distance between the slots in bytes: one disk sector, which is written atomically.
const SLOT_BYTES: u64 = 512;
/// The used bytes of a slot: a sequence number and its checksum.
const USED_BYTES: usize = 12;

/// The open file `MARK` of a log, and the number of the last acknowledged write.
pub(super) struct Mark {
    path: PathBuf,
    file: File,
    acknowledged: u64,
}

impl Mark {
    /// Opens the mark. If `fresh` is true, first creates the mark of a new log.
    pub(super) fn open(folder: &Path, fresh: bool) -> Result<Self, LogError> {
        let path = folder.join(FILE);
        if fresh {
            let file = File::create(&path).map_err(|source| io_error("create", &path, source))?;
            let mut bytes = vec![0; 2 * SLOT_BYTES as usize];
            for slot in 0..2 {
                let at = slot * SLOT_BYTES as usize;
                bytes[at..at + USED_BYTES].copy_from_slice(&encode(0));
            }
            file.write_all_at(&bytes, 0).map_err(|source| io_error("write", &path, source))?;
            file.sync_all().map_err(|source| io_error("sync", &path, source))?;
            sync_folder(folder)?;
        }
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Err(damaged(folder, "MARK is missing")),
            Err(source) => return Err(io_error("open", &path, source)),
        };
        let slots = [read_slot(&file, 0), read_slot(&file, 1)];
        let acknowledged = slots.into_iter().flatten().max().ok_or_else(|| damaged(folder, "both slots of MARK have wrong checksums"))?;
        Ok(Self { path, file, acknowledged })
    }

    /// The sequence number of the last acknowledged write.
    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Records that a write was synced.
    pub(super) fn set(&mut self, sequence: u64) -> Result<(), LogError> {
        let offset = (sequence % 2) * SLOT_BYTES;
        self.file.write_all_at(&encode(sequence), offset).map_err(|source| io_error("write", &self.path, source))?;
        self.acknowledged = sequence;
        Ok(())
    }
}

fn encode(sequence: u64) -> [u8; USED_BYTES] {
    let mut slot = [0; USED_BYTES];
    slot[..8].copy_from_slice(&sequence.to_le_bytes());
    slot[8..].copy_from_slice(&crc32fast::hash(&sequence.to_le_bytes()).to_le_bytes());
    slot
}

fn read_slot(file: &File, slot: u64) -> Option<u64> {
    let mut bytes = [0; USED_BYTES];
    file.read_exact_at(&mut bytes, slot * SLOT_BYTES).ok()?;
    let (sequence, _) = bytes.split_first_chunk::<8>()?;
    let sequence = u64::from_le_bytes(*sequence);
    (encode(sequence) == bytes).then_some(sequence)
}
