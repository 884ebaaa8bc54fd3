//! A leader's data: its working copy, and the changes of members, removals, restores and leadership transfers in progress.

use std::collections::{BTreeSet, VecDeque};

use roadstead_core::apply::Applied;
use roadstead_core::decide::{Contacts, WorkingCopy};
use roadstead_core::model::{Batch, FeatureLevel, Incarnation, Timestamp};
use roadstead_core::state::State;

use crate::interface::{Monotonic, Ticket};
use crate::member::{MemberChange, MemberId};

/// The data of a leader. It is dropped when the replica loses leadership.
#[derive(Default)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    /// The working copy of the ledger: the applied state plus proposals in flight. `None` until the leader may decide requests.
    pub(crate) working: Option<WorkingCopy>,
    /// Whether raft-rs has dropped a proposal. The working copy then counts commands that will never be applied, so it is built again when
    /// no proposal is in flight.
    pub(crate) working_is_stale: bool,
    /// When each cluster's agent last made contact.
    pub(crate) contacts: Contacts,
    /// Changes of members that wait until `proposed_change` is applied.
    pub(crate) queued_changes: VecDeque<QueuedChange>,
    /// The change of members that is in the log and not yet applied.
    pub(crate) proposed_change: Option<ProposedChange>,
    pub(crate) restore: Option<Restore>,
    pub(crate) removals: Removals,
}

impl Leadership {
    pub(crate) fn new(term: u64) -> Self {
        Self { term, ..Self::default() }
    }

    /// Whether the leader has applied the first entry of its term, and therefore decides requests.
    pub(crate) fn decides(&self) -> bool {
        self.working.is_some()
    }

    /// Builds a new working copy. Called when the leader begins to decide requests, and when a restore has replaced the state.
    pub(crate) fn start_deciding(&mut self, state: &State) {
        self.working = Some(WorkingCopy::new(state));
        self.working_is_stale = false;
        self.contacts = Contacts { term_began: state.time(), ..Contacts::default() };
    }

    /// Updates the working copy and the agents' contacts after an entry was applied. `own` is `true` if this leader proposed the entry.
    pub(crate) fn entry_applied(&mut self, state: &State, batch: &Batch, applied: &Applied, own: bool, time: Timestamp) {
        let Some(working) = &mut self.working else { return };
        working.applied(state, batch, applied, own);
        for envelope in &batch.commands {
            if let Some(report) = envelope.command.report()
                && report.by_agent
                && let Some(cluster) = state.cluster(report.cluster.as_str())
            {
                self.contacts.last_contact.insert(cluster.id, time);
            }
        }
    }
}

/// A membership change that is not in the log yet.
#[derive(Debug)]
pub(crate) struct QueuedChange {
    /// `None` for a promotion, which the leader starts itself.
    pub(crate) ticket: Option<Ticket>,
    pub(crate) change: MemberChange,
}

/// A change of members that is in the log.
#[derive(Debug)]
pub(crate) struct ProposedChange {
    pub(crate) ticket: Option<Ticket>,
    pub(crate) index: u64,
}

/// Removed members that must keep running until the leader notifies them that they may stop.
///
/// The group may still need a removed member's vote. Another member counts that vote if it has not applied the removal, or has lost the
/// removal in a crash. So the leader proposes another entry after it has applied the removal. Once this entry is committed, the vote is no
/// longer needed. The reason is that members store the commit index together with new entries. So a majority of the remaining members then
/// has the removal on disk as committed.
#[derive(Debug, Default)]
pub(crate) struct Removals {
    pub(crate) waiting: BTreeSet<MemberId>,
    pub(crate) proof: RemovalProof,
}

/// The log entry that proves that removed members are no longer needed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum RemovalProof {
    #[default]
    Missing,
    /// The entry is proposed at this index, but not applied yet.
    Proposed(u64),
    Applied,
}

/// A backup that this leader sends through the log.
#[derive(Debug)]
pub(crate) struct Restore {
    pub(crate) ticket: Ticket,
    /// Chunks that are not yet proposed.
    pub(crate) chunks: VecDeque<Vec<u8>>,
    /// Whether the first chunk is in the log.
    pub(crate) begun: bool,
    /// Index of the entry that switches to the backup, once it is proposed.
    pub(crate) switch: Option<u64>,
    pub(crate) incarnation: Incarnation,
    pub(crate) level: FeatureLevel,
    pub(crate) time: Timestamp,
}

/// A transfer of leadership to another voter. The replica keeps this data after it has lost leadership, so that it can answer the ticket.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) ticket: Ticket,
    pub(crate) to: MemberId,
    pub(crate) since: Monotonic,
    pub(crate) reason: TransferReason,
}

/// Why leadership is transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransferReason {
    /// A caller requested the transfer.
    Requested,
    /// The leader itself should be removed from the group. The next leader must do this.
    LeaderIsRemoved,
}
