//! Places tenants that must share a cluster, and get their backups one by one. Otherwise the first of them could take a cluster's last
//! room, and the others could run nowhere.

use super::members::{is_strict, tied_to};
use crate::ledger::{Ledger, Residents};
use crate::model::{Constraints, Name, Owner, Share, Tenant, TenantSpec};
use crate::schedule::{self, PlacementCache, Unplaceable};
use crate::state::State;

const FILLER: &str = "restored-companion";

/// Those of the `unplaced` tenants that are tied to a tenant by name, if all of them have backups.
pub(crate) fn restored_with<'a>(state: &State, tenant: &Tenant, unplaced: impl Iterator<Item = &'a Tenant>) -> Vec<Tenant> {
    let has_backup = |it: &Tenant| state.recovery_point(it.id).is_some() && !it.phase.is_deleted();
    if !has_backup(tenant) {
        return Vec::new();
    }
    // The ledger does not know the terms of pending tenants.
    let mut others: Vec<&Tenant> = Vec::from_iter(unplaced.filter(|other| other.id != tenant.id));
    let has_terms = others.iter().copied().chain([tenant]).any(|it| !it.spec.constraints.affinity.is_empty());
    others.retain(|other| has_terms && has_backup(other));
    tied_to(tenant, others, is_strict).split_off(1)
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
