//! Headroom (N+1): whether the other clusters have room for the tenants of a cluster or region that fails.
//!
//! Room is counted in average tenants, so that free memory in a cluster without free CPU does not count. Constraints of single tenants are
//! ignored; a plan of the kind [`crate::planner::Kind::Failover`] checks them.
//!
//! Headroom is kept in the home pools. Clusters in burst pools are neither protected nor counted as room, because they come and go. In a
//! fleet without clusters in home pools, all clusters count.

use std::collections::BTreeMap;

use crate::ledger::{DIMENSIONS, Ledger, Load, Site, TENANTS};
use crate::model::{ClusterId, Failure, PoolKind, Resource, Resources};

/// The headroom of a fleet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Headroom {
    /// The requests of an average tenant.
    pub average: Resources,
    /// Every possible failure, the worst first.
    pub losses: Vec<Loss>,
}

/// One possible failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Name of the cluster, or `provider/region`.
    pub name: String,
    /// The clusters that fail.
    pub clusters: Vec<ClusterId>,
    /// The number of tenants in these clusters.
    pub tenants: u64,
    /// The room that these tenants need, in average tenants.
    pub needs: u64,
    /// The room in all other clusters that take tenants, in average tenants.
    pub room: u64,
    /// The resource that limits the room in most of the other clusters; `None` if their tenant caps do.
    pub scarce: Option<Resource>,
}

impl Loss {
    /// How many more average tenants the fleet can take and still survive this failure. Negative if room is missing.
    #[must_use]
    pub fn spare(&self) -> i64 {
        self.room.cast_signed() - self.needs.cast_signed()
    }
}

impl Headroom {
    /// [`Loss::spare`] of the worst failure; 0 in a fleet without clusters.
    #[must_use]
    pub fn spare(&self) -> i64 {
        self.losses.first().map_or(0, Loss::spare)
    }
}

/// Computes the headroom of a fleet. A moving tenant counts in both of its clusters.
#[must_use]
pub fn headroom(ledger: &Ledger, failure: Failure) -> Headroom {
    let average = Average::of(ledger);
    let groups = failing_together(ledger, failure);
    let room_in = |cluster: &ClusterId| room_of(ledger, &average, *cluster, &ledger.load(*cluster));
    let (mut fleet_room, mut fleet_scarce) = (0, [0_u32; DIMENSIONS]);
    for (room, dimension) in groups.iter().flatten().filter_map(room_in) {
        fleet_room += room;
        fleet_scarce[dimension] += 1;
    }
    let loss = |clusters: Vec<ClusterId>| {
        let (mut room, mut scarce) = (fleet_room, fleet_scarce);
        for (lost, dimension) in clusters.iter().filter_map(room_in) {
            room -= lost;
            scarce[dimension] -= 1;
        }
        let spec = &ledger.site(*clusters.first()?)?.spec;
        Some(Loss {
            name: match failure {
                Failure::Cluster => spec.name.to_string(),
                Failure::Region => format!("{}/{}", spec.provider, spec.region),
            },
            tenants: clusters.iter().map(|cluster| u64::from(ledger.tenants(*cluster))).sum(),
            needs: clusters.iter().map(|cluster| average.needs(&ledger.load(*cluster))).sum(),
            room,
            scarce: (0..DIMENSIONS).max_by_key(|dimension| scarce[*dimension]).and_then(|most| Resource::ALL.get(most).copied()),
            clusters,
        })
    };
    let mut losses: Vec<Loss> = groups.into_iter().filter_map(loss).collect();
    losses.sort_by_key(Loss::spare);
    Headroom { average: average.load().resources(), losses }
}

