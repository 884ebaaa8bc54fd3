//! The stages of a migration, the steps between them, and the places of the tenant in each stage.

use serde::{Deserialize, Serialize};

use crate::model::{Binding, ClusterId, Desired, ObservedPhase, Place, Places, Revision, Role, Share, Timestamp};
use crate::sabotage::{self, Fault};

/// A stage of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Stage {
    /// The target reserves capacity, and both sides prepare their movers. The tenant runs at its source.
    Reserve,
    /// The volumes are copied in rounds while the tenant runs at its source.
    PreCopy,
    /// The source stops the tenant.
    Quiesce,
    /// The last changes are copied and verified. The tenant is stopped.
    FinalCopy,
    /// The target starts the tenant.
    Activate,
    /// The tenant runs at its target. The source keeps its volumes, so that the tenant can return.
    Soak,
    /// The source deletes its volumes.
    Cleanup,
    /// The migration was aborted: the tenant runs at its source, and the target deletes what it received.
    RollBack,
}

/// A step from one stage to the next, or out of the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Step {
    /// From `Reserve` to `PreCopy`.
    Copy,
    /// From `PreCopy` to `Quiesce`.
    Quiesce,
    /// From `Quiesce` to `FinalCopy`.
    CopyFinally,
    /// From `FinalCopy` to `Activate`: the switch.
    Activate,
    /// From `Activate` to `Soak`.
    Soak,
    /// From `Soak` to `Cleanup`.
    CleanUp,
    /// From any stage before `Activate` to `RollBack`. An aborted return goes back to `Activate` of the original migration instead, and
    /// both clusters keep their volumes.
    RollBack,
    /// From `Activate` or `Soak` to a migration in the other direction, with the volumes that the source kept.
    Return,
    /// From `Cleanup` or `RollBack` to the end: the tenant is in one cluster again.
    Finish,
}

/// A step that does not exist in a stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the step {step:?} does not follow the stage {stage:?}")]
pub struct IllegalStep {
    pub stage: Stage,
    pub step: Step,
}

/// The deletion of a tenant that is in two clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    /// When the deletion was requested.
    pub since: Timestamp,
    /// Whether the volumes are deleted at once, without retention.
    pub purge: bool,
}

/// A tenant that is in two clusters because it moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moving {
    /// Where the tenant comes from.
    pub source: Binding,
    /// Where the tenant goes to.
    pub target: Binding,
    pub stage: Stage,
    /// Whether the tenant returns to the cluster that an earlier migration moved it from.
    pub is_return: bool,
    /// What the source's agent reported last, in the epoch of `source`.
    pub source_seen: Option<ObservedPhase>,
    /// What the target's agent reported last, in the epoch of `target`.
    pub target_seen: Option<ObservedPhase>,
    /// Set if the tenant was deleted while it moved. The tenant is then stopped in both clusters, and only the stages `Soak`, `Cleanup` and
    /// `RollBack` exist.
    pub deletion: Option<Deletion>,
}

/// A tenant's phase after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum After {
    /// The tenant still moves.
    Moving(Moving),
    /// The migration has ended, and the tenant is in one cluster.
    Bound {
        /// Where the tenant is.
        binding: Binding,
        /// Whether the tenant runs there.
        running: bool,
    },
    /// The migration of a deleted tenant has ended.
    Deleted {
        /// Where the tenant is.
        binding: Binding,
        deletion: Deletion,
        /// What the agent there reported last.
        seen: Option<ObservedPhase>,
    },
}

impl Stage {
    /// Whether the tenant belongs to its target: from the switch on.
    #[must_use]
    pub fn is_switched(self) -> bool {
        match self {
            Self::Reserve | Self::PreCopy | Self::Quiesce | Self::FinalCopy | Self::RollBack => false,
            Self::Activate | Self::Soak | Self::Cleanup => true,
        }
    }

