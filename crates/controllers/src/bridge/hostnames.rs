//! Finds the tenants and objects that list the same hostname.
//!
//! The service lets the tenants of one owner share a hostname, and routes it to the newest. So a copied or renamed object would take a
//! customer's traffic to an empty tenant. The service itself refuses the hostnames of other owners.

use std::collections::BTreeSet;

use roadstead_api::v1;

use super::object::Key;
use super::status::Readiness;

/// Something that lists hostnames.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lister {
    /// A tenant that is not deleted.
    Tenant(String),
    Object(Key),
}

/// The listers of each hostname.
#[derive(Debug, Default)]
pub(super) struct Index(BTreeSet<(String, Lister)>);

impl Index {
    /// Tenants come first.
    pub(super) fn listers<'a>(&'a self, hostname: &'a str) -> impl Iterator<Item = &'a Lister> {
        let from = self.0.range((hostname.to_owned(), Lister::Tenant(String::new()))..);
        from.take_while(move |(listed, _)| listed == hostname).map(|(_, lister)| lister)
    }

    /// Replaces the hostnames of a lister, and calls `affected` for each object that lists an old or a new one.
    pub(super) fn replace(&mut self, lister: &Lister, old: &[String], new: &[String], mut affected: impl FnMut(&Key)) {
        old.iter().for_each(|hostname| _ = self.0.remove(&(hostname.clone(), lister.clone())));
        self.0.extend(new.iter().map(|hostname| (hostname.clone(), lister.clone())));
        for other in old.iter().chain(new).flat_map(|hostname| self.listers(hostname)) {
            if let Lister::Object(key) = other {
                affected(key);
            }
        }
    }

    pub(super) fn forget_tenants(&mut self) {
        self.0.retain(|(_, lister)| matches!(lister, Lister::Object(_)));
    }
}

/// The hostnames that a tenant claims. A deleted tenant claims none.
pub(super) fn hostnames_of(tenant: Option<&v1::Tenant>) -> &[String] {
    let living = tenant.filter(|tenant| !roadstead_wire::tenant_state::is_deleted(tenant));
    living.and_then(|tenant| tenant.spec.as_ref()).map_or(&[], |spec| &spec.hostnames)
}

/// How the hostnames of an object clash with those of its owner's other tenants. The texts are for the object's status.
#[derive(Clone, Debug, Default)]
pub(super) struct Clashes {
    /// Why the tenant may not get a hostname that it lacks.
    pub(super) taken: Option<Readiness>,
    /// Why a hostname that the tenant has does not lead to it.
    pub(super) shadowed: Option<String>,
}
