//! Notices of agents: incidents in a tenant's cluster that the tenant's later state does not show. Each notice becomes an event in the tenant's
//! history. A report of notices also lists volumes that are smaller than requested. Requires [`super::FeatureLevel::MIGRATION`].

use serde::{Deserialize, Serialize};

use super::{Bytes, Epoch, Name, TenantId};

/// The maximum number of notices in one report. If every notice has [`MAX_NOTICE_BYTES`], the report has about half a MiB.
pub const MAX_NOTICES: usize = 1000;
/// The maximum length of a notice's message, in bytes: enough for a command and the beginning of its output.
pub const MAX_NOTICE_BYTES: usize = 512;

/// The kind of a [`Notice`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoticeKind {
    /// The agent has reverted a manual edit, or replaced a pod that Kubernetes does not replace.
    Repaired,
    /// A step of the class's `quiesce` has failed, was not permitted, or did not end in time.
    QuiesceFailed,
}

/// Something that happened to a tenant in its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// A random number that identifies the notice, so that a repeated report adds no second event.
    pub number: u64,
    /// The epoch that the agent acted on.
    pub epoch: Epoch,
    pub kind: NoticeKind,
    /// Message for people. At most [`MAX_NOTICE_BYTES`].
    pub message: String,
}

/// A tenant's volumes whose claims are smaller than the tenant's spec requests. Each entry has the actual size of the claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShortVolumes(pub Vec<(Name, Bytes)>);

/// Notices and sizes of volumes from one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoticeReport {
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different.
    pub uid: String,
    /// Notices, oldest first.
    pub notices: Vec<(TenantId, Notice)>,
    /// Replaces the short volumes of these tenants. An entry is ignored if the tenant's binding has another epoch.
    pub short_volumes: Vec<(TenantId, Epoch, ShortVolumes)>,
}
