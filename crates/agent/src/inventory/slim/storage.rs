//! Parses the JSON of all kinds of objects for storage: volumes, StorageClasses, capacities, drivers and attachments.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::wire::{Meta, Text, hash, or_default, uid};
use super::{Attachment, DriverId, Kind, NodeDrivers, StorageCapacity, StorageClass, Volume};
use crate::inventory::quantity::Quantity;

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The annotation of the default StorageClass.
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

#[derive(Debug, Deserialize)]
pub(crate) struct WireVolume<'a> {
    #[serde(borrow)]
    metadata: Meta<'a>,
    #[serde(borrow, default)]
    spec: VolumeSpec<'a>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct VolumeSpec<'a> {
    #[serde(default)]
    capacity: Storage,
    #[serde(borrow, default)]
    storage_class_name: Text<'a>,
    #[serde(borrow)]
    claim_ref: Option<ClaimRef<'a>>,
    node_affinity: Option<NodeAffinity>,
}

#[derive(Debug, Default, Deserialize)]
struct Storage {
    #[serde(default)]
    storage: Quantity,
}

#[derive(Debug, Deserialize)]
struct ClaimRef<'a> {
    #[serde(borrow, default)]
    namespace: Text<'a>,
}

#[derive(Debug, Deserialize)]
struct NodeAffinity {
    required: Option<Terms>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Terms {
    #[serde(default, deserialize_with = "or_default")]
    node_selector_terms: Vec<Term>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Term {
    #[serde(default, deserialize_with = "or_default")]
    match_expressions: Vec<Expression>,
}

#[derive(Debug, Deserialize)]
struct Expression {
    key: String,
    operator: String,
    #[serde(default, deserialize_with = "or_default")]
    values: Vec<Box<str>>,
}

impl NodeAffinity {
    /// Returns the host, if the affinity allows exactly one host.
    fn host(self) -> Option<Box<str>> {
        let [term] = <[Term; 1]>::try_from(self.required?.node_selector_terms).ok()?;
        let mut by_host = term.match_expressions.into_iter().filter(|one| one.key == HOSTNAME_LABEL && one.operator == "In");
        let [host] = <[Box<str>; 1]>::try_from(by_host.next()?.values).ok()?;
        Some(host)
    }
}

impl Kind for Volume {
    const NAMES: [&'static str; 4] = ["", "v1", "PersistentVolume", "persistentvolumes"];
    type Wire<'de> = WireVolume<'de>;

    fn read(WireVolume { metadata, spec }: WireVolume<'_>) -> (String, Self) {
        let volume = Self {
            name: metadata.name.into(),
            size: spec.capacity.storage.whole(),
            class: spec.storage_class_name.into(),
            claimed_in: spec.claim_ref.map(|claim| claim.namespace.into()),
            host: spec.node_affinity.and_then(NodeAffinity::host),
        };
        (metadata.resource_version, volume)
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ClassMeta {
    name: Box<str>,
    resource_version: String,
    #[serde(deserialize_with = "or_default")]
    annotations: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct WireClass<'a> {
    metadata: ClassMeta,
    #[serde(borrow, default)]
    provisioner: Text<'a>,
    #[serde(default, deserialize_with = "or_default")]
    parameters: BTreeMap<String, String>,
}

impl Kind for StorageClass {
    const NAMES: [&'static str; 4] = ["storage.k8s.io", "v1", "StorageClass", "storageclasses"];
    type Wire<'de> = WireClass<'de>;

    fn read(WireClass { metadata, provisioner, parameters }: WireClass<'_>) -> (String, Self) {
        let provisioned = provisioner != "kubernetes.io/no-provisioner";
        let is_default = metadata.annotations.get(DEFAULT_CLASS).is_some_and(|value| value == "true");
        let class = Self {
            name: metadata.name,
            provisioned,
            is_default,
            pool: hash(&(&provisioner, &parameters)),
            driver: driver_id(&provisioner),
        };
        (metadata.resource_version, class)
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WireStorageCapacity<'a> {
    #[serde(borrow)]
    metadata: Meta<'a>,
    #[serde(borrow, default)]
    storage_class_name: Text<'a>,
    #[serde(default)]
    capacity: Quantity,
}

impl Kind for StorageCapacity {
    const NAMES: [&'static str; 4] = ["storage.k8s.io", "v1", "CSIStorageCapacity", "csistoragecapacities"];
    type Wire<'de> = WireStorageCapacity<'de>;

    fn read(WireStorageCapacity { metadata, storage_class_name, capacity }: WireStorageCapacity<'_>) -> (String, Self) {
        (metadata.resource_version, Self { uid: uid(&metadata.uid), class: storage_class_name.into(), left: capacity.whole() })
    }
}

#[derive(Debug, Deserialize)]
pub(crate) struct WireDrivers<'a> {
    #[serde(borrow)]
    metadata: Meta<'a>,
    #[serde(default)]
    spec: DriversSpec,
}

#[derive(Debug, Default, Deserialize)]
struct DriversSpec {
    #[serde(default, deserialize_with = "or_default")]
    drivers: Vec<Driver>,
}

#[derive(Debug, Deserialize)]
struct Driver {
    #[serde(default)]
    name: String,
    allocatable: Option<DriverAllocatable>,
}

#[derive(Debug, Deserialize)]
struct DriverAllocatable {
    count: Option<u64>,
}

impl Kind for NodeDrivers {
    const NAMES: [&'static str; 4] = ["storage.k8s.io", "v1", "CSINode", "csinodes"];
    type Wire<'de> = WireDrivers<'de>;

    fn read(WireDrivers { metadata, spec }: WireDrivers<'_>) -> (String, Self) {
        let limit = |driver: Driver| (driver_id(&driver.name), driver.allocatable.and_then(|allocatable| allocatable.count));
        let limits = spec.drivers.into_iter().map(limit).collect();
        (metadata.resource_version, Self { node: metadata.name.into(), limits })
    }
}

#[derive(Debug, Deserialize)]
pub(crate) struct WireAttachment<'a> {
    #[serde(borrow)]
    metadata: Meta<'a>,
    #[serde(borrow, default)]
    spec: AttachmentSpec<'a>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AttachmentSpec<'a> {
    #[serde(borrow, default)]
    attacher: Text<'a>,
    #[serde(borrow, default)]
    node_name: Text<'a>,
    #[serde(borrow, default)]
    source: AttachmentSource<'a>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AttachmentSource<'a> {
    #[serde(borrow, default)]
    persistent_volume_name: Text<'a>,
}

impl Kind for Attachment {
    const NAMES: [&'static str; 4] = ["storage.k8s.io", "v1", "VolumeAttachment", "volumeattachments"];
    type Wire<'de> = WireAttachment<'de>;

    fn read(WireAttachment { metadata, spec }: WireAttachment<'_>) -> (String, Self) {
        let attachment = Self {
            name: metadata.name.into(),
            node: spec.node_name.into(),
            volume: spec.source.persistent_volume_name.into(),
            driver: driver_id(&spec.attacher),
        };
        (metadata.resource_version, attachment)
    }
}

pub(super) fn driver_id(name: &str) -> DriverId {
    DriverId(hash(&name))
}
