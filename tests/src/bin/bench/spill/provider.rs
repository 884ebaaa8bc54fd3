//! A model of a cloud provider. It delivers clusters and nodes after a random lead time, and keeps a bill of its own.

use std::collections::BTreeMap;
use std::ops::Range;

use roadstead_core::model::capacity::{Month, Order, OrderReport, OrderStage, Progress};
use roadstead_core::model::{Bytes, Millicores, Millis, Name, PodSize, Timestamp};

use super::HOUR_S;
use crate::chance::Chance;

/// The size of a node.
pub(super) const NODE: PodSize = PodSize { cpu: Millicores(16_000), memory: Bytes(64 << 30) };
/// Prices per hour in millionths, near the list prices of large providers.
pub(super) const NODE_HOUR: u64 = 770_000;
pub(super) const CLUSTER_HOUR: u64 = 100_000;
/// Lead times in seconds, of clusters and of nodes alike.
pub(super) const LEAD_S: Range<u64> = 10 * 60..33 * 60;
pub(super) const MEAN_LEAD_S: u64 = LEAD_S.start.midpoint(LEAD_S.end);

/// The rent per hour, in units of the currency.
pub(super) fn hourly_rent(clusters: u32, nodes: u32) -> f64 {
    (u64::from(clusters) * CLUSTER_HOUR + u64::from(nodes) * NODE_HOUR) as f64 / 1e6
}

pub(super) struct Provider {
    chance: Chance,
    /// For each cluster: when each of its nodes is ready. A node is billed from its order on.
    clusters: BTreeMap<Name, Vec<Timestamp>>,
    billed_until: Timestamp,
    pub(super) bills: BTreeMap<Month, f64>,
    pub(super) highest_rent: f64,
    pub(super) created: u32,
}

impl Provider {
    pub(super) fn new(seed: u64, now: Timestamp) -> Self {
        Self {
            chance: Chance::new(seed),
            clusters: BTreeMap::new(),
            billed_until: now,
            bills: BTreeMap::new(),
            highest_rent: 0.0,
            created: 0,
        }
    }

    /// Bills the existing machines until `now`.
    pub(super) fn bill(&mut self, now: Timestamp) {
        let rent = hourly_rent(self.clusters.len() as u32, self.clusters.values().map(|nodes| nodes.len() as u32).sum());
        let hours = now.since(self.billed_until).0 as f64 / (1000 * HOUR_S) as f64;
        *self.bills.entry(Month::of(self.billed_until)).or_default() += rent * hours;
        (self.billed_until, self.highest_rent) = (now, self.highest_rent.max(rent));
    }

    /// Follows an order, and reports what exists.
    pub(super) fn follow(&mut self, order: &Order, now: Timestamp) -> OrderReport {
        let report = |progress, nodes, ready_nodes| OrderReport { progress, nodes, ready_nodes, message: String::new() };
        if order.stage == OrderStage::Released {
            self.clusters.remove(&order.name);
            return report(Progress::Gone, 0, 0);
        }
        let nodes = self.clusters.entry(order.name.clone()).or_default();
        self.created += u32::from(nodes.is_empty());
        if nodes.len() < order.nodes as usize {
            let lead = Millis::from_secs(LEAD_S.start + self.chance.below((LEAD_S.end - LEAD_S.start) as usize) as u64);
            // No node is ready before its cluster.
            let ready = now.after(lead).max(nodes.first().copied().unwrap_or(now));
            nodes.resize(order.nodes as usize, ready);
        }
        // The newest of the nodes that are not ready go first, because their lead times are not known in advance.
        nodes.sort_by_key(|ready| *ready > now);
        nodes.truncate(order.nodes as usize);
        let ready = nodes.iter().filter(|ready| **ready <= now).count() as u32;
        report(if ready > 0 { Progress::Ready } else { Progress::Creating }, order.nodes, ready)
    }
}
