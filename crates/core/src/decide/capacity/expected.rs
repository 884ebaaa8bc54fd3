//! Turns the forecast into tenants that may arrive before more capacity could be ready.
//!
//! Room is counted in whole tenants and cluster by cluster, so gaps that no tenant fits into do not count.

use std::collections::BTreeMap;
use std::iter::repeat_n;
use std::sync::Arc;

use super::backtest::Backtest;
use super::draft::pattern;
use crate::ledger::Ledger;
use crate::model::capacity::{Cloud, Forecast, LeadTime, OrderStage};
use crate::model::{
    Cluster, ClusterState, Constraints, Desired, Millis, Name, Owner, PodSize, RESOURCE_COUNT, Requests, Resources, TenantSpec, Timestamp,
};
use crate::rules::capacity::{Pattern, Size, obstacle_to_buying, transient_permille};
use crate::state::State;

/// The maximum number of expected tenants for which one pass rents capacity: some milliseconds of work.
const MAX_EXPECTED: usize = 2000;
/// The probability of the median, in thousandths.
const MEDIAN_PERMILLE: u32 = 500;

/// What takes the whole history to measure, and is therefore kept until the next forecast.
#[derive(Clone, Debug, Default)]
pub(super) struct Measured {
    made_at: Option<Timestamp>,
    transient_permille: u32,
    /// Every expected tenant has a pod of at least this size, so smaller nodes would stay empty.
    pod: PodSize,
    /// By region, size of a node, lead time and goal.
    probabilities: BTreeMap<(String, [u64; RESOURCE_COUNT], Millis, u32), Option<u32>>,
}

impl Measured {
    fn follow(&mut self, state: &State, forecast: &Forecast) {
        if self.made_at != Some(forecast.made_at) {
            let is_expected = |name: &Name| forecast.segments.iter().any(|it| it.segment.class.as_ref().is_none_or(|class| class == name));
            let pods = state.classes().filter(|class| is_expected(&class.name)).map(|class| class.requests.largest_pod);
            let pod = pods.reduce(|one, other| PodSize { cpu: one.cpu.min(other.cpu), memory: one.memory.min(other.memory) });
            *self = Self {
                pod: pod.unwrap_or_default(),
                made_at: Some(forecast.made_at),
                transient_permille: transient_permille(state, forecast),
                ..Self::default()
            };
        }
    }

    /// How far a pool must look ahead, and the probability of its margin.
    fn margin(&mut self, backtest: &Backtest<'_>, cloud: &Cloud, lead: LeadTime) -> (Millis, u32) {
        let Some(goal) = cloud.waiting else { return (lead.p99, cloud.probability_permille) };
        let ahead = Millis(lead.p99.0.saturating_sub(goal.longer_than.0));
        let known = self.probabilities.entry((backtest.margins.region.clone(), cloud.node.to_array(), ahead, goal.permille));
        (ahead, known.or_insert_with(|| backtest.probability(cloud.node, ahead, goal.permille)).unwrap_or(cloud.probability_permille))
    }
}

/// Expected tenants of one size that need rented room.
#[derive(Debug)]
struct Group {
    spec: TenantSpec,
    count: u64,
}

impl Group {
    /// Divides growth into tenants of at most the average size, and leaves out those that fit into some clusters.
    fn new(ledger: &Ledger, clusters: &[&Arc<Cluster>], average: &TenantSpec, rise: Resources) -> Self {
        let count = tenants_in(rise, average.requests.total);
        let total = Resources::from_array(rise.to_array().map(|amount| amount.div_ceil(count.max(1))));
        let spec = TenantSpec { requests: Requests { total, ..average.requests }, ..average.clone() };
        let room = if count == 0 { 0 } else { room_for(ledger, clusters.iter().copied(), total) };
        Self { count: count.saturating_sub(room), spec }
    }

    fn requests(&self) -> Resources {
        Resources::from_array(self.spec.requests.total.to_array().map(|amount| amount.saturating_mul(self.count)))
    }

