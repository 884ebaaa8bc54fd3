//! A model of a cluster: nodes, and a scheduler that binds pods to nodes as kube-scheduler does.
//!
//! A node is suitable if it has enough free CPU and memory, and fewer than 110 pods (the kubelet's default `maxPods`). Suitable nodes get a
//! score from 0 to 100, as from the plugin `NodeResourcesFit` with equal weights for CPU and memory (kubernetes/kubernetes,
//! pkg/scheduler/framework/plugins/noderesources: most_allocated.go, least_allocated.go):
//!
//! - `MostAllocated`: the mean over both resources of `requested * 100 / allocatable`, where `requested` includes the new pod;
//! - `LeastAllocated`: the mean over both resources of `(allocatable - requested) * 100 / allocatable`.
//!
//! Among nodes with the same score, one is chosen at random (schedule_one.go, selectHost). Clusters have fewer than 100 nodes here, so kube-scheduler
//! scores all of them. The other score plugins give all nodes the same score, except `NodeResourcesBalancedAllocation`, which is assumed to be off.

use std::collections::BTreeMap;

use roadstead_core::model::{Bytes, Capacity, Millicores, NodeSize, PodSize, Resources};

use crate::chance::Chance;

/// The kubelet's default for `maxPods`.
const MAX_PODS: u64 = 110;
/// `MaxNodeScore` of kube-scheduler.
const MAX_SCORE: u64 = 100;

/// The scoring strategy of kube-scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strategy {
    MostAllocated,
    LeastAllocated,
}

#[derive(Clone, Copy, Debug)]
struct Node {
    allocatable: PodSize,
    free: PodSize,
    pods: u64,
}

/// One model cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    strategy: Strategy,
    chance: Chance,
}

impl Cluster {
    pub(crate) fn new(nodes: &[PodSize], strategy: Strategy, chance: Chance) -> Self {
        let nodes = nodes.iter().map(|node| Node { allocatable: *node, free: *node, pods: 0 }).collect();
        Self { nodes, strategy, chance }
    }

    /// Binds a pod to a node. Returns the node's number, or `None` if no node has room.
    pub(crate) fn bind(&mut self, pod: PodSize) -> Option<usize> {
        let (mut best, mut equal) = (None::<(u64, usize)>, 0);
        for (number, node) in self.nodes.iter().enumerate().filter(|(_, node)| node.takes(pod)) {
            let score = node.score(pod, self.strategy);
            match best {
                Some((than, _)) if score < than => {}
                Some((than, _)) if score == than => {
                    // Reservoir sampling: the nth equal node replaces the previous choice with probability 1/n.
                    equal += 1;
                    if self.chance.below(equal) == 0 {
                        best = Some((score, number));
                    }
                }
                Some(_) | None => (best, equal) = (Some((score, number)), 1),
            }
        }
        let (_, number) = best?;
        let node = &mut self.nodes[number];
        node.free = PodSize { cpu: Millicores(node.free.cpu.0 - pod.cpu.0), memory: Bytes(node.free.memory.0 - pod.memory.0) };
        node.pods += 1;
        Some(number)
    }

    /// Removes a pod from its node.
    pub(crate) fn unbind(&mut self, number: usize, pod: PodSize) {
        let node = &mut self.nodes[number];
        node.free = PodSize { cpu: Millicores(node.free.cpu.0 + pod.cpu.0), memory: Bytes(node.free.memory.0 + pod.memory.0) };
        node.pods -= 1;
    }

    /// The capacity that the agent reports. Nodes with equal allocatable and free resources share an entry.
    pub(crate) fn capacity(&self) -> Capacity {
        let mut allocatable = Resources::default();
        let mut sizes = BTreeMap::<(PodSize, PodSize), u32>::new();
        for node in &self.nodes {
            allocatable.cpu.0 += node.allocatable.cpu.0;
            allocatable.memory.0 += node.allocatable.memory.0;
            allocatable.pods += MAX_PODS;
            *sizes.entry((node.allocatable, node.reported_free())).or_default() += 1;
        }
        let nodes = sizes.into_iter().map(|((allocatable, largest_free), count)| NodeSize { allocatable, largest_free, count }).collect();
        Capacity { allocatable, used_by_others: Resources::default(), nodes }
    }

    /// The used resources of all nodes.
    pub(crate) fn used(&self) -> PodSize {
        self.nodes.iter().fold(PodSize::default(), |sum, node| PodSize {
            cpu: Millicores(sum.cpu.0 + node.allocatable.cpu.0 - node.free.cpu.0),
            memory: Bytes(sum.memory.0 + node.allocatable.memory.0 - node.free.memory.0),
        })
    }
}

