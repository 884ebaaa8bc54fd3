//! The index of tenants by hostname. It stores hashes instead of hostnames, to need less memory, so callers must check each candidate.

use std::ops::Bound;

use super::digest::{self, Tag};
use super::sorted::Sorted;
use crate::model::TenantId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HostnameHash(u64);

impl HostnameHash {
    pub(super) fn of(hostname: &str) -> Self {
        Self(digest::of_bytes(Tag::Tenant, hostname.as_bytes()))
    }
}

/// The owner is part of the key, so that a search can skip all tenants of one owner at once.
type Key = (HostnameHash, OwnerNumber, TenantId);

#[derive(Clone, Debug, Default)]
pub(super) struct ByHostname(Sorted<Key, ()>);

fn keys(hostnames: &[String], owner: OwnerNumber, tenant: TenantId) -> impl Iterator<Item = Key> {
    hostnames.iter().map(move |hostname| (HostnameHash::of(hostname), owner, tenant))
}

impl ByHostname {
    pub(super) fn build(mut keys: Vec<Key>) -> Self {
        keys.sort_unstable();
        keys.dedup();
        Self(Sorted::build(keys.into_iter().map(|key| (key, ())).collect()).expect("the keys are sorted and distinct"))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn add(&mut self, hostnames: &[String], owner: OwnerNumber, tenant: TenantId) {
        keys(hostnames, owner, tenant).for_each(|key| _ = self.0.insert(key, ()));
    }

    pub(super) fn remove(&mut self, hostnames: &[String], owner: OwnerNumber, tenant: TenantId) {
        keys(hostnames, owner, tenant).for_each(|key| _ = self.0.remove(&key));
    }

    pub(super) fn contains(&self, hostnames: &[String], owner: OwnerNumber, tenant: TenantId) -> bool {
        keys(hostnames, owner, tenant).all(|key| self.0.get(&key).is_some())
    }

    /// The tenants that may list a hostname, without the tenants of the owner `except`.
    pub(super) fn candidates(&self, hostname: &str, except: Option<OwnerNumber>) -> impl Iterator<Item = TenantId> + use<'_> {
        let hash = HostnameHash::of(hostname);
        let from = move |owner: OwnerNumber| {
            let keys = self.0.from::<Key>(Bound::Included(&(hash, owner, TenantId(0)))).map(|(key, ())| *key);
            keys.take_while(move |(other, ..)| *other == hash)
        };
        let before = from(0).take_while(move |(_, owner, _)| except.is_none_or(|except| *owner < except));
        before.chain(except.into_iter().flat_map(move |except| from(except + 1))).map(|(.., tenant)| tenant)
    }
}

/// The number of an owner. The index uses numbers instead of names, to need less memory. An owner may have different numbers on different
/// replicas.
pub(super) type OwnerNumber = u64;
