//! One node: its facts, its load, and its share of the sums.

use roadstead_core::model::{Bytes, Millicores, PodSize, Resource, Resources, TaintEffect, Toleration};

use super::census::{Census, taint_key};
use super::drivers::Drivers;
use super::sums::{Sums, count_key, narrowed};
use crate::inventory::slim::Node;

/// A node. Its pods and drivers may be listed before the node itself.
#[derive(Debug, Default)]
pub(super) struct NodeSlot {
    facts: Option<Box<Node>>,
    open: bool,
    pub(super) drivers: Drivers,
    /// What all pods on the node request.
    pub(super) all: Sums,
    /// The requests of the node's pods that belong to no counted tenant.
    pub(super) others: Sums,
}

impl NodeSlot {
    pub(super) fn facts(&self) -> Option<&Node> {
        self.facts.as_deref()
    }

    pub(super) fn is_open(&self) -> bool {
        self.open
    }

    /// Sets the node's facts. `facts` is `None` if the node was deleted.
    pub(super) fn set(&mut self, facts: Option<Node>, tolerations: &[Toleration]) {
        self.open = facts.as_ref().is_some_and(|node| is_open(node, tolerations));
        self.facts = facts.map(Box::new);
    }

    /// Returns the node's allocatable capacity, and the amount that other workloads use. Both are zero unless the node is open to tenants.
    pub(super) fn part(&self) -> (Sums, Sums) {
        let Some(node) = self.facts().filter(|_| self.open) else { return Default::default() };
        let (attachable, attached) = self.drivers.limit_and_use(node.attachable);
        let mut others = self.others;
        others[Resource::Attachments as usize] = attached.into();
        let PodSize { cpu, memory } = node.allocatable;
        ([cpu.0.into(), memory.0.into(), node.pods.into(), 0, attachable.into()], others)
    }

    /// What the node can allocate to tenants; `None` if the node is not open.
    pub(super) fn open_size(&self) -> Option<Resources> {
        self.open.then(|| narrowed(self.part().0))
    }

    /// What the node can allocate to pods, and the size of the largest pod that fits now; `None` if the node is not open.
    pub(super) fn open_room(&self) -> Option<(PodSize, PodSize)> {
        let node = self.facts().filter(|_| self.open)?;
        let left = |capacity: u64, resource: Resource| {
            u64::try_from(u128::from(capacity).saturating_sub(self.all[resource as usize])).unwrap_or(0)
        };
        let full = left(node.pods, Resource::Pods) == 0;
        let size = node.allocatable;
        let room = PodSize { cpu: Millicores(left(size.cpu.0, Resource::Cpu)), memory: Bytes(left(size.memory.0, Resource::Memory)) };
        Some((size, if full { PodSize::default() } else { room }))
    }

    /// Adds the node to the census, or removes it.
    pub(super) fn enter(&self, census: &mut Census, adds: bool) {
        let Some(node) = self.facts() else { return };
        let count = |number: &mut u32, holds: bool| {
            if holds {
                *number = if adds { *number + 1 } else { *number - 1 };
            }
        };
        count(&mut census.nodes, true);
        count(&mut census.ready, node.ready);
        count(&mut census.open, self.open);
        for (number, holds) in census.pressure.iter_mut().zip(node.pressure) {
            count(number, holds);
        }
        if self.open {
            count_key(&mut census.zones, node.zone.clone().unwrap_or_default(), adds);
        }
        for taint in &node.taints {
            count_key(&mut census.taints, taint_key(taint), adds);
        }
    }
}

fn is_open(node: &Node, tolerations: &[Toleration]) -> bool {
    let mut repelling = node.taints.iter().filter(|taint| taint.effect == TaintEffect::NoSchedule);
    node.ready && node.schedulable && repelling.all(|taint| tolerations.iter().any(|toleration| toleration.tolerates(taint)))
}
