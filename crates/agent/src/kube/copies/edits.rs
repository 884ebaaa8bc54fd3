//! Names the fields that others have set in a tenant's objects, by their field managers. A move copies only ceded fields.

use std::collections::BTreeSet;

use futures::future::{try_join, try_join_all};
use k8s_openapi::api::core::v1::{Namespace, PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta};
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use roadstead_class::{Rendered, TENANT_LABEL};
use serde_json::Value;

use super::listing::first_of;
use crate::interpreter::Failed;
use crate::kube::actions::TenantWork;
use crate::kube::object::managed_fields::{KUBECTL, MANAGER};
use crate::kube::requests::{call, call_opt};

/// The field managers of `kubectl` that change an object that exists.
const EDITORS: [&str; 4] = ["kubectl-label", "kubectl-annotate", "kubectl-patch", "kubectl-edit"];

/// The steps to a field, as in ceded paths: names of fields, and `[NAME]` for items of lists.
type Path = Vec<String>;

/// The tenant's namespace, its claims, and the PersistentVolumes that stay behind.
pub(super) async fn provided(work: &TenantWork<'_>) -> Result<Vec<(&'static str, ObjectMeta)>, Failed> {
    let client = || work.writer.client.clone();
    let (namespaces, volumes) = (Api::<Namespace>::all(client()), Api::<PersistentVolume>::all(client()));
    let (claims, all) = (Api::<PersistentVolumeClaim>::namespaced(client(), &work.namespace), ListParams::default());
    let namespace = call("the tenant's namespace", namespaces.get_metadata(&work.namespace));
    let (namespace, claims) = try_join(namespace, call("the tenant's claims", claims.list(&all))).await?;
    let claims: Vec<_> = claims.into_iter().filter(|claim| claim.labels().contains_key(TENANT_LABEL)).collect();
    let bound = claims.iter().filter_map(|claim| claim.spec.as_ref()?.volume_name.as_deref());
    let bound = try_join_all(bound.map(|name| call_opt("the tenant's PersistentVolumes", volumes.get_metadata(name)))).await?;
    let bound = bound.into_iter().flatten().map(|volume| ("PersistentVolume", volume.metadata));
    let claims = claims.into_iter().map(|claim| ("PersistentVolumeClaim", claim.metadata));
    Ok([("Namespace", namespace.metadata)].into_iter().chain(claims).chain(bound).collect())
}

/// Names the workloads in whose pod templates others have set a field, as `kubectl set env` does.
pub(super) fn in_pods<'a>(objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>, rendered: &Rendered) -> Option<String> {
    let edited: BTreeSet<String> = unceded(objects, rendered).filter(|(.., path)| is_in_pods(path)).map(|(id, ..)| id).collect();
    Some(format!("changes that others have made to the pod template are not copied: {}", first_of(&Vec::from_iter(edited))?))
}

/// Names the other fields of the class's objects, as in a CronJob that an operator has suspended. Outside of `spec`, only `kubectl` counts,
/// because controllers keep their own notes there.
pub(super) fn in_objects<'a>(objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>, rendered: &Rendered) -> Option<String> {
    let edited = unceded(objects.filter(|(kind, _)| *kind != "PersistentVolumeClaim"), rendered);
    let edited = edited.filter(|(_, manager, path)| !is_in_pods(path) && (path[0] == "spec" || manager.starts_with(KUBECTL)));
    let edited: BTreeSet<String> = edited.filter_map(|(id, _, path)| Some(format!("{id}:{}", shown(&path)?))).collect();
    Some(format!(
        "fields that others have set are not copied, unless the class lists them in `cede`: {}",
        first_of(&Vec::from_iter(edited))?
    ))
}

/// Names the fields that `kubectl` has changed in objects that are no manifests of the class, and that the target has too.
pub(super) fn in_provided<'a>(objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>) -> Option<String> {
    let mut edited = BTreeSet::new();
    for (kind, object) in objects {
        // An administrator may have created a PersistentVolume with `kubectl`.
        let counts = |manager: &str| if kind == "PersistentVolume" { EDITORS.contains(&manager) } else { manager.starts_with(KUBECTL) };
        let paths = set_by_others(object).filter(|(manager, _)| counts(manager)).filter_map(|(_, path)| shown(&path));
        // A claim in the target requests the real size of the original.
        edited.extend(paths.filter(|path| path != "spec.resources").map(|path| format!("{kind}:{path}")));
    }
    Some(format!("fields that `kubectl` has set are not copied: {}", first_of(&Vec::from_iter(edited))?))
}

/// The object, the manager and the path of each field that others have set in the class's objects, unless it is ceded.
fn unceded<'a>(
    objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>,
    rendered: &Rendered,
) -> impl Iterator<Item = (String, &'a str, Path)> {
    let own = objects.filter_map(|(kind, object)| {
        let id = rendered.manifests().map(|manifest| &manifest.id).find(|id| id.kind == kind && Some(&id.name) == object.name.as_ref())?;
        Some((id, object))
    });
    own.flat_map(move |(id, object)| {
        let is_step = |(ceded, step): (&String, &String)| ceded == step || (ceded == "[*]" && step.starts_with('['));
        let is_ceded = move |path: &Path| rendered.ceded_of(id).any(|ceded| ceded.path.iter().zip(path).all(is_step));
        set_by_others(object).filter(move |(_, path)| !is_ceded(path)).map(|(manager, path)| (id.to_string(), manager, path))
    })
}

fn is_in_pods(path: &[String]) -> bool {
    matches!(path, [spec, template, ..] if spec == "spec" && template == "template")
}

/// The first steps of a path; `None` for fields that hold no settings, and for data, whose keys are named elsewhere.
fn shown(path: &[String]) -> Option<String> {
    let steps = match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["metadata", "labels" | "annotations", _, ..] => 3,
        ["metadata" | "status" | "data" | "binaryData" | "stringData", ..] => return None,
        ["spec", _, ..] => 2,
        _ => 1,
    };
    Some(path[..steps].join("."))
}

/// The fields of an object that managers other than the agent have set, each with its manager.
fn set_by_others(object: &ObjectMeta) -> impl Iterator<Item = (&str, Path)> {
    object.managed_fields.iter().flatten().flat_map(|ManagedFieldsEntry { manager, fields_v1, .. }| {
        let (manager, mut paths) = (manager.as_deref().unwrap_or_default(), Vec::new());
        fields_v1.iter().filter(|_| !manager.starts_with(MANAGER)).for_each(|fields| add_leaves(&fields.0, &[], &mut paths));
        paths.into_iter().map(move |path| (manager, path))
    })
}

/// Leaves out the names that identify items, and the annotations in which `kubectl` keeps its own notes.
fn add_leaves(fields: &Value, above: &[String], paths: &mut Vec<Path>) {
    let is_item = above.last().is_some_and(|step| step.starts_with('['));
    for (key, below) in fields.as_object().into_iter().flatten() {
        let step = match key.split_once(':') {
            Some(("f", name)) if name.starts_with("kubectl.kubernetes.io/") || (is_item && name == "name") => continue,
            Some(("f", name)) => name.to_owned(),
            Some((_, item)) => {
                format!("[{}]", serde_json::from_str::<Value>(item).unwrap_or_default()["name"].as_str().unwrap_or_default())
            }
            None => continue,
        };
        let path = [above, &[step]].concat();
        if below.as_object().is_some_and(|below| !below.is_empty()) { add_leaves(below, &path, paths) } else { paths.push(path) }
    }
}
