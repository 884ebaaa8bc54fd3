//! Moves generated secrets that the class no longer generates. The tenant keeps them, because the data in a kept volume may need them.
//! If such a secret is lost, its hash moves instead, so that an undo does not generate it again.

use std::collections::BTreeMap;

use roadstead_class::{SecretSource, TENANT_LABEL};
use serde_json::json;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::object::LiveObject;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::object::secret_texts::generated_part;
use crate::kube::object::secrets::{OPAQUE, digest, hashes};
use crate::kube::record::{RecordedSecret, core_object, renders_secret};
use crate::mover_pod::protocol::SecretData;

/// The hashes of lost generated secrets, by name.
pub(super) type LostSecrets = BTreeMap<String, String>;

impl TenantWork<'_> {
    /// The generated secrets that the class has dropped, and that are not among the `existing` ones.
    pub(super) async fn lost_secrets(&self, existing: &SecretData) -> Result<LostSecrets, Failed> {
        let (rendered, recorded) = (self.rendered()?, self.read_record().await?.secrets.into_iter());
        let lost = recorded.filter(|(name, secret)| secret.generated && !renders_secret(rendered, name) && !existing.contains_key(name));
        Ok(lost.filter_map(|(name, secret)| Some((name, secret.hash?))).collect())
    }

    /// Records the secrets that the source has lost. A tenant that moves back gets its old Secret again, unless this cluster has generated
    /// another value in the soak time.
    pub(super) async fn record_lost_secrets(&self, lost: LostSecrets) -> Result<(), Failed> {
        let known = self.read_record().await?;
        let mut record = known.clone();
        for (name, hash) in lost {
            let (id, own) = (core_object("Secret", &name), RecordedSecret { generated: true, hash: Some(hash) });
            if let Some(live) = self.live(&id).filter(|_| known.secrets.get(&name).is_some_and(|other| *other != own)) {
                self.delete_object(&id, &live).await?;
            }
            record.secrets.insert(name, own);
        }
        if record == known { Ok(()) } else { self.write_record(&record).await }
    }

    /// The data of the kept secrets that still exist.
    pub(super) async fn kept_secrets(&self) -> Result<SecretData, Failed> {
        let (rendered, mut kept) = (self.rendered()?, SecretData::new());
        for (name, recorded) in self.read_record().await?.secrets {
            let plan = rendered.secrets.iter().find(|plan| plan.manifest.id.name == name);
            if recorded.generated
                && plan.is_none_or(|plan| plan.source == SecretSource::Texts)
                && let Some(secret) = self.get_secret(&name).await?
            {
                kept.insert(name, serde_json::from_value(generated_part(secret)).unwrap_or_default());
            }
        }
        Ok(kept)
    }

    /// Creates the received secrets that the class does not contain. Records the hashes of all received secrets, which may have changed since an
    /// earlier round.
    pub(super) async fn put_kept_secrets(&self, received: &SecretData) -> Result<(), Failed> {
        let mut recorded = Vec::new();
        for (name, data) in received {
            // An entry whose name begins with `_` carries other data, not a Secret.
            if name.starts_with('_') {
                continue;
            }
            if !renders_secret(self.rendered()?, name) {
                let metadata = json!({"name": name, "labels": {TENANT_LABEL: self.desired.intent.id.to_string()}});
                // If the tenant moves back, its old Secret still exists here. Keep that Secret's type, because the type is immutable.
                let existing = self.live(&core_object("Secret", name));
                let of_type = existing.as_ref().and_then(LiveObject::secret).map_or(OPAQUE, |slim| &*slim.of_type);
                let body = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": of_type, "data": data});
                self.writer.apply(&core_object("Secret", name), &self.namespace, &body, MANAGER).await?;
            }
            recorded.push((name.clone(), RecordedSecret { generated: true, hash: Some(digest(&hashes(&json!(data)))) }));
        }
        let known = self.read_record().await?;
        let mut record = known.clone();
        record.secrets.extend(recorded);
        if record == known { Ok(()) } else { self.write_record(&record).await }
    }
}
