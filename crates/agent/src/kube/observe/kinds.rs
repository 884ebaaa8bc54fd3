//! Checks whether the agent has listed all kinds of objects that it needs to compare a tenant with its intent.

use std::collections::BTreeSet;

use roadstead_class::Rendered;

use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::feed::cluster_objects::LISTS;
use crate::kube::kind::{Kind, REQUIRED_KINDS};
use crate::kube::record::api_group;
use crate::kube::store::{ClusterState, NamespaceState, Served};

/// Checks that all required kinds were listed: kinds that any tenant may have, and kinds that may start pods.
///
/// # Errors
/// A kind was not listed yet.
pub(crate) fn listed(cluster: &ClusterState) -> Result<(), Failed> {
    for list in LISTS {
        if !cluster.listed.contains(list) {
            return Err(errors::retry(format!("{list} have not been listed yet")));
        }
    }
    let is_required =
        |kind: &Kind| REQUIRED_KINDS.iter().any(|(api, name)| *name == kind.kind && api_group(api) == api_group(&kind.api_version));
    for state in cluster.kinds.iter().filter(|state| is_required(&state.kind)) {
        match &state.served {
            Served::Unknown => return Err(not_listed(&state.kind.kind)),
            Served::Broken(why) => return Err(errors::retry(why.clone())),
            Served::Listed | Served::Missing => {}
        }
    }
    Ok(())
}

fn not_listed(kind: &str) -> Failed {
    errors::retry(format!("{kind} objects have not been listed yet"))
}

/// Returns the kinds of a tenant, from its rendering and its record, that are not watched yet.
///
/// # Errors
/// A kind is watched and has not been listed yet.
pub(crate) fn new_kinds(
    cluster: &ClusterState,
    ns: Option<&NamespaceState>,
    rendered: Option<&Rendered>,
) -> Result<BTreeSet<Kind>, Failed> {
    let rendered = rendered.into_iter().flat_map(|rendered| rendered.parts.values().flatten());
    let rendered = rendered.map(|manifest| (&manifest.id.api_version, &manifest.id.kind));
    let recorded = ns.and_then(NamespaceState::recorded).into_iter().flat_map(|record| &record.objects);
    let mut new = BTreeSet::new();
    for (api_version, kind) in rendered.chain(recorded.map(|object| (&object.api_version, &object.kind))) {
        match cluster.kind_of(api_version, kind).map(|kind| &cluster.kinds[kind].served) {
            None => drop(new.insert(Kind { api_version: api_version.clone(), kind: kind.clone() })),
            Some(Served::Unknown) => return Err(not_listed(kind)),
            Some(Served::Listed | Served::Missing | Served::Broken(_)) => {}
        }
    }
    Ok(new)
}
