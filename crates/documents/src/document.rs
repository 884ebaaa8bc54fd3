//! The kinds of documents, and the envelope that all of them have.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::StoreSpec;
use crate::class::ClassSpec;
use crate::cluster::ClusterSpec;
use crate::policy::PolicySpec;
use crate::pool::PoolSpec;
use crate::quantity::Label;
use crate::tenant::TenantSpec;
use crate::window::WindowSpec;

/// API version of all documents.
pub const API_VERSION: &str = "roadstead.dev/v1";
/// Kind of a document that contains other documents.
pub const LIST_KIND: &str = "List";
/// Name of the only policy.
pub const POLICY_NAME: &str = "default";

/// Kinds of documents, in the order in which they are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Kind {
    /// Settings of the whole fleet.
    Policy,
    /// A group of interchangeable clusters.
    Pool,
    /// A bucket or folder with the backups of tenants.
    #[serde(rename = "BackupStore")]
    Store,
    /// A template for tenants.
    Class,
    /// A Kubernetes cluster.
    Cluster,
    /// The times at which tenants may move.
    #[serde(rename = "MaintenanceWindow")]
    Window,
    /// An instance of an application.
    Tenant,
}

impl Kind {
    /// All kinds, in the order in which they are applied.
    pub const ALL: [Self; 7] = [Self::Policy, Self::Pool, Self::Store, Self::Class, Self::Cluster, Self::Window, Self::Tenant];

    /// The kind as written in documents.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Policy => "Policy",
            Self::Pool => "Pool",
            Self::Store => "BackupStore",
            Self::Class => "Class",
            Self::Cluster => "Cluster",
            Self::Window => "MaintenanceWindow",
            Self::Tenant => "Tenant",
        }
    }

    /// The kind in lower case, as in `tenant/acme`.
    #[must_use]
    pub fn lower(self) -> &'static str {
        match self {
            Self::Policy => "policy",
            Self::Pool => "pool",
            Self::Store => "store",
            Self::Class => "class",
            Self::Cluster => "cluster",
            Self::Window => "window",
            Self::Tenant => "tenant",
        }
    }

    /// The plural of the kind, which commands accept.
    #[must_use]
    pub fn plural(self) -> &'static str {
        match self {
            Self::Policy => "policy",
            Self::Pool => "pools",
            Self::Store => "stores",
            Self::Class => "classes",
            Self::Cluster => "clusters",
            Self::Window => "windows",
            Self::Tenant => "tenants",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Metadata of a document.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Metadata {
    /// Name, unique among objects of the same kind.
    pub name: Label,
    /// Labels of a tenant, for filters, cohorts and usage. If omitted, the tenant keeps its labels; `{}` removes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<BTreeMap<String, String>>,
    /// UID. The server sets this field; `apply` ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
    /// Revision of the last change. If it is outdated, `apply` lifts no cordon, ends no drain and removes no deletion protection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Time of creation. The server sets this field; `apply` ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<String>,
}

/// A document of one kind.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Envelope<S> {
    /// `roadstead.dev/v1`.
    pub api_version: String,
    /// Kind.
    pub kind: String,
    /// Metadata.
    pub metadata: Metadata,
    /// Declared state.
    pub spec: S,
    /// Present state. The server sets this field; `apply` ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<serde_json::Value>,
}

impl<S> Envelope<S> {
    /// Creates a document from a server's answer.
    pub fn new(kind: Kind, metadata: Metadata, spec: S, status: Option<serde_json::Value>) -> Self {
        Self { api_version: API_VERSION.to_owned(), kind: kind.name().to_owned(), metadata, spec, status }
    }
}

/// The spec of any kind of document.
#[derive(Clone, Debug, PartialEq)]
pub enum Spec {
    /// The policy.
    Policy(PolicySpec),
    /// A pool.
    Pool(PoolSpec),
    /// A backup store.
    Store(StoreSpec),
    /// A class version.
    Class(Box<ClassSpec>),
    /// A cluster.
    Cluster(Box<ClusterSpec>),
    /// A maintenance window.
    Window(WindowSpec),
    /// A tenant.
    Tenant(Box<TenantSpec>),
}

impl Spec {
    /// The kind of the document.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self {
            Self::Policy(_) => Kind::Policy,
            Self::Pool(_) => Kind::Pool,
            Self::Store(_) => Kind::Store,
            Self::Class(_) => Kind::Class,
            Self::Cluster(_) => Kind::Cluster,
            Self::Window(_) => Kind::Window,
            Self::Tenant(_) => Kind::Tenant,
        }
    }
}

/// A parsed document.
#[derive(Clone, Debug, PartialEq)]
pub struct Document {
    /// Name.
    pub name: String,
    /// The declared state.
    pub spec: Spec,
}

impl Document {
    /// Unique identity: `tenant/acme`, `class/shop@3.2.0`.
    #[must_use]
    pub fn identity(&self) -> String {
        let kind = self.spec.kind().lower();
        match &self.spec {
            Spec::Class(class) => format!("{kind}/{}@{}", self.name, class.version),
            Spec::Policy(_) | Spec::Pool(_) | Spec::Window(_) | Spec::Store(_) | Spec::Cluster(_) | Spec::Tenant(_) => {
                format!("{kind}/{}", self.name)
            }
        }
    }
}
