//! Runs random schedules with faults: lost, duplicated and reordered messages, links cut in one direction, crashes that lose unsynced
//! writes, changes of members, and leadership transfers. A seed determines the schedule: `SEED=n` runs seed n, `SEEDS=n` runs the first n
//! seeds.

use std::collections::BTreeMap;

use crate::test_group::dice::Dice;
use crate::test_group::requests::{register, write};
use crate::test_group::{TestGroup, info, member, small_config};
use roadstead_consensus::config::Config;
use roadstead_consensus::interface::{Answer, Input, Ticket};
use roadstead_consensus::member::MemberId;
use roadstead_core::model::{Outcome, Revision};
use roadstead_core::state::{State, snapshot};

const SEEDS: u64 = 150;
const STEPS: u64 = 4_000;
const MOST_MEMBERS: usize = 5;

/// A client's write, sent again until it has an outcome.
struct PendingWrite {
    id: u64,
    ticket: Option<Ticket>,
}

struct Schedule {
    group: TestGroup,
    dice: Dice,
    writes: Vec<PendingWrite>,
    acknowledged: BTreeMap<u64, (Outcome, Revision)>,
    /// Reads without an answer, with the oldest revision that each read may return.
    reads: BTreeMap<Ticket, Revision>,
    served: u64,
    /// The newest acknowledged revision.
    known: Revision,
    next_id: u64,
    next_member: u64,
    /// If set, the schedule restores this backup from time to time instead of writing and reading.
    backup: Option<State>,
}

impl Schedule {
    fn new(seed: u64) -> Self {
        let config = Config { snapshot_every_entries: 12, kept_entries: 4, max_batch: 3, ..small_config() };
        let mut group = TestGroup::with_voters(3, config);
        group.eager_disks = false;
        group.eager_files = false;
        Self {
            group,
            dice: Dice(seed),
            writes: Vec::new(),
            acknowledged: BTreeMap::new(),
            reads: BTreeMap::new(),
            served: 0,
            known: Revision::default(),
            next_id: 0,
            next_member: 4,
            backup: None,
        }
    }

    fn any_member(&mut self) -> Option<MemberId> {
        let running = self.group.running();
        if running.is_empty() { None } else { Some(running[self.dice.roll(running.len() as u64) as usize]) }
    }

    fn step(&mut self) {
        match self.dice.roll(1_000) {
            0..400 => self.deliver(),
            400..420 => {
                if let Some(packet) = self.take_packet()
                    && self.dice.roll(2) == 0
                {
                    self.group.input(packet.from, Input::Unreachable(packet.to));
                }
            }
            420..440 => {
                if let Some(packet) = self.take_packet() {
                    self.group.network.push_back(packet.clone());
                    self.group.deliver(packet);
                }
            }
            440..620 => self.tick_any_member(),
            620..820 => {
                if let Some(id) = self.any_member() {
                    self.group.sync_one(id);
                }
            }
            820..850 => drop(self.group.do_file()),
            850..970 if self.backup.is_some() => self.restore(),
            850..900 => self.begin_write(),
            900..940 => self.retry(),
            940..970 => self.read(),
            970..975 => self.crash(),
            975..985 => self.restart(),
            985..989 => self.cut(),
            989..992 => self.group.heal(),
            992..995 => self.change_members(),
            _ => self.transfer(),
        }
        self.take_answers();
        self.group.compare();
    }

    fn take_packet(&mut self) -> Option<crate::test_group::Packet> {
        let waiting = self.group.network.len() as u64;
        if waiting == 0 {
            return None;
        }
        // Usually take the oldest packet, because real connections keep the order.
        let at = if self.dice.roll(4) == 0 { self.dice.roll(waiting) } else { 0 };
        self.group.network.remove(at as usize)
    }

    fn deliver(&mut self) {
        if let Some(packet) = self.take_packet() {
            self.group.deliver(packet);
        }
    }

    fn tick_any_member(&mut self) {
        self.group.now += self.group.config.tick_ms / 3;
        if let Some(id) = self.any_member() {
            self.group.input(id, Input::Tick);
        }
    }

    fn begin_write(&mut self) {
        self.next_id += 1;
        self.writes.push(PendingWrite { id: self.next_id, ticket: None });
    }

    /// Sends all writes that are not in progress to the leader, or to any member if there is no leader.
    fn retry(&mut self) {
        let Some(id) = self.group.leader().or_else(|| self.any_member()) else { return };
        let open: Vec<usize> = (0..self.writes.len()).filter(|at| self.writes[*at].ticket.is_none()).collect();
        let mut requests = Vec::new();
        for at in open {
            let ticket = self.group.ticket();
            self.writes[at].ticket = Some(ticket);
            let id = self.writes[at].id;
            requests.push((ticket, write(&format!("r{}", id % 3), id, id)));
        }
        self.group.input(id, Input::Requests(requests));
    }

