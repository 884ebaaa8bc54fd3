//! Queues arriving requests and reads, and serves linearizable reads.

use raft::StateRole;
use roadstead_core::model::{Outcome, Rejection, Request};

use super::Replica;
use crate::interface::{Answer, Output, Ticket};
use crate::reads::Waiter;
use crate::requests::{Added, RETRY_AFTER_MS};

impl Replica {
    pub(super) fn queue_requests(&mut self, requests: Vec<(Ticket, Request)>) {
        let leader = self.leader_id();
        for (ticket, request) in requests {
            if self.leadership.is_none() {
                self.answer(ticket, Answer::NotLeader { leader });
                continue;
            }
            match self.requests.add(ticket, request, self.config.max_waiting) {
                Added::Queued => {}
                Added::Full => self.answer(ticket, Answer::Overloaded { retry_after_ms: RETRY_AFTER_MS }),
                Added::IdReused => {
                    let outcome = Outcome::Rejected(Rejection::RequestIdReused);
                    self.answer(ticket, Answer::Outcome { outcome, revision: self.state().revision() });
                }
            }
        }
    }

    pub(super) fn queue_read(&mut self, ticket: Ticket) {
        if !self.reads.add(Waiter::Read { ticket, since: self.now }) {
            self.answer(ticket, Answer::Overloaded { retry_after_ms: RETRY_AFTER_MS });
        }
    }

    /// Starts a read-index round for waiting reads, if a leader is known that can confirm the round.
    pub(super) fn request_read_index(&mut self) {
        let raft = &self.raw.raft;
        let can_ask = if raft.state == StateRole::Leader { raft.commit_to_current_term() } else { raft.leader_id != raft::INVALID_ID };
        if can_ask && let Some(context) = self.reads.begin_round(self.now) {
            self.raw.read_index(context);
        }
    }

    pub(super) fn serve_confirmed_reads(&mut self) {
        let revision = self.state().revision();
        for waiter in self.reads.take_ready(revision.index) {
            match waiter {
                Waiter::Read { ticket, .. } => self.outputs.push(Output::ReadReady { ticket, revision }),
                Waiter::Settled { answers, .. } => self.answer_settled(answers, revision),
            }
        }
    }
}
