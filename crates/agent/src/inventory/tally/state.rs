//! What the tally keeps of each object, and whether the object counts as used by others.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::model::PodSize;

use super::census::Census;
use super::nodes::NodeSlot;
use super::options::Options;
use super::slots::{Listed, Slots};
use super::storage::ClassSlot;
use super::sums::Sums;
use crate::inventory::growth::{AutoscalerStatus, NodePool};
use crate::inventory::slim::DriverId;

pub(super) const NOWHERE: u32 = u32::MAX;

#[derive(Debug)]
pub(crate) struct PodKept {
    pub(super) size: PodSize,
    pub(super) namespace: u32,
    /// `NOWHERE` until the pod is bound to a node, and after the pod has ended.
    pub(super) node: u32,
    pub(super) is_others: bool,
}

#[derive(Debug)]
pub(crate) struct VolumeKept {
    pub(super) size: u64,
    /// Bytes beyond the size in the spec of the volume's tenant.
    pub(super) surplus: u64,
    /// The volume's slot in [`Tally::volumes`]. The volume's attachments refer to the same slot.
    pub(super) number: u32,
    pub(super) class: Option<u32>,
    pub(super) namespace: Option<u32>,
    pub(super) host: Option<u32>,
    /// Whether the volume counts as used by others.
    pub(super) is_others: bool,
    /// Whether the sums of the volume's class include the volume.
    pub(super) counted: bool,
}

#[derive(Debug, Default)]
pub(super) struct VolumeSlot {
    /// Whether a counted tenant claims the volume.
    pub(super) tenants: bool,
    pub(super) attached_to: Vec<(u32, DriverId)>,
}

#[derive(Debug, Default)]
pub(super) struct NamespaceSlot {
    pub(super) tenant: Option<Box<str>>,
}

/// The sums, and the data of each object that is needed to subtract the object again.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(super) options: Options,
    pub(super) orphans: BTreeSet<Box<str>>,
    /// Volumes that tenants keep although their classes have dropped them.
    pub(super) detached: BTreeSet<Box<str>>,
    /// See [`Self::set_oversized`].
    pub(super) oversized: BTreeMap<Box<str>, u64>,
    pub(super) uid: Box<str>,
    pub(super) namespaces: Slots<NamespaceSlot>,
    pub(super) nodes: Slots<NodeSlot>,
    pub(super) volumes: Slots<VolumeSlot>,
    pub(super) classes: Slots<ClassSlot>,
    pub(super) listed_namespaces: Listed<Box<str>, u32>,
    pub(super) listed_nodes: Listed<Box<str>, u32>,
    pub(super) listed_drivers: Listed<Box<str>, u32>,
    pub(super) listed_pods: Listed<u128, PodKept>,
    pub(super) listed_volumes: Listed<Box<str>, VolumeKept>,
    pub(super) listed_classes: Listed<Box<str>, u32>,
    pub(super) listed_capacities: Listed<u128, (u32, u64)>,
    pub(super) listed_attachments: Listed<Box<str>, (u32, u32, DriverId)>,
    pub(super) listed_pools: Listed<Box<str>, NodePool>,
    pub(super) listed_status: Listed<Box<str>, AutoscalerStatus>,
    pub(super) allocatable: Sums,
    pub(super) others: Sums,
    pub(super) census: Census,
}

impl Tally {
    pub(super) fn surplus(&self, volume: &str, size: u64) -> u64 {
        self.oversized.get(volume).map_or(0, |counted| size.saturating_sub(*counted))
    }

    pub(super) fn is_others(&self, namespace: u32) -> bool {
        self.namespaces[namespace].tenant.as_ref().is_none_or(|tenant| self.orphans.contains(tenant))
    }

    /// Whether a volume counts as used by others: it has a claim, but no counted tenant requests the volume.
    pub(super) fn is_others_volume(&self, name: &str, namespace: Option<u32>) -> bool {
        namespace.is_some_and(|namespace| self.is_others(namespace) || self.detached.contains(name))
    }
}
