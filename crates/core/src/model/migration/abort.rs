//! Why a migration ended before the switch. The cause is stored in the tenant's history.

use serde::{Deserialize, Serialize};

use super::Side;
use crate::model::{Millis, Name};

/// How long the service avoids a cluster that had an obstacle, when it chooses a target automatically.
pub(crate) const OBSTACLE_LASTS: Millis = Millis::from_secs(3600);

/// Why a migration was aborted. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AbortCause {
    /// An operator aborted the migration.
    #[error("an operator requested this")]
    Requested,
    /// A check before the copy failed, or the migration had a lasting trouble.
    #[error("{what}")]
    Obstacle {
        /// The side that has the obstacle.
        side: Side,
        /// The agent's message.
        what: String,
    },
    /// The target lost a volume.
    #[error("a volume in the target was lost")]
    CopyLost,
    /// The policy forbids a longer stop.
    #[error("the last copy would take longer than allowed, and more rounds did not shorten it")]
    TooLong,
    /// Stopping the tenant failed, or took too long.
    #[error("the tenant could not be stopped as its class prescribes")]
    NotStopped,
    /// The first copy could not begin, or the last copy did not end in time.
    #[error("the volumes were not copied in time{}{trouble}", if .trouble.is_empty() { "" } else { ": " })]
    NotCopied {
        /// What a mover reported; may be empty.
        trouble: String,
    },
    /// The target became silent while the tenant was stopped.
    #[error("the agent of the target stopped reporting while the tenant was stopped")]
    TargetSilent,
    /// The move of another member of the tenant's group was aborted.
    #[error("it must stay together with tenant {0}, whose move was aborted")]
    Companion(Name),
}

impl AbortCause {
    /// The cause with which a tenant returns by itself after the switch. It is an obstacle, so that drains and plans avoid the target:
    /// another attempt there would be another outage.
    #[must_use]
    pub fn not_ready() -> Self {
        Self::Obstacle { side: Side::Target, what: "the tenant did not become ready in the target".to_owned() }
    }
}
