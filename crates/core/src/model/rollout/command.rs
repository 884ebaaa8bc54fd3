//! Requests and commands about roll-outs.

use serde::{Deserialize, Serialize};

use super::{RolloutOptions, Skip};
use crate::model::{Epoch, Name, Requests, Revision, TenantId, TenantSpec};

/// A command about a roll-out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutCommand {
    /// Begin a roll-out. It replaces the previous roll-out of the class.
    Start(Box<Start>),
    /// Pause, resume or abort the roll-out of a class.
    Control {
        class: Name,
        /// What to change.
        control: RolloutControl,
    },
    /// Record that tenants are ready.
    Ready(Box<ReadyReport>),
    /// Like [`crate::model::Command::UpdateTenant`], but the spec may have a version that a roll-out has replaced.
    Override {
        /// New spec, with resolved requests.
        spec: Box<TenantSpec>,
        /// Reject the command if the tenant changed since this revision.
        expected: Option<Revision>,
    },
    /// Take steps that the leader has decided. A step that no longer holds is left out.
    Step {
        class: Name,
        /// The id of the roll-out for which the steps were decided.
        rollout: Revision,
        /// The steps, in order.
        steps: Vec<RolloutStep>,
    },
    /// Like `Start`, but the version may have failed. Requires [`crate::model::FeatureLevel::FAILED_VERSIONS`].
    Retry(RolloutRetry),
    /// Stop waiting for members that run no pod. Requires [`crate::model::FeatureLevel::FAILED_VERSIONS`].
    Idle(IdleReport),
}

/// An agent's report of tenants that have their version, but are scaled to zero.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdleReport {
    /// The first shape.
    V1(Box<ReadyReport>),
}

/// An operator's order to roll out a version although it has failed, or although its roll-out was aborted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutRetry {
    /// The first shape.
    V1(Box<Start>),
}

/// A new roll-out with its members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// See [`super::Rollout::class`].
    pub class: Name,
    /// See [`super::Rollout::version`].
    pub version: String,
    /// See [`super::Rollout::is_undo`].
    pub is_undo: bool,
    /// How the roll-out proceeds.
    pub options: RolloutOptions,
    /// The members; at most [`crate::rules::rollout::MAX_MEMBERS`].
    pub members: Vec<Chosen>,
}

/// A tenant that was chosen as a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chosen {
    pub id: TenantId,
    /// See [`super::Member::cohort`].
    pub cohort: u8,
    /// See [`super::Member::checked`].
    pub checked: u64,
    /// Why the tenant cannot get the version, if it cannot.
    pub skip: Option<Skip>,
}

/// What an operator can change about a roll-out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutControl {
    /// Change no further member until the roll-out is resumed.
    Pause,
    /// Continue. Members that have failed so far no longer count against the limit, and a cohort that has stopped without a ready tenant
    /// releases the next cohort.
    Resume,
    /// End the roll-out. Every tenant keeps its present version.
    Abort,
}

/// An agent's report of tenants that are ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadyReport {
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    pub tenants: Vec<ReadyTenant>,
}

/// A tenant whose objects are all ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadyTenant {
    pub id: TenantId,
    /// The epoch that the agent acts on. The report is ignored if the tenant's binding has another epoch.
    pub epoch: Epoch,
    /// The class version that the objects were rendered from. The report is ignored if the tenant has another version.
    pub version: String,
}

/// One step of a roll-out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutStep {
    /// Give a waiting member its version.
    Change {
        id: TenantId,
        /// The tenant's revision when the step was decided.
        expected: Revision,
        /// The tenant's requests with that version.
        requests: Requests,
    },
    /// Leave a member alone.
    Skip(TenantId, Skip),
    /// Record that a changed member has failed, with the cause.
    Fail(TenantId, String),
    /// Stop waiting for a changed member that no longer should run.
    Unverify(TenantId),
    /// Remove a member that was deleted.
    Remove(TenantId),
    /// Stop, because too many members have failed, or because no tenant of the present cohort is ready.
    Stop,
    /// Begin the cohort at this position.
    BeginCohort(u8),
    /// End the roll-out.
    Finish,
    /// Wait for an unverified member that should run now, and wake a member that may sleep. Requires [`crate::model::FeatureLevel::FAILED_VERSIONS`].
    Await(TenantId),
    /// Request the backup of a waiting member; in an undo, begin its restore. Requires [`crate::model::FeatureLevel::RECOVERY`].
    Backup(TenantId),
    /// Let the waiting sleepers get the version without waking. Requires [`crate::model::FeatureLevel::SLEEP`].
    ReleaseSleepers,
}
