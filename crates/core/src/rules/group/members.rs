//! Finds the tenants that affinity terms of the kind `Together` tie to a tenant, directly or through other tenants.

use super::whereabouts;
use crate::ledger::Refusal;
use crate::model::group::MAX_GROUP;
use crate::model::{
    AffinityKind, AffinityTerm, ClusterId, Constraints, FeatureLevel, Phase, PodSize, Requests, Tenant, TenantSpec, TopologyKey,
};
use crate::state::State;

/// Whether a tenant has a term of the kind `Together`, or any term targets it. This check reads no other tenant.
pub(crate) fn may_have_companions(state: &State, spec: &TenantSpec) -> bool {
    let ledger = state.ledger();
    let is_targeted =
        ledger.terms_for_tenant(&spec.name).is_some() || ledger.terms_for_owner(&spec.owner).is_some_and(|(terms, _)| !terms.is_empty());
    let has_term = spec.constraints.affinity.iter().any(|term| term.kind == AffinityKind::Together);
    (is_targeted || has_term) && state.level() >= FeatureLevel::GROUP_MOVES
}

/// The tenants of a cluster that may belong to a group. Deleted tenants and tenants with a move in the queue are left out.
pub(crate) fn possible_members(state: &State, cluster: ClusterId) -> Vec<Tenant> {
    let is_here = |tenant: &Tenant| match tenant.phase {
        Phase::Bound { .. } => !tenant.spec.is_spare(),
        Phase::Moving(moving) => moving.deletion.is_none() && moving.serving().cluster == cluster,
        Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => false,
    };
    let is_possible =
        |tenant: &Tenant| is_here(tenant) && may_have_companions(state, &tenant.spec) && state.queued_move(tenant.id).is_none();
    state.tenants_of_cluster(cluster).filter(is_possible).collect()
}

/// The groups in which a tenant could move, the smaller one first: the tenants that certainly have to come along, and all tenants that any
/// term ties to it. Each group begins with the tenant, and has 2 to [`MAX_GROUP`] members.
pub(crate) fn groups_of<'a>(tenant: &Tenant, candidates: impl Iterator<Item = &'a Tenant>) -> Vec<Vec<Tenant>> {
    let mut candidates: Vec<&Tenant> = candidates.filter(|other| other.id != tenant.id).collect();
    candidates.sort_by_key(|other| other.id);
    candidates.dedup_by_key(|other| other.id);
    let mut groups = vec![tied_to(tenant, candidates.clone(), is_strict), tied_to(tenant, candidates, |_| true)];
    groups.retain(|group| (2..=MAX_GROUP).contains(&group.len()));
    groups.dedup_by_key(|group| group.len());
    groups
}

/// Whether a term certainly ties two tenants to one cluster. A term about an owner or a wider domain may also hold in a target without the
/// tenants that satisfy it in the source.
pub(super) fn is_strict(term: &AffinityTerm) -> bool {
    term.target.tenant().is_some() && matches!(term.topology, TopologyKey::Shard | TopologyKey::Cluster)
}

/// The clusters that the companions of a tenant in its soak time have left. The ledger still counts the companions there, so it would let
/// the tenant go back alone.
pub(crate) fn left_by_companions(state: &State, tenant: &Tenant) -> Vec<ClusterId> {
    let Phase::Moving(moving) = tenant.phase else { return Vec::new() };
    if !may_have_companions(state, &tenant.spec) {
        return Vec::new();
    }
    let candidates = possible_members(state, moving.target.cluster);
    let group = tied_to(tenant, candidates.iter().filter(|other| other.id != tenant.id).collect(), is_strict);
    let left = |other: &Tenant| {
        if let Phase::Moving(moving) = other.phase { moving.stage.is_switched().then_some(moving.source.cluster) } else { None }
    };
    group[1..].iter().filter_map(left).collect()
}