    /// Whether a pool has ready clusters that could grow enough for the group.
    fn fits_by_growth(&self, state: &State, ledger: &Ledger, pool: &Name, cloud: &Cloud) -> bool {
        let ready = state.orders_of(pool).filter(|order| order.stage == OrderStage::Ready);
        let clusters = ready.filter_map(|order| state.cluster(order.name.as_str()));
        let rooms = clusters.map(|cluster| room_within(ledger, cluster, cloud.resources_of(cloud.max_nodes), self.spec.requests.total));
        rooms.reduce(u64::saturating_add).is_some_and(|room| room >= self.count)
    }
}

/// The tenants that may arrive.
#[derive(Debug, Default)]
pub(super) struct Expected {
    /// One group for each required region, and then one for the whole fleet.
    groups: Vec<Group>,
    /// Whether rented room may be needed before a new cluster could be ready. One rented cluster then stays even if it is empty, because it
    /// would be ordered again at once.
    pub(super) needs_cluster: bool,
    /// The growth of the whole fleet within a lead time that is as often exceeded as not.
    pub(super) median_rise: Resources,
}

impl Expected {
    pub(super) fn new(state: &State, ledger: &Ledger, measured: &mut Measured, now: Timestamp) -> Self {
        let mut expected = Self::default();
        let Some(forecast) = state.forecast() else { return expected };
        measured.follow(state, forecast);
        let size = average_tenant(ledger, state.clusters()).unwrap_or(Resources { pods: 1, ..Resources::default() });
        for margins in &forecast.margins {
            let (average, is_whole_fleet) =
                (stand_in(Requests { total: size, largest_pod: measured.pod }, &margins.region), margins.region.is_empty());
            let pattern = Pattern::new(forecast, &margins.region, measured.transient_permille);
            let outlook = pattern.present(state, now);
            // The whole fleet includes the tenants of the regions, which have their groups already.
            let counted = expected.groups.iter().filter(|_| is_whole_fleet).map(Group::requests);
            let counted = counted.fold(Resources::default(), Resources::saturating_add);
            let accepting = state.clusters().filter(|cluster| ledger.site(cluster.id).is_some_and(|site| site.accepts(&average)));
            let (rented, accepting): (Vec<_>, Vec<_>) = accepting.partition(|cluster| cluster.rented.is_some());
            let abroad: i128 = rented.iter().map(|cluster| i128::from(ledger.tenants(cluster.id))).sum();
            let room_at_home = i128::from(room_for(ledger, accepting.iter().copied(), size)) - abroad;
            let backtest = Backtest { state, forecast, margins, pattern: &pattern, tenant: size, room_at_home };
            let group = |rise: Resources| Group::new(ledger, &accepting, &average, rise.saturating_sub(counted));
            let mut rises = Vec::new();
            for (pool, cloud) in likely_pools(state, &average, now) {
                let rise = |(ahead, permille)| forecast.rise(margins, &outlook, now, ahead, permille);
                let cluster_lead = state.account(pool).cluster_lead(cloud.cluster_lead);
                let until_cluster = group(rise(measured.margin(&backtest, cloud, cluster_lead)));
                expected.needs_cluster |= until_cluster.count > 0;
                let can_grow = until_cluster.fits_by_growth(state, ledger, pool, cloud);
                let lead = if can_grow { state.account(pool).node_lead(cloud.node_lead) } else { cluster_lead };
                rises.push((rise(measured.margin(&backtest, cloud, lead)), rise((lead.p99, MEDIAN_PERMILLE))));
            }
            let Some((rise, median)) = rises.into_iter().max_by_key(|(rise, _)| rise.to_array()) else { continue };
            expected.groups.push(group(rise));
            if is_whole_fleet {
                expected.median_rise = median;
            }
        }
        expected
    }

    /// The expected tenants for which only rented clusters can have room.
    pub(super) fn without_room(&self) -> Vec<&TenantSpec> {
        let tenants = self.groups.iter().flat_map(|group| repeat_n(&group.spec, group.count.min(MAX_EXPECTED as u64) as usize));
        tenants.take(MAX_EXPECTED).collect()
    }
}

