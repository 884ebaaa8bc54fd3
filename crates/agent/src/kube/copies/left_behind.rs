//! Names the objects, and the keys of ConfigMaps, that others have created in a tenant's namespace. A move does not copy them, and deletes
//! them with the source's namespace.

use futures::future::try_join_all;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::core::v1::{ConfigMap, Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client};
use roadstead_class::{PROVIDED, Rendered, TENANT_LABEL};
use serde_json::json;

use crate::interpreter::Failed;
use crate::kube::requests::call;

/// The maximum number of objects that the note names.
const MAX_NAMED: usize = 5;

/// Notes for the differences of a round.
pub(super) async fn find(client: &Client, namespace: &str, rendered: &Rendered) -> Result<Vec<String>, Failed> {
    let foreign = ListParams::default().labels(&format!("!{TENANT_LABEL}"));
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
    ];
    let lists = try_join_all(kinds.iter().map(|kind| async {
        let api = Api::<DynamicObject>::namespaced_with(client.clone(), namespace, kind);
        call(&format!("the tenant's {}", kind.plural), api.list_metadata(&foreign)).await
    }))
    .await?;
    let objects = kinds.iter().zip(&lists).flat_map(|(kind, list)| list.iter().map(|one| (kind.kind.as_str(), &one.metadata)));
    let of_objects = note(objects, rendered);
    let (maps, own) = (Api::<ConfigMap>::namespaced(client.clone(), namespace), ListParams::default().labels(TENANT_LABEL));
    let maps = call("the tenant's configmaps", maps.list(&own)).await?;
    Ok(of_objects.into_iter().chain(added_keys(&maps.items, rendered)).collect())
}

/// Names the keys that the class's ConfigMaps have in addition to their rendering.
pub(super) fn added_keys(maps: &[ConfigMap], rendered: &Rendered) -> Option<String> {
    let mut added = Vec::new();
    for manifest in rendered.manifests().filter(|manifest| manifest.id.kind == "ConfigMap") {
        let live = json!(maps.iter().find(|map| map.metadata.name.as_ref() == Some(&manifest.id.name)));
        for field in ["data", "binaryData"] {
            let keys = live[field].as_object().into_iter().flatten().map(|(key, _)| key.as_str());
            let foreign = keys.filter(|key| manifest.body[field][*key].is_null());
            added.extend(foreign.map(|key| format!("{key} of {}", manifest.id)));
        }
    }
    Some(format!("keys that the class does not list are not copied: {}", first_of(&added)?))
}

/// Leaves out objects that move, and those that their controller creates again in the target.
pub(super) fn note<'a>(objects: impl Iterator<Item = (&'a str, &'a ObjectMeta)>, rendered: &Rendered) -> Option<String> {
    let is_left = |kind: &str, name: &str| {
        let moves = kind == "Secret" && rendered.certificates.iter().chain(&rendered.moving_secrets).any(|moving| moving == name);
        !moves && !PROVIDED.contains(&(kind, name)) && !name.starts_with("roadstead-")
    };
    let unowned = objects.filter(|(_, object)| object.owner_references.as_ref().is_none_or(Vec::is_empty));
    let named = unowned.filter_map(|(kind, object)| Some((kind, object.name.as_deref()?))).filter(|(kind, name)| is_left(kind, name));
    let left: Vec<String> = named.map(|(kind, name)| format!("{kind}/{name}")).collect();
    Some(format!("objects that the class does not list are not copied: {}", first_of(&left)?))
}

fn first_of(names: &[String]) -> Option<String> {
    let more = if names.len() > MAX_NAMED { format!(", and {} more", names.len() - MAX_NAMED) } else { String::new() };
    Some(names.chunks(MAX_NAMED).next()?.join(", ") + &more)
}
