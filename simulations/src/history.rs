//! The history on which all replicas must agree: each entry and its effects, recorded when the first replica applies the entry.

use std::collections::{BTreeMap, BTreeSet};

use protobuf::Message as _;
use raft::eraftpb::Entry;
use roadstead_consensus::interface::LogEntry;
use roadstead_core::apply::{Applied, Change};
use roadstead_core::codec;
use roadstead_core::model::{Batch, Done, Incarnation, Outcome, Principal, Rejection, RequestId, Revision};
use roadstead_core::state::State;

#[derive(Clone, Debug)]
struct AppliedEntry {
    term: u64,
    /// Digest of the state right after the entry. `None` if no replica was checked before it had applied later entries.
    digest: Option<u64>,
}

/// Identifies a request. All attempts of a request have the same key.
pub type RequestKey = (Principal, RequestId);

/// The common history of all replicas.
#[derive(Debug, Default)]
pub struct History {
    /// The batch in each proposed entry, by index and term.
    written: BTreeMap<(u64, u64), Option<Batch>>,
    /// The first entry of each term.
    first_of_term: BTreeMap<u64, u64>,
    applied: BTreeMap<u64, AppliedEntry>,
    /// First answer to each request since the last restore, with the index of its entry.
    answers: BTreeMap<RequestKey, (u64, Outcome)>,
    /// Values written to tenants since the last restore. Each value may be written only once.
    values: BTreeSet<String>,
    /// The newest incarnation.
    pub incarnation: Incarnation,
    /// Index of the last entry that any replica has applied.
    pub last: u64,
}

impl History {
    /// Records an entry that a replica writes to its disk. The first replica that writes an entry is the leader that proposed the entry.
    ///
    /// # Errors
    /// If the leader decided before it had applied the first entry of its term. `applied` is the index of the last entry that the replica
    /// has applied.
    pub fn written(&mut self, entry: &LogEntry, applied: u64) -> Result<(), String> {
        let key = (entry.index, entry.term);
        if self.written.contains_key(&key) {
            return Ok(());
        }
        let first = *self.first_of_term.entry(entry.term).or_insert(entry.index);
        let batch = decode(entry)?;
        let decides = batch.as_ref().is_some_and(|batch| !batch.commands.is_empty());
        self.written.insert(key, batch);
        if decides && applied < first {
            return Err(format!(
                "the leader of term {} decided entry {} having applied {applied}, before the first entry of its term, {first}",
                entry.term, entry.index
            ));
        }
        Ok(())
    }

    /// Records an entry that a replica has applied. `state` is the state right after the entry, or `None` if the replica has already
    /// applied later entries. Returns `true` if no replica has applied this entry before.
    ///
    /// # Errors
    /// If the entry or its effect differs from another replica's, or a request took effect twice.
    pub fn applied(&mut self, index: u64, term: u64, state: Option<&State>, applied: &Applied) -> Result<bool, String> {
        let digest = state.map(State::digest);
        if let Some(known) = self.applied.get_mut(&index) {
            if known.term != term {
                return Err(format!(
                    "entry {index} was applied as written in term {} and as written in term {term}: an acknowledged write is lost",
                    known.term
                ));
            }
            if let (Some(known), Some(digest)) = (known.digest, digest)
                && known != digest
            {
                return Err(format!("two replicas have different states after entry {index}: digests {known:016x} and {digest:016x}"));
            }
            known.digest = known.digest.or(digest);
            return Ok(false);
        }
        if index != self.last + 1 && self.last != 0 {
            return Err(format!("a replica applied entry {index} before any replica had applied entry {}", self.last + 1));
        }
        self.last = index;
        self.applied.insert(index, AppliedEntry { term, digest });
        if applied.revision.incarnation != self.incarnation {
            self.forget_before(applied.revision.incarnation);
        }
        if let Some(Some(batch)) = self.written.get(&(index, term)).cloned() {
            self.check_answers(index, &batch, applied)?;
        }
        self.check_values(index, applied)?;
        Ok(true)
    }

