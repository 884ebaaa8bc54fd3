//! Static volumes, which administrators create by hand. A StorageClass has static volumes if it has no provisioner, no declared size and no
//! reported capacity. The placement service uses the sizes of the free volumes to place only tenants whose claims can be bound.

use std::collections::BTreeMap;

use roadstead_core::model::Bytes;
use roadstead_core::model::static_volumes::{MAX_SIZES, StaticVolumes};
use roadstead_wire::values::tenant_id;

use super::state::Tally;
use super::storage::ClassSlot;

impl Tally {
    /// The static volumes that tenants can use. Visits every volume if tenants use static volumes.
    #[must_use]
    pub(crate) fn static_volumes(&self) -> StaticVolumes {
        let largest = |slot: &ClassSlot| slot.free.iter().rev().take(MAX_SIZES).map(|(size, count)| (Bytes(*size), *count)).collect();
        let free: BTreeMap<_, _> = self.static_classes().map(|(name, slot)| (name.to_owned(), largest(slot))).collect();
        if free.is_empty() {
            return StaticVolumes::default();
        }
        let mut kinds = self.options.storage_kinds.clone();
        kinds.extend(self.default_class().map(|class| (String::new(), class.to_owned())));
        let mut bound = BTreeMap::new();
        for volume in self.listed_volumes.values().filter(|volume| !volume.is_others) {
            let label = volume.namespace.and_then(|namespace| self.namespaces[namespace].tenant.as_deref());
            if let Some(id) = label.and_then(tenant_id) {
                *bound.entry(id).or_default() += 1;
            }
        }
        let volumes = StaticVolumes { kinds, other_kinds: self.options.other_storage.clone().unwrap_or_default(), free, bound };
        // Report no static volumes if they exceed the limits of a report. Otherwise the placement service would refuse the whole report,
        // including the capacity.
        if volumes.is_bounded() { volumes } else { StaticVolumes::default() }
    }

    /// The number of free static volumes that tenants can use.
    #[must_use]
    pub(crate) fn free_static_volumes(&self) -> u64 {
        self.static_classes().flat_map(|(_, slot)| slot.free.values()).map(|count| u64::from(*count)).sum()
    }

    /// The maximum number of volumes that tenants can have; `None` unless all StorageClasses have static volumes.
    pub(super) fn max_volumes(&self) -> Option<u128> {
        let are_static = self.classes.iter().all(|(name, slot)| self.is_static(name, slot));
        self.classes.iter().map(|(_, slot)| slot.for_tenants).reduce(|sum, count| sum + count).filter(|_| are_static)
    }

    /// The StorageClasses with static volumes that tenants use.
    fn static_classes(&self) -> impl Iterator<Item = (&str, &ClassSlot)> {
        let default = self.default_class();
        let is_used = move |name: &str| default == Some(name) || self.options.tenant_classes().any(|class| class == name);
        self.classes.iter().filter(move |(name, slot)| is_used(name) && self.is_static(name, slot))
    }

    fn is_static(&self, name: &str, slot: &ClassSlot) -> bool {
        !self.options.storage.contains_key(name) && slot.parts == 0 && slot.class.as_ref().is_none_or(|class| !class.provisioned)
    }

    /// The cluster's default StorageClass. `None` if there is not exactly one, or if volumes without a kind of storage get another class.
    fn default_class(&self) -> Option<&str> {
        let mut defaults = self.classes.iter().filter(|(_, slot)| slot.class.as_ref().is_some_and(|class| class.is_default));
        let is_used = self.options.other_storage.is_none() && !self.options.storage_kinds.contains_key("");
        defaults.next().filter(|_| is_used && defaults.next().is_none()).map(|(name, _)| name)
    }
}
