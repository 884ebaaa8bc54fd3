//! Checks whether existing objects match their rendering.

use roadstead_class::{EPOCH_LABEL, Manifest, Rendered, SecretPlan, SecretSource, cede};
use roadstead_core::model::Role;
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use super::body::{ceded, check_body, own_body};
use super::desired::desired_body;
use super::namespace::namespace_body;
use super::unescaped::secret_hashes;
use crate::interpreter::DesiredTenant;
use crate::kube::object::compare::{Ceded, matches_rendering};
use crate::kube::object::secrets::{self, SlimSecret};
use crate::kube::object::{LiveObject, secret_texts};
use crate::kube::store::{ClusterState, NamespaceState};

/// Returns the body to apply: the desired body, in which the ceded fields of an existing object keep their values.
pub(crate) fn body_to_apply(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered, manifest: &Manifest) -> Value {
    let mut body = desired_body(cluster, ns, rendered, manifest).into_owned();
    if let Some(live) = cluster.object(ns, &manifest.id) {
        for path in ceded(cluster, ns, rendered, manifest, live) {
            cede(&mut body, path, &live.managed.to_value());
        }
    }
    body
}

/// Whether a tenant should run, and the agent still holds one of its workloads stopped.
pub(crate) fn is_starting(cluster: &ClusterState, ns: &NamespaceState, desired: &DesiredTenant, rendered: &Rendered) -> bool {
    desired.intent.role == Role::Run && has_held_workload(cluster, ns, rendered)
}

pub(super) fn has_held_workload(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> bool {
    let is_held = |it: &Manifest| roadstead_class::scales(&it.id.kind) && cluster.object(ns, &it.id).is_some_and(|live| live.held_stopped);
    rendered.part(Part::Workloads).any(is_held)
}

/// Identifies what an apply asks for. The desired body can change without a new rendering, for example when an update ends.
pub(crate) fn apply_hash(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered, manifest: &Manifest) -> blake3::Hash {
    blake3::hash(format!("{}{}", rendered.digest, desired_body(cluster, ns, rendered, manifest)).as_bytes())
}

/// Checks that an object matches its rendering.
///
/// # Errors
/// The object differs. The text names the first field that differs, or says that the agent keeps the object scaled down.
pub(crate) fn check_object(
    cluster: &ClusterState,
    ns: &NamespaceState,
    manifest: &Manifest,
    rendered: &Rendered,
    live: &LiveObject,
) -> Result<(), String> {
    check_body(&desired_body(cluster, ns, rendered, manifest), cluster, ns, manifest, rendered, live)
}

/// Whether a secret differs from its plan. Generated values are not compared.
pub(super) fn secret_differs(
    cluster: &ClusterState,
    ns: &NamespaceState,
    plan: &SecretPlan,
    template: Option<&SlimSecret>,
    live: &LiveObject,
) -> bool {
    let ceded = ["data".to_owned()];
    let ceded: &[&[String]] = if template.is_none() { &[&ceded] } else { &[] };
    let data = template.map_or(Value::Null, |template| json!(template.hashes));
    let mut body = secrets::body(plan, data, template.map(|template| &*template.of_type));
    if let Some(slim) = live.secret() {
        let texts = secret_texts::annotation(plan, &slim.hashes, |value| secret_hashes(cluster, ns, &value.secret)?.remove(&value.key));
        secret_texts::annotate(&mut body, texts.as_deref());
    }
    matches_rendering(&body, &live.managed, Ceded::new(ceded)).is_err()
}

/// Returns a message if a tenant has a copy of a secret whose original is missing or cannot be copied. The copy stays unchanged.
pub(super) fn kept_copy(cluster: &ClusterState, ns: &NamespaceState, plan: &SecretPlan) -> Option<String> {
    let SecretSource::Copy { from } = &plan.source else { return None };
    let why = match cluster.templates.get(from) {
        Some(template) => secrets::not_copied(from, &template.of_type)?,
        None => secrets::no_template(from, &plan.manifest.id.name),
    };
    cluster.object(ns, &plan.manifest.id).filter(|copy| !copy.deleting).map(|_| format!("{why}; the tenant keeps its copy"))
}

/// Whether a secret exists as planned and is not being deleted. Always false for a given secret, which [`super::given`] compares.
pub(crate) fn has_secret(cluster: &ClusterState, namespace: &str, plan: &SecretPlan) -> bool {
    let Some(ns) = cluster.namespaces.get(namespace) else { return false };
    if kept_copy(cluster, ns, plan).is_some() {
        return true;
    }
    let template = match &plan.source {
        SecretSource::Copy { from } => match cluster.templates.get(from) {
            Some(template) => Some(template),
            None => return false,
        },
        SecretSource::Generate { .. } | SecretSource::Texts => None,
        SecretSource::Given(_) => return false,
    };
    let Some(live) = cluster.object(ns, &plan.manifest.id).filter(|live| !live.deleting) else { return false };
    live.secret()
        .is_some_and(|slim| secrets::missing_key(plan, &slim.hashes).is_none() && !secret_differs(cluster, ns, plan, template, live))
}

/// Returns a hash of the desired bodies of all objects in a part (see [`desired_body`]).
pub(crate) fn part_hash(cluster: &ClusterState, ns: &NamespaceState, desired: &DesiredTenant, rendered: &Rendered, part: Part) -> String {
    let mut hasher = blake3::Hasher::new();
    for manifest in rendered.part(part) {
        // A gate in the path is no change of the class.
        let body_of = if manifest.id.kind == "Service" { own_body } else { desired_body };
        hasher.update(body_of(cluster, ns, rendered, manifest).to_string().as_bytes());
    }
    if part == Part::Bounds {
        let mut namespace = namespace_body(desired, rendered);
        namespace["metadata"]["labels"][EPOCH_LABEL] = Value::Null;
        hasher.update(namespace.to_string().as_bytes());
    }
    hasher.finalize().to_hex()[..16].to_owned()
}