    /// Records that a replica's state was replaced as a whole, by a snapshot or a restore.
    ///
    /// # Errors
    /// If the state differs from another replica's, or belongs to an entry that no replica has applied.
    pub fn replaced(&mut self, revision: Revision, term: u64, state: Option<&State>) -> Result<(), String> {
        let (index, digest) = (revision.index, state.map(State::digest));
        match self.applied.get(&index) {
            Some(known) if known.digest.is_some_and(|known| digest.is_some_and(|digest| known != digest)) => {
                Err(format!("a replica received a state at entry {index} that differs from the other replicas' state"))
            }
            Some(_) => Ok(()),
            None if index == self.last + 1 || self.last == 0 => {
                self.last = index;
                self.applied.insert(index, AppliedEntry { term, digest });
                if revision.incarnation != self.incarnation {
                    self.forget_before(revision.incarnation);
                }
                Ok(())
            }
            None => Err(format!("a replica received a state at entry {index}, which no replica has applied")),
        }
    }

    /// The batch in an entry, as its leader proposed it.
    #[must_use]
    pub fn batch(&self, index: u64, term: u64) -> Option<&Batch> {
        self.written.get(&(index, term)).and_then(Option::as_ref)
    }

    /// Starts the checks of answers and values again. Needed after a restore, which undoes all writes since its backup was taken.
    fn forget_before(&mut self, incarnation: Incarnation) {
        self.incarnation = incarnation;
        self.answers.clear();
        self.values.clear();
    }

    fn check_answers(&mut self, index: u64, batch: &Batch, applied: &Applied) -> Result<(), String> {
        if batch.commands.len() != applied.outcomes.len() {
            return Err(format!("entry {index} has {} commands and {} outcomes", batch.commands.len(), applied.outcomes.len()));
        }
        for (envelope, outcome) in batch.commands.iter().zip(&applied.outcomes) {
            let Some(retry) = envelope.retry else { continue };
            if matches!(outcome, Outcome::Rejected(Rejection::Stale)) {
                continue;
            }
            let key = (envelope.principal.clone(), retry.id);
            let (_, first) = self.answers.entry(key).or_insert_with(|| (index, outcome.clone()));
            if first != outcome {
                return Err(format!(
                    "a retry of request {:032x} in entry {index} got {outcome:?}, the first attempt got {first:?}",
                    retry.id.0
                ));
            }
        }
        Ok(())
    }

    /// Each value belongs to one request. A value that is written twice means that a request took effect twice.
    fn check_values(&mut self, index: u64, applied: &Applied) -> Result<(), String> {
        for change in &applied.changes {
            let Change::Tenant { before, after: Some(after), .. } = change else { continue };
            if after.spec.is_spare() || before.as_ref().is_some_and(|before| before.spec.values == after.spec.values) {
                continue;
            }
            if !self.values.insert(after.spec.values.to_string()) {
                return Err(format!("entry {index} wrote {} to tenant {} a second time", after.spec.values, after.spec.name));
            }
        }
        Ok(())
    }

    /// The first answer to a request in the entries up to `index`. A refusal needs no entry, so a later attempt may still succeed.
    #[must_use]
    pub fn answer(&self, key: &RequestKey, index: u64) -> Option<&Outcome> {
        self.answers.get(key).filter(|(first, _)| *first <= index).map(|(_, outcome)| outcome)
    }
}

/// Whether only an entry of this incarnation can have produced this answer. Other answers may also come from a restored backup.
#[must_use]
pub fn needs_entry(outcome: &Outcome, incarnation: Incarnation) -> bool {
    match outcome {
        Outcome::Done(Done::Placed { epoch, .. }) => epoch.incarnation == incarnation,
        Outcome::Done(Done::Pending { id }) => id.0 >> 48 == u64::from(incarnation.0),
        Outcome::Done(Done::Changed { .. }) | Outcome::Rejected(_) => false,
    }
}

/// The batch in a Raft entry; `None` for an empty entry, a change of members, or a part of a restore.
fn decode(entry: &LogEntry) -> Result<Option<Batch>, String> {
    let raft =
        Entry::parse_from_bytes(&entry.bytes).map_err(|error| format!("entry {} is not a valid Raft entry: {error}", entry.index))?;
    if (raft.index, raft.term) != (entry.index, entry.term) {
        return Err(format!("entry {} of term {} is stored as entry {} of term {}", raft.index, raft.term, entry.index, entry.term));
    }
    let plain = raft.get_entry_type() == raft::eraftpb::EntryType::EntryNormal && raft.context.is_empty() && !raft.data.is_empty();
    if !plain {
        return Ok(None);
    }
    codec::decode_batch(&raft.data).map(Some).map_err(|error| format!("entry {}: {error}", entry.index))
}
