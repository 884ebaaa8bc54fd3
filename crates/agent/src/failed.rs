//! The error of every request to a cluster.

use std::time::Duration;

/// Why a request or an action failed. The texts are for operators.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failed {
    /// The cluster refuses the request until something changes. Causes are admission, quotas, other field managers and immutable fields.
    #[error("{0}")]
    Refused(String),
    /// The API server is overloaded and has not processed the request. No action starts for the tenant's shard until `retry_after` has
    /// passed.
    #[error("{why}")]
    Throttled {
        /// The reason.
        why: String,
        /// The pause that the API server has asked for.
        retry_after: Duration,
    },
    /// A retry may succeed, for example after a timeout.
    #[error("{why}")]
    Transient {
        /// The reason.
        why: String,
        /// The pause that the API server has asked for, if any.
        retry_after: Option<Duration>,
    },
}
