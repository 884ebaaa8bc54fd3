//! Requests that wait to be decided, and requests in entries that are not yet applied, each with the tickets that await its answer.

use std::collections::{BTreeMap, VecDeque};

use roadstead_core::codec::bytes_in_entry;
use roadstead_core::model::{Batch, Outcome, Principal, Request, RequestId};

use crate::interface::Ticket;

/// Maximum number of entries that are proposed and not yet applied. A higher limit lets the leader wait less for disk and network. A lower
/// limit makes entries larger, which costs less per request.
pub(crate) const MAX_ENTRIES_IN_FLIGHT: usize = 16;
/// How often a request is decided before it is refused as overloaded. A request is decided again if an earlier entry has made its decision
/// outdated.
pub(crate) const MAX_DECISIONS: u8 = 8;
/// Milliseconds after which a caller may retry a request that was refused as overloaded: several entries are applied in that time.
pub(crate) const RETRY_AFTER_MS: u64 = 100;

/// A request without an answer.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    pub(crate) ticket: Ticket,
    pub(crate) request: Request,
    /// How often the request was decided.
    pub(crate) decisions: u8,
}

/// An entry that this leader has proposed.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// The entry's content, so that it need not be decoded again.
    pub(crate) batch: Batch,
    /// The request behind each command; `None` for the leader's own commands.
    pub(crate) requests: Vec<Option<PendingRequest>>,
    /// Requests that were decided on the same working copy and needed no command. They are answered when this entry is applied.
    pub(crate) settled: Vec<(PendingRequest, Outcome)>,
}

type Key = (RequestId, Principal);

/// Retries that arrived while the first request with the same id had no answer.
#[derive(Debug)]
struct Retries {
    fingerprint: u64,
    tickets: Vec<Ticket>,
}

/// All requests without an answer, in the order of their arrival.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    waiting: VecDeque<PendingRequest>,
    in_flight: VecDeque<Proposal>,
    by_id: BTreeMap<Key, Retries>,
    /// Number of tickets without an answer.
    open: usize,
}

/// The result of adding a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Added {
    /// The request waits, or will get the answer of an earlier request with the same id.
    Queued,
    /// Too many requests are open.
    Full,
    /// An open request has the same id and another body.
    IdReused,
}

