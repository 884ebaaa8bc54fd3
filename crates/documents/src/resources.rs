//! Resources, and sizes of pods and nodes, in documents.

use roadstead_api::v1;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::is_default;
use crate::quantity::{Bytes, Cpu};

/// Amounts of all counted resources; 0 if omitted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Resources {
    /// CPU.
    pub cpu: Cpu,
    /// Memory.
    pub memory: Bytes,
    /// Number of pods.
    #[serde(skip_serializing_if = "is_default")]
    pub pods: u64,
    /// Bytes of volumes.
    #[serde(skip_serializing_if = "is_default")]
    pub storage: Bytes,
    /// Attached volumes.
    #[serde(skip_serializing_if = "is_default")]
    pub attachments: u64,
}

/// CPU and memory of one pod or node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PodSize {
    /// CPU.
    pub cpu: Cpu,
    /// Memory.
    pub memory: Bytes,
}

/// Resources that one tenant requests, including additional pods during updates.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Requests {
    /// CPU of all pods.
    pub cpu: Cpu,
    /// Memory of all pods.
    pub memory: Bytes,
    /// Number of pods.
    pub pods: u64,
    /// Bytes of further volumes, which `volumes` does not list.
    #[serde(default, skip_serializing_if = "is_default")]
    pub storage: Bytes,
    /// Number of further attached volumes, which `volumes` does not list.
    #[serde(default, skip_serializing_if = "is_default")]
    pub attachments: u64,
    /// Size of the largest pod.
    pub largest_pod: PodSize,
}

/// Capacity of a cluster. Only documents of model clusters contain the capacity. The agent of a real cluster reports the capacity itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Capacity {
    /// Capacity of all ready nodes and of the storage.
    pub allocatable: Resources,
    /// What workloads other than tenants use.
    #[serde(default, skip_serializing_if = "is_default")]
    pub used_by_others: Resources,
    /// Number of nodes of each size. Empty if unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeSize>,
}

/// Nodes of the same size.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NodeSize {
    /// Number of nodes.
    pub count: u32,
    /// Allocatable CPU of one node.
    pub cpu: Cpu,
    /// Allocatable memory of one node.
    pub memory: Bytes,
    /// Size of the largest pod for which one of the nodes has room now; the whole node if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub largest_free: Option<PodSize>,
}

impl From<&Resources> for v1::Resources {
    fn from(doc: &Resources) -> Self {
        Self {
            cpu_millicores: doc.cpu.0,
            memory_bytes: doc.memory.0,
            pods: doc.pods,
            storage_bytes: doc.storage.0,
            attachments: doc.attachments,
        }
    }
}

impl From<&v1::Resources> for Resources {
    fn from(wire: &v1::Resources) -> Self {
        Self {
            cpu: Cpu(wire.cpu_millicores),
            memory: Bytes(wire.memory_bytes),
            pods: wire.pods,
            storage: Bytes(wire.storage_bytes),
            attachments: wire.attachments,
        }
    }
}

impl From<PodSize> for v1::PodSize {
    fn from(doc: PodSize) -> Self {
        Self { cpu_millicores: doc.cpu.0, memory_bytes: doc.memory.0 }
    }
}

impl From<v1::PodSize> for PodSize {
    fn from(wire: v1::PodSize) -> Self {
        Self { cpu: Cpu(wire.cpu_millicores), memory: Bytes(wire.memory_bytes) }
    }
}

impl From<&Requests> for v1::Requests {
    fn from(doc: &Requests) -> Self {
        let total = v1::Resources {
            cpu_millicores: doc.cpu.0,
            memory_bytes: doc.memory.0,
            pods: doc.pods,
            storage_bytes: doc.storage.0,
            attachments: doc.attachments,
        };
        Self { total: Some(total), largest_pod: Some(doc.largest_pod.into()) }
    }
}

impl From<&v1::Requests> for Requests {
    fn from(wire: &v1::Requests) -> Self {
        let total: Resources = wire.total.as_ref().map(Into::into).unwrap_or_default();
        Self {
            cpu: total.cpu,
            memory: total.memory,
            pods: total.pods,
            storage: total.storage,
            attachments: total.attachments,
            largest_pod: wire.largest_pod.map(Into::into).unwrap_or_default(),
        }
    }
}

impl From<&Capacity> for v1::Capacity {
    fn from(doc: &Capacity) -> Self {
        let nodes = doc.nodes.iter().map(|node| {
            let whole = PodSize { cpu: node.cpu, memory: node.memory };
            v1::NodeSize {
                allocatable: Some(whole.into()),
                largest_free: Some(node.largest_free.unwrap_or(whole).into()),
                count: node.count,
            }
        });
        Self { allocatable: Some((&doc.allocatable).into()), used_by_others: Some((&doc.used_by_others).into()), nodes: nodes.collect() }
    }
}

impl From<&v1::Capacity> for Capacity {
    fn from(wire: &v1::Capacity) -> Self {
        let nodes = wire.nodes.iter().map(|node| {
            let whole: PodSize = node.allocatable.map(Into::into).unwrap_or_default();
            let free: Option<PodSize> = node.largest_free.map(Into::into);
            NodeSize { count: node.count, cpu: whole.cpu, memory: whole.memory, largest_free: free.filter(|free| *free != whole) }
        });
        Self {
            allocatable: wire.allocatable.as_ref().map(Into::into).unwrap_or_default(),
            used_by_others: wire.used_by_others.as_ref().map(Into::into).unwrap_or_default(),
            nodes: nodes.collect(),
        }
    }
}
