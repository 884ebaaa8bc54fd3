//! Requests without an answer. They are queued until there is a leader, and then submitted to this replica's Raft or forwarded to the leader.
//!
//! If the outcome of a request with a request id is unknown, the request is submitted again until its deadline. The replicated table of request ids
//! prevents a second effect. A request that another replica has forwarded is never forwarded again.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use roadstead_consensus::interface::{Answer, Ticket};
use roadstead_consensus::member::MemberId;
use roadstead_core::model::Request;

use super::answer::{SubmitError, Submitted};
use super::message::{Reply, Submission};

/// The leader, as this replica knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leader {
    /// This replica.
    Local,
    /// This replica was elected, but does not accept requests yet.
    LocalStarting,
    /// Another replica.
    Remote(MemberId),
    /// There is no leader.
    Unknown,
}

/// A request without an answer.
#[derive(Debug)]
struct Pending {
    request: Arc<Request>,
    deadline: Instant,
    reply: Reply,
    /// The leader that the request was forwarded to.
    forwarded_to: Option<MemberId>,
    /// Whether an earlier attempt ended with an unknown outcome.
    maybe_done: bool,
}

/// This replica's ticket for a request, and the request to forward to the leader.
pub(super) type Forward = (u64, Arc<Request>);

/// All requests without an answer.
#[derive(Debug)]
pub(super) struct Router {
    /// Requests that wait to be submitted.
    queued: VecDeque<Pending>,
    /// Requests that failed and are queued again at the next tick or change of leader.
    to_retry: Vec<Pending>,
    /// Requests that were submitted, by ticket.
    submitted: HashMap<u64, Pending>,
    /// The number of `submitted` requests that another replica works on.
    forwarded: usize,
    /// The number of waiting requests, which [`crate::handle::Handle`] limits.
    waiting: Arc<AtomicUsize>,
    next_ticket: u64,
}

impl Router {
    pub(super) fn new(waiting: Arc<AtomicUsize>) -> Self {
        Self { queued: VecDeque::new(), to_retry: Vec::new(), submitted: HashMap::new(), forwarded: 0, waiting, next_ticket: 0 }
    }

