//! The answers to requests and commands. Rejections are stored for retries, so their texts never change.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{ClusterId, Epoch, Resource, Revision, ShardId, TenantId, amount};

/// Rejects a command if the object's revision is not the revision that the caller expected.
pub(crate) fn expect(expected: Option<Revision>, actual: Revision, kind: Kind, name: &str) -> Result<(), Rejection> {
    match expected {
        Some(expected) if expected != actual => Err(Rejection::Conflict { kind, name: name.to_owned(), expected, actual }),
        _ => Ok(()),
    }
}

pub(crate) fn not_found(kind: Kind, name: &str) -> Rejection {
    Rejection::NotFound { kind, name: name.to_owned() }
}

pub(crate) fn invalid(field: &str, problem: impl Into<String>) -> Rejection {
    Rejection::Invalid { field: field.to_owned(), problem: problem.into() }
}

/// Rejects a field of `len` bytes if it is longer than `max` bytes.
pub(crate) fn check_bytes(field: impl fmt::Display, len: usize, max: usize) -> Result<(), Rejection> {
    if len > max { Err(invalid(&field.to_string(), format!("is longer than {max} bytes"))) } else { Ok(()) }
}

pub(crate) fn in_use(kind: Kind, name: &str, problem: impl Into<String>) -> Rejection {
    Rejection::InUse { kind, name: name.to_owned(), problem: problem.into() }
}

/// The outcome of a command. It is the same on every replica and for every retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command was applied.
    Done(Done),
    /// The command was rejected and changed nothing.
    Rejected(Rejection),
}

/// The result of a command that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// The tenant is bound.
    Placed {
        /// Uid of the tenant.
        id: TenantId,
        cluster: ClusterId,
        shard: ShardId,
        epoch: Epoch,
    },
    /// The tenant is pending.
    Pending {
        /// Uid of the tenant.
        id: TenantId,
    },
    /// The object was changed, or already was as requested.
    Changed {
        /// The revision at which the object was last changed.
        revision: Revision,
    },
}

/// Why a command was rejected. Rejections are part of the state, so the texts in their fields never change. The `#[error]` messages are not
/// stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The state changed since the decision. The leader then decides the request again, so clients never receive this rejection.
    #[error("another change has made the decision outdated")]
    Stale,
    /// The object does not exist.
    #[error("{kind} {name:?} does not exist")]
    NotFound {
        /// Kind of object.
        kind: Kind,
        name: String,
    },
    /// An object with this name exists.
    #[error("{kind} {name:?} exists already")]
    AlreadyExists {
        /// Kind of object.
        kind: Kind,
        name: String,
    },
    /// The object is not at the expected revision.
    #[error("{kind} {name:?} was changed at revision {actual}, expected {expected}")]
    Conflict {
        /// Kind of object.
        kind: Kind,
        name: String,
        /// The revision that the caller expected.
        expected: Revision,
        /// The object's revision.
        actual: Revision,
    },
    /// The request id was used for another request.
    #[error("the request id was used before for a different request; use a new id for each request")]
    RequestIdReused,
    /// The request id is older than the time for which request ids are remembered.
    #[error("the request id is older than the {window_secs} s for which ids are remembered; make a new one after reading the state")]
    RequestIdExpired {
        /// How long request ids are remembered.
        window_secs: u64,
    },
    /// No cluster has room and the caller does not want the tenant to wait, or a changed tenant no longer fits into its cluster.
    #[error("no cluster has room")]
    Unplaceable {
        /// Encoded [`crate::schedule::Reason`].
        reason: Vec<u8>,
    },
    /// The maximum number of pending tenants is reached.
    #[error("{max} tenants wait for room already, which is the limit of the policy (maxPending)")]
    PendingFull {
        /// The maximum number of pending tenants.
        max: u32,
    },
    /// The request would exceed the owner's quota.
    #[error("the quota of owner {owner:?} for {what} is {}; {} would be used", quota(.what, *.limit), quota(.what, round_up(.what, *.wanted)))]
    QuotaExceeded {
        owner: String,
        /// `tenants`, or the name of a resource.
        what: String,
        limit: u64,
        /// How much the owner would use after the request.
        wanted: u64,
    },
    /// A field has a value that is not allowed.
    #[error("{field}: {problem}")]
    Invalid {
        /// Path of the field.
        field: String,
        /// What is wrong and what is allowed.
        problem: String,
    },
    /// The object is in use, or protected.
    #[error("{kind} {name:?} cannot be changed this way: {problem}")]
    InUse {
        /// Kind of object.
        kind: Kind,
        name: String,
        /// The cause, and what to do.
        problem: String,
    },
    /// Some agents have not reported since a restore.
    #[error("{waiting} clusters have not reported since the restore; wait for their agents, or waive their reports")]
    Fenced {
        /// Number of clusters that have not reported yet.
        waiting: u32,
    },
    /// The command would have broken an invariant. Every replica logs this as an error.
    #[error("broken invariant: {what}")]
    Broken {
        /// The invariant.
        what: String,
    },
    /// The table of callers' own keys is full. Requires [`super::FeatureLevel::BACKENDS`].
    #[error(
        "the service remembers {max} keys already, which is the limit of the policy (maxRequests); wait, or use a UUIDv7 as request id"
    )]
    RequestKeysFull {
        /// The maximum number of keys.
        max: u32,
    },
}

