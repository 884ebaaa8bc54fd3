//! Restores a backup: the leader sends the backup through the log in chunks, and all replicas switch to the backup at the same log entry.
//!
//! See docs/decisions/0005-restore.md. Nothing else is proposed until the restore is done; requests wait.

use roadstead_core::codec;
use roadstead_core::model::{Batch, Command, Envelope, Incarnation, Revision};
use roadstead_core::state::State;

use super::{MAX_UNCOMMITTED_BYTES, Replica};
use crate::interface::{Answer, Ticket};
use crate::leadership::Restore;
use crate::state_machine::Mark;

impl Replica {
    pub(super) fn begin_restore(&mut self, ticket: Ticket, backup: &State, chunks: Vec<Vec<u8>>) {
        let Some(leadership) = self.leadership.as_mut().filter(|leadership| leadership.decides()) else {
            let leader = self.leader_id();
            return self.answer(ticket, Answer::NotLeader { leader });
        };
        let refusal = if leadership.restore.is_some() {
            Some("another restore is in progress; try again when it is done".to_owned())
        } else if leadership.proposed_change.is_some() {
            Some("a change of members is in progress; try again when it is done".to_owned())
        } else if chunks.is_empty() {
            Some("the backup is empty; use another one".to_owned())
        } else if backup.level() > self.config.supported_level {
            Some(format!(
                "the backup has feature level {}, but this build supports only level {}: upgrade it",
                backup.level().0,
                self.config.supported_level.0
            ))
        } else {
            None
        };
        if let Some(why) = refusal {
            return self.answer(ticket, Answer::Refused { why });
        }
        leadership.restore = Some(Restore {
            ticket,
            chunks: chunks.into(),
            begun: false,
            switch: None,
            incarnation: backup.incarnation(),
            level: backup.level(),
            time: backup.time(),
        });
    }

    /// Proposes as many chunks as may be in flight, and after the last chunk the entry that switches to the backup.
    pub(super) fn propose_restore(&mut self) {
        let state = &self.machine.state;
        let Some(restore) = self.leadership.as_mut().and_then(|leadership| leadership.restore.as_mut()) else { return };
        let room = |raw: &raft::RawNode<_>| (raw.raft.uncommitted_size() as u64) < MAX_UNCOMMITTED_BYTES / 2;
        while room(&self.raw)
            && let Some(chunk) = restore.chunks.pop_front()
        {
            let mark = if restore.begun { Mark::NextChunk } else { Mark::FirstChunk };
            if self.raw.propose(vec![mark as u8], chunk.clone()).is_err() {
                restore.chunks.push_front(chunk);
                return;
            }
            restore.begun = true;
        }
        if !restore.chunks.is_empty() || restore.switch.is_some() {
            return;
        }
        let incarnation = Incarnation(restore.incarnation.0.max(state.incarnation().0).saturating_add(1));
        let level = state.level().max(restore.level);
        let time = self.clock.at(self.now).max(restore.time);
        let mut commands = Vec::new();
        if restore.level < level {
            commands.push(Command::RaiseLevel { level });
        }
        commands.push(Command::Incarnate { incarnation });
        #[cfg(feature = "sabotage")]
        if self.config.sabotage == Some(crate::config::Sabotage::ForgetFence) {
            commands.push(Command::WaiveFence { cluster: None });
        }
        let commands = commands.into_iter().map(|command| Envelope { principal: self.id.principal(), retry: None, command }).collect();
        let batch = codec::encode_batch(&Batch { level: self.machine.state.level(), time, commands });
        if self.raw.propose(vec![Mark::Switch as u8], batch).is_ok()
            && let Some(restore) = self.leadership.as_mut().and_then(|leadership| leadership.restore.as_mut())
        {
            restore.switch = Some(self.raw.raft.raft_log.last_index());
        }
    }

    /// Called when the entry that switches to the backup was applied. The entry has replaced the state, or the restore has failed.
    pub(super) fn finish_restore(&mut self, index: u64, result: Result<Revision, String>) {
        let state = &self.machine.state;
        let Some(leadership) = &mut self.leadership else { return };
        if result.is_ok() {
            leadership.start_deciding(state);
        }
        let Some(restore) = leadership.restore.take_if(|restore| restore.switch == Some(index)) else { return };
        self.answer_result(restore.ticket, result);
    }
}
