//! One member of the group: its parts, and how it handles an input.
//!
//! Each submodule implements one duty of [`Replica`]. An input may cause further work, so [`Replica::handle`] repeats the duties until no
//! work is left:
//!
//! - `peers` receives and sends messages.
//! - `ready` writes the entries to disk and sends the messages that raft-rs has prepared. `apply` applies committed entries.
//! - `leading` decides and proposes requests. `members` changes the group's members, `transfer` transfers leadership, and `restore`
//!   replaces the state with a backup.
//! - `reads` serves linearizable reads, `snapshots` exchanges snapshots with peers, and `digests` compares the members' states.

use std::collections::BTreeMap;

use raft::eraftpb::HardState as RaftHardState;
use raft::{RawNode, ReadOnlyOption, SnapshotStatus, StateRole};
use roadstead_core::model::{FeatureLevel, Revision};
use roadstead_core::state::State;

use crate::clock::Clock;
use crate::config::Config;
#[cfg(feature = "sabotage")]
use crate::config::Sabotage;
use crate::digests::Digests;
use crate::election_timeout::ElectionTimeout;
use crate::interface::{Answer, HardState, Input, Monotonic, Output, PersistedState, Progress, RaftStatus, Ticket};
use crate::leadership::{Leadership, Transfer, TransferReason};
use crate::log_tail::LogTail;
use crate::member::{GroupId, MemberId, Membership};
use crate::messages::{PeerMessage, SnapshotInfo};
use crate::pending_writes::PendingWrites;
use crate::reads::Reads;
use crate::requests::Requests;
use crate::snapshot_transfers::SnapshotTransfers;
use crate::startup::CheckedState;
use crate::state_machine::StateMachine;

mod peers;
mod ready;
mod apply;
mod leading;
mod members;
mod transfer;
mod restore;
mod reads;
mod snapshots;
mod digests;

/// Maximum size of the entries in one append message, in bytes. Such messages are large enough for a fast network, and small enough to send
/// again if one is lost.
const MAX_APPEND_BYTES: u64 = 1 << 20;
/// Maximum number of append messages that one peer has not yet acknowledged.
const MAX_APPENDS_IN_FLIGHT: usize = 256;
/// Maximum size of all entries that are proposed and not yet committed, in bytes. At this limit, raft-rs refuses proposals.
const MAX_UNCOMMITTED_BYTES: u64 = 64 << 20;
/// Maximum size of the entries that are applied in one step, in bytes. Without this limit, large entries could delay heartbeats for too
/// long.
const MAX_APPLY_BYTES: u64 = 16 << 20;

/// One member of the group.
pub struct Replica {
    config: Config,
    group: GroupId,
    id: MemberId,
    raw: RawNode<LogTail>,
    machine: StateMachine,
    clock: Clock,
    now: Monotonic,
    writes: PendingWrites,
    /// Newest hard state, which the next write contains.
    hard_state: HardState,
    /// The index after which the log begins, if a peer's snapshot was installed. The next write contains this index.
    begins_after: Option<u64>,
    requests: Requests,
    reads: Reads,
    snapshots: SnapshotTransfers,
    digests: Digests,
    /// Present only while this replica leads.
    leadership: Option<Leadership>,
    /// The transfer of leadership that is in progress.
    transfer: Option<Transfer>,
    /// When this replica last asked whether it may stop. It asks after it has applied its own removal.
    asked_to_stop: Monotonic,
    /// Highest feature level of each peer's build as of its last message, and when that message arrived.
    peers: BTreeMap<MemberId, (FeatureLevel, Monotonic)>,
    election_timeout: ElectionTimeout,
    /// The status that was last reported to the driver.
    status: RaftStatus,
    outputs: Vec<Output>,
    stopped: bool,
}

