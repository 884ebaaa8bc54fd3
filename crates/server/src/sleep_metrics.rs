//! The Prometheus metrics of sleep and spares.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use roadstead_core::rules::sleep::share_advice;
use roadstead_core::rules::spare::stocks;
use roadstead_core::state::State;

/// The metrics. They are computed from the state for each scrape.
#[derive(Debug, Default)]
pub(crate) struct SleepMetrics {
    sleepers: Family<[(&'static str, String); 2], Gauge>,
    recommended_share: Family<[(&'static str, String); 1], Gauge>,
    spares: Family<[(&'static str, String); 3], Gauge>,
}

impl SleepMetrics {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register("sleepers", "Tenants that may sleep or are hibernated, by pool and state", metrics.sleepers.clone());
        registry.register("sleep_share_recommended_percent", "The recommended sleepShare, by pool", metrics.recommended_share.clone());
        registry.register("spares", "Wanted spares, by class, pool or region, and state", metrics.spares.clone());
        metrics
    }

    pub(crate) fn scrape(&self, state: &State) {
        self.sleepers.clear();
        self.recommended_share.clear();
        self.spares.clear();
        for pool in state.pools().map(|pool| &pool.spec.name) {
            let sleepers = state.sleepers_of_pool(pool);
            for (label, tally) in [("awake", sleepers.awake), ("asleep", sleepers.asleep), ("hibernated", sleepers.hibernated)] {
                self.sleepers.get_or_create(&[("pool", pool.to_string()), ("state", label.to_owned())]).set(tally.tenants.into());
            }
            if let Some(share) = share_advice(state, pool).and_then(|advice| advice.share) {
                self.recommended_share.get_or_create(&[("pool", pool.to_string())]).set(share.into());
            }
        }
        for stock in stocks(state) {
            let missing = stock.wanted.saturating_sub(stock.ready + stock.starting);
            for (label, count) in [("ready", stock.ready), ("starting", stock.starting), ("missing", missing)] {
                let labels = [("class", stock.class.to_string()), ("scope", stock.scope.clone()), ("state", label.to_owned())];
                self.spares.get_or_create(&labels).set(count.into());
            }
        }
    }
}
