//! Which spares the fleet should have, and which spare a new tenant may take.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::group::refusal_beside_moves;
use super::level::check_level;
use super::rollout::{has_failed, has_trouble};
use crate::ledger::{Ledger, Refusal, Residents};
use crate::model::spare::{MAX_SPARES, Per, Stock};
use crate::model::{
    Binding, ClassVersion, Cluster, ClusterState, Desired, FeatureLevel, Millis, Name, Phase, PoolKind, Rejection, TENANT_NAME, Tenant,
    TenantSpec, Timestamp, invalid, places,
};
use crate::state::State;

/// The room of a spare whose purge takes longer is no longer expected, so other spares yield, or room is rented.
const PURGE_WITHIN: Millis = Millis::from_secs(120);

pub(crate) fn check_class(state: &State, class: &ClassVersion) -> Result<(), Rejection> {
    let Some(spares) = class.spares else { return Ok(()) };
    check_level(state, FeatureLevel::SLEEP, "spec.spares", true)?;
    if spares.count > MAX_SPARES {
        return Err(invalid("spec.spares", format!("must be at most {MAX_SPARES}")));
    }
    if class.names_objects_after_tenant() {
        return Err(invalid("spec.spares", format!("the class names objects with `{TENANT_NAME}`, and objects cannot be renamed")));
    }
    Ok(())
}

/// The place of a spare that can be taken now.
pub(crate) fn ready_place(state: &State, tenant: &Tenant) -> Option<Binding> {
    let Phase::Bound { binding, running: true } = tenant.phase else { return None };
    (tenant.spec.is_spare() && !has_trouble(state, tenant.id)).then_some(binding)
}

/// Whether a new tenant would be created exactly like a spare, except for what its class personalises.
pub(crate) fn is_alike(spare: &TenantSpec, spec: &TenantSpec) -> bool {
    let has_same_shape = (&spare.class, &spare.version, spare.requests) == (&spec.class, &spec.version, spec.requests);
    has_same_shape && spec.desired == Desired::Running && spec.adoption.is_none()
}

/// Whether a new tenant could be placed where a spare is, if the spare were gone.
pub(crate) fn fits_instead(state: &State, ledger: &Ledger, residents: &dyn Residents, spare: &Tenant, spec: &TenantSpec) -> bool {
    let Some(Binding { cluster, shard, .. }) = spare.phase.binding() else { return false };
    let mut without = ledger.clone();
    without.remove_places(&spare.spec, &places(spare));
    match without.check(residents, spec, cluster, shard) {
        // The spare has its static volumes already.
        Err(Refusal::Constraint { which: "volumes", .. }) => refusal_beside_moves(state, spec, cluster).is_none(),
        checked => checked.is_ok(),
    }
}

/// The spares whose room other tenants can get.
pub(crate) fn yielding_spares(state: &State, now: Timestamp) -> impl Iterator<Item = Tenant> {
    state.spares().filter(move |spare| !matches!(spare.phase, Phase::Releasing { since, .. } if now.since(since) > PURGE_WITHIN))
}

/// A copy of a ledger without the [`yielding_spares`].
pub(crate) fn without_spares(state: &State, ledger: &Ledger, now: Timestamp) -> Ledger {
    let mut ledger = ledger.clone();
    yielding_spares(state, now).for_each(|spare| ledger.remove_places(&spare.spec, &places(&spare)));
    ledger
}

/// Whether a cluster may have spares. Spares never cost rent.
pub(crate) fn may_have_spares(state: &State, cluster: &Cluster) -> bool {
    let is_owned = cluster.rented.is_none() && state.pool(cluster.spec.pool.as_str()).is_some_and(|pool| pool.spec.kind == PoolKind::Home);
    is_owned && cluster.has_agent && !cluster.spec.is_closed() && cluster.spec.dedicated_to.is_empty()
}

impl Per {
    /// The name of a cluster's pool or region.
    pub(crate) fn scope_of(self, cluster: &Cluster) -> &str {
        match self {
            Self::Pool => cluster.spec.pool.as_str(),
            Self::Region => &cluster.spec.region,
        }
    }
}

/// The number of spares with a class version, including those that are being purged.
pub(crate) fn count_with(state: &State, class: &Name, version: &str) -> u32 {
    state.spares().filter(|spare| has_version(spare, class, version)).count() as u32
}

fn has_version(spare: &Tenant, class: &Name, version: &str) -> bool {
    spare.spec.class == *class && spare.spec.version == version
}

/// The versions that want spares. Callers name a version, so each class has up to two: its newest version, and the version of most of its
/// tenants. A finished roll-out makes them the same. A version that has failed is neither.
fn stocked_versions<'a>(state: &'a State, spares: &[Tenant]) -> Vec<&'a Arc<ClassVersion>> {
    let mut by_class: BTreeMap<&Name, Vec<_>> = state.classes().filter(|it| it.spares.is_some()).map(|it| (&it.name, Vec::new())).collect();
    for class in state.classes() {
        let is_usable = || !state.is_retired(&class.name, &class.version) && !has_failed(state, &class.name, &class.version);
        by_class.get_mut(&class.name).filter(|_| is_usable()).into_iter().for_each(|versions| versions.push(class));
    }
    let mut stocked = Vec::new();
    for versions in by_class.into_values() {
        let customers = |class: &ClassVersion| match state.class_use(class.name.as_str(), &class.version) {
            0 => 0,
            tenants => tenants as usize - spares.iter().filter(|spare| has_version(spare, &class.name, &class.version)).count(),
        };
        stocked.extend(versions.iter().max_by_key(|class| class.created));
        stocked.extend(versions.iter().max_by_key(|class| (customers(class), class.created)));
    }
    stocked.dedup_by_key(|class: &mut &Arc<ClassVersion>| (class.name.clone(), class.version.clone()));
    stocked
}

/// The stocks that the fleet should have, with their present spares.
#[must_use]
pub fn stocks(state: &State) -> Vec<Stock> {
    stocks_with_spares(state).into_iter().map(|(stock, _)| stock).collect()
}

/// Like [`stocks`], with the spares that each stock counts. Spares in a silent or overfull cluster cannot be taken, so they are left out.
pub(crate) fn stocks_with_spares(state: &State) -> Vec<(Stock, Vec<Tenant>)> {
    let (mut all, spares) = (Vec::new(), Vec::from_iter(state.spares()));
    for class in stocked_versions(state, &spares) {
        let Some(wanted) = class.spares else { continue };
        let clusters = state.clusters().filter(|cluster| may_have_spares(state, cluster));
        let mut scopes: BTreeMap<&str, Vec<Tenant>> = clusters.map(|cluster| (wanted.per.scope_of(cluster), Vec::new())).collect();
        for spare in spares.iter().filter(|spare| has_version(spare, &class.name, &class.version)) {
            if let Phase::Bound { binding, .. } = spare.phase
                && state.cluster_state(binding.cluster) == Some(ClusterState::Active)
                && let Some(cluster) = state.cluster_by_id(binding.cluster).filter(|cluster| may_have_spares(state, cluster))
            {
                scopes.entry(wanted.per.scope_of(cluster)).or_default().push(spare.clone());
            }
        }
        all.extend(scopes.into_iter().map(|(scope, spares)| {
            let ready = spares.iter().filter(|spare| ready_place(state, spare).is_some()).count() as u32;
            let (class, version, starting) = (class.name.clone(), class.version.clone(), spares.len() as u32 - ready);
            (Stock { class, version, per: wanted.per, scope: scope.to_owned(), wanted: wanted.count, ready, starting }, spares)
        }));
    }
    all
}
