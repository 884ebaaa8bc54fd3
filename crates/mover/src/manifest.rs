//! Stores what one side knows about its volumes after a round. The files of a manifest are in the folder for working files.
//!
//! For each volume, a manifest has one file of records, in the order of [`Volume::walk`](crate::folder::Volume::walk), and one file with
//! the hashes of blocks. A manifest's state file names one copy and one boot of the machine, and the manifest is valid only for these.
//! After a power loss, a file can have new content and an old change time, so a manifest from an earlier boot is ignored.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use rustix::fs::FlockOperation;
use serde::{Deserialize, Serialize};

use crate::blocks::BlockStore;
use crate::known::{Content, Stamp};
use crate::loss::Losses;
use crate::mount::TopFolder;
use crate::storable::Storable;
use crate::{CopyKey, Root};

/// Version of the file format. A manifest with another version is ignored, and the next round reads all files.
const FORMAT: u32 = 2;
const BUFFER_BYTES: usize = 256 << 10;
/// Maximum size of a record. A large record consists mostly of extended attributes, which must also fit into a message ([`crate::frames`]).
const MAX_RECORD_BYTES: usize = 2 << 20;

/// A record of a manifest. Only `body` is still encoded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a> {
    pub(crate) stamp: Stamp,
    pub(crate) content: Content,
    /// What the body lacks of the entry. The root does not cover this.
    pub(crate) losses: Losses,
    pub(crate) path: &'a [u8],
    /// [`Kind`](crate::entry::Kind) and [`Metadata`](crate::entry::Metadata) as postcard.
    pub(crate) body: &'a [u8],
}

impl<'a> Record<'a> {
    const FIXED_BYTES: usize = Stamp::BYTES + 32 + 8 + 2 + 2;

    fn encode(&self, to: &mut Vec<u8>) {
        to.clear();
        let length = Self::FIXED_BYTES + self.path.len() + self.body.len();
        to.extend_from_slice(&(length as u32).to_le_bytes());
        self.stamp.encode(to);
        to.extend_from_slice(&self.content.hash);
        to.extend_from_slice(&self.content.blocks.to_le_bytes());
        to.extend_from_slice(&self.losses.0.to_le_bytes());
        to.extend_from_slice(&(self.path.len() as u16).to_le_bytes());
        to.extend_from_slice(self.path);
        to.extend_from_slice(self.body);
    }

    /// Decodes a record without the length at its beginning.
    fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (fixed, rest) = bytes.split_at_checked(Self::FIXED_BYTES)?;
        let (stamp, fixed) = fixed.split_at(Stamp::BYTES);
        let (hash, fixed) = fixed.split_at(32);
        let (blocks, fixed) = fixed.split_at(8);
        let (losses, path_bytes) = fixed.split_at(2);
        let (path, body) = rest.split_at_checked(u16::from_le_bytes(path_bytes.try_into().ok()?).into())?;
        let content = Content { hash: hash.try_into().ok()?, blocks: u64::from_le_bytes(blocks.try_into().ok()?) };
        let losses = Losses(u16::from_le_bytes(losses.try_into().ok()?));
        Some(Self { stamp: Stamp::decode(stamp), content, losses, path, body })
    }
}

/// Reads the records of a volume in order.
#[derive(Debug, Default)]
pub(crate) struct Records {
    file: Option<BufReader<File>>,
    current: Vec<u8>,
}

impl Records {
    fn open(path: &Path) -> io::Result<Self> {
        let mut records = Self { file: Some(BufReader::with_capacity(BUFFER_BYTES, File::open(path)?)), current: Vec::new() };
        records.advance()?;
        Ok(records)
    }

    /// The current record; `None` after the last record.
    pub(crate) fn current(&self) -> Option<Record<'_>> {
        if self.current.is_empty() { None } else { Record::decode(&self.current) }
    }

    pub(crate) fn advance(&mut self) -> io::Result<()> {
        self.current.clear();
        let Some(file) = &mut self.file else { return Ok(()) };
        let mut length = [0; 4];
        match file.read_exact(&mut length) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                self.file = None;
                return Ok(());
            }
            result => result?,
        }
        let length = u32::from_le_bytes(length) as usize;
        if !(Record::FIXED_BYTES..=MAX_RECORD_BYTES).contains(&length) {
            return Err(damaged());
        }
        self.current.resize(length, 0);
        file.read_exact(&mut self.current)?;
        Record::decode(&self.current).map(drop).ok_or_else(damaged)
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a working file is damaged; delete the scratch folder")
}

