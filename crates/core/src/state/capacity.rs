//! Queries about rented capacity and the fleet's history, and the data that is derived from orders.

use std::sync::{Arc, LazyLock};

use super::State;
use crate::model::capacity::{Account, Cloud, DemandHour, FillHistory, Forecast, Hour, Order, OrderNumber, OrderStage, Segment, Shortage};
use crate::model::{Cluster, ClusterId, FeatureLevel, Name, Resources};

impl State {
    /// How a pool rents clusters; `None` if it rents none.
    #[must_use]
    pub fn cloud(&self, pool: &Name) -> Option<&Cloud> {
        self.records.clouds.get(pool)
    }

    /// The pools that rent clusters, sorted by name.
    pub fn clouds(&self) -> impl Iterator<Item = (&Name, &Cloud)> {
        self.records.clouds.iter()
    }

    /// The order of a rented cluster, by the cluster's name.
    #[must_use]
    pub fn order(&self, name: &str) -> Option<&Order> {
        self.records.orders.get(name)
    }

    /// Every order, sorted by name.
    pub fn orders(&self) -> impl Iterator<Item = &Order> {
        self.records.orders.values()
    }

    /// The orders of a pool, sorted by name.
    pub fn orders_of<'a>(&'a self, pool: &'a Name) -> impl Iterator<Item = &'a Order> {
        self.orders().filter(move |order| order.pool == *pool)
    }

    /// The account of a pool. It is empty if the pool has never rented anything.
    #[must_use]
    pub fn account(&self, pool: &Name) -> &Account {
        static EMPTY: LazyLock<Account> = LazyLock::new(Account::default);
        self.records.accounts.get(pool).unwrap_or(&EMPTY)
    }

    /// The pools that do not rent capacity although it is needed.
    pub fn shortages(&self) -> impl Iterator<Item = (&Name, Shortage)> {
        self.clouds().filter_map(|(pool, _)| Some((pool, self.account(pool).shortage?)))
    }

    /// The last forecast.
    #[must_use]
    pub fn forecast(&self) -> Option<&Forecast> {
        self.records.forecast.get(&())
    }

    /// Arrivals and growth, the oldest hour first. Hours in which a segment did not change are left out.
    pub fn demand_history(&self) -> impl Iterator<Item = (Hour, &Segment, &DemandHour)> {
        self.demand_since(Hour(0))
    }

    /// The part of [`Self::demand_history`] from an hour on.
    pub(crate) fn demand_since(&self, first: Hour) -> impl Iterator<Item = (Hour, &Segment, &DemandHour)> {
        let hours = self.records.demand.between((first, Segment::default())..=(Hour(u64::MAX), Segment::default()));
        hours.map(|((hour, segment), demand)| (*hour, segment, demand))
    }

    /// How full a cluster was; `None` until the cluster or one of its tenants changes.
    #[must_use]
    pub fn fill_history(&self, id: ClusterId) -> Option<&FillHistory> {
        self.records.fills.get(&id)
    }

    /// The number of tenants that have a place or volumes in a cluster.
    #[must_use]
    pub fn resident_count(&self, id: ClusterId) -> usize {
        self.tenants.of_cluster(id).count()
    }

    /// Whether a rented cluster is known to hold no tenant and no volume.
    pub(crate) fn is_vacant(&self, order: &Order) -> bool {
        let Some(cluster) = self.cluster(order.name.as_str()) else { return true };
        // A cluster that took tenants may hold namespaces that only its agent knows, for example after a restore.
        let is_unknown = cluster.silent && order.stage == OrderStage::Ready;
        let has_orphans = order.stage != OrderStage::Lost && self.orphan_count(cluster.id) > 0;
        self.tenants.of_cluster(cluster.id).next().is_none() && !is_unknown && !has_orphans
    }

    /// The number of tenants in rented clusters for which own clusters have had room for long enough.
    #[must_use]
    pub fn room_at_home(&self) -> u32 {
        self.records.room_at_home.get(&()).map_or(0, |room| room.0)
    }

    /// How many clusters were ordered so far.
    pub(crate) fn order_count(&self) -> u64 {
        self.records.order_count.get(&()).map_or(0, |count| count.0)
    }

    /// The value of [`Cluster::rented`] that follows from the cluster's order; `None` if the cluster is not rented.
    pub(crate) fn rented_resources(&self, cluster: &Name) -> Option<Resources> {
        let order = self.order(cluster.as_str())?;
        let nodes = if order.stage == OrderStage::Ready { order.nodes } else { 0 };
        Some(self.cloud(&order.pool).map(|cloud| cloud.resources_of(nodes)).unwrap_or_default())
    }

    /// Copies the rented resources from all orders to their clusters.
    pub(super) fn copy_rented_resources(&mut self) {
        let with_copy = |cluster: &Arc<Cluster>| Cluster { rented: self.rented_resources(&cluster.spec.name), ..Cluster::clone(cluster) };
        let clusters: Vec<Cluster> = self.orders().filter_map(|order| self.cluster(order.name.as_str())).map(with_copy).collect();
        for cluster in clusters {
            self.put_cluster(Arc::new(cluster));
        }
    }

    /// Takes orders and bills from the state that a backup replaces. A restore changes nothing at the providers, so the newer records are
    /// right. A new group has no orders yet, so a renting pool that the backup lacks is kept even without orders.
    pub(super) fn keep_orders_of(&mut self, replaced: &Self) {
        for (name, cloud) in replaced.clouds() {
            let is_newer =
                replaced.level() >= FeatureLevel::COMPARED_REPORTS && !cloud.is_forecast_only && self.pool(name.as_str()).is_none();
            let is_needed = self.cloud(name).is_none() && (is_newer || replaced.orders_of(name).next().is_some());
            // The newer bills need the prices of their own currency.
            let is_in_other_currency = replaced.level() >= FeatureLevel::BILLED_CURRENCY
                && self.cloud(name).is_some_and(|restored| restored.prices.currency != cloud.prices.currency);
            let Some(pool) = replaced.pool(name.as_str()).filter(|_| is_needed || is_in_other_currency) else { continue };
            self.put_pool(pool.clone());
            self.records.clouds.insert(name.clone(), cloud.clone());
            if let Some(price) = replaced.records.egress_prices.get(name) {
                self.records.egress_prices.insert(name.clone(), *price);
            }
        }
        for order in replaced.records.orders.values() {
            self.records.orders.insert(order.name.clone(), order.clone());
        }
        for (pool, account) in replaced.records.accounts.iter() {
            if self.pool(pool.as_str()).is_some() {
                self.records.accounts.insert(pool.clone(), account.clone());
            }
        }
        if replaced.order_count() > self.order_count() {
            self.records.order_count.insert((), OrderNumber(replaced.order_count()));
        }
        self.copy_rented_resources();
    }

    pub(super) fn check_capacity(&self, problems: &mut Vec<String>) {
        if self.clusters().any(|cluster| cluster.rented != self.rented_resources(&cluster.spec.name)) {
            problems.push("copy of a cluster's rented resources".to_owned());
        }
        if self.orders().any(|order| self.cloud(&order.pool).is_none()) {
            problems.push("an order of a pool that rents no clusters".to_owned());
        }
    }
}
