//! The state of a tenant in one word, and the terms of waiting for it. The service and the clients of older services share them.

use std::time::Duration;

use roadstead_api::v1::trouble::Kind;
use roadstead_api::v1::{self, Desired, MigrationStage, Phase, TenantState};

/// A changed tenant counts as ready after it has run without trouble for this time. An agent reports after 5 s that a tenant is not ready,
/// and the report arrives within 2 s.
pub const SETTLE_TIME: Duration = Duration::from_secs(8);

/// The most tenants of one call of `WaitTenants`.
pub const MAX_AWAITED_NAMES: usize = 1000;

/// Why a tenant's objects are not up to date, from its agent's comparison; `None` if they are.
#[must_use]
pub fn difference(objects: &[v1::ObjectDiff]) -> Option<String> {
    match objects {
        [] => None,
        [one] if one.note.is_empty() => Some(format!("{} still differs", one.object)),
        [one] => Some(format!("{}: {}", one.object, one.note)),
        [first, more @ ..] => Some(format!("{} and {} more objects still differ", first.object, more.len())),
    }
}

/// The state that the service has sent, or else the state that follows from the other fields.
#[must_use]
pub fn state_of(tenant: &v1::Tenant) -> TenantState {
    match tenant.status.as_ref().map(v1::TenantStatus::state) {
        None | Some(TenantState::Unspecified) => derive(tenant),
        Some(sent) => sent,
    }
}

#[must_use]
pub fn is_deleted(tenant: &v1::Tenant) -> bool {
    tenant.status.as_ref().is_some_and(|it| matches!(it.phase(), Phase::Releasing | Phase::Retained | Phase::Purging))
}

/// Sets the state. Call it after all other fields are set.
#[must_use]
pub fn with_state(mut tenant: v1::Tenant) -> v1::Tenant {
    let state = derive(&tenant);
    tenant.status.get_or_insert_default().set_state(state);
    tenant
}

/// Whether a tenant runs or sleeps without trouble, or is stopped as its spec says. In a silent cluster, and until all clusters have reported
/// after a restore, this is unknown.
#[must_use]
pub fn has_desired_state(tenant: &v1::Tenant) -> bool {
    let Some(status) = tenant.status.as_ref().filter(|status| !status.cluster_silent && !status.restoring) else { return false };
    match state_of(tenant) {
        TenantState::Running | TenantState::Asleep => status.trouble.as_ref().is_none_or(|trouble| trouble.kind() == Kind::Warning),
        // In these stages of a move, the phase is `Placed` although processes may still run.
        TenantState::Hibernated | TenantState::Archived => {
            !matches!(status.r#move.as_ref().map(v1::TenantMove::stage), Some(MigrationStage::Quiesce | MigrationStage::Activate))
        }
        TenantState::Unspecified
        | TenantState::Pending
        | TenantState::Placed
        | TenantState::Stopping
        | TenantState::Releasing
        | TenantState::Retained
        | TenantState::Purging => false,
    }
}

fn derive(tenant: &v1::Tenant) -> TenantState {
    let Some(status) = &tenant.status else { return TenantState::Unspecified };
    let stopped = match tenant.spec.as_ref().map(v1::TenantSpec::desired).unwrap_or_default() {
        Desired::Unspecified | Desired::Running => None,
        Desired::Hibernated => Some(TenantState::Hibernated),
        Desired::Archived => Some(TenantState::Archived),
    };
    // Neither a loss nor a warning prevents a tenant from stopping.
    let can_stop =
        matches!(status.trouble.as_ref().map(v1::Trouble::kind), None | Some(Kind::VolumeLost | Kind::SecretLost | Kind::Warning));
    match (status.phase(), stopped) {
        (Phase::Running, None) if status.sleep.is_some_and(|sleep| sleep.asleep) => TenantState::Asleep,
        (Phase::Running, None) => TenantState::Running,
        (Phase::Placed, None) => TenantState::Placed,
        (Phase::Placed, Some(stopped)) if can_stop => stopped,
        (Phase::Placed | Phase::Running, Some(_)) => TenantState::Stopping,
        (Phase::Unspecified, _) => TenantState::Unspecified,
        (Phase::Pending, _) => TenantState::Pending,
        (Phase::Releasing, _) => TenantState::Releasing,
        (Phase::Retained, _) => TenantState::Retained,
        (Phase::Purging, _) => TenantState::Purging,
    }
}
