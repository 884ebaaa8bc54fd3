//! The stored records of roll-outs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::RolloutOptions;
use crate::model::{Name, Principal, Rejection, Revision, TenantId, Timestamp};

/// The maximum number of replaced versions that are stored for a tenant.
const MAX_REPLACED: usize = 16;

/// The latest roll-out of a class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The log entry that began the roll-out. Together with the class, it identifies the roll-out.
    pub id: Revision,
    pub class: Name,
    /// The version that the members get. In an undo, the version that they leave.
    pub version: String,
    /// Whether the members return to their previous versions.
    pub is_undo: bool,
    /// How the roll-out proceeds.
    pub options: RolloutOptions,
    /// Position of the last cohort that has begun.
    pub cohort: u8,
    pub state: RolloutState,
    /// When the state last changed. From [`crate::model::FeatureLevel::SLEEP`] on, also when a cohort began.
    pub state_since: Timestamp,
    /// When the roll-out began.
    pub started_at: Timestamp,
    /// The caller that began the roll-out.
    pub started_by: Principal,
}

/// The state of a roll-out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutState {
    /// Members are being changed.
    Running,
    /// An operator has paused the roll-out.
    Paused,
    /// A backup was restored while the roll-out ran. It waits for an operator, who may have ended it since the backup.
    Restored,
    /// Too many members have failed, or no tenant of a cohort is ready.
    Stopped,
    /// Every member was changed or skipped.
    Done,
    /// An operator has ended the roll-out.
    Aborted,
}

impl RolloutState {
    /// Whether the roll-out can change no further tenant, not even after it is resumed.
    #[must_use]
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Aborted)
    }

    /// Whether another roll-out of the class may begin. A roll-out that has stopped is usually replaced by one with a corrected version.
    #[must_use]
    pub fn may_be_replaced(self) -> bool {
        self.has_ended() || self == Self::Stopped
    }
}

/// Why a member is skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skip {
    /// The version's schema refuses the tenant's values. The text is the cause.
    Values(String),
    /// An update of the tenant to the version is rejected.
    Refused(Rejection),
    /// A caller has changed the tenant's class, version or values since they were checked.
    Edited,
    /// The reason is not stored, because too many members are skipped.
    Unlisted,
}

/// Records that a tenant has its version from a roll-out. The record is removed when a caller changes the tenant's class or version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolledOut {
    /// The id of the roll-out.
    pub by: Revision,
    /// Whether the roll-out was an undo.
    pub is_undo: bool,
    /// The versions that roll-outs have replaced, oldest first. A document with one of them is outdated.
    pub replaced: Vec<String>,
}

impl RolledOut {
    /// The record after `rollout` has changed a tenant from one version to another.
    pub(crate) fn after(known: Option<&Self>, rollout: &Rollout, from: &str, to: &str) -> Self {
        let mut replaced: Vec<String> = known.iter().flat_map(|known| &known.replaced).filter(|version| *version != to).cloned().collect();
        replaced.push(from.to_owned());
        if replaced.len() > MAX_REPLACED {
            // Keep the oldest version: documents that were never updated have it.
            replaced.remove(1);
        }
        Self { by: rollout.id, is_undo: rollout.is_undo, replaced }
    }
}

/// Marks a tenant whose agent has not reported it as ready since its class or version changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UntriedVersion {
    V1,
}

/// Marks a roll-out whose last cohort has passed, so that its sleepers get the version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReleasedSleepers {
    V1,
}

/// The record of a version that has failed. It is removed when an operator retries the version, or deletes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailedVersion {
    /// The first shape.
    V1 {
        /// The tenants that got the version from a roll-out, and were not ready with it.
        unready: BTreeSet<TenantId>,
    },
}

impl FailedVersion {
    /// Whether a tenant got the version and was not ready with it.
    #[must_use]
    pub fn is_unready(&self, id: TenantId) -> bool {
        let Self::V1 { unready } = self;
        unready.contains(&id)
    }
}