impl Replica {
    /// Creates a replica from its data on disk.
    ///
    /// # Errors
    /// A message that names the inconsistent data. The replica must not start.
    pub fn new(config: Config, persisted: PersistedState) -> Result<Self, String> {
        let persisted = CheckedState::new(config.supported_level, persisted)?;
        let raft_config = raft::Config {
            id: persisted.id.0,
            election_tick: config.election_ticks,
            heartbeat_tick: config.heartbeat_ticks,
            applied: persisted.snapshot.index,
            max_size_per_msg: MAX_APPEND_BYTES,
            max_inflight_msgs: MAX_APPENDS_IN_FLIGHT,
            check_quorum: true,
            pre_vote: true,
            min_election_tick: config.election_ticks,
            max_election_tick: 2 * config.election_ticks,
            read_only_option: ReadOnlyOption::Safe,
            max_uncommitted_size: MAX_UNCOMMITTED_BYTES,
            max_committed_size_per_ready: MAX_APPLY_BYTES,
            ..raft::Config::default()
        };
        let mut hard_state = RaftHardState::default();
        (hard_state.term, hard_state.vote, hard_state.commit) =
            (persisted.hard_state.term, persisted.hard_state.vote, persisted.hard_state.commit);
        let membership = persisted.snapshot.membership.clone();
        let log = LogTail::new(persisted.snapshot, persisted.before, persisted.entries, hard_state);
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&raft_config, log, &logger).map_err(|e| format!("raft-rs refuses the state on disk: {e}"))?;
        let mut clock = Clock::default();
        clock.saw(persisted.state.time(), Monotonic::default());
        #[allow(unused_mut)] // only the feature `sabotage` changes this variable
        let mut machine = StateMachine::new(*persisted.state, membership);
        #[cfg(feature = "sabotage")]
        {
            machine.unchecked = config.sabotage == Some(Sabotage::CountWithoutReservations);
        }
        Ok(Self {
            group: persisted.group,
            id: persisted.id,
            raw,
            machine,
            clock,
            now: Monotonic::default(),
            writes: PendingWrites::default(),
            hard_state: persisted.hard_state,
            begins_after: persisted.begins_after,
            requests: Requests::default(),
            reads: Reads::new(persisted.id, config.nonce),
            snapshots: SnapshotTransfers::default(),
            digests: Digests::default(),
            leadership: None,
            transfer: None,
            asked_to_stop: Monotonic::default(),
            peers: BTreeMap::new(),
            election_timeout: ElectionTimeout::new(config.nonce ^ persisted.id.0, config.election_ticks),
            status: RaftStatus::default(),
            outputs: Vec::new(),
            stopped: false,
            config,
        })
    }

    /// Handles an event that happened at `now`. Returns the driver's work, in order.
    pub fn handle(&mut self, input: Input, now: Monotonic) -> Vec<Output> {
        self.now = self.now.max(now);
        if self.stopped {
            self.refuse_input(input);
        } else {
            self.handle_input(input);
            self.finish_pending_work();
        }
        std::mem::take(&mut self.outputs)
    }

    /// This member's id.
    #[must_use]
    pub fn id(&self) -> MemberId {
        self.id
    }

    /// The applied state. Cloning it is cheap and gives a frozen copy.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.machine.state
    }

    /// Members as of the applied state.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        &self.machine.membership
    }

    /// The last index that this replica knows to be committed.
    #[must_use]
    pub fn committed(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    /// Each member's progress; empty unless this replica leads.
    #[must_use]
    pub fn progress(&self) -> Vec<Progress> {
        if self.raw.raft.state != StateRole::Leader {
            return Vec::new();
        }
        // The longest election timeout. An active peer sends a message at least this often: it either answers the leader or starts an
        // election.
        let patience_ms = 2 * self.config.tick_ms * self.config.election_ticks as u64;
        let is_recent = |id| self.peers.get(&id).is_some_and(|(_, at)| at.0 + patience_ms >= self.now.0);
        let known = |id: MemberId| {
            let progress = self.raw.raft.prs().get(id.0)?;
            Some(Progress { id, matched: progress.matched, active: id == self.id || is_recent(id), supported: self.level_of(id) })
        };
        self.machine.membership.ids().into_iter().filter_map(known).collect()
    }

    fn handle_input(&mut self, input: Input) {
        match input {
            Input::Tick => self.tick(),
            Input::Messages { from, level, messages } => self.receive_messages(from, level, messages),
            Input::Requests(requests) => self.queue_requests(requests),
            Input::Read(ticket) => self.queue_read(ticket),
            Input::Persisted { number } => self.write_persisted(number),
            Input::SnapshotInstalled { term, index, membership, state } => {
                self.snapshot_fetched(SnapshotInfo { term, index, membership }, state)
            }
            Input::SnapshotFailed { term, index } => self.snapshot_fetch_failed(term, index),
            Input::SnapshotDelivered { to, ok: true } => self.snapshots.peer_is_fetching(to, self.now),
            Input::SnapshotDelivered { to, ok: false } => self.snapshot_delivery_failed(to),
            Input::Unreachable(peer) => self.peer_unreachable(peer),
            Input::SnapshotTaken { index } => self.snapshot_taken(index),
            Input::AddMember { ticket, id, info } => self.add_member(ticket, id, info),
            Input::RemoveMember { ticket, id } => self.remove_member(ticket, id),
            Input::Transfer { ticket, to } => self.transfer_leadership(ticket, to, TransferReason::Requested),
            Input::Restore { ticket, state, chunks } => self.begin_restore(ticket, &state, chunks),
            Input::AgentContact(cluster) => self.record_agent_contact(cluster),
        }
    }

    /// Answers every ticket in an input that arrives after the replica has stopped, so that no caller keeps waiting.
    fn refuse_input(&mut self, input: Input) {
        let answer = Answer::NotLeader { leader: None };
        match input {
            Input::Requests(requests) => requests.into_iter().for_each(|(ticket, _)| self.answer(ticket, answer.clone())),
            Input::Read(ticket)
            | Input::AddMember { ticket, .. }
            | Input::RemoveMember { ticket, .. }
            | Input::Transfer { ticket, .. }
            | Input::Restore { ticket, .. } => self.answer(ticket, answer),
            Input::Tick
            | Input::Messages { .. }
            | Input::Persisted { .. }
            | Input::SnapshotInstalled { .. }
            | Input::SnapshotFailed { .. }
            | Input::SnapshotDelivered { .. }
            | Input::Unreachable(_)
            | Input::SnapshotTaken { .. }
            | Input::AgentContact(_) => {}
        }
    }

    /// Repeats all duties until an input has no further effect.
    fn finish_pending_work(&mut self) {
        loop {
            self.process_readies();
            if self.stopped {
                return;
            }
            self.propose_pending();
            self.request_read_index();
            if !self.raw.has_ready() {
                break;
            }
        }
        self.serve_confirmed_reads();
        self.finish_transfer();
        self.take_snapshot_if_due();
        self.report_status();
    }

    fn tick(&mut self) {
        if self.may_campaign() {
            let (timeout, raft) = (&mut self.election_timeout, &mut self.raw.raft);
            raft.set_randomized_election_timeout(timeout.current((raft.term, raft.leader_id, raft.state as u8)));
            if self.raw.tick() && self.raw.raft.state != StateRole::Leader {
                self.election_timeout.reset();
            }
        }
        let patience_ms = self.config.tick_ms * self.config.election_ticks as u64 / 2;
        for ticket in self.reads.tick(self.now, patience_ms) {
            self.answer(ticket, Answer::Unknown);
        }
        for peer in self.snapshots.take_silent_peers(self.now) {
            self.raw.report_snapshot(peer.0, SnapshotStatus::Failure);
        }
        if self.snapshots.fetch_report_is_due(self.now)
            && let Some(leader) = self.leader_id().filter(|leader| *leader != self.id)
        {
            self.send_message(leader, &PeerMessage::FetchingSnapshot);
        }
        self.ask_to_stop();
        self.propose_own_commands();
    }

    /// Whether raft-rs may start an election. raft-rs panics if a group's only voter starts an election before its whole log is on disk.
    fn may_campaign(&self) -> bool {
        let raft = &self.raw.raft;
        let alone = self.machine.membership.voters.len() == 1;
        !self.writes.include_snapshot() && (raft.state == StateRole::Leader || self.log_is_on_disk() || !alone)
    }

    fn log_is_on_disk(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.persisted == log.last_index() && !self.writes.include_snapshot()
    }

    /// The leader, if it is known. It may be this replica itself.
    fn leader_id(&self) -> Option<MemberId> {
        let leader = self.raw.raft.leader_id;
        (leader != raft::INVALID_ID).then_some(MemberId(leader))
    }

    /// The highest feature level that a member's build supports, if known.
    fn level_of(&self, id: MemberId) -> Option<FeatureLevel> {
        if id == self.id { Some(self.config.supported_level) } else { self.peers.get(&id).map(|(level, _)| *level) }
    }

    fn report_status(&mut self) {
        let (leading, leader, term) = (self.leadership.as_ref().is_some_and(Leadership::decides), self.leader_id(), self.raw.raft.term);
        let same = self.status.leading == leading
            && self.status.leader == leader
            && self.status.term == term
            && self.status.membership == self.machine.membership;
        if !same {
            self.status = RaftStatus { leading, leader, term, membership: self.machine.membership.clone() };
            self.outputs.push(Output::StatusChanged(self.status.clone()));
        }
    }

    fn answer(&mut self, ticket: Ticket, answer: Answer) {
        self.outputs.push(Output::Answer { ticket, answer });
    }

    /// Answers a request for a change of members, a leadership transfer or a restore.
    fn answer_result(&mut self, ticket: Ticket, result: Result<Revision, String>) {
        self.answer(ticket, result.map_or_else(|why| Answer::Refused { why }, |revision| Answer::Completed { revision }));
    }

    fn answer_not_leader(&mut self, ticket: Ticket) {
        let leader = self.leader_id().filter(|leader| *leader != self.id);
        self.answer(ticket, Answer::NotLeader { leader });
    }

    fn alarm(&mut self, problem: String) {
        self.outputs.push(Output::Alarm { problem, fatal: false });
    }

    /// Stops the replica permanently, because it would be unsafe to continue.
    fn fail(&mut self, problem: String) {
        self.outputs.push(Output::Alarm { problem, fatal: true });
        self.stop();
    }

    /// Stops the replica permanently, because this member was removed.
    fn stop_as_removed(&mut self) {
        self.report_status();
        self.outputs.push(Output::Removed);
        self.stop();
    }

    fn stop(&mut self) {
        self.stop_leading();
        let transfer = self.transfer.take().map(|transfer| transfer.ticket);
        for ticket in self.reads.give_up().into_iter().chain(transfer) {
            self.answer(ticket, Answer::Unknown);
        }
        self.stopped = true;
    }
}
