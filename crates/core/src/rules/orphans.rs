//! Which namespaces are [orphans](crate::model::orphans) of a restore, and which new tenants wait for their deletion.

use std::collections::BTreeMap;

use crate::ledger::Refusal;
use crate::model::orphans::{MAX_ORPHANS, NAME_IN_NAMESPACE, Orphans, OrphansReport};
use crate::model::{Name, TenantId, TenantSpec};
use crate::state::State;

/// The length of a UID. The name of an adopted namespace may end with a shorter number.
const UID_DIGITS: usize = 16;

impl OrphansReport {
    /// The reported tenants that a restore has removed from the state; `None` if there are none. Other orphans are copies of known tenants.
    pub(crate) fn lost_by_restore(&self, state: &State) -> Option<Orphans> {
        let Self::V1 { namespaces, .. } = self;
        let parse = |namespace: &String| {
            let (head, uid) =
                namespace.rsplit_once('-').filter(|(head, uid)| head.len() <= NAME_IN_NAMESPACE && uid.len() == UID_DIGITS)?;
            Some((head.to_owned(), TenantId(u64::from_str_radix(uid, 16).ok()?)))
        };
        let is_lost = |id: TenantId| id < TenantId::new(state.incarnation(), 0) && state.tenant_by_id(id).is_none();
        let lost: BTreeMap<_, _> = namespaces.iter().take(MAX_ORPHANS).filter_map(parse).filter(|(_, id)| is_lost(*id)).collect();
        (!lost.is_empty()).then_some(Orphans::V1(lost))
    }
}

/// The namespace and the cluster of the orphan that has a tenant's name, for messages.
#[must_use]
pub fn orphan_named<'a>(state: &'a State, name: &str) -> Option<(String, &'a Name)> {
    let head = name.get(..NAME_IN_NAMESPACE).unwrap_or(name);
    state.records.orphans.iter().find_map(|(cluster, orphans)| {
        let Orphans::V1(by_name) = orphans;
        let uid = by_name.get(head)?;
        let of_spare = state.classes().any(|class| class.spares.is_some()).then(|| format!(" (or spare-*-{uid}, if it took a spare)"));
        Some((format!("{head}-{uid}{}", of_spare.unwrap_or_default()), &state.cluster_by_id(*cluster)?.spec.name))
    })
}

/// Refuses every cluster to a tenant without a place while an orphan has its name.
pub(super) fn orphan_refusal(state: &State, spec: &TenantSpec) -> Option<Refusal> {
    let (namespace, cluster) = orphan_named(state, spec.name.as_str())?;
    let is_placed = state.tenant(spec.name.as_str()).is_some_and(|tenant| tenant.phase.binding().is_some());
    let detail = format!(
        "the tenant was created after the restored backup, and is the orphan {namespace} in {cluster}; save its data and delete that \
         namespace, and the tenant starts with empty volumes"
    );
    (!is_placed).then_some(Refusal::Constraint { which: "orphan", detail })
}
