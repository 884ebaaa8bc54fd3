//! How each kind of object changes the sums.

use std::collections::BTreeSet;
use std::hash::Hash;

use roadstead_core::model::Resource;

use super::nodes::NodeSlot;
use super::slots::Listed;
use super::state::{NOWHERE, PodKept, Tally, VolumeKept};
use super::sums::{Sums, count_key, share};
use crate::inventory::growth::{AutoscalerStatus, NodePool};
use crate::inventory::slim::{Attachment, DriverId, Namespace, Node, NodeDrivers, Pod, StorageCapacity, StorageClass, Volume};

/// A kind of object that changes the sums. `leave` exactly reverts the effect of `enter`.
pub(crate) trait Counted: Sized {
    /// What identifies an object.
    type Key: Hash + Eq + Clone;
    /// The data that is kept of an object, to subtract the object later.
    type Kept;
    fn key(&self) -> Self::Key;
    fn listed(tally: &mut Tally) -> &mut Listed<Self::Key, Self::Kept>;
    /// Adds an object to the sums.
    fn enter(self, tally: &mut Tally) -> Self::Kept;
    /// Subtracts an object from the sums.
    fn leave(kept: Self::Kept, tally: &mut Tally);
    /// Replaces an object by its new version.
    fn change(self, before: Self::Kept, tally: &mut Tally) -> Self::Kept {
        Self::leave(before, tally);
        self.enter(tally)
    }
}

impl Tally {
    /// Applies an event of a list or watch.
    pub(crate) fn take<K: Counted>(&mut self, step: Step<K>) {
        match step {
            Step::ListBegan => K::listed(self).begin(),
            Step::Changed(object) => {
                let key = object.key();
                let kept = match K::listed(self).remove(&key) {
                    Some(before) => object.change(before, self),
                    None => object.enter(self),
                };
                K::listed(self).insert(key, kept);
            }
            Step::Deleted(object) => self.lose::<K>(&object.key()),
            Step::ListDone => {
                for key in K::listed(self).done() {
                    self.lose::<K>(&key);
                }
            }
        }
    }

    /// Records that the cluster does not serve a kind, or that the agent may not read it. The kind then counts as empty.
    pub(crate) fn unavailable<K: Counted>(&mut self) {
        K::listed(self).set_complete();
    }

    fn lose<K: Counted>(&mut self, key: &K::Key) {
        if let Some(kept) = K::listed(self).remove(key) {
            K::leave(kept, self);
        }
    }

    /// Changes a node, and adjusts the sums by the difference.
    fn adjust(&mut self, node: u32, change: impl FnOnce(&mut NodeSlot)) {
        let slot = &mut self.nodes[node];
        let (there_before, others_before) = slot.part();
        change(slot);
        let (there, others) = slot.part();
        for resource in Resource::ALL.map(|resource| resource as usize) {
            self.allocatable[resource] = self.allocatable[resource] + there[resource] - there_before[resource];
            self.others[resource] = self.others[resource] + others[resource] - others_before[resource];
        }
    }

    /// Adds a pod to a node, or removes it.
    fn load(&mut self, node: u32, load: Sums, is_others: bool, adds: bool) {
        self.adjust(node, |slot| {
            for (resource, amount) in load.into_iter().enumerate() {
                let shift = |sum: &mut u128| *sum = if adds { *sum + amount } else { *sum - amount };
                shift(&mut slot.all[resource]);
                if is_others {
                    shift(&mut slot.others[resource]);
                }
            }
        });
    }

    pub(super) fn count_pod(&mut self, pod: &PodKept, adds: bool) {
        if pod.node != NOWHERE {
            self.load(pod.node, share(pod.size), pod.is_others, adds);
        }
    }

