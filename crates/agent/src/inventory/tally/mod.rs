//! Sums of capacity and use, adjusted after each change of an object. Pure: no requests, no clock.
//!
//! What counts:
//! - **Nodes** count if they are *open*: ready, not cordoned, and with no taints that tenants do not tolerate ([`Options::tolerations`]).
//!   The capacity is what open nodes can allocate.
//! - **Counted tenants** are the tenants whose requests the placement service subtracts from the capacity itself. It always subtracts all
//!   requests of such a tenant, even if the tenant's pods run on nodes that are not open, because the tenant will need room on open nodes.
//! - **Others** are all pods on open nodes except the pods of counted tenants, for example pods of DaemonSets, of orphans, and of copied
//!   namespaces. Pods on nodes that are not open do not count as others, because the capacity does not include these nodes. Pods that have
//!   ended, or are not bound to a node yet, use nothing.
//! - **Storage** is counted by StorageClass, see [`mod@storage`]. If a tenant keeps a volume that its class has dropped, the volume counts
//!   as used by others, because the tenant's requests no longer include the volume. Bytes beyond a volume's size in the tenant's spec also
//!   count as used by others.
//! - **Attachments**: the capacity is the sum of the nodes' limits (see [`drivers`]), or [`UNLIMITED_ATTACHMENTS`] for a node without
//!   limits. Attachments of volumes that no counted tenant claims count as used by others. If all volumes are created by hand, tenants get
//!   at most one attachment for each of these volumes, because a claim takes a whole volume. See [`static_volumes`].
//!
//! Modules in reading order: `options`, `sums`, `census`, `slots`, `drivers`, `nodes`, `sizes`, `storage`, `state` (the data), `apply`
//! (changes of the data), `static_volumes`, this module (the results).

mod options;
mod sums;
mod census;
mod slots;
mod drivers;
mod nodes;
mod sizes;
mod storage;
mod state;
mod apply;
mod static_volumes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::model::{Capacity, GrowthRoom, Resource};

use super::growth::{AutoscalerStatus, Growth, NodePool, PoolNodes, counted, growth};
use super::slim::{Kind, Node};
use sums::narrowed;

pub(crate) use apply::{Counted, Step};
pub use census::Census;
pub use drivers::UNLIMITED_ATTACHMENTS;
pub use options::Options;
pub(crate) use state::Tally;
pub use storage::{ClassStorage, UNLIMITED_STORAGE};

impl Tally {
    #[must_use]
    pub(crate) fn new(options: Options) -> Self {
        Self { options, ..Self::default() }
    }

    /// Sets the tenants that have a labelled namespace, but are not counted by the placement service. `orphans` contains the values of the
    /// labels. The resources of these tenants count as used by others.
    pub(crate) fn set_orphans(&mut self, orphans: BTreeSet<Box<str>>) {
        if self.orphans != orphans {
            self.orphans = orphans;
            self.recount();
        }
    }

    /// Sets the names of the volumes that tenants keep although their classes have dropped them. These volumes count as used by others.
    pub(crate) fn set_detached(&mut self, detached: BTreeSet<Box<str>>) {
        if self.detached != detached {
            self.detached = detached;
            self.recount();
        }
    }

    /// Sets the volumes that may be larger than their size in the tenant's spec, each with this size in bytes. The bytes beyond this size
    /// count as used by others.
    pub(crate) fn set_oversized(&mut self, oversized: BTreeMap<Box<str>, u64>) {
        self.oversized = oversized;
        self.recount_volumes();
    }

    /// UID of `kube-system`; empty until that namespace was listed.
    #[must_use]
    pub(crate) fn uid(&self) -> &str {
        &self.uid
    }

    /// Whether every kind that determines the capacity was listed, or is known to be missing.
    #[must_use]
    pub(crate) fn complete(&self) -> bool {
        self.listed_namespaces.complete()
            && self.listed_nodes.complete()
            && self.listed_drivers.complete()
            && self.listed_pods.complete()
            && self.listed_volumes.complete()
            && self.listed_classes.complete()
            && self.listed_capacities.complete()
            && self.listed_attachments.complete()
    }

    /// Returns the autoscalers' kinds whose list is still pending. A kind that is known to be missing is not pending.
    #[must_use]
    pub(crate) fn unlisted(&self) -> Vec<&'static str> {
        let [_, _, pool, _] = NodePool::NAMES;
        let [_, _, status, _] = AutoscalerStatus::NAMES;
        let kinds = [(pool, self.listed_pools.complete()), (status, self.listed_status.complete())];
        kinds.into_iter().filter(|(_, is_listed)| !is_listed).map(|(kind, _)| kind).collect()
    }

    #[must_use]
    pub(crate) fn census(&self) -> &Census {
        &self.census
    }

    /// Returns the capacity, and how much of it others use, without the sizes of nodes.
    #[must_use]
    pub(crate) fn sums(&self) -> Capacity {
        let (mut allocatable, mut others) = (self.allocatable, self.others);
        let (capacity, used) = storage::total(&self.options, &self.classes);
        allocatable[Resource::Storage as usize] = capacity;
        others[Resource::Storage as usize] = used;
        if let Some(volumes) = self.max_volumes() {
            let attachments = Resource::Attachments as usize;
            allocatable[attachments] = allocatable[attachments].min(others[attachments] + volumes);
        }
        Capacity { allocatable: narrowed(allocatable), used_by_others: narrowed(others), nodes: Vec::new() }
    }

    /// Returns the capacity, and how much of it others use. Visits every node.
    #[must_use]
    pub(crate) fn capacity(&self) -> Capacity {
        Capacity { nodes: sizes::sizes(self.nodes.iter().filter_map(|(_, node)| node.open_room())), ..self.sums() }
    }

    /// Storage by StorageClass.
    #[must_use]
    pub(crate) fn storage(&self) -> BTreeMap<Box<str>, ClassStorage> {
        storage::by_class(&self.options, &self.classes)
    }

    /// Returns the capacity that autoscaled groups may still add, in two forms: for operators, and for the placement service. Visits every
    /// node.
    #[must_use]
    pub(crate) fn growth(&self) -> (Growth, GrowthRoom) {
        let mut existing = BTreeMap::<&str, PoolNodes>::new();
        for (_, slot) in self.nodes.iter() {
            if let Some(node @ Node { pool: Some(pool), .. }) = slot.facts() {
                existing.entry(pool).or_default().add(node, slot.open_size());
            }
        }
        let (statuses, pools) = (|| self.listed_status.values(), || self.listed_pools.values());
        (growth(statuses(), pools(), &existing), counted(statuses(), pools(), &existing))
    }
}
