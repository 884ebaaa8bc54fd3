//! The few fields that the inventory needs of each kind of object. These fields are parsed directly from the API server's JSON. All other
//! fields, such as the large `managedFields`, are skipped and never stored.

use std::borrow::Cow;
use std::fmt::Debug;

use kube::Resource;
use kube::api::ObjectMeta;
use kube::core::DynamicResourceScope;
use roadstead_core::model::{PodSize, Taint};
use serde::{Deserialize, Deserializer};

mod wire;
mod storage;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) name: Box<str>,
    /// Whether the node's condition `Ready` is true.
    pub(crate) ready: bool,
    /// Whether new pods may be scheduled on the node: false if the node is cordoned.
    pub(crate) schedulable: bool,
    pub(crate) taints: Vec<Taint>,
    /// What all pods on the node may request together.
    pub(crate) allocatable: PodSize,
    /// The largest number of pods on the node.
    pub(crate) pods: u64,
    /// The largest number of attached volumes; `None` if the Node object contains no such limit.
    pub(crate) attachable: Option<u64>,
    pub(crate) zone: Option<Box<str>>,
    /// The group of nodes that the node belongs to, from the provider's label.
    pub(crate) pool: Option<Box<str>>,
    /// Whether the node is short of memory, of disk space, and of process ids.
    pub(crate) pressure: [bool; 3],
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pod {
    pub(crate) uid: u128,
    pub(crate) namespace: Box<str>,
    /// The node that the pod is bound to.
    pub(crate) node: Option<Box<str>>,
    /// What the pod requests.
    pub(crate) size: PodSize,
    /// Whether the pod has ended and will not restart. Such a pod uses no resources.
    pub(crate) ended: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Namespace {
    pub(crate) name: Box<str>,
    pub(crate) uid: Box<str>,
    /// The tenant in the namespace's label. `None` if the namespace's name does not match the tenant, for example because the namespace is
    /// a copy.
    pub(crate) tenant: Option<Box<str>>,
}

/// A persistent volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Volume {
    pub(crate) name: Box<str>,
    /// Size in bytes.
    pub(crate) size: u64,
    /// Name of the volume's StorageClass; empty if the volume has none.
    pub(crate) class: Box<str>,
    /// The namespace of the volume's claim, even after the claim was deleted.
    pub(crate) claimed_in: Option<Box<str>>,
    /// The node that can use the volume; `None` if several nodes can use it.
    pub(crate) host: Option<Box<str>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StorageClass {
    pub(crate) name: Box<str>,
    /// Whether a provisioner creates the volumes of the class. If not, administrators create them by hand.
    pub(crate) provisioned: bool,
    /// Whether claims that name no class get this class.
    pub(crate) is_default: bool,
    /// A hash of provisioner and parameters. Classes with the same hash share their storage.
    pub(crate) pool: u64,
    pub(crate) driver: DriverId,
}

/// A CSIStorageCapacity: the free storage of a class in one part of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StorageCapacity {
    pub(crate) uid: u128,
    /// Name of the StorageClass.
    pub(crate) class: Box<str>,
    /// Free storage in bytes.
    pub(crate) left: u64,
}

/// A hash of the name of a storage driver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DriverId(pub(crate) u64);

/// A CSINode: how many volumes may be attached to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeDrivers {
    pub(crate) node: Box<str>,
    /// Each driver of the node with its limit; `None` if the driver has no limit.
    pub(crate) limits: Vec<(DriverId, Option<u64>)>,
}

/// A VolumeAttachment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Attachment {
    pub(crate) name: Box<str>,
    pub(crate) node: Box<str>,
    /// The volume's name; empty for an inline volume.
    pub(crate) volume: Box<str>,
    pub(crate) driver: DriverId,
}

/// A kind of object that can be listed and parsed.
pub(crate) trait Kind: Clone + Debug + Send + Sync + 'static {
    /// Group, version, kind and plural name.
    const NAMES: [&'static str; 4];
    type Wire<'de>: Deserialize<'de>;
    /// Returns the resourceVersion and the parsed fields.
    fn read(wire: Self::Wire<'_>) -> (String, Self);
}

/// An object in the form that kube's watcher requires: with metadata, of which only the resourceVersion is set.
#[derive(Clone, Debug)]
pub(crate) struct Slim<K> {
    meta: ObjectMeta,
    pub(crate) object: K,
}

impl<'de, K: Kind> Deserialize<'de> for Slim<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (version, object) = K::read(K::Wire::deserialize(deserializer)?);
        Ok(Self { meta: ObjectMeta { resource_version: Some(version), ..ObjectMeta::default() }, object })
    }
}

impl<K: Kind> Resource for Slim<K> {
    type DynamicType = ();
    // `AutoscalerStatus` is listed in one namespace, all other kinds in the whole cluster.
    type Scope = DynamicResourceScope;

    fn group((): &()) -> Cow<'_, str> {
        K::NAMES[0].into()
    }

    fn version((): &()) -> Cow<'_, str> {
        K::NAMES[1].into()
    }

    fn kind((): &()) -> Cow<'_, str> {
        K::NAMES[2].into()
    }

    fn plural((): &()) -> Cow<'_, str> {
        K::NAMES[3].into()
    }

    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.meta
    }
}
