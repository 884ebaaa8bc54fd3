//! Linearizable reads, which wait until the leader has confirmed its leadership. One confirmation answers all waiting reads with one frozen state.

use std::sync::Arc;
use std::time::{Duration, Instant};

use roadstead_consensus::interface::Ticket;
use roadstead_core::state::State;

use super::answer::ReadError;
use super::message::PendingRead;

/// The time after which a confirmation is requested again. While leadership changes, Raft drops such requests without an answer.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(150);
/// The longest time that a confirmation is delayed to collect more reads. The delay ends early when the batch is as large as the previous
/// batch. Each confirmation needs a round of messages to all replicas, which costs more than the reads themselves.
const BATCH_WAIT: Duration = Duration::from_millis(2);
/// The most reads that wait at one replica.
const MAX_READS: usize = 20_000;

/// All waiting reads.
#[derive(Debug, Default)]
pub(super) struct ReadQueue {
    /// Reads for the next confirmation.
    next: Vec<PendingRead>,
    confirming: Option<Confirmation>,
    /// The number of reads that the last confirmation answered.
    last_batch: usize,
    /// The time at which the next confirmation is requested even if fewer than `last_batch` reads wait.
    batch_until: Option<Instant>,
}

/// A requested confirmation, and the reads that wait for it.
#[derive(Debug)]
struct Confirmation {
    ticket: Ticket,
    requested_at: Instant,
    reads: Vec<PendingRead>,
}

impl ReadQueue {
    pub(super) fn add(&mut self, read: PendingRead) {
        if self.len() >= MAX_READS {
            let _ = read.reply.send(Err(ReadError::Unavailable));
        } else {
            self.next.push(read);
        }
    }

    /// The number of waiting reads.
    pub(super) fn len(&self) -> usize {
        self.next.len() + self.confirming.as_ref().map_or(0, |confirmation| confirmation.reads.len())
    }

    /// When to request the next confirmation; `None` if a confirmation is requested already, or if no read waits.
    pub(super) fn confirm_at(&self, now: Instant) -> Option<Instant> {
        if self.confirming.is_some() || self.next.is_empty() {
            return None;
        }
        Some(if self.next.len() >= self.last_batch { now } else { self.batch_until.unwrap_or(now) })
    }

    /// Records that a confirmation was requested for all reads that wait now.
    pub(super) fn confirmation_requested(&mut self, ticket: Ticket) {
        let reads = std::mem::take(&mut self.next);
        self.confirming = Some(Confirmation { ticket, requested_at: Instant::now(), reads });
    }

    /// Answers the reads of a confirmation with `state`.
    pub(super) fn confirmed(&mut self, ticket: Ticket, state: &Arc<State>) {
        let Some(confirmation) = self.confirming.take_if(|confirmation| confirmation.ticket == ticket) else { return };
        (self.last_batch, self.batch_until) = (confirmation.reads.len(), Some(Instant::now() + BATCH_WAIT));
        for read in confirmation.reads {
            // The caller may have stopped waiting.
            let _ = read.reply.send(Ok(Arc::clone(state)));
        }
    }

    /// Moves the reads of a failed confirmation to the next confirmation.
    pub(super) fn confirmation_failed(&mut self, ticket: Ticket) {
        if let Some(mut confirmation) = self.confirming.take_if(|confirmation| confirmation.ticket == ticket) {
            self.next.append(&mut confirmation.reads);
        }
    }

    /// Moves the reads of a confirmation to the next confirmation after [`CONFIRM_TIMEOUT`], and answers reads that are past their deadline.
    pub(super) fn check_deadlines(&mut self, now: Instant) {
        let is_late = |confirmation: &mut Confirmation| now.duration_since(confirmation.requested_at) >= CONFIRM_TIMEOUT;
        if let Some(confirmation) = self.confirming.take_if(is_late) {
            self.next.extend(confirmation.reads);
        }
        for read in self.next.extract_if(.., |read| read.deadline <= now) {
            let _ = read.reply.send(Err(ReadError::Unavailable));
        }
    }

    /// Answers all reads, because the replica stops.
    pub(super) fn stop(&mut self) {
        let confirming = self.confirming.take().map_or_else(Vec::new, |confirmation| confirmation.reads);
        for read in self.next.drain(..).chain(confirming) {
            let _ = read.reply.send(Err(ReadError::Stopping));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    fn add(reads: &mut ReadQueue) {
        let (reply, _) = oneshot::channel();
        reads.add(PendingRead::new(Duration::from_secs(60), reply));
    }

    #[test]
    fn reads_wait_briefly_for_a_batch_as_large_as_the_last_batch() {
        let (mut reads, now) = (ReadQueue::default(), Instant::now());
        add(&mut reads);
        add(&mut reads);
        assert_eq!(reads.confirm_at(now), Some(now), "the first reads do not wait");
        reads.confirmation_requested(Ticket(1));
        add(&mut reads);
        assert_eq!(reads.confirm_at(now), None, "only one confirmation is requested at a time");
        reads.confirmed(Ticket(1), &Arc::default());
        let until = reads.confirm_at(now).unwrap();
        assert!(until > now && until <= Instant::now() + BATCH_WAIT);
        add(&mut reads);
        assert_eq!(reads.confirm_at(now), Some(now), "the batch is as large as the last batch");
    }
}
