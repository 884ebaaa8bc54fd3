//! Moves Secrets that controllers in the cluster create: the certificates of a tenant's hostnames, and the secrets that the class marks with
//! `moves`. An issuer in the target can often prove control of the hostnames only after their DNS records have changed, so the target starts
//! with the source's certificates.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, ObjectMeta, Patch, PatchParams};
use kube::{Api, ResourceExt};
use roadstead_class::{GivenContent, SecretPlan, certificate_name};
use serde_json::json;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::adopted::moves_with_namespace;
use crate::kube::copies::MOVE_MANAGER;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::object::secrets;
use crate::kube::record::renders_secret;
use crate::kube::requests::{call, patch_as};

/// Prefix of the annotations that move with a Secret. Without them, cert-manager orders a new certificate at once.
const KEPT_ANNOTATIONS: &str = "cert-manager.io/";
/// Prefix of the labels that move with a Secret. cert-manager would add its label again, which moves the Secret from one of its caches to
/// another. If cert-manager finds the Secret in neither cache at that moment, it orders a new certificate.
const KEPT_LABELS: &str = "controller.cert-manager.io/";

/// The key under which a class's own certificate is sent. For the certificate of one hostname, the name of its Secret is appended.
const CERTIFICATE_KEY: &str = "certificate";
/// Prefix of the key of any other Secret. A key is also the name of a file, so the prefix must fit next to the longest name of a Secret.
const OTHER_PREFIX: char = '_';

