//! The effect of committed entries: a batch changes the state, a configuration change changes the members, a restore replaces the state.
//!
//! Deterministic: the same entries give the same state and the same members on every replica. This module does not know which replica
//! leads, or which caller sent a request.
//!
//! A restore sends a backup through the log as marked entries, with one chunk each. A last marked entry switches to the backup. Any other
//! entry in between cancels the restore, for example the first entry of a new leader. A cancelled restore does not change the state.

use std::sync::Arc;

use protobuf::Message as _;
use raft::eraftpb::{ConfChange, Entry, EntryType};
use roadstead_core::apply::{Applied, apply};
use roadstead_core::codec;
use roadstead_core::model::{Batch, FeatureLevel};
use roadstead_core::state::{SnapshotReader, State};

use crate::member::{MemberChange, Membership};

/// Marks a log entry as part of a restore. The mark is the first byte of the entry's context. Other entries have no context.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Mark {
    FirstChunk = 1,
    NextChunk = 2,
    /// The backup is complete: switch to the backup, and then apply the batch in this entry.
    Switch = 3,
}

/// A decoded entry.
#[derive(Debug)]
pub(crate) enum Content {
    /// Decided commands. A new leader's first entry has no commands.
    Batch(Batch),
    MemberChange(MemberChange),
    /// A chunk of a backup.
    Chunk {
        first: bool,
        bytes: bytes::Bytes,
    },
    /// Switch to the received backup, and then apply this batch.
    Switch(Batch),
}

/// The effect of an entry, in addition to [`Applied`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    None,
    MembersChanged(MemberChange),
    /// The change of members was no longer valid, so it was skipped. The text is the reason.
    ChangeSkipped(String),
    /// A backup has replaced the state.
    StateReplaced,
    /// The backup was damaged or incomplete, and the state was not replaced. The text contains the details.
    RestoreFailed(String),
}

/// State and members as of the last applied entry.
pub(crate) struct StateMachine {
    pub(crate) state: State,
    pub(crate) membership: Membership,
    /// The chunks of a backup that have been received so far.
    restoring: Option<SnapshotReader>,
    /// Deliberate fault, which the simulator must find: `apply` does not check the leader's decisions.
    #[cfg(feature = "sabotage")]
    pub(crate) unchecked: bool,
}

impl StateMachine {
    pub(crate) fn new(state: State, membership: Membership) -> Self {
        Self {
            state,
            membership,
            restoring: None,
            #[cfg(feature = "sabotage")]
            unchecked: false,
        }
    }

    /// Replaces the state and the members by a peer's snapshot.
    pub(crate) fn replace(&mut self, state: State, membership: Membership) {
        (self.state, self.membership, self.restoring) = (state, membership, None);
    }

    /// Whether chunks of a backup have been received. No snapshot may be taken then, because the chunks exist only in the log.
    pub(crate) fn is_restoring(&self) -> bool {
        self.restoring.is_some()
    }

    /// Decodes an entry.
    ///
    /// # Errors
    /// A message if this build cannot decode the entry. The replica must stop, because other replicas may have applied the entry.
    pub(crate) fn decode(&self, entry: &Entry, supported: FeatureLevel) -> Result<Content, String> {
        let broken = |problem: String| format!("entry {} cannot be decoded: {problem}", entry.index);
        match entry.get_entry_type() {
            EntryType::EntryConfChange => {
                let change = ConfChange::parse_from_bytes(&entry.data).map_err(|e| broken(e.to_string()))?;
                return MemberChange::decode(&change).map(Content::MemberChange).map_err(broken);
            }
            EntryType::EntryConfChangeV2 => return Err(broken("it is a joint configuration change, which no replica proposes".to_owned())),
            EntryType::EntryNormal => {}
        }
        let batch = |bytes: &[u8]| {
            let batch = codec::decode_batch(bytes).map_err(|e| broken(e.to_string()))?;
            if batch.level > supported {
                return Err(broken(format!(
                    "it was written at feature level {}, but this build supports only level {}: upgrade it",
                    batch.level.0, supported.0
                )));
            }
            Ok(batch)
        };
        match entry.context.first().copied() {
            None if entry.data.is_empty() => Ok(Content::Batch(self.empty_batch())),
            None => batch(&entry.data).map(Content::Batch),
            Some(mark) if mark == Mark::FirstChunk as u8 => Ok(Content::Chunk { first: true, bytes: entry.data.clone() }),
            Some(mark) if mark == Mark::NextChunk as u8 => Ok(Content::Chunk { first: false, bytes: entry.data.clone() }),
            Some(mark) if mark == Mark::Switch as u8 => batch(&entry.data).map(Content::Switch),
            Some(mark) => Err(broken(format!("it has the unknown mark {mark}"))),
        }
    }

    /// Applies decided commands.
    pub(crate) fn apply_batch(&mut self, index: u64, batch: &Batch) -> Arc<Applied> {
        self.restoring = None;
        #[cfg(feature = "sabotage")]
        {
            self.state.unchecked = self.unchecked;
        }
        Arc::new(apply(&mut self.state, index, batch))
    }

    /// Applies the content of any entry. The state's revision always advances to `index`.
    pub(crate) fn apply_other(&mut self, index: u64, content: Content) -> (Arc<Applied>, Effect) {
        match content {
            Content::Batch(batch) => (self.apply_batch(index, &batch), Effect::None),
            Content::MemberChange(change) => {
                let effect = match self.membership.with(&change) {
                    Ok(changed) => {
                        self.membership = changed;
                        Effect::MembersChanged(change)
                    }
                    Err(why) => Effect::ChangeSkipped(why),
                };
                (self.apply_batch(index, &self.empty_batch()), effect)
            }
            Content::Chunk { first, bytes } => {
                let reader = if first { Some(SnapshotReader::default()) } else { self.restoring.take() };
                let applied = self.apply_batch(index, &self.empty_batch());
                self.restoring = reader.and_then(|mut reader| reader.push(&bytes).is_ok().then_some(reader));
                (applied, Effect::None)
            }
            Content::Switch(batch) => self.switch(index, &batch),
        }
    }

    fn switch(&mut self, index: u64, batch: &Batch) -> (Arc<Applied>, Effect) {
        let restored = match self.restoring.take() {
            Some(reader) => reader.finish().map_err(|e| format!("the backup is damaged: {e}")),
            None => Err("the backup did not arrive completely; restore it again".to_owned()),
        };
        match restored {
            Ok(mut state) => {
                // The backup may come from a log that is longer than the log of this group.
                state.continue_log_after(index - 1);
                roadstead_core::apply::take_over(&mut state, &self.state);
                self.state = state;
                (self.apply_batch(index, batch), Effect::StateReplaced)
            }
            Err(why) => (self.apply_batch(index, &self.empty_batch()), Effect::RestoreFailed(why)),
        }
    }

    /// A batch without commands that changes neither level nor time.
    pub(crate) fn empty_batch(&self) -> Batch {
        Batch { level: self.state.level(), time: self.state.time(), commands: Vec::new() }
    }
}
