//! Request ids with their first answers. A retry gets the first answer again.
//!
//! The key of an entry consists of the request id and the principal. Keys are ordered by the time in the id (UUIDv7), so that the oldest
//! ids can be dropped first.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::{self, Tag};
use super::history::PrincipalNumber;
use super::sorted::Sorted;
use crate::model::{ClusterId, Done, Incarnation, Millis, Outcome, Rejection, RequestId, Retry, Revision, ShardId, TenantId, Timestamp};

/// The maximum number of ids that are dropped after a log entry, in addition to one id for each command in the entry. Without this limit,
/// some entries would take long.
const DROPS_PER_BATCH: usize = 64;

/// A request id with its principal. The id is split into two halves, so that a key needs 24 bytes instead of 32. The upper half comes
/// first, so that keys are ordered by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Key {
    upper: u64,
    lower: u64,
    principal: PrincipalNumber,
}

impl Key {
    pub(crate) fn new(id: RequestId, principal: PrincipalNumber) -> Self {
        Self { upper: (id.0 >> 64) as u64, lower: id.0 as u64, principal }
    }

    fn unix_ms(self) -> u64 {
        self.upper >> 16
    }
}

/// An outcome in 32 bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Compact {
    Placed { id: TenantId, cluster: ClusterId, shard: ShardId, incarnation: Incarnation, index: u64 },
    Pending { id: TenantId },
    Changed { incarnation: Incarnation, index: u64 },
    Rejected(Arc<Rejection>),
}

impl Compact {
    fn new(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Done(Done::Placed { id, cluster, shard, epoch }) => {
                Self::Placed { id: *id, cluster: *cluster, shard: *shard, incarnation: epoch.incarnation, index: epoch.index }
            }
            Outcome::Done(Done::Pending { id }) => Self::Pending { id: *id },
            Outcome::Done(Done::Changed { revision }) => Self::Changed { incarnation: revision.incarnation, index: revision.index },
            Outcome::Rejected(rejection) => Self::Rejected(Arc::new(rejection.clone())),
        }
    }

    fn outcome(&self) -> Outcome {
        match self {
            Self::Placed { id, cluster, shard, incarnation, index } => {
                let epoch = Revision { incarnation: *incarnation, index: *index };
                Outcome::Done(Done::Placed { id: *id, cluster: *cluster, shard: *shard, epoch })
            }
            Self::Pending { id } => Outcome::Done(Done::Pending { id: *id }),
            Self::Changed { incarnation, index } => {
                Outcome::Done(Done::Changed { revision: Revision { incarnation: *incarnation, index: *index } })
            }
            Self::Rejected(rejection) => Outcome::Rejected((**rejection).clone()),
        }
    }
}

/// The stored data of one request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Kept {
    fingerprint: u64,
    outcome: Compact,
}

/// The result of looking up a request id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The id is unknown, and recent enough for the request to be executed.
    New,
    /// The id is known. The outcome is the first answer.
    Known(Outcome),
    /// The id was used for another request.
    Reused,
    /// The id is so old that it may have been dropped.
    TooOld,
    /// The id is so far in the future that it would be stored for too long.
    TooNew,
    /// The id is a new key, and this maximum number of keys is stored.
    Full(u32),
}

impl Verdict {
    /// The answer to a request that is not new.
    pub(crate) fn outcome(self, window: Millis) -> Outcome {
        let window_secs = window.0 / 1000;
        match self {
            Self::Known(outcome) => outcome,
            Self::New => Outcome::Rejected(Rejection::Broken { what: "a new request has no answer yet".to_owned() }),
            Self::Reused => Outcome::Rejected(Rejection::RequestIdReused),
            Self::Full(max) => Outcome::Rejected(Rejection::RequestKeysFull { max }),
            Self::TooOld => Outcome::Rejected(Rejection::RequestIdExpired { window_secs }),
            Self::TooNew => Outcome::Rejected(Rejection::Invalid {
                field: "request_id".to_owned(),
                problem: format!("the time inside is more than {window_secs} s ahead of the service's; use a UUIDv7 and check the clock"),
            }),
        }
    }
}

/// Request ids with their first answers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Requests {
    entries: Sorted<Key, Kept>,
    /// The time in the newest id that was dropped, in milliseconds since 1970. An unknown id with this time or an earlier time is rejected.
    floor_ms: u64,
    digest: u64,
}

/// Some requests of a snapshot.
#[derive(Debug, Default)]
pub(crate) struct LoadedRequests {
    entries: Vec<(Key, Kept)>,
    digest: u64,
}

