//! Linearizable reads: waiting reads, read-index rounds that confirm them, and confirmed reads that wait until the state is new enough.
//!
//! One read-index round of raft-rs confirms many reads. Each round is identified by its context. An unconfirmed round is started again with
//! a new context, because rounds can get lost. The network may lose a round, and raft-rs silently drops a round if the leader has not yet
//! committed an entry in its term. Outcomes that a leader decided without an entry wait here as well: like reads, they are valid only while
//! the leader still leads.

use std::collections::BTreeMap;

use roadstead_core::model::Outcome;

use crate::interface::{Monotonic, Ticket};
use crate::member::MemberId;
use crate::requests::PendingRequest;

/// Maximum number of reads without an answer. Further reads are refused.
pub(crate) const MAX_OPEN: usize = 1 << 17;
/// Maximum number of rounds in progress. Further reads wait for the next round.
const MAX_ROUNDS: usize = 4;
/// Milliseconds after which an unconfirmed read is given up: the group has no leader.
pub(crate) const GIVE_UP_MS: u64 = 10_000;

/// Reads and outcomes that wait for confirmation.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// A caller's read, which arrived at `since`.
    Read { ticket: Ticket, since: Monotonic },
    /// Outcomes that a leader decided without an entry. The outcomes assume that the leader's entries up to `after` are applied.
    Settled { answers: Vec<(PendingRequest, Outcome)>, after: u64 },
}

/// A read-index round in progress.
#[derive(Debug)]
struct Round {
    waiters: Vec<Waiter>,
    started: Monotonic,
}

/// All reads without an answer.
#[derive(Debug)]
pub(crate) struct Reads {
    /// Member id and nonce: distinguishes the contexts of this run from the contexts of other members and earlier runs.
    prefix: [u64; 2],
    last_round: u64,
    /// Waiters that are in no round.
    waiting: Vec<Waiter>,
    rounds: BTreeMap<u64, Round>,
    /// Confirmed waiters, by the log index that must be applied first.
    confirmed: BTreeMap<u64, Vec<Waiter>>,
    /// Number of callers' reads that are not answered yet.
    open: usize,
}

impl Reads {
    pub(crate) fn new(id: MemberId, nonce: u64) -> Self {
        Self { prefix: [id.0, nonce], last_round: 0, waiting: Vec::new(), rounds: BTreeMap::new(), confirmed: BTreeMap::new(), open: 0 }
    }

    /// Adds a waiter. Returns `false` if it is a read and too many reads wait.
    pub(crate) fn add(&mut self, waiter: Waiter) -> bool {
        let bounded = matches!(waiter, Waiter::Read { .. });
        if bounded && self.open >= MAX_OPEN {
            return false;
        }
        self.open += usize::from(bounded);
        self.waiting.push(waiter);
        true
    }

    /// Starts a round for all waiting reads. Returns its context for raft-rs, or `None` if nothing waits or enough rounds are in progress.
    pub(crate) fn begin_round(&mut self, now: Monotonic) -> Option<Vec<u8>> {
        if self.waiting.is_empty() || self.rounds.len() >= MAX_ROUNDS {
            return None;
        }
        self.last_round += 1;
        self.rounds.insert(self.last_round, Round { waiters: std::mem::take(&mut self.waiting), started: now });
        let numbers = [self.prefix[0], self.prefix[1], self.last_round];
        Some(numbers.iter().flat_map(|number| number.to_be_bytes()).collect())
    }

    /// Records that the round with this context was confirmed. Its reads may be served when the entry `index` is applied. Unknown contexts
    /// are ignored.
    pub(crate) fn confirm(&mut self, context: &[u8], index: u64) {
        let Some((prefix, number)) = context.split_at_checked(16) else { return };
        if prefix != self.prefix.map(u64::to_be_bytes).concat() {
            return;
        }
        let Ok(number) = number.try_into().map(u64::from_be_bytes) else { return };
        let Some(round) = self.rounds.remove(&number) else { return };
        for waiter in round.waiters {
            let needed_index = match &waiter {
                Waiter::Read { .. } => index,
                Waiter::Settled { after, .. } => index.max(*after),
            };
            self.confirmed.entry(needed_index).or_default().push(waiter);
        }
    }

    /// Removes and returns all confirmed waiters whose index is applied.
    pub(crate) fn take_ready(&mut self, applied: u64) -> Vec<Waiter> {
        let mut ready = Vec::new();
        while let Some(first) = self.confirmed.first_entry()
            && *first.key() <= applied
        {
            ready.append(&mut first.remove());
        }
        self.open -= ready.iter().filter(|waiter| matches!(waiter, Waiter::Read { .. })).count();
        ready
    }