impl Rejection {
    /// The text for a message that already names the object: only the problem of [`Self::InUse`], and the whole text of other rejections.
    pub(crate) fn problem(&self) -> String {
        if let Self::InUse { problem, .. } = self { problem.clone() } else { self.to_string() }
    }
}

/// A value of a quota in the notation of Kubernetes: `64Gi` of memory, `1500m` of cpu, 3 tenants.
fn quota(what: &str, value: u64) -> String {
    let resource = Resource::ALL.into_iter().find(|resource| resource.name() == what);
    resource.map_or_else(|| value.to_string(), |resource| amount(resource, value))
}

/// Rounds a number of bytes up to whole mebibytes. [`amount`] rounds down, so without this a value just above a limit would look equal to
/// the limit.
fn round_up(what: &str, value: u64) -> u64 {
    let bytes = [Resource::Memory, Resource::Storage].iter().any(|resource| resource.name() == what);
    if bytes && value >> 30 > 0 { value.checked_next_multiple_of(1 << 20).unwrap_or(value) } else { value }
}

/// Kinds of objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    Tenant,
    Cluster,
    Pool,
    /// A class version.
    Class,
    Policy,
    /// A secret that a caller has given to a tenant.
    Secret,
    Plan,
    /// A maintenance window.
    Window,
    BackupStore,
    /// A token of the portal.
    Token,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tenant => "tenant",
            Self::Cluster => "cluster",
            Self::Pool => "pool",
            Self::Class => "class",
            Self::Secret => "secret",
            Self::Policy => "policy",
            Self::BackupStore => "backup store",
            Self::Plan => "plan",
            Self::Window => "maintenance window",
            Self::Token => "token",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_messages_use_the_notation_of_kubernetes() {
        let message = |what: &str, limit, wanted| {
            Rejection::QuotaExceeded { owner: "acme".to_owned(), what: what.to_owned(), limit, wanted }.to_string()
        };
        assert_eq!(message("cpu", 64_000, 65_500), "the quota of owner \"acme\" for cpu is 64; 65500m would be used");
        assert_eq!(message("memory", 64 << 30, 65 << 30), "the quota of owner \"acme\" for memory is 64Gi; 65Gi would be used");
        assert_eq!(message("storage", 2 << 40, (2 << 40) + 1), "the quota of owner \"acme\" for storage is 2Ti; 2097153Mi would be used");
        assert_eq!(message("pods", 1 << 31, 1 << 32), "the quota of owner \"acme\" for pods is 2147483648; 4294967296 would be used");
        assert_eq!(message("tenants", 2, 3), "the quota of owner \"acme\" for tenants is 2; 3 would be used");
    }
}