/// Refuses a cluster to a tenant without a place, if the tenants that it must share a cluster with only pass through it. The ledger counts a
/// moving tenant in both of its clusters.
pub(crate) fn refusal_beside_moves(state: &State, spec: &TenantSpec, cluster: ClusterId) -> Option<Refusal> {
    state.migrations().next().filter(|_| may_have_companions(state, spec))?;
    if state.tenant(spec.name.as_str()).is_some_and(|tenant| tenant.phase.binding().is_some()) {
        return None;
    }
    let mut passing = None;
    for other in state.tenants_of_cluster(cluster).filter(|other| other.old_copy_in(cluster).is_none()) {
        let own = spec.constraints.affinity.iter().filter(|term| ties_to(term, &other));
        let naming = other.spec.constraints.affinity.iter().filter(|term| term.kind == AffinityKind::Together && is_strict(term));
        let mut terms = own.chain(naming.filter(|term| term.target.includes(spec)));
        let Some(term) = terms.find(|term| matches!(term.topology, TopologyKey::Shard | TopologyKey::Cluster)) else { continue };
        let Some([runs, will_run]) = whereabouts(&other) else { continue };
        // A tenant that is tied by name aborts a move that would leave it behind. Any other tenant goes ahead to the target.
        if (if is_strict(term) { runs } else { will_run }).cluster == cluster {
            return None;
        }
        passing = Some(other.spec.name.clone());
    }
    let detail = format!("the tenant must be together with tenant {}, which only has room here for its move", passing?);
    Some(Refusal::Constraint { which: "together", detail })
}

/// The tenants that have moved in one group with a switched tenant, and still have that migration.
pub(crate) fn moved_with(state: &State, tenant: &Tenant) -> Vec<Tenant> {
    let Some(at) = tenant.phase.binding().filter(|_| may_have_companions(state, &tenant.spec)) else { return Vec::new() };
    // One log entry begins the migrations of a group, so they have the same id.
    let migration = |tenant: &Tenant| state.migration_of(tenant.id).map(|record| record.id);
    let candidates = possible_members(state, at.cluster);
    let others = candidates.iter().filter(|other| other.id != tenant.id && migration(other) == migration(tenant));
    tied_to(tenant, others.collect(), |_| true).split_off(1)
}

pub(super) fn tied_to(tenant: &Tenant, mut candidates: Vec<&Tenant>, counts: impl Fn(&AffinityTerm) -> bool) -> Vec<Tenant> {
    let needs = |one: &Tenant, other: &Tenant| one.spec.constraints.affinity.iter().any(|term| ties_to(term, other) && counts(term));
    let (mut group, mut next) = (vec![tenant.clone()], 0);
    while next < group.len() && group.len() <= MAX_GROUP {
        let member = &group[next];
        let tied: Vec<Tenant> =
            candidates.extract_if(.., |other| needs(member, other) || needs(other, member)).take(MAX_GROUP).cloned().collect();
        group.extend(tied);
        next += 1;
    }
    group
}

fn ties_to(term: &AffinityTerm, tenant: &Tenant) -> bool {
    term.kind == AffinityKind::Together && term.target.includes(&tenant.spec)
}

/// The first member with the requests of the whole group, and without the terms that tie it to members. The group must not be empty.
pub(crate) fn as_one_tenant(group: &[Tenant]) -> TenantSpec {
    let first = &group[0].spec;
    let requests = group[1..].iter().map(|member| member.spec.requests).fold(first.requests, |sum, more| Requests {
        total: sum.total.saturating_add(more.total),
        largest_pod: PodSize {
            cpu: sum.largest_pod.cpu.max(more.largest_pod.cpu),
            memory: sum.largest_pod.memory.max(more.largest_pod.memory),
        },
    });
    let mut constraints = Constraints::clone(&first.constraints);
    constraints.affinity.retain(|term| !group.iter().any(|member| ties_to(term, member)));
    TenantSpec { requests, constraints: constraints.into(), ..first.clone() }
}

/// The names of the members other than `member`, for a message.
pub(crate) fn other_names(group: &[Tenant], member: &Tenant) -> String {
    group.iter().filter(|other| other.id != member.id).map(|other| other.spec.name.as_str()).collect::<Vec<_>>().join(", ")
}