    fn read(&mut self) {
        let Some(id) = self.any_member() else { return };
        let ticket = self.group.ticket();
        self.reads.insert(ticket, self.known);
        self.group.input(id, Input::Read(ticket));
    }

    fn restore(&mut self) {
        let (Some(backup), Some(leader)) = (self.backup.clone(), self.group.leader()) else { return };
        if self.dice.roll(10) == 0 {
            let ticket = self.group.ticket();
            let chunks = snapshot(&backup).collect();
            self.group.input(leader, Input::Restore { ticket, state: Box::new(backup), chunks });
        }
    }

    fn crash(&mut self) {
        let Some(id) = self.any_member() else { return };
        let kept = self.dice.roll(self.group.nodes[&id].disk.unsynced.len() as u64 + 1) as usize;
        self.group.crash(id, kept);
        // Callers of the crashed member get no answer.
        let asked: Vec<Ticket> = self.writes.iter().filter_map(|write| write.ticket).collect();
        for ticket in asked {
            if !self.group.answers.contains_key(&ticket) {
                self.forget(ticket);
            }
        }
    }

    fn forget(&mut self, ticket: Ticket) {
        for write in &mut self.writes {
            if write.ticket == Some(ticket) {
                write.ticket = None;
            }
        }
    }

    fn restart(&mut self) {
        let down: Vec<MemberId> =
            self.group.nodes.iter().filter(|(_, node)| node.replica.is_none() && !node.removed).map(|(id, _)| *id).collect();
        if !down.is_empty() {
            let id = down[self.dice.roll(down.len() as u64) as usize];
            self.group.start(id);
        }
    }

    fn cut(&mut self) {
        if let (Some(from), Some(to)) = (self.any_member(), self.any_member()) {
            self.group.cut.insert((from, to));
        }
    }

    fn change_members(&mut self) {
        let Some(leader) = self.group.leader() else { return };
        let members = self.group.replica(leader).membership().ids();
        let ticket = self.group.ticket();
        if members.len() < MOST_MEMBERS && self.dice.roll(2) == 0 {
            let n = self.next_member;
            self.next_member += 1;
            self.group.insert_empty(n);
            self.group.input(leader, Input::AddMember { ticket, id: member(n), info: info(n) });
        } else if members.len() > 2 {
            let all: Vec<MemberId> = members.into_iter().collect();
            let id = all[self.dice.roll(all.len() as u64) as usize];
            self.group.input(leader, Input::RemoveMember { ticket, id });
        }
    }

    fn transfer(&mut self) {
        let Some(leader) = self.group.leader() else { return };
        let ticket = self.group.ticket();
        self.group.input(leader, Input::Transfer { ticket, to: None });
    }

    fn take_answers(&mut self) {
        for at in 0..self.writes.len() {
            let Some(ticket) = self.writes[at].ticket else { continue };
            let Some(answer) = self.group.answers.get(&ticket).cloned() else { continue };
            self.writes[at].ticket = None;
            if let Answer::Outcome { outcome, revision } = answer {
                let id = self.writes[at].id;
                assert!(matches!(outcome, Outcome::Done(_)), "{outcome:?}");
                self.known = self.known.max(revision);
                self.acknowledged.insert(id, (outcome, revision));
            }
        }
        let acknowledged = &self.acknowledged;
        self.writes.retain(|write| !acknowledged.contains_key(&write.id));
        for (ticket, (revision, _)) in std::mem::take(&mut self.group.reads) {
            if let Some(least) = self.reads.remove(&ticket) {
                assert!(revision >= least, "a read returned {revision} after {least} was acknowledged");
                self.known = self.known.max(revision);
                self.served += 1;
            }
        }
    }

    /// Ends all faults. The group must recover, and must still have all acknowledged writes.
    fn recover(&mut self) {
        self.group.heal();
        self.group.eager_disks = true;
        self.group.eager_files = true;
        let ids: Vec<MemberId> = self.group.nodes.keys().copied().collect();
        for id in ids {
            if !self.group.runs(id) && !self.group.nodes[&id].removed {
                self.group.start(id);
            }
            while self.group.sync_one(id) {}
        }
        while self.group.do_file() {}
        let leader = self.group.until_leader();
        let acknowledged: Vec<(u64, (Outcome, Revision))> = self.acknowledged.iter().map(|(id, answer)| (*id, answer.clone())).collect();
        for (id, (outcome, revision)) in acknowledged {
            let ticket = self.group.ticket();
            let leader = self.group.leader().unwrap_or(leader);
            self.group.input(leader, Input::Requests(vec![(ticket, write(&format!("r{}", id % 3), id, id))]));
            self.group.until("the retry is answered", |group| group.answers.contains_key(&ticket));
            match &self.group.answers[&ticket] {
                Answer::Outcome { outcome: again, .. } => {
                    assert_eq!(*again, outcome, "the retry of write {id}, acknowledged at {revision}, got another answer")
                }
                Answer::NotLeader { .. } | Answer::Unknown => {}
                other => panic!("{other:?}"),
            }
        }
        // A leader that was cut off until now may still step down, and then refuses the write.
        let leader = self.group.until_leader();
        let ticket = self.group.request(leader, write("last", 1, 1 << 40));
        self.group.until("the write is answered", |group| group.answers.contains_key(&ticket));
        let leader = self.group.until_leader();
        let (_, revision) = self.group.done(leader, write("last", 1, 1 << 40));
        self.group.until("all members have everything", |group| {
            let Some(leader) = group.leader() else { return false };
            let members = group.replica(leader).membership().ids();
            members.iter().all(|id| group.runs(*id) && group.replica(*id).state().revision() >= revision)
        });
        for id in self.group.running() {
            assert_eq!(self.group.replica(id).state().check_invariants(), Vec::<String>::new());
        }
    }
}

