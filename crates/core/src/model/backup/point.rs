//! One backup of a tenant.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::model::{Millis, Name, Revision, Timestamp};
use crate::sabotage::{self, Fault};

/// How far the clock of a cluster may be ahead.
const CLOCK_TOLERANCE: Millis = Millis::from_secs(300);
/// A backup is almost empty if the usual one is more than this many times as large, and has at least this many bytes.
const ALMOST_EMPTY: (u64, u64) = (10, 64 << 10);

/// Points are ordered by revision first. A cut-off cluster keeps its schedule, but its backups never outrank those of the tenant's next place.
/// Within a revision, they have the order in which they were made: see [`Point::follow`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// Takes the place of `time` in the order. It is zero if `time` gives the right order, so agents without a counter fit in too.
    #[serde(with = "crate::model::grown::in_shape")]
    pub counter: u64,
    /// The last change or request that the agent knew when it began. It is never below the tenant's epoch.
    pub revision: Revision,
    /// When the backup began, by the agent's wall clock.
    pub time: Timestamp,
    /// The size of all files.
    pub bytes: u64,
    pub consistency: Consistency,
    pub cause: Cause,
    /// The class and version that wrote the data.
    pub class: (Name, String),
}

impl Point {
    fn position(&self) -> u64 {
        self.counter.max(self.time.0)
    }

    /// Makes this backup outrank the earlier ones of its revision, whatever their times are.
    pub fn follow<'a>(&mut self, earlier: impl IntoIterator<Item = &'a Self>) {
        let last = earlier.into_iter().filter(|it| it.revision == self.revision).map(Self::position).max();
        let outranking = last.filter(|last| *last >= self.time.0 && !sabotage::has(Fault::OrderBackupsByClock));
        self.counter = outranking.map_or(0, |last| last.saturating_add(1));
    }

    /// Whether the backup is dated in the future of this wall clock, so that its age is unknown.
    #[must_use]
    pub fn is_ahead_of(&self, now: Timestamp) -> bool {
        self.time.since(now) > CLOCK_TOLERANCE && !sabotage::has(Fault::TrustFutureDates)
    }

    pub(crate) fn is_almost_empty(&self, usual_bytes: u64) -> bool {
        usual_bytes >= ALMOST_EMPTY.1 && self.bytes < usual_bytes / ALMOST_EMPTY.0
    }

    /// The lowest revision that pins this backup.
    pub(crate) fn next_revision(&self) -> Revision {
        Revision { index: self.revision.index.saturating_add(1), ..self.revision }
    }
}

impl Ord for Point {
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |it: &Self| (it.revision, it.position(), it.time, it.bytes, it.consistency, it.cause);
        (key(self), &self.class, self.counter).cmp(&(key(other), &other.class, other.counter))
    }
}

impl PartialOrd for Point {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Whether a backup shows one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Consistency {
    /// The files may have changed while they were read.
    Live,
    /// Nothing could write.
    Stopped,
    /// The storage has copied all volumes at one moment, as a power cut would leave them.
    Snapshot,
    /// The class's own command has made the files usable.
    Hook,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    Scheduled,
    Requested,
    /// The data that a restore has replaced. It may be damaged, so it is restored only on request.
    Replaced,
}
