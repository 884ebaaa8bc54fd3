//! Parses the JSON of namespaces, nodes and pods. The module `storage` parses the kinds for storage.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use roadstead_class::{ADOPTED_LABEL, TENANT_LABEL, may_be_namespace_of};
use roadstead_core::model::{Bytes, Millicores, PodSize, Taint, TaintEffect};
use serde::{Deserialize, Deserializer};

use super::{Kind, Namespace, Node, Pod};
use crate::inventory::pod_requests::{PodRequests, WireAmounts, WireContainer, WireContainerStatus, WireResources};
use crate::inventory::quantity::Quantity;

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// Labels that contain the name of a node's group. Each provider or autoscaler uses one of these labels.
const POOL_LABELS: [&str; 5] = [
    "eks.amazonaws.com/nodegroup",
    "cloud.google.com/gke-nodepool",
    "kubernetes.azure.com/agentpool",
    "karpenter.sh/nodepool",
    "node.cluster.x-k8s.io/node-pool",
];

/// A text that is borrowed from the JSON if possible.
pub(super) type Text<'a> = Cow<'a, str>;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Meta<'a> {
    #[serde(borrow, default)]
    pub(super) name: Text<'a>,
    #[serde(borrow, default)]
    pub(super) namespace: Text<'a>,
    #[serde(borrow, default)]
    pub(super) uid: Text<'a>,
    #[serde(default)]
    pub(super) resource_version: String,
}

/// The labels that the inventory needs.
#[derive(Debug, Default)]
struct Labels {
    tenant: Option<Box<str>>,
    adopted: Option<Box<str>>,
    zone: Option<Box<str>>,
    pool: Option<Box<str>>,
}

impl<'de> Deserialize<'de> for Labels {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> serde::de::Visitor<'de> for Visitor {
            type Value = Labels;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("labels")
            }

            fn visit_unit<E>(self) -> Result<Labels, E> {
                Ok(Labels::default())
            }

            fn visit_map<A: serde::de::MapAccess<'de>>(self, mut map: A) -> Result<Labels, A::Error> {
                let mut labels = Labels::default();
                while let Some(key) = map.next_key::<String>()? {
                    let slot = match key.as_str() {
                        TENANT_LABEL => &mut labels.tenant,
                        ADOPTED_LABEL => &mut labels.adopted,
                        ZONE_LABEL => &mut labels.zone,
                        name if POOL_LABELS.contains(&name) => &mut labels.pool,
                        _ => {
                            map.next_value::<serde::de::IgnoredAny>()?;
                            continue;
                        }
                    };
                    *slot = Some(map.next_value()?);
                }
                Ok(labels)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

/// Converts a UID to a number. A UID that is not hexadecimal is hashed.
pub(super) fn uid(text: &str) -> u128 {
    let digits: String = text.chars().filter(|letter| *letter != '-').collect();
    u128::from_str_radix(&digits, 16).unwrap_or_else(|_| u128::from(hash(&text)))
}

pub(super) fn hash(value: &impl std::hash::Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

#[derive(Debug, Deserialize)]
pub(crate) struct WireNamespace<'a> {
    #[serde(borrow)]
    metadata: LabelledMeta<'a>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct LabelledMeta<'a> {
    #[serde(borrow, default)]
    name: Text<'a>,
    #[serde(borrow, default)]
    uid: Text<'a>,
    #[serde(default)]
    resource_version: String,
    #[serde(default)]
    labels: Labels,
}

impl Kind for Namespace {
    const NAMES: [&'static str; 4] = ["", "v1", "Namespace", "namespaces"];
    type Wire<'de> = WireNamespace<'de>;

    fn read(WireNamespace { metadata }: WireNamespace<'_>) -> (String, Self) {
        let name: Box<str> = metadata.name.into();
        let tenant =
            metadata.labels.tenant.filter(|tenant| may_be_namespace_of(&name, tenant) || metadata.labels.adopted.as_ref() == Some(&name));
        let namespace = Self { name, uid: metadata.uid.into(), tenant };
        (metadata.resource_version, namespace)
    }
}

#[derive(Debug, Deserialize)]
pub(crate) struct WireNode<'a> {
    #[serde(borrow)]
    metadata: LabelledMeta<'a>,
    #[serde(borrow, default)]
    spec: NodeSpec<'a>,
    #[serde(borrow, default)]
    status: NodeStatus<'a>,
}

#[derive(Debug, Default, Deserialize)]
struct NodeSpec<'a> {
    #[serde(default)]
    unschedulable: bool,
    #[serde(borrow, default, deserialize_with = "or_default")]
    taints: Vec<WireTaint<'a>>,
}

#[derive(Debug, Deserialize)]
struct WireTaint<'a> {
    key: String,
    #[serde(default)]
    value: String,
    #[serde(borrow)]
    effect: Text<'a>,
}

