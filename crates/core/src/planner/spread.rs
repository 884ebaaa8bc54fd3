//! The cost of owners whose tenants are concentrated in one cluster or in one set of zones.

use std::collections::{BTreeMap, BTreeSet};

use crate::ledger::Ledger;
use crate::model::Owner;
use crate::model::goals::{Goals, Points};

/// The scopes in which an owner's tenants are counted: the cluster, and the clusters with the same zones.
const SCOPES: usize = 2;

/// Where the tenants of one owner are.
#[derive(Clone, Debug, Default)]
struct Counts {
    /// How many tenants may be in one cluster or zone without cost.
    allowed: u32,
    /// For each scope, the tenants by the number of the cluster or zone.
    tenants: [BTreeMap<usize, u32>; SCOPES],
}

/// The counts of all owners that could exceed their part.
#[derive(Clone, Debug, Default)]
pub(super) struct Spread {
    weights: [i64; SCOPES],
    /// The number of each cluster's set of zones.
    zones: Vec<usize>,
    numbers: BTreeMap<Owner, usize>,
    owners: Vec<Counts>,
}

impl Spread {
    pub(crate) fn new(ledger: &Ledger, goals: &Goals) -> Self {
        let mut spread =
            Self { weights: [goals.spread_owners, goals.spread_zones].map(|weight| Points::whole(weight).0), ..Self::default() };
        if spread.weights == [0; SCOPES] {
            return spread;
        }
        let mut known = BTreeMap::new();
        for (cluster, site) in ledger.sites() {
            let (zones, next) = (site.spec.zones.iter().collect::<BTreeSet<_>>(), known.len());
            spread.zones.resize(cluster.row() + 1, 0);
            spread.zones[cluster.row()] = *known.entry((&site.spec.provider, &site.spec.region, zones)).or_insert(next);
        }
        for (owner, shards) in ledger.owners_with_shards() {
            let total: u32 = shards.iter().map(|(_, _, count)| count).sum();
            let allowed = (u64::from(total) * u64::from(goals.owner_percent)).div_ceil(100) as u32;
            if allowed < total {
                let number = spread.owners.len();
                spread.numbers.insert(owner.clone(), number);
                spread.owners.push(Counts { allowed, ..Counts::default() });
                shards.iter().for_each(|(cluster, _, count)| spread.change(number, cluster.row(), count.cast_signed()));
            }
        }
        spread
    }

    /// The number of an owner; `None` if the places of its tenants cost nothing.
    pub(super) fn number_of(&self, owner: &Owner) -> Option<usize> {
        self.numbers.get(owner).copied()
    }

    /// What one more tenant of an owner costs in a cluster, for each scope.
    pub(super) fn entry(&self, owner: usize, cluster: usize) -> [i64; SCOPES] {
        let (counts, places) = (&self.owners[owner], [cluster, self.zones[cluster]]);
        let is_full = |scope: usize| counts.tenants[scope].get(&places[scope]).is_some_and(|tenants| *tenants >= counts.allowed);
        std::array::from_fn(|scope| if is_full(scope) { self.weights[scope] } else { 0 })
    }

    /// Adds tenants of an owner to a cluster, or removes them.
    pub(super) fn change(&mut self, owner: usize, cluster: usize, tenants: i32) {
        for (scope, place) in [cluster, self.zones[cluster]].into_iter().enumerate() {
            let count = self.owners[owner].tenants[scope].entry(place).or_default();
            *count = count.saturating_add_signed(tenants);
        }
    }

    /// The cost of all owners.
    pub(super) fn cost(&self) -> i64 {
        let of_scope = |counts: &Counts, scope: usize| {
            let excess: u32 = counts.tenants[scope].values().map(|tenants| tenants.saturating_sub(counts.allowed)).sum();
            i64::from(excess) * self.weights[scope]
        };
        self.owners.iter().map(|counts| of_scope(counts, 0) + of_scope(counts, 1)).sum()
    }

    /// For each cluster with a tenant whose move could lower the cost: the most that such a move gains.
    pub(super) fn pressures(&self) -> BTreeMap<usize, i64> {
        let mut pressures = BTreeMap::new();
        for counts in &self.owners {
            for cluster in counts.tenants[0].keys().copied() {
                let places = [cluster, self.zones[cluster]];
                let exceeded = (0..SCOPES).filter(|scope| counts.tenants[*scope][&places[*scope]] > counts.allowed);
                let gain: i64 = exceeded.map(|scope| self.weights[scope]).sum();
                let pressure = pressures.entry(cluster).or_default();
                *pressure = gain.max(*pressure);
            }
        }
        pressures
    }
}
