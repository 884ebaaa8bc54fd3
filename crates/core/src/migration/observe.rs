//! What a report of an agent changes about a tenant that moves.

use serde::{Deserialize, Serialize};

use super::{After, Moving, Side, Stage, Step};
use crate::id::{ClusterId, Epoch, Name, Revision, VolumeUid};
use crate::occupancy::Role;
use crate::request::{ObservedPhase, ObservedTenant};
use crate::tenant::{Binding, Desired};

/// What the complete reports after a restore show about a tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sighting {
    /// The latest handover since the backup, and the cluster that reported it.
    pub(crate) handover: Option<(Epoch, ClusterId)>,
    /// Whether a cluster has received a copy of the tenant's volumes, and has never run the tenant with that copy.
    pub(crate) has_receiver: bool,
    /// Whether the tenant is in the cluster where it should run.
    pub(crate) is_served: bool,
}

/// A cluster's report after a restore that it has a tenant's latest data, although the backup does not say so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DataClaim {
    pub(crate) cluster: ClusterId,
    pub(crate) seen: ObservedTenant,
}

/// The volumes that the cluster of a tenant's [`DataClaim`] has reported. They replace the volumes of the backup when the claim is followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClaimedVolumes {
    V1 { cluster: ClusterId, volumes: Vec<(Name, VolumeUid)> },
}

impl DataClaim {
    /// Whether this claim wins against the claim of another cluster. A running tenant wins against a stopped one, because the loser is not
    /// stopped. Otherwise the newer epoch wins.
    pub(crate) fn beats(&self, other: &Self) -> bool {
        let rank = |claim: &Self| (claim.seen.phase == ObservedPhase::Running, claim.seen.epoch);
        rank(self) > rank(other)
    }
}

impl Moving {
    /// The side that a cluster is on; `None` if the cluster is neither source nor target.
    #[must_use]
    pub fn side_of(&self, cluster: ClusterId) -> Option<Side> {
        if self.source.cluster == cluster {
            return Some(Side::Source);
        }
        (self.target.cluster == cluster).then_some(Side::Target)
    }

    /// The binding of one side.
    #[must_use]
    pub fn binding(&self, side: Side) -> Binding {
        match side {
            Side::Source => self.source,
            Side::Target => self.target,
        }
    }

    /// The phase after a cluster's report; `None` if the report changes nothing. `revision` is the entry that contains the report, and
    /// `is_restoring` means that the service still waits for clusters to report after a restore.
    #[must_use]
    pub fn observed(
        &self,
        cluster: ClusterId,
        seen: &ObservedTenant,
        desired: Desired,
        is_restoring: bool,
        revision: Revision,
    ) -> Option<Self> {
        let side = self.side_of(cluster)?;
        let binding = self.binding(side);
        if seen.epoch < binding.epoch {
            return None;
        }
        let has_run = seen.phase.has_latest_data();
        let is_newest = seen.epoch > self.source.epoch.max(self.target.epoch);
        if is_restoring && side == Side::Source && has_run && is_newest && self.stage.is_switched() && self.deletion.is_none() {
            // The tenant returned to the source after the restored backup was taken, so the source has the current data.
            return Some(self.switched_back(revision));
        }
        let is_stopping = matches!(self.stage, Stage::Quiesce | Stage::FinalCopy);
        if side == Side::Source && has_run && is_newest && is_stopping {
            // The stop was aborted after the restored backup was taken. The tenant has run since, so the last copy is outdated.
            let Ok(After::Moving(aborted)) = self.after(Step::RollBack, revision) else { return None };
            return Some(aborted);
        }
        let mut after = *self;
        let (place, known) = match side {
            Side::Source => (&mut after.source, &mut after.source_seen),
            Side::Target => (&mut after.target, &mut after.target_seen),
        };
        if seen.epoch == binding.epoch {
            *known = Some(seen.phase);
        } else {
            // A restore has undone the entry that gave this side its newer epoch. Agents never act on an older epoch, so the side gets a
            // new epoch. A side that has handed the tenant over, or has incomplete volumes, keeps its old epoch in two cases. First, if the
            // side would run the tenant with the new epoch. Second, while some clusters have not reported since the restore, because their
            // reports are compared with the old epochs.
            let runs = self.places(desired).iter().any(|place| place.binding == binding && place.role == Role::Run);
            match seen.phase {
                ObservedPhase::Absent => return None,
                ObservedPhase::Receiving | ObservedPhase::HandedOver if runs || is_restoring => return None,
                ObservedPhase::Receiving | ObservedPhase::HandedOver | ObservedPhase::Running | ObservedPhase::Stopped => {}
            }
            (place.epoch, *known) = (revision, None);
        }
        if is_restoring && side == Side::Target && has_run && !self.stage.is_switched() {
            // The backup is older than the switch. Give the source a new epoch, so that its earlier reports of the handover are ignored.
            after = after.switched_at_once(revision);
        }
        (after != *self).then_some(after)
    }
}
