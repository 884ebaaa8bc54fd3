//! Names the objects, the keys of ConfigMaps and Secrets, and the fields that others have created in a tenant's namespace. A move
//! does not copy them, and deletes them with the source's namespace. Also names the workloads that the stop has killed.

use std::collections::BTreeSet;

use futures::future::{try_join, try_join_all};
use k8s_openapi::Resource;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{ConfigMap, LimitRange, ResourceQuota, Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{FieldsV1, ManagedFieldsEntry, ObjectMeta, OwnerReference};
use kube::api::ApiResource;
use roadstead_class::{PROVIDED, Rendered, scales};
use roadstead_core::intent;
use serde_json::Value;

use super::listing::{CustomObjects, list};
use crate::copier::killed_note;
use crate::interpreter::Failed;
use crate::kube::actions::TenantWork;
use crate::kube::object::managed_fields::{KUBECTL, MANAGER};
use crate::kube::record::Record;

/// The maximum number of objects that the note names.
const MAX_NAMED: usize = 5;

/// Notes for the differences of a round.
pub(super) async fn find(work: &TenantWork<'_>, custom: &mut CustomObjects, is_final: bool) -> Result<Vec<String>, Failed> {
    let (rendered, record) = (work.rendered()?, &work.read_record().await?);
    let kinds = [
        ApiResource::erase::<Secret>(&()),
        ApiResource::erase::<ConfigMap>(&()),
        ApiResource::erase::<Service>(&()),
        ApiResource::erase::<Ingress>(&()),
        ApiResource::erase::<Deployment>(&()),
        ApiResource::erase::<StatefulSet>(&()),
        ApiResource::erase::<CronJob>(&()),
        ApiResource::erase::<NetworkPolicy>(&()),
        ApiResource::erase::<ServiceAccount>(&()),
        ApiResource::erase::<PodDisruptionBudget>(&()),
        ApiResource::erase::<Job>(&()),
        ApiResource::erase::<HorizontalPodAutoscaler>(&()),
        ApiResource::erase::<ResourceQuota>(&()),
        ApiResource::erase::<LimitRange>(&()),
        ApiResource::erase::<Role>(&()),
        ApiResource::erase::<RoleBinding>(&()),
    ];
    let lists = try_join_all(kinds.iter().map(|kind| async {
        match list(work, kind).await {
            // The `join` of an earlier release has not granted this right.
            Err(Failed::Refused(_)) if kind.group == Role::GROUP => Ok(Vec::new()),
            listed => listed,
        }
    }));
    let (lists, ()) = try_join(lists, custom.update(work, is_final)).await?;
    let objects = || kinds.iter().zip(&lists).flat_map(|(kind, list)| list.iter().map(|one| (kind.kind.as_str(), one)));
    let owners = custom.unlisted_owners(objects().map(|(_, one)| one));
    let all = custom.objects.iter().chain(&owners).map(|(kind, one)| (kind.as_str(), one)).chain(objects());
    let notes = [
        note(all, rendered, record),
        unlisted(custom),
        added_keys(objects(), record),
        edited_pods(objects(), rendered),
        edited_fields(objects(), rendered),
        killed(work),
    ];
    Ok(notes.into_iter().flatten().collect())
}

fn unlisted(custom: &CustomObjects) -> Option<String> {
    let kinds = first_of(&custom.unlisted.iter().map(|kind| format!("{}.{}", kind.plural, kind.group)).collect::<Vec<_>>())?;
    Some(format!(
        "objects that others have created are not copied, and the agent cannot look for {kinds}; `roadstead join --apply` allows that"
    ))
}

/// Names the workloads that the stop has killed. Kills while the tenant runs belong to updates, and are forgotten.
fn killed(work: &TenantWork<'_>) -> Option<String> {
    let store = &work.writer.store;
    let names: Vec<String> = store.read().namespaces.get(&work.namespace)?.killed.iter().map(ToString::to_string).collect();
    let note = killed_note(&first_of(&names)?);
    if work.desired.intent.role == intent::Role::Run {
        store.change_namespace(&work.namespace, |ns| ns.killed.clear());
        return None;
    }
    Some(note)
}

/// Whether the agent has created an object. The tenant's label does not show this, because copies of an object have it too.
fn is_recorded(record: &Record, kind: &str, name: &str) -> bool {
    kind == "Secret" && record.secrets.contains_key(name) || record.objects.iter().any(|own| own.kind == kind && own.name == name)
}

/// Names the keys that only other field managers have written into the tenant's objects. A generated secret moves with all its keys.
pub(super) fn added_keys<'a>(objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>, record: &Record) -> Option<String> {
    let mut added = Vec::new();
    for (kind, object) in objects {
        let name = object.name.as_deref().unwrap_or_default();
        let is_generated = kind == "Secret" && record.secrets.get(name).is_some_and(|secret| secret.generated);
        if is_recorded(record, kind, name) && !is_generated {
            added.extend(keys(object, false).difference(&keys(object, true)).map(|key| format!("{key} of {kind}/{name}")));
        }
    }
    Some(format!("keys that the class does not list are not copied: {}", first_of(&added)?))
}