    /// If `adds` is true and an open node can use the volume, adds the volume to the sums of its class. If `adds` is false, subtracts the
    /// volume if it was added before. Also updates the sums of attachments if the volume now belongs to a counted tenant, or no longer
    /// does.
    pub(super) fn count_volume(&mut self, volume: &mut VolumeKept, adds: bool) {
        let usable = volume.host.is_none_or(|host| self.nodes[host].is_open());
        if let Some(class) = volume.class.filter(|_| if adds { usable } else { volume.counted }) {
            let slot = &mut self.classes[class];
            let size = u128::from(volume.size);
            slot.volumes = if adds { slot.volumes + size } else { slot.volumes - size };
            let others = if volume.is_others { size } else { u128::from(volume.surplus) };
            slot.others = if adds { slot.others + others } else { slot.others - others };
            let count = u128::from(!volume.is_others);
            slot.for_tenants = if adds { slot.for_tenants + count } else { slot.for_tenants - count };
            if volume.namespace.is_none() {
                count_key(&mut slot.free, volume.size, adds);
            }
            volume.counted = adds;
        }
        let tenants = adds && !volume.is_others && volume.namespace.is_some();
        if self.volumes[volume.number].tenants != tenants {
            self.volumes[volume.number].tenants = tenants;
            let attached = std::mem::take(&mut self.volumes[volume.number].attached_to);
            for (node, driver) in &attached {
                self.adjust(*node, |slot| slot.drivers.count_other(*driver, !tenants));
            }
            self.volumes[volume.number].attached_to = attached;
        }
    }

    /// The drivers of the StorageClasses that tenants use.
    fn tenant_drivers(&self) -> BTreeSet<DriverId> {
        let used = self.classes.iter().filter(|(name, _)| self.options.is_for_tenants(name));
        used.filter_map(|(_, slot)| Some(slot.class.as_ref()?.driver)).collect()
    }

    /// Sets a StorageClass, and updates the limits of attachments on all nodes.
    fn set_class(&mut self, number: u32, class: Option<StorageClass>) {
        self.classes[number].class = class;
        let (used, nodes): (_, Vec<u32>) = (self.tenant_drivers(), self.listed_drivers.values().copied().collect());
        for node in nodes {
            self.adjust(node, |slot| slot.drivers.select(&used));
        }
    }

    fn set_limits(&mut self, node: u32, limits: Vec<(DriverId, Option<u64>)>) {
        let used = self.tenant_drivers();
        self.adjust(node, |slot| {
            slot.drivers.limits = limits;
            slot.drivers.select(&used);
        });
    }

    /// Sets the facts of a node, and updates the volumes that only this node can use.
    fn set_node(&mut self, number: u32, facts: Option<Node>) {
        let was_open = self.nodes[number].is_open();
        let tolerations = std::mem::take(&mut self.options.tolerations);
        self.nodes[number].enter(&mut self.census, false);
        self.adjust(number, |slot| slot.set(facts, &tolerations));
        self.nodes[number].enter(&mut self.census, true);
        self.options.tolerations = tolerations;
        if self.nodes[number].is_open() != was_open {
            let mut volumes = std::mem::take(&mut self.listed_volumes);
            for volume in volumes.values_mut().filter(|volume| volume.host == Some(number)) {
                self.count_volume(volume, false);
                self.count_volume(volume, true);
            }
            self.listed_volumes = volumes;
        }
    }

    /// Sets the tenant of a namespace. Updates the sums if the namespace starts or stops belonging to a counted tenant.
    fn set_tenant(&mut self, number: u32, tenant: Option<Box<str>>) {
        let before = self.is_others(number);
        self.namespaces[number].tenant = tenant;
        // The Namespace object holds one reference, and each pod and each volume in the namespace holds another reference.
        if before != self.is_others(number) && self.namespaces.references(number) > 1 {
            self.recount();
        }
    }

    /// Updates the sums after namespaces or volumes have started or stopped belonging to a counted tenant. Visits all pods and volumes.
    /// Such changes are rare, because a namespace has its label before it has any contents.
    pub(super) fn recount(&mut self) {
        let mut pods = std::mem::take(&mut self.listed_pods);
        for pod in pods.values_mut() {
            let is_others = self.is_others(pod.namespace);
            if is_others != pod.is_others {
                self.count_pod(pod, false);
                pod.is_others = is_others;
                self.count_pod(pod, true);
            }
        }
        self.listed_pods = pods;
        self.recount_volumes();
    }

    pub(super) fn recount_volumes(&mut self) {
        let mut volumes = std::mem::take(&mut self.listed_volumes);
        for (name, volume) in volumes.iter_mut() {
            let is_others = self.is_others_volume(name, volume.namespace);
            let surplus = self.surplus(name, volume.size);
            if (is_others, surplus) != (volume.is_others, volume.surplus) {
                self.count_volume(volume, false);
                (volume.is_others, volume.surplus) = (is_others, surplus);
                self.count_volume(volume, true);
            }
        }
        self.listed_volumes = volumes;
    }
}