#[derive(Debug, Default, Deserialize)]
struct NodeStatus<'a> {
    #[serde(default, deserialize_with = "or_default")]
    allocatable: BTreeMap<String, Quantity>,
    #[serde(borrow, default, deserialize_with = "or_default")]
    conditions: Vec<Condition<'a>>,
}

#[derive(Debug, Deserialize)]
struct Condition<'a> {
    #[serde(borrow, rename = "type")]
    kind: Text<'a>,
    #[serde(borrow)]
    status: Text<'a>,
    #[serde(borrow, default)]
    reason: Text<'a>,
}

impl Kind for Node {
    const NAMES: [&'static str; 4] = ["", "v1", "Node", "nodes"];
    type Wire<'de> = WireNode<'de>;

    fn read(WireNode { metadata, spec, status }: WireNode<'_>) -> (String, Self) {
        let amount = |name: &str| status.allocatable.get(name).copied().unwrap_or_default();
        let holds = |kind: &str| status.conditions.iter().any(|condition| condition.kind == kind && condition.status == "True");
        let attachable = status.allocatable.iter().filter(|(name, _)| name.starts_with("attachable-volumes-"));
        let node = Self {
            name: metadata.name.into(),
            ready: holds("Ready"),
            schedulable: !spec.unschedulable,
            allocatable: PodSize { cpu: Millicores(amount("cpu").millicores()), memory: Bytes(amount("memory").whole()) },
            pods: amount("pods").whole(),
            attachable: attachable.map(|(_, amount)| amount.whole()).min(),
            zone: metadata.labels.zone,
            pool: metadata.labels.pool,
            pressure: ["MemoryPressure", "DiskPressure", "PIDPressure"].map(holds),
            // A taint with the effect `NoExecute` also prevents new pods from being scheduled.
            taints: spec
                .taints
                .into_iter()
                .map(|WireTaint { key, value, effect }| {
                    let prefer = effect == "PreferNoSchedule";
                    Taint { key, value, effect: if prefer { TaintEffect::PreferNoSchedule } else { TaintEffect::NoSchedule } }
                })
                .collect(),
        };
        (metadata.resource_version, node)
    }
}

/// Reads `null`, which Go writes for an empty list, as the default value.
pub(super) fn or_default<'de, T: Default + Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

#[derive(Debug, Deserialize)]
pub(crate) struct WirePod<'a> {
    #[serde(borrow)]
    metadata: Meta<'a>,
    #[serde(borrow, default)]
    spec: PodSpec<'a>,
    #[serde(borrow, default)]
    status: PodStatus<'a>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PodSpec<'a> {
    #[serde(borrow, default)]
    node_name: Text<'a>,
    #[serde(borrow, default, deserialize_with = "or_default")]
    containers: Vec<WireContainer<'a>>,
    #[serde(borrow, default, deserialize_with = "or_default")]
    init_containers: Vec<WireContainer<'a>>,
    resources: Option<WireResources>,
    overhead: Option<WireAmounts>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PodStatus<'a> {
    #[serde(borrow, default)]
    phase: Text<'a>,
    #[serde(borrow, default, deserialize_with = "or_default")]
    conditions: Vec<Condition<'a>>,
    #[serde(borrow, default, deserialize_with = "or_default")]
    container_statuses: Vec<WireContainerStatus<'a>>,
    #[serde(borrow, default, deserialize_with = "or_default")]
    init_container_statuses: Vec<WireContainerStatus<'a>>,
}

impl Kind for Pod {
    const NAMES: [&'static str; 4] = ["", "v1", "Pod", "pods"];
    type Wire<'de> = WirePod<'de>;

    fn read(WirePod { metadata, spec, status }: WirePod<'_>) -> (String, Self) {
        let resize_infeasible = |condition: &Condition<'_>| condition.kind == "PodResizePending" && condition.reason == "Infeasible";
        let asked = PodRequests {
            containers: spec.containers,
            init_containers: spec.init_containers,
            statuses: status.container_statuses.into_iter().chain(status.init_container_statuses).collect(),
            whole: spec.resources.and_then(|resources| resources.requests),
            overhead: spec.overhead,
            resize_infeasible: status.conditions.iter().any(resize_infeasible),
        };
        // Placeholders give their room to any tenant.
        let is_placeholder = metadata.namespace == roadstead_class::GATE_NAMESPACE && metadata.name.starts_with(crate::kube::MARGIN);
        let pod = Self {
            uid: uid(&metadata.uid),
            namespace: metadata.namespace.into(),
            node: (!spec.node_name.is_empty()).then(|| spec.node_name.into()),
            size: asked.effective(),
            ended: is_placeholder || status.phase == "Succeeded" || status.phase == "Failed",
        };
        (metadata.resource_version, pod)
    }
}

#[cfg(test)]
mod tests;
