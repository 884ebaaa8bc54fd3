//! The disk of one replica, which loses unsynced writes in a crash.

use std::collections::VecDeque;

use roadstead_consensus::interface::{HardState, LogEntry, LogWrite};
use roadstead_consensus::member::Membership;
use roadstead_core::state::State;

/// A snapshot file.
#[derive(Clone)]
pub struct File {
    pub term: u64,
    pub index: u64,
    pub membership: Membership,
    pub state: Box<State>,
}

/// Synced data, which survives a crash, and unsynced writes, which a crash may lose.
#[derive(Clone, Default)]
pub struct TestDisk {
    pub hard_state: HardState,
    pub entries: Vec<LogEntry>,
    pub snapshots: Vec<File>,
    pub unsynced: VecDeque<(u64, LogWrite)>,
}

impl TestDisk {
    /// Syncs the oldest unsynced write. Returns its number.
    pub fn sync_one(&mut self) -> Option<u64> {
        let (number, write) = self.unsynced.pop_front()?;
        if let Some(after) = write.begins_after {
            self.entries.clear();
            assert!(self.snapshots.iter().any(|file| file.index == after), "the snapshot after which the log begins is on disk");
        }
        if let Some(first) = write.entries.first() {
            self.entries.retain(|entry| entry.index < first.index);
            assert!(self.entries.last().is_none_or(|last| last.index + 1 == first.index), "a log has no gap");
        }
        self.entries.extend(write.entries);
        if let Some(hard_state) = write.hard_state {
            assert!(hard_state.term >= self.hard_state.term, "a term never goes back");
            self.hard_state = hard_state;
        }
        Some(number)
    }
}
