//! The driver thread, which owns the replica. The thread collects inputs, passes them to the consensus crate, and executes the outputs in order.
//!
//! All other code sends messages to the thread through one channel. The thread never waits for a disk, because separate threads write the log and
//! snapshots. The thread never waits for a peer, because a full queue drops its oldest messages. Modules in reading order: [`answer`] (results for
//! callers), [`message`] (the channel's messages), `routing` (requests without an answer), `reads` (linearizable reads), `group_changes`, `publisher`
//! (frozen states and subscriptions), `removal_check` (of members), `pulse` (heartbeats during long steps), [`disk`] (the threads that write).

pub mod answer;
pub mod message;
mod routing;
mod reads;
mod group_changes;
mod removal_check;
mod publisher;
mod pulse;
pub mod disk;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use roadstead_consensus::interface::{Answer, Input, Monotonic, Output, RaftStatus, Ticket};
use roadstead_consensus::member::{GroupId, MemberId};
use roadstead_consensus::replica::Replica;
use roadstead_core::model::{ClusterId, FeatureLevel};
use tokio::sync::{oneshot, watch};
use tracing::{error, info};

use self::answer::{AppliedEntry, LastContacts, Status, SubmitError};
use self::disk::{Disk, SnapshotJob};
use self::group_changes::{GroupChanges, PendingChange};
use self::message::{GroupChange, ToDriver};
use self::publisher::Publisher;
use self::pulse::Pulse;
use self::reads::ReadQueue;
use self::routing::{Leader, Router};
use crate::config::TICK_MS;
use crate::metrics::Metrics;
use crate::peers::Peers;

/// The most messages that the driver receives in one round: enough for a full batch, but few enough to process within a tick.
const MAX_RECEIVED: usize = 1024;
/// The most requests that the replica gets in one input. Further requests wait for the next round.
const MAX_PROPOSED: usize = 4096;
/// The most log writes in progress. At this limit, new requests wait, and later share one log entry and one sync.
const MAX_WRITES_IN_FLIGHT: u64 = 2;
/// How often the deadlines of requests and reads are checked.
const DEADLINE_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How long a change of the group may take, including a commit or an election.
const GROUP_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the driver thread ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaExit {
    /// The driver was asked to stop.
    Stopped,
    /// The replica cannot continue, for this reason.
    Failed(String),
}

/// The parts that the driver thread is built from.
pub(crate) struct Parts {
    pub(crate) replica: Replica,
    pub(crate) group: GroupId,
    pub(crate) log_backend: &'static str,
    pub(crate) inbox: Receiver<ToDriver>,
    pub(crate) disk: DiskParts,
    pub(crate) peers: Arc<Peers>,
    pub(crate) raft_status: watch::Sender<RaftStatus>,
    pub(crate) waiting: Arc<AtomicUsize>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) sender: Sender<ToDriver>,
}

/// The parts that the disk threads are built from.
pub(crate) struct DiskParts {
    pub(crate) log: Box<dyn crate::log::Log>,
    pub(crate) snapshots: disk::SnapshotWriter,
}

struct Driver {
    replica: Replica,
    group: GroupId,
    log_backend: &'static str,
    inbox: Receiver<ToDriver>,
    disk: Disk,
    peers: Arc<Peers>,
    metrics: Arc<Metrics>,
    raft_status: watch::Sender<RaftStatus>,
    leader: Leader,
    router: Router,
    reads: ReadQueue,
    group_changes: GroupChanges,
    publisher: Publisher,
    pulse: Pulse,
    /// Raft messages that were received in this round, by peer.
    received: Vec<(MemberId, FeatureLevel, Vec<Vec<u8>>)>,
    started: Instant,
    next_tick: Instant,
    next_deadline_check: Instant,
    exit: Option<ReplicaExit>,
}

/// Starts the driver thread. Needs the caller's runtime. `exited` receives the reason when the thread ends.
pub(crate) fn spawn(parts: Parts, exited: oneshot::Sender<ReplicaExit>) -> std::io::Result<std::thread::JoinHandle<()>> {
    let Parts { replica, group, log_backend, inbox, disk, peers, raft_status, waiting, metrics, sender } = parts;
    let disk = Disk::start(disk.log, disk.snapshots, &sender, &metrics)?;
    let (now, links) = (Instant::now(), Arc::clone(&peers));
    let driver = Driver {
        replica,
        group,
        log_backend,
        inbox,
        disk,
        peers,
        metrics,
        raft_status,
        leader: Leader::Unknown,
        router: Router::new(waiting),
        reads: ReadQueue::default(),
        group_changes: GroupChanges::default(),
        publisher: Publisher::default(),
        pulse: Pulse::start(move || links.repeat_heartbeats()),
        received: Vec::new(),
        started: now,
        next_tick: now,
        next_deadline_check: now,
        exit: None,
    };
    std::thread::Builder::new().name("driver".to_owned()).spawn(move || {
        // The server may have been dropped.
        let _ = exited.send(driver.run());
    })
}

