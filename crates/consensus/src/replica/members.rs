//! Changes the group's members, one change at a time. New members are learners at first.

use raft::{Progress, ProgressState};
use roadstead_core::model::Revision;

use super::Replica;
use crate::interface::{Answer, Ticket};
use crate::leadership::{ProposedChange, QueuedChange, RemovalProof, Removals, TransferReason};
use crate::member::{MemberChange, MemberId, MemberInfo};
use crate::messages::PeerMessage;

/// Maximum number of changes that wait until the change in the log is applied.
const MAX_QUEUED: usize = 16;
/// Milliseconds after which a caller may retry when too many changes wait.
const RETRY_AFTER_MS: u64 = 5_000;
/// Maximum number of entries that a learner may lack when it is promoted. One message contains about this many entries.
const PROMOTE_LAG: u64 = 64;
/// Milliseconds between two `AskToStop` messages of a removed member.
const ASK_EVERY_MS: u64 = 500;

impl Replica {
    pub(super) fn add_member(&mut self, ticket: Ticket, id: MemberId, info: MemberInfo) {
        if self.machine.membership.info(id) == Some(&info) && self.leadership.is_some() {
            // The member was already added, so this request is a retry. The first answer may have been lost.
            return self.answer_result(ticket, Ok(self.state().revision()));
        }
        self.queue_change(ticket, MemberChange::AddLearner { id, info });
    }

    pub(super) fn remove_member(&mut self, ticket: Ticket, id: MemberId) {
        if self.leadership.is_some() && self.machine.membership.removed.contains(&id) {
            return self.answer_result(ticket, Ok(self.state().revision()));
        }
        let others = self.machine.membership.voters.len() > 1;
        if id == self.id && self.leadership.is_some() && others {
            return self.transfer_leadership(ticket, None, TransferReason::LeaderIsRemoved);
        }
        self.queue_change(ticket, MemberChange::Remove { id });
    }

    fn queue_change(&mut self, ticket: Ticket, change: MemberChange) {
        let result = self.machine.membership.with(&change);
        let Some(leadership) = &mut self.leadership else { return self.answer_not_leader(ticket) };
        match result {
            Err(why) => self.answer(ticket, Answer::Refused { why }),
            Ok(_) if leadership.queued_changes.len() >= MAX_QUEUED => {
                self.answer(ticket, Answer::Overloaded { retry_after_ms: RETRY_AFTER_MS });
            }
            Ok(_) => leadership.queued_changes.push_back(QueuedChange { ticket: Some(ticket), change }),
        }
    }

    /// Proposes the next change when the previous change is applied.
    pub(super) fn propose_member_change(&mut self) {
        let blocked = self.raw.raft.has_pending_conf() || self.raw.raft.lead_transferee.is_some();
        let ready = self.leadership.as_mut().filter(|leadership| leadership.decides() && leadership.restore.is_none());
        let Some(leadership) = ready else { return };
        if blocked || leadership.proposed_change.is_some() {
            return;
        }
        let Some(QueuedChange { ticket, change }) = leadership.queued_changes.pop_front() else { return };
        if self.raw.propose_conf_change(Vec::new(), change.encode()).is_ok() {
            leadership.proposed_change = Some(ProposedChange { ticket, index: self.raw.raft.raft_log.last_index() });
        } else {
            leadership.queued_changes.push_front(QueuedChange { ticket, change });
        }
    }

    /// Answers the caller that requested the change at this index. The change was applied, or it was skipped because it was no longer
    /// valid.
    pub(super) fn finish_member_change(&mut self, index: u64, result: Result<Revision, String>) {
        let Some(leadership) = &mut self.leadership else { return };
        let Some(proposed) = leadership.proposed_change.take_if(|proposed| proposed.index == index) else { return };
        let Some(ticket) = proposed.ticket else { return };
        self.answer_result(ticket, result);
    }

    /// Queues the promotion of a learner that has almost caught up, unless another change is in progress.
    pub(super) fn promote_learners(&mut self) {
        let Some(leadership) = &mut self.leadership else { return };
        if leadership.proposed_change.is_some() || !leadership.queued_changes.is_empty() {
            return;
        }
        let raft = &self.raw.raft;
        let last = raft.raft_log.last_index();
        let caught_up = |id: &MemberId| {
            let progress = raft.prs().get(id.0);
            // raft-rs marks every new learner as recently active, even before it answers. Only an acknowledged entry proves that the
            // learner has answered.
            let behind = |p: &Progress| p.state == ProgressState::Snapshot || p.matched == 0 || p.matched + PROMOTE_LAG < last;
            progress.is_some_and(|p| p.recent_active && !behind(p))
        };
        if let Some(id) = self.machine.membership.learners.keys().copied().find(caught_up) {
            leadership.queued_changes.push_back(QueuedChange { ticket: None, change: MemberChange::Promote { id } });
        }
    }

    /// Called when the removal of another member is applied. The removed member may stop when a later entry proves that its vote is no
    /// longer needed.
    pub(super) fn member_removed(&mut self, id: MemberId) {
        if let Some(leadership) = &mut self.leadership {
            leadership.removals.proof = RemovalProof::Missing;
            leadership.removals.waiting.insert(id);
        }
    }

    /// Called when a removed member has sent a message. Notifies the member that it may stop, as soon as this is safe.
    pub(super) fn notify_removed(&mut self, id: MemberId) {
        let Some(leadership) = &mut self.leadership else { return };
        if leadership.removals.proof == RemovalProof::Applied {
            self.send_message(id, &PeerMessage::Removed);
        } else {
            leadership.removals.waiting.insert(id);
        }
    }

    /// If a removed member waits for permission to stop, proposes an empty entry. Once committed, this entry proves that the member's vote
    /// is no longer needed.
    pub(super) fn prove_removals(&mut self) {
        let needs_proof = |removals: &Removals| removals.proof == RemovalProof::Missing && !removals.waiting.is_empty();
        if self.may_propose() && self.leadership.as_ref().is_some_and(|leadership| needs_proof(&leadership.removals)) {
            let index = self.propose_empty_entry();
            if let (Some(index), Some(leadership)) = (index, &mut self.leadership) {
                leadership.removals.proof = RemovalProof::Proposed(index);
            }
        }
    }

    /// Called when an entry that this leader proposed is applied. If this entry is the proof, all waiting removed members may stop.
    pub(super) fn removals_proven(&mut self, index: u64) {
        let leadership = self.leadership.as_mut().filter(|leadership| leadership.removals.proof == RemovalProof::Proposed(index));
        let Some(leadership) = leadership else { return };
        leadership.removals.proof = RemovalProof::Applied;
        for id in std::mem::take(&mut leadership.removals.waiting) {
            self.send_message(id, &PeerMessage::Removed);
        }
    }

    /// After this member has applied its own removal, it periodically asks the group for permission to shut down.
    pub(super) fn ask_to_stop(&mut self) {
        let membership = &self.machine.membership;
        if !membership.removed.contains(&self.id) || self.asked_to_stop.0 + ASK_EVERY_MS > self.now.0 {
            return;
        }
        self.asked_to_stop = self.now;
        for id in membership.ids() {
            self.send_message(id, &PeerMessage::AskToStop);
        }
    }

    /// Stops this replica, because a peer reports that this member was removed. The message may be very old, so it is ignored unless the
    /// sender is a known member or the leader.
    pub(super) fn receive_removal(&mut self, from: MemberId) {
        if self.machine.membership.info(from).is_some() || self.leader_id() == Some(from) {
            self.stop_as_removed();
        }
    }
}
