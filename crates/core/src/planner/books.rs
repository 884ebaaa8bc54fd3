//! The ledger together with the places that planned moves have changed. Every check here is made by the ledger and the scheduler.

use std::collections::BTreeMap;

use crate::ledger::{Ledger, Neighbours, Refusal, Residents};
use crate::model::sleep::Tally;
use crate::model::{ClusterId, Name, Owner, ShardId, Share, Tenant, TenantSpec};
use crate::rules::spare::without_spares;
use crate::schedule::{choose_shard, shard_refusals};
use crate::state::State;

/// A shard of a cluster.
pub(super) type Spot = (ClusterId, ShardId);

/// How the places of a tenant differ from its places in the state.
#[derive(Clone, Debug, Default)]
struct Difference {
    entered: Vec<Spot>,
    left: Vec<Spot>,
}

/// A ledger that differs from the state's ledger by hypothetical moves.
#[derive(Clone, Debug)]
pub(super) struct Books {
    ledger: Ledger,
    differences: BTreeMap<Name, Difference>,
    /// Tenants that have entered clusters with static volumes, and will take some of those volumes.
    claimants: Vec<(ClusterId, TenantSpec)>,
}

impl Books {
    pub(crate) fn new(state: &State) -> Self {
        Self { ledger: state.ledger().clone(), differences: BTreeMap::new(), claimants: Vec::new() }
    }

    pub(super) fn leave_out_spares(&mut self, state: &State) {
        self.ledger = without_spares(state, &self.ledger, state.time());
    }

    pub(super) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// The tenants of the state, in the places that they have in these books.
    pub(super) fn residents<'a>(&'a self, state: &'a State) -> impl Residents + 'a {
        MovedResidents { books: self, state }
    }

    /// Counts a tenant in one more place, without any check.
    pub(super) fn enter(&mut self, state: &State, tenant: &Tenant, spot: Spot) {
        let spec = &tenant.spec;
        self.ledger.add(spec, Share::Full, spot.0, spot.1);
        state.shift_share(&mut self.ledger, tenant, spot.0, Tally::plus);
        let difference = self.differences.entry(spec.name.clone()).or_default();
        if !remove(&mut difference.left, spot) {
            difference.entered.push(spot);
            if state.static_volumes(spot.0).is_some() {
                self.claimants.push((spot.0, spec.clone()));
            }
        }
    }

    /// Stops counting a tenant in one of its places.
    pub(super) fn leave(&mut self, state: &State, tenant: &Tenant, spot: Spot) {
        let spec = &tenant.spec;
        self.ledger.remove(spec, Share::Full, spot.0, spot.1);
        state.shift_share(&mut self.ledger, tenant, spot.0, Tally::minus);
        let difference = self.differences.entry(spec.name.clone()).or_default();
        if remove(&mut difference.entered, spot) {
            self.claimants.retain(|(cluster, other)| (*cluster, &other.name) != (spot.0, &spec.name));
        } else {
            difference.left.push(spot);
        }
    }

    /// The shard that the scheduler would choose in a cluster. The books must not count the tenant.
    ///
    /// # Errors
    /// Why the cluster refuses the tenant.
    pub(super) fn admit(&self, state: &State, spec: &TenantSpec, cluster: ClusterId) -> Result<ShardId, Refusal> {
        let residents = self.residents(state);
        let (neighbours, site) = (Neighbours::of(&self.ledger, &residents, spec), self.ledger.site(cluster));
        let shard = site.and_then(|site| choose_shard(&self.ledger, &neighbours, cluster, site)).map(|(shard, _)| shard);
        if let (None, Some(site)) = (shard, site)
            && let Some(refusal) = shard_refusals(&self.ledger, &neighbours, cluster, site).into_iter().next()
        {
            return Err(refusal);
        }
        // If no shard has room, the check of shard 0 gives the refusal.
        let shard = shard.unwrap_or(ShardId(0));
        self.ledger.check(&residents, spec, cluster, shard).map(|()| shard)
    }

    /// A shard for a tenant that is counted in a cluster even if the cluster would refuse it.
    pub(super) fn any_shard(&self, state: &State, spec: &TenantSpec, cluster: ClusterId) -> ShardId {
        let with_room = || self.ledger.first_shard_with_room(cluster, self.ledger.site(cluster)?.spec.max_shards);
        self.admit(state, spec, cluster).ok().or_else(with_room).unwrap_or(ShardId(0))
    }

    /// Whether affinity terms or owner limits restrict a tenant.
    pub(super) fn is_entangled(&self, spec: &TenantSpec) -> bool {
        let is_targeted = self.ledger.terms_for_tenant(&spec.name).is_some()
            || self.ledger.terms_for_owner(&spec.owner).is_some_and(|(terms, _)| !terms.is_empty());
        is_targeted || !spec.constraints.affinity.is_empty() || !spec.constraints.owner_limits.is_empty()
    }
}

/// Removes a spot from a list. Returns whether it was there.
fn remove(spots: &mut Vec<Spot>, spot: Spot) -> bool {
    spots.iter().position(|other| *other == spot).map(|position| spots.swap_remove(position)).is_some()
}

struct MovedResidents<'a> {
    books: &'a Books,
    state: &'a State,
}

impl Residents for MovedResidents<'_> {
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId)) {
        let Some(Difference { entered, left }) = self.books.differences.get(tenant) else {
            return self.state.for_each_shard_of(tenant, visit);
        };
        entered.iter().for_each(|(cluster, shard)| visit(*cluster, *shard));
        self.state.for_each_shard_of(tenant, &mut |cluster, shard| {
            if !left.contains(&(cluster, shard)) {
                visit(cluster, shard);
            }
        });
    }

    fn owner_of(&self, tenant: &Name) -> Option<Owner> {
        self.state.owner_of(tenant)
    }

    fn last_refusal(&self, spec: &TenantSpec, cluster: ClusterId) -> Option<Refusal> {
        let claimants = self.books.claimants.iter().filter(|(other, _)| *other == cluster).map(|(_, spec)| spec);
        self.state.refusal_with_arrivals(spec, cluster, claimants)
    }
}
