//! Carries out the work that raft-rs has prepared (a `Ready`), in the order that raft-rs requires: sends a leader's messages, installs a
//! snapshot, writes entries and hard state to disk, sends the messages that must wait for the disk, and applies committed entries.

use protobuf::Message as _;
use raft::Ready;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::Replica;
use crate::interface::{HardState, LogEntry, LogWrite, Output};

impl Replica {
    /// Processes readies until raft-rs has none.
    pub(super) fn process_readies(&mut self) {
        while !self.stopped && self.raw.has_ready() {
            let ready = self.raw.ready();
            self.process_ready(ready);
        }
    }

    fn process_ready(&mut self, mut ready: Ready) {
        let messages = ready.take_messages();
        if !ready.snapshot().is_empty() && !self.install_snapshot(ready.snapshot()) {
            return;
        }
        let new_vote = self.has_new_vote(&ready);
        let complete = if new_vote || self.writes.include_vote() {
            // The only voter of a group elects itself without an exchange of votes. Its new term must be on disk before any message with
            // this term is sent.
            let complete = self.persist(&mut ready, new_vote);
            let free = self.writes.hold_back(messages);
            self.send_raft_messages(free);
            complete
        } else {
            self.send_raft_messages(messages);
            self.persist(&mut ready, new_vote)
        };
        let messages = ready.take_persisted_messages();
        self.send_once_persisted(messages);
        for read in ready.take_read_states() {
            self.reads.confirm(&read.request_ctx, read.index);
        }
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);
        if let Some(number) = complete {
            self.raw.on_persist_ready(number);
        }
        self.start_leading_if_elected();
        self.apply_entries(committed);
        if !self.stopped {
            self.stop_leading_if_deposed();
        }
    }

    /// Whether a ready changes the term or this member's vote.
    fn has_new_vote(&self, ready: &Ready) -> bool {
        ready.hs().is_some_and(|new| (new.term, new.vote) != (self.hard_state.term, self.hard_state.vote))
    }

    /// Starts writing entries, term and vote to disk. A change of only the commit index is saved with the next write, unless it commits a
    /// change of members: after a restart with the earlier members, a majority might need a member that is lost. Returns the number of this
    /// `Ready` if nothing needs writing.
    fn persist(&mut self, ready: &mut Ready, new_vote: bool) -> Option<u64> {
        if let Some(hard_state) = ready.hs() {
            self.hard_state = HardState { term: hard_state.term, vote: hard_state.vote, commit: hard_state.commit };
        }
        let number = ready.number();
        let changes_members = ready.committed_entries().iter().any(|entry| entry.get_entry_type() != EntryType::EntryNormal);
        if !ready.must_sync() && !changes_members {
            return self.writes.add_empty_ready(number).then_some(number);
        }
        let snapshot = (!ready.snapshot().is_empty()).then(|| ready.snapshot().get_metadata().index);
        let entries = ready.take_entries();
        self.raw.mut_store().append(&entries);
        let entries = entries.iter().map(to_log_entry).collect();
        let write = LogWrite { begins_after: self.begins_after.take(), entries, hard_state: Some(self.hard_state) };
        let number = self.writes.begin(number, new_vote, snapshot);
        self.outputs.push(Output::Persist { number, write });
        None
    }

    /// Sends votes and acknowledgements when all earlier writes are on disk, because these messages are valid only after the writes.
    /// Heartbeat responses and forwarded reads do not depend on the writes. They are sent immediately, unless a new term or vote is still
    /// being written.
    fn send_once_persisted(&mut self, messages: Vec<Message>) {
        let vote_pending = self.writes.include_vote();
        let may_leave = |message: &Message| {
            !vote_pending && matches!(message.get_msg_type(), MessageType::MsgHeartbeatResponse | MessageType::MsgReadIndex)
        };
        let (now, later): (Vec<_>, Vec<_>) = messages.into_iter().partition(may_leave);
        self.send_raft_messages(now);
        let free = self.writes.hold_back(later);
        self.send_raft_messages(free);
    }

    /// Continues the work that waited for the write with this number and for all earlier writes, which are now on disk.
    pub(super) fn write_persisted(&mut self, number: u64) {
        let finished = self.writes.finish(number);
        self.send_raft_messages(finished.messages);
        if let Some(ready) = finished.ready {
            self.raw.on_persist_ready(ready);
        }
        if let Some(index) = finished.snapshot {
            self.raw.advance_apply_to(index);
        }
    }
}

fn to_log_entry(entry: &Entry) -> LogEntry {
    let bytes = entry.write_to_bytes().expect("a Raft entry has no required fields");
    LogEntry { index: entry.index, term: entry.term, bytes }
}
