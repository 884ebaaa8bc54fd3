//! Snapshots: the state as a sequence of chunks. Each chunk is encoded only when the caller asks for it.
//!
//! The body of each chunk is `section: u8, continues: u8, number: u32 LE`, then items of one section in postcard. An item that is larger
//! than a chunk continues in the next chunks (`continues` is 1). The last chunk holds the number of items and the state's digest. Tenants
//! are sorted by name. All objects that tenants refer to come before the tenants.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::build::{Builder, LoadedTenants, Scalars};
use super::records::Records;
use super::requests::{Kept as KeptRequest, Key as RequestKey, LoadedRequests};
use super::{Job, Packed, State};
use crate::codec::{CodecError, HEADER, MAX_CHUNK_BYTES, malformed, open, read_prefix, seal, write};
use crate::model::{ClassVersion, Cluster, ClusterId, GrowthRoom, Pool, Principal, Revision};

/// Number of bytes before a chunk's items: section, continues, number.
const CHUNK_HEADER: usize = 6;
/// Number of bytes for items in a chunk.
const ROOM: usize = MAX_CHUNK_BYTES - HEADER - CHUNK_HEADER;
/// The maximum size of an item that a reader accepts, in bytes. The largest items in practice are class versions, with less than 2 MiB.
const MAX_ITEM_BYTES: usize = 16 << 20;

/// The kind of items in a chunk. The sections of a snapshot are in the order of [`Section::ORDER`], with the sections of [`Records`] after
/// `Requests`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Section {
    Scalars,
    Principals,
    Pools,
    Clusters,
    Classes,
    Tenants,
    Requests,
    /// One of [`Records::SECTIONS`].
    Record(u8),
    ClusterGrowth,
    End,
}

impl Section {
    /// The sections with their numbers in snapshots. These numbers never change.
    const ORDER: [(Self, u8); 9] = [
        (Self::Scalars, 1),
        (Self::Principals, 2),
        (Self::Pools, 3),
        (Self::Clusters, 4),
        (Self::Classes, 5),
        (Self::Tenants, 6),
        (Self::Requests, 7),
        (Self::ClusterGrowth, 14),
        (Self::End, 8),
    ];

    fn number(self) -> u8 {
        match self {
            Self::Record(number) => number,
            fixed => Self::ORDER.into_iter().find(|(section, _)| *section == fixed).map_or(0, |(_, number)| number),
        }
    }

    fn from_number(number: u8) -> Option<Self> {
        let fixed = Self::ORDER.into_iter().find(|(_, known)| *known == number).map(|(section, _)| section);
        fixed.or_else(|| Records::SECTIONS.contains(&number).then_some(Self::Record(number)))
    }

    /// The position of a section in a snapshot. The reader rejects chunks whose section comes before the section of the previous chunk.
    fn position(self) -> (usize, usize) {
        let fixed = |section: Self| Self::ORDER.into_iter().take_while(|(other, _)| *other != section).count();
        match self {
            Self::Record(number) => (fixed(Self::Requests), 1 + Records::SECTIONS.iter().take_while(|other| **other != number).count()),
            section => (fixed(section), 0),
        }
    }
}

/// The content of the last chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct End {
    items: u64,
    digest: u64,
}

