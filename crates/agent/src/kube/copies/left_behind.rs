//! Names the objects that others have created in a tenant's namespace. A move does not copy them, and deletes them with the source's
//! namespace.

use futures::future::try_join_all;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::core::v1::{ConfigMap, Secret, Service};
use k8s_openapi::api::networking::v1::Ingress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client};
use roadstead_class::{PROVIDED, Rendered, TENANT_LABEL};

use crate::interpreter::Failed;
use crate::kube::requests::call;

/// The maximum number of objects that the note names.
const MAX_NAMED: usize = 5;

/// A note for the differences of a round; `None` if nothing is left behind.
pub(super) async fn find(client: &Client, namespace: &str, rendered: &Rendered) -> Result<Option<String>, Failed> {
    let foreign = ListParams::default().labels(&format!("!{TENANT_LABEL}"));
    let kinds = [
        ApiResource::erase::<Secret>(&()),
        ApiResource::erase::<ConfigMap>(&()),
        ApiResource::erase::<Service>(&()),
        ApiResource::erase::<Ingress>(&()),
        ApiResource::erase::<Deployment>(&()),
        ApiResource::erase::<StatefulSet>(&()),
        ApiResource::erase::<CronJob>(&()),
    ];
    let lists = try_join_all(kinds.iter().map(|kind| async {
        let api = Api::<DynamicObject>::namespaced_with(client.clone(), namespace, kind);
        call(&format!("the tenant's {}", kind.plural), api.list_metadata(&foreign)).await
    }))
    .await?;
    let objects = kinds.iter().zip(&lists).flat_map(|(kind, list)| list.iter().map(|one| (kind.kind.as_str(), &one.metadata)));
    Ok(note(objects, rendered))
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
    let more = if left.len() > MAX_NAMED { format!(", and {} more", left.len() - MAX_NAMED) } else { String::new() };
    let first = left.chunks(MAX_NAMED).next()?.join(", ");
    Some(format!("objects that the class does not list are not copied: {first}{more}"))
}