/// Writes the records of a volume in order, and computes the volume's hash.
pub(crate) struct RecordWriter {
    file: BufWriter<File>,
    buffer: Vec<u8>,
    hasher: blake3::Hasher,
    state: VolumeState,
}

impl RecordWriter {
    pub(crate) fn put(&mut self, record: &Record<'_>) -> io::Result<()> {
        record.encode(&mut self.buffer);
        self.file.write_all(&self.buffer)?;
        // The path's length, the path and the body are the end of the encoded record.
        self.hasher.update(&self.buffer[4 + Record::FIXED_BYTES - 2..]).update(&record.content.hash);
        self.state.entries += 1;
        self.state.bytes = self.state.bytes.saturating_add(record.stamp.size * u64::from(record.content != Content::default()));
        Ok(())
    }

    pub(crate) fn finish(mut self) -> io::Result<VolumeState> {
        self.file.flush()?;
        self.state.hash = self.hasher.finalize().into();
        Ok(self.state)
    }
}

/// Summary of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeState {
    hash: [u8; 32],
    /// Number of entries, including the top folder.
    pub(crate) entries: u64,
    /// Total size of all files, in bytes.
    pub(crate) bytes: u64,
    /// A file that changed at this time or later is read again, even if its stamp is the same.
    pub(crate) settled_ns: i64,
    /// On the source: the top folder that was copied.
    pub(crate) top: Option<TopFolder>,
    /// On the target: whether the volume contains subvolumes.
    pub(crate) has_subvolumes: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct State {
    format: u32,
    key: CopyKey,
    boot: String,
    /// Part of the names of the record files. Each commit uses a new generation, so that it never overwrites files that are in use.
    generation: u64,
    volumes: Vec<(String, VolumeState)>,
    /// The limits to which the records of each volume are reduced.
    storable: Vec<Storable>,
}

/// The manifest of all volumes of one side.
pub(crate) struct Manifest {
    folder: PathBuf,
    /// Lock file that keeps other processes from using the folder.
    _lock: File,
    key: CopyKey,
    boot: String,
    names: Vec<String>,
    state: Option<State>,
    storable: Vec<Storable>,
    /// Whether the target's volumes may have changed since the state was written.
    is_dirty: bool,
    generation: u64,
    pub(crate) blocks: Vec<BlockStore>,
}

impl Manifest {
    /// Opens or creates the manifest in a folder. An existing manifest is ignored if it belongs to another copy, to other volumes, or to an
    /// earlier boot of the machine.
    pub(crate) fn open(folder: &Path, key: CopyKey, names: Vec<String>) -> io::Result<Self> {
        std::fs::create_dir_all(folder)?;
        let lock = File::options().create(true).write(true).truncate(false).open(folder.join("lock"))?;
        rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .map_err(|errno| io::Error::new(io::Error::from(errno).kind(), "another process uses the folder for working files"))?;
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        let state = std::fs::read(folder.join("state")).ok().and_then(|bytes| postcard::from_bytes::<State>(&bytes).ok());
        let state = state.filter(|state| {
            (state.format, state.key, &state.boot) == (FORMAT, key, &boot) && state.volumes.iter().map(|(name, _)| name).eq(&names)
        });
        if state.is_none() {
            // The block hashes that this state refers to are deleted next.
            remove_if_there(&folder.join("state"))?;
        }
        let blocks = (0..names.len()).map(|index| BlockStore::open(&folder.join(format!("blocks-{index}")), state.is_some()));
        let blocks = blocks.collect::<io::Result<_>>()?;
        let generation = state.as_ref().map_or(0, |state| state.generation);
        let is_dirty = folder.join("dirty").exists();
        Ok(Self { folder: folder.to_owned(), _lock: lock, key, boot, names, state, storable: Vec::new(), is_dirty, generation, blocks })
    }

