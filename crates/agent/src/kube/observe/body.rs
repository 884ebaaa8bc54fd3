//! Builds the part of an object's desired body that does not depend on the progress of an update, and compares an object with a body.
//! [`super::desired`] uses these functions to measure that progress, so they must not call it.

use std::borrow::Cow;

use roadstead_class::{CededField, Manifest, ObjectId, Rendered, When, adjusted_paths, has_field, scales, uses_claim};
use serde_json::Value;

use super::quota_fit::must_shrink;
use super::unescaped::{kept_body, secret_hashes};
use crate::kube::object::compare::{Ceded, matches_rendering};
use crate::kube::object::{LiveObject, holder_node, secrets, strategy};
use crate::kube::record::Record;
use crate::kube::store::{ClusterState, NamespaceState};

/// The rendered body, adapted to the existing object, to the secrets that restart its pods, to holders, and to the record of skipped Jobs.
pub(super) fn own_body<'a>(cluster: &ClusterState, ns: &NamespaceState, rendered: &'a Rendered, manifest: &'a Manifest) -> Cow<'a, Value> {
    let hashes = |name: &str| secret_hashes(cluster, ns, name);
    let mut body = secrets::with_restarts(kept_body(cluster, ns, rendered, manifest).unwrap_or(&manifest.body), rendered, &hashes);
    if let Some(field) = cluster.object(ns, &manifest.id).and_then(|live| strategy::dropped(manifest, live)) {
        body.to_mut()["spec"][field]["type"] = "RollingUpdate".into();
    }
    // An adopted StatefulSet has its own templates, which are immutable.
    let has_own_templates = |live: &LiveObject| live.managed.to_value()["spec"].get("volumeClaimTemplates").is_none();
    if rendered.is_adopted
        && manifest.id.kind == "StatefulSet"
        && cluster.object(ns, &manifest.id).is_some_and(has_own_templates)
        && let Some(spec) = body.to_mut()["spec"].as_object_mut()
    {
        spec.remove("volumeClaimTemplates");
    }
    if scales(&manifest.id.kind) && follows_holder(cluster, ns, manifest) {
        holder_node::prefer(body.to_mut());
    }
    if manifest.id.kind == "Job"
        && is_skipped(cluster, ns, rendered, manifest)
        && let Some(spec) = body.to_mut()["spec"].as_object_mut()
    {
        spec.insert("completions".to_owned(), 0.into());
        // These fields must not exceed the number of completions.
        spec.retain(|field, _| field != "successPolicy" && field != "maxFailedIndexes");
    }
    body
}

/// Whether a workload has the preference for its holder's node, or is about to start in a cluster with several nodes while a holder has
/// one of its volumes.
fn follows_holder(cluster: &ClusterState, ns: &NamespaceState, workload: &Manifest) -> bool {
    let is_held = || ns.holders().flat_map(|holder| &holder.claims).any(|claim| uses_claim(workload, claim));
    let live = cluster.object(ns, &workload.id);
    live.is_some_and(|live| live.prefers_holder) || live.is_none_or(|live| live.held_stopped) && cluster.nodes.len() > 1 && is_held()
}

/// Whether a Job must not run. If the record was deleted, only the Job itself shows this. The completions of an `Indexed` Job can change, so
/// its class may have set them to zero.
pub(super) fn is_skipped(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered, job: &Manifest) -> bool {
    let was_skipped = |live: &LiveObject| live.managed.to_value()["spec"]["completions"] == 0;
    ns.recorded().is_some_and(|record| record.skips(job))
        || job.body["spec"]["completionMode"] != "Indexed" && cluster.object(ns, &job.id).is_some_and(was_skipped)
        || rendered.hooks.contains_key(&job.id)
            && (turn_of(ns, rendered, &job.id).is_none()
                || ns.recorded().is_some_and(|record| record.completed_hooks.contains(&job.id.name)))
            && cluster.object(ns, &job.id).is_none_or(was_skipped)
}

/// When a hook comes in the tenant's present version; `None` for other objects, and for the hooks of other events.
pub(super) fn turn_of(ns: &NamespaceState, rendered: &Rendered, id: &ObjectId) -> Option<When> {
    let hook = rendered.hooks.get(id)?;
    if ns.recorded().is_some_and(Record::is_upgraded) { hook.upgrade } else { hook.install }
}

/// Returns the paths of an object's fields that the class cedes to other managers. While the agent keeps the object stopped, the result
/// omits the fields that the agent has set to stop it. It also omits `resources` that no longer fit the tenant's quota, and fields
/// that [`awaits_first_value`].
pub(super) fn ceded<'a>(
    cluster: &ClusterState,
    ns: &NamespaceState,
    rendered: &'a Rendered,
    manifest: &Manifest,
    live: &LiveObject,
) -> Vec<&'a [String]> {
    if live.managed.is_empty() || rendered.ceded.is_empty() {
        return Vec::new();
    }
    let stops = |path: &[String]| live.held_stopped && (path == ["spec", "replicas"] || path == ["spec", "suspend"]);
    let shrinks = |path: &[String]| path.iter().any(|step| step == "resources") && must_shrink(cluster, ns, rendered, manifest, live);
    let fields = rendered.ceded_of(&manifest.id).filter(|field| !awaits_first_value(ns, manifest, field, live));
    fields.map(|ceded| ceded.path.as_slice()).filter(|path| !stops(path) && !shrinks(path)).collect()
}

/// Whether a ceded field still has the value of a version that did not cede it, as after an undo. It then gets the class's value once.
/// Replicas are only raised: a tenant that gets an autoscaler needs the pods that it has.
pub(crate) fn awaits_first_value(ns: &NamespaceState, manifest: &Manifest, field: &CededField, live: &LiveObject) -> bool {
    if ns.recorded().and_then(|record| record.ceded.as_ref()).is_none_or(|ceded| ceded.contains(&field.to_string())) {
        return false;
    }
    let (managed, replicas) = (live.managed.to_value(), |body: &Value| body["spec"]["replicas"].as_u64().unwrap_or(1));
    has_field(&managed, &field.path) && (field.path != ["spec", "replicas"] || replicas(&managed) < replicas(&manifest.body))
}

/// Checks that an object has a body, apart from the fields that are ceded or that the cluster adjusts.
pub(super) fn check_body(
    body: &Value,
    cluster: &ClusterState,
    ns: &NamespaceState,
    manifest: &Manifest,
    rendered: &Rendered,
    live: &LiveObject,
) -> Result<(), String> {
    let adjusted = adjusted_paths(manifest);
    let mut ceded = ceded(cluster, ns, rendered, manifest, live);
    ceded.extend(adjusted.iter().map(Vec::as_slice));
    matches_rendering(body, &live.managed, Ceded::new(&ceded)).map_err(|difference| difference.to_string())?;
    if live.held_stopped { Err("the fields that keep it stopped".to_owned()) } else { Ok(()) }
}
