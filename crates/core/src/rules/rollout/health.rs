//! Whether a tenant can show that its version works.

use crate::model::migration::Stage;
use crate::model::{ClusterId, Desired, Phase, Tenant, TenantId, Trouble, TroubleKind};
use crate::state::State;

/// Whether a tenant's agent has reported that the tenant runs with its present version, and reports no trouble.
pub(super) fn runs_well(state: &State, tenant: &Tenant) -> bool {
    runs_untroubled(state, tenant) && !state.has_untried_version(tenant.id)
}

/// Like [`runs_well`], but the report may be about an earlier version.
pub(super) fn runs_untroubled(state: &State, tenant: &Tenant) -> bool {
    let is_running = match tenant.phase {
        Phase::Bound { running, .. } => running,
        Phase::Moving(moving) => moving.deletion.is_none() && matches!(moving.stage, Stage::Soak | Stage::Cleanup),
        Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => false,
    };
    is_running && reports_readiness(state, tenant) && !has_trouble(state, tenant.id)
}

/// Whether a tenant is placed in a cluster without an agent. If this holds for all members, another system starts the tenants, and the
/// roll-out only changes their records.
pub(super) fn lacks_agent(state: &State, tenant: &Tenant) -> bool {
    tenant.phase.binding().and_then(|binding| state.cluster_by_id(binding.cluster)).is_some_and(|cluster| !cluster.has_agent)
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

/// The cluster whose agent should report a tenant as ready, if that agent is silent.
pub(crate) fn silent_cluster(state: &State, tenant: &Tenant) -> Option<ClusterId> {
    let cluster = state.cluster_by_id(tenant.phase.binding()?.cluster)?;
    (cluster.silent && reports_readiness(state, tenant)).then_some(cluster.id)
}
