//! Whether the pods of a rented cluster fit on a number of nodes. The sums of the requests do not show this: four pods with 4.5 CPUs need
//! four nodes with 8 CPUs.
//!
//! The service knows only a tenant's total and its largest pod. It assumes that the tenant has as many pods of that size as the total allows.

use std::collections::BTreeMap;

use crate::model::{Bytes, ClusterId, Millicores, PodSize, Requests, Resources, Share, Tenant, place_in, places};
use crate::state::State;

/// The number of pods of each size in one cluster.
#[derive(Clone, Debug, Default)]
struct Pods(BTreeMap<PodSize, u64>);

impl Pods {
    fn of(state: &State, cluster: ClusterId) -> Self {
        let mut pods = Self::default();
        state.tenants_of_cluster(cluster).for_each(|tenant| pods.count(&tenant, cluster, u64::saturating_add));
        pods
    }

    /// Adds or subtracts the pods that a tenant has in the cluster.
    fn count(&mut self, tenant: &Tenant, cluster: ClusterId, change: fn(u64, u64) -> u64) {
        if place_in(tenant, cluster).is_some_and(|place| place.share == Share::Full) {
            let Requests { total, largest_pod } = tenant.spec.requests;
            let own = copies(largest_pod, PodSize { cpu: total.cpu, memory: total.memory }).min(total.pods);
            let all = change(self.0.remove(&largest_pod).unwrap_or(0), own);
            self.0.extend((all > 0).then_some((largest_pod, all)));
        }
    }

    /// Packs the largest pods first, each on the first node with room. A pod that is larger than a node takes a whole node.
    fn fit(&self, nodes: u32, all: Resources) -> bool {
        let share = |amount: u64| amount / u64::from(nodes.max(1));
        let node = PodSize { cpu: Millicores(share(all.cpu.0)), memory: Bytes(share(all.memory.0)) };
        let at_most_node = |pod: &PodSize| PodSize { cpu: pod.cpu.min(node.cpu), memory: pod.memory.min(node.memory) };
        let mut sizes: Vec<(PodSize, u64)> = self.0.iter().rev().map(|(pod, count)| (at_most_node(pod), *count)).collect();
        sizes.sort_by_key(|(pod, _)| copies(*pod, node));
        let mut free = vec![node; nodes as usize];
        sizes.into_iter().all(|(pod, mut left)| {
            for room in &mut free {
                let taken = copies(pod, *room).min(left);
                room.cpu.0 -= taken * pod.cpu.0;
                room.memory.0 -= taken * pod.memory.0;
                left -= taken;
            }
            left == 0
        })
    }
}

/// How many pods of one size fit into `room`.
fn copies(pod: PodSize, room: PodSize) -> u64 {
    let by = |room: u64, size: u64| room.checked_div(size).unwrap_or(u64::MAX);
    by(room.cpu.0, pod.cpu.0).min(by(room.memory.0, pod.memory.0))
}

/// The pods of the rented clusters. The tenants of a cluster are read once, and followed from then on.
#[derive(Clone, Debug, Default)]
pub(in crate::decide) struct KnownPods(BTreeMap<ClusterId, Pods>);

impl KnownPods {
    pub(super) fn update(&mut self, state: &State) {
        self.0.retain(|id, _| state.cluster_by_id(*id).is_some());
        for cluster in state.clusters().filter(|cluster| cluster.rented.is_some()) {
            self.0.entry(cluster.id).or_insert_with(|| Pods::of(state, cluster.id));
        }
    }

    pub(in crate::decide) fn follow(&mut self, before: Option<&Tenant>, after: Option<&Tenant>) {
        for (tenant, change) in [(before, u64::saturating_sub as fn(u64, u64) -> u64), (after, u64::saturating_add)] {
            let Some(tenant) = tenant.filter(|_| !self.0.is_empty()) else { continue };
            for cluster in places(tenant).into_iter().map(|place| place.binding.cluster) {
                self.0.entry(cluster).and_modify(|pods| pods.count(tenant, cluster, change));
            }
        }
    }

    /// Whether a cluster's pods fit on `nodes` equal nodes that have the room `all` together.
    pub(super) fn fit(&self, cluster: ClusterId, nodes: u32, all: Resources) -> bool {
        self.0.get(&cluster).is_none_or(|pods| pods.fit(nodes, all))
    }
}
