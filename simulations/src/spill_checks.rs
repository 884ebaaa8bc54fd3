//! Checks rented capacity against the model cloud. The checks compute all sums from the orders, and do not use the product's accounts.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::model::capacity::{Order, OrderStage};
use roadstead_core::model::{Incarnation, Name, Timestamp};
use roadstead_core::spill::model::ModelCloud;
use roadstead_core::state::State;

use crate::cluster::Cluster;
use crate::network::Micros;

const HOUR_US: u128 = 3_600_000_000;

/// The data that the checks keep during a run.
#[derive(Debug, Default)]
pub struct SpillChecks {
    /// When each name was ordered.
    ordered: BTreeMap<Name, Timestamp>,
    created: BTreeSet<Name>,
}

impl SpillChecks {
    /// Checks that no name was ordered twice, and that each pool's orders are within its quota and its spending limit per hour.
    ///
    /// # Errors
    /// The violated rule.
    pub fn check_orders(&mut self, state: &State) -> Result<(), String> {
        for order in state.orders().filter(|order| order.stage == OrderStage::Ordered) {
            if *self.ordered.entry(order.name.clone()).or_insert(order.ordered_at) != order.ordered_at {
                return Err(format!("cluster {} was ordered twice", order.name));
            }
        }
        // A restore brings back orders that have ended. Each purchase, and what the cloud charges, are still checked.
        if state.incarnation() > Incarnation::default() {
            return Ok(());
        }
        let is_bought = |order: &&Order| matches!(order.stage, OrderStage::Ordered | OrderStage::Ready | OrderStage::Released);
        for pool in state.orders().map(|order| &order.pool).collect::<BTreeSet<_>>() {
            let cloud = state.cloud(pool).ok_or_else(|| format!("pool {pool} has orders, but rents nothing"))?;
            let orders = state.orders().filter(is_bought).filter(|order| order.pool == *pool);
            let (clusters, nodes) = orders.fold((0, 0), |(clusters, nodes), order| (clusters + 1, nodes + order.nodes));
            if clusters > cloud.quota.clusters || nodes > cloud.quota.nodes {
                return Err(format!("pool {pool} has ordered {clusters} clusters with {nodes} nodes, beyond {:?}", cloud.quota));
            }
            let rent = u64::from(clusters) * cloud.prices.cluster_hour + u64::from(nodes) * cloud.prices.node_hour;
            if let Some(limit) = cloud.limit.hour.filter(|limit| rent > *limit) {
                return Err(format!("the orders of pool {pool} cost {rent} an hour, beyond its spending limit of {limit}"));
            }
        }
        Ok(())
    }

    /// Records that the cloud has created a cluster.
    ///
    /// # Errors
    /// The cloud has created a cluster with this name before.
    pub fn check_creation(&mut self, name: &Name) -> Result<(), String> {
        if self.created.insert(name.clone()) { Ok(()) } else { Err(format!("cluster {name} was created twice")) }
    }
}

/// Checks that a pool has not spent more than its limit allows for the time of the run.
///
/// # Errors
/// The bill and the limit.
pub fn check_bill(state: &State, cloud: &ModelCloud, pool: &Name, now: Micros) -> Result<(), String> {
    let limit = state.cloud(pool).and_then(|settings| settings.limit.hour);
    match limit.filter(|limit| u128::from(cloud.bill(pool)) > u128::from(*limit) * u128::from(now) / HOUR_US) {
        Some(limit) => Err(format!("the cloud has charged pool {pool} {}, beyond {limit} an hour", cloud.bill(pool))),
        None => Ok(()),
    }
}

/// A cluster that costs money, although the service has no order for it.
#[must_use]
pub fn forgotten<'a>(state: &State, cloud: &'a ModelCloud) -> Option<&'a Name> {
    cloud.clusters().map(|(name, ..)| name).find(|name| state.order(name.as_str()).is_none())
}

/// Checks that a cluster that is being deleted has no volumes of tenants.
///
/// # Errors
/// A tenant that still has a namespace in the cluster.
pub fn check_empty(cluster: &Cluster) -> Result<(), String> {
    match cluster.namespaces.iter().find(|(_, namespace)| namespace.gone_at.is_none()) {
        Some((tenant, _)) => Err(format!("cluster {} is deleted with the namespace of tenant {tenant}", cluster.name)),
        None => Ok(()),
    }
}
