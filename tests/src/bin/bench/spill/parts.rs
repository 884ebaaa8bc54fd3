//! What the bill pays for.

use roadstead_core::model::{PodSize, Resources};
use roadstead_core::state::State;
use serde::Serialize;

use super::provider::{NODE, hourly_rent};

/// The parts of the bill, in units of the currency.
#[derive(Debug, Default, Serialize)]
pub(super) struct Parts {
    /// Clusters and nodes that are not ready yet.
    not_ready: f64,
    /// Ready clusters without a tenant.
    empty_clusters: f64,
    /// Free room in clusters with tenants, and the price of these clusters.
    free_room: f64,
    /// Tenants for which own machines have room.
    tenants_that_fit_at_home: f64,
    /// Tenants beyond the size of own machines.
    tenants_beyond_own_machines: f64,
}

impl Parts {
    /// Adds the present rent for some hours.
    pub(super) fn add(&mut self, state: &State, own: PodSize, hours: f64) {
        let node_rent = hourly_rent(0, 1) * hours;
        let mut in_use = 0.0_f64;
        for order in state.orders() {
            let Some(cluster) = state.cluster(order.name.as_str()) else { continue };
            let ready_rent = hourly_rent(order.ready_nodes().min(1), order.ready_nodes()) * hours;
            self.not_ready += hourly_rent(1, order.nodes) * hours - ready_rent;
            let used = node_rent * nodes_for(state.ledger().used(cluster.id));
            let unused = if state.resident_count(cluster.id) == 0 { &mut self.empty_clusters } else { &mut self.free_room };
            *unused += ready_rent - used;
            in_use += used;
        }
        let all = state.clusters().map(|cluster| state.ledger().used(cluster.id)).fold(Resources::default(), Resources::saturating_add);
        let beyond = all.saturating_sub(Resources { cpu: own.cpu, memory: own.memory, ..Resources::default() });
        let needed = in_use.min(node_rent * nodes_for(beyond));
        self.tenants_beyond_own_machines += needed;
        self.tenants_that_fit_at_home += in_use - needed;
    }
}

fn nodes_for(used: Resources) -> f64 {
    (used.cpu.0 as f64 / NODE.cpu.0 as f64).max(used.memory.0 as f64 / NODE.memory.0 as f64)
}