/// An item of a snapshot, borrowed from the frozen state.
enum Item<'a> {
    Scalars(Box<Scalars>),
    Principal(&'a Principal),
    Pool(&'a Pool),
    Cluster(&'a Cluster, Revision),
    Class(&'a ClassVersion),
    Tenant(&'a Packed),
    Request(&'a RequestKey, &'a KeptRequest),
    /// An encoded entry of [`Records`], with its section.
    Record(u8, Vec<u8>),
    ClusterGrowth(ClusterId, &'a GrowthRoom),
    End(End),
}

impl Item<'_> {
    fn section(&self) -> Section {
        match self {
            Self::Scalars(_) => Section::Scalars,
            Self::Principal(_) => Section::Principals,
            Self::Pool(_) => Section::Pools,
            Self::Cluster(..) => Section::Clusters,
            Self::Class(_) => Section::Classes,
            Self::Tenant(_) => Section::Tenants,
            Self::Request(..) => Section::Requests,
            Self::Record(section, _) => Section::Record(*section),
            Self::ClusterGrowth(..) => Section::ClusterGrowth,
            Self::End(_) => Section::End,
        }
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Scalars(scalars) => write(&**scalars, bytes),
            Self::Principal(principal) => write(principal, bytes),
            Self::Pool(pool) => write(pool, bytes),
            Self::Cluster(cluster, generation) => write(&(cluster, generation), bytes),
            Self::Class(class) => write(class, bytes),
            Self::Tenant(packed) => bytes.extend_from_slice(packed.as_bytes()),
            Self::Request(key, kept) => write(&(key, kept), bytes),
            Self::Record(_, entry) => bytes.extend_from_slice(entry),
            Self::ClusterGrowth(id, room) => write(&(id, room), bytes),
            Self::End(end) => write(end, bytes),
        }
    }
}

/// Encodes the state as chunks of at most [`MAX_CHUNK_BYTES`]. Each chunk is encoded only when the iterator reaches it.
pub fn snapshot(state: &State) -> Box<dyn Iterator<Item = Vec<u8>> + Send + '_> {
    let scalars = Scalars {
        revision: state.revision,
        time: state.time,
        level: state.level,
        next_tenant: state.next_tenant,
        next_cluster: state.next_cluster,
        requests_floor_ms: state.requests.floor_ms(),
        policy: (**state.policy()).clone(),
    };
    let items = std::iter::once(Item::Scalars(Box::new(scalars)))
        .chain(state.principals.iter().map(Item::Principal))
        .chain(state.pools.values().map(|pool| Item::Pool(pool)))
        .chain(state.clusters_with_generations().map(|(cluster, generation)| Item::Cluster(cluster, generation)))
        .chain(state.classes.iter().map(|class| Item::Class(class)))
        .chain(state.tenants.names_after(None).map(Item::Tenant))
        .chain(state.requests.iter().map(|(key, kept)| Item::Request(key, kept)))
        .chain(state.records.encoded().map(|(section, entry)| Item::Record(section, entry)))
        .chain(state.growing_clusters().map(|cluster| Item::ClusterGrowth(cluster.id, &cluster.growth)));
    Box::new(Chunks { state, items: Box::new(items), body: Body::default(), ready: VecDeque::new(), number: 0, count: 0, ended: false })
}

/// Encoded items of one section that are not in a chunk yet.
#[derive(Default)]
struct Body {
    section: Option<Section>,
    bytes: Vec<u8>,
}

struct Chunks<'a> {
    state: &'a State,
    items: Box<dyn Iterator<Item = Item<'a>> + Send + 'a>,
    body: Body,
    /// Finished chunks that the caller has not taken yet.
    ready: VecDeque<Vec<u8>>,
    number: u32,
    count: u64,
    ended: bool,
}

impl Chunks<'_> {
    fn emit(&mut self, section: Section, items: &[u8], continues: bool) {
        let mut chunk = Vec::with_capacity(HEADER + CHUNK_HEADER + items.len());
        chunk.extend_from_slice(&[0; HEADER]);
        chunk.extend_from_slice(&[section.number(), u8::from(continues)]);
        chunk.extend_from_slice(&self.number.to_le_bytes());
        chunk.extend_from_slice(items);
        seal(&mut chunk);
        self.number += 1;
        self.ready.push_back(chunk);
    }

    /// Turns the items in `body` into chunks. All chunks except the last are full.
    fn flush(&mut self) {
        let Body { section, bytes } = std::mem::take(&mut self.body);
        let Some(section) = section else { return };
        let pieces = bytes.chunks(ROOM).count();
        for (piece, items) in bytes.chunks(ROOM).enumerate() {
            self.emit(section, items, piece + 1 < pieces);
        }
    }

    /// Adds an item to `body`. If the item does not fit into one chunk with the items already there, those items are flushed first.
    fn add(&mut self, item: &Item<'_>) {
        let section = item.section();
        let before = self.body.bytes.len();
        if self.body.section == Some(section) {
            item.write(&mut self.body.bytes);
            if self.body.bytes.len() <= ROOM || before == 0 {
                return;
            }
            let last = self.body.bytes.split_off(before);
            self.flush();
            self.body = Body { section: Some(section), bytes: last };
        } else {
            self.flush();
            self.body.section = Some(section);
            item.write(&mut self.body.bytes);
        }
    }
}

impl Iterator for Chunks<'_> {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        while self.ready.is_empty() && !self.ended {
            match self.items.next() {
                Some(item) => {
                    self.count += 1;
                    self.add(&item);
                }
                None => {
                    self.add(&Item::End(End { items: self.count, digest: self.state.digest() }));
                    self.flush();
                    self.ended = true;
                }
            }
        }
        self.ready.pop_front()
    }
}