    /// A new ticket.
    pub(super) fn ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket(self.next_ticket)
    }

    pub(super) fn enqueue(&mut self, submission: Submission) {
        let Submission { request, deadline, reply } = submission;
        self.queued.push_back(Pending { request: Arc::new(request), deadline, reply, forwarded_to: None, maybe_done: false });
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Whether to forward the queued requests now. Returns false while fewer requests are queued than the leader is still processing. This
    /// avoids small batches, which cost more to forward than to decide.
    pub(super) fn should_forward(&self) -> bool {
        self.queued.len() >= self.forwarded
    }

    /// The number of requests without an answer.
    pub(super) fn len(&self) -> usize {
        self.queued.len() + self.to_retry.len() + self.submitted.len()
    }

    /// Takes at most `max` queued requests for this replica's Raft.
    pub(super) fn take_for_local(&mut self, max: usize) -> Vec<(Ticket, Request)> {
        let count = self.queued.len().min(max);
        let mut requests = Vec::with_capacity(count);
        for _ in 0..count {
            let Some(mut pending) = self.queued.pop_front() else { break };
            pending.forwarded_to = None;
            let ticket = self.ticket();
            requests.push((ticket, Request::clone(&pending.request)));
            self.submitted.insert(ticket.0, pending);
        }
        requests
    }

    /// Takes queued requests to forward to `leader`. Answers `NotLeader` to requests that other replicas have forwarded.
    pub(super) fn take_for_remote(&mut self, leader: MemberId) -> Vec<Forward> {
        let mut forwards = Vec::with_capacity(self.queued.len());
        while let Some(mut pending) = self.queued.pop_front() {
            if let Reply::Peer { ticket, done } = &pending.reply {
                let _ = done.send((*ticket, Answer::NotLeader { leader: Some(leader) }));
                self.count_off();
                continue;
            }
            pending.forwarded_to = Some(leader);
            let ticket = self.ticket();
            forwards.push((ticket.0, Arc::clone(&pending.request)));
            self.submitted.insert(ticket.0, pending);
            self.forwarded += 1;
        }
        forwards
    }

    /// Answers `NotLeader` to requests that other replicas have forwarded, because there is no leader. Requests of this replica's callers stay
    /// queued.
    pub(super) fn return_forwarded(&mut self) {
        let before = self.queued.len();
        self.queued.retain(|pending| match &pending.reply {
            Reply::Peer { ticket, done } => {
                let _ = done.send((*ticket, Answer::NotLeader { leader: None }));
                false
            }
            Reply::One(_) | Reply::Many { .. } => true,
        });
        self.waiting.fetch_sub(before - self.queued.len(), Ordering::Relaxed);
    }

    /// Handles an answer of this replica's Raft, or of the leader.
    pub(super) fn answer(&mut self, ticket: u64, answer: Answer) {
        let Some(mut pending) = self.take_submitted(ticket) else { return };
        if let Reply::Peer { ticket, done } = &pending.reply {
            let _ = done.send((*ticket, answer));
            self.count_off();
            return;
        }
        match answer {
            Answer::Outcome { outcome, revision } => self.finish(pending.reply, Ok((outcome, revision))),
            // The request had no effect.
            Answer::NotLeader { .. } => self.to_retry.push(pending),
            Answer::Unknown if pending.request.retry.is_some() => {
                pending.maybe_done = true;
                self.to_retry.push(pending);
            }
            Answer::Unknown => self.finish(pending.reply, Err(SubmitError::Unknown)),
            Answer::Overloaded { retry_after_ms } => self.give_up(pending, SubmitError::Overloaded { retry_after_ms }),
            Answer::Refused { why } => self.finish(pending.reply, Err(SubmitError::Refused { why })),
            Answer::Completed { .. } => {
                let why = "bug: a request got the answer to a change of the group".to_owned();
                self.finish(pending.reply, Err(SubmitError::Refused { why }));
            }
        }
    }

    /// Treats the outcome of a forwarded request as unknown if `is_lost` returns true for its leader.
    pub(super) fn fail_forwarded_to(&mut self, is_lost: impl Fn(MemberId) -> bool) {
        let lost: Vec<u64> =
            self.submitted.iter().filter(|(_, pending)| pending.forwarded_to.is_some_and(&is_lost)).map(|(ticket, _)| *ticket).collect();
        for ticket in lost {
            self.answer(ticket, Answer::Unknown);
        }
    }

    /// Queues failed requests again, in their old order and before all other requests.
    pub(super) fn requeue_failed(&mut self) {
        for pending in self.to_retry.drain(..).rev() {
            self.queued.push_front(pending);
        }
    }

    /// Answers requests past their deadline.
    pub(super) fn expire(&mut self, now: Instant) {
        let overdue: Vec<u64> = self.submitted.iter().filter(|(_, pending)| pending.deadline <= now).map(|(ticket, _)| *ticket).collect();
        for ticket in overdue {
            if let Some(pending) = self.take_submitted(ticket) {
                self.finish(pending.reply, Err(SubmitError::Unknown));
            }
        }
        let (overdue, queued): (VecDeque<_>, VecDeque<_>) = self.queued.drain(..).partition(|pending| pending.deadline <= now);
        self.queued = queued;
        for pending in overdue {
            self.give_up(pending, SubmitError::Unavailable);
        }
    }

    /// Answers all requests, because the replica stops.
    pub(super) fn stop(&mut self) {
        self.requeue_failed();
        while let Some(pending) = self.queued.pop_front() {
            self.give_up(pending, SubmitError::Stopping);
        }
        for (_, pending) in std::mem::take(&mut self.submitted) {
            self.finish(pending.reply, Err(SubmitError::Unknown));
        }
    }

    fn take_submitted(&mut self, ticket: u64) -> Option<Pending> {
        let pending = self.submitted.remove(&ticket)?;
        self.forwarded -= usize::from(pending.forwarded_to.is_some());
        Some(pending)
    }

    /// Answers with an error that means "no effect", unless an earlier attempt may have had one.
    fn give_up(&self, pending: Pending, error: SubmitError) {
        self.finish(pending.reply, Err(if pending.maybe_done { SubmitError::Unknown } else { error }));
    }

    fn finish(&self, reply: Reply, submitted: Submitted) {
        // The caller may have stopped waiting.
        match reply {
            Reply::One(done) => drop(done.send(submitted)),
            Reply::Many { key, done } => drop(done.send((key, submitted))),
            Reply::Peer { ticket, done } => drop(done.send((ticket, Answer::Unknown))),
        }
        self.count_off();
    }

    fn count_off(&self) {
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roadstead_core::model::{Ask, Owner, RequestId, Retry};
    use std::time::Duration;
    use tokio::sync::oneshot;

    const LEADER: MemberId = MemberId(7);

    fn enqueue(router: &mut Router, id: u128) -> oneshot::Receiver<Submitted> {
        let (reply, answer) = oneshot::channel();
        let retry = Some(Retry { id: RequestId(id), fingerprint: 1 });
        let request = Request { principal: Owner::new("client:test").unwrap(), retry, ask: Ask::WaiveFence { cluster: None } };
        router.waiting.fetch_add(1, Ordering::Relaxed);
        router.enqueue(Submission { request, deadline: Instant::now() + Duration::from_secs(60), reply: Reply::One(reply) });
        answer
    }

    #[test]
    fn queued_requests_wait_while_the_leader_works_on_more_requests() {
        let mut router = Router::new(Arc::default());
        let _answers: Vec<_> = (0..3).map(|id| enqueue(&mut router, id)).collect();
        assert!(router.should_forward(), "no request is forwarded yet");
        let forwarded = router.take_for_remote(LEADER);
        let _fourth = enqueue(&mut router, 3);
        assert!(!router.should_forward());
        router.answer(forwarded[0].0, Answer::Overloaded { retry_after_ms: 1 });
        router.answer(forwarded[1].0, Answer::Overloaded { retry_after_ms: 1 });
        assert!(router.should_forward(), "as many are queued as are forwarded");
    }

    #[test]
    fn requests_of_a_lost_leader_are_retried_with_the_same_request_id() {
        let mut router = Router::new(Arc::default());
        let mut answer = enqueue(&mut router, 1);
        let first = router.take_for_remote(LEADER);
        router.fail_forwarded_to(|at| at == LEADER);
        assert!(answer.try_recv().is_err(), "the caller still waits");
        router.requeue_failed();
        assert!(router.should_forward());
        let again = router.take_for_remote(MemberId(8));
        assert_eq!(again[0].1.retry, first[0].1.retry);
        assert_ne!(again[0].0, first[0].0, "a late answer of the lost leader must not match the new attempt");
    }

    #[test]
    fn a_request_that_a_lost_leader_may_have_committed_is_not_reported_as_without_effect() {
        let mut router = Router::new(Arc::default());
        let mut sent = enqueue(&mut router, 1);
        router.take_for_remote(LEADER);
        router.fail_forwarded_to(|at| at == LEADER);
        let mut unsent = enqueue(&mut router, 2);
        router.stop();
        assert!(matches!(sent.try_recv(), Ok(Err(SubmitError::Unknown))));
        assert!(matches!(unsent.try_recv(), Ok(Err(SubmitError::Stopping))));
    }
}
