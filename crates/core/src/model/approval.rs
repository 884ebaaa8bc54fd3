//! An operator's approval of removals beyond an agent's removal limit.
//!
//! An approval lists tenants with their epochs, not a number of removals. If an agent receives the approval twice or restarts, the agent
//! can still remove only these tenants.

use serde::{Deserialize, Serialize};

use super::{Epoch, Millis, Revision, Timestamp};

/// How long an approval is valid. The operator should watch the removals during this time.
pub const APPROVAL_LIFETIME: Millis = Millis::from_secs(3600);
/// The maximum number of tenants in one approval, equal to the default tenant cap of a cluster. The log entry of such an approval has some
/// tens of KiB.
pub const MAX_TENANTS: usize = 1000;

/// Permission to remove one tenant although the removal limit of its cluster is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovalApproval {
    /// The epoch of the tenant's binding. The approval does not hold for another epoch.
    pub epoch: Epoch,
    /// When the approval expires.
    pub until: Timestamp,
    /// The log entry that recorded the approval.
    pub given: Revision,
}
