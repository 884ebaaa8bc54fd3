//! The work of a leader: it decides requests on the working copy, proposes the decisions as log entries, and answers the requests when the
//! entries are applied.
//!
//! A leader decides only after it has applied the first entry of its own term. Until then its state may lack writes that the previous
//! leader acknowledged.

use raft::StateRole;
use roadstead_core::codec;
use roadstead_core::decide::{Contacts, Decision, WorkingCopy};
use roadstead_core::model::{Batch, ClusterId, Command, Envelope, FeatureLevel, Outcome, Rejection, Revision, Timestamp};

use super::{MAX_UNCOMMITTED_BYTES, Replica};
use crate::interface::Answer;
use crate::leadership::Leadership;
use crate::reads::Waiter;
use crate::requests::{MAX_DECISIONS, MAX_ENTRIES_IN_FLIGHT, PendingRequest, Proposal, RETRY_AFTER_MS};

impl Replica {
    /// Begins to lead if raft-rs has just made this replica the leader.
    pub(super) fn start_leading_if_elected(&mut self) {
        let (leads, term) = (self.raw.raft.state == StateRole::Leader, self.raw.raft.term);
        if leads && self.leadership.as_ref().is_some_and(|leadership| leadership.term != term) {
            self.stop_leading();
        }
        if leads && self.leadership.is_none() {
            self.leadership = Some(Leadership::new(term));
            #[cfg(feature = "sabotage")]
            if self.config.sabotage == Some(crate::config::Sabotage::DecideBeforeFirstEntry) {
                self.start_deciding_in_term(term);
            }
        }
    }

    /// Called when an entry of `term` is applied. If this replica is the leader of `term`, it may decide requests from now on.
    pub(super) fn start_deciding_in_term(&mut self, term: u64) {
        if let Some(leadership) = self.leadership.as_mut().filter(|leadership| leadership.term == term && !leadership.decides()) {
            leadership.start_deciding(&self.machine.state);
        }
    }

    pub(super) fn stop_leading_if_deposed(&mut self) {
        let raft = &self.raw.raft;
        if self.leadership.as_ref().is_some_and(|leadership| raft.state != StateRole::Leader || raft.term != leadership.term) {
            self.stop_leading();
        }
    }

    /// Drops the leader's data and answers all waiting callers. Requests that were proposed may still take effect, so their answer is
    /// `Unknown`.
    pub(super) fn stop_leading(&mut self) {
        let Some(leadership) = self.leadership.take() else { return };
        self.snapshots.forget_all_peers();
        let leader = self.leader_id().filter(|leader| *leader != self.id);
        let (unknown, mut not_proposed) = self.requests.give_up();
        for request in self.reads.take_settled() {
            not_proposed.extend(self.requests.close(&request));
        }
        not_proposed.extend(leadership.queued_changes.into_iter().filter_map(|queued| queued.ticket));
        let proposed_change = leadership.proposed_change.and_then(|proposed| proposed.ticket).into_iter();
        let begun = proposed_change.chain(leadership.restore.map(|restore| restore.ticket));
        for ticket in unknown.into_iter().chain(begun) {
            self.answer(ticket, Answer::Unknown);
        }
        for ticket in not_proposed {
            self.answer(ticket, Answer::NotLeader { leader });
        }
    }

    /// Proposes waiting restores, changes of members and requests, as far as limits allow.
    pub(super) fn propose_pending(&mut self) {
        self.start_leading_if_elected();
        self.stop_leading_if_deposed();
        let in_flight = self.requests.entries_in_flight();
        let Some(leadership) = self.leadership.as_mut().filter(|leadership| leadership.decides()) else { return };
        if leadership.working_is_stale && in_flight == 0 {
            leadership.working = Some(WorkingCopy::new(&self.machine.state));
            leadership.working_is_stale = false;
        }
        self.propose_restore();
        self.propose_member_change();
        self.prove_removals();
        while self.requests.has_waiting() && self.may_propose() {
            let requests = self.requests.next(self.config.max_batch, self.config.max_entry_bytes);
            self.decide(requests);
        }
    }

    /// Whether this replica may decide requests now and raft-rs would accept a new entry.
    pub(super) fn may_propose(&self) -> bool {
        let may_decide = |leadership: &Leadership| leadership.decides() && !leadership.working_is_stale && leadership.restore.is_none();
        let ready = self.leadership.as_ref().is_some_and(may_decide);
        let raft = &self.raw.raft;
        let room =
            (raft.uncommitted_size() as u64) < MAX_UNCOMMITTED_BYTES / 2 && self.requests.entries_in_flight() < MAX_ENTRIES_IN_FLIGHT;
        ready && room && raft.lead_transferee.is_none()
    }

    fn decide(&mut self, requests: Vec<PendingRequest>) {
        let time = self.clock.at(self.now);
        let (mut commands, mut proposed, mut settled) =
            (Vec::with_capacity(requests.len()), Vec::with_capacity(requests.len()), Vec::new());
        let Some(working) = self.leadership.as_mut().and_then(|leadership| leadership.working.as_mut()) else { return };
        for mut pending in requests {
            pending.decisions += 1;
            match working.decide(&self.machine.state, &pending.request, time) {
                Ok(Decision::Propose(command)) => {
                    commands.push(Envelope { principal: pending.request.principal.clone(), retry: pending.request.retry, command });
                    proposed.push(Some(pending));
                }
                Ok(Decision::Answer(outcome)) => settled.push((pending, outcome)),
                Err(rejection) => settled.push((pending, Outcome::Rejected(rejection))),
            }
        }
        if commands.is_empty() {
            // These outcomes wait like linearizable reads. They are valid only if this replica still leads, and only after it has applied
            // every entry that the working copy counts.
            self.reads.add(Waiter::Settled { answers: settled, after: self.raw.raft.raft_log.last_index() });
        } else {
            self.propose(time, commands, proposed, settled);
        }
    }

