//! The evidence that each step needs. [`crate::apply`] takes no step without it.

use crate::model::migration::{Migration, Moving, Stage, Step};
use crate::model::{Desired, ObservedPhase, Timestamp};
use crate::sabotage::{self, Fault};

/// Evidence that a step waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Missing {
    /// Both agents must have found no obstacle, and prepared their movers.
    #[error("the agents of both clusters check and prepare the copy")]
    Movers,
    /// Both sides must report the same complete round.
    #[error("a round of copying is in progress, and not yet verified on both sides")]
    FirstRound,
    /// The source's agent must report that the tenant is stopped.
    #[error("the source stops the tenant")]
    Stopped,
    /// The last round must be complete, with equal roots on both sides.
    #[error("the last changes are being copied and verified")]
    FinalRound,
    /// The source's agent must record that the tenant was handed over.
    #[error("the source hands the tenant over")]
    HandedOver,
    /// The target's agent must report that the tenant runs.
    #[error("the target starts the tenant")]
    Running,
    /// The soak time must pass. Until then, the source keeps its volumes.
    #[error("the source keeps its volumes until the soak time has passed")]
    SoakEnd,
    /// Only the last cluster that names a disk deletes it.
    #[error("an older copy shares disks, and is deleted first")]
    OlderCopy,
    /// The cluster that the tenant leaves must report that nothing of the tenant exists there.
    #[error("the volumes in the other cluster are being deleted")]
    Removal,
    /// After an abort, the source's agent must report that the tenant is in its desired state again.
    #[error("the tenant is not ready again in its source; `roadstead describe tenant` shows why")]
    Restart,
}

/// Checks whether the evidence for a step exists. [`Moving::after`] checks whether the stage allows the step.
///
/// # Errors
/// What is missing.
pub fn check(moving: &Moving, migration: &Migration, desired: Desired, now: Timestamp, step: Step) -> Result<(), Missing> {
    let needs = |holds: bool, missing| if holds { Ok(()) } else { Err(missing) };
    match step {
        Step::Copy => {
            let has_movers = migration.source.fingerprint.is_some() && migration.target.fingerprint.is_some();
            needs(has_movers && migration.obstacle().is_none() && moving.target_seen == Some(ObservedPhase::Receiving), Missing::Movers)
        }
        Step::Quiesce => needs(migration.verified_round().is_some(), Missing::FirstRound),
        Step::CopyFinally => {
            // After a restore, the source may have handed the tenant over already.
            let is_stopped = matches!(moving.source_seen, Some(ObservedPhase::Stopped | ObservedPhase::HandedOver));
            needs(is_stopped, Missing::Stopped)
        }
        Step::Activate => {
            let is_copied = migration.verified_round().is_some_and(|round| round.is_final);
            needs(is_copied || sabotage::has(Fault::SwitchWithoutVerification), Missing::FinalRound)?;
            needs(moving.source_seen == Some(ObservedPhase::HandedOver), Missing::HandedOver)
        }
        // If a returned tenant does not become ready in its original cluster either, it stays there. Another copy would not help.
        Step::Soak if moving.is_return && !migration.is_stop_confirmed && migration.is_start_overdue(now) => Ok(()),
        Step::Soak => needs(is_as_desired(moving, desired), Missing::Running),
        Step::CleanUp if moving.deletion.is_some_and(|deletion| deletion.purge) => Ok(()),
        Step::CleanUp => {
            let has_soaked = now >= migration.stage_since.after(migration.soak());
            needs(has_soaked || sabotage::has(Fault::DeleteSourceEarly), Missing::SoakEnd)
        }
        Step::RollBack | Step::Return => Ok(()),
        Step::Finish if moving.stage == Stage::RollBack => {
            // Agents report no phase for a tenant that is not ready, so the source may never report. Wait for its report only until the
            // start is overdue.
            needs(moving.source_seen.is_some() || migration.is_start_overdue(now), Missing::Restart)?;
            needs(moving.target_seen == Some(ObservedPhase::Absent), Missing::Removal)
        }
        Step::Finish => needs(moving.source_seen == Some(ObservedPhase::Absent), Missing::Removal),
    }
}

/// Whether the target has reported that the tenant runs, or that it is stopped as desired.
pub(super) fn is_as_desired(moving: &Moving, desired: Desired) -> bool {
    moving.is_running() || (desired != Desired::Running && moving.target_seen == Some(ObservedPhase::Stopped))
}
