//! Compares the secrets that callers have given to a tenant with the Secrets in its namespace.

use roadstead_class::SecretPlan;
use roadstead_core::model::Role;
use roadstead_core::model::secret::SecretValues;

use super::differences::secret_differs;
use super::ownership::{generated_hash, may_delete};
use crate::given_secrets::{self, Change, Existing};
use crate::kube::object::secrets::{self, SlimSecret};
use crate::kube::store::{ClusterState, NamespaceState};

/// What the namespace has under the name of a secret.
pub(crate) fn existing(cluster: &ClusterState, ns: &NamespaceState, plan: &SecretPlan) -> Existing {
    match cluster.object(ns, &plan.manifest.id) {
        None => Existing::Nothing,
        Some(_) if generated_hash(ns, &plan.manifest.id.name).is_some() => Existing::Generated,
        Some(_) => Existing::Secret,
    }
}

/// The change that a secret needs; `None` also if callers do not give this secret.
pub(crate) fn change<'a>(cluster: &ClusterState, ns: &NamespaceState, role: Role, plan: &'a SecretPlan) -> Option<Change<'a>> {
    let live = cluster.object(ns, &plan.manifest.id);
    let is_written = |values: &SecretValues| {
        let wanted = SlimSecret::new(plan.manifest.body["type"].as_str(), secrets::hashes(&secrets::data_of(values)));
        live.is_some_and(|live| !secret_differs(cluster, ns, plan, Some(&wanted), live))
    };
    given_secrets::change(role, plan.given()?, existing(cluster, ns, plan), is_written).filter(|change| match change {
        Change::Write(_) => true,
        Change::Delete => live.is_some_and(|live| may_delete(&plan.manifest.id, live)),
    })
}
