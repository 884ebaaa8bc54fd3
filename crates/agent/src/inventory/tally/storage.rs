//! Storage by StorageClass. The capacity of a class is the first known value in this list:
//! - what the operator declares;
//! - the free storage that the class's driver reports (CSIStorageCapacity), plus the existing volumes;
//! - for a class without a provisioner: the existing volumes;
//! - if all of these are unknown: [`UNLIMITED_STORAGE`].
//!
//! A volume that only one node can use counts only while that node is open. A volume without a class does not count, because no tenant can
//! request it. Classes with the same provisioner and parameters share their storage, so only the largest free storage among them counts.
//! The free storage that a driver reports includes nodes that are not open.

use std::collections::BTreeMap;

use roadstead_core::model::MAX_QUANTITY;

use super::options::Options;
use super::slots::Slots;
use crate::inventory::slim::StorageClass;

/// The capacity of a class without a known limit: the largest quantity, which no sum of volumes reaches.
pub const UNLIMITED_STORAGE: u64 = MAX_QUANTITY;

/// Storage of one class, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClassStorage {
    /// Total capacity, including used storage; [`UNLIMITED_STORAGE`] if no limit is known.
    pub allocatable: u64,
    /// Sum of the volumes that count as used by others.
    pub used_by_others: u64,
    /// Sum of all volumes.
    pub volumes: u64,
}

#[derive(Debug, Default)]
pub(super) struct ClassSlot {
    pub(super) class: Option<StorageClass>,
    pub(super) volumes: u128,
    pub(super) others: u128,
    /// Number of volumes that are free, or that counted tenants claim.
    pub(super) for_tenants: u128,
    /// Number of volumes without a claim, by size.
    pub(super) free: BTreeMap<u64, u32>,
    pub(super) left: u128,
    /// Number of CSIStorageCapacity objects for the class.
    pub(super) parts: u32,
}

/// The capacity of a class.
enum Room {
    /// The total capacity.
    Whole(u128),
    /// The free capacity, without the existing volumes.
    Besides(u128),
    Unlimited,
}

impl ClassSlot {
    fn room(&self, name: &str, options: &Options) -> Room {
        if let Some(declared) = options.storage.get(name) {
            return Room::Whole((*declared).into());
        }
        match &self.class {
            Some(class) if class.provisioned && self.parts == 0 => Room::Unlimited,
            Some(_) => Room::Besides(self.left),
            // Volumes that were created by hand often name a class that does not exist.
            None => Room::Besides(0),
        }
    }

    fn allocatable(&self, name: &str, options: &Options) -> u128 {
        match self.room(name, options) {
            Room::Whole(all) => all,
            Room::Besides(left) => self.volumes + left,
            Room::Unlimited => UNLIMITED_STORAGE.into(),
        }
    }
}

pub(super) fn by_class(options: &Options, classes: &Slots<ClassSlot>) -> BTreeMap<Box<str>, ClassStorage> {
    let narrow = |sum: u128| u64::try_from(sum).unwrap_or(MAX_QUANTITY).min(MAX_QUANTITY);
    let class = |(name, slot): (&str, &ClassSlot)| {
        let allocatable = narrow(slot.allocatable(name, options));
        (name.into(), ClassStorage { allocatable, used_by_others: narrow(slot.others), volumes: narrow(slot.volumes) })
    };
    classes.iter().map(class).collect()
}

/// Returns the capacity of all classes together, and how much of it others use.
pub(super) fn total(options: &Options, classes: &Slots<ClassSlot>) -> (u128, u128) {
    let (mut capacity, mut used) = (0, 0);
    let mut shared = BTreeMap::<u64, u128>::new();
    for (name, slot) in classes.iter() {
        used += slot.others;
        match slot.room(name, options) {
            Room::Whole(all) => capacity += all,
            Room::Besides(left) => {
                capacity += slot.volumes;
                let Some(class) = &slot.class else { continue };
                let largest = shared.entry(class.pool).or_default();
                *largest = left.max(*largest);
            }
            Room::Unlimited => capacity += u128::from(UNLIMITED_STORAGE),
        }
    }
    (capacity + shared.values().sum::<u128>(), used)
}