/// The mean requests of the tenants in some clusters; `None` if they have no tenants.
pub(super) fn average_tenant<'a>(ledger: &Ledger, clusters: impl Iterator<Item = &'a Arc<Cluster>>) -> Option<Resources> {
    let (mut sum, mut tenants) = (Resources::default(), 0);
    for cluster in clusters {
        sum = sum.saturating_add(ledger.used(cluster.id));
        tenants += u64::from(ledger.tenants(cluster.id));
    }
    (tenants > 0).then(|| Resources::from_array(sum.to_array().map(|amount| amount.div_ceil(tenants))))
}

/// How many tenants of one size the active ones among some clusters have room for.
pub(super) fn room_for<'a>(ledger: &Ledger, clusters: impl Iterator<Item = &'a Arc<Cluster>>, size: Resources) -> u64 {
    let active = clusters.filter(|cluster| ledger.cluster_state(cluster.id) == Some(ClusterState::Active));
    active.map(|cluster| room_within(ledger, cluster, ledger.limit(cluster.id), size)).sum()
}

/// How many more tenants of one size a cluster could take if it had these limits.
fn room_within(ledger: &Ledger, cluster: &Cluster, limit: Resources, size: Resources) -> u64 {
    let free = limit.saturating_sub(ledger.used(cluster.id)).to_array();
    let by_resource = free.into_iter().zip(size.to_array()).filter_map(|(free, wanted)| free.checked_div(wanted));
    by_resource.fold(cluster.spec.tenant_cap.saturating_sub(ledger.tenants(cluster.id)).into(), u64::min)
}

/// How many tenants of one size request at least `amount` together.
pub(super) fn tenants_in(amount: Resources, size: Resources) -> u64 {
    let counted = amount.to_array().into_iter().zip(size.to_array()).filter(|(_, size)| *size > 0);
    counted.map(|(amount, size)| amount.div_ceil(size)).max().unwrap_or(0)
}

/// The pools whose lead times and probabilities apply to a tenant: in the order of the price of their processors, up to the first one that
/// may buy more. Pools that only forecast count only if no other pool would take the tenant.
fn likely_pools<'a>(state: &'a State, spec: &TenantSpec, now: Timestamp) -> Vec<(&'a Name, &'a Cloud)> {
    let mut pools: Vec<_> = state.clouds().filter(|(pool, cloud)| pattern(pool, cloud).accepts(spec)).collect();
    let any_buys = pools.iter().any(|(_, cloud)| !cloud.is_forecast_only);
    pools.retain(|(_, cloud)| !(any_buys && cloud.is_forecast_only));
    pools.sort_by_key(|(_, cloud)| (u128::from(cloud.prices.node_hour) << 32) / u128::from(cloud.node.cpu.0.max(1)));
    let may_buy = |&(pool, cloud): &(&Name, &Cloud)| {
        let can_grow = state.orders_of(pool).any(|order| order.is_active() && order.nodes < cloud.max_nodes);
        let least = if can_grow { Size { clusters: 0, nodes: 1 } } else { Size { clusters: 1, nodes: cloud.min_nodes } };
        obstacle_to_buying(state, pool, cloud, least, now).is_none()
    };
    if let Some(first) = pools.iter().position(may_buy) {
        pools.truncate(first + 1);
    }
    pools
}

/// A tenant that stands for the expected tenants of a region, or of the whole fleet.
fn stand_in(requests: Requests, region: &str) -> TenantSpec {
    let name = Name::new("expected").expect("a legal name");
    let regions = if region.is_empty() { Vec::new() } else { vec![region.to_owned()] };
    TenantSpec {
        name: name.clone(),
        owner: Owner::new("replica:forecast").expect("a legal owner"),
        class: name,
        version: String::new(),
        values: String::new(),
        hostnames: Vec::new(),
        volumes: Vec::new(),
        desired: Desired::Running,
        priority: 0,
        deletion_protection: false,
        deny_egress: false,
        sleep_after: None,
        labels: Default::default(),
        spare: None,
        adoption: None,
        backup: None,
        deadline: None,
        constraints: Arc::new(Constraints { regions, ..Constraints::default() }),
        requests,
    }
}