/// Runs a schedule. Returns the number of acknowledged writes, of served reads, and of terms.
fn run(seed: u64) -> (usize, u64, usize) {
    let mut schedule = Schedule::new(seed);
    for _ in 0..STEPS {
        schedule.step();
    }
    if std::env::var("SEED").is_ok() {
        schedule.group.transcript = Some(Vec::new());
    }
    schedule.recover();
    (schedule.acknowledged.len(), schedule.served, schedule.group.leaders.len())
}

#[test]
fn no_schedule_loses_an_acknowledged_write_or_serves_a_stale_read() {
    let one = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok());
    let many = std::env::var("SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(SEEDS);
    let seeds = one.map_or(1..=many, |seed: u64| seed..=seed);
    let (mut writes, mut reads, mut terms) = (0, 0, 0);
    for seed in seeds {
        let outcome = std::panic::catch_unwind(|| run(seed));
        let (w, r, t) = outcome.unwrap_or_else(|_| panic!("seed {seed} fails; run it alone with SEED={seed}"));
        (writes, reads, terms) = (writes + w, reads + r, terms + t);
    }
    println!("{writes} writes, {reads} reads, {terms} terms");
    assert!(writes > 50 && reads > 20, "too few operations succeeded: {writes} writes, {reads} reads");
}

/// Runs a schedule with restores. Returns the number of restores that took effect.
fn run_restores(seed: u64) -> u16 {
    let mut schedule = Schedule::new(seed);
    let group = &mut schedule.group;
    (group.eager_disks, group.eager_files) = (true, true);
    let leader = group.until_leader();
    for n in 0..400 {
        group.request(leader, write(&format!("old{n}"), 1, 1_000 + n));
        group.deliver_all();
    }
    let backup = group.replica(leader).state().clone();
    group.done(leader, write("new", 2, 2));
    (group.eager_disks, group.eager_files) = (false, false);
    schedule.backup = Some(backup);
    for _ in 0..STEPS {
        schedule.step();
    }
    schedule.recover();
    let leader = schedule.group.until_leader();
    let state = schedule.group.replica(leader).state();
    let incarnation = state.incarnation().0;
    let expected = if incarnation == 0 { Some(2) } else { None };
    assert_eq!(register(state, "new"), expected, "the backup is older than this write; incarnation {incarnation}");
    assert_eq!(register(state, "old399"), Some(1));
    incarnation
}

#[test]
fn a_restore_takes_effect_completely_or_not_at_all() {
    let incarnations: Vec<u16> = (1..=40).map(run_restores).collect();
    assert!(incarnations.iter().filter(|count| **count > 0).count() > 10, "too few restores succeeded: {incarnations:?}");
}

#[test]
fn the_same_seed_gives_the_same_schedule() {
    let (first, second) = (run(3), run(3));
    assert_eq!(first, second);
}

#[cfg(feature = "sabotage")]
mod planted {
    //! Tests that the schedules find deliberate faults.

    use super::*;
    use roadstead_consensus::config::Sabotage;

    /// Maximum number of seeds that may run before a deliberate fault is found.
    const PATIENCE: u64 = 200;

    fn is_found(fault: Sabotage) -> bool {
        (1..=PATIENCE).any(|seed| {
            std::panic::catch_unwind(|| {
                let mut schedule = Schedule::new(seed);
                schedule.group.sabotage(fault);
                for _ in 0..STEPS {
                    schedule.step();
                }
                schedule.recover();
            })
            .is_err()
        })
    }

    #[test]
    fn an_answer_before_commit_is_found() {
        assert!(is_found(Sabotage::AnswerBeforeCommit));
    }

    #[test]
    fn request_ids_lost_in_a_snapshot_are_found() {
        assert!(is_found(Sabotage::LoseRequestIdsInSnapshot));
    }
}
