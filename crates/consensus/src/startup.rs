//! Checks and decodes a replica's data on disk before the replica starts.

use std::collections::VecDeque;

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::Entry;
use roadstead_core::model::FeatureLevel;
use roadstead_core::state::State;

use crate::interface::{HardState, LogEntry, PersistedState};
use crate::member::{GroupId, MemberId};
use crate::messages::SnapshotInfo;

/// Persisted state that was decoded and has passed all checks.
pub(crate) struct CheckedState {
    pub(crate) group: GroupId,
    pub(crate) id: MemberId,
    pub(crate) hard_state: HardState,
    pub(crate) snapshot: SnapshotInfo,
    pub(crate) state: Box<State>,
    /// Index and term of the entry before the first of `entries`.
    pub(crate) before: (u64, u64),
    pub(crate) entries: VecDeque<Entry>,
    /// Present if the log on disk must be emptied, because the snapshot is newer than the whole log.
    pub(crate) begins_after: Option<u64>,
}

impl CheckedState {
    /// Checks that snapshot, log and hard state fit together.
    ///
    /// # Errors
    /// A message that names the inconsistent data. The replica must not start.
    pub(crate) fn new(supported: FeatureLevel, persisted: PersistedState) -> Result<Self, String> {
        let PersistedState { group, id, mut hard_state, snapshot_term, snapshot_index, membership, state, entries } = persisted;
        if id.0 == raft::INVALID_ID {
            return Err("the member id on disk is 0, which is never a valid id".to_owned());
        }
        if state.revision().index != snapshot_index {
            return Err(format!("the snapshot is labelled with index {snapshot_index}, but its state ends at {}", state.revision()));
        }
        if state.level() > supported {
            return Err(format!(
                "the snapshot has feature level {}, but this build supports only level {}: upgrade it",
                state.level().0,
                supported.0
            ));
        }
        let mut entries = decode_entries(&entries)?;
        let snapshot = SnapshotInfo { term: snapshot_term, index: snapshot_index, membership };
        let first = entries.front().map_or(snapshot_index + 1, |entry| entry.index);
        if first > snapshot_index + 1 {
            return Err(format!("entries {} to {} are missing between the snapshot and the log", snapshot_index + 1, first - 1));
        }
        // If the log lacks the snapshot's last entry, the log is older than the snapshot. The replica then crashed between installing a
        // peer's snapshot and emptying the log.
        let at_snapshot = snapshot_index.checked_sub(first).and_then(|n| entries.get(usize::try_from(n).unwrap_or(usize::MAX)));
        let follows = first == snapshot_index + 1 || at_snapshot.is_some_and(|entry| entry.term == snapshot_term);
        if !follows {
            entries.clear();
        }
        let begins_after = (entries.is_empty() && snapshot_index > 0).then_some(snapshot_index);
        let before = match entries.front() {
            Some(entry) if entry.index <= snapshot_index => (entry.index, entry.term),
            Some(_) | None => (snapshot_index, snapshot_term),
        };
        while entries.front().is_some_and(|entry| entry.index <= before.0) {
            entries.pop_front();
        }
        let (last_index, last_term) = entries.back().map_or((snapshot_index, snapshot_term), |entry| (entry.index, entry.term));
        if hard_state.term < last_term {
            (hard_state.term, hard_state.vote) = (last_term, 0);
        }
        hard_state.commit = hard_state.commit.max(snapshot_index);
        if hard_state.commit > last_index {
            return Err(format!("entries up to {} were committed, but the log ends at {last_index}", hard_state.commit));
        }
        Ok(Self { group, id, hard_state, snapshot, state, before, entries, begins_after })
    }
}

/// Decodes a log's entries.
///
/// # Errors
/// A message that names the damaged or missing entry.
pub(crate) fn decode_entries(entries: &[LogEntry]) -> Result<VecDeque<Entry>, String> {
    let mut decoded: VecDeque<Entry> = VecDeque::with_capacity(entries.len());
    for stored in entries {
        let bytes = Bytes::copy_from_slice(&stored.bytes);
        let entry = Entry::parse_from_carllerche_bytes(&bytes).map_err(|e| format!("log entry {} is damaged: {e}", stored.index))?;
        if (entry.index, entry.term) != (stored.index, stored.term) {
            return Err(format!(
                "log entry {} of term {} is stored as entry {} of term {}",
                entry.index, entry.term, stored.index, stored.term
            ));
        }
        if decoded.back().is_some_and(|last| last.index + 1 != entry.index || last.term > entry.term) {
            return Err(format!("log entry {} of term {} does not follow the entry before it", entry.index, entry.term));
        }
        decoded.push_back(entry);
    }
    Ok(decoded)
}
