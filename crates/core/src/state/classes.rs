//! Class versions, and how many tenants use each of them.

use std::sync::Arc;

use imbl::OrdMap;

use super::digest::{self, Tag};
use crate::model::sleep::ClassSleep;
use crate::model::{ClassVersion, Name};

#[derive(Clone, Debug, PartialEq)]
struct Entry {
    class: Arc<ClassVersion>,
    /// How many tenants use the version. This number is derived from the tenants, so it is not part of the digest.
    tenants: u32,
    /// Derived from the template, which is too long to parse for each tenant.
    sleep: ClassSleep,
}

/// The class versions, by name and version.
#[derive(Clone, Debug, Default)]
pub(crate) struct Classes {
    versions: OrdMap<Name, OrdMap<String, Entry>>,
    digest: u64,
}

impl Classes {
    pub(crate) fn get(&self, name: &str, version: &str) -> Option<&Arc<ClassVersion>> {
        self.entry(name, version).map(|entry| &entry.class)
    }

    /// How many tenants use a class version.
    pub(crate) fn tenants(&self, name: &str, version: &str) -> u32 {
        self.entry(name, version).map_or(0, |entry| entry.tenants)
    }

    pub(crate) fn sleep(&self, name: &str, version: &str) -> ClassSleep {
        self.entry(name, version).map(|entry| entry.sleep).unwrap_or_default()
    }

    /// All class versions, sorted by name, then by version.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ClassVersion>> {
        self.entries().map(|entry| &entry.class)
    }

    /// The class versions that tenants use, each with the number of tenants. Sorted by name, then by version.
    pub(crate) fn used(&self) -> impl Iterator<Item = (&Arc<ClassVersion>, u32)> {
        self.entries().filter(|entry| entry.tenants > 0).map(|entry| (&entry.class, entry.tenants))
    }

    /// Adds a class version that does not exist yet.
    pub(crate) fn add(&mut self, class: Arc<ClassVersion>) {
        self.digest = self.digest.wrapping_add(digest_of(&class));
        let versions = self.versions.entry(class.name.clone()).or_default();
        versions.insert(class.version.clone(), Entry { sleep: ClassSleep::of(&class.template), class, tenants: 0 });
    }

    /// Removes a class version that no tenant uses.
    pub(crate) fn remove(&mut self, name: &Name, version: &str) -> Option<Arc<ClassVersion>> {
        let versions = self.versions.get_mut(name)?;
        let before = versions.remove(version)?.class;
        if versions.is_empty() {
            self.versions.remove(name);
        }
        self.digest = self.digest.wrapping_sub(digest_of(&before));
        Some(before)
    }

    /// Counts tenants that begin to use a class version.
    pub(crate) fn add_tenants(&mut self, name: &Name, version: &str, tenants: u32) {
        self.change_tenants(name, version, |before| before + tenants);
    }

    /// Counts one tenant that no longer uses a class version.
    pub(crate) fn remove_tenant(&mut self, name: &Name, version: &str) {
        self.change_tenants(name, version, |before| before.saturating_sub(1));
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether the stored digest equals the digest that is computed again from all entries.
    pub(crate) fn has_right_digest(&self) -> bool {
        self.digest == self.iter().map(|class| digest_of(class)).fold(0, u64::wrapping_add)
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.versions.values().flat_map(|versions| versions.values())
    }

    fn entry(&self, name: &str, version: &str) -> Option<&Entry> {
        self.versions.get(name)?.get(version)
    }

    fn change_tenants(&mut self, name: &Name, version: &str, change: impl FnOnce(u32) -> u32) {
        if let Some(entry) = self.versions.get_mut(name).and_then(|versions| versions.get_mut(version)) {
            entry.tenants = change(entry.tenants);
        }
    }
}

fn digest_of(class: &ClassVersion) -> u64 {
    digest::of(Tag::Class, class)
}
