//! A group of replicas in one process: disks that lose unsynced writes, a network under the test's control, and a record of all outputs.
//!
//! This module is also a small example of a driver. It is deterministic: the same calls give the same history.

#![allow(dead_code, unreachable_pub)] // each test file uses only a part of this module
#![allow(clippy::unwrap_used)] // a test that cannot continue should panic

pub mod requests;
pub mod disk;
pub mod dice;
mod transcript;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use roadstead_consensus::config::Config;
use roadstead_consensus::interface::{Answer, Input, Monotonic, Output, PersistedState, RaftStatus, Ticket};
use roadstead_consensus::member::{GroupId, MemberId, MemberInfo};
use roadstead_consensus::replica::Replica;
use roadstead_core::model::{FIRST_LEVEL, FeatureLevel, Outcome, Request, Revision, Timestamp};

use self::disk::{File, TestDisk};
use self::requests::ORIGIN_MS;
use self::transcript::describe;

pub const GROUP: GroupId = GroupId(0xfeed);

pub fn member(n: u64) -> MemberId {
    MemberId(n)
}

pub fn info(n: u64) -> MemberInfo {
    MemberInfo { peer_address: format!("peer-{n}"), client_address: format!("client-{n}") }
}

pub struct Node {
    pub disk: TestDisk,
    pub replica: Option<Replica>,
    pub status: RaftStatus,
    pub runs: u64,
    pub removed: bool,
    /// The value of `TestGroup::now` when the replica was started.
    began: u64,
    group: GroupId,
}

/// Messages in the network.
#[derive(Clone, Debug, PartialEq)]
pub struct Packet {
    pub from: MemberId,
    pub to: MemberId,
    pub messages: Vec<Vec<u8>>,
}

/// A group of replicas with its disks and its network.
pub struct TestGroup {
    pub nodes: BTreeMap<MemberId, Node>,
    pub network: VecDeque<Packet>,
    pub answers: BTreeMap<Ticket, Answer>,
    pub reads: BTreeMap<Ticket, (Revision, MemberId)>,
    pub alarms: Vec<String>,
    /// State digest after each applied entry; must be the same on every member.
    pub digests: BTreeMap<u64, u64>,
    /// The leader of each term.
    pub leaders: BTreeMap<u64, MemberId>,
    /// One line for each output; `None` if outputs are not recorded.
    pub transcript: Option<Vec<String>>,
    /// Links (from, to) that deliver no messages.
    pub cut: BTreeSet<(MemberId, MemberId)>,
    /// Configuration of every member. `levels` overrides the feature level of some members.
    pub config: Config,
    pub levels: BTreeMap<MemberId, FeatureLevel>,
    /// Whether fatal alarms are allowed. Otherwise, a fatal alarm fails the test.
    pub fatal_allowed: bool,
    /// Whether the test sends invalid messages, so that two leaders in one term are possible.
    pub invalid_messages_allowed: bool,
    pub now: u64,
    /// Whether every write is synced immediately.
    pub eager_disks: bool,
    /// Snapshots to be written or fetched.
    pub files: VecDeque<(MemberId, FileWork)>,
    pub eager_files: bool,
    next_ticket: u64,
}

#[derive(Clone)]
pub enum FileWork {
    Take(File),
    Fetch { from: MemberId, term: u64, index: u64 },
}

pub fn small_config() -> Config {
    Config { snapshot_every_entries: 1_000_000, digest_every: 1, ..Config::default() }
}

impl TestGroup {
    /// A group with one running member, which is not yet elected.
    pub fn new(config: Config) -> Self {
        let first = PersistedState::new_group(GROUP, member(1), info(1), Timestamp(ORIGIN_MS), FIRST_LEVEL);
        let file = File { term: first.snapshot_term, index: first.snapshot_index, membership: first.membership, state: first.state };
        let disk = TestDisk { hard_state: first.hard_state, snapshots: vec![file], ..TestDisk::default() };
        let mut group = Self {
            nodes: BTreeMap::new(),
            network: VecDeque::new(),
            answers: BTreeMap::new(),
            reads: BTreeMap::new(),
            alarms: Vec::new(),
            digests: BTreeMap::new(),
            leaders: BTreeMap::new(),
            transcript: None,
            cut: BTreeSet::new(),
            config,
            levels: BTreeMap::new(),
            fatal_allowed: false,
            invalid_messages_allowed: false,
            now: 0,
            eager_disks: true,
            files: VecDeque::new(),
            eager_files: true,
            next_ticket: 0,
        };
        group.insert(member(1), disk);
        group
    }

