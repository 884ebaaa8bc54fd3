//! Names the Secrets and ConfigMaps that others have created in a tenant's namespace. A move does not copy them, and deletes them with the
//! source's namespace.

use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::ListParams;
use kube::{Api, Client};
use roadstead_class::{PROVIDED, Rendered, TENANT_LABEL};

use crate::interpreter::Failed;
use crate::kube::requests::call;

/// The maximum number of objects that the note names.
const MAX_NAMED: usize = 5;

/// A note for the differences of a round; `None` if nothing is left behind.
pub(super) async fn find(client: &Client, namespace: &str, rendered: &Rendered) -> Result<Option<String>, Failed> {
    let foreign = ListParams::default().labels(&format!("!{TENANT_LABEL}"));
    let secrets = call("the tenant's secrets", Api::<Secret>::namespaced(client.clone(), namespace).list_metadata(&foreign)).await?;
    let maps = call("the tenant's ConfigMaps", Api::<ConfigMap>::namespaced(client.clone(), namespace).list_metadata(&foreign)).await?;
    let (secrets, maps) = (secrets.iter().map(|one| ("Secret", &one.metadata)), maps.iter().map(|one| ("ConfigMap", &one.metadata)));
    Ok(note(secrets.chain(maps), rendered))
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
