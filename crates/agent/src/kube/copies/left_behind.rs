//! Names the objects, the keys of ConfigMaps and Secrets, and the fields that others have created in a tenant's namespace. A move
//! does not copy them, and deletes them with the source's namespace. Also names the workloads that the stop has killed.

use std::collections::BTreeSet;

use futures::future::{try_join_all, try_join4};
use k8s_openapi::Resource;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{ConfigMap, LimitRange, ResourceQuota, Secret, Service, ServiceAccount};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::ApiResource;
use roadstead_class::{PROVIDED, Rendered};

use super::edits;
use super::listing::{CustomObjects, MAX_NAMED, first_of, list};
use crate::copier::killed_note;
use crate::interpreter::Failed;
use crate::kube::actions::TenantWork;
use crate::kube::adopted::moves_with_namespace;
use crate::kube::gates::SLICE_MANAGER;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::record::Record;

/// The maximum number of notes about objects that the class does not list.
const MAX_NOTES: usize = 5;
/// The kinds whose objects are gone in the last round.
const DELETED_BY_STOP: [&str; 3] = ["HorizontalPodAutoscaler", "Ingress", "HTTPRoute"];

/// What the rounds of a copy remember about the namespace.
#[derive(Default)]
pub(super) struct Earlier {
    custom: CustomObjects,
    /// The objects of [`DELETED_BY_STOP`] in the last round in which the tenant ran.
    before_stop: Vec<(String, ObjectMeta)>,
}

/// Notes for the differences of a round.
pub(super) async fn find(
    work: &TenantWork<'_>,
    Earlier { custom, before_stop }: &mut Earlier,
    is_final: bool,
) -> Result<Vec<String>, Failed> {
    let (rendered, record) = (work.rendered()?, &work.read_record().await?);
    let kinds = [
        ApiResource::erase::<Secret>(&()),
        ApiResource::erase::<ConfigMap>(&()),
        ApiResource::erase::<Service>(&()),
        ApiResource::erase::<Ingress>(&()),
        ApiResource::erase::<Deployment>(&()),
        ApiResource::erase::<StatefulSet>(&()),
        ApiResource::erase::<DaemonSet>(&()),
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
    let permitted = async |kind: &ApiResource| match list(work, kind).await {
        // The `join` of an earlier release has not granted these rights.
        Err(Failed::Refused(_)) if [Role::GROUP, EndpointSlice::GROUP].contains(&&*kind.group) => Ok(Vec::new()),
        listed => listed,
    };
    let slices = ApiResource::erase::<EndpointSlice>(&());
    let lists = try_join_all(kinds.iter().map(&permitted));
    let (lists, slices, provided, ()) = try_join4(lists, permitted(&slices), edits::provided(work), custom.update(work, is_final)).await?;
    let listed = || kinds.iter().zip(&lists).flat_map(|(kind, list)| list.iter().map(|one| (kind.kind.as_str(), one)));
    let owners = custom.unlisted_owners(listed().map(|(_, one)| one));
    let objects = || custom.objects.iter().chain(&owners).map(|(kind, one)| (kind.as_str(), one)).chain(listed());
    if work.desired.intent.role == roadstead_core::model::Role::Run {
        let deleted = objects().filter(|(kind, _)| DELETED_BY_STOP.contains(kind));
        *before_stop = deleted.map(|(kind, one)| (kind.to_owned(), one.clone())).collect();
    }
    let accounts = listed().filter(|(kind, one)| PROVIDED.contains(&(kind, one.name.as_deref().unwrap_or_default())));
    let notes = [
        unlisted(custom),
        added_keys(listed(), record),
        edits::in_pods(listed(), rendered),
        edits::in_objects(objects().chain(before_stop.iter().map(|(kind, one)| (kind.as_str(), one))), rendered),
        edits::in_provided(provided.iter().map(|(kind, one)| (*kind, one)).chain(accounts)),
        given_addresses(&slices),
        killed(work),
    ];
    Ok(foreign_objects(objects(), rendered, record).into_iter().chain(notes.into_iter().flatten()).collect())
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
    if work.desired.intent.role == roadstead_core::model::Role::Run {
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

/// Names the Services whose addresses do not come from a selector. Kubernetes mirrors hand-made Endpoints to EndpointSlices.
pub(super) fn given_addresses(slices: &[ObjectMeta]) -> Option<String> {
    let label = |slice: &ObjectMeta, name: &str| slice.labels.as_ref()?.get(name).cloned();
    let given = slices.iter().filter(|it| {
        !matches!(label(it, "endpointslice.kubernetes.io/managed-by").as_deref(), Some("endpointslice-controller.k8s.io" | SLICE_MANAGER))
    });
    let services: BTreeSet<String> = given.filter_map(|it| Some(format!("Service/{}", label(it, "kubernetes.io/service-name")?))).collect();
    Some(format!("Endpoints and EndpointSlices that others have created are not copied: those of {}", first_of(&Vec::from_iter(services))?))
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
pub(super) fn foreign_objects<'a>(
    objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>,
    rendered: &Rendered,
    record: &Record,
) -> Vec<String> {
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
        let moves = rendered.is_adopted && kind == "Secret" && moves_with_namespace(object);
        if !moves && is_left(kind, name) && !object.owner_references.iter().flatten().any(creates_it_again) {
            left.push(format!("{kind}/{name}"));
        }
    }
    let (whole, rest) = left.split_at(left.len().min(MAX_NAMED * (MAX_NOTES - 1)));
    let named = whole.chunks(MAX_NAMED).chain([rest]).filter_map(first_of);
    named.map(|names| format!("objects that the class does not list are not copied: {names}")).collect()
}
