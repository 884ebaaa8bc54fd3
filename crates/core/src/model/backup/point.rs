//! One backup of a tenant.

use serde::{Deserialize, Serialize};

use crate::model::{Name, Revision, Shape, Timestamp};

/// Points are ordered by revision first. A cut-off cluster keeps its schedule, but its backups never outrank those of the tenant's next place.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Point {
    pub shape: Shape,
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
