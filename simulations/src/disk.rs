//! A machine's disk. Synced data survives a power loss; unsynced writes may be lost. A write is on disk completely or not at all, because
//! the log's checksums detect a torn write.

use std::collections::{BTreeMap, VecDeque};

use roadstead_consensus::interface::{HardState, LogEntry, LogWrite, PersistedState};
use roadstead_consensus::member::{GroupId, MemberId, MemberInfo, Membership};
use roadstead_core::model::{FIRST_LEVEL, Timestamp};
use roadstead_core::state::{SnapshotReader, State};

use crate::rng::Rng;

/// Number of snapshots that a disk keeps.
const KEPT: usize = 2;

#[derive(Clone, Debug)]
pub struct SnapshotFile {
    /// The group's members at the time of the snapshot.
    pub membership: Membership,
    /// The encoded state.
    pub chunks: Vec<Vec<u8>>,
}

/// Index and term of a snapshot's last entry.
pub type SnapshotKey = (u64, u64);

/// Synced log data.
#[derive(Clone, Debug, Default)]
struct SyncedLog {
    hard_state: HardState,
    entries: VecDeque<LogEntry>,
}

impl SyncedLog {
    fn write(&mut self, write: &LogWrite) {
        if write.begins_after.is_some() {
            self.entries.clear();
        }
        if let Some(first) = write.entries.first() {
            while self.entries.back().is_some_and(|last| last.index >= first.index) {
                self.entries.pop_back();
            }
            self.entries.extend(write.entries.iter().cloned());
        }
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
    }

    fn compact(&mut self, through: u64) {
        while self.entries.front().is_some_and(|first| first.index <= through) {
            self.entries.pop_front();
        }
    }
}

/// An operation that is not yet synced.
#[derive(Clone, Debug)]
enum Unsynced {
    Write(LogWrite),
    Compact(u64),
}

/// One disk.
#[derive(Clone, Debug)]
pub struct Disk {
    group: GroupId,
    member: MemberId,
    log: SyncedLog,
    /// Unsynced operations, oldest first, each with the number of its write.
    unsynced: VecDeque<(u64, Unsynced)>,
    snapshots: BTreeMap<SnapshotKey, SnapshotFile>,
    /// Whether the disk has no space for the next write.
    pub full: bool,
}

impl Disk {
    /// An empty disk of a new member.
    #[must_use]
    pub fn new(group: GroupId, member: MemberId) -> Self {
        let (log, unsynced, snapshots) = (SyncedLog::default(), VecDeque::new(), BTreeMap::new());
        Self { group, member, log, unsynced, snapshots, full: false }
    }

    /// Writes the initial data of a new group's first member.
    pub fn found_group(&mut self, info: MemberInfo, origin_ms: u64) {
        let first = PersistedState::new_group(self.group, self.member, info, Timestamp(origin_ms), FIRST_LEVEL);
        self.log.hard_state = first.hard_state;
        self.keep_snapshot((first.snapshot_index, first.snapshot_term), encode(first.membership, &first.state));
    }

    /// The member to which the disk belongs.
    #[must_use]
    pub fn member(&self) -> MemberId {
        self.member
    }

    /// Begins a write. [`Disk::synced`] completes it.
    pub fn write(&mut self, number: u64, write: LogWrite) {
        self.unsynced.push_back((number, Unsynced::Write(write)));
    }

    /// Begins a compaction. It is synced together with the write that precedes it.
    pub fn compact(&mut self, through: u64) {
        let number = self.unsynced.back().map_or(0, |(number, _)| *number);
        self.unsynced.push_back((number, Unsynced::Compact(through)));
    }

    /// Syncs the write with this number, and all earlier writes.
    pub fn synced(&mut self, number: u64) {
        while self.unsynced.front().is_some_and(|(unsynced, _)| *unsynced <= number) {
            self.sync_one();
        }
    }

    fn sync_one(&mut self) {
        match self.unsynced.pop_front() {
            Some((_, Unsynced::Write(write))) => self.log.write(&write),
            Some((_, Unsynced::Compact(through))) => self.log.compact(through),
            None => {}
        }
    }

    /// Power loss: a random number of the oldest unsynced operations has reached the disk, the others are lost.
    pub fn lose_power(&mut self, rng: &mut Rng) {
        let survivors = rng.below(self.unsynced.len() as u64 + 1);
        for _ in 0..survivors {
            self.sync_one();
        }
        self.unsynced.clear();
        self.full = false;
    }

    /// Writes and syncs a snapshot, and drops old snapshots.
    pub fn keep_snapshot(&mut self, key: SnapshotKey, file: SnapshotFile) {
        self.snapshots.insert(key, file);
        while self.snapshots.len() > KEPT {
            self.snapshots.pop_first();
        }
    }

    /// A snapshot file, for a peer that fetches it.
    #[must_use]
    pub fn snapshot(&self, key: SnapshotKey) -> Option<&SnapshotFile> {
        self.snapshots.get(&key)
    }

    /// Everything that a replica reads when it starts.
    ///
    /// # Errors
    /// A message if the newest snapshot is damaged.
    pub fn persisted(&self) -> Result<PersistedState, String> {
        let mut persisted = PersistedState::new_member(self.group, self.member);
        if let Some((key, file)) = self.snapshots.last_key_value() {
            (persisted.snapshot_index, persisted.snapshot_term) = *key;
            persisted.membership = file.membership.clone();
            persisted.state = Box::new(decode(&file.chunks)?);
        }
        persisted.hard_state = self.log.hard_state;
        persisted.entries = self.log.entries.iter().cloned().collect();
        Ok(persisted)
    }
}

/// Encodes a state as a snapshot file.
#[must_use]
pub fn encode(membership: Membership, state: &State) -> SnapshotFile {
    SnapshotFile { membership, chunks: roadstead_core::state::snapshot(state).collect() }
}

/// Decodes a snapshot's state.
///
/// # Errors
/// A message if the snapshot is damaged.
pub fn decode(chunks: &[Vec<u8>]) -> Result<State, String> {
    let mut reader = SnapshotReader::default();
    for chunk in chunks {
        reader.push(chunk).map_err(|error| error.to_string())?;
    }
    reader.finish().map_err(|error| error.to_string())
}
