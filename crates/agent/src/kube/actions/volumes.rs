//! Creates and grows a tenant's volumes. A lost volume is never created again.

use kube::ResourceExt;
use kube::api::{DynamicObject, PostParams};
use roadstead_class::{EPOCH_LABEL, Manifest, ObjectId, TENANT_LABEL};
use roadstead_core::model::{Name, Role};
use roadstead_core::reconcile::VolumeSeen;
use serde_json::json;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::object::claim_size::ClaimSize;
use crate::kube::object::labels::parse_epoch;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::requests::{call, call_opt};
use crate::kube::{errors, observe};

/// The field manager for changes of a claim's size. [`MANAGER`] has created the claim and owns its other fields. If `MANAGER` applied only
/// the size, it would release the other fields.
const SIZE_MANAGER: &str = "roadstead-size";

impl TenantWork<'_> {
    pub(super) fn rendered_claim(&self, name: &Name) -> Result<&Manifest, Failed> {
        self.rendered()?.volumes.get(name).ok_or_else(|| Failed::Refused(format!("volume `{name}` is not in the class")))
    }

    /// Creates a volume of the class as rendered.
    pub(super) async fn make_volume(&self, name: &Name) -> Result<(), Failed> {
        self.make_volume_with(name, self.rendered_claim(name)?).await
    }

    /// Creates a volume of the class with this claim.
    pub(super) async fn make_volume_with(&self, name: &Name, claim: &Manifest) -> Result<(), Failed> {
        self.update_record(false).await?;
        let seen = self.read(|cluster| observe::compare(cluster, self.desired, &self.namespace, self.writer.drift));
        let seen = seen.map_err(|_| errors::retry(format!("checking whether volume `{name}` exists")))?;
        match seen.volumes.get(name) {
            None | Some(VolumeSeen::NeverCreated) => {}
            Some(VolumeSeen::Present { .. } | VolumeSeen::Deleting { .. }) => return Ok(()),
            Some(VolumeSeen::Lost) => return Err(Failed::Refused(format!("volume `{name}` was lost, and is not created again"))),
        }
        self.create_claim(claim).await?;
        // In the target of a move, the volumes are recorded later, when the secrets arrive.
        if self.desired.intent.role == Role::Stopped { self.update_record(true).await } else { Ok(()) }
    }

    pub(super) async fn create_claim(&self, claim: &Manifest) -> Result<(), Failed> {
        let what = claim.id.to_string();
        let (kind, api) = self.writer.api(&claim.id, &self.namespace)?;
        let mut body = claim.body.clone();
        body["metadata"]["labels"][EPOCH_LABEL] = self.desired.intent.epoch.to_string().into();
        let object = serde_json::from_value(body).map_err(|error| Failed::Refused(format!("{what}: {error}")))?;
        let params = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        let created = match call(&what, api.create(&params, &object)).await {
            Ok(created) => created,
            Err(failed) => {
                let existing = call_opt(&what, api.get(&claim.id.name)).await?.ok_or(failed)?;
                self.check_existing(&existing, &what)?;
                existing
            }
        };
        self.writer.store.put(kind, created, true);
        Ok(())
    }

    /// Checks that an unrecorded claim comes from an earlier attempt to create this volume. The claim must have the labels of this tenant
    /// and epoch.
    fn check_existing(&self, existing: &DynamicObject, what: &str) -> Result<(), Failed> {
        let label = |name: &str| existing.labels().get(name).map(String::as_str);
        if label(TENANT_LABEL) != Some(&*self.desired.intent.id.to_string()) {
            return Err(Failed::Refused(format!(
                "{what} exists already and does not belong to this tenant: check its data, and delete it if it is not needed"
            )));
        }
        let (made, now) = (label(EPOCH_LABEL), self.desired.intent.epoch);
        if made.and_then(parse_epoch) == Some(now) {
            return Ok(());
        }
        let made = made.map_or_else(|| "an unknown epoch".to_owned(), |made| format!("epoch {made}"));
        Err(Failed::Refused(format!(
            "{what} exists already, from {made} and not from epoch {now}: it may hold other data than the tenant's, so it is not used; delete it if its data is not needed"
        )))
    }

    pub(super) async fn grow_volume(&self, name: &Name) -> Result<(), Failed> {
        let claim = self.rendered_claim(name)?;
        let size = self.desired.intent.volumes.iter().find(|volume| volume.name == *name).map_or(0, |volume| volume.size.0);
        self.grow_claim(&claim.id, size).await
    }

    pub(super) async fn grow_claim(&self, id: &ObjectId, size: u64) -> Result<(), Failed> {
        let sizes = self.live(id).as_ref().and_then(ClaimSize::of);
        if !sizes.ok_or_else(|| errors::retry(format!("{id} does not exist")))?.must_request(size) {
            return Ok(());
        }
        let body = json!({
            "apiVersion": id.api_version, "kind": id.kind, "metadata": { "name": id.name },
            "spec": { "resources": { "requests": { "storage": size.to_string() } } },
        });
        self.writer.apply(id, &self.namespace, &body, SIZE_MANAGER).await.map(drop)
    }
}