    /// Sets the limits to which records are reduced. Records that were reduced to other limits are dropped. Returns whether records remain.
    pub(crate) fn reduce_to(&mut self, storable: Vec<Storable>) -> bool {
        self.state.take_if(|state| state.storable != storable);
        self.storable = storable;
        self.state.is_some()
    }

    fn records_path(&self, volume: usize, generation: u64) -> PathBuf {
        self.folder.join(format!("records-{volume}-{generation}"))
    }

    /// Path of a temporary file for the steps of a scan.
    pub(crate) fn spool_path(&self, volume: usize) -> PathBuf {
        self.folder.join(format!("steps-{volume}"))
    }

    /// Root over all volumes; `None` if it is unknown.
    pub(crate) fn root(&self) -> Option<Root> {
        self.state.as_ref().filter(|_| !self.is_dirty).map(|state| {
            let mut hasher = blake3::Hasher::new();
            for (name, volume) in &state.volumes {
                hasher.update(blake3::hash(name.as_bytes()).as_bytes()).update(&volume.hash);
            }
            Root(hasher.finalize().into())
        })
    }

    pub(crate) fn volume(&self, index: usize) -> VolumeState {
        self.state.as_ref().map(|state| state.volumes[index].1.clone()).unwrap_or_default()
    }

    pub(crate) fn records(&self, volume: usize) -> io::Result<Records> {
        if self.state.is_some() { Records::open(&self.records_path(volume, self.generation)) } else { Ok(Records::default()) }
    }

    /// The records that were written since the last [`commit`](Self::commit).
    pub(crate) fn new_records(&self, volume: usize) -> io::Result<Records> {
        Records::open(&self.records_path(volume, self.generation + 1))
    }

    /// Starts writing the new records of a volume. The current records stay valid until [`commit`](Self::commit).
    pub(crate) fn writer(&self, volume: usize, settled_ns: i64) -> io::Result<RecordWriter> {
        // After an interrupted commit, this name may be a hard link to the current records.
        let path = self.records_path(volume, self.generation + 1);
        remove_if_there(&path)?;
        Ok(RecordWriter {
            file: BufWriter::with_capacity(BUFFER_BYTES, File::create(path)?),
            buffer: Vec::new(),
            hasher: blake3::Hasher::new(),
            state: VolumeState { settled_ns, top: self.volume(volume).top, ..VolumeState::default() },
        })
    }

    /// Records on disk that the target's volumes are being changed. Until [`commit`](Self::commit), [`root`](Self::root) returns `None`,
    /// even after a restart of the process.
    pub(crate) fn begin_changes(&mut self) -> io::Result<()> {
        self.is_dirty = true;
        File::create(self.folder.join("dirty")).map(drop)
    }

    /// Replaces the current records of all volumes with the new records. `None` keeps the current records of a volume.
    pub(crate) fn commit(&mut self, volumes: Vec<Option<VolumeState>>) -> io::Result<()> {
        let old = self.generation;
        self.generation += 1;
        let mut states = Vec::new();
        for (index, state) in volumes.into_iter().enumerate() {
            if state.is_none() {
                remove_if_there(&self.records_path(index, self.generation))?;
                std::fs::hard_link(self.records_path(index, old), self.records_path(index, self.generation))?;
            }
            states.push(state.unwrap_or_else(|| self.volume(index)));
        }
        let state = State {
            format: FORMAT,
            key: self.key,
            boot: self.boot.clone(),
            generation: self.generation,
            volumes: self.names.iter().cloned().zip(states).collect(),
            storable: self.storable.clone(),
        };
        std::fs::write(self.folder.join("state.new"), postcard::to_vec(&state).map_err(io::Error::other)?)?;
        std::fs::rename(self.folder.join("state.new"), self.folder.join("state"))?;
        remove_if_there(&self.folder.join("dirty"))?;
        self.state = Some(state);
        self.is_dirty = false;
        (0..self.names.len()).try_for_each(|volume| remove_if_there(&self.records_path(volume, old)))
    }

    /// Number of entries and total size of all volumes.
    pub(crate) fn totals(&self) -> (u64, u64) {
        let volumes = self.state.iter().flat_map(|state| &state.volumes);
        volumes.fold((0, 0), |(entries, bytes), (_, volume)| (entries + volume.entries, volume.bytes.saturating_add(bytes)))
    }
}

fn remove_if_there(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
