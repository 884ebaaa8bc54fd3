//! The progress of copies, for display only: no decision depends on progress, and watchers receive no event for it.

use serde::{Deserialize, Serialize};

use crate::model::{Epoch, Name, TenantId};

/// The progress of the present round. The source's agent reports it every few seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyProgress {
    /// Number of the round.
    pub round: u32,
    /// Bytes that are copied or need no copy.
    pub bytes_done: u64,
    /// Bytes that are left; 0 while this is unknown.
    pub bytes_left: u64,
    /// Average rate of this round, in bytes per second.
    pub bytes_per_second: u64,
    /// Bytes per second that the tenant changed between the last two rounds; `None` before the second round.
    pub dirty_per_second: Option<u64>,
}

/// The progress of one tenant's copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedProgress {
    pub id: TenantId,
    /// The epoch that the agent acts on. The report is ignored if the tenant's place has another epoch.
    pub epoch: Epoch,
    pub progress: CopyProgress,
}

/// A report about the copies that a cluster sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressReport {
    pub cluster: Name,
    /// UID of the cluster's `kube-system`. A report with a different UID comes from a copy of the cluster, and is rejected.
    pub uid: String,
    /// One entry for each copy whose progress changed.
    pub copies: Vec<ObservedProgress>,
}
