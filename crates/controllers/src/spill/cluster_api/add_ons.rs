//! Reads template secrets and add-ons from the management cluster, and applies them to a rented cluster.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::discovery::{Scope, pinned_kind};
use kube::{Api, Client, ResourceExt};
use roadstead_agent::kube::not_ready;
use roadstead_client::ErrorKind;
use roadstead_documents::template::ClusterTemplate;
use serde_json::{Value, json};

use super::manifest::MANAGER;
use crate::error::Error;
use crate::join::settings::AgentSettings;
use crate::kube_api::failed;

/// A Secret is copied only if it has this label. Otherwise a pool could name the kubeconfig of another cluster.
const COPY_LABEL: &str = "roadstead.dev/template-secret";

/// The manifests that a template names, in the sequence in which they are applied: the secrets with their namespace, then the add-ons.
///
/// # Errors
/// A Secret or ConfigMap is missing, may not be copied, or contains something else than manifests.
pub(super) async fn read(management: &Client, namespace: &str, template: &ClusterTemplate) -> Result<Vec<Value>, Error> {
    let settings = AgentSettings::from_flags(&template.join).map_err(Error::failed)?;
    let target = settings.site.template_namespace();
    let mut manifests = Vec::new();
    if !template.secrets.is_empty() {
        manifests.push(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": target}}));
    }
    for name in &template.secrets {
        let secrets: Api<Secret> = Api::namespaced(management.clone(), namespace);
        let secret = secrets.get(name).await.map_err(|error| failed(&format!("read secret/{name} in {namespace}"), &error))?;
        if secret.labels().get(COPY_LABEL).is_none_or(|value| value != "true") {
            let allow = format!("kubectl -n {namespace} label secret {name} {COPY_LABEL}=true");
            return Err(Error::failed(format!("secret/{name} may not be copied to rented clusters: to allow it, run `{allow}`")));
        }
        let metadata = json!({"name": name, "namespace": target});
        manifests.push(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": secret.type_, "data": secret.data}));
    }
    for name in &template.add_ons {
        let maps: Api<ConfigMap> = Api::namespaced(management.clone(), namespace);
        let map = maps.get(name).await.map_err(|error| failed(&format!("read configmap/{name} in {namespace}"), &error))?;
        for (key, text) in map.data.unwrap_or_default() {
            manifests.extend(parse(&text).map_err(|why| Error::failed(format!("{key} in configmap/{name} {why}")))?);
        }
    }
    Ok(manifests)
}

fn parse(text: &str) -> Result<Vec<Value>, String> {
    let mut manifests: Vec<Value> = serde_saphyr::from_multiple(text).map_err(|error| format!("is not YAML: {error}"))?;
    manifests.retain(|manifest| !manifest.is_null());
    let is_object = |manifest: &Value| ["/apiVersion", "/kind", "/metadata/name"].iter().all(|field| !text_at(manifest, field).is_empty());
    match manifests.iter().position(|manifest| !is_object(manifest)) {
        Some(index) => Err(format!("has no apiVersion, kind or metadata.name in document {}", index + 1)),
        None => Ok(manifests),
    }
}

fn text_at<'a>(manifest: &'a Value, pointer: &str) -> &'a str {
    manifest.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Applies all manifests. Returns why the first object is not ready, or `None` if all are ready. A refused object does not stop later
/// objects, because it may need their definitions or webhooks.
///
/// # Errors
/// The cluster does not answer, or does not accept the credentials.
pub(super) async fn apply(cluster: &Client, manifests: &[Value]) -> Result<Option<String>, Error> {
    let (mut kinds, mut first) = (BTreeMap::new(), None);
    for manifest in manifests {
        let (kind, name) = (text_at(manifest, "/kind"), text_at(manifest, "/metadata/name"));
        let identity = format!("{}/{name}", kind.to_lowercase());
        let waits_for = match apply_one(cluster, &mut kinds, manifest).await {
            Ok(live) => not_ready(kind, &json!(live)).map(|why| format!("{identity}: {why}")),
            Err(kube::Error::Discovery(_)) => Some(format!("{identity}: the cluster does not serve this kind")),
            Err(error) => {
                let failure = failed(&format!("apply {identity}"), &error);
                if failure.kind == ErrorKind::Unavailable || matches!(&error, kube::Error::Api(status) if status.code == 401) {
                    return Err(failure);
                }
                Some(failure.message)
            }
        };
        first = first.or(waits_for);
    }
    Ok(first)
}

/// Resources by API version and kind.
type Kinds<'a> = BTreeMap<(&'a str, &'a str), (ApiResource, Scope)>;

async fn apply_one<'a>(cluster: &Client, kinds: &mut Kinds<'a>, manifest: &'a Value) -> kube::Result<DynamicObject> {
    let (api_version, kind) = (text_at(manifest, "/apiVersion"), text_at(manifest, "/kind"));
    let (resource, scope) = match kinds.get(&(api_version, kind)) {
        Some(known) => known.clone(),
        None => {
            let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
            let (resource, capabilities) = pinned_kind(cluster, &GroupVersionKind::gvk(group, version, kind)).await?;
            kinds.entry((api_version, kind)).or_insert((resource, capabilities.scope)).clone()
        }
    };
    let api: Api<DynamicObject> = match (scope, text_at(manifest, "/metadata/namespace")) {
        (Scope::Cluster, _) => Api::all_with(cluster.clone(), &resource),
        (Scope::Namespaced, "") => Api::namespaced_with(cluster.clone(), "default", &resource),
        (Scope::Namespaced, namespace) => Api::namespaced_with(cluster.clone(), namespace, &resource),
    };
    api.patch(text_at(manifest, "/metadata/name"), &PatchParams::apply(MANAGER).force(), &Patch::Apply(manifest)).await
}
