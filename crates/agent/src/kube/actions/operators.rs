//! Stops and deletes the custom resources of operators, and prepares their claims in the target of a move.
//!
//! An operator creates and replaces its claims, so the record does not list them. It recognises copied claims by their labels and
//! annotations, as it does after a restore from a backup.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::api::ListParams;
use roadstead_class::{ObjectId, StopPatch, TENANT_LABEL, is_custom_resource};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::copies::MOVE_MANAGER;
use crate::kube::copies::volumes::{self, Marks, MovingVolume};
use crate::kube::errors;
use crate::kube::object::LiveObject;
use crate::kube::object::managed_fields::STOP_MANAGER;
use crate::kube::observe::operators::has_stopped;
use crate::kube::observe::ownership::{may_delete, was_created_for};
use crate::kube::record::core_object;
use crate::kube::requests::call;

const CLAIM: &str = "PersistentVolumeClaim";

impl TenantWork<'_> {
    /// The resource of a step, unless it is missing or has stopped.
    pub(super) fn unstopped(&self, patch: &StopPatch) -> Option<(ObjectId, LiveObject)> {
        let (id, live) = self.existing(Part::Workloads).into_iter().find(|(id, _)| id.to_string() == patch.target)?;
        self.read_namespace(|_, ns| (!has_stopped(ns, patch, &live)).then_some((id, live)))
    }

    /// The next start takes the patch back, as it does with the zero replicas of a workload.
    pub(super) async fn patch_to_stop(&self, patch: &StopPatch) -> Result<(), Failed> {
        let Some((id, live)) = self.unstopped(patch).filter(|(_, live)| !live.held_stopped) else { return Ok(()) };
        let mut body = patch.with.clone();
        (body["apiVersion"], body["kind"]) = (json!(id.api_version), json!(id.kind));
        (body["metadata"]["name"], body["metadata"]["uid"]) = (json!(id.name), json!(live.uid));
        self.writer.apply(&id, &self.namespace, &body, STOP_MANAGER).await.map(drop)
    }

    /// The existing resources whose operators have claims, or pods that a step stops.
    pub(super) fn operated(&self) -> Vec<(ObjectId, LiveObject)> {
        let Ok(rendered) = self.rendered() else { return Vec::new() };
        let is_operated = |id: &ObjectId| rendered.operated.contains(id) || rendered.stop_patches().any(|(patched, _)| patched == id);
        self.existing(Part::Workloads).into_iter().filter(|(id, _)| is_operated(id)).collect()
    }

    /// Deletes the [`Self::operated`] resources, but not their claims, nor the Secrets that a restore saves.
    pub(super) async fn delete_operated(&self) -> Result<(), Failed> {
        for (id, live) in self.operated().iter().filter(|(id, live)| may_delete(id, live)) {
            Box::pin(self.check_outside_of(id)).await?;
            self.keep_claims_of(id).await?;
            if self.desired.intent.restore.stops_for_restore {
                self.keep_secrets_of(&live.uid).await?;
            }
            self.writer.delete(id, &self.namespace, live).await?;
        }
        Ok(())
    }

    /// Call this method before deleting an object, so that Kubernetes does not delete the claims that it owns.
    pub(super) async fn keep_claims_of(&self, id: &ObjectId) -> Result<(), Failed> {
        let Some(owner) = self.live(id).filter(|_| is_custom_resource(&id.api_version)) else { return Ok(()) };
        for claim in self.all_claims().await?.iter().filter(|claim| claim.owner_references().iter().any(|it| it.uid == *owner.uid)) {
            // With the label, the quota counts the claim as a detached volume.
            let metadata = json!({"ownerReferences": null, "labels": {TENANT_LABEL: self.desired.intent.id.to_string()}});
            self.writer.merge(&core_object(CLAIM, &claim.name_any()), &self.namespace, json!({"metadata": metadata}), MOVE_MANAGER).await?;
        }
        Ok(())
    }

    async fn all_claims(&self) -> Result<Vec<PersistentVolumeClaim>, Failed> {
        Ok(call("the tenant's claims", self.claims().list(&ListParams::default())).await?.items)
    }

    /// In the target: removes what an operator could mistake for the present state. The status of an old copy's resource, or a claim that the
    /// source no longer has, may name an earlier primary.
    pub(super) async fn clear_way_for_operators(&self, listed: &[MovingVolume]) -> Result<(), Failed> {
        if !self.rendered()?.moves_operator_claims() {
            return Ok(());
        }
        let (intent, claims) = (&self.desired.intent, self.all_claims().await?);
        let names: Vec<String> = listed.iter().map(|volume| volume.name.clone()).collect();
        for name in volumes::foreign(&self.read_record().await?, &claims, &names) {
            let id = core_object(CLAIM, &name);
            match self.live(&id).filter(|live| !live.deleting) {
                Some(live) if was_created_for(&live, intent.id, intent.epoch) => self.writer.delete(&id, &self.namespace, &live).await?,
                Some(live) if intent.refill.is_some() => {
                    claims.iter().filter(|claim| claim.name_any() == name).try_for_each(volumes::check_saved)?;
                    self.writer.delete(&id, &self.namespace, &live).await?;
                }
                Some(_) => {
                    let step = "delete it if its data is not needed";
                    return Err(Failed::Refused(format!(
                        "only the old copy has claim {name}, and its operator might start from it: {step}"
                    )));
                }
                None => {}
            }
        }
        self.delete_operated().await
    }

    /// In the target: gives operators' claims the labels and annotations that they have in the source.
    pub(super) async fn mark_claims(&self, listed: &[MovingVolume]) -> Result<(), Failed> {
        for (name, wanted) in listed.iter().filter_map(|volume| Some((&volume.name, volume.marks.as_ref()?))) {
            let id = core_object(CLAIM, name);
            let claim = call(&id.to_string(), self.claims().get(name)).await?;
            if claim.metadata.deletion_timestamp.is_some() || !claim.owner_references().is_empty() || !self.operated().is_empty() {
                return Err(errors::retry(format!("{id} still belongs to the old copy's custom resource, which is being deleted")));
            }
            let (found, replace) = (Marks::of(&claim), |old: &BTreeMap<String, String>, new: &BTreeMap<String, String>| -> Value {
                old.keys().chain(new.keys()).map(|key| (key.clone(), json!(new.get(key)))).collect()
            });
            if found != *wanted {
                let metadata = json!({"labels": replace(&found.labels, &wanted.labels), "annotations": replace(&found.annotations, &wanted.annotations)});
                self.writer.merge(&id, &self.namespace, json!({"metadata": metadata}), MOVE_MANAGER).await?;
            }
        }
        Ok(())
    }
}
