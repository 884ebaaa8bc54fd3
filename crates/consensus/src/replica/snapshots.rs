//! Handles the snapshots that a leader offers, and requests snapshots of this replica's own state.

use raft::SnapshotStatus;
use raft::eraftpb::{Message, Snapshot};
use roadstead_core::state::State;

use super::Replica;
use crate::interface::Output;
use crate::leadership::Leadership;
use crate::member::MemberId;
use crate::messages::{self, PeerMessage, SnapshotInfo};
use crate::snapshot_transfers::{KEPT_BYTES, Offer};

impl Replica {
    /// Handles the leader's offer of a snapshot. The offer is passed to raft-rs only after the driver has fetched the bytes.
    pub(super) fn receive_snapshot_offer(&mut self, from: MemberId, message: Message) {
        let Ok(info) = messages::read_snapshot_info(message.get_snapshot()) else { return };
        if self.writes.include_snapshot() || message.term < self.raw.raft.term {
            return;
        }
        let log = &self.raw.raft.raft_log;
        let known = info.index < log.committed || log.match_term(info.index, info.term);
        if known {
            return self.step_raft(message);
        }
        let (term, index) = (info.term, info.index);
        match self.snapshots.receive_offer(info, &message) {
            Offer::Fetched => self.step_raft(message),
            Offer::Busy => self.send_message(from, &PeerMessage::FetchingSnapshot),
            Offer::Fetch => {
                self.send_message(from, &PeerMessage::FetchingSnapshot);
                self.outputs.push(Output::FetchSnapshot { from, term, index });
            }
        }
    }

    pub(super) fn snapshot_fetched(&mut self, info: SnapshotInfo, state: Box<State>) {
        if state.level() > self.config.supported_level {
            let (level, supported) = (state.level().0, self.config.supported_level.0);
            return self.fail(format!("the group has feature level {level}, but this build supports only level {supported}: upgrade it"));
        }
        match self.snapshots.fetched(info, state) {
            Ok(message) => self.step_raft(message),
            Err(why) => {
                self.alarm(why);
                self.report_failed_fetch();
            }
        }
    }

    pub(super) fn snapshot_fetch_failed(&mut self, term: u64, index: u64) {
        if self.snapshots.fetch_failed(term, index) {
            self.report_failed_fetch();
        }
    }

    /// Reports a failed fetch to the leader. The leader sends no log entries to this replica until this report arrives.
    fn report_failed_fetch(&mut self) {
        if let Some(leader) = self.leader_id().filter(|leader| *leader != self.id) {
            self.send_message(leader, &PeerMessage::SnapshotFailed);
        }
    }

    /// Informs raft-rs that a peer did not get the offered snapshot. raft-rs then offers a snapshot again.
    pub(super) fn snapshot_delivery_failed(&mut self, to: MemberId) {
        self.snapshots.forget_peer(to);
        self.raw.report_snapshot(to.0, SnapshotStatus::Failure);
    }

    /// Replaces state, members and log by a fetched snapshot. Returns `false` if the replica had to stop.
    pub(super) fn install_snapshot(&mut self, snapshot: &Snapshot) -> bool {
        let (term, index) = (snapshot.get_metadata().term, snapshot.get_metadata().index);
        let Some(fetched) = self.snapshots.take_fetched(term, index) else {
            self.fail(format!("broken invariant: raft-rs installs snapshot {index} of term {term}, which was not fetched"));
            return false;
        };
        self.machine.replace(*fetched.state, fetched.info.membership.clone());
        self.raw.mut_store().restart_after(fetched.info);
        (self.snapshots.bytes_since, self.snapshots.changes_since) = (0, 0);
        self.begins_after = Some(index);
        let (revision, time) = (self.state().revision(), self.state().time());
        self.clock.saw(time, self.now);
        self.outputs.push(Output::StateReplaced { revision, time });
        true
    }

    /// Requests a snapshot of the current state when the log has grown enough, or when a peer needs a newer snapshot.
    pub(super) fn take_snapshot_if_due(&mut self) {
        let wanted = self.raw.store().take_wanted();
        if self.snapshots.taking.is_some() || self.machine.is_restoring() || self.writes.include_snapshot() {
            return;
        }
        let index = self.state().revision().index;
        let grown = index - self.raw.store().snapshot_info().index;
        let large = grown >= self.config.snapshot_every_entries
            || self.snapshots.bytes_since >= self.config.snapshot_every_bytes
            || self.snapshots.changes_since >= self.config.snapshot_every_changes.max(self.state().tenant_count() as u64);
        if grown == 0 || !(wanted || large) {
            return;
        }
        let Ok(term) = self.raw.raft.raft_log.term(index) else { return };
        let membership = self.machine.membership.clone();
        #[allow(unused_mut)] // only the feature `sabotage` changes this variable
        let mut state = Box::new(self.machine.state.clone());
        #[cfg(feature = "sabotage")]
        if self.config.sabotage == Some(crate::config::Sabotage::LoseRequestIdsInSnapshot) {
            state.forget_requests();
        }
        self.snapshots.taking = Some(SnapshotInfo { term, index, membership: membership.clone() });
        (self.snapshots.bytes_since, self.snapshots.changes_since) = (0, 0);
        self.outputs.push(Output::TakeSnapshot { term, index, membership, state });
    }

    /// Called when a snapshot is on disk. Drops the log entries that the snapshot contains, but keeps the newest of them if a peer may
    /// still need them.
    pub(super) fn snapshot_taken(&mut self, index: u64) {
        let Some(info) = self.snapshots.taking.take_if(|info| info.index == index) else { return };
        if info.index <= self.raw.store().snapshot_info().index {
            return;
        }
        let kept = self.config.kept_entries;
        // Send heartbeats now: when a peer that waits for this snapshot answers, raft-rs offers the snapshot to it.
        self.raw.ping();
        let store = self.raw.mut_store();
        store.set_snapshot(info);
        let keep_from = store.reach_back(index, KEPT_BYTES).max(index.saturating_sub(kept));
        let through = self.last_index_on_all_members().unwrap_or(0).min(index).max(keep_from);
        let store = self.raw.mut_store();
        if through >= store.first() {
            store.compact(through);
            self.outputs.push(Output::Compact { through });
        }
    }

    /// The last entry that all members have on disk. `None` unless this replica leads, because only the leader knows this index.
    fn last_index_on_all_members(&self) -> Option<u64> {
        let raft = &self.raw.raft;
        self.leadership.as_ref().filter(|leadership| Leadership::decides(leadership))?;
        raft.prs().iter().map(|(_, progress)| progress.matched).min()
    }
}