/// A chunk with a verified checksum. Its items are already decoded, unless decoding needs another chunk. Decoding is most of the work of
/// reading a snapshot, and chunks can be decoded in parallel and in any order.
pub struct DecodedChunk {
    section: Section,
    continues: bool,
    number: u32,
    chunk: Vec<u8>,
    items: Items,
}

/// The decoded items of a chunk. Nearly all chunks hold tenants or requests.
enum Items {
    Tenants(LoadedTenants),
    Requests(LoadedRequests),
    /// Other items, or a part of an item. They are decoded later.
    Bytes,
}

impl DecodedChunk {
    /// Checks and decodes a chunk.
    ///
    /// # Errors
    /// If the chunk is damaged, or was written by a newer version.
    pub fn new(chunk: Vec<u8>) -> Result<Self, CodecError> {
        if chunk.len() > MAX_CHUNK_BYTES {
            return Err(malformed(format!("a chunk of {} bytes, at most {MAX_CHUNK_BYTES} are written", chunk.len())));
        }
        let body = open(&chunk)?;
        let [section, continues, n0, n1, n2, n3, bytes @ ..] = body else {
            return Err(malformed("a chunk without a header"));
        };
        let section = Section::from_number(*section).ok_or_else(|| malformed(format!("unknown section {section}")))?;
        let continues = *continues != 0;
        // If the chunk begins with the rest of an item from the previous chunk, decoding fails or gives wrong items. The reader then
        // ignores the result and decodes the bytes again.
        let items = match section {
            Section::Tenants if !continues => LoadedTenants::read(bytes).map_or(Items::Bytes, Items::Tenants),
            Section::Requests if !continues => read_requests(bytes).map_or(Items::Bytes, Items::Requests),
            Section::Scalars
            | Section::Principals
            | Section::Pools
            | Section::Clusters
            | Section::Classes
            | Section::Tenants
            | Section::Requests
            | Section::Record(_)
            | Section::ClusterGrowth
            | Section::End => Items::Bytes,
        };
        Ok(Self { section, continues, number: u32::from_le_bytes([*n0, *n1, *n2, *n3]), chunk, items })
    }
}

/// Reads the first item, and removes it from `bytes`.
fn next_item<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, CodecError> {
    let (item, rest) = read_prefix(bytes)?;
    *bytes = rest;
    Ok(item)
}

fn read_requests(mut bytes: &[u8]) -> Result<LoadedRequests, CodecError> {
    let mut entries = Vec::new();
    while !bytes.is_empty() {
        entries.push(next_item(&mut bytes)?);
    }
    Ok(LoadedRequests::new(entries))
}

/// Builds a state from the chunks of a snapshot, which must be added in order. Checks every chunk, and the digest of the whole state.
#[derive(Default)]
pub struct SnapshotReader {
    builder: Builder,
    partial: Vec<u8>,
    section: Option<Section>,
    number: u32,
    items: u64,
    end: Option<End>,
}

