//! Checks whether tenants that a `Together` term ties by name are apart.
//!
//! The ledger cannot answer this, because it counts a moved tenant in its source until the soak time ends. [`crate::apply`] uses these
//! functions, so their results must never change.

use crate::model::migration::Stage;
use crate::model::{AffinityKind, Binding, FeatureLevel, Phase, Tenant, TopologyKey};
use crate::state::State;

/// The tenants that a term ties to a tenant by name, in either direction, each with whether that term is broken.
pub(crate) fn ties(state: &State, tenant: &Tenant) -> Vec<(Tenant, bool)> {
    if state.level() < FeatureLevel::GROUP_MOVES {
        return Vec::new();
    }
    let own = tenant.spec.constraints.affinity.iter().filter(|term| term.kind == AffinityKind::Together);
    let named = own.filter_map(|term| state.tenant(term.target.tenant()?.as_str()));
    let naming = state.ledger().clusters_tied_to(&tenant.spec).into_iter().flat_map(|cluster| state.tenants_of_cluster(cluster));
    let examine = |other: Tenant| {
        let keys = topologies(tenant, &other).chain(topologies(&other, tenant));
        let is_broken = keys.map(|key| are_apart(state, key, tenant, &other)).max()?;
        Some((other, is_broken))
    };
    named.chain(naming).filter(|other| other.id != tenant.id).filter_map(examine).collect()
}

/// A tenant that is tied to a moving tenant by name, and that the switch to `target` would leave behind.
pub(crate) fn left_behind(state: &State, tenant: &Tenant, target: Binding) -> Option<Tenant> {
    let switched = Tenant { phase: Phase::Bound { binding: target, running: false }, ..tenant.clone() };
    let is_split =
        |other: &Tenant| topologies(tenant, other).chain(topologies(other, tenant)).any(|key| are_apart(state, key, &switched, other));
    ties(state, tenant).into_iter().find(|(other, is_broken)| !is_broken && is_split(other)).map(|(other, _)| other)
}

/// The topology keys of the `Together` terms in which one tenant names another.
fn topologies<'a>(tenant: &'a Tenant, other: &'a Tenant) -> impl Iterator<Item = &'a TopologyKey> {
    let terms = tenant.spec.constraints.affinity.iter().filter(|term| term.kind == AffinityKind::Together);
    terms.filter(|term| term.target.tenant().is_some() && term.target.includes(&other.spec)).map(|term| &term.topology)
}

fn are_apart(state: &State, key: &TopologyKey, one: &Tenant, other: &Tenant) -> bool {
    let Some((ones, others)) = whereabouts(one).zip(whereabouts(other)) else { return false };
    let meet = |one: &Binding, other: &Binding| {
        state.ledger().share_a_domain(key, one.cluster, other.cluster) && (*key != TopologyKey::Shard || one.shard == other.shard)
    };
    !ones.iter().any(|one| others.iter().any(|other| meet(one, other)))
}

/// Where a tenant runs, and where it is about to run; `None` for a pending or deleted tenant. The target counts because the members of a
/// group are switched by separate commands.
pub(crate) fn whereabouts(tenant: &Tenant) -> Option<[Binding; 2]> {
    match tenant.phase {
        Phase::Bound { binding, .. } => Some([binding; 2]),
        Phase::Moving(moving) if moving.deletion.is_none() => {
            Some([moving.serving(), if moving.stage < Stage::Activate { moving.target } else { moving.serving() }])
        }
        Phase::Moving(_) | Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => None,
    }
}