impl Node {
    fn takes(&self, pod: PodSize) -> bool {
        self.pods < MAX_PODS && pod.fits(self.free)
    }

    fn reported_free(&self) -> PodSize {
        if self.pods < MAX_PODS { self.free } else { PodSize::default() }
    }

    fn score(&self, pod: PodSize, strategy: Strategy) -> u64 {
        let of = |allocatable: u64, free: u64, pod: u64| {
            let left = free - pod;
            match strategy {
                Strategy::MostAllocated => ((allocatable - left) * MAX_SCORE).checked_div(allocatable).unwrap_or(0),
                Strategy::LeastAllocated => (left * MAX_SCORE).checked_div(allocatable).unwrap_or(0),
            }
        };
        let cpu = of(self.allocatable.cpu.0, self.free.cpu.0, pod.cpu.0);
        let memory = of(self.allocatable.memory.0, self.free.memory.0, pod.memory.0);
        u64::midpoint(cpu, memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(cores: u64, gib: u64) -> PodSize {
        PodSize { cpu: Millicores(1000 * cores), memory: Bytes(gib << 30) }
    }

    fn cluster(nodes: &[PodSize], strategy: Strategy) -> Cluster {
        Cluster::new(nodes, strategy, Chance::new(1))
    }

    /// An example calculated by hand. The pod needs 2 cores and 4 GiB. With the pod, node A (10 cores, 40 GiB; 5 cores and 10 GiB used)
    /// uses 70 % of its cores and 35 % of its memory. Node B (20 cores, 40 GiB; 8 cores and 28 GiB used) uses 50 % and 80 %. Node C (as
    /// large as A, but empty) uses 20 % and 10 %.
    fn worked_out(strategy: Strategy) -> (Vec<u64>, Option<usize>) {
        let mut cluster = cluster(&[size(10, 40), size(20, 40), size(10, 40)], strategy);
        cluster.nodes[0].free = size(5, 30);
        cluster.nodes[1].free = size(12, 12);
        let pod = size(2, 4);
        (cluster.nodes.iter().map(|node| node.score(pod, strategy)).collect(), cluster.bind(pod))
    }

    #[test]
    fn most_allocated_takes_the_fullest_node_of_the_hand_example() {
        assert_eq!(worked_out(Strategy::MostAllocated), (vec![52, 65, 15], Some(1)));
    }

    #[test]
    fn least_allocated_takes_the_emptiest_node_of_the_hand_example() {
        assert_eq!(worked_out(Strategy::LeastAllocated), (vec![47, 35, 85], Some(2)));
    }

    #[test]
    fn a_pod_is_bound_only_to_a_node_with_room_and_frees_its_resources_later() {
        for strategy in [Strategy::MostAllocated, Strategy::LeastAllocated] {
            let mut cluster = cluster(&[size(4, 64), size(16, 8), size(8, 32)], strategy);
            assert_eq!(cluster.bind(size(5, 16)), Some(2), "only node 2 has enough cpu and memory");
            assert_eq!(cluster.bind(size(5, 16)), None);
            cluster.unbind(2, size(5, 16));
            assert_eq!(cluster.used(), PodSize::default());
            assert_eq!(cluster.bind(size(5, 16)), Some(2));
        }
    }

    #[test]
    fn a_node_takes_110_pods_and_then_reports_no_room() {
        let mut cluster = cluster(&[size(1000, 1000)], Strategy::MostAllocated);
        assert!((0..110).all(|_| cluster.bind(size(1, 1)) == Some(0)));
        assert_eq!(cluster.bind(size(1, 1)), None);
        assert_eq!(cluster.capacity().nodes[0].largest_free, PodSize::default());
    }

    #[test]
    fn equal_nodes_are_chosen_at_random_and_reported_as_one() {
        let mut drawn = [false; 3];
        for seed in 0..20 {
            let mut cluster = Cluster::new(&[size(8, 32); 3], Strategy::LeastAllocated, Chance::new(seed));
            drawn[cluster.bind(size(1, 1)).expect("there is room")] = true;
            let counts: Vec<_> = cluster.capacity().nodes.iter().map(|node| (node.largest_free, node.count)).collect();
            assert_eq!(counts, [(size(7, 31), 1), (size(8, 32), 2)]);
        }
        assert_eq!(drawn, [true; 3]);
    }
}
