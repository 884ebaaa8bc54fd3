//! The contract between a replica and its driver: inputs, outputs, and what the driver must do with each output.
//!
//! A driver carries out outputs in the order in which it received them. The driver need not finish an output before it starts the next
//! output: it may write to disk on another thread, and several [`Output::Persist`] may be in progress at the same time.
//! [`Input::Persisted`] reports a finished write. The replica itself holds back all messages that must not be sent before a write is on
//! disk: votes, acknowledgements to the leader, and answers.

use std::sync::Arc;

use roadstead_core::apply::{Applied, apply};
use roadstead_core::model::{Batch, ClusterId, FeatureLevel, Outcome, Request, Revision, Timestamp};
use roadstead_core::state::State;

use crate::member::{GroupId, MemberId, MemberInfo, Membership};

/// The driver's own number for a request, read or change that awaits an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Milliseconds on the driver's monotonic clock since the replica was created; not the wall-clock time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Monotonic(pub u64);

/// An event that the driver reports to its replica.
#[derive(Clone, Debug)]
pub enum Input {
    /// Time has passed. Send this input at least every [`crate::config::Config::tick_ms`] milliseconds.
    Tick,
    /// Encoded messages of a peer, and the highest feature level that the peer's build supports.
    Messages { from: MemberId, level: FeatureLevel, messages: Vec<Vec<u8>> },
    /// All requests that have arrived since the last input of this kind. The leader decides them on one working copy and proposes them
    /// together. Each ticket gets exactly one [`Output::Answer`].
    Requests(Vec<(Ticket, Request)>),
    /// A linearizable read. Answered by [`Output::ReadReady`], or by [`Output::Answer`] if the read is not possible.
    Read(Ticket),
    /// The write of the [`Output::Persist`] with this number is on disk, and so are all earlier writes.
    Persisted { number: u64 },
    /// The snapshot that [`Output::FetchSnapshot`] requested is decoded, and synced to disk.
    SnapshotInstalled { term: u64, index: u64, membership: Membership, state: Box<State> },
    /// The snapshot that [`Output::FetchSnapshot`] requested could not be fetched or read. The leader will offer another snapshot.
    SnapshotFailed { term: u64, index: u64 },
    /// A peer has fetched the last byte of a snapshot from this replica (`ok` is true), or has given up. A peer that is silent for several
    /// seconds counts as having given up.
    SnapshotDelivered { to: MemberId, ok: bool },
    /// A peer cannot be reached.
    Unreachable(MemberId),
    /// The snapshot that [`Output::TakeSnapshot`] requested is on disk; log entries up to its index may be dropped. The replica requests no
    /// other snapshot before it receives this input.
    SnapshotTaken { index: u64 },
    /// Add a learner. Answered as soon as the member is a learner; the leader promotes the learner to voter when the learner has caught up
    /// with the log.
    AddMember { ticket: Ticket, id: MemberId, info: MemberInfo },
    /// Remove a member. If the member is the leader, it transfers leadership and answers `NotLeader`. The caller must then ask the new leader.
    RemoveMember { ticket: Ticket, id: MemberId },
    /// Transfer leadership to a voter; without `to`, to the voter with the longest log.
    Transfer { ticket: Ticket, to: Option<MemberId> },
    /// Replace the state by a decoded backup, as a new incarnation, through the log (docs/decisions/0005-restore.md).
    /// `chunks` are the backup as `codec::snapshot` wrote it, and `state` is their decoded content.
    Restore { ticket: Ticket, state: Box<State>, chunks: Vec<Vec<u8>> },
    /// This cluster's agent has made contact with a report that changed no replicated state.
    AgentContact(ClusterId),
}

/// Work for the driver.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send these messages to a peer at once, in this order. If the peer cannot be reached, report [`Input::Unreachable`]; do not send the
    /// messages again.
    Send { to: MemberId, messages: Vec<Vec<u8>> },
    /// Write entries and hard state to disk in one synced step, then report [`Input::Persisted`]. The numbers increase by one.
    Persist { number: u64, write: LogWrite },
    /// A log entry was applied at this replicated time. `applied` contains the changes for watchers, and alarms that the driver should log
    /// as errors.
    Applied { index: u64, time: Timestamp, applied: Arc<Applied> },
    /// A peer's snapshot or a restored backup has replaced the whole state. The changes between the old and the new state are unknown, so a
    /// watch that has not seen this revision cannot resume.
    StateReplaced { revision: Revision, time: Timestamp },
    /// The answer to a ticket.
    Answer { ticket: Ticket, answer: Answer },
    /// A linearizable read may be served from the state at this revision, or at any later revision.
    ReadReady { ticket: Ticket, revision: Revision },
    /// Fetch a snapshot's bytes from the peer `from`, sync and decode them, then report [`Input::SnapshotInstalled`].
    FetchSnapshot { from: MemberId, term: u64, index: u64 },
    /// Write a snapshot of this frozen copy, sync it, then report [`Input::SnapshotTaken`]. Keep the previous snapshot as well: a peer may
    /// still be fetching it.
    TakeSnapshot { term: u64, index: u64, membership: Membership, state: Box<State> },
    /// Log entries up to and including this index are no longer needed on disk.
    Compact { through: u64 },
    /// Leadership, term or membership has changed.
    StatusChanged(RaftStatus),
    /// This member was removed from the group. Stop the replica. Its id can never join the group again. A replica with new storage has a
    /// new id, and may join.
    Removed,
    /// An invariant is broken. Log the problem as ERROR. If `fatal`, the replica has stopped for good and gives no more outputs, and the
    /// process must end. Otherwise the replica continues.
    Alarm { problem: String, fatal: bool },
}