    /// Ends rounds that were not confirmed within `patience_ms`; the reads of these rounds wait for a new round. Returns the tickets of
    /// reads that have waited too long and are given up.
    pub(crate) fn tick(&mut self, now: Monotonic, patience_ms: u64) -> Vec<Ticket> {
        let late: Vec<u64> =
            self.rounds.iter().filter(|(_, round)| round.started.0 + patience_ms <= now.0).map(|(number, _)| *number).collect();
        for number in late {
            let round = self.rounds.remove(&number).expect("the number was just read from the map");
            self.waiting.extend(round.waiters);
        }
        let expired = |waiter: &mut Waiter| matches!(waiter, Waiter::Read { since, .. } if since.0 + GIVE_UP_MS <= now.0);
        let given_up: Vec<Ticket> = self.waiting.extract_if(.., expired).filter_map(|waiter| waiter.ticket()).collect();
        self.open -= given_up.len();
        given_up
    }

    /// Removes and returns the requests of all [`Waiter::Settled`]. Called when the leader has lost leadership, because their outcomes are
    /// then no longer valid.
    pub(crate) fn take_settled(&mut self) -> Vec<PendingRequest> {
        let settled = |waiter: &mut Waiter| matches!(waiter, Waiter::Settled { .. });
        let mut taken: Vec<Waiter> = self.waiting.extract_if(.., settled).collect();
        for round in self.rounds.values_mut() {
            taken.extend(round.waiters.extract_if(.., settled));
        }
        for waiters in self.confirmed.values_mut() {
            taken.extend(waiters.extract_if(.., settled));
        }
        let answers = |waiter| match waiter {
            Waiter::Settled { answers, .. } => answers,
            Waiter::Read { .. } => Vec::new(),
        };
        taken.into_iter().flat_map(answers).map(|(request, _)| request).collect()
    }

    /// Gives up all reads because the replica stops. Returns their tickets.
    pub(crate) fn give_up(&mut self) -> Vec<Ticket> {
        let in_rounds = std::mem::take(&mut self.rounds).into_values().flat_map(|round| round.waiters);
        let confirmed = std::mem::take(&mut self.confirmed).into_values().flatten();
        self.open = 0;
        std::mem::take(&mut self.waiting).into_iter().chain(in_rounds).chain(confirmed).filter_map(|waiter| waiter.ticket()).collect()
    }
}

impl Waiter {
    fn ticket(&self) -> Option<Ticket> {
        match self {
            Self::Read { ticket, .. } => Some(*ticket),
            Self::Settled { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(ticket: u64) -> Waiter {
        Waiter::Read { ticket: Ticket(ticket), since: Monotonic(0) }
    }

    fn tickets(waiters: Vec<Waiter>) -> Vec<Ticket> {
        waiters.iter().filter_map(Waiter::ticket).collect()
    }

    #[test]
    fn reads_share_a_round_and_wait_until_its_index_is_applied() {
        let mut reads = Reads::new(MemberId(1), 0);
        reads.add(read(1));
        reads.add(read(2));
        let context = reads.begin_round(Monotonic(0)).unwrap();
        assert_eq!(reads.begin_round(Monotonic(0)), None);
        reads.confirm(&context, 7);
        assert!(reads.take_ready(6).is_empty());
        assert_eq!(tickets(reads.take_ready(7)), [Ticket(1), Ticket(2)]);
        assert_eq!(reads.open, 0);
    }

    #[test]
    fn a_lost_round_is_started_again_with_a_new_context() {
        let mut reads = Reads::new(MemberId(1), 0);
        reads.add(read(1));
        let first = reads.begin_round(Monotonic(0)).unwrap();
        assert!(reads.tick(Monotonic(99), 100).is_empty());
        assert_eq!(reads.begin_round(Monotonic(99)), None);
        reads.tick(Monotonic(100), 100);
        let second = reads.begin_round(Monotonic(100)).unwrap();
        assert_ne!(first, second);
        reads.confirm(&first, 3);
        assert!(reads.take_ready(9).is_empty(), "a late confirmation of the lost round confirms nothing");
        reads.confirm(&second, 4);
        assert_eq!(tickets(reads.take_ready(9)), [Ticket(1)]);
    }

    #[test]
    fn a_confirmation_from_an_earlier_run_confirms_nothing() {
        let context = {
            let mut before = Reads::new(MemberId(1), 1);
            before.add(read(1));
            before.begin_round(Monotonic(0)).unwrap()
        };
        let mut reads = Reads::new(MemberId(1), 2);
        reads.add(read(1));
        reads.begin_round(Monotonic(0)).unwrap();
        reads.confirm(&context, 1);
        assert!(reads.take_ready(9).is_empty());
    }

    #[test]
    fn a_read_without_a_leader_is_given_up_after_a_timeout() {
        let mut reads = Reads::new(MemberId(1), 0);
        reads.add(read(1));
        assert!(reads.tick(Monotonic(GIVE_UP_MS - 1), 100).is_empty());
        assert_eq!(reads.tick(Monotonic(GIVE_UP_MS), 100), [Ticket(1)]);
    }
}
