//! The format of a snapshot file: a header (group, membership, term, index), the chunks of [`roadstead_core::state::snapshot`], and an empty chunk.
//! The length of each chunk is written before the chunk. The codec defines the content of chunks, including their checksums.

use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Write};
use std::num::NonZero;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::mpsc::sync_channel;

use roadstead_consensus::member::{GroupId, Membership};
use roadstead_core::state::{DecodedChunk, Job, SnapshotReader, State};
use serde::{Deserialize, Serialize};

use super::error::{SnapshotError, SnapshotId, damaged, io_error, remove, sync_folder};

/// The first bytes of every file. The last byte is the version of the format.
const MAGIC: &[u8; 8] = b"RSSNAP\0\x01";
/// The longest header in bytes: enough for some hundred members with their addresses.
const MAX_HEADER_BYTES: u32 = 1 << 20;
/// The longest chunk in bytes. Chunks of the codec are much shorter.
const MAX_CHUNK_BYTES: u32 = 16 << 20;
/// The size of the buffers for reading and writing in bytes.
const BUFFER_BYTES: usize = 1 << 20;
/// The most threads that decode chunks. More threads would only wait for the thread that assembles the state.
const MAX_DECODERS: usize = 4;
/// The number of chunks (about 100 KiB each) that are queued before and after each decoder.
const CHUNKS_AHEAD: usize = 8;

/// The header of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The group that the snapshot belongs to.
    pub group: GroupId,
    /// The term of the last entry that the snapshot contains.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// The members of the group at that entry.
    pub membership: Membership,
}

impl Header {
    /// The id of the snapshot.
    #[must_use]
    pub fn id(&self) -> SnapshotId {
        SnapshotId { index: self.index, term: self.term }
    }
}

/// A decoded snapshot.
#[derive(Debug)]
pub struct Snapshot {
    pub header: Header,
    pub state: State,
}

/// Writes and syncs a snapshot outside of the snapshots' folder, as part of a backup.
///
/// # Errors
/// [`SnapshotError::Full`] or [`SnapshotError::Io`]; the incomplete file is deleted.
pub fn write_backup(path: &Path, header: &Header, state: &State) -> Result<(), SnapshotError> {
    let written = write_file(path, header, roadstead_core::state::snapshot(state));
    if let Err(source) = written {
        remove(path)?;
        return Err(io_error("write", path, source));
    }
    match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => sync_folder(folder),
        Some(_) | None => Ok(()),
    }
}

/// Reads the snapshot of a backup, which may be from another group.
///
/// # Errors
/// [`SnapshotError`].
pub fn read_backup(path: &Path) -> Result<Snapshot, SnapshotError> {
    let mut file = FileReader::open(path)?;
    let header = file.header()?;
    Ok(Snapshot { header, state: file.state()? })
}

pub(super) fn write_file(path: &Path, header: &Header, chunks: impl Iterator<Item = Vec<u8>>) -> std::io::Result<()> {
    // The state has every tenant's values and encrypted secrets.
    let created = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    let mut file = BufWriter::with_capacity(BUFFER_BYTES, created);
    let encoded = postcard::to_vec(header).map_err(std::io::Error::other)?;
    file.write_all(MAGIC)?;
    file.write_all(&length(&encoded)?)?;
    file.write_all(&crc32fast::hash(&encoded).to_le_bytes())?;
    file.write_all(&encoded)?;
    for chunk in chunks {
        file.write_all(&length(&chunk)?)?;
        file.write_all(&chunk)?;
    }
    file.write_all(&length(&[])?)?;
    file.into_inner().map_err(std::io::IntoInnerError::into_error)?.sync_all()
}

fn length(bytes: &[u8]) -> std::io::Result<[u8; 4]> {
    let len = u32::try_from(bytes.len()).map_err(std::io::Error::other)?;
    Ok(len.to_le_bytes())
}

pub(super) fn read_file(path: &Path, group: GroupId) -> Result<Snapshot, SnapshotError> {
    let mut file = FileReader::open(path)?;
    let header = file.header()?;
    if header.group != group {
        return Err(SnapshotError::OtherGroup { path: path.display().to_string(), found: header.group, expected: group });
    }
    Ok(Snapshot { header, state: file.state()? })
}

/// Reads a file from start to end.
struct FileReader<'a> {
    path: &'a Path,
    file: BufReader<File>,
}

