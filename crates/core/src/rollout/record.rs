//! The stored records of roll-outs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::RolloutOptions;
use crate::command::Rejection;
use crate::digest::{self, Tag};
use crate::id::{ClusterId, Name, Revision, TenantId};
use crate::migration::Stage;
use crate::observed::{Trouble, TroubleKind};
use crate::request::Principal;
use crate::state::State;
use crate::tenant::{Desired, Phase, Tenant, TenantSpec};
use crate::time::Timestamp;

/// The maximum number of replaced versions that are stored for a tenant.
const MAX_REPLACED: usize = 16;

/// The latest roll-out of a class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The log entry that began the roll-out. Together with the class, it identifies the roll-out.
    pub id: Revision,
    /// The class.
    pub class: Name,
    /// The version that the members get. In an undo, the version that they leave.
    pub version: String,
    /// Whether the members return to their previous versions.
    pub is_undo: bool,
    /// How the roll-out proceeds.
    pub options: RolloutOptions,
    /// Position of the last cohort that has begun.
    pub cohort: u8,
    /// State.
    pub state: RolloutState,
    /// When the state last changed.
    pub state_since: Timestamp,
    /// When the roll-out began.
    pub started_at: Timestamp,
    /// The caller that began the roll-out.
    pub started_by: Principal,
}

impl Rollout {
    /// The version that a waiting member should get; `None` if the tenant has no version to return to.
    pub(crate) fn version_for<'a>(&'a self, state: &'a State, tenant: &Tenant) -> Option<&'a str> {
        if self.is_undo { return_version(state, tenant) } else { Some(&self.version) }
    }

    /// Whether a tenant still has the version that this roll-out gave it.
    pub(crate) fn has_changed(&self, state: &State, tenant: &Tenant) -> bool {
        tenant.spec.class == self.class && state.rolled_out(tenant.id).is_some_and(|rolled| rolled.by == self.id)
    }
}

/// The state of a roll-out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutState {
    /// Members are being changed.
    Running,
    /// An operator has paused the roll-out.
    Paused,
    /// A backup was restored while the roll-out ran. It waits for an operator, who may have ended it since the backup.
    Restored,
    /// Too many members have failed, or no tenant of a cohort is ready.
    Stopped,
    /// Every member was changed or skipped.
    Done,
    /// An operator has ended the roll-out.
    Aborted,
}

impl RolloutState {
    /// Whether the roll-out can change no further tenant, not even after it is resumed.
    #[must_use]
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Aborted)
    }

    /// Whether another roll-out of the class may begin. A roll-out that has stopped is usually replaced by one with a corrected version.
    #[must_use]
    pub fn may_be_replaced(self) -> bool {
        self.has_ended() || self == Self::Stopped
    }
}

/// Why a member is skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skip {
    /// The version's schema refuses the tenant's values. The text is the cause.
    Values(String),
    /// An update of the tenant to the version is rejected.
    Refused(Rejection),
    /// A caller has changed the tenant's class, version or values since they were checked.
    Edited,
    /// The reason is not stored, because too many members are skipped.
    Unlisted,
}

/// Records that a tenant has its version from a roll-out. The record is removed when a caller changes the tenant's class or version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolledOut {
    /// The id of the roll-out.
    pub by: Revision,
    /// Whether the roll-out was an undo.
    pub is_undo: bool,
    /// The versions that roll-outs have replaced, oldest first. A document with one of them is outdated.
    pub replaced: Vec<String>,
}

impl RolledOut {
    /// The record after `rollout` has changed a tenant from one version to another.
    pub(crate) fn after(known: Option<&Self>, rollout: &Rollout, from: &str, to: &str) -> Self {
        let mut replaced: Vec<String> = known.iter().flat_map(|known| &known.replaced).filter(|version| *version != to).cloned().collect();
        replaced.push(from.to_owned());
        if replaced.len() > MAX_REPLACED {
            // Keep the oldest version: documents that were never updated have it.
            replaced.remove(1);
        }
        Self { by: rollout.id, is_undo: rollout.is_undo, replaced }
    }
}

/// The version to which an undo returns a tenant: the last version that a roll-out has replaced, except for failed versions with which the
/// tenant was not ready. `None` if there is no such version, or if the tenant has returned already.
pub(super) fn return_version<'a>(state: &'a State, tenant: &Tenant) -> Option<&'a str> {
    let rolled = state.rolled_out(tenant.id).filter(|rolled| !rolled.is_undo)?;
    let has_worked = |version: &&str| state.failed_version(&tenant.spec.class, version).is_none_or(|failed| !failed.is_unready(tenant.id));
    rolled.replaced.iter().rev().map(String::as_str).find(has_worked)
}

/// The present versions of the tenants that had `version` until a roll-out replaced it. A roll-out of `version` takes these tenants back.
#[must_use]
pub fn later_versions(state: &State, class: &Name, version: &str) -> BTreeSet<String> {
    let replaced = state.all_rolled_out().filter(|(_, rolled)| rolled.replaced.iter().any(|replaced| replaced == version));
    let tenants = replaced.filter_map(|(id, _)| state.tenant_by_id(id));
    tenants.filter(|tenant| tenant.spec.class == *class && !tenant.phase.is_deleted()).map(|tenant| tenant.spec.version).collect()
}

/// The value of [`super::Member::checked`] for a spec.
pub(crate) fn fingerprint(spec: &TenantSpec) -> u64 {
    digest::of(Tag::Tenant, &(&spec.class, &spec.version, &spec.values))
}

/// Whether a trouble means that the tenant is not ready.
pub(crate) fn is_troubled(trouble: Option<&Trouble>) -> bool {
    trouble.is_some_and(|trouble| trouble.kind != TroubleKind::Warning)
}

/// Whether an agent should start the tenant and report it as ready.
pub(crate) fn reports_readiness(state: &State, tenant: &Tenant) -> bool {
    let cluster = tenant.phase.binding().and_then(|binding| state.cluster_by_id(binding.cluster));
    tenant.spec.desired == Desired::Running && cluster.is_some_and(|cluster| cluster.has_agent)
}

/// Whether a move is stopping the tenant, or keeps it stopped for the last copy.
#[must_use]
pub fn is_stopped_by_move(tenant: &Tenant) -> bool {
    matches!(tenant.phase, Phase::Moving(moving) if matches!(moving.stage, Stage::Quiesce | Stage::FinalCopy))
}

/// Whether a tenant's agent reports a trouble that keeps the tenant from being ready.
pub(crate) fn has_trouble(state: &State, id: TenantId) -> bool {
    is_troubled(state.trouble_of(id))
}

/// Marks a tenant whose agent has not reported it as ready since its class or version changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UntriedVersion {
    V1,
}

/// The cluster whose agent should report a tenant as ready, if that agent is silent.
pub(crate) fn silent_cluster(state: &State, tenant: &Tenant) -> Option<ClusterId> {
    let cluster = state.cluster_by_id(tenant.phase.binding()?.cluster)?;
    (cluster.silent && reports_readiness(state, tenant)).then_some(cluster.id)
}
