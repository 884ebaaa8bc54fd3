//! The service's objects that documents declare.

use roadstead_api::v1;

use crate::document::{Kind, POLICY_NAME};

/// An object of any kind, as the server returns it.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "the kinds that come in thousands are boxed")]
pub enum Object {
    Policy(v1::Policy),
    Pool(v1::Pool),
    Store(v1::BackupStore),
    /// A class version.
    Class(Box<v1::Class>),
    Cluster(Box<v1::Cluster>),
    /// A maintenance window.
    Window(v1::MaintenanceWindow),
    Tenant(Box<v1::Tenant>),
}

impl Object {
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self {
            Self::Policy(_) => Kind::Policy,
            Self::Pool(_) => Kind::Pool,
            Self::Window(_) => Kind::Window,
            Self::Store(_) => Kind::Store,
            Self::Class(_) => Kind::Class,
            Self::Cluster(_) => Kind::Cluster,
            Self::Tenant(_) => Kind::Tenant,
        }
    }

    /// Kind and name, as in `tenant/acme`.
    #[must_use]
    pub fn identity(&self) -> String {
        let kind = self.kind().lower();
        match self {
            Self::Policy(_) => format!("{kind}/{POLICY_NAME}"),
            Self::Pool(pool) => format!("{kind}/{}", pool.name),
            Self::Window(window) => format!("{kind}/{}", window.name),
            Self::Store(store) => format!("{kind}/{}", store.name),
            Self::Class(class) => format!("{kind}/{}@{}", class.name, class.version),
            Self::Cluster(cluster) => format!("{kind}/{}", cluster.name),
            Self::Tenant(tenant) => format!("{kind}/{}", tenant.name),
        }
    }
}