impl Requests {
    /// Adds a request, unless `max` requests are already open.
    pub(crate) fn add(&mut self, ticket: Ticket, request: Request, max: usize) -> Added {
        if self.open >= max {
            return Added::Full;
        }
        if let Some(retry) = request.retry {
            let key = (retry.id, request.principal.clone());
            match self.by_id.get_mut(&key) {
                Some(known) if known.fingerprint != retry.fingerprint => return Added::IdReused,
                Some(known) => {
                    known.tickets.push(ticket);
                    self.open += 1;
                    return Added::Queued;
                }
                None => {
                    self.by_id.insert(key, Retries { fingerprint: retry.fingerprint, tickets: Vec::new() });
                }
            }
        }
        self.open += 1;
        self.waiting.push_back(PendingRequest { ticket, request, decisions: 0 });
        Added::Queued
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn entries_in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether an entry with the leader's own commands is in flight.
    pub(crate) fn own_commands_in_flight(&self) -> bool {
        self.in_flight.iter().any(|proposal| proposal.requests.iter().any(Option::is_none))
    }

    /// Removes and returns the requests for the next entry: at least one, at most `max`, and about `max_bytes` together.
    pub(crate) fn next(&mut self, max: usize, max_bytes: usize) -> Vec<PendingRequest> {
        let mut bytes = 0;
        let fits = |pending: &&PendingRequest| {
            let first = bytes == 0;
            bytes += bytes_in_entry(&pending.request);
            first || bytes <= max_bytes
        };
        let count = self.waiting.iter().take(max).take_while(fits).count();
        self.waiting.drain(..count).collect()
    }

    /// Puts requests back to the front of the queue, in their order.
    pub(crate) fn put_back(&mut self, requests: impl DoubleEndedIterator<Item = PendingRequest>) {
        for request in requests.rev() {
            self.waiting.push_front(request);
        }
    }

    pub(crate) fn proposed(&mut self, proposal: Proposal) {
        self.in_flight.push_back(proposal);
    }

    /// Removes and returns the proposal that became this entry, if this leader proposed the entry.
    pub(crate) fn take_proposal(&mut self, index: u64, term: u64) -> Option<Proposal> {
        self.in_flight.pop_front_if(|front| front.index == index && front.term == term)
    }

    /// Closes a request. Returns all tickets that await its answer: the request's own ticket, and the tickets of its retries.
    pub(crate) fn close(&mut self, pending: &PendingRequest) -> impl Iterator<Item = Ticket> + use<> {
        let retries = pending.request.retry.and_then(|retry| self.by_id.remove(&(retry.id, pending.request.principal.clone())));
        let others = retries.map(|retries| retries.tickets).unwrap_or_default();
        self.open -= 1 + others.len();
        std::iter::once(pending.ticket).chain(others)
    }

    /// Closes all requests. Returns first the tickets of proposed requests, which may still take effect, and then the tickets of requests
    /// that were never proposed.
    pub(crate) fn give_up(&mut self) -> (Vec<Ticket>, Vec<Ticket>) {
        let in_flight = std::mem::take(&mut self.in_flight).into_iter();
        let proposed: Vec<PendingRequest> =
            in_flight.flat_map(|p| p.requests.into_iter().flatten().chain(p.settled.into_iter().map(|(request, _)| request))).collect();
        let waiting = std::mem::take(&mut self.waiting);
        let unknown = proposed.iter().flat_map(|request| self.close(request)).collect();
        let not_proposed = waiting.iter().flat_map(|request| self.close(request)).collect();
        (unknown, not_proposed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roadstead_core::model::{Ask, Retry};

    fn request(id: u128, fingerprint: u64) -> Request {
        let principal = Principal::new("client:test").unwrap();
        Request { principal, retry: Some(Retry { id: RequestId(id), fingerprint }), ask: Ask::WaiveFence { cluster: None } }
    }

    #[test]
    fn a_retry_shares_the_answer_of_the_first_request() {
        let mut requests = Requests::default();
        assert_eq!(requests.add(Ticket(1), request(7, 1), 10), Added::Queued);
        assert_eq!(requests.add(Ticket(2), request(7, 1), 10), Added::Queued);
        assert_eq!(requests.add(Ticket(3), request(7, 2), 10), Added::IdReused);
        let next = requests.next(10, 1_000_000);
        assert_eq!(next.len(), 1);
        assert_eq!(requests.close(&next[0]).collect::<Vec<_>>(), [Ticket(1), Ticket(2)]);
        assert_eq!(requests.open, 0);
    }

    #[test]
    fn requests_in_flight_count_towards_the_limit() {
        let mut requests = Requests::default();
        requests.add(Ticket(1), request(1, 1), 2);
        requests.add(Ticket(2), request(2, 1), 2);
        let taken = requests.next(10, 1_000_000);
        assert_eq!(requests.add(Ticket(3), request(3, 1), 2), Added::Full);
        requests.close(&taken[0]).for_each(drop);
        assert_eq!(requests.add(Ticket(3), request(3, 1), 2), Added::Queued);
    }

    #[test]
    fn an_entry_is_limited_by_count_and_bytes_but_never_empty() {
        let mut requests = Requests::default();
        for n in 1..=5 {
            requests.add(Ticket(n), request(u128::from(n), 1), 10);
        }
        assert_eq!(requests.next(2, 1_000_000).len(), 2);
        assert_eq!(requests.next(10, 1).len(), 1);
        assert_eq!(requests.next(10, 1_000_000).len(), 2);
    }

    #[test]
    fn giving_up_separates_proposed_from_waiting_requests() {
        let mut requests = Requests::default();
        requests.add(Ticket(1), request(1, 1), 10);
        requests.add(Ticket(2), request(1, 1), 10);
        let pending = requests.next(10, 1_000_000).into_iter().map(Some).collect();
        let batch = Batch { level: roadstead_core::model::FIRST_LEVEL, time: roadstead_core::model::Timestamp(0), commands: Vec::new() };
        requests.proposed(Proposal { index: 5, term: 2, batch, requests: pending, settled: Vec::new() });
        requests.add(Ticket(3), request(3, 1), 10);
        assert_eq!(requests.give_up(), (vec![Ticket(1), Ticket(2)], vec![Ticket(3)]));
        assert_eq!((requests.open, requests.by_id.len()), (0, 0));
    }
}
