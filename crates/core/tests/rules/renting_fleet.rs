//! A fleet whose own cluster holds two tenants, pools that rent nodes for two tenants each, and the reports of their provider.

use crate::common::*;
use roadstead_core::model::capacity::{CapacityAsk, Cloud, CloudQuota, Obstacle, OrderReport, OrderStage, Prices, Progress, SpendingLimit};
use roadstead_core::model::{
    Ask, Bytes, ClusterSpec, Command, EgressPrice, Millis, ObservedPhase, PoolKind, PoolSpec, Resources, SUPPORTED_LEVEL,
};

/// One unit of the currency.
pub(super) const EURO: u64 = 1_000_000;
pub(super) const HOUR_S: u64 = 3600;

/// Nodes cost 1 an hour, and clusters half as much.
pub(super) fn cloud() -> Cloud {
    let node = Resources { pods: 100, storage: Bytes(1000), attachments: 100, ..resources(200) };
    let prices = Prices { currency: "EUR".to_owned(), node_hour: EURO, cluster_hour: EURO / 2, gb_month: 0 };
    let pattern = ClusterSpec { provider: "aws".to_owned(), region: "eu-2".to_owned(), ..cluster("pattern", 100) };
    Cloud::new(pattern, node, prices, CloudQuota { clusters: 2, nodes: 10 })
}

pub(super) fn burst(text: &str) -> PoolSpec {
    PoolSpec { kind: PoolKind::Burst, order: 10, ..pool(text) }
}

pub(super) fn put_cloud(pool: &str, cloud: Option<Cloud>) -> Ask {
    Ask::Capacity(CapacityAsk::PutPool { spec: burst(pool), egress: EgressPrice(0), cloud: cloud.map(Box::new), expected: None })
}

/// Replaces the spending limit of the pool `aws`.
pub(super) fn set_limit(fleet: &mut Fleet, limit: SpendingLimit) {
    let cloud = Some(Box::new(Cloud { limit, ..Cloud::clone(fleet.state.cloud(&name("aws")).expect("declared")) }));
    let egress = fleet.state.egress_price(&name("aws"));
    fleet.must(Ask::Capacity(CapacityAsk::PutPool { spec: burst("aws"), egress, cloud, expected: None }));
}

/// The own cluster `c0` is full with the tenants `own-0` and `own-1`, and the pool `aws` rents with these settings.
pub(super) fn full_fleet(cloud: Cloud) -> Fleet {
    let mut fleet = Fleet::with_clusters(1, 100, 200);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet.must(put_cloud("aws", Some(cloud)));
    arrive(&mut fleet, "own", 2);
    fleet
}

/// A full fleet in which the tenants `t-0`, `t-1` and so on run in the rented cluster `aws-1`.
pub(super) fn spilled_fleet(cloud: Cloud, tenants: u32) -> Fleet {
    let mut fleet = full_fleet(cloud);
    arrive(&mut fleet, "t", tenants);
    deliver(&mut fleet, "aws-1");
    assert_eq!(fleet.state.pending_count(), 0);
    fleet
}

/// Places tenants, and lets the leader act a second later.
pub(super) fn arrive(fleet: &mut Fleet, prefix: &str, count: u32) {
    for number in 0..count {
        fleet.place(&format!("{prefix}-{number}"));
    }
    pass(fleet, 1);
}

/// Purges a tenant, and lets its agent confirm that.
pub(super) fn leave(fleet: &mut Fleet, tenant: &str) {
    fleet.must(Ask::ReleaseTenant { name: name(tenant), purge: true, expected: None });
    if fleet.state.has_tenant(tenant) {
        fleet.observe(tenant, ObservedPhase::Absent);
    }
}

/// Lets the leader act some seconds later.
pub(super) fn pass(fleet: &mut Fleet, seconds: u64) {
    fleet.time = fleet.time.after(Millis::from_secs(seconds));
    fleet.settle();
    fleet.check();
}

/// The provider's report about a cluster in which all existing nodes are ready.
pub(super) fn provider_report(order: &str, progress: Progress, nodes: u32) -> Ask {
    let (pool, _) = order.split_once('-').expect("the name of an order");
    let report = OrderReport { progress, nodes, ready_nodes: nodes, message: String::new() };
    Ask::Capacity(CapacityAsk::Report { order: name(order), pool: name(pool), report })
}

/// The cluster's agent reports far more capacity than was ordered.
pub(super) fn join(fleet: &mut Fleet, order: &str) {
    fleet.must(Ask::Report(Box::new(report(order, Some(capacity(100_000)), Vec::new()))));
}

/// The cluster becomes ready with all ordered nodes.
pub(super) fn deliver(fleet: &mut Fleet, order: &str) {
    join(fleet, order);
    let nodes = fleet.state.order(order).expect("ordered").nodes;
    fleet.must(provider_report(order, Progress::Ready, nodes));
    pass(fleet, 1);
}

/// The name, stage and nodes of every order.
pub(super) fn orders(fleet: &Fleet) -> Vec<(&str, OrderStage, u32)> {
    fleet.state.orders().map(|order| (order.name.as_str(), order.stage, order.nodes)).collect()
}

pub(super) fn shortage(fleet: &Fleet, pool: &str) -> Option<(Obstacle, u32)> {
    fleet.state.account(&name(pool)).shortage.map(|shortage| (shortage.obstacle, shortage.nodes))
}