impl Counted for Namespace {
    type Key = Box<str>;
    type Kept = u32;

    fn key(&self) -> Box<str> {
        self.name.clone()
    }

    fn listed(tally: &mut Tally) -> &mut Listed<Box<str>, u32> {
        &mut tally.listed_namespaces
    }

    fn enter(self, tally: &mut Tally) -> u32 {
        let number = tally.namespaces.acquire(&self.name);
        self.change(number, tally)
    }

    fn leave(number: u32, tally: &mut Tally) {
        tally.set_tenant(number, None);
        tally.namespaces.release(number);
    }

    fn change(self, number: u32, tally: &mut Tally) -> u32 {
        if &*self.name == "kube-system" {
            tally.uid = self.uid;
        }
        tally.set_tenant(number, self.tenant);
        number
    }
}

impl Counted for Node {
    type Key = Box<str>;
    type Kept = u32;

    fn key(&self) -> Box<str> {
        self.name.clone()
    }

    fn listed(tally: &mut Tally) -> &mut Listed<Box<str>, u32> {
        &mut tally.listed_nodes
    }

    fn enter(self, tally: &mut Tally) -> u32 {
        let number = tally.nodes.acquire(&self.name);
        self.change(number, tally)
    }

    fn leave(number: u32, tally: &mut Tally) {
        tally.set_node(number, None);
        tally.nodes.release(number);
    }

    fn change(self, number: u32, tally: &mut Tally) -> u32 {
        if tally.nodes[number].facts() != Some(&self) {
            tally.set_node(number, Some(self));
        }
        number
    }
}

impl Counted for NodeDrivers {
    type Key = Box<str>;
    type Kept = u32;

    fn key(&self) -> Box<str> {
        self.node.clone()
    }

    fn listed(tally: &mut Tally) -> &mut Listed<Box<str>, u32> {
        &mut tally.listed_drivers
    }

    fn enter(self, tally: &mut Tally) -> u32 {
        let number = tally.nodes.acquire(&self.node);
        tally.set_limits(number, self.limits);
        number
    }

    fn leave(number: u32, tally: &mut Tally) {
        tally.set_limits(number, Vec::new());
        tally.nodes.release(number);
    }
}

impl Counted for Pod {
    type Key = u128;
    type Kept = PodKept;

    fn key(&self) -> u128 {
        self.uid
    }

    fn listed(tally: &mut Tally) -> &mut Listed<u128, PodKept> {
        &mut tally.listed_pods
    }

    fn enter(self, tally: &mut Tally) -> PodKept {
        let namespace = tally.namespaces.acquire(&self.namespace);
        let node = self.node.filter(|_| !self.ended).map_or(NOWHERE, |node| tally.nodes.acquire(&node));
        let pod = PodKept { size: self.size, namespace, node, is_others: tally.is_others(namespace) };
        tally.count_pod(&pod, true);
        pod
    }

    fn leave(pod: PodKept, tally: &mut Tally) {
        tally.count_pod(&pod, false);
        tally.namespaces.release(pod.namespace);
        if pod.node != NOWHERE {
            tally.nodes.release(pod.node);
        }
    }
}

impl Counted for Volume {
    type Key = Box<str>;
    type Kept = VolumeKept;

    fn key(&self) -> Box<str> {
        self.name.clone()
    }

    fn listed(tally: &mut Tally) -> &mut Listed<Box<str>, VolumeKept> {
        &mut tally.listed_volumes
    }

    fn enter(self, tally: &mut Tally) -> VolumeKept {
        let namespace = self.claimed_in.map(|namespace| tally.namespaces.acquire(&namespace));
        let mut volume = VolumeKept {
            size: self.size,
            number: tally.volumes.acquire(&self.name),
            class: (!self.class.is_empty()).then(|| tally.classes.acquire(&self.class)),
            namespace,
            host: self.host.map(|host| tally.nodes.acquire(&host)),
            is_others: tally.is_others_volume(&self.name, namespace),
            surplus: tally.surplus(&self.name, self.size),
            counted: false,
        };
        tally.count_volume(&mut volume, true);
        volume
    }

