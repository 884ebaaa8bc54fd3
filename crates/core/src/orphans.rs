//! Tenants that were created after a restored backup was written. They still run, but the service does not know them. A new tenant with
//! the name of such an orphan would start with empty volumes and take its hostnames, so it waits until the orphan is deleted. Requires
//! [`crate::command::FeatureLevel::NAMED_ORPHANS`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{Name, TenantId};
use crate::ledger::Refusal;
use crate::state::State;
use crate::tenant::TenantSpec;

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
        /// Name of the cluster.
        cluster: Name,
        /// UID of the cluster's `kube-system`.
        uid: String,
        /// The names of the orphans' namespaces.
        namespaces: Vec<String>,
    },
}

impl OrphansReport {
    /// The approximate size of the report in a log entry.
    #[must_use]
    pub fn approximate_bytes(&self) -> usize {
        let Self::V1 { namespaces, .. } = self;
        namespaces.iter().map(String::len).sum()
    }

    /// The reported tenants that a restore has removed from the state; `None` if there are none. Other orphans are copies of known tenants.
    pub(crate) fn lost_by_restore(&self, state: &State) -> Option<Orphans> {
        let Self::V1 { namespaces, .. } = self;
        let parse = |namespace: &String| {
            let (head, uid) = namespace.rsplit_once('-').filter(|(head, _)| head.len() <= NAME_IN_NAMESPACE)?;
            Some((head.to_owned(), TenantId(u64::from_str_radix(uid, 16).ok()?)))
        };
        let is_lost = |id: TenantId| id < TenantId::new(state.incarnation(), 0) && state.tenant_by_id(id).is_none();
        let lost: BTreeMap<_, _> = namespaces.iter().take(MAX_ORPHANS).filter_map(parse).filter(|(_, id)| is_lost(*id)).collect();
        (!lost.is_empty()).then_some(Orphans::V1(lost))
    }
}

/// Refuses every cluster to a tenant without a place while an orphan has its name.
pub(crate) fn refusal(state: &State, spec: &TenantSpec) -> Option<Refusal> {
    let name = spec.name.as_str();
    let head = name.get(..NAME_IN_NAMESPACE).unwrap_or(name);
    let (cluster, id) = state.records.orphans.iter().find_map(|(cluster, orphans)| {
        let Orphans::V1(by_name) = &**orphans;
        Some((&state.cluster_by_id(*cluster)?.spec.name, by_name.get(head)?))
    })?;
    let is_placed = state.tenant(name).is_some_and(|tenant| tenant.phase.binding().is_some());
    let detail = format!(
        "the tenant was created after the restored backup, and is the orphan {head}-{id} in {cluster}; save its data and delete that \
         namespace, and the tenant starts with empty volumes"
    );
    (!is_placed).then_some(Refusal::Constraint { which: "orphan", detail })
}
