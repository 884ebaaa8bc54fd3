//! What is stored about a tenant whose disks are or were reattached, and what its agents receive.

use serde::{Deserialize, Serialize};

use super::{Choice, Way};
use crate::model::{Name, Revision};

/// The number of clusters that [`Vacated`] keeps. An agent acts on an entry at once, so older entries are only needed if the agent was
/// away. A dropped entry keeps a disk from being deleted, and is never a danger to data.
const MAX_VACATED: usize = 8;

/// The record of a migration that may reattach disks. It exists until the tenant is in one cluster again, and also applies to returns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reattachment {
    /// What the caller wants.
    pub(crate) way: Way,
    /// The way of each volume; `None` until the source has reported its volumes.
    pub(crate) choices: Option<Vec<Choice>>,
}

/// How the volumes of a migration reach the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumePlan {
    /// The source has not reported its volumes yet.
    Undecided,
    /// No volume is reattached.
    AllCopied,
    /// Some volumes are reattached, and others are copied.
    Mixed,
    AllReattached,
}

impl VolumePlan {
    /// Whether both clusters may have a PersistentVolume for one disk.
    #[must_use]
    pub fn shares_disks(self) -> bool {
        matches!(self, Self::Mixed | Self::AllReattached)
    }
}

/// Clusters that once shared a tenant's disks, each with a log entry at which the cluster had no PersistentVolume for them any more.
/// Oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vacated(pub Vec<(Name, Revision)>);

impl Vacated {
    /// Returns these entries with a new entry for `cluster`.
    pub(crate) fn with(mut self, cluster: Name, revision: Revision) -> Self {
        self.0.retain(|(known, _)| *known != cluster);
        self.0.drain(..self.0.len().saturating_sub(MAX_VACATED - 1));
        self.0.push((cluster, revision));
        self
    }

    /// Whether a cluster has given up the disks that it got, or kept, in a migration.
    #[must_use]
    pub fn covers(&self, cluster: &str, migration: Revision) -> bool {
        self.0.iter().any(|(known, revision)| known.as_str() == cluster && *revision > migration)
    }
}

/// The part of a migration's intent about disks that are reattached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReattachIntent {
    /// Name of the other cluster.
    pub peer: Name,
    /// The volumes that are reattached. `None` until the leader has chosen: the source must report its volumes, and the target must wait.
    pub volumes: Option<Vec<Name>>,
}

impl ReattachIntent {
    /// The intent after the choice; `None` if all volumes are copied.
    #[must_use]
    pub fn of_choices(peer: Name, choices: &[Choice]) -> Option<Self> {
        let volumes: Vec<Name> = choices.iter().filter(|choice| choice.is_reattached).map(|choice| choice.volume.clone()).collect();
        (!volumes.is_empty()).then_some(Self { peer, volumes: Some(volumes) })
    }
}
