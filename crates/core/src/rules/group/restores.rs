//! Places tenants that must share a cluster, and get their backups one by one. Otherwise the first of them could take a cluster's last
//! room, and the others could run nowhere.

use std::collections::BTreeMap;

use super::members::{is_strict, tied_to};
use crate::ledger::{Ledger, Residents};
use crate::model::{Constraints, Name, Owner, Share, Tenant, TenantId, TenantSpec};
use crate::schedule::{self, PlacementCache, Unplaceable};
use crate::state::State;

const FILLER: &str = "restored-companion";

/// The ties by name between unplaced tenants that have backups. They are collected once, because the ledger does not know the terms of
/// pending tenants, and a search among all tenants of a lost cluster for each of them would take quadratic time.
pub(crate) struct RestoredGroups<'a> {
    /// For each tenant, the tenants that it names or that name it, with their positions among the unplaced tenants.
    neighbours: BTreeMap<TenantId, Vec<(usize, &'a Tenant)>>,
}

impl<'a> RestoredGroups<'a> {
    pub(crate) fn among(state: &State, unplaced: impl Iterator<Item = &'a Tenant> + Clone) -> Self {
        let has_backup = |it: &Tenant| state.recovery_point(it.id).is_some() && !it.phase.is_deleted();
        let mut named_by = BTreeMap::<&Name, Vec<_>>::new();
        for (position, tenant) in unplaced.clone().enumerate() {
            let terms = tenant.spec.constraints.affinity.iter().filter(|term| is_strict(term) && has_backup(tenant));
            terms.filter_map(|term| term.target.tenant()).for_each(|name| named_by.entry(name).or_default().push((position, tenant)));
        }
        let mut neighbours = BTreeMap::<TenantId, Vec<_>>::new();
        for (position, tenant) in unplaced.enumerate() {
            for (place, naming) in named_by.get(&tenant.spec.name).into_iter().flatten().copied().filter(|_| has_backup(tenant)) {
                neighbours.entry(tenant.id).or_default().push((place, naming));
                neighbours.entry(naming.id).or_default().push((position, tenant));
            }
        }
        Self { neighbours }
    }

    /// The tenants that must share a cluster with a tenant, among those that are still unplaced.
    pub(crate) fn companions(&self, tenant: &Tenant, is_unplaced: impl Fn(&Tenant) -> bool) -> Vec<Tenant> {
        let (mut reached, mut open) = (BTreeMap::new(), vec![tenant.id]);
        while let Some(id) = open.pop() {
            for (position, other) in self.neighbours.get(&id).into_iter().flatten().copied() {
                if other.id != tenant.id && is_unplaced(other) && reached.insert(position, other).is_none() {
                    open.push(other.id);
                }
            }
        }
        if reached.is_empty() { Vec::new() } else { tied_to(tenant, reached.into_values().collect(), is_strict).split_off(1) }
    }
}

/// The spec, limited to the best cluster that has room for the `companions` too.
pub(crate) fn with_room_for(
    state: &State,
    (ledger, residents): (&Ledger, &dyn Residents),
    spec: &TenantSpec,
    companions: &[Tenant],
) -> Result<TenantSpec, Unplaceable> {
    if companions.is_empty() {
        return Ok(spec.clone());
    }
    let mut taken = ledger.clone();
    for companion in companions {
        // Only the room counts, so no term may name this tenant or come from it.
        let (name, owner) = Name::new(FILLER).ok().zip(Owner::new(FILLER).ok()).expect("a legal name");
        let filler = TenantSpec { name, owner, constraints: Constraints::default().into(), ..companion.spec.clone() };
        for cluster in state.clusters() {
            if let Some(shard) = taken.first_shard_with_room(cluster.id, cluster.spec.max_shards) {
                taken.add(&filler, Share::Full, cluster.id, shard);
            }
        }
    }
    let best = schedule::place(&mut PlacementCache::default(), &taken, residents, spec)?.cluster;
    let cluster = state.cluster_by_id(best).map(|cluster| cluster.spec.name.clone());
    Ok(TenantSpec { constraints: Constraints { cluster, ..Constraints::clone(&spec.constraints) }.into(), ..spec.clone() })
}
