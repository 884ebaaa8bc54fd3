//! The five resources that are counted, and their quantities.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Thousandths of a CPU.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Millicores(pub u64);

/// Bytes of memory or storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Bytes(pub u64);

/// The largest accepted quantity: 2^53 - 1. JSON represents every accepted quantity exactly, and the sum of 1,000 quantities fits into 64
/// bits.
pub const MAX_QUANTITY: u64 = (1 << 53) - 1;

/// How many resources are counted.
pub const RESOURCE_COUNT: usize = 5;

/// A counted resource. The number of a resource is its index in dense arrays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Resource {
    /// Millicores.
    Cpu = 0,
    /// Bytes.
    Memory = 1,
    Pods = 2,
    /// Bytes of volumes.
    Storage = 3,
    /// Volume attachments.
    Attachments = 4,
}

impl Resource {
    /// Every resource, in the order of dense arrays.
    pub const ALL: [Self; RESOURCE_COUNT] = [Self::Cpu, Self::Memory, Self::Pods, Self::Storage, Self::Attachments];

    /// The name in documents and answers.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::Pods => "pods",
            Self::Storage => "storage",
            Self::Attachments => "attachments",
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An amount of every counted resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Resources {
    pub cpu: Millicores,
    pub memory: Bytes,
    /// Number of pods.
    pub pods: u64,
    /// Bytes of volumes.
    pub storage: Bytes,
    /// Volume attachments.
    pub attachments: u64,
}

impl Resources {
    /// The amounts, in the order of [`Resource::ALL`].
    #[must_use]
    pub fn to_array(self) -> [u64; RESOURCE_COUNT] {
        [self.cpu.0, self.memory.0, self.pods, self.storage.0, self.attachments]
    }

    /// The inverse of [`Self::to_array`].
    #[must_use]
    pub fn from_array([cpu, memory, pods, storage, attachments]: [u64; RESOURCE_COUNT]) -> Self {
        Self { cpu: Millicores(cpu), memory: Bytes(memory), pods, storage: Bytes(storage), attachments }
    }

    /// The amount of one resource.
    #[must_use]
    pub fn get(&self, resource: Resource) -> u64 {
        self.to_array()[resource as usize]
    }

    /// The sum of each resource; `None` on overflow.
    #[must_use]
    pub fn checked_add(self, other: Self) -> Option<Self> {
        self.zip(other, u64::checked_add)
    }

    /// The difference of each resource; `None` if any difference is negative.
    #[must_use]
    pub fn checked_sub(self, other: Self) -> Option<Self> {
        self.zip(other, u64::checked_sub)
    }

    /// The difference of each resource; zero if it is negative.
    #[must_use]
    pub fn saturating_sub(self, other: Self) -> Self {
        self.zip(other, |a, b| Some(a.saturating_sub(b))).unwrap_or_default()
    }

    /// The sum of each resource, at most `u64::MAX`.
    #[must_use]
    pub fn saturating_add(self, other: Self) -> Self {
        self.zip(other, |a, b| Some(a.saturating_add(b))).unwrap_or_default()
    }

    /// The smaller amount of each resource.
    #[must_use]
    pub fn least(self, other: Self) -> Self {
        self.zip(other, |a, b| Some(a.min(b))).unwrap_or_default()
    }

    /// Whether any resource is greater than in `other`.
    #[must_use]
    pub fn exceeds(self, other: Self) -> bool {
        self.to_array().into_iter().zip(other.to_array()).any(|(one, other)| one > other)
    }

    fn zip(self, other: Self, f: impl Fn(u64, u64) -> Option<u64>) -> Option<Self> {
        let (a, b) = (self.to_array(), other.to_array());
        let mut sum = [0; RESOURCE_COUNT];
        for (slot, (a, b)) in sum.iter_mut().zip(a.into_iter().zip(b)) {
            *slot = f(a, b)?;
        }
        Some(Self::from_array(sum))
    }
}

/// The CPU and memory of one pod or of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PodSize {
    pub cpu: Millicores,
    pub memory: Bytes,
}

impl PodSize {
    /// Whether a pod of this size fits into `room`.
    #[must_use]
    pub fn fits(self, room: Self) -> bool {
        self.cpu <= room.cpu && self.memory <= room.memory
    }
}

/// What a tenant requests. Computed from its class when the tenant is created or updated, and stored in its spec.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Requests {
    /// The sum over all pods and volumes of the tenant, including extra pods during rolling updates.
    pub total: Resources,
    /// The largest pod. The cluster must have a node that is large enough for this pod, and should have a node with enough free room now.
    pub largest_pod: PodSize,
}

impl Requests {
    /// Whether any request in `after` is greater than in these requests.
    pub(crate) fn grow_to(&self, after: &Self) -> bool {
        after.total.exceeds(self.total) || !after.largest_pod.fits(self.largest_pod)
    }
}

/// An amount in the notation of Kubernetes. Amounts of at least 1 GiB are rounded down to whole mebibytes.
pub(crate) fn amount(resource: Resource, value: u64) -> String {
    match resource {
        Resource::Cpu if value.is_multiple_of(1000) => (value / 1000).to_string(),
        Resource::Cpu => format!("{value}m"),
        Resource::Memory | Resource::Storage => bytes(value),
        Resource::Pods | Resource::Attachments => value.to_string(),
    }
}

fn bytes(value: u64) -> String {
    for (shift, unit) in [(40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")] {
        if value >> shift > 0 && value.trailing_zeros() >= shift {
            return format!("{}{unit}", value >> shift);
        }
    }
    if value >= 1 << 30 { format!("{}Mi", value >> 20) } else { value.to_string() }
}