/// Whether the fleet would not survive the failure after a tenant with these requests was placed in a cluster.
pub(crate) fn is_used_up_by(ledger: &Ledger, failure: Failure, requests: Resources, target: ClusterId) -> bool {
    let added = Load::new(requests, 1);
    let average = Average(Average::of(ledger).0.plus(&added));
    let (mut fleet_room, mut worst) = (0, 0);
    for clusters in failing_together(ledger, failure) {
        let mut lost = 0;
        for cluster in clusters {
            let load = if cluster == target { ledger.load(cluster).plus(&added) } else { ledger.load(cluster) };
            let room = room_of(ledger, &average, cluster, &load).map_or(0, |(room, _)| room);
            fleet_room += room;
            lost += room + average.needs(&load);
        }
        worst = worst.max(lost);
    }
    worst > fleet_room
}

/// Returns a function that says whether headroom is kept for a cluster.
pub(crate) fn protected(ledger: &Ledger) -> impl Fn(&Site) -> bool + use<> {
    let has_home = ledger.sites().any(|(_, site)| site.pool_kind == PoolKind::Home);
    move |site| !has_home || site.pool_kind == PoolKind::Home
}

/// The protected clusters, in groups that fail together.
pub(crate) fn failing_together(ledger: &Ledger, failure: Failure) -> Vec<Vec<ClusterId>> {
    let is_protected = protected(ledger);
    let clusters = ledger.sites().filter(|(_, site)| is_protected(site));
    match failure {
        Failure::Cluster => clusters.map(|(cluster, _)| vec![cluster]).collect(),
        Failure::Region => {
            let mut regions = BTreeMap::<_, Vec<ClusterId>>::new();
            clusters.for_each(|(cluster, site)| regions.entry((&site.spec.provider, &site.spec.region)).or_default().push(cluster));
            regions.into_values().collect()
        }
    }
}

/// The result of [`Average::room`] for a cluster with this load; `None` if the cluster takes no tenants.
fn room_of(ledger: &Ledger, average: &Average, cluster: ClusterId, load: &Load) -> Option<(u64, usize)> {
    let limits = ledger.site(cluster)?.limits();
    ledger.is_open(cluster).then(|| average.room(load, &limits))
}

/// The average tenant of a fleet. It is stored as the load of the whole fleet, so that no amount is rounded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Average(Load);

impl Average {
    pub(crate) fn of(ledger: &Ledger) -> Self {
        Self(ledger.sites().fold(Load::default(), |sum, (cluster, _)| sum.plus(&ledger.load(cluster))))
    }

    /// The number of tenants in the fleet.
    pub(crate) fn tenants(&self) -> u64 {
        self.0.tenants()
    }

    /// The load of an average tenant, rounded down.
    pub(crate) fn load(&self) -> Load {
        Load(self.0.0.map(|total| total / self.tenants().max(1)))
    }

    /// How many whole average tenants fit between a load and the limits, and the dimension that allows no more.
    pub(crate) fn room(&self, load: &Load, limits: &Load) -> (u64, usize) {
        let free = limits.minus(load);
        let mut least = (free.tenants(), TENANTS);
        for dimension in 0..TENANTS {
            if load.0[dimension] > limits.0[dimension] {
                return (0, dimension);
            }
            if let Some(room) = self.in_tenants(free.0[dimension], dimension, u128::div_euclid).filter(|room| *room < least.0) {
                least = (room, dimension);
            }
        }
        least
    }

    /// For how many average tenants there must be room to hold a load of this fleet.
    pub(crate) fn needs(&self, load: &Load) -> u64 {
        (0..DIMENSIONS).filter_map(|dimension| self.in_tenants(load.0[dimension], dimension, u128::div_ceil)).fold(0, u64::max)
    }

    /// An amount in average tenants; `None` if no tenant requests this resource.
    fn in_tenants(&self, amount: u64, dimension: usize, divide: impl Fn(u128, u128) -> u128) -> Option<u64> {
        let total = u128::from(self.0.0[dimension]);
        (total > 0).then(|| u64::try_from(divide(u128::from(amount) * u128::from(self.tenants()), total)).unwrap_or(u64::MAX))
    }
}
