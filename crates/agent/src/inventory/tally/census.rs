//! Numbers of nodes by state, zone and taint, for operators.

use std::collections::BTreeMap;

use roadstead_core::model::{
    Bytes, ClusterDetails, GrowthGroup, MAX_QUANTITY, Millicores, NetworkPolicies, PodSize, Pressure, Taint, TaintEffect,
};

use crate::inventory::growth::{Group, Growth};

/// Numbers of nodes in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// All nodes.
    pub nodes: u32,
    /// Ready nodes.
    pub ready: u32,
    /// Open nodes.
    pub open: u32,
    /// Open nodes by zone. The key for nodes without a zone is empty.
    pub zones: BTreeMap<Box<str>, u32>,
    /// Nodes by taint: key, value, and whether the effect of the taint is `NoSchedule`.
    pub taints: BTreeMap<(String, String, bool), u32>,
    /// Nodes that are short of memory, of disk space, and of process ids.
    pub pressure: [u32; 3],
}

impl Census {
    /// Returns the details to report, including what autoscalers may add.
    pub(crate) fn details(&self, growth: &Growth) -> ClusterDetails {
        let room =
            |room: PodSize| PodSize { cpu: Millicores(room.cpu.0.min(MAX_QUANTITY)), memory: Bytes(room.memory.0.min(MAX_QUANTITY)) };
        let taint = |((key, value, hard), nodes): (&(String, String, bool), &u32)| {
            let equals = if value.is_empty() { "" } else { "=" };
            let effect = if *hard { "NoSchedule" } else { "PreferNoSchedule" };
            (format!("{key}{equals}{value}:{effect}"), *nodes)
        };
        let group = |group: &Group| GrowthGroup {
            name: group.name.to_string(),
            nodes: group.nodes,
            room: group.room.map(room),
            held_back: group.held_back,
        };
        let [memory, disk, pids] = self.pressure;
        let details = ClusterDetails {
            policies: NetworkPolicies::default(),
            growth: roadstead_core::model::Growth { room: room(growth.room), groups: growth.groups.iter().map(group).collect() },
            open_nodes: self.open,
            zones: self.zones.iter().map(|(name, nodes)| (name.to_string(), *nodes)).collect(),
            taints: self.taints.iter().map(taint).collect(),
            pressure: Pressure { memory, disk, pids },
        };
        details.bounded()
    }
}

/// The key of a taint in [`Census::taints`].
pub(super) fn taint_key(taint: &Taint) -> (String, String, bool) {
    (taint.key.clone(), taint.value.clone(), taint.effect == TaintEffect::NoSchedule)
}
