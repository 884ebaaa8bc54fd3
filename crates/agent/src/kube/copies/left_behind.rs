//! Names the objects, the keys of ConfigMaps and Secrets, and the fields of pods that others have created in a tenant's namespace. A move
//! does not copy them, and deletes them with the source's namespace. Also names the workloads that the stop has killed.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use k8s_openapi::Resource;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{ConfigMap, Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;
use kube::api::{ApiResource, DynamicObject, ListParams};
use roadstead_class::{PROVIDED, Rendered, scales};
use roadstead_core::intent;

use crate::copier::killed_note;
use crate::interpreter::Failed;
use crate::kube::actions::TenantWork;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::record::Record;
use crate::kube::requests::call;

/// The maximum number of objects that the note names.
const MAX_NAMED: usize = 5;

/// Notes for the differences of a round.
pub(super) async fn find(work: &TenantWork<'_>) -> Result<Vec<String>, Failed> {
    let (client, namespace, rendered, record) = (&work.writer.client, &work.namespace, work.rendered()?, &work.read_record().await?);
    let all = ListParams::default();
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
        ApiResource::erase::<Role>(&()),
        ApiResource::erase::<RoleBinding>(&()),
    ];
    let lists = try_join_all(kinds.iter().map(|kind| async {
        let api = Api::<DynamicObject>::namespaced_with(client.clone(), namespace, kind);
        match call(&format!("the tenant's {}", kind.plural), api.list_metadata(&all)).await {
            // The `join` of an earlier release has not granted this right.
            Err(Failed::Refused(_)) if kind.group == Role::GROUP => Ok(Vec::new()),
            listed => listed.map(|list| list.items),
        }
    }))
    .await?;
    let objects = || kinds.iter().zip(&lists).flat_map(|(kind, list)| list.iter().map(|one| (kind.kind.as_str(), &one.metadata)));
    let notes = [note(objects(), rendered, record), added_keys(objects(), record), edited_pods(objects(), rendered), killed(work)];
    Ok(notes.into_iter().flatten().collect())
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

/// The keys that the agent manages in an object, or those that others manage.
fn keys(object: &ObjectMeta, of_agent: bool) -> BTreeSet<&str> {
    let entries = object.managed_fields.iter().flatten().filter(|entry| (entry.manager.as_deref() == Some(MANAGER)) == of_agent);
    let fields = entries.filter_map(|entry| entry.fields_v1.as_ref());
    let maps = fields.flat_map(|fields| ["f:data", "f:binaryData", "f:stringData"].map(|map| fields.0[map].as_object()));
    maps.flatten().flat_map(|map| map.keys()).filter_map(|key| key.strip_prefix("f:")).collect()
}

/// Leaves out objects that move, and those that their controller creates again in the target. Of the built-in workloads, only a
/// CronJob creates objects of these kinds, even if others own them.
pub(super) fn note<'a>(objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>, rendered: &Rendered, record: &Record) -> Option<String> {
    let is_left = |kind: &str, name: &str| {
        let moves = kind == "Secret" && rendered.certificates.iter().chain(&rendered.moving_secrets).any(|moving| moving == name);
        !moves && !is_recorded(record, kind, name) && !PROVIDED.contains(&(kind, name)) && !name.starts_with("roadstead-")
    };
    let is_workload = |api_version: &str| ["apps/v1", "batch/v1"].contains(&api_version);
    let unowned = objects
        .filter(|(kind, object)| object.owner_references.iter().flatten().all(|owner| *kind != "Job" && is_workload(&owner.api_version)));
    let named = unowned.filter_map(|(kind, object)| Some((kind, object.name.as_deref()?))).filter(|(kind, name)| is_left(kind, name));
    let left: Vec<String> = named.map(|(kind, name)| format!("{kind}/{name}")).collect();
    Some(format!("objects that the class does not list are not copied: {}", first_of(&left)?))
}

fn first_of(names: &[String]) -> Option<String> {
    let more = if names.len() > MAX_NAMED { format!(", and {} more", names.len() - MAX_NAMED) } else { String::new() };
    Some(names.chunks(MAX_NAMED).next()?.join(", ") + &more)
}
