//! Deletes objects that were created for a tenant and are no longer rendered.

use roadstead_class::{ObjectId, Rendered};
use roadstead_core::model::Role;
use roadstead_core::reconcile::{Part, PartSeen};

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::object::LiveObject;
use crate::kube::observe::old_pods::{in_the_way, prunable};
use crate::kube::{errors, observe};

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
        Box::pin(self.find_owners_of_outside(&objects)).await?;
        for (id, live) in objects {
            if self.may_delete_outside(&id, &live) {
                continue;
            }
            self.keep_secret_of(&id).await?;
            self.keep_claims_of(&id).await?;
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
}