    /// Whether a migration in this stage counts against the limits on concurrent moves: from the reservation until the tenant runs in its
    /// target.
    #[must_use]
    pub fn is_counted(self) -> bool {
        match self {
            Self::Reserve | Self::PreCopy | Self::Quiesce | Self::FinalCopy | Self::Activate => true,
            Self::Soak | Self::Cleanup | Self::RollBack => false,
        }
    }

    /// The roles of source and target, for a tenant that should run.
    fn roles(self) -> (Role, Role) {
        match self {
            Self::Reserve => (Role::Run, Role::Hold),
            Self::PreCopy => (Role::Run, Role::Receive),
            Self::Quiesce | Self::FinalCopy => (Role::Stopped, Role::Receive),
            Self::Activate | Self::Soak => (Role::Stopped, Role::Run),
            Self::Cleanup => (Role::Absent, Role::Run),
            Self::RollBack => (Role::Run, Role::Absent),
        }
    }
}

impl Moving {
    /// The first stage of a migration from a place in which the tenant is bound.
    #[must_use]
    pub fn begin(source: Binding, running: bool, target: Binding) -> Self {
        let source_seen = running.then_some(ObservedPhase::Running);
        Self { source, target, stage: Stage::Reserve, is_return: false, source_seen, target_seen: None, deletion: None }
    }

    /// Where the tenant runs, or should run.
    #[must_use]
    pub fn serving(&self) -> Binding {
        if self.stage.is_switched() { self.target } else { self.source }
    }

    /// What was reported last about the place where the tenant runs, or should run.
    fn serving_seen(&self) -> Option<ObservedPhase> {
        if self.stage.is_switched() { self.target_seen } else { self.source_seen }
    }

