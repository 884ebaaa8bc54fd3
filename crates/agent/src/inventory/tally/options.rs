//! The settings that decide what counts as capacity.

use std::collections::BTreeMap;

use roadstead_core::model::Toleration;

/// Settings that the API server does not know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Taints that every tenant tolerates.
    pub tolerations: Vec<Toleration>,
    /// Total bytes by StorageClass, for drivers that do not report their capacity.
    pub storage: BTreeMap<String, u64>,
    /// The StorageClass for each kind of storage in tenants' classes.
    pub storage_kinds: BTreeMap<String, String>,
    /// The StorageClass for all other kinds.
    pub other_storage: Option<String>,
}

impl Options {
    /// The StorageClasses that the settings name for tenants.
    pub(super) fn tenant_classes(&self) -> impl Iterator<Item = &String> {
        self.storage_kinds.values().chain(&self.other_storage)
    }

    /// Whether tenants use a StorageClass. True for every class if the settings name none.
    pub(super) fn is_for_tenants(&self, class: &str) -> bool {
        self.tenant_classes().next().is_none() || self.tenant_classes().any(|name| name == class)
    }
}