impl Driver {
    fn run(mut self) -> ReplicaExit {
        loop {
            self.receive();
            self.deliver_raft_messages();
            self.submit_requests();
            self.confirm_reads();
            self.tick();
            self.pulse.beat();
            if let Some(exit) = self.exit.take() {
                self.stop(&exit);
                return exit;
            }
        }
    }

    /// Waits for a message or the next tick, and handles all messages that have arrived.
    fn receive(&mut self) {
        let now = Instant::now();
        let next = self.reads.confirm_at(now).filter(|_| self.can_confirm_reads()).map_or(self.next_tick, |at| at.min(self.next_tick));
        match self.inbox.recv_timeout(next.saturating_duration_since(now)) {
            Ok(message) => self.handle(message),
            Err(RecvTimeoutError::Timeout) => return,
            Err(RecvTimeoutError::Disconnected) => {
                self.exit = Some(ReplicaExit::Stopped);
                return;
            }
        }
        for _ in 0..MAX_RECEIVED {
            let Ok(message) = self.inbox.try_recv() else { return };
            self.handle(message);
        }
    }

    fn handle(&mut self, message: ToDriver) {
        match message {
            ToDriver::Request(submission) => self.router.enqueue(submission),
            ToDriver::Requests(submissions) => submissions.into_iter().for_each(|submission| self.router.enqueue(submission)),
            ToDriver::ReadFresh(read) => self.reads.add(read),
            ToDriver::ReadNewest(read) => {
                let _ = read.reply.send(Ok(self.publisher.freeze(self.replica.state())));
            }
            ToDriver::Subscribe(reply) => self.publisher.subscribe(self.replica.state(), reply),
            ToDriver::Status(reply) => drop(reply.send(self.status())),
            ToDriver::ChangeGroup(change, reply) => {
                self.change_group(PendingChange { change, deadline: Instant::now() + GROUP_CHANGE_TIMEOUT, reply });
            }
            ToDriver::AgentContacts(clusters) => self.record_contacts(clusters),
            ToDriver::LastContacts { ask_leader, reply } => self.last_contacts(ask_leader, reply),
            ToDriver::AskAgent { cluster, question, reply } => self.peers.ask_agent(cluster, &question, reply),
            ToDriver::Messages { from, level, messages } => self.collect_raft_messages(from, level, messages),
            ToDriver::PeerAddress { id, address } => self.peers.learn_address(id, address),
            ToDriver::Answers(answers) => {
                for (ticket, answer) in answers {
                    self.router.answer(ticket, answer);
                }
            }
            ToDriver::LinkLost(peer) => {
                self.router.fail_forwarded_to(|at| at == peer);
                self.step(Input::Unreachable(peer));
            }
            ToDriver::LinkFull(peer) => self.step(Input::Unreachable(peer)),
            ToDriver::Persisted(number) => {
                self.disk.persisted(number);
                self.step(Input::Persisted { number });
            }
            ToDriver::SnapshotTaken { index, took, bytes } => {
                info!(index, took_ms = took.as_millis(), bytes, "wrote a snapshot");
                self.metrics.snapshot_taken(took, bytes);
                self.step(Input::SnapshotTaken { index });
            }
            ToDriver::SnapshotInstalled { term, index, membership, state } => {
                info!(term, index, "received a snapshot from a peer");
                self.step(Input::SnapshotInstalled { term, index, membership, state });
            }
            ToDriver::SnapshotFailed { term, index } => self.step(Input::SnapshotFailed { term, index }),
            ToDriver::SnapshotDelivered { to, ok } => self.step(Input::SnapshotDelivered { to, ok }),
            ToDriver::Failed(why) => self.exit = Some(ReplicaExit::Failed(why)),
            ToDriver::Stop => self.exit = Some(ReplicaExit::Stopped),
        }
    }

    /// Collects messages by peer, so that the replica gets all messages of a peer in one input.
    fn collect_raft_messages(&mut self, from: MemberId, level: FeatureLevel, messages: Vec<Vec<u8>>) {
        self.peers.delivered(messages.len());
        match self.received.iter_mut().find(|(peer, known, _)| *peer == from && *known == level) {
            Some((_, _, collected)) => collected.extend(messages),
            None => self.received.push((from, level, messages)),
        }
    }