/// Names the workloads in whose pods other field managers have set a field, as `kubectl set env` does. Ceded fields move.
pub(super) fn edited_pods<'a>(objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>, rendered: &Rendered) -> Option<String> {
    let edited = objects.filter_map(|(kind, object)| {
        let mut own = rendered.manifests().map(|manifest| &manifest.id);
        let id = own.find(|id| scales(kind) && id.kind == kind && Some(&id.name) == object.name.as_ref())?;
        let is_ceded = rendered.ceded_of(id).any(|ceded| ceded.path.get(1).is_some_and(|field| field == "template"));
        let others = object.managed_fields.iter().flatten().filter(|entry| !is_ceded && entry.manager.as_deref() != Some(MANAGER));
        let mut fields = others.filter_map(|entry| entry.fields_v1.as_ref());
        fields.any(|fields| fields.0["f:spec"]["f:template"]["f:spec"].is_object()).then(|| id.to_string())
    });
    Some(format!("changes that others have made to the pod template are not copied: {}", first_of(&edited.collect::<Vec<_>>())?))
}

/// Names the other fields that other field managers have set, as in a CronJob that an operator has suspended. Ceded fields move.
pub(super) fn edited_fields<'a>(objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>, rendered: &Rendered) -> Option<String> {
    let mut edited = BTreeSet::new();
    for (kind, object) in objects {
        let mut own = rendered.manifests().map(|manifest| &manifest.id);
        let Some(id) = own.find(|id| id.kind == kind && Some(&id.name) == object.name.as_ref()) else { continue };
        let is_ceded = |path: &[&str]| rendered.ceded_of(id).any(|ceded| ceded.path.iter().zip(path).all(|(a, b)| a == b));
        let paths = object.managed_fields.iter().flatten().flat_map(set_by_others);
        edited.extend(paths.filter(|path| !is_ceded(path)).map(|path| format!("{id}:{}", path.join("."))));
    }
    let edited = first_of(&Vec::from_iter(edited))?;
    Some(format!("fields that others have set are not copied, unless the class lists them in `cede`: {edited}"))
}

/// The paths of the fields that a manager other than the agent has set, apart from data and pod templates. Outside of `spec`, only `kubectl`
/// counts, because controllers keep their own notes there.
fn set_by_others(entry: &ManagedFieldsEntry) -> Vec<Vec<&str>> {
    fn names(fields: &Value) -> impl Iterator<Item = &str> {
        fields.as_object().into_iter().flat_map(|fields| fields.keys()).filter_map(|name| name.strip_prefix("f:"))
    }
    let manager = entry.manager.as_deref().unwrap_or_default();
    let Some(FieldsV1(fields)) = entry.fields_v1.as_ref().filter(|_| !manager.starts_with(MANAGER)) else { return Vec::new() };
    let mut paths: Vec<_> = names(&fields["f:spec"]).filter(|name| *name != "template").map(|name| vec!["spec", name]).collect();
    if manager.starts_with(KUBECTL) {
        for map in ["labels", "annotations"] {
            let keys = names(&fields["f:metadata"][format!("f:{map}")]).filter(|key| !key.starts_with("kubectl.kubernetes.io/"));
            paths.extend(keys.map(|key| vec!["metadata", map, key]));
        }
        paths.extend(
            names(fields).filter(|name| !["metadata", "spec", "status", "data", "binaryData"].contains(name)).map(|name| vec![name]),
        );
    }
    paths
}

/// The keys that the agent manages in an object, or those that others manage.
fn keys(object: &ObjectMeta, of_agent: bool) -> BTreeSet<&str> {
    let entries = object.managed_fields.iter().flatten().filter(|entry| (entry.manager.as_deref() == Some(MANAGER)) == of_agent);
    let fields = entries.filter_map(|entry| entry.fields_v1.as_ref());
    let maps = fields.flat_map(|fields| ["f:data", "f:binaryData", "f:stringData"].map(|map| fields.0[map].as_object()));
    maps.flatten().flat_map(|map| map.keys()).filter_map(|key| key.strip_prefix("f:")).collect()
}

/// Leaves out objects that move, and those that their controller creates again in the target, unless their owner is left too. Of the
/// built-in workloads, only a CronJob creates objects of these kinds, even if others own them. Owners come before the objects that they own.
pub(super) fn note<'a>(objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>, rendered: &Rendered, record: &Record) -> Option<String> {
    let is_left = |kind: &str, name: &str| {
        let moves = kind == "Secret" && rendered.certificates.iter().chain(&rendered.moving_secrets).any(|moving| moving == name);
        !moves && !is_recorded(record, kind, name) && !PROVIDED.contains(&(kind, name)) && !name.starts_with("roadstead-")
    };
    let is_workload = |api_version: &str| ["apps/v1", "batch/v1"].contains(&api_version);
    let mut left = Vec::new();
    for (kind, object) in objects {
        let name = object.name.as_deref().unwrap_or_default();
        let creates_it_again = |owner: &OwnerReference| match is_workload(&owner.api_version) {
            true => kind == "Job",
            false => !left.contains(&format!("{}/{}", owner.kind, owner.name)),
        };
        if is_left(kind, name) && !object.owner_references.iter().flatten().any(creates_it_again) {
            left.push(format!("{kind}/{name}"));
        }
    }
    Some(format!("objects that the class does not list are not copied: {}", first_of(&left)?))
}

fn first_of(names: &[String]) -> Option<String> {
    let more = if names.len() > MAX_NAMED { format!(", and {} more", names.len() - MAX_NAMED) } else { String::new() };
    Some(names.chunks(MAX_NAMED).next()?.join(", ") + &more)
}
