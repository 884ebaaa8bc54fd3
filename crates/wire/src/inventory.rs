//! Converts what a cluster has: its capacity, its room to grow, its static volumes, and its versions and numbers of nodes.

use roadstead_api::v1;
use roadstead_core::model::static_volumes::StaticVolumes;
use roadstead_core::model::{
    Bytes, Capacity, ClusterInfo, GrowthRoom, MAX_NODE_SIZES, MAX_QUANTITY, MAX_VERSION_BYTES, NodeSize, Resources, one_line,
};

use crate::check::{At, Check};
use crate::values::{pod_size, pod_size_unchecked, resources, resources_unchecked, wire_pod_size, wire_resources};

/// The capacity of a cluster.
pub fn capacity(check: &mut Check, at: At<'_>, wire: &v1::Capacity) -> Option<Capacity> {
    let allocatable = resources(check, at.field("allocatable"), wire.allocatable.as_ref());
    let used_by_others = resources(check, at.field("used_by_others"), wire.used_by_others.as_ref());
    let nodes = nodes(check, at.field("nodes"), &wire.nodes);
    Some(Capacity { allocatable: allocatable?, used_by_others: used_by_others?, nodes: nodes? })
}

/// Like [`capacity`], for a message that was checked already.
#[must_use]
pub fn capacity_unchecked(wire: &v1::Capacity) -> Capacity {
    let node = |node: &v1::NodeSize| NodeSize {
        allocatable: pod_size_unchecked(node.allocatable.as_ref()),
        largest_free: pod_size_unchecked(node.largest_free.as_ref()),
        count: node.count,
    };
    Capacity {
        allocatable: wire.allocatable.as_ref().map(resources_unchecked).unwrap_or_default(),
        used_by_others: wire.used_by_others.as_ref().map(resources_unchecked).unwrap_or_default(),
        nodes: wire.nodes.iter().map(node).collect(),
    }
}

#[must_use]
pub fn wire_capacity(capacity: &Capacity) -> v1::Capacity {
    v1::Capacity {
        allocatable: Some(wire_resources(&capacity.allocatable)),
        used_by_others: Some(wire_resources(&capacity.used_by_others)),
        nodes: capacity.nodes.iter().map(wire_node).collect(),
    }
}

/// The capacity that autoscaled node groups may still add to a cluster.
pub fn growth(check: &mut Check, at: At<'_>, wire: &v1::GrowthRoom) -> Option<GrowthRoom> {
    let total = resources(check, at.field("total"), wire.total.as_ref());
    let nodes = nodes(check, at.field("nodes"), &wire.nodes);
    Some(GrowthRoom { total: total?, nodes: nodes? })
}

#[must_use]
pub fn wire_growth(room: &GrowthRoom) -> v1::GrowthRoom {
    let total = Resources::from_array(room.total.to_array().map(|amount| amount.min(MAX_QUANTITY)));
    v1::GrowthRoom { total: Some(wire_resources(&total)), nodes: room.nodes.iter().map(wire_node).collect() }
}

/// The static volumes of a cluster.
pub fn static_volumes(check: &mut Check, at: At<'_>, wire: &v1::StaticVolumes) -> Option<StaticVolumes> {
    let sizes = |free: &v1::FreeVolumes| free.sizes.iter().map(|(size, count)| (Bytes(*size), *count)).collect();
    let bound = wire.bound.iter().map(|(uid, count)| Some((check.tenant_uid(at.field("bound"), uid)?, *count)));
    let volumes = StaticVolumes {
        kinds: wire.kinds.clone(),
        other_kinds: wire.other_kinds.clone(),
        free: wire.free.iter().map(|(class, free)| (class.clone(), sizes(free))).collect(),
        bound: bound.collect::<Option<_>>()?,
    };
    if volumes.is_bounded() { Some(volumes) } else { check.refuse(at, "has too many entries, or a name is too long") }
}

#[must_use]
pub fn wire_static_volumes(volumes: &StaticVolumes) -> v1::StaticVolumes {
    let free = volumes
        .free
        .iter()
        .map(|(class, sizes)| (class.clone(), v1::FreeVolumes { sizes: sizes.iter().map(|(size, count)| (size.0, *count)).collect() }));
    v1::StaticVolumes {
        kinds: volumes.kinds.clone(),
        other_kinds: volumes.other_kinds.clone(),
        free: free.collect(),
        bound: volumes.bound.iter().map(|(id, count)| (id.to_string(), *count)).collect(),
    }
}

fn nodes(check: &mut Check, at: At<'_>, wire: &[v1::NodeSize]) -> Option<Vec<NodeSize>> {
    check.list(at, wire, MAX_NODE_SIZES, |check, at, node| {
        let allocatable = pod_size(check, at.field("allocatable"), node.allocatable.as_ref());
        let largest_free = pod_size(check, at.field("largest_free"), node.largest_free.as_ref());
        let count = check.within(at.field("count"), node.count, 1, u32::MAX);
        let (allocatable, largest_free) = (allocatable?, largest_free?);
        if !largest_free.fits(allocatable) {
            return check.refuse(at.field("largest_free"), "must not be larger than `allocatable`");
        }
        Some(NodeSize { allocatable, largest_free, count: count? })
    })
}

fn wire_node(node: &NodeSize) -> v1::NodeSize {
    v1::NodeSize {
        allocatable: Some(wire_pod_size(&node.allocatable)),
        largest_free: Some(wire_pod_size(&node.largest_free)),
        count: node.count,
    }
}

pub(crate) fn info(wire: &v1::ClusterInfo) -> ClusterInfo {
    ClusterInfo {
        version: one_line(&wire.version, MAX_VERSION_BYTES),
        agent: one_line(&wire.agent_version, MAX_VERSION_BYTES),
        nodes: wire.nodes,
        ready_nodes: wire.ready_nodes,
        orphans: wire.orphans,
        held_back: wire.held_back,
    }
}

#[must_use]
pub fn wire_info(info: &ClusterInfo) -> v1::ClusterInfo {
    v1::ClusterInfo {
        version: one_line(&info.version, MAX_VERSION_BYTES),
        agent_version: one_line(&info.agent, MAX_VERSION_BYTES),
        nodes: info.nodes,
        ready_nodes: info.ready_nodes,
        orphans: info.orphans,
        held_back: info.held_back,
    }
}