impl SnapshotReader {
    /// Adds the next chunk.
    ///
    /// # Errors
    /// If the chunk is damaged, out of order or from a newer version, or if its items are inconsistent.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), CodecError> {
        self.take(DecodedChunk::new(chunk.to_vec())?)
    }

    /// Adds the next chunk, which is already decoded.
    ///
    /// # Errors
    /// If the chunk is out of order, or its items are inconsistent.
    pub fn take(&mut self, chunk: DecodedChunk) -> Result<(), CodecError> {
        let DecodedChunk { section, continues, number, chunk, items } = chunk;
        let bytes = &chunk[HEADER + CHUNK_HEADER..];
        if number != self.number {
            return Err(malformed(format!("chunk {number} where chunk {} was expected", self.number)));
        }
        self.enter(section)?;
        self.number += 1;
        if !continues && self.partial.is_empty() {
            return self.take_items(section, items, bytes);
        }
        if self.partial.len() + bytes.len() > MAX_ITEM_BYTES {
            return Err(malformed(format!("an item of more than {MAX_ITEM_BYTES} bytes")));
        }
        self.partial.extend_from_slice(bytes);
        if !continues {
            let whole = std::mem::take(&mut self.partial);
            self.read_items(section, &whole)?;
        }
        Ok(())
    }

    fn enter(&mut self, section: Section) -> Result<(), CodecError> {
        if self.end.is_some() {
            return Err(malformed("a chunk after the last one"));
        }
        let first = self.section.is_none();
        if first && section != Section::Scalars {
            return Err(malformed("the first chunk does not hold the scalars"));
        }
        if self.section.is_some_and(|before| before.position() > section.position() || (before != section && !self.partial.is_empty())) {
            return Err(malformed("sections out of order"));
        }
        self.section = Some(section);
        Ok(())
    }

    fn take_items(&mut self, section: Section, items: Items, bytes: &[u8]) -> Result<(), CodecError> {
        match items {
            Items::Tenants(tenants) => self.take_tenants(tenants),
            Items::Requests(requests) => {
                self.take_requests(requests);
                Ok(())
            }
            Items::Bytes => self.read_items(section, bytes),
        }
    }

    fn read_items(&mut self, section: Section, mut bytes: &[u8]) -> Result<(), CodecError> {
        while !bytes.is_empty() {
            self.read_item(section, &mut bytes)?;
            // `take_tenants` and `take_requests` count their own items.
            if !matches!(section, Section::End | Section::Tenants | Section::Requests) {
                self.items += 1;
            }
        }
        Ok(())
    }

    fn take_tenants(&mut self, tenants: LoadedTenants) -> Result<(), CodecError> {
        self.items += tenants.len() as u64;
        self.builder.tenants(tenants).map_err(malformed)
    }

    fn take_requests(&mut self, requests: LoadedRequests) {
        self.items += requests.len() as u64;
        self.builder.requests(requests);
    }

    fn read_item(&mut self, section: Section, bytes: &mut &[u8]) -> Result<(), CodecError> {
        let state = &mut self.builder.state;
        match section {
            Section::Scalars => self.builder.scalars(next_item(bytes)?),
            Section::Principals => _ = state.principals.enter(&next_item::<Principal>(bytes)?),
            Section::Pools => state.put_pool(Arc::new(next_item(bytes)?)),
            Section::Clusters => {
                let (cluster, generation): (Cluster, Revision) = next_item(bytes)?;
                check_cluster_id(cluster.id)?;
                state.set_generation(cluster.id, generation);
                state.put_cluster(Arc::new(cluster));
            }
            Section::Classes => state.put_class(Arc::new(next_item(bytes)?)),
            Section::Tenants => self.take_tenants(LoadedTenants::read(std::mem::take::<&[u8]>(bytes))?)?,
            Section::Requests => self.take_requests(read_requests(std::mem::take::<&[u8]>(bytes))?),
            Section::Record(number) => *bytes = state.records.read(number, bytes)?,
            Section::ClusterGrowth => {
                let (id, room) = next_item(bytes)?;
                self.builder.cluster_growth(id, room).map_err(malformed)?;
            }
            Section::End => self.end = Some(next_item(bytes)?),
        }
        Ok(())
    }

    /// Builds all indexes, and compares the state's digest with the digest in the snapshot.
    ///
    /// # Errors
    /// If chunks are missing, or the state differs from the state that was written.
    pub fn finish(self) -> Result<State, CodecError> {
        self.finish_with(|one, other| {
            one();
            other();
        })
    }

    /// Like [`Self::finish`], but splits the work into two jobs. `both` must run both jobs to completion, and may run them in parallel.
    ///
    /// # Errors
    /// The same errors as [`Self::finish`].
    pub fn finish_with(self, both: impl FnOnce(Job<'_>, Job<'_>)) -> Result<State, CodecError> {
        let Some(end) = self.end else {
            return Err(malformed(format!("the snapshot ends after chunk {}, before its last one", self.number)));
        };
        if end.items != self.items {
            return Err(malformed(format!("the snapshot has {} items, but {} were written", self.items, end.items)));
        }
        let state = self.builder.finish(both).map_err(malformed)?;
        if state.digest() != end.digest {
            return Err(malformed(format!("the state's digest is {:016x}, but the snapshot records {:016x}", state.digest(), end.digest)));
        }
        Ok(state)
    }
}

/// Rejects damaged cluster numbers. Cluster numbers are indexes of dense arrays, so a huge number would allocate too much memory.
fn check_cluster_id(id: ClusterId) -> Result<(), CodecError> {
    /// This is far above the number of clusters in any fleet.
    const MAX_CLUSTER_ID: u32 = 1 << 24;
    if id.0 > MAX_CLUSTER_ID { Err(malformed(format!("cluster number {}", id.0))) } else { Ok(()) }
}
