//! Changes of the group that this replica's Raft has not answered yet.

use std::collections::BTreeMap;
use std::time::Instant;

use roadstead_consensus::interface::{Answer, Input, Ticket};
use roadstead_consensus::member::MemberId;
use roadstead_core::model::Revision;
use tokio::sync::oneshot;

use super::answer::SubmitError;
use super::message::GroupChange;

/// Receives the revision of a change, or an error.
type ChangeReply = oneshot::Sender<Result<Revision, SubmitError>>;

/// A change that waits for its answer.
pub(super) struct PendingChange {
    pub(super) change: GroupChange,
    pub(super) deadline: Instant,
    pub(super) reply: ChangeReply,
}

#[derive(Default)]
pub(super) struct GroupChanges {
    pending: BTreeMap<Ticket, PendingChange>,
}

impl GroupChanges {
    /// Records a change, and returns the Raft input that starts the change.
    pub(super) fn start(&mut self, ticket: Ticket, pending: PendingChange) -> Input {
        let input = match pending.change.clone() {
            GroupChange::Add { id, info } => Input::AddMember { ticket, id, info },
            GroupChange::Remove { id, .. } => Input::RemoveMember { ticket, id },
            GroupChange::Transfer { to } => Input::Transfer { ticket, to },
            GroupChange::Restore { state, chunks } => Input::Restore { ticket, state, chunks },
        };
        self.pending.insert(ticket, pending);
        input
    }

    /// Whether the removal of a member is in progress.
    pub(super) fn removes(&self, member: MemberId) -> bool {
        self.pending.values().any(|pending| matches!(pending.change, GroupChange::Remove { id, .. } if id == member))
    }

    /// Removes and returns the change with this ticket, if any.
    pub(super) fn take(&mut self, ticket: Ticket) -> Option<PendingChange> {
        self.pending.remove(&ticket)
    }

    /// Answers the callers of changes that are past their deadline. The outcome of these changes is unknown.
    pub(super) fn expire(&mut self, now: Instant) {
        let overdue = self.pending.extract_if(.., |_, pending| pending.deadline <= now);
        for (_, pending) in overdue {
            let _ = pending.reply.send(Err(SubmitError::Unknown));
        }
    }

    /// Drops all changes; their callers get [`SubmitError::Unknown`].
    pub(super) fn stop(&mut self) {
        self.pending.clear();
    }
}

impl PendingChange {
    /// Answers the caller. If this replica no longer leads, returns the change instead: the change had no effect, and the new leader can make it.
    pub(super) fn answer(self, answer: Answer) -> Option<Self> {
        let result = match answer {
            Answer::NotLeader { .. } => return Some(self),
            Answer::Completed { revision } | Answer::Outcome { revision, .. } => Ok(revision),
            Answer::Unknown => Err(SubmitError::Unknown),
            Answer::Overloaded { retry_after_ms } => Err(SubmitError::Overloaded { retry_after_ms }),
            Answer::Refused { why } => Err(SubmitError::Refused { why }),
        };
        // The caller may have stopped waiting.
        let _ = self.reply.send(result);
        None
    }
}