    /// A group of `count` voters with a leader.
    pub fn with_voters(count: u64, config: Config) -> Self {
        let mut group = Self::new(config);
        group.until_leader();
        for n in 2..=count {
            group.join(n);
        }
        group
    }

    /// Adds a member and waits until it votes.
    pub fn join(&mut self, n: u64) {
        self.insert(member(n), TestDisk::default());
        let leader = self.leader().expect("a member leads");
        let ticket = self.ticket();
        self.input(leader, Input::AddMember { ticket, id: member(n), info: info(n) });
        self.until("the new member votes", |group| {
            group.leader().is_some_and(|leader| group.replica(leader).membership().voters.contains_key(&member(n)))
                && group.replica(member(n)).membership().voters.contains_key(&member(n))
        });
        assert!(matches!(self.answers[&ticket], Answer::Completed { .. }), "{:?}", self.answers[&ticket]);
    }

    fn insert(&mut self, id: MemberId, disk: TestDisk) {
        self.nodes.insert(id, Node { disk, replica: None, status: RaftStatus::default(), runs: 0, removed: false, began: 0, group: GROUP });
        self.start(id);
    }

    /// Starts a replica with empty storage, which is not yet a member.
    pub fn insert_empty(&mut self, n: u64) {
        self.insert(member(n), TestDisk::default());
    }

    pub fn set_group(&mut self, id: MemberId, group: GroupId) {
        self.nodes.get_mut(&id).unwrap().group = group;
    }

    /// A member's synced data.
    pub fn persisted(&self, id: MemberId) -> PersistedState {
        let node = &self.nodes[&id];
        let empty = PersistedState::new_member(node.group, id);
        let (hard_state, entries) = (node.disk.hard_state, node.disk.entries.clone());
        match node.disk.snapshots.last().cloned() {
            None => PersistedState { hard_state, entries, ..empty },
            Some(File { term, index, membership, state }) => {
                PersistedState { hard_state, entries, snapshot_term: term, snapshot_index: index, membership, state, ..empty }
            }
        }
    }

    pub fn start(&mut self, id: MemberId) {
        let persisted = self.persisted(id);
        let node = self.nodes.get_mut(&id).unwrap();
        node.runs += 1;
        node.began = self.now;
        let supported_level = self.levels.get(&id).copied().unwrap_or(self.config.supported_level);
        let config = Config { nonce: id.0 * 1_000 + node.runs, supported_level, ..self.config.clone() };
        node.replica = Some(Replica::new(config, persisted).unwrap());
    }

    fn level(&self, id: MemberId) -> FeatureLevel {
        self.levels.get(&id).copied().unwrap_or(self.config.supported_level)
    }

    /// Simulates a power loss. The first `kept` unsynced writes have reached the disk, and all other unsynced writes are lost.
    pub fn crash(&mut self, id: MemberId, kept: usize) {
        let node = self.nodes.get_mut(&id).unwrap();
        for _ in 0..kept {
            node.disk.sync_one();
        }
        node.disk.unsynced.clear();
        node.replica = None;
        node.status = RaftStatus::default();
        self.files.retain(|(at, _)| *at != id);
    }

    pub fn replica(&self, id: MemberId) -> &Replica {
        self.nodes[&id].replica.as_ref().expect("the replica runs")
    }

