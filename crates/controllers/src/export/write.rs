//! Calls to the management cluster: reads profiles, and carries out the steps of [`mod@super::plan`].

use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use kube::{Client, Resource};
use roadstead_client::ErrorKind;
use serde_json::{Value, json};

use super::plan::Step;
use super::profile::{ClusterProfile, GROUP_LABEL, HEALTHY};
use crate::error::Error;
use crate::kube_api::failed;

/// Field manager of the export in the API server.
const MANAGER: &str = "roadstead-export";
/// Profiles per page.
const PAGE: u32 = 500;

/// All profiles of a namespace, or of the whole cluster if `namespace` is `None`.
///
/// # Errors
/// The API server returns an error, or the cluster has no CustomResourceDefinition of ClusterProfile.
pub async fn profiles(client: &Client, namespace: Option<&str>) -> Result<Vec<ClusterProfile>, Error> {
    let api = namespace.map_or_else(|| Api::all(client.clone()), |namespace| Api::namespaced(client.clone(), namespace));
    let (mut all, mut page) = (Vec::new(), ListParams::default().limit(PAGE));
    loop {
        let list = api.list(&page).await.map_err(|error: kube::Error| match &error {
            kube::Error::Api(status) if status.code == 404 => Error::new(ErrorKind::NotFound, "the cluster has no resource ClusterProfile")
                .hint(
                    "install the CustomResourceDefinition clusterprofiles.multicluster.x-k8s.io, or select another cluster with \
                     --kube-context",
                ),
            _ => refused(failed("list ClusterProfiles", &error)),
        })?;
        all.extend(list.items);
        match list.metadata.continue_.filter(|next| !next.is_empty()) {
            Some(next) => page = page.continue_token(&next),
            None => return Ok(all),
        }
    }
}

/// If rights are missing, adds a hint that names the file with the required rights.
fn refused(failure: Error) -> Error {
    if failure.kind == ErrorKind::Permission {
        failure.hint(
            "the required rights are in the Role of deploy/kubernetes/cluster-profiles.yaml; or select another cluster with --kube-context",
        )
    } else {
        failure
    }
}

/// Carries out a step. Returns a word for the message, such as `created`.
///
/// # Errors
/// The API server returns an error. If the profile was created or changed since the last read, the error is a conflict, and the profile
/// stays unchanged.
pub async fn carry_out(client: &Client, namespace: &str, step: &Step) -> Result<&'static str, Error> {
    let api: Api<ClusterProfile> = Api::namespaced(client.clone(), namespace);
    match step {
        // Without force, a profile that another program has just created keeps its fields.
        Step::Create(profile) => write(&api, profile, false).await.map(|()| "created"),
        Step::Change(profile) => write(&api, profile, true).await.map(|()| "configured"),
        Step::Keep(_) => Ok("unchanged"),
        Step::Foreign { .. } => Ok("not changed"),
        Step::Delete { name, uid, version } => {
            let seen = Preconditions { uid: Some(uid.clone()), resource_version: Some(version.clone()) };
            let deleted = api.delete(name, &DeleteParams::default().preconditions(seen)).await;
            match deleted {
                Ok(_) => Ok("deleted"),
                Err(kube::Error::Api(status)) if status.code == 404 => Ok("deleted"),
                Err(error) => Err(refused(failed(&format!("delete {}", identity(name)), &error))),
            }
        }
    }
}

/// Writes a profile, and then its status. If another program changes the profile between these two writes, the second write is a conflict.
async fn write(api: &Api<ClusterProfile>, profile: &ClusterProfile, force: bool) -> Result<(), Error> {
    let name = profile.metadata.name.as_deref().unwrap_or_default();
    let error = |error: kube::Error| refused(failed(&format!("write {}", identity(name)), &error));
    let params = PatchParams { force, ..PatchParams::apply(MANAGER) };
    let written = api.patch(name, &params, &Patch::Apply(manifest(profile))).await.map_err(error)?;
    let mut status = json!({
        "apiVersion": ClusterProfile::api_version(&()), "kind": ClusterProfile::kind(&()),
        "metadata": {"name": name, "resourceVersion": written.metadata.resource_version},
    });
    let mut own = profile.status.clone();
    if let Some(own) = own.as_mut().filter(|_| merges_conditions(&written)) {
        own.conditions.retain(|condition| condition.kind == HEALTHY);
    }
    status["status"] = json!(own);
    api.patch_status(name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(status)).await.map_err(error)?;
    Ok(())
}

/// Whether the API server records an owner for each condition of this profile. If so, the export must send only its own condition:
/// sending other conditions would make the export their owner, and their programs could no longer change them. If not, a write replaces
/// the whole list, so the export must send all conditions.
fn merges_conditions(profile: &ClusterProfile) -> bool {
    let owners = profile.metadata.managed_fields.iter().flatten();
    let mut conditions = owners.filter_map(|owner| owner.fields_v1.as_ref()?.0.pointer("/f:status/f:conditions")?.as_object());
    conditions.any(|owned| owned.keys().any(|key| key.starts_with("k:")))
}

/// The fields of a profile that Roadstead manages, without the status.
fn manifest(profile: &ClusterProfile) -> Value {
    let mut manifest = json!(profile);
    if let Some(fields) = manifest.as_object_mut() {
        fields.remove("status");
    }
    manifest
}

/// The name of a profile in messages.
#[must_use]
pub fn identity(name: &str) -> String {
    format!("clusterprofile/{name}")
}

/// The message for a step: the profile's name, and `word`, the result of [`carry_out`].
#[must_use]
pub fn line(step: &Step, word: &str) -> String {
    match step {
        Step::Create(profile) | Step::Change(profile) | Step::Keep(profile) => {
            format!("{} {word}", identity(profile.metadata.name.as_deref().unwrap_or_default()))
        }
        Step::Delete { name, .. } => format!("{} {word}", identity(name)),
        Step::Foreign { name, manager, group } => {
            let owner = match (manager.as_str(), group.as_str()) {
                ("", _) => "it names no manager".to_owned(),
                (manager, "") => format!("{manager} manages it"),
                (manager, group) => format!("{manager} manages it, with {GROUP_LABEL}={group}"),
            };
            format!("{} {word}: {owner}", identity(name))
        }
    }
}
