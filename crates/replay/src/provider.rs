//! A model of the cloud providers. They deliver every order, after a random time that follows the pool's declared lead times.

use std::collections::BTreeMap;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use roadstead_core::model::capacity::{Cloud, LeadTime, Order, OrderReport, OrderStage, Progress};
use roadstead_core::model::{Millis, Name, Timestamp};

pub(crate) struct Provider {
    random: Xoshiro256PlusPlus,
    /// For each cluster: when each of its nodes is ready. A node is billed from its order on.
    clusters: BTreeMap<Name, Vec<Timestamp>>,
    /// The times at which nodes become ready.
    deliveries: Vec<Timestamp>,
}

impl Provider {
    pub(crate) fn new(seed: u64) -> Self {
        Self { random: Xoshiro256PlusPlus::seed_from_u64(seed), clusters: BTreeMap::new(), deliveries: Vec::new() }
    }

    pub(crate) fn next_delivery(&mut self, now: Timestamp) -> Option<Timestamp> {
        self.deliveries.retain(|at| *at > now);
        self.deliveries.iter().copied().min()
    }

    /// Follows an order, and reports what exists.
    pub(crate) fn follow(&mut self, order: &Order, cloud: &Cloud, now: Timestamp) -> OrderReport {
        let report = |progress, nodes, ready_nodes| OrderReport { progress, nodes, ready_nodes, message: String::new() };
        if order.stage == OrderStage::Released {
            self.clusters.remove(&order.name);
            return report(Progress::Gone, 0, 0);
        }
        let nodes = self.clusters.entry(order.name.clone()).or_default();
        if nodes.len() < order.nodes as usize {
            let lead = draw(&mut self.random, if nodes.is_empty() { cloud.cluster_lead } else { cloud.node_lead });
            // No node is ready before its cluster.
            let ready = now.after(lead).max(nodes.first().copied().unwrap_or(now));
            nodes.resize(order.nodes as usize, ready);
            self.deliveries.push(ready);
        }
        // The newest of the nodes that are not ready go first, because their lead times are not known in advance.
        nodes.sort_by_key(|ready| *ready > now);
        nodes.truncate(order.nodes as usize);
        let ready = nodes.partition_point(|ready| *ready <= now) as u32;
        report(if ready > 0 { Progress::Ready } else { Progress::Creating }, order.nodes, ready)
    }
}

/// Half of the times lie evenly between p50 and p99. The others lie as far below p50, but not below a third of it.
fn draw(random: &mut Xoshiro256PlusPlus, LeadTime { p50: Millis(p50), p99: Millis(p99) }: LeadTime) -> Millis {
    let range = if random.random() { p50..=p99 } else { (2 * p50).saturating_sub(p99).max(p50 / 3)..=p50 };
    Millis(random.random_range(range))
}
