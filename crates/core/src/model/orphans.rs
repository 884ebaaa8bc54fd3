//! Tenants that were created after a restored backup was written. They still run, but the service does not know them. A new tenant with
//! the name of such an orphan would start with empty volumes and take its hostnames, so it waits until the orphan is deleted. Requires
//! [`super::FeatureLevel::NAMED_ORPHANS`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Name, TenantId};

/// The name of a namespace begins with at most this many characters of the tenant's name. With `-` and the 16 digits of the
/// UID, it has at most 63 characters, which is the limit of Kubernetes.
pub const NAME_IN_NAMESPACE: usize = 46;
/// The maximum number of orphans in one report.
pub const MAX_ORPHANS: usize = 4096;

/// The orphans of one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Orphans {
    /// The UID of each orphan, by the part of its name that its namespace has.
    V1(BTreeMap<String, TenantId>),
}

/// An agent's report of its orphans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrphansReport {
    /// The first version.
    V1 {
        cluster: Name,
        /// UID of the cluster's `kube-system`.
        uid: String,
        /// The names of the orphans' namespaces.
        namespaces: Vec<String>,
    },
}
