//! The reports of agents about their clusters and tenants.

use serde::{Deserialize, Serialize};

use super::{
    Capacity, ClusterDetails, ClusterEntry, ClusterInfo, FeatureLevel, GrowthRoom, Incarnation, MAX_WHY_BYTES, Name, ObservedFacts,
    ObservedTenant, TroubleKind, without_middle,
};

/// The nodes that autoscaled groups may still add to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrowthReport {
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    /// The nodes that may be added.
    pub room: GrowthRoom,
}

/// Where traffic enters a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryReport {
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    pub entry: ClusterEntry,
}

/// Details of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetailsReport {
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    pub details: ClusterDetails,
}

/// Capacity of a cluster, and phases of its tenants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    /// Capacity; `None` if it has hardly changed since the last report.
    pub capacity: Option<Capacity>,
    /// Tenants, each with the epoch in which it was observed.
    pub tenants: Vec<ObservedTenant>,
    /// Whether the cluster's agent sends the report, and not an operator.
    pub by_agent: bool,
    /// The incarnation of the intent that the agent acts on. `None` if `tenants` does not contain every tenant of the cluster.
    ///
    /// Only a complete report with the current incarnation ends the wait after a restore. Other reports may have been sent before the
    /// restore.
    pub complete: Option<Incarnation>,
}

/// Everything that an agent reports in one message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// Capacity and phases.
    pub report: Report,
    /// Volumes and troubles of the tenants whose facts changed.
    pub tenants: Vec<ObservedFacts>,
    /// Versions and numbers of nodes, if they changed.
    pub info: Option<ClusterInfo>,
}

impl Observation {
    /// Replaces each kind of trouble that this feature level does not support by an older kind, which every replica can read.
    #[must_use]
    pub fn with_kinds_of(mut self, level: FeatureLevel) -> Self {
        for (kind, _) in self.tenants.iter_mut().filter_map(|seen| seen.trouble.as_mut()) {
            match *kind {
                TroubleKind::HeldBack if level < FeatureLevel::REMOVAL_APPROVALS => *kind = TroubleKind::Blocked,
                TroubleKind::VolumeDeleting if level < FeatureLevel::SAFE_STOPS => *kind = TroubleKind::VolumeLost,
                TroubleKind::Warning if level < FeatureLevel::MIGRATION => *kind = TroubleKind::Blocked,
                _ => {}
            }
        }
        self
    }

    /// Shortens the messages about troubles to the length that every replica accepts at this feature level.
    #[must_use]
    pub fn shortened_for(mut self, level: FeatureLevel) -> Self {
        if level < FeatureLevel::LONG_TROUBLES {
            for (_, why) in self.tenants.iter_mut().filter_map(|seen| seen.trouble.as_mut()) {
                *why = without_middle(why, MAX_WHY_BYTES);
            }
        }
        self
    }
}
