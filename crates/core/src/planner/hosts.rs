//! The clusters as the search sees them: their costs, how much they can take, and how data gets from one to another.

use std::collections::{BTreeMap, BTreeSet};

use super::cost::{BANDS, ClusterCost, Divisor, MeteredRent, WHOLE, units};
use super::task::{Style, Task};
use crate::ledger::{Ledger, Load, Site, TENANTS};
use crate::model::goals::Rent;
use crate::model::shared_storage::SharedStorage;
use crate::model::{ClusterId, Millis, PoolPolicy};
use crate::rules::headroom::Average;
use crate::rules::shared_storage::usable_storage;
use crate::rules::sleep::too_many_awake;

const MILLIS_PER_HOUR: u64 = 3_600_000;
const HOURS_PER_MONTH: u64 = 730;
const BYTES_PER_GB: u64 = 1_000_000_000;

/// How a tenant's volumes get to the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// Both clusters reach the volumes, so nothing is copied.
    Reattached,
    /// A copy within a region, which costs no money.
    Near,
    /// A copy to another region.
    Far,
}

impl Route {
    pub(super) const ALL: [Self; 3] = [Self::Reattached, Self::Near, Self::Far];
}

/// One cluster. The default stands for a number that no cluster has.
#[derive(Clone, Debug, Default)]
pub(super) struct Host<'a> {
    pub(super) cost: ClusterCost,
    /// The greatest load with which a tenant may arrive. It leaves out the room that tenants hold until their migrations end.
    pub(super) ceiling: Load,
    pub(super) is_source: bool,
    pub(super) is_target: bool,
    /// Whether too many sleepers are awake, so that the others may move to later pools.
    pub(super) spills: bool,
    /// Whether the fuller of two equally good targets is preferred.
    pub(super) packs: bool,
    /// The number of pools that are filled earlier.
    pub(super) rank: usize,
    /// The number of the provider's region.
    pub(super) region: usize,
    pub(super) storage: &'a [SharedStorage],
}

impl Host<'_> {
    #[inline]
    pub(super) fn route_to(&self, target: &Self) -> Route {
        if self.storage.iter().any(|storage| target.storage.contains(storage)) {
            Route::Reattached
        } else if self.region == target.region {
            Route::Near
        } else {
            Route::Far
        }
    }
}

/// All clusters, by their numbers. `settled` counts each moving tenant only where it will be; `hard` counts it in both clusters.
pub(super) fn hosts<'a>(task: &Task<'a>, settled: &Ledger, hard: &Ledger, average: &Average) -> Vec<Host<'a>> {
    let rank_of = |site: &Site| (site.pool.order, site.pool.price_micros);
    let ranks: BTreeSet<_> = settled.sites().map(|(_, site)| rank_of(site)).collect();
    let (mut hosts, mut regions) = (Vec::new(), BTreeMap::new());
    for (cluster, site) in settled.sites() {
        let (held, next_region) = (hard.load(cluster).minus(&settled.load(cluster)), regions.len());
        hosts.resize(cluster.row(), Host::default());
        hosts.push(Host {
            cost: cost_of(task, cluster, site, average),
            ceiling: site.limits().minus(&held).least(&soft_limits(task, site)),
            is_source: task.is_source(cluster, site),
            is_target: hard.is_open(cluster) && held.is_within(&site.limits()) && task.exclusion(cluster, site).is_none(),
            spills: task.reason().is_none() && too_many_awake(task.state, cluster).is_some(),
            packs: task.style == Style::Free && (site.policy == PoolPolicy::Pack || task.goals.fewer_clusters > 0),
            rank: ranks.range(..rank_of(site)).count(),
            region: *regions.entry((&site.spec.provider, &site.spec.region)).or_insert(next_region),
            storage: usable_storage(task.state, cluster),
        });
    }
    if let Some(filled) = task.filled() {
        set_levels(&mut hosts, settled, filled.row());
    }
    hosts
}

/// The limits that this kind of plan keeps in addition to the hard limits.
fn soft_limits(task: &Task<'_>, site: &Site) -> Load {
    let mut limits = site.limits();
    if let Some(homecoming) = task.homecoming() {
        limits = Load(limits.0.map(|limit| scaled(limit, homecoming.max_share_ppm.into(), 1_000_000)));
    }
    if task.keeps_marks() {
        limits.0[TENANTS] = limits.tenants().min(site.spec.high_water.into());
    }
    limits
}

fn cost_of(task: &Task<'_>, cluster: ClusterId, site: &Site, average: &Average) -> ClusterCost {
    let (goals, limits) = (&task.goals, site.limits());
    let size = average.room(&Load::default(), &limits).0.max(1);
    let horizon = task.homecoming().map_or(Millis(u64::from(goals.cheaper_pools_hours) * MILLIS_PER_HOUR), |home| home.horizon);
    let rent = task.homecoming().and_then(|home| home.rents.iter().find(|rent| rent.cluster == cluster));
    ClusterCost {
        limits: limits.0.map(Divisor::new),
        size,
        high_water: site.spec.high_water.into(),
        overfull: units(goals.overfull) * size,
        above_mark: units(goals.high_water),
        per_band: if site.policy == PoolPolicy::Spread { units(goals.even) * size / BANDS } else { 0 },
        in_use: rent.map_or(units(goals.fewer_clusters), |rent| within(horizon, rent.cluster_micros_per_hour)),
        per_tenant: within(horizon, site.pool.price_micros),
        metered: rent.map(|rent| metered(rent, horizon)),
        level: None,
    }
}

fn metered(rent: &Rent, horizon: Millis) -> MeteredRent {
    // A size of 0 is unknown. That resource then does not count.
    let divisor = |size: u64| if size == 0 { Divisor::default() } else { Divisor::new(size) };
    MeteredRent {
        node: [rent.node.cpu.0, rent.node.memory.0].map(divisor),
        per_node: within(horizon, rent.node_micros_per_hour),
        gigabyte: Divisor::new(BYTES_PER_GB),
        per_gigabyte: within(horizon, rent.storage_micros_per_gb_month) / HOURS_PER_MONTH,
    }
}

/// Gives the filled cluster and its peers the share that they would all have if they held the tenants of their own and of later pools.
fn set_levels(hosts: &mut [Host<'_>], settled: &Ledger, filled: usize) {
    let rank = hosts[filled].rank;
    let takes_part = |row: usize, host: &Host<'_>| row == filled || (host.is_source && host.rank >= rank);
    let (mut tenants, mut size) = (0, 0);
    for (row, host) in hosts.iter().enumerate().filter(|(row, host)| takes_part(*row, host)) {
        tenants += u64::from(settled.tenants(ClusterId(row as u32)));
        size += if host.rank == rank { host.cost.size } else { 0 };
    }
    for (_, host) in hosts.iter_mut().enumerate().filter(|(row, host)| takes_part(*row, host)) {
        host.cost.level = Some(if host.rank == rank { scaled(WHOLE, tenants, size).min(WHOLE) } else { 0 });
    }
}

/// What an hourly price adds up to.
fn within(time: Millis, per_hour: u64) -> u64 {
    scaled(per_hour, time.0, MILLIS_PER_HOUR)
}

/// `amount * numerator / denominator`, at most `u64::MAX`.
pub(super) fn scaled(amount: u64, numerator: u64, denominator: u64) -> u64 {
    u64::try_from(u128::from(amount) * u128::from(numerator) / u128::from(denominator.max(1))).unwrap_or(u64::MAX)
}