    fn leave(mut volume: VolumeKept, tally: &mut Tally) {
        tally.count_volume(&mut volume, false);
        tally.volumes.release(volume.number);
        if let Some(class) = volume.class {
            tally.classes.release(class);
        }
        if let Some(namespace) = volume.namespace {
            tally.namespaces.release(namespace);
        }
        if let Some(host) = volume.host {
            tally.nodes.release(host);
        }
    }
}

impl Counted for Attachment {
    type Key = Box<str>;
    type Kept = (u32, u32, DriverId);

    fn key(&self) -> Box<str> {
        self.name.clone()
    }

    fn listed(tally: &mut Tally) -> &mut Listed<Box<str>, (u32, u32, DriverId)> {
        &mut tally.listed_attachments
    }

    fn enter(self, tally: &mut Tally) -> (u32, u32, DriverId) {
        let (node, volume) = (tally.nodes.acquire(&self.node), tally.volumes.acquire(&self.volume));
        tally.volumes[volume].attached_to.push((node, self.driver));
        if !tally.volumes[volume].tenants {
            tally.adjust(node, |slot| slot.drivers.count_other(self.driver, true));
        }
        (node, volume, self.driver)
    }

    fn leave((node, volume, driver): (u32, u32, DriverId), tally: &mut Tally) {
        if !tally.volumes[volume].tenants {
            tally.adjust(node, |slot| slot.drivers.count_other(driver, false));
        }
        let attached = &mut tally.volumes[volume].attached_to;
        if let Some(at) = attached.iter().position(|one| *one == (node, driver)) {
            attached.swap_remove(at);
        }
        tally.volumes.release(volume);
        tally.nodes.release(node);
    }
}

impl Counted for StorageClass {
    type Key = Box<str>;
    type Kept = u32;

    fn key(&self) -> Box<str> {
        self.name.clone()
    }

    fn listed(tally: &mut Tally) -> &mut Listed<Box<str>, u32> {
        &mut tally.listed_classes
    }

    fn enter(self, tally: &mut Tally) -> u32 {
        let number = tally.classes.acquire(&self.name);
        tally.set_class(number, Some(self));
        number
    }

    fn leave(number: u32, tally: &mut Tally) {
        tally.set_class(number, None);
        tally.classes.release(number);
    }
}

impl Counted for StorageCapacity {
    type Key = u128;
    type Kept = (u32, u64);

    fn key(&self) -> u128 {
        self.uid
    }

    fn listed(tally: &mut Tally) -> &mut Listed<u128, (u32, u64)> {
        &mut tally.listed_capacities
    }

    fn enter(self, tally: &mut Tally) -> (u32, u64) {
        let number = tally.classes.acquire(&self.class);
        tally.classes[number].left += u128::from(self.left);
        tally.classes[number].parts += 1;
        (number, self.left)
    }

    fn leave((number, left): (u32, u64), tally: &mut Tally) {
        tally.classes[number].left -= u128::from(left);
        tally.classes[number].parts -= 1;
        tally.classes.release(number);
    }
}

impl Counted for NodePool {
    type Key = Box<str>;
    type Kept = Self;

    fn key(&self) -> Box<str> {
        self.name.clone()
    }

    fn listed(tally: &mut Tally) -> &mut Listed<Box<str>, Self> {
        &mut tally.listed_pools
    }

    fn enter(self, _tally: &mut Tally) -> Self {
        self
    }

    fn leave(_kept: Self, _tally: &mut Tally) {}
}

impl Counted for AutoscalerStatus {
    type Key = Box<str>;
    type Kept = Self;

    fn key(&self) -> Box<str> {
        self.name.clone()
    }

    fn listed(tally: &mut Tally) -> &mut Listed<Box<str>, Self> {
        &mut tally.listed_status
    }

    fn enter(self, _tally: &mut Tally) -> Self {
        self
    }

    fn leave(_kept: Self, _tally: &mut Tally) {}
}

/// An event of a kind's list or watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step<K> {
    /// A list begins. Objects that the list does not contain are removed at the end of the list.
    ListBegan,
    /// An object was listed, created or changed.
    Changed(K),
    /// An object was deleted.
    Deleted(K),
    /// The list has ended.
    ListDone,
}