    /// Proposes an entry without commands. Returns its index if raft-rs accepts it.
    pub(super) fn propose_empty_entry(&mut self) -> Option<u64> {
        let before = self.raw.raft.raft_log.last_index();
        self.propose(self.clock.at(self.now), Vec::new(), Vec::new(), Vec::new());
        Some(self.raw.raft.raft_log.last_index()).filter(|index| *index > before)
    }

    fn propose(
        &mut self,
        time: Timestamp,
        commands: Vec<Envelope>,
        requests: Vec<Option<PendingRequest>>,
        settled: Vec<(PendingRequest, Outcome)>,
    ) {
        let batch = Batch { level: self.machine.state.level(), time, commands };
        let data = codec::encode_batch(&batch);
        if self.raw.propose(Vec::new(), data).is_err() {
            if let Some(leadership) = &mut self.leadership {
                leadership.working_is_stale = true;
            }
            let dropped: Vec<PendingRequest> =
                requests.into_iter().flatten().chain(settled.into_iter().map(|(request, _)| request)).collect();
            self.requests.put_back(dropped.into_iter());
            return;
        }
        self.clock.saw(time, self.now);
        #[allow(unused_mut)] // only the feature `sabotage` changes this variable
        let mut proposal = Proposal { index: self.raw.raft.raft_log.last_index(), term: self.raw.raft.term, batch, requests, settled };
        #[cfg(feature = "sabotage")]
        self.sabotage_proposal(&mut proposal);
        self.requests.proposed(proposal);
    }

    #[cfg(feature = "sabotage")]
    fn sabotage_proposal(&mut self, proposal: &mut Proposal) {
        use crate::config::Sabotage;
        if self.config.sabotage == Some(Sabotage::CountWithoutReservations)
            && let Some(leadership) = &mut self.leadership
        {
            leadership.working = Some(WorkingCopy::new(&self.machine.state));
        }
        if self.config.sabotage == Some(Sabotage::AnswerBeforeCommit) {
            let mut ahead = self.machine.state.clone();
            let applied = roadstead_core::apply::apply(&mut ahead, proposal.index, &proposal.batch);
            for (request, outcome) in proposal.requests.iter_mut().zip(applied.outcomes) {
                if let Some(request) = request.take() {
                    self.answer_request(&request, &Answer::Outcome { outcome, revision: applied.revision });
                }
            }
        }
    }

    /// Gives an answer to every ticket that waits for this request.
    pub(super) fn answer_request(&mut self, request: &PendingRequest, answer: &Answer) {
        for ticket in self.requests.close(request) {
            self.answer(ticket, answer.clone());
        }
    }

    pub(super) fn answer_settled(&mut self, settled: Vec<(PendingRequest, Outcome)>, revision: Revision) {
        for (request, outcome) in settled {
            self.answer_request(&request, &Answer::Outcome { outcome, revision });
        }
    }

    /// Answers a request. If an earlier entry has made the decision stale, returns the request instead, so that it can be decided again.
    /// After `MAX_DECISIONS` decisions, answers `Overloaded` instead.
    pub(super) fn answer_unless_stale(&mut self, request: PendingRequest, outcome: Outcome, revision: Revision) -> Option<PendingRequest> {
        if outcome != Outcome::Rejected(Rejection::Stale) {
            self.answer_request(&request, &Answer::Outcome { outcome, revision });
            return None;
        }
        if request.decisions < MAX_DECISIONS {
            return Some(request);
        }
        self.answer_request(&request, &Answer::Overloaded { retry_after_ms: RETRY_AFTER_MS });
        None
    }

    /// Proposes commands without a request: placing pending tenants, expiring records, raising the feature level. Only one such entry is in
    /// flight at a time.
    pub(super) fn propose_own_commands(&mut self) {
        if self.requests.own_commands_in_flight() || !self.may_propose() {
            return;
        }
        let time = self.clock.at(self.now);
        let raise = self.level_to_raise();
        let principal = self.id.principal();
        let Some(leadership) = &mut self.leadership else { return };
        let Some(working) = leadership.working.as_mut() else { return };
        let mut commands = working.advance(&self.machine.state, &leadership.contacts, time);
        commands.extend(raise.map(|level| Envelope { principal, retry: None, command: Command::RaiseLevel { level } }));
        if !commands.is_empty() {
            let requests = commands.iter().map(|_| None).collect();
            self.propose(time, commands, requests, Vec::new());
        }
        self.promote_learners();
    }

    /// The highest level that every member supports, if it is above the group's current level.
    fn level_to_raise(&self) -> Option<FeatureLevel> {
        let all: Option<Vec<_>> = self.machine.membership.ids().into_iter().map(|id| self.level_of(id)).collect();
        all?.into_iter().min().filter(|level| *level > self.machine.state.level())
    }

    /// When each cluster's agent last made contact in this term, and the current replicated time. `None` unless this replica leads and
    /// decides requests.
    #[must_use]
    pub fn contacts(&self) -> Option<(&Contacts, Timestamp)> {
        let leadership = self.leadership.as_ref().filter(|leadership| leadership.decides())?;
        Some((&leadership.contacts, self.clock.at(self.now)))
    }

    pub(super) fn record_agent_contact(&mut self, cluster: ClusterId) {
        let time = self.clock.at(self.now);
        if let Some(leadership) = &mut self.leadership {
            leadership.contacts.last_contact.insert(cluster, time);
        }
    }
}