impl LoadedRequests {
    pub(crate) fn new(entries: Vec<(Key, Kept)>) -> Self {
        let digest = digest_of(entries.iter());
        Self { entries, digest }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn append(&mut self, more: Self) {
        self.entries.extend(more.entries);
        self.digest = self.digest.wrapping_add(more.digest);
    }
}

impl Requests {
    /// Fills the table from a snapshot.
    ///
    /// # Errors
    /// If the ids are not in ascending order.
    pub(super) fn fill(&mut self, loaded: LoadedRequests) -> Result<(), String> {
        self.entries = Sorted::build(loaded.entries).map_err(|_| "request ids come twice or out of order".to_owned())?;
        self.digest = loaded.digest;
        Ok(())
    }

    /// Looks up a request. `principal` is `None` for a principal that never sent a request.
    pub(crate) fn check(&self, retry: &Retry, principal: Option<PrincipalNumber>, now: Timestamp, window: Millis) -> Verdict {
        let known = principal.and_then(|principal| self.entries.get(&Key::new(retry.id, principal)));
        if let Some(kept) = known {
            return if kept.fingerprint == retry.fingerprint { Verdict::Known(kept.outcome.outcome()) } else { Verdict::Reused };
        }
        let made = retry.id.unix_ms();
        if (self.floor_ms > 0 && made <= self.floor_ms) || made.saturating_add(window.0) < now.0 {
            Verdict::TooOld
        } else if made > now.after(window).0 {
            Verdict::TooNew
        } else {
            Verdict::New
        }
    }

    /// Stores the first answer to a request.
    pub(crate) fn remember(&mut self, retry: &Retry, principal: PrincipalNumber, outcome: &Outcome) {
        let key = Key::new(retry.id, principal);
        self.put(key, Kept { fingerprint: retry.fingerprint, outcome: Compact::new(outcome) });
    }

    fn put(&mut self, key: Key, kept: Kept) {
        self.digest = self.digest.wrapping_add(entry_digest(key, &kept));
        if let Some(before) = self.entries.insert(key, kept) {
            self.digest = self.digest.wrapping_sub(entry_digest(key, &before));
        }
    }

    /// Drops ids that are older than `window`, and the oldest ids if there are more than `max`. One call drops only a limited number of
    /// ids.
    pub(crate) fn trim(&mut self, added: usize, now: Timestamp, window: Millis, max: u32) {
        for _ in 0..added + DROPS_PER_BATCH {
            let Some(&(oldest, _)) = self.entries.first() else { return };
            if self.entries.len() <= max as usize && oldest.unix_ms().saturating_add(window.0) >= now.0 {
                return;
            }
            if let Some(kept) = self.entries.remove(&oldest) {
                self.digest = self.digest.wrapping_sub(entry_digest(oldest, &kept));
            }
            self.floor_ms = self.floor_ms.max(oldest.unix_ms());
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(Key, Kept)> {
        self.entries.iter()
    }

    pub(crate) fn floor_ms(&self) -> u64 {
        self.floor_ms
    }

    pub(crate) fn set_floor_ms(&mut self, floor_ms: u64) {
        self.floor_ms = floor_ms;
    }

    /// The digest of all entries.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// The digest, computed again from all entries.
    pub(crate) fn recomputed_digest(&self) -> u64 {
        digest_of(self.iter())
    }
}

fn digest_of<'a>(entries: impl Iterator<Item = &'a (Key, Kept)>) -> u64 {
    entries.fold(0, |sum, (key, kept)| sum.wrapping_add(entry_digest(*key, kept)))
}

fn entry_digest(key: Key, kept: &Kept) -> u64 {
    let mut words = [key.upper, key.lower, u64::from(key.principal.0), kept.fingerprint, 0, 0, 0, 0];
    match &kept.outcome {
        Compact::Placed { id, cluster, shard, incarnation, index } => {
            let place = u64::from(cluster.0) << 32 | u64::from(shard.0) << 16 | u64::from(incarnation.0);
            words[4..].copy_from_slice(&[1, id.0, place, *index]);
        }
        Compact::Pending { id } => words[4..].copy_from_slice(&[2, id.0, 0, 0]),
        Compact::Changed { incarnation, index } => words[4..].copy_from_slice(&[3, u64::from(incarnation.0), *index, 0]),
        Compact::Rejected(rejection) => words[4..].copy_from_slice(&[4, digest::of(Tag::Request, &**rejection), 0, 0]),
    }
    digest::of_words(Tag::Request, &words)
}