    pub fn runs(&self, id: MemberId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.replica.is_some())
    }

    pub fn running(&self) -> Vec<MemberId> {
        self.nodes.iter().filter(|(_, node)| node.replica.is_some() && !node.removed).map(|(id, _)| *id).collect()
    }

    /// The leader of the newest term, if it decides requests.
    pub fn leader(&self) -> Option<MemberId> {
        let leading = self.nodes.iter().filter(|(_, node)| node.replica.is_some() && node.status.leading);
        leading.max_by_key(|(_, node)| node.status.term).map(|(id, _)| *id)
    }

    pub fn ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket(self.next_ticket)
    }

    /// Gives a running member an input, and carries out the outputs.
    pub fn input(&mut self, id: MemberId, input: Input) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let Some(replica) = &mut node.replica else { return };
        let outputs = replica.handle(input, Monotonic(self.now - node.began));
        for output in outputs {
            self.carry_out(id, output);
        }
        if self.eager_disks {
            self.sync_all(id);
        }
        if self.eager_files {
            self.do_files();
        }
    }

    fn carry_out(&mut self, id: MemberId, output: Output) {
        if let Some(transcript) = &mut self.transcript {
            transcript.push(format!("  {id:?} {}", describe(&output)));
        }
        let node = self.nodes.get_mut(&id).unwrap();
        match output {
            Output::Send { to, messages } => self.network.push_back(Packet { from: id, to, messages }),
            Output::Persist { number, write } => node.disk.unsynced.push_back((number, write)),
            Output::Applied { index, applied, .. } => {
                assert_eq!(applied.revision.index, index);
                self.alarms.extend(applied.alarms.iter().cloned());
            }
            Output::StateReplaced { .. } => {}
            Output::Answer { ticket, answer } => {
                let before = self.answers.insert(ticket, answer);
                assert_eq!(before, None, "{ticket:?} is answered once");
            }
            Output::ReadReady { ticket, revision } => {
                assert!(node.replica.as_ref().unwrap().state().revision() >= revision);
                assert_eq!(self.reads.insert(ticket, (revision, id)), None);
            }
            Output::FetchSnapshot { from, term, index } => self.files.push_back((id, FileWork::Fetch { from, term, index })),
            Output::TakeSnapshot { term, index, membership, state } => {
                self.files.push_back((id, FileWork::Take(File { term, index, membership, state })));
            }
            Output::Compact { through } => {
                assert!(node.disk.snapshots.iter().any(|file| file.index >= through), "only entries in a snapshot may be dropped");
                node.disk.entries.retain(|entry| entry.index > through);
            }
            Output::StatusChanged(status) => {
                if status.leading {
                    let leader = *self.leaders.entry(status.term).or_insert(id);
                    assert!(leader == id || self.invalid_messages_allowed, "two leaders in term {}", status.term);
                }
                node.status = status;
            }
            Output::Removed => node.removed = true,
            Output::Alarm { problem, fatal } => {
                assert!(!fatal || self.fatal_allowed, "{id} stopped: {problem}");
                self.alarms.push(problem);
            }
        }
    }

    /// Checks that members with the same applied index have the same state.
    pub fn compare(&mut self) {
        for (id, node) in &self.nodes {
            let Some(replica) = &node.replica else { continue };
            let (index, digest) = (replica.state().revision().index, replica.state().digest());
            let known = *self.digests.entry(index).or_insert(digest);
            assert_eq!(known, digest, "the state of member {id} differs at {index}");
        }
    }

    /// Syncs a member's oldest unsynced write and reports this to the member. Returns `false` if there is no unsynced write.
    pub fn sync_one(&mut self, id: MemberId) -> bool {
        let Some(number) = self.nodes.get_mut(&id).and_then(|node| node.disk.sync_one()) else { return false };
        let eager = std::mem::replace(&mut self.eager_disks, false);
        self.input(id, Input::Persisted { number });
        self.eager_disks = eager;
        true
    }

    fn sync_all(&mut self, id: MemberId) {
        while self.sync_one(id) {}
    }

    /// Writes or fetches the next snapshot file. Returns `false` if no file waits.
    pub fn do_file(&mut self) -> bool {
        let Some((id, work)) = self.files.pop_front() else { return false };
        match work {
            FileWork::Take(file) => {
                let index = file.index;
                self.keep_file(id, file);
                self.input(id, Input::SnapshotTaken { index });
            }
            FileWork::Fetch { from, term, index } => {
                let reachable = self.runs(from) && !self.cut.contains(&(from, id)) && !self.cut.contains(&(id, from));
                let file = self.nodes[&from].disk.snapshots.iter().find(|file| (file.term, file.index) == (term, index)).cloned();
                let Some(file) = file.filter(|_| reachable) else {
                    self.input(id, Input::SnapshotFailed { term, index });
                    return true;
                };
                self.keep_file(id, file.clone());
                self.input(from, Input::SnapshotDelivered { to: id, ok: true });
                let File { membership, state, .. } = file;
                self.input(id, Input::SnapshotInstalled { term, index, membership, state });
            }
        }
        true
    }

    fn do_files(&mut self) {
        while self.do_file() {}
    }

    /// Keeps the two newest snapshots, the newest last.
    fn keep_file(&mut self, id: MemberId, file: File) {
        let files = &mut self.nodes.get_mut(&id).unwrap().disk.snapshots;
        files.retain(|kept| kept.index != file.index);
        files.push(file);
        files.sort_by_key(|kept| kept.index);
        if files.len() > 2 {
            files.remove(0);
        }
    }

    /// Delivers a packet, unless its link is cut or the receiver was removed.
    pub fn deliver(&mut self, packet: Packet) {
        let Packet { from, to, messages } = packet;
        if self.cut.contains(&(from, to)) || self.nodes.get(&to).is_none_or(|node| node.removed) {
            return;
        }
        let level = self.level(from);
        self.input(to, Input::Messages { from, level, messages });
    }

    /// Delivers packets until the network is empty.
    pub fn deliver_all(&mut self) {
        for _ in 0..100_000 {
            match self.network.pop_front() {
                Some(packet) => self.deliver(packet),
                None => return,
            }
        }
        panic!("the network never becomes empty");
    }

    /// Sends every member a tick and delivers all resulting messages.
    pub fn tick(&mut self) {
        self.now += self.config.tick_ms;
        for id in self.running() {
            self.input(id, Input::Tick);
        }
        self.deliver_all();
        self.compare();
    }

    /// Ticks until `holds` returns true. If this never happens, panics with the text `condition`.
    pub fn until(&mut self, condition: &str, holds: impl Fn(&Self) -> bool) {
        for _ in 0..2_000 {
            self.deliver_all();
            if holds(self) {
                return;
            }
            self.tick();
        }
        let last = self.transcript.as_ref().map(|lines| lines[lines.len().saturating_sub(60)..].join("\n")).unwrap_or_default();
        let statuses: Vec<String> = self
            .nodes
            .iter()
            .map(|(id, node)| format!("{id}: runs {} removed {} {:?}", node.replica.is_some(), node.removed, node.status))
            .collect();
        panic!("this condition never became true: {condition}; alarms: {:?}\n{}\n{last}", self.alarms, statuses.join("\n"));
    }

    pub fn until_leader(&mut self) -> MemberId {
        self.until("a member leads", |group| group.leader().is_some());
        self.leader().unwrap()
    }

    /// Sends a request to a member. Returns its ticket.
    pub fn request(&mut self, id: MemberId, request: Request) -> Ticket {
        let ticket = self.ticket();
        self.input(id, Input::Requests(vec![(ticket, request)]));
        ticket
    }

    /// Sends a request to a member and waits for its outcome.
    pub fn done(&mut self, id: MemberId, request: Request) -> (Outcome, Revision) {
        let ticket = self.request(id, request);
        self.until("the request is answered", |group| group.answers.contains_key(&ticket));
        match self.answers[&ticket].clone() {
            Answer::Outcome { outcome, revision } => (outcome, revision),
            other => panic!("{other:?}"),
        }
    }

    pub fn read(&mut self, id: MemberId) -> Ticket {
        let ticket = self.ticket();
        self.input(id, Input::Read(ticket));
        ticket
    }

    /// Enables a deliberate fault in every member, and restarts all members.
    #[cfg(feature = "sabotage")]
    pub fn sabotage(&mut self, fault: roadstead_consensus::config::Sabotage) {
        self.config.sabotage = Some(fault);
        for id in self.running() {
            while self.sync_one(id) {}
            self.crash(id, 0);
            self.start(id);
        }
    }

    /// Cuts all links between a member and the others, in both directions.
    pub fn isolate(&mut self, id: MemberId) {
        for other in self.nodes.keys().copied().filter(|other| *other != id) {
            self.cut.insert((id, other));
            self.cut.insert((other, id));
        }
    }

    pub fn heal(&mut self) {
        self.cut.clear();
    }
}
