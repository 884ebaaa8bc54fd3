//! Old copies: the volumes that earlier migrations left behind, of a tenant that has moved on in its soak time.

use serde::{Deserialize, Serialize};

use super::SoakEnd;
use crate::model::shared_storage::Choice;
use crate::model::{Binding, ClusterId, Millis, Name, Revision, TenantFacts, TenantSpec, Timestamp, TroubleCause, TroubleKind};

/// The stopped volumes of a tenant in a cluster that an earlier migration has left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct OldCopy {
    /// Where the volumes are.
    pub binding: Binding,
    /// The migration that left the volumes behind.
    pub migration: Revision,
    /// The target of that migration. The name outlives the cluster, because shared disks list it.
    pub successor: (ClusterId, Name),
    /// When the soak time ends.
    pub until: Timestamp,
    /// When the volumes may be deleted.
    pub soak_end: SoakEnd,
    /// The soak time of the migration. Zero below [`crate::model::FeatureLevel::BOUNDED_STOPS`].
    pub soak: Millis,
    /// What the volumes are good for.
    pub state: OldCopyState,
    /// The spec that the cluster renders, apart from the hostnames. Later updates do not reach the copy, so they need no room there.
    pub spec: TenantSpec,
    /// What the cluster's agent has reported.
    pub facts: TenantFacts,
    /// See [`super::MoveOptions::leave`].
    pub leave: Vec<String>,
    /// The ways that the volumes took to the successor; empty if the clusters shared no storage.
    pub choices: Vec<Choice>,
}

/// The state of an old copy's volumes. Variants are stored, so new variants are added only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OldCopyState {
    /// The volumes have the data of one complete round.
    Intact,
    /// The cluster has the order to delete the volumes. This cannot be undone.
    BeingDeleted,
    /// An aborted move has left a mix of old and new data.
    HalfWritten,
}

/// What happened to an old copy. Variants are stored in histories, so new variants are added only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OldCopyEvent {
    /// The source of a migration became an old copy.
    Kept {
        /// When the soak time ends.
        until: Timestamp,
    },
    /// The agent reported that nothing is left.
    Deleted,
    /// The copy is the source of a migration in its soak time again, because the tenant has lost data.
    Needed,
    /// The service no longer keeps track of the copy, and will never delete it.
    Orphaned,
    /// The tenant has been in this cluster since a restored backup was taken. The reports of all clusters decide whether the tenant is bound
    /// there, or the copy is an orphan.
    UsedAgain,
    /// The source of a migration has deleted its volumes, and stays only to forward requests.
    Forwards,
}

impl OldCopy {
    /// See [`OldCopyState::BeingDeleted`].
    #[must_use]
    pub fn is_being_deleted(&self) -> bool {
        self.state == OldCopyState::BeingDeleted
    }

    /// Whether the volumes are gone, and the cluster only forwards the requests that still arrive.
    #[must_use]
    pub fn only_forwards(&self) -> bool {
        self.is_being_deleted() && self.facts.trouble.as_ref().is_some_and(|trouble| trouble.cause() == Some(TroubleCause::StillForwards))
    }

    /// Whether the successor got some of the disks themselves, so that both clusters name them.
    #[must_use]
    pub fn shares_disks(&self) -> bool {
        self.choices.iter().any(|choice| choice.is_reattached)
    }

    /// Whether a volume of the copy is gone.
    #[must_use]
    pub fn has_lost_volume(&self) -> bool {
        self.facts.trouble.as_ref().is_some_and(|trouble| trouble.kind == TroubleKind::VolumeLost)
    }

    /// Whether the tenant could start with this copy.
    pub(crate) fn is_usable(&self) -> bool {
        !self.is_being_deleted() && !self.has_lost_volume()
    }
}

/// The first three variants have the bytes of [`SoakEnd`].
#[derive(Serialize, Deserialize)]
enum StoredSoak {
    OnTime,
    Early,
    AfterStart,
    V2(SoakEnd, Millis),
}

#[derive(Serialize, Deserialize)]
struct Stored(Binding, Revision, (ClusterId, Name), Timestamp, StoredSoak, OldCopyState, TenantSpec, TenantFacts, Vec<String>, Vec<Choice>);

impl From<OldCopy> for Stored {
    fn from(OldCopy { binding, migration, successor, until, soak_end, soak, state, spec, facts, leave, choices }: OldCopy) -> Self {
        let soak = match soak_end {
            _ if soak != Millis(0) => StoredSoak::V2(soak_end, soak),
            SoakEnd::OnTime => StoredSoak::OnTime,
            SoakEnd::Early => StoredSoak::Early,
            SoakEnd::AfterStart => StoredSoak::AfterStart,
        };
        Self(binding, migration, successor, until, soak, state, spec, facts, leave, choices)
    }
}

impl From<Stored> for OldCopy {
    fn from(Stored(binding, migration, successor, until, soak, state, spec, facts, leave, choices): Stored) -> Self {
        let (soak_end, soak) = match soak {
            StoredSoak::OnTime => (SoakEnd::OnTime, Millis(0)),
            StoredSoak::Early => (SoakEnd::Early, Millis(0)),
            StoredSoak::AfterStart => (SoakEnd::AfterStart, Millis(0)),
            StoredSoak::V2(soak_end, soak) => (soak_end, soak),
        };
        Self { binding, migration, successor, until, soak_end, soak, state, spec, facts, leave, choices }
    }
}
