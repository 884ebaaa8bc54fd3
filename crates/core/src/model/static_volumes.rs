//! Static volumes: PersistentVolumes that people create, for StorageClasses without a provisioner. A claim takes one whole volume, so the
//! total of free bytes does not show whether each of a tenant's claims gets a volume. Requires [`super::FeatureLevel::MIGRATION`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Bytes, MAX_DETAIL_BYTES, MAX_DETAILS, Name, TenantId};

/// The maximum number of different sizes for one StorageClass. Agents report the largest sizes.
pub const MAX_SIZES: usize = 256;
/// The maximum number of tenants in [`StaticVolumes::bound`]: twice the largest tenant cap, because some tenants may be leaving.
pub const MAX_BOUND_TENANTS: usize = 20_000;

/// The static volumes of a cluster. Empty if tenants use no StorageClass with static volumes there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StaticVolumes {
    /// The StorageClass for each kind of storage. At most [`MAX_DETAILS`].
    pub kinds: BTreeMap<String, String>,
    /// The StorageClass for all other kinds; empty if there is none.
    pub other_kinds: String,
    /// For each StorageClass with static volumes: the number of free volumes by size. At most [`MAX_DETAILS`] classes.
    pub free: BTreeMap<String, BTreeMap<Bytes, u32>>,
    /// The number of volumes that are bound to each tenant's claims, in any StorageClass.
    pub bound: BTreeMap<TenantId, u32>,
}

/// An agent's report of its cluster's static volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumesReport {
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    pub volumes: StaticVolumes,
}

impl StaticVolumes {
    /// Whether all lists and names are within the limits of this module.
    #[must_use]
    pub fn is_bounded(&self) -> bool {
        let mut names = self.kinds.keys().chain(self.kinds.values()).chain(self.free.keys()).chain([&self.other_kinds]);
        self.kinds.len().max(self.free.len()) <= MAX_DETAILS
            && self.bound.len() <= MAX_BOUND_TENANTS
            && self.free.values().all(|sizes| sizes.len() <= MAX_SIZES)
            && names.all(|name| name.len() <= MAX_DETAIL_BYTES)
    }
}
