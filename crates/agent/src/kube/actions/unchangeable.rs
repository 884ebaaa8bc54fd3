//! Replaces stopped objects that no change can make like their rendering, such as those whose immutable fields differ.
//!
//! The checks of a class refuse such a change between two versions. But a name may leave the class and return with other fields, and a
//! hibernated tenant or an old copy skips the versions in between.

use roadstead_class::Manifest;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::reconcile::Part;
use tracing::info;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::object::LiveObject;
use crate::kube::observe::ownership::may_delete;

impl TenantWork<'_> {
    /// Applies a part. If the cluster refuses it, deletes the objects that are in the way and serve no pod. The next round
    /// creates them again.
    pub(super) async fn put_or_replace(&self, part: Part) -> Result<(), Failed> {
        let had_pods = self.read(|cluster| {
            cluster.namespaces.get(&self.namespace).is_some_and(|ns| ns.pods.values().any(|pod| !pod.ended && !ns.is_holder(&pod.uid)))
        });
        let put = async {
            if part == Part::Workloads {
                self.start_with_received_fields().await?;
            }
            self.put(part).await
        };
        // The future is large, and every caller would have it on its stack.
        let mut result = Box::pin(put).await;
        if !matches!(result, Err(Failed::Refused(_))) {
            return result;
        }
        for manifest in self.rendered()?.part(part) {
            let id = &manifest.id;
            // Pods keep what they have read of an immutable ConfigMap, which an undo must be able to take back.
            let is_unused = |live: &LiveObject| live.stopped && (live.held_stopped || !had_pods) || id.kind == "ConfigMap";
            let Some(live) = self.live(id).filter(|live| may_delete(id, live) && is_unused(live)) else {
                continue;
            };
            if self.is_unchangeable(manifest).await? {
                Box::pin(self.check_outside_of(id)).await?;
                info!(tenant = %self.desired.intent.name, object = %id, "replacing a stopped object, because an immutable field differs");
                self.keep_claims_of(id).await?;
                self.delete_object(id, &live).await?;
                result = Ok(());
            }
        }
        result
    }

    /// Deletes the workloads of an old copy that would start pods of an earlier version with the data that has just arrived. Returns whether
    /// there was one. The next round creates it again.
    pub(super) async fn replace_outdated_workloads(&self) -> Result<bool, Failed> {
        // A tenant that was moved while it was stopped has its first start in the soak time.
        let has_arrived = [Stage::Activate, Stage::Soak].into_iter().any(|stage| self.desired.intent.is_at(Side::Target, stage));
        let mut is_found = false;
        for Manifest { id, .. } in self.rendered()?.part(Part::Workloads).filter(|_| has_arrived) {
            if let Some(live) = self.live(id).filter(|live| live.held_stopped && live.may_start_old_pods && may_delete(id, live)) {
                info!(tenant = %self.desired.intent.name, object = %id, "replacing a stopped workload that may start old pods");
                self.delete_object(id, &live).await?;
                is_found = true;
            }
        }
        Ok(is_found)
    }
}
