//! Applies committed entries, reports them to the driver, and answers the requests in them.

use std::sync::Arc;

use raft::StateRole;
use raft::eraftpb::Entry;
use roadstead_core::apply::Applied;
use roadstead_core::model::Batch;

use super::Replica;
use crate::interface::Output;
use crate::member::MemberChange;
use crate::requests::Proposal;
use crate::state_machine::{Content, Effect};

impl Replica {
    pub(super) fn apply_entries(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            let (index, size) = (entry.index, entry.data.len() as u64);
            self.apply_entry(&entry);
            if self.stopped {
                return;
            }
            let (level, supported) = (self.state().level().0, self.config.supported_level.0);
            if level > supported {
                return self.fail(format!(
                    "entry {index} raises the group's feature level to {level}, but this build supports only level {supported}: upgrade it"
                ));
            }
            self.snapshots.bytes_since += size;
            self.raw.advance_apply_to(index);
            self.check_digest(index);
        }
        self.snapshots.applied(self.state().revision().index);
    }

    fn apply_entry(&mut self, entry: &Entry) {
        let own = self.requests.take_proposal(entry.index, entry.term);
        if let Some(proposal) = own {
            let applied = self.machine.apply_batch(entry.index, &proposal.batch);
            self.report_applied(entry.index, &applied, &proposal.batch, true);
            self.answer_proposal(proposal, &applied);
            self.removals_proven(entry.index);
            return;
        }
        match self.machine.decode(entry, self.config.supported_level) {
            Err(why) => self.fail(why),
            Ok(Content::Batch(batch)) => {
                let applied = self.machine.apply_batch(entry.index, &batch);
                self.report_applied(entry.index, &applied, &batch, false);
                self.start_deciding_in_term(entry.term);
                // raft-rs replaces a change of members by an empty entry if another change is in progress.
                self.finish_member_change(entry.index, Err("another change of members was in progress; try again".to_owned()));
            }
            Ok(content) => {
                let (applied, effect) = self.machine.apply_other(entry.index, content);
                let batch = self.machine.empty_batch();
                self.handle_effect(entry.index, &applied, &batch, effect);
            }
        }
    }

    fn handle_effect(&mut self, index: u64, applied: &Arc<Applied>, batch: &Batch, effect: Effect) {
        match effect {
            Effect::StateReplaced => {
                let (revision, time) = (applied.revision, self.state().time());
                self.clock.saw(time, self.now);
                for problem in &applied.alarms {
                    self.alarm(problem.clone());
                }
                self.outputs.push(Output::StateReplaced { revision, time });
                self.finish_restore(index, Ok(revision));
            }
            Effect::RestoreFailed(why) => {
                self.report_applied(index, applied, batch, false);
                self.finish_restore(index, Err(why));
            }
            Effect::None => self.report_applied(index, applied, batch, false),
            Effect::ChangeSkipped(why) => {
                self.report_applied(index, applied, batch, false);
                self.finish_member_change(index, Err(why));
            }
            Effect::MembersChanged(change) => {
                self.report_applied(index, applied, batch, false);
                self.apply_member_change(&change);
                self.finish_member_change(index, Ok(applied.revision));
            }
        }
    }

    /// Makes raft-rs use the new members immediately, before raft-rs handles other work.
    fn apply_member_change(&mut self, change: &MemberChange) {
        if let Err(e) = self.raw.apply_conf_change(&change.encode()) {
            return self.fail(format!("broken invariant: raft-rs refuses a valid change of members: {e}"));
        }
        let MemberChange::Remove { id } = change else { return };
        if *id != self.id {
            return self.member_removed(*id);
        }
        // Make a removed leader a follower. raft-rs would let it continue to lead, and would panic when its log grows.
        if self.raw.raft.state == StateRole::Leader {
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, raft::INVALID_ID);
        }
        // This removed member continues to vote until the leader lets it stop: members that have not applied the removal still need its
        // vote.
    }

    /// Reports an applied entry to the driver, the clock and, on a leader, the working copy.
    fn report_applied(&mut self, index: u64, applied: &Arc<Applied>, batch: &Batch, own: bool) {
        let time = self.state().time();
        self.clock.saw(time, self.now);
        self.snapshots.changes_since += applied.changes.len() as u64;
        self.outputs.push(Output::Applied { index, time, applied: Arc::clone(applied) });
        if let Some(leadership) = &mut self.leadership {
            leadership.entry_applied(&self.machine.state, batch, applied, own, time);
        }
    }

    /// Answers all requests of an applied proposal. Requests whose decision was outdated wait to be decided again.
    fn answer_proposal(&mut self, proposal: Proposal, applied: &Applied) {
        let Proposal { requests, settled, .. } = proposal;
        let revision = applied.revision;
        self.answer_settled(settled, revision);
        let outcomes = applied.outcomes.iter().cloned();
        let mut outdated = Vec::new();
        for (request, outcome) in requests.into_iter().zip(outcomes) {
            outdated.extend(request.and_then(|request| self.answer_unless_stale(request, outcome, revision)));
        }
        self.requests.put_back(outdated.into_iter());
    }
}
