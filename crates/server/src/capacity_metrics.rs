//! The Prometheus metrics of rented capacity.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use roadstead_core::model::capacity::{Obstacle, OrderStage};
use roadstead_core::rules::capacity::{bills, is_unisolated, month_overrun};
use roadstead_core::state::State;

/// All stages of an order with their labels, so that stages without orders are reported as 0.
const STAGES: [(OrderStage, &str); 5] = [
    (OrderStage::Ordered, "ordered"),
    (OrderStage::Ready, "ready"),
    (OrderStage::Released, "released"),
    (OrderStage::Lost, "lost"),
    (OrderStage::Found, "found"),
];
/// The state counts money in millionths of the currency.
const MICROS: f64 = 1e6;

/// Gauges with one label.
type Gauges = Family<[(&'static str, String); 1], Gauge<f64, AtomicU64>>;

/// The metrics. They are computed from the state for each scrape.
#[derive(Debug, Default)]
pub(crate) struct CapacityMetrics {
    orders: Gauges,
    shortage: Gauges,
    rent: Gauges,
    spent: Gauges,
    overrun: Gauges,
    unisolated: Gauges,
    failed_dry_run: Gauges,
}

impl CapacityMetrics {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register("cloud_orders", "Orders of rented clusters, by stage", metrics.orders.clone());
        registry.register("cloud_shortage_nodes", "Nodes that are needed and not rented, by cause", metrics.shortage.clone());
        registry.register("cloud_hourly_rent", "Present rent per hour in the fleet's currency, by pool", metrics.rent.clone());
        registry.register("cloud_month_spend", "Money spent in this month until the last change, by pool", metrics.spent.clone());
        registry.register("cloud_month_overrun", "Expected spend above the monthly limit, by pool", metrics.overrun.clone());
        registry.register(
            "cloud_unisolated_clusters",
            "Rented clusters that do not enforce network policies, by pool",
            metrics.unisolated.clone(),
        );
        registry.register(
            "cloud_dry_run_failed",
            "1 if the last dry run could not order a cluster, by pool",
            metrics.failed_dry_run.clone(),
        );
        metrics
    }

    pub(crate) fn scrape(&self, state: &State) {
        let set = |gauges: &Gauges, key, label: &str, value| _ = gauges.get_or_create(&[(key, label.to_owned())]).set(value);
        for (stage, label) in STAGES {
            set(&self.orders, "stage", label, state.orders().filter(|order| order.stage == stage).count() as f64);
        }
        for obstacle in Obstacle::ALL {
            // Each pool names the nodes for the same tenants, so the numbers are not added.
            let nodes = state.shortages().filter(|(_, shortage)| shortage.obstacle == obstacle).map(|(_, shortage)| shortage.nodes).max();
            set(&self.shortage, "cause", obstacle.name(), nodes.unwrap_or(0).into());
        }
        self.rent.clear();
        self.spent.clear();
        self.overrun.clear();
        self.unisolated.clear();
        self.failed_dry_run.clear();
        for (pool, _) in state.clouds() {
            let spent = bills(state, pool, state.time()).first().map_or(0, |bill| bill.total());
            set(&self.rent, "pool", pool.as_str(), state.account(pool).rent.total() as f64 / MICROS);
            set(&self.spent, "pool", pool.as_str(), spent as f64 / MICROS);
            set(&self.overrun, "pool", pool.as_str(), month_overrun(state, pool, state.time()) as f64 / MICROS);
            let unisolated = state.orders_of(pool).filter(|order| is_unisolated(state, order));
            set(&self.unisolated, "pool", pool.as_str(), unisolated.count() as f64);
            set(&self.failed_dry_run, "pool", pool.as_str(), f64::from(!state.account(pool).problem.is_empty()));
        }
    }
}