    /// Whether the tenant is reported as running where it should run.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.serving_seen() == Some(ObservedPhase::Running)
    }

    /// Whether the tenant is reported as stopped where it should run.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.serving_seen() == Some(ObservedPhase::Stopped)
    }

    /// Whether the tenant may have processes where it should run: no report in the present epoch shows otherwise.
    pub(crate) fn may_run(&self) -> bool {
        !matches!(self.serving_seen(), Some(ObservedPhase::Stopped | ObservedPhase::Absent | ObservedPhase::HandedOver))
    }

    /// The tenant's places: source, then target. Both count in full until the migration ends, so that the tenant can always return.
    #[must_use]
    pub fn places(&self, desired: Desired) -> Places {
        let own = |role| match (role, self.deletion, desired) {
            (Role::Run | Role::Stopped, Some(Deletion { purge: true, .. }), _) => Role::Absent,
            (Role::Run, Some(Deletion { purge: false, .. }), _) | (Role::Run, None, Desired::Hibernated | Desired::Archived) => {
                Role::Stopped
            }
            (role, _, _) => role,
        };
        let (source, target) = self.stage.roles();
        let place = |binding, share, role| Place { binding, share, role: own(role) };
        let is_forgotten = sabotage::has(Fault::ForgetReservation) && !self.stage.is_switched();
        let reserved = if is_forgotten { Share::StorageOnly } else { Share::Full };
        Places::from_iter([place(self.source, Share::Full, source), place(self.target, reserved, target)])
    }

    /// The phase after the tenant was deleted: a migration before the switch is aborted. After the switch, the deletion applies to both clusters.
    #[must_use]
    pub fn deleted(self, deletion: Deletion, revision: Revision) -> Self {
        let aborted = match self.after(Step::RollBack, revision) {
            Ok(After::Moving(aborted)) => aborted,
            Ok(After::Bound { .. } | After::Deleted { .. }) | Err(IllegalStep { .. }) => self,
        };
        let stage = if aborted.stage == Stage::Activate { Stage::Soak } else { aborted.stage };
        Self { stage, deletion: Some(deletion), ..aborted }.renewed(revision)
    }

    /// The phase after a deleted tenant was undeleted.
    #[must_use]
    pub fn undeleted(self, revision: Revision) -> Self {
        Self { deletion: None, ..self }.renewed(revision)
    }

    /// Gives the place where the tenant runs, or should run, a new epoch. Earlier reports about this place do not count any more.
    fn renewed(mut self, revision: Revision) -> Self {
        let (place, seen) =
            if self.stage.is_switched() { (&mut self.target, &mut self.target_seen) } else { (&mut self.source, &mut self.source_seen) };
        (place.epoch, *seen) = (revision, None);
        self
    }

    /// The phase after a switch back without a copy: source and target swap sides. The tenant starts in the former source, and the former
    /// target keeps its volumes. Both sides get a new epoch.
    pub(crate) fn switched_back(self, epoch: Revision) -> Self {
        let (source, target) = (Binding { epoch, ..self.target }, Binding { epoch, ..self.source });
        Self { source, target, stage: Stage::Activate, is_return: false, source_seen: None, target_seen: None, ..self }
    }

    /// The phase after a switch without a stop and a last copy. The source gets a new epoch, as for a stop.
    pub(crate) fn switched_at_once(self, epoch: Revision) -> Self {
        Self { source: Binding { epoch, ..self.source }, source_seen: None, stage: Stage::Activate, ..self }
    }

    /// The phase after a step. `revision` is the log entry that takes the step. A side that gets a new epoch uses `revision` as that epoch.
    ///
    /// A side gets a new epoch when its earlier reports must no longer count. The source gets one when it stops the tenant, and when it
    /// runs the tenant again.
    ///
    /// # Errors
    /// When the step does not follow the present stage.
    pub fn after(self, step: Step, revision: Revision) -> Result<After, IllegalStep> {
        let to = |stage| Ok(After::Moving(Self { stage, ..self }));
        let renewed = |binding: Binding| Binding { epoch: revision, ..binding };
        let source_seen = self.source_seen.filter(|_| sabotage::has(Fault::AcceptOldStopped));
        let renew_source = |stage| Ok(After::Moving(Self { source: renewed(self.source), source_seen, stage, ..self }));
        match (self.stage, step) {
            (Stage::Reserve, Step::Copy) => to(Stage::PreCopy),
            (Stage::PreCopy, Step::Quiesce) => renew_source(Stage::Quiesce),
            (Stage::Quiesce, Step::CopyFinally) => to(Stage::FinalCopy),
            (Stage::FinalCopy, Step::Activate) => to(Stage::Activate),
            (Stage::Activate, Step::Soak) => to(Stage::Soak),
            (Stage::Soak, Step::CleanUp) => to(Stage::Cleanup),
            (Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy, Step::RollBack) if self.is_return => {
                Ok(After::Moving(self.switched_back(revision)))
            }
            (Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy, Step::RollBack) => renew_source(Stage::RollBack),
            // The tenant never became ready in the target, so the tenant is stopped there at once.
            (Stage::Activate, Step::Return) if self.deletion.is_none() => {
                let (source, target) = (renewed(self.target), renewed(self.source));
                let (stage, is_return) = (Stage::Quiesce, true);
                Ok(After::Moving(Self { source, target, stage, is_return, source_seen: None, target_seen: None, ..self }))
            }
            (Stage::Soak, Step::Return) if self.deletion.is_none() => {
                let (source, target, source_seen) = (self.target, renewed(self.source), self.target_seen);
                Ok(After::Moving(Self { source, target, stage: Stage::PreCopy, is_return: true, source_seen, target_seen: None, ..self }))
            }
            (Stage::Cleanup | Stage::RollBack, Step::Finish) => Ok(match self.deletion {
                None => After::Bound { binding: self.serving(), running: self.is_running() },
                Some(deletion) => After::Deleted { binding: self.serving(), deletion, seen: self.serving_seen() },
            }),
            (stage, step) => Err(IllegalStep { stage, step }),
        }
    }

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
}

/// One side of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Side {
    /// Sends the volumes.
    Source,
    /// Receives the volumes.
    Target,
}