impl<'a> FileReader<'a> {
    fn open(path: &'a Path) -> Result<Self, SnapshotError> {
        let file = File::open(path).map_err(|source| io_error("open", path, source))?;
        Ok(Self { path, file: BufReader::with_capacity(BUFFER_BYTES, file) })
    }

    fn exact(&mut self, bytes: &mut [u8]) -> Result<(), SnapshotError> {
        self.file.read_exact(bytes).map_err(|source| match source.kind() {
            std::io::ErrorKind::UnexpectedEof => damaged(self.path, "it ends too early"),
            _ => io_error("read", self.path, source),
        })
    }

    fn number(&mut self) -> Result<u32, SnapshotError> {
        let mut bytes = [0; 4];
        self.exact(&mut bytes)?;
        Ok(u32::from_le_bytes(bytes))
    }

    fn header(&mut self) -> Result<Header, SnapshotError> {
        let mut magic = [0; MAGIC.len()];
        self.exact(&mut magic)?;
        if magic[..7] != MAGIC[..7] {
            return Err(damaged(self.path, "it is not a snapshot"));
        }
        if magic != *MAGIC {
            return Err(damaged(self.path, "its format is newer than this version supports: upgrade this replica"));
        }
        let (len, checksum) = (self.number()?, self.number()?);
        if len > MAX_HEADER_BYTES {
            return Err(damaged(self.path, "its header is too long"));
        }
        let mut encoded = vec![0; len as usize];
        self.exact(&mut encoded)?;
        if crc32fast::hash(&encoded) != checksum {
            return Err(damaged(self.path, "the checksum of its header does not match"));
        }
        postcard::from_bytes(&encoded).map_err(|error| damaged(self.path, &format!("its header: {error}")))
    }

    fn chunk(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        let len = self.number()?;
        if len == 0 {
            return Ok(None);
        }
        if len > MAX_CHUNK_BYTES {
            return Err(damaged(self.path, "a chunk is too long"));
        }
        let mut chunk = vec![0; len as usize];
        self.exact(&mut chunk)?;
        Ok(Some(chunk))
    }

    /// Decodes the state. Reading, decoding and assembling run in parallel threads.
    fn state(mut self) -> Result<State, SnapshotError> {
        let path = self.path;
        let decoders = std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_DECODERS);
        let reader = std::thread::scope(|scope| {
            // Chunks are distributed to the decoders in turn, and collected in the same order.
            let (mut to, mut from) = (Vec::new(), Vec::new());
            for _ in 0..decoders {
                let (chunks, raw) = sync_channel::<Vec<u8>>(CHUNKS_AHEAD);
                let (decoded, done) = sync_channel(CHUNKS_AHEAD);
                scope.spawn(move || raw.into_iter().map(DecodedChunk::new).try_for_each(|chunk| decoded.send(chunk)));
                to.push(chunks);
                from.push(done);
            }
            let reading = scope.spawn(move || {
                for decoder in to.iter().cycle() {
                    // A decoder that has failed closes its channel. The last chunk from this decoder contains the error.
                    let Some(chunk) = self.chunk()? else { break };
                    if decoder.send(chunk).is_err() {
                        break;
                    }
                }
                Ok::<_, SnapshotError>(self)
            });
            let mut reader = SnapshotReader::default();
            let mut assembled = Ok(());
            for decoder in from.iter().cycle() {
                let Ok(chunk) = decoder.recv() else { break };
                assembled = chunk.and_then(|chunk| reader.take(chunk));
                if assembled.is_err() {
                    break;
                }
            }
            drop(from);
            let file = reading.join().map_err(|_| damaged(path, "the thread that read it has panicked"))?;
            assembled.map_err(|error| damaged(path, &error.to_string()))?;
            Ok::<_, SnapshotError>((file?, reader))
        });
        let (mut file, reader) = reader?;
        let mut rest = [0; 1];
        match file.file.read(&mut rest) {
            Ok(0) => {}
            Ok(_) => return Err(damaged(path, "it contains data after its last chunk")),
            Err(source) => return Err(io_error("read", path, source)),
        }
        let run_in_parallel = |one: Job<'_>, other: Job<'_>| {
            std::thread::scope(|scope| {
                scope.spawn(one);
                other();
            });
        };
        reader.finish_with(run_in_parallel).map_err(|error| damaged(path, &error.to_string()))
    }
}