impl TenantWork<'_> {
    /// The existing Secrets that move, as JSON, by the key under which they are sent.
    pub(super) async fn created_secrets_to_send(&self) -> Result<BTreeMap<String, String>, Failed> {
        if self.rendered()?.is_adopted {
            return self.adopted_secrets().await;
        }
        let mut found = BTreeMap::new();
        for (key, name) in self.moving_secrets()? {
            found.extend(self.get_secret(name).await?.map(|secret| (key, json!(portable(name, secret, false)).to_string())));
        }
        Ok(found)
    }

    /// Nothing could create the Secrets of an adopted tenant again, so all of them move that the agent has not written. A given
    /// secret moves too, because it may have further keys.
    async fn adopted_secrets(&self) -> Result<BTreeMap<String, String>, Failed> {
        let (rendered, record) = (self.rendered()?, self.read_record().await?);
        let api: Api<Secret> = Api::namespaced(self.writer.client.clone(), &self.namespace);
        let all = call("the tenant's Secrets", api.list(&ListParams::default())).await?.into_iter();
        let is_planned = |name: &str| rendered.secrets.iter().any(|plan| plan.manifest.id.name == name && plan.given().is_none());
        let is_written = |name: &str| is_planned(name) || record.secrets.get(name).is_some_and(|it| it.generated);
        let moving =
            all.filter(|it| moves_with_namespace(&it.metadata)).map(|it| (it.name_any(), it)).filter(|(name, _)| !is_written(name));
        Ok(moving.map(|(name, secret)| (format!("{OTHER_PREFIX}{name}"), json!(portable(&name, secret, true)).to_string())).collect())
    }

    /// Writes the Secrets that [`Self::created_secrets_to_send`] has returned in the other cluster. Their controllers may change the Secrets
    /// afterwards.
    pub(super) async fn put_created_secrets(&self, received: &BTreeMap<String, String>) -> Result<(), Failed> {
        let api: Api<Secret> = Api::namespaced(self.writer.client.clone(), &self.namespace);
        let (is_adopted, all) =
            (self.rendered()?.is_adopted, received.keys().filter_map(|key| Some((key.clone(), key.strip_prefix(OTHER_PREFIX)?))));
        let moving: Vec<(String, &str)> = if is_adopted { all.collect() } else { self.moving_secrets()? };
        for (key, name) in moving {
            let Some(text) = received.get(&key) else { continue };
            // Omit the parser's message, because it may quote the secret's data.
            let unreadable =
                |_| Failed::Refused(format!("the secret `{name}` has arrived unreadable: run the same version of both agents"));
            let secret = portable(name, serde_json::from_str(text).map_err(unreadable)?, is_adopted);
            if let Some(plan) = self.unknown_secrets()?.into_iter().find(|plan| plan.manifest.id.name == name) {
                let body = secrets::body(plan, json!(secret.data), None);
                self.writer.apply(&plan.manifest.id, &self.namespace, &body, MANAGER).await?;
                continue;
            }
            call(&format!("Secret/{name}"), api.patch(name, &PatchParams::apply(MOVE_MANAGER).force(), &Patch::Apply(&secret))).await?;
        }
        Ok(())
    }

    /// Keeps Kubernetes from deleting the moving Secrets together with the object that has this UID.
    pub(super) async fn keep_secrets_of(&self, owner: &str) -> Result<(), Failed> {
        for name in &self.rendered()?.moving_secrets {
            if self.get_secret(name).await?.is_some_and(|secret| secret.owner_references().iter().any(|it| it.uid == owner)) {
                let api: Api<Secret> = Api::namespaced(self.writer.client.clone(), &self.namespace);
                let patch = Patch::Merge(json!({"metadata": {"ownerReferences": null}}));
                call(&format!("Secret/{name}"), api.patch(name, &patch_as(MOVE_MANAGER), &patch)).await?;
            }
        }
        Ok(())
    }

    /// The key and name of each Secret that moves. Secrets that each cluster's agent creates itself do not move.
    fn moving_secrets(&self) -> Result<Vec<(String, &str)>, Failed> {
        let rendered = self.rendered()?;
        let is_of_hostname = |name: &str| self.desired.intent.hostnames.iter().any(|hostname| certificate_name(hostname) == name);
        let key = |name: &str| {
            if is_of_hostname(name) || name != rendered.certificates[0] {
                format!("{CERTIFICATE_KEY}.{name}")
            } else {
                CERTIFICATE_KEY.to_owned()
            }
        };
        let certificates = rendered.certificates.iter().map(|name| (key(name), name.as_str()));
        let others = rendered.moving_secrets.iter().map(|name| (format!("{OTHER_PREFIX}{name}"), name.as_str()));
        let unknown =
            self.unknown_secrets()?.into_iter().map(|plan| &*plan.manifest.id.name).map(|name| (format!("{OTHER_PREFIX}{name}"), name));
        Ok(certificates.chain(others).filter(|(_, name)| !renders_secret(rendered, name)).chain(unknown).collect())
    }

    /// The given secrets that the placement service cannot supply, such as those of an adopted tenant's clone.
    fn unknown_secrets(&self) -> Result<Vec<&SecretPlan>, Failed> {
        Ok(self
            .rendered()?
            .secrets
            .iter()
            .filter(|plan| plan.given().is_some_and(|it| matches!(it.content, GivenContent::Unknown)))
            .collect())
    }
}

/// Returns the Secret without its cluster-specific metadata. `keeps_all` is about labels and annotations.
fn portable(name: &str, secret: Secret, keeps_all: bool) -> Secret {
    let kept =
        |all: BTreeMap<String, String>, prefix: &str| all.into_iter().filter(|(key, _)| keeps_all || key.starts_with(prefix)).collect();
    let annotations = secret.metadata.annotations.map(|all| kept(all, KEPT_ANNOTATIONS));
    let labels = secret.metadata.labels.map(|all| kept(all, KEPT_LABELS));
    let metadata = ObjectMeta { name: Some(name.to_owned()), annotations, labels, ..ObjectMeta::default() };
    Secret { metadata, data: secret.data, type_: secret.type_, ..Secret::default() }
}

/// Replaces a text in the received Secrets, except in certificates and in values that are no text.
pub(super) fn replace_in_values(received: &mut BTreeMap<String, String>, old: &str, new: &str) {
    for (_, text) in received.iter_mut().filter(|(key, _)| key.starts_with(OTHER_PREFIX)) {
        let Ok(mut secret) = serde_json::from_str::<Secret>(text) else { continue };
        for value in secret.data.iter_mut().flat_map(BTreeMap::values_mut) {
            if let Ok(readable) = str::from_utf8(&value.0) {
                value.0 = readable.replace(old, new).into_bytes();
            }
        }
        *text = json!(secret).to_string();
    }
}
