//! Deletes objects that were created for a tenant and are no longer rendered, and removes deleted objects from the record.

use kube::api::{DynamicObject, Patch, PatchParams};
use roadstead_class::{ObjectId, Rendered, TENANT_LABEL};
use roadstead_core::intent::Role;
use roadstead_core::reconcile::{Part, PartSeen};
use serde_json::json;
use tracing::debug;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::object::LiveObject;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::observe::old_pods::{in_the_way, prunable};
use crate::kube::observe::ownership::may_delete;
use crate::kube::record::{Record, core_object, renders_secret};
use crate::kube::requests::{call, call_opt};
use crate::kube::store::Served;
use crate::kube::{Drift, errors, observe};

impl TenantWork<'_> {
    /// Deletes the stale objects of a part.
    pub(super) async fn prune(&self, part: Part, rendered: &Rendered) -> Result<(), Failed> {
        self.delete_stale(self.stale(part, rendered)).await
    }

    /// Deletes the stale objects that must not wait until the new workloads are ready.
    pub(super) async fn prune_early(&self, rendered: &Rendered) -> Result<(), Failed> {
        let found = self.read(|cluster| {
            let found = cluster.namespaces.get(&self.namespace).into_iter().flat_map(|ns| in_the_way(cluster, ns, rendered));
            found.map(|(id, live)| (id, live.clone())).collect()
        });
        self.delete_stale(found).await
    }

    async fn delete_stale(&self, objects: Vec<(ObjectId, LiveObject)>) -> Result<(), Failed> {
        for (id, live) in objects {
            self.keep_secret_of(&id).await?;
            self.writer.delete(&id, &self.namespace, &live).await?;
            if id.kind == "Job" {
                let mut record = self.read_record().await?;
                if record.forget_job(&id) {
                    self.write_record(&record).await?;
                }
            }
        }
        Ok(())
    }

    /// Objects that were created for a part, are no longer rendered, still exist and may be deleted. The result never contains claims or
    /// generated secrets.
    pub(super) fn stale(&self, part: Part, rendered: &Rendered) -> Vec<(ObjectId, LiveObject)> {
        self.read(|cluster| {
            let found = cluster.namespaces.get(&self.namespace).into_iter().flat_map(|ns| prunable(cluster, ns, part, rendered));
            found.map(|(id, live)| (id, live.clone())).collect()
        })
    }

    /// Deletes copied secrets that are no longer rendered. Does nothing until the new workloads are ready, because the old pods may still
    /// use the secrets.
    pub(super) async fn prune_secrets(&self, rendered: &Rendered) -> Result<(), Failed> {
        if self.desired.intent.role != Role::Run || self.stale(Part::Secrets, rendered).is_empty() {
            return Ok(());
        }
        let seen = self.read(|cluster| observe::compare(cluster, self.desired, &self.namespace, self.writer.drift));
        let seen = seen.map_err(|_| errors::retry("checking whether the new workloads are ready"))?;
        if seen.parts.get(&Part::Workloads) == Some(&PartSeen::Ready) { self.prune(Part::Secrets, rendered).await } else { Ok(()) }
    }

    /// Removes an object from a record if the object is no longer rendered and no longer exists. An object that is missing in the store but
    /// may still exist stays in the record, because only recorded objects are pruned.
    pub(super) async fn forget_deleted(&self, record: &mut Record, rendered: &Rendered) {
        let objects = record.objects.iter().filter(|object| !object.is_rendered(rendered)).map(|object| object.id());
        let secrets = record.secrets.iter().filter(|(name, secret)| !secret.generated && !renders_secret(rendered, name));
        let old: Vec<ObjectId> = objects.chain(secrets.map(|(name, _)| core_object("Secret", name))).collect();
        for id in old {
            if self.live(&id).is_none() && self.is_gone(&id).await {
                record.objects.retain(|object| object.id() != id);
                record.forget_job(&id);
                record.secrets.retain(|name, _| id != core_object("Secret", name));
            }
        }
    }

    /// Checks that an object missing from the store was really deleted. An object also leaves the store when its tenant label is removed.
    /// Returns false if the object's kind cannot be listed.
    async fn is_gone(&self, id: &ObjectId) -> bool {
        let served = self.read(|cluster| cluster.kind_of(&id.api_version, &id.kind).map(|kind| cluster.kinds[kind].served.clone()));
        match served {
            Some(Served::Listed) => {}
            Some(Served::Unknown | Served::Missing | Served::Broken(_)) | None => return false,
        }
        let found = match self.writer.api(id, &self.namespace) {
            Ok((_, api)) => call_opt(&id.to_string(), api.get(&id.name)).await,
            Err(failed) => Err(failed),
        };
        match found {
            Ok(None) => true,
            Ok(Some(existing)) => {
                if let Err(error) = self.restore_label(id, existing).await {
                    debug!(%id, %error, "cannot restore the tenant's label of an object");
                }
                false
            }
            Err(error) => {
                debug!(%id, %error, "cannot tell whether an object exists");
                false
            }
        }
    }

    /// Restores the tenant label on an object, so that the watch reports the object, and the agent can prune it.
    async fn restore_label(&self, id: &ObjectId, existing: DynamicObject) -> Result<(), Failed> {
        let (kind, api) = self.writer.api(id, &self.namespace)?;
        let (known, version) = (self.read(|cluster| cluster.kinds[kind].kind.clone()), existing.metadata.resource_version.clone());
        let live = LiveObject::of(&known, existing, &self.writer.store.names);
        if self.writer.drift == Drift::Report || !may_delete(id, &live) {
            return Ok(());
        }
        let labels = json!({ TENANT_LABEL: self.desired.intent.id.to_string() });
        let patch = json!({ "metadata": { "resourceVersion": version, "labels": labels } });
        let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        call(&id.to_string(), api.patch(&id.name, &params, &Patch::Merge(patch))).await.map(drop)
    }
}
