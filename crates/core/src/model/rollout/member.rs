//! The stored record of a tenant in a roll-out.

use serde::{Deserialize, Serialize};

use super::{RolloutOptions, Skip};
use crate::model::{ClusterId, ShardId, Timestamp};

/// A tenant of a roll-out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredMember", into = "StoredMember")]
pub struct Member {
    /// Position of the tenant's cohort.
    pub cohort: u8,
    /// Where the tenant was when the roll-out began, or when the tenant was changed; `None` for a pending tenant, and for a tenant
    /// for which the roll-out waits again because it has moved, or was woken or edited.
    pub place: Option<(ClusterId, ShardId)>,
    /// A digest of the tenant's class, version and values at the time when the values were checked against the new version.
    pub checked: u64,
    /// How far the tenant is.
    pub status: MemberStatus,
    /// Set if the tenant was ready, and then had a trouble. Requires [`crate::model::FeatureLevel::FAILED_VERSIONS`].
    pub relapse: Option<Relapse>,
}

impl Member {
    /// The member's relapse, unless the member has recovered: it has been ready without a break for both `soak` and `ready_within`.
    #[must_use]
    pub fn open_relapse(&self, options: &RolloutOptions, now: Timestamp) -> Option<Relapse> {
        let has_recovered =
            matches!(self.status, MemberStatus::Ready { since } if now.since(since) >= options.soak.max(options.ready_within));
        self.relapse.filter(|_| !has_recovered)
    }
}

/// The first of a series of troubles of a tenant that was ready. The time to become ready runs from this trouble, however often the tenant is
/// ready in between. Otherwise a tenant that keeps crashing would neither fail nor finish its soak time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relapse {
    /// When the first trouble was reported.
    pub since: Timestamp,
    /// Whether an operator has accepted the failure, so that it no longer counts against the limit.
    pub is_accepted: bool,
}

/// How far a member is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberStatus {
    /// Not changed yet.
    Waiting,
    /// Changed, and not reported as ready yet, or no longer ready.
    Changing {
        /// Since when.
        since: Timestamp,
        /// Whether the tenant had a trouble before the change. A failure then says nothing about the new version.
        was_troubled: bool,
    },
    /// Reported as ready with the new version.
    Ready {
        /// Since when.
        since: Timestamp,
    },
    /// Changed, but no agent will report it as ready: it is hibernated, asleep, pending, or in a cluster without an agent.
    Unverified,
    /// Blocked, or not ready in time. The member may still become ready.
    Failed {
        /// The cause, as a message for people.
        why: String,
        /// Whether the failure counts against the limit: the tenant had no trouble before, and the roll-out was not resumed since.
        counts: bool,
    },
    /// The roll-out leaves the tenant alone.
    Skipped(Skip),
}

/// The encoding of a [`Member`].
#[derive(Serialize, Deserialize)]
struct StoredMember {
    cohort: u8,
    place: Option<(ClusterId, ShardId)>,
    checked: u64,
    status: StoredStatus,
}

/// The variants of [`MemberStatus`] in their order, and one for a member with a relapse. Other members keep the bytes that they always had.
#[derive(Serialize, Deserialize)]
enum StoredStatus {
    Waiting,
    Changing { since: Timestamp, was_troubled: bool },
    Ready { since: Timestamp },
    Unverified,
    Failed { why: String, counts: bool },
    Skipped(Skip),
    Relapsed(Relapse, MemberStatus),
}

impl From<Member> for StoredMember {
    fn from(Member { cohort, place, checked, status, relapse }: Member) -> Self {
        let status = match (relapse, status) {
            (Some(relapse), status) => StoredStatus::Relapsed(relapse, status),
            (None, MemberStatus::Waiting) => StoredStatus::Waiting,
            (None, MemberStatus::Changing { since, was_troubled }) => StoredStatus::Changing { since, was_troubled },
            (None, MemberStatus::Ready { since }) => StoredStatus::Ready { since },
            (None, MemberStatus::Unverified) => StoredStatus::Unverified,
            (None, MemberStatus::Failed { why, counts }) => StoredStatus::Failed { why, counts },
            (None, MemberStatus::Skipped(skip)) => StoredStatus::Skipped(skip),
        };
        Self { cohort, place, checked, status }
    }
}

impl From<StoredMember> for Member {
    fn from(StoredMember { cohort, place, checked, status }: StoredMember) -> Self {
        let (relapse, status) = match status {
            StoredStatus::Relapsed(relapse, status) => (Some(relapse), status),
            StoredStatus::Waiting => (None, MemberStatus::Waiting),
            StoredStatus::Changing { since, was_troubled } => (None, MemberStatus::Changing { since, was_troubled }),
            StoredStatus::Ready { since } => (None, MemberStatus::Ready { since }),
            StoredStatus::Unverified => (None, MemberStatus::Unverified),
            StoredStatus::Failed { why, counts } => (None, MemberStatus::Failed { why, counts }),
            StoredStatus::Skipped(skip) => (None, MemberStatus::Skipped(skip)),
        };
        Self { cohort, place, checked, status, relapse }
    }
}