    fn deliver_raft_messages(&mut self) {
        for (from, level, messages) in std::mem::take(&mut self.received) {
            self.step(Input::Messages { from, level, messages });
        }
    }

    /// Submits queued requests to the leader.
    fn submit_requests(&mut self) {
        if !self.router.has_queued() {
            return;
        }
        match self.leader {
            Leader::Local if self.disk.in_flight() < MAX_WRITES_IN_FLIGHT => {
                let requests = self.router.take_for_local(MAX_PROPOSED);
                self.metrics.batch(requests.len());
                self.step(Input::Requests(requests));
            }
            Leader::Remote(leader) if self.router.should_forward() => {
                let forwards = self.router.take_for_remote(leader);
                self.peers.forward(leader, forwards);
            }
            Leader::Local | Leader::LocalStarting | Leader::Remote(_) => {}
            Leader::Unknown => self.router.return_forwarded(),
        }
    }

    fn can_confirm_reads(&self) -> bool {
        !matches!(self.leader, Leader::Unknown | Leader::LocalStarting)
    }

    fn confirm_reads(&mut self) {
        let now = Instant::now();
        if self.can_confirm_reads() && self.reads.confirm_at(now).is_some_and(|at| at <= now) {
            let ticket = self.router.ticket();
            self.reads.confirmation_requested(ticket);
            self.step(Input::Read(ticket));
        }
    }

    /// Passes a tick to the replica when a tick is due. After a delay of this thread, the missed ticks are skipped: otherwise an election time-out
    /// could pass before the replica has handled the messages that arrived during the delay.
    fn tick(&mut self) {
        let now = Instant::now();
        if now >= self.next_tick {
            self.next_tick = now + Duration::from_millis(TICK_MS);
            self.step(Input::Tick);
            self.router.requeue_failed();
        }
        if now >= self.next_deadline_check {
            self.next_deadline_check = now + DEADLINE_CHECK_INTERVAL;
            self.router.expire(now);
            self.reads.check_deadlines(now);
            self.group_changes.expire(now);
            self.publisher.drop_closed();
            self.metrics.queues(self.router.len(), self.reads.len());
        }
    }