/// One synced write to the log. Handle `begins_after` first, and then write `entries` and `hard_state` together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogWrite {
    /// If present, a peer's snapshot up to this index was installed: drop every entry on disk. The log then begins after this index.
    pub begins_after: Option<u64>,
    /// Entries in ascending order of their indexes, without a gap. Before you write them, drop existing entries at or above the first
    /// index.
    pub entries: Vec<LogEntry>,
    /// Hard state, if it has changed.
    pub hard_state: Option<HardState>,
}

/// One Raft entry as the log stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub index: u64,
    pub term: u64,
    /// The whole Raft entry, encoded by raft-rs. The storage does not read these bytes.
    pub bytes: Vec<u8>,
}

/// Raft's hard state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    pub term: u64,
    /// The member that received this member's vote in this term; 0 if this member has not voted.
    pub vote: u64,
    /// Committed index.
    pub commit: u64,
}

/// Everything that a replica reads from disk when it starts.
#[derive(Clone, Debug)]
pub struct PersistedState {
    pub group: GroupId,
    pub id: MemberId,
    /// Hard state; the default for a new member.
    pub hard_state: HardState,
    /// Term of the newest valid snapshot's last entry. See [`PersistedState::new_group`] and [`PersistedState::new_member`] for a replica
    /// that starts for the first time.
    pub snapshot_term: u64,
    /// Index of that snapshot's last entry.
    pub snapshot_index: u64,
    /// The group's members as of that snapshot.
    pub membership: Membership,
    /// The state in that snapshot.
    pub state: Box<State>,
    /// The log's entries without a gap. They may begin before the end of the snapshot, because older entries are kept for peers that lag
    /// behind.
    pub entries: Vec<LogEntry>,
}

impl PersistedState {
    /// The first and only member of a new group. Before the replica starts, write its snapshot (index 1) and sync it to disk, because other
    /// members will fetch this snapshot. `origin` is the present wall-clock time. Replicated time begins with `origin`.
    #[must_use]
    pub fn new_group(group: GroupId, id: MemberId, info: MemberInfo, origin: Timestamp, level: FeatureLevel) -> Self {
        const FIRST: u64 = 1;
        let mut state = State::default();
        apply(&mut state, FIRST, &Batch { level, time: origin, commands: Vec::new() });
        let membership = Membership { voters: [(id, info)].into(), ..Membership::default() };
        Self {
            group,
            id,
            hard_state: HardState { term: FIRST, vote: 0, commit: FIRST },
            snapshot_term: FIRST,
            snapshot_index: FIRST,
            membership,
            state: Box::new(state),
            entries: Vec::new(),
        }
    }

    /// A member with empty storage, which waits until a leader of the group adds it. No snapshot has to be written for this member.
    #[must_use]
    pub fn new_member(group: GroupId, id: MemberId) -> Self {
        let (membership, state) = (Membership::default(), Box::default());
        Self { group, id, hard_state: HardState::default(), snapshot_term: 0, snapshot_index: 0, membership, state, entries: Vec::new() }
    }
}

/// The answer to a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The outcome of a request. The request was either committed and applied, or answered without a log entry (a retry or a refusal). The
    /// state at `revision` includes the outcome.
    Outcome { outcome: Outcome, revision: Revision },
    /// This replica does not lead: ask the leader.
    NotLeader { leader: Option<MemberId> },
    /// Leadership was lost, so it is unknown whether the request took effect. Repeat the request with the same request id.
    Unknown,
    /// Too many requests are waiting. Repeat the request after this time.
    Overloaded { retry_after_ms: u64 },
    /// A change of members, a leadership transfer or a restore is done; the state at `revision` includes the result.
    Completed { revision: Revision },
    /// The change cannot be made. The text names the reason and the next step.
    Refused { why: String },
}

/// A member's progress as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub id: MemberId,
    /// Last index of the log that is known to be on the member's disk.
    pub matched: u64,
    /// Whether the member has sent a message within the longest election timeout.
    pub active: bool,
    /// Highest feature level that the member's build supports; `None` until its first message.
    pub supported: Option<FeatureLevel>,
}

/// Leadership and members, as this replica knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    /// Whether this replica leads and has applied the first entry of its term, so that it decides requests.
    pub leading: bool,
    /// The leader, if known.
    pub leader: Option<MemberId>,
    pub term: u64,
    /// Members.
    pub membership: Membership,
}
