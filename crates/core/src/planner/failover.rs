//! What the loss of a cluster would mean for its tenants. They are placed as the scheduler would place them after `roadstead forget`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::report::fullness;
use super::{Casualty, ClusterChange, Data, Error, Proposal};
use crate::ledger::{Ledger, PlacedTenants, Refusal, Residents};
use crate::model::{ClusterId, Name, Owner, ShardId, Share, Tenant, TenantId, TenantSpec, places};
use crate::rules::group::{RestoredGroups, with_room_for};
use crate::rules::migration::{has_data, surviving_copies, volume_bytes};
use crate::rules::spare::yielding_spares;
use crate::rules::where_restorable;
use crate::schedule::{self, PlacementCache, describe_reason};
use crate::state::State;

pub(super) fn plan(state: &State, lost: ClusterId) -> Result<Proposal, Error> {
    state.cluster_by_id(lost).ok_or(Error::NoSuchCluster(lost))?;
    // A tenant that has moved away and runs elsewhere loses only its old volumes.
    let serves_here = |tenant: &Tenant| tenant.is_served_by(lost) && !tenant.spec.is_spare();
    let mut tenants: Vec<Tenant> = state.tenants_of_cluster(lost).filter(serves_here).collect();
    // Tenants with data start only if its loss is accepted, so they must not take the room of tenants that start in any case.
    tenants.sort_by_cached_key(|tenant| (has_data(state, tenant, lost), Reverse(tenant.spec.priority)));
    let (copies, mut ledger) = surviving_copies(state, lost);
    let yielding = yielding_spares(state, state.time()).filter(|spare| !spare.is_served_by(lost));
    yielding.for_each(|spare| ledger.remove_places(&spare.spec, &places(&spare)));
    let mut fleet = Survivors { state, lost, copies, placed: PlacedTenants::default(), arrivals: BTreeMap::new() };
    let mut cache = PlacementCache::default();
    let groups = RestoredGroups::among(state, tenants.iter());
    let positions: BTreeMap<TenantId, usize> = tenants.iter().enumerate().map(|(position, tenant)| (tenant.id, position)).collect();
    let (mut left, mut decided, mut failover) = (VecDeque::from_iter(&tenants), BTreeSet::new(), Vec::new());
    while let Some(tenant) = left.pop_front() {
        if !decided.insert(tenant.id) {
            continue;
        }
        let companions = groups.companions(tenant, |other| !decided.contains(&other.id) && !fleet.copies.contains_key(&other.id));
        // They come next, before others take their room.
        let next: BTreeSet<usize> = companions.iter().filter_map(|companion| positions.get(&companion.id).copied()).collect();
        next.iter().rev().for_each(|position| left.push_front(&tenants[*position]));
        let first = fleet.casualty(&mut cache, &mut ledger, tenant, &companions);
        if first.restart_in.is_none() {
            decided.extend(companions.iter().map(|companion| companion.id));
            failover.extend(left.drain(..next.len()).map(|other| fleet.outcome(other, Err(first.why_not.clone()))));
        }
        failover.push(first);
    }
    let changed: BTreeSet<ClusterId> = failover.iter().filter_map(|casualty| casualty.restart_in).chain([lost]).collect();
    let change = |cluster: ClusterId| {
        let high_water = state.cluster_by_id(cluster).map_or(0, |cluster| cluster.spec.high_water);
        ClusterChange { cluster, high_water, before: fullness(state.ledger(), cluster), after: fullness(&ledger, cluster) }
    };
    Ok(Proposal { revision: state.revision(), clusters: changed.into_iter().map(change).collect(), failover, ..Proposal::default() })
}

/// The tenants of the other clusters, and the lost cluster's tenants that were placed so far.
struct Survivors<'a> {
    state: &'a State,
    lost: ClusterId,
    copies: BTreeMap<TenantId, ClusterId>,
    placed: PlacedTenants,
    arrivals: BTreeMap<ClusterId, Vec<&'a TenantSpec>>,
}

impl<'a> Survivors<'a> {
    fn casualty(&mut self, cache: &mut PlacementCache, ledger: &mut Ledger, tenant: &'a Tenant, companions: &[Tenant]) -> Casualty {
        let restart = if tenant.phase.is_deleted() {
            Err("it has been deleted".to_owned())
        } else {
            self.copies.get(&tenant.id).copied().map_or_else(|| self.place(cache, ledger, tenant, companions), Ok)
        };
        self.outcome(tenant, restart)
    }

    fn outcome(&self, tenant: &Tenant, restart: Result<ClusterId, String>) -> Casualty {
        let (bytes, copy) = (volume_bytes(self.state, tenant), self.copies.get(&tenant.id).copied());
        let data = if has_data(self.state, tenant, self.lost) { copy.map_or(Data::OnlyThere, Data::OlderCopy) } else { Data::None };
        let restart_in = restart.as_ref().ok().copied();
        Casualty { id: tenant.id, tenant: tenant.spec.name.clone(), bytes, data, restart_in, why_not: restart.err().unwrap_or_default() }
    }

    fn place(
        &mut self,
        cache: &mut PlacementCache,
        ledger: &mut Ledger,
        tenant: &'a Tenant,
        companions: &[Tenant],
    ) -> Result<ClusterId, String> {
        let spec = &tenant.spec;
        let name = |cluster| self.state.cluster_name(cluster).to_owned();
        let limited = with_room_for(self.state, (ledger, &*self), spec, companions);
        let placement = limited
            .and_then(|limited| {
                where_restorable(self.state, tenant, &*self, |residents| schedule::place(cache, ledger, residents, &limited))
            })
            .map_err(|none| describe_reason(&none.reason, &name))?;
        ledger.add(spec, Share::Full, placement.cluster, placement.shard);
        self.state.add_share_after_loss(ledger, tenant, placement.cluster);
        self.placed.add(&spec.name, placement.cluster, placement.shard);
        self.arrivals.entry(placement.cluster).or_default().push(spec);
        Ok(placement.cluster)
    }
}

impl Residents for Survivors<'_> {
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId)) {
        self.placed.combined_with(self.state).for_each_shard_of(tenant, &mut |cluster, shard| {
            if cluster != self.lost {
                visit(cluster, shard);
            }
        });
    }

    fn owner_of(&self, tenant: &Name) -> Option<Owner> {
        self.state.owner_of(tenant)
    }

    fn last_refusal(&self, spec: &TenantSpec, cluster: ClusterId) -> Option<Refusal> {
        self.state.refusal_with_arrivals(spec, cluster, self.arrivals.get(&cluster).into_iter().flatten().copied())
    }
}
