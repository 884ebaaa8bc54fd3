//! Transfers leadership to another voter.

use raft::StateRole;

use super::Replica;
use crate::interface::{Answer, Ticket};
use crate::leadership::{Transfer, TransferReason};
use crate::member::MemberId;

/// Milliseconds after which a transfer is given up if no new leader is known.
const TIMEOUT_MS: u64 = 5_000;

impl Replica {
    /// Starts a transfer to the given voter, or to the voter with the longest log.
    pub(super) fn transfer_leadership(&mut self, ticket: Ticket, to: Option<MemberId>, reason: TransferReason) {
        if self.leadership.is_none() {
            return self.answer_not_leader(ticket);
        }
        let result = match to.or_else(|| self.best_voter()) {
            _ if self.transfer.is_some() => Err("a leadership transfer is already in progress; try again when it is done".to_owned()),
            None => Err("no other voter is active; start one, or add a member".to_owned()),
            Some(to) if to == self.id => Ok(self.state().revision()),
            Some(to) if !self.machine.membership.voters.contains_key(&to) => {
                Err(format!("member {to} is not a voter; only a voter can become the leader"))
            }
            Some(to) => {
                self.raw.transfer_leader(to.0);
                self.transfer = Some(Transfer { ticket, to, since: self.now, reason });
                return;
            }
        };
        self.answer_result(ticket, result);
    }

    /// The other voter with the longest log. Only voters that were recently active are considered.
    fn best_voter(&self) -> Option<MemberId> {
        let matched = |id: &MemberId| self.raw.raft.prs().get(id.0).filter(|p| p.recent_active).map(|p| p.matched);
        let others = self.machine.membership.voters.keys().filter(|id| **id != self.id);
        others.filter_map(|id| matched(id).map(|matched| (matched, *id))).max().map(|(_, id)| id)
    }

    /// Answers the caller of a transfer when the new leader is known, or after a timeout.
    pub(super) fn finish_transfer(&mut self) {
        let Some(transfer) = &self.transfer else { return };
        let raft = &self.raw.raft;
        let leader = self.leader_id();
        let leads = raft.state == StateRole::Leader;
        let timed_out = transfer.since.0 + TIMEOUT_MS <= self.now.0;
        if (leads && raft.lead_transferee.is_some()) || (!leads && leader.is_none() && !timed_out) {
            return;
        }
        let Some(Transfer { ticket, to, reason, .. }) = self.transfer.take() else { return };
        let answer = match leader {
            Some(leader) if leader == self.id => {
                Answer::Refused { why: format!("member {to} did not take over leadership in time; check that it runs, and try again") }
            }
            Some(leader) if reason == TransferReason::LeaderIsRemoved => Answer::NotLeader { leader: Some(leader) },
            Some(leader) if leader == to => Answer::Completed { revision: self.state().revision() },
            Some(leader) => Answer::Refused { why: format!("member {leader} became the leader instead of member {to}") },
            None => Answer::Unknown,
        };
        self.answer(ticket, answer);
    }
}
