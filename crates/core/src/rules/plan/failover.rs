//! Which data exists only in a lost cluster. [`crate::apply`] uses these functions, so their results must never change.

use std::collections::BTreeSet;

use crate::ledger::Ledger;
use crate::model::plan::{Halt, Plan};
use crate::model::{
    AffinityTarget, Cluster, ClusterId, EventKind, FeatureLevel, Name, Phase, Revision, StayCause, Tenant, TenantId, TenantSpec,
    announces_copy, copy_sentence, places,
};
use crate::rules::group::may_have_companions;
use crate::rules::migration::{has_data, is_half_written, surviving_copies};
use crate::state::State;

/// How a failover lists a tenant that starts with its copy in the cluster `other`.
pub(crate) fn starts_with_copy(state: &State, tenant: &Tenant, other: ClusterId) -> String {
    copy_sentence(state.cluster_name(other), is_half_written(state, tenant, other))
}

/// Whether no agent contradicts the claim that a cluster is stopped.
pub(crate) fn is_unreachable(cluster: &Cluster) -> bool {
    cluster.silent || !cluster.has_agent
}

/// The ledger and the spec with which a failover checks a tenant's new place. `ledger` counts the tenant.
///
/// Tenants that must stay together leave the lost cluster one by one, so those that are still there must not hold the tenant back.
pub(crate) fn for_restart(state: &State, mut ledger: Ledger, tenant: &Tenant, lost: ClusterId) -> (Ledger, TenantSpec) {
    let mut spec = tenant.spec.clone();
    ledger.remove_places(&spec, &places(tenant));
    if may_have_companions(state, &spec) {
        let counts_deleted = state.level() >= FeatureLevel::RESTORES_AFTER_MOVES;
        let is_down = |other: &Tenant| {
            let is_there = other.phase.binding().is_some_and(|binding| binding.cluster == lost);
            is_there && (matches!(other.phase, Phase::Bound { .. }) || counts_deleted && other.phase.is_deleted())
        };
        for other in state.tenants_of_cluster(lost).filter(|other| other.id != tenant.id && is_down(other)) {
            let mut kept = places(&other);
            kept.retain(|place| place.binding.cluster == lost);
            ledger.remove_places(&other.spec, &kept);
        }
        let mut constraints = (*spec.constraints).clone();
        constraints.affinity.retain(|term| match &term.target {
            AffinityTarget::Tenant(name) | AffinityTarget::TenantOf(name, _) => !state.tenant(name.as_str()).is_some_and(|it| is_down(&it)),
            AffinityTarget::Owner(_) => true,
        });
        spec.constraints = constraints.into();
    }
    (ledger, spec)
}

/// Why a failover would now lose more data than its plan lists, if it would.
pub(crate) fn unlisted_loss(state: &State, plan: &Plan) -> Option<Halt> {
    unlisted_tenant(state, plan).map(Halt::UnlistedData).or_else(|| tenant_without_copy(state, plan).map(Halt::CopyUnusable))
}

/// A tenant that the plan starts with an older copy, and that would now get no copy, another one, or a damaged one.
fn tenant_without_copy(state: &State, plan: &Plan) -> Option<Name> {
    let lost = plan.subject().filter(|_| state.level() >= FeatureLevel::OLD_COPIES)?.id;
    let (copies, _) = surviving_copies(state, lost);
    let needs_copy = |tenant: &Tenant| !tenant.phase.is_deleted() && tenant.is_served_by(lost);
    plan.staying.iter().filter(|staying| StayCause::of(&staying.why) == Some(StayCause::StartsWithCopy)).find_map(|staying| {
        let tenant = state.tenant_by_id(staying.id).filter(needs_copy)?;
        let is_announced =
            |other: &ClusterId| announces_copy(&staying.why, state.cluster_name(*other), is_half_written(state, &tenant, *other));
        let is_as_listed = copies.get(&tenant.id).is_some_and(is_announced);
        (!is_as_listed).then_some(tenant.spec.name)
    })
}

/// A tenant that has data in the cluster of a failover, although the plan does not list that data.
fn unlisted_tenant(state: &State, plan: &Plan) -> Option<Name> {
    let cluster = plan.subject()?.id;
    let listed: BTreeSet<TenantId> = plan.staying.iter().map(|staying| staying.id).collect();
    // If a tenant has switched to the cluster since, the plan lists only its copy, and not its latest writes.
    let is_listed = |id| listed.contains(&id) && !has_switched_to(state, id, cluster, plan.revision);
    let unlisted = state.tenants_of_cluster(cluster).find(|tenant| !is_listed(tenant.id) && has_data(state, tenant, cluster));
    unlisted.map(|tenant| tenant.spec.name)
}

fn has_switched_to(state: &State, id: TenantId, cluster: ClusterId, since: Revision) -> bool {
    let (events, _) = state.events_of(id);
    events.iter().any(|event| event.revision > since && matches!(event.kind, EventKind::Switched { to, .. } if to == cluster))
}