    /// Passes an input to the replica, and executes its outputs.
    fn step(&mut self, input: Input) {
        let now = Monotonic(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX));
        for output in self.replica.handle(input, now) {
            self.execute(output);
        }
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Send { to, messages } => self.peers.send(to, messages),
            Output::Persist { number, write } => self.disk.persist(number, write),
            Output::Applied { index, time, applied } => {
                for alarm in &applied.alarms {
                    error!(index, alarm, "rejected a command that would have broken an invariant");
                }
                self.metrics.applied(index, applied.outcomes.len());
                self.publisher.publish(AppliedEntry { index, time, applied });
            }
            Output::StateReplaced { revision, time: _ } => {
                info!(%revision, "replaced the whole state");
                self.publisher.end_subscriptions();
            }
            Output::Answer { ticket, answer } => self.answer(ticket, answer),
            Output::ReadReady { ticket, revision: _ } => {
                let state = self.publisher.freeze(self.replica.state());
                self.reads.confirmed(ticket, &state);
            }
            Output::FetchSnapshot { from, term, index } => {
                info!(%from, term, index, "fetching a snapshot from a peer");
                self.peers.fetch_snapshot(from, term, index);
            }
            Output::TakeSnapshot { term, index, membership, state } => {
                self.disk.take_snapshot(SnapshotJob { term, index, membership, state });
            }
            Output::Compact { through } => self.disk.compact(through),
            Output::StatusChanged(status) => self.set_raft_status(status),
            Output::Removed => {
                let why =
                    "this member was removed from the group; to add this machine again, delete its data folder and join as a new member";
                self.exit = Some(ReplicaExit::Failed(why.to_owned()));
            }
            Output::Alarm { problem, fatal } => {
                error!(what = problem, fatal, "the replica found an inconsistency");
                if fatal {
                    self.exit = Some(ReplicaExit::Failed(problem));
                }
            }
        }
    }

    fn set_raft_status(&mut self, raft_status: RaftStatus) {
        let this = self.replica.id();
        let before = self.leader;
        self.leader = match raft_status.leader {
            _ if raft_status.leading => Leader::Local,
            Some(leader) if leader == this => Leader::LocalStarting,
            Some(leader) => Leader::Remote(leader),
            None => Leader::Unknown,
        };
        if before != self.leader {
            info!(term = raft_status.term, leading = raft_status.leading, leader = ?raft_status.leader.map(|id| id.to_string()), "leadership changed");
        }
        self.peers.set_members(&raft_status.membership);
        self.metrics.raft_status(&raft_status);
        match self.leader {
            // A replica that has lost leadership does not answer forwarded requests any more.
            Leader::Remote(leader) => self.router.fail_forwarded_to(|at| at != leader),
            Leader::Local | Leader::LocalStarting => self.router.fail_forwarded_to(|_| true),
            Leader::Unknown => {}
        }
        self.router.requeue_failed();
        self.raft_status.send_replace(raft_status);
    }

    /// Passes an answer of the replica to the change, read or request that the ticket belongs to.
    fn answer(&mut self, ticket: Ticket, answer: Answer) {
        if let Some(pending) = self.group_changes.take(ticket) {
            if let Some(unchanged) = pending.answer(answer) {
                self.change_group(unchanged);
            }
            return;
        }
        match &answer {
            Answer::NotLeader { .. } | Answer::Unknown | Answer::Refused { .. } | Answer::Overloaded { .. } => {
                self.reads.confirmation_failed(ticket);
            }
            Answer::Outcome { outcome, .. } => self.metrics.outcome(outcome),
            Answer::Completed { .. } => {}
        }
        self.router.answer(ticket.0, answer);
    }

    /// Starts a change of the group if this replica leads; otherwise forwards the change to the leader.
    fn change_group(&mut self, mut pending: PendingChange) {
        match self.leader {
            Leader::Local => {
                if let GroupChange::Remove { id, force } = &mut pending.change
                    && !*force
                {
                    if let Err(why) = self.check_removal(*id) {
                        let _ = pending.reply.send(Err(SubmitError::Refused { why }));
                        return;
                    }
                    // A leader passes its own removal to its successor. Set `force` so that the successor skips this check: a new leader
                    // does not know yet which members are reachable.
                    *force = *id == self.replica.id();
                }
                let ticket = self.router.ticket();
                let input = self.group_changes.start(ticket, pending);
                self.step(input);
            }
            Leader::Remote(leader) => self.peers.change_group(leader, pending.change, pending.reply),
            Leader::LocalStarting | Leader::Unknown => {
                let _ = pending.reply.send(Err(SubmitError::Unavailable));
            }
        }
    }

    /// Checks that a majority of voters is still reachable after this removal and all removals in progress.
    fn check_removal(&self, id: MemberId) -> Result<(), String> {
        let voters = &self.replica.membership().voters;
        if !voters.contains_key(&id) {
            return Ok(());
        }
        let remains = |other: MemberId| other != id && voters.contains_key(&other) && !self.group_changes.removes(other);
        let remaining = self.replica.progress().into_iter().filter(|member| remains(member.id));
        removal_check::check(id, &remaining.map(|member| (member.id, member.active)).collect::<Vec<_>>())
    }

    fn record_contacts(&mut self, clusters: Vec<ClusterId>) {
        match self.leader {
            Leader::Local | Leader::LocalStarting => clusters.into_iter().for_each(|cluster| self.step(Input::AgentContact(cluster))),
            Leader::Remote(leader) => self.peers.send_contacts(leader, clusters),
            // Without a leader, the contacts are dropped. This is harmless, because agents report again within seconds.
            Leader::Unknown => {}
        }
    }

    fn last_contacts(&self, ask_leader: bool, reply: oneshot::Sender<Option<LastContacts>>) {
        match self.leader {
            Leader::Remote(leader) if ask_leader => self.peers.last_contacts(leader, reply),
            Leader::Local | Leader::LocalStarting | Leader::Remote(_) | Leader::Unknown => {
                let known = self.replica.contacts().map(|(contacts, now)| LastContacts {
                    now,
                    by_cluster: contacts.last_contact.clone(),
                    inactive_members: self.replica.progress().into_iter().filter(|it| !it.active).map(|it| it.id).collect(),
                });
                // The caller may have stopped waiting.
                let _ = reply.send(known);
            }
        }
    }

    fn status(&self) -> Status {
        Status {
            group: self.group,
            id: self.replica.id(),
            raft_status: self.raft_status.borrow().clone(),
            applied: self.replica.state().revision(),
            committed: self.replica.committed(),
            log_backend: self.log_backend,
            progress: self.replica.progress(),
        }
    }

    fn stop(mut self, exit: &ReplicaExit) {
        match exit {
            ReplicaExit::Stopped => info!("replica stopped"),
            ReplicaExit::Failed(why) => error!(why, "replica stopped because it cannot continue"),
        }
        // The disk may hang, and the others must elect a leader meanwhile.
        drop(self.pulse);
        self.disk.stop();
        self.router.stop();
        self.reads.stop();
        self.group_changes.stop();
        self.publisher.end_subscriptions();
    }
}
