//! The scope of a watcher: the objects that it receives events about. An object that enters the scope is reported as added, and an object that leaves it
//! as deleted.

use std::collections::HashMap;
use std::sync::Arc;

use roadstead_core::apply::Change;
use roadstead_core::model::{Cluster, ClusterId, Name, Owner, Tenant, places};

/// The kind of an event for one watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The object was created, or entered the watcher's scope.
    Added,
    /// The object has changed.
    Modified,
    /// The object was deleted, or left the watcher's scope.
    Deleted,
}

/// A set of kinds of objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kinds {
    pub tenants: bool,
    pub clusters: bool,
    pub pools: bool,
    /// Class versions.
    pub classes: bool,
    pub policy: bool,
}

impl Kinds {
    /// All kinds of objects.
    pub const ALL: Self = Self { tenants: true, clusters: true, pools: true, classes: true, policy: true };
    /// No objects.
    pub const NONE: Self = Self { tenants: false, clusters: false, pools: false, classes: false, policy: false };
}

/// The objects that a watcher receives events about.
#[derive(Clone, Debug)]
pub struct Scope {
    kinds: Kinds,
    cluster: Option<Name>,
    owners: Option<Arc<[Owner]>>,
    /// Whether the watcher receives routes instead of objects.
    is_of_routes: bool,
}

impl Scope {
    /// The routes of the tenants of these owners; `None` means all owners.
    #[must_use]
    pub fn routes(owners: Option<Arc<[Owner]>>) -> Self {
        Self { kinds: Kinds::NONE, cluster: None, owners, is_of_routes: true }
    }

    /// Whether the scope contains tenants of this owner.
    #[must_use]
    pub fn sees_owner(&self, owner: &Owner) -> bool {
        self.owners.as_ref().is_none_or(|owners| owners.contains(owner))
    }

    /// Whether the watcher receives routes instead of objects.
    #[must_use]
    pub fn is_of_routes(&self) -> bool {
        self.is_of_routes
    }

    /// A scope with these kinds of objects. With a cluster, the scope contains only this cluster and the tenants bound to it. With owners, the scope
    /// contains only tenants of these owners.
    #[must_use]
    pub fn new(kinds: Kinds, cluster: Option<Name>, owners: Option<Arc<[Owner]>>) -> Self {
        let kinds = match (&cluster, &owners) {
            (_, Some(_)) => Kinds { tenants: kinds.tenants, ..Kinds::NONE },
            (Some(_), None) => Kinds { tenants: kinds.tenants, clusters: kinds.clusters, ..Kinds::NONE },
            (None, None) => kinds,
        };
        Self { kinds, cluster, owners, is_of_routes: false }
    }

    /// The kinds of objects in the scope.
    #[must_use]
    pub fn kinds(&self) -> Kinds {
        self.kinds
    }

    /// The only cluster; `None` means all clusters.
    #[must_use]
    pub fn cluster(&self) -> Option<&Name> {
        self.cluster.as_ref()
    }

    /// The only owners; `None` means all owners.
    #[must_use]
    pub fn owners(&self) -> Option<&[Owner]> {
        self.owners.as_deref()
    }

    /// Whether the scope contains all objects.
    #[must_use]
    pub fn is_everything(&self) -> bool {
        self.kinds == Kinds::ALL && self.cluster.is_none() && self.owners.is_none()
    }

    /// The event that a change causes for this scope, if any.
    #[must_use]
    pub fn event_kind(&self, change: &Change, names: &HashMap<ClusterId, Name>) -> Option<EventKind> {
        match change {
            Change::Tenant { before, after, .. } => {
                let seen = |tenant: &Option<Arc<Tenant>>| tenant.as_deref().is_some_and(|tenant| self.sees_tenant(tenant, names));
                if self.kinds.tenants { kind_of_event(seen(before), seen(after)) } else { None }
            }
            Change::Cluster { before, after } => {
                let seen = |cluster: &Option<Arc<Cluster>>| cluster.as_deref().is_some_and(|cluster| self.sees_cluster(cluster));
                kind_of_event(seen(before), seen(after))
            }
            Change::Pool { before, after, .. } if self.kinds.pools => kind_of_event(before.is_some(), after.is_some()),
            Change::Class { before, after } if self.kinds.classes => kind_of_event(before.is_some(), after.is_some()),
            Change::Policy { .. } if self.kinds.policy => Some(EventKind::Modified),
            Change::Pool { .. } | Change::Class { .. } | Change::Policy { .. } => None,
        }
    }

    /// Whether a tenant is in the scope. A spare enters scopes when a caller takes it.
    #[must_use]
    pub fn sees_tenant(&self, tenant: &Tenant, names: &HashMap<ClusterId, Name>) -> bool {
        let owner = self.sees_owner(&tenant.spec.owner);
        let cluster =
            self.cluster.as_ref().is_none_or(|wanted| places(tenant).iter().any(|place| names.get(&place.binding.cluster) == Some(wanted)));
        owner && cluster && !tenant.spec.is_spare()
    }

    /// Whether a cluster is in the scope.
    #[must_use]
    pub fn sees_cluster(&self, cluster: &Cluster) -> bool {
        self.kinds.clusters && self.cluster.as_ref().is_none_or(|wanted| *wanted == cluster.spec.name)
    }
}

fn kind_of_event(before: bool, after: bool) -> Option<EventKind> {
    match (before, after) {
        (false, true) => Some(EventKind::Added),
        (true, true) => Some(EventKind::Modified),
        (true, false) => Some(EventKind::Deleted),
        (false, false) => None,
    }
}
