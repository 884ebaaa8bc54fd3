//! What a report of an agent changes about a tenant that moves.

use crate::model::migration::{After, Moving, Side, Stage, Step};
use crate::model::{ClusterId, Desired, ObservedPhase, ObservedTenant, Revision, Role};

impl Moving {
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
