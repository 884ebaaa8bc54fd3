//! Keeps the disks that other clusters may name from being deleted, and ends this protection. Every change is decided again from a fresh
//! read of the PersistentVolume, and fails if the PersistentVolume has changed since that read.

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::api::{DeleteParams, ListParams, Patch, Preconditions};
use kube::{Api, ResourceExt};
use roadstead_core::reconcile::{DiskStep, Sharers, disk_step, sharers_of};
use serde_json::Value;
use tracing::{info, warn};

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::copies::MOVE_MANAGER;
use crate::kube::disks::marks::{self, DISK_LABEL, MarkedDisk};
use crate::kube::requests::{call, call_opt, patch_as};
use crate::kube::{disks, errors};

/// Names a PersistentVolume in error messages.
pub(super) fn what(name: &str) -> String {
    format!("PersistentVolume/{name}")
}

impl TenantWork<'_> {
    pub(super) fn persistent_volumes(&self) -> Api<PersistentVolume> {
        Api::all(self.writer.client.clone())
    }

    pub(super) fn claims(&self) -> Api<PersistentVolumeClaim> {
        Api::namespaced(self.writer.client.clone(), &self.namespace)
    }

    /// Reads a claim from the API server.
    pub(super) async fn read_claim(&self, name: &str) -> Result<Option<PersistentVolumeClaim>, Failed> {
        call_opt(&format!("PersistentVolumeClaim/{name}"), self.claims().get(name)).await
    }

    /// Reads the PersistentVolume that a claim names; `None` if the claim names none, or the PersistentVolume does not exist.
    pub(crate) async fn volume_of_claim(&self, claim: &PersistentVolumeClaim) -> Result<Option<PersistentVolume>, Failed> {
        let Some(name) = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref()) else { return Ok(None) };
        self.read_volume(name).await
    }

    pub(super) async fn read_volume(&self, name: &str) -> Result<Option<PersistentVolume>, Failed> {
        call_opt(&what(name), self.persistent_volumes().get(name)).await
    }

    /// Carries out [`disk_step`] for each of the tenant's shared disks.
    pub(super) async fn settle_disks(&self, has_namespace: bool) -> Result<(), Failed> {
        for volume in self.shared_volumes().await? {
            self.settle_disk(volume, has_namespace).await?;
        }
        Ok(())
    }

    /// Gives each shared disk the reclaim policy that it must have when the tenant's namespace is deleted.
    pub(super) async fn settle_disks_for_deletion(&self) -> Result<(), Failed> {
        let intent = &self.desired.intent;
        let is_watched = |name: &str| self.read(|cluster| cluster.disks.get(&intent.id).is_some_and(|disks| disks.contains_key(name)));
        if intent.reattach().is_none() && intent.vacated.0.is_empty() && self.read(|cluster| !cluster.disks.contains_key(&intent.id)) {
            return Ok(());
        }
        for volume in self.shared_volumes().await? {
            let (name, sharers) = (volume.name_any(), sharers_of(intent, &MarkedDisk::of(&volume).seen));
            let handle = volume.spec.as_ref().and_then(|spec| Some(spec.csi.as_ref()?.volume_handle.clone()));
            if self.settle_disk(volume, true).await? == DiskStep::Reclaim {
                continue;
            }
            // The tenant counts as absent when the watch shows no such PersistentVolume, so the watch must have shown it first.
            if !is_watched(&name) {
                return Err(errors::retry(format!("{} is not observed yet", what(&name))));
            }
            if intent.reattach().is_none_or(|reattach| !sharers.contains_key(reattach.peer.as_str())) {
                let clusters = sharers.into_keys().collect::<Vec<_>>().join(",");
                warn!(tenant = %intent.name, volume = name, handle, clusters, "a disk is kept, because another cluster may still name it");
            }
        }
        Ok(())
    }

    /// Reads the PersistentVolumes that have the tenant's label, and those of the volumes that its migration reattaches. The latter are
    /// protected even if their label was removed.
    async fn shared_volumes(&self) -> Result<Vec<PersistentVolume>, Failed> {
        let labelled = ListParams::default().labels(&format!("{DISK_LABEL}={}", self.desired.intent.id));
        let mut volumes = call("the PersistentVolumes of shared disks", self.persistent_volumes().list(&labelled)).await?.items;
        for name in self.desired.intent.reattached_volumes() {
            let Some(claim) = self.read_claim(name.as_str()).await? else { continue };
            let volume = self.volume_of_claim(&claim).await?;
            let unlisted = volume.filter(|volume| volumes.iter().all(|known| known.metadata.uid != volume.metadata.uid));
            volumes.extend(unlisted);
        }
        volumes.retain(|volume| MarkedDisk::of(volume).namespace == self.namespace);
        Ok(volumes)
    }

    async fn settle_disk(&self, volume: PersistentVolume, has_namespace: bool) -> Result<DiskStep, Failed> {
        let (intent, name) = (&self.desired.intent, volume.name_any());
        let step = disk_step(intent, &self.read(|cluster| disks::seen(cluster, &MarkedDisk::of(&volume))), has_namespace);
        match &step {
            DiskStep::Retain(sharers) => drop(self.retain(volume, sharers).await?),
            // Only the label can be missing here.
            DiskStep::Keep if marks::tenant_of(&volume).is_none() => {
                let sharers = MarkedDisk::of(&volume).seen.sharers;
                self.retain(volume, &sharers).await?;
            }
            DiskStep::Keep => {}
            DiskStep::Reclaim => {
                self.patch_volume(&name, marks::reclaim_patch(&volume)).await?;
                info!(tenant = %intent.name, volume = name, "no other cluster names a disk any more; its reclaim policy is restored");
            }
            DiskStep::Remove => {
                let same = Preconditions { uid: volume.metadata.uid, resource_version: volume.metadata.resource_version };
                let params = DeleteParams { preconditions: Some(same), ..DeleteParams::default() };
                call_opt(&what(&name), self.persistent_volumes().delete(&name, &params)).await?;
                info!(tenant = %intent.name, volume = name, "the PersistentVolume of a disk that another cluster uses is deleted; the disk stays");
            }
        }
        Ok(step)
    }

    /// Sets the reclaim policy `Retain`, records the other clusters, and returns the PersistentVolume as it was read afterwards. `volume`
    /// must just have been read.
    pub(super) async fn retain(&self, volume: PersistentVolume, sharers: &Sharers) -> Result<PersistentVolume, Failed> {
        let (tenant, name) = (self.desired.intent.id, volume.name_any());
        if marks::is_retained_for(&volume, tenant, sharers) {
            return Ok(volume);
        }
        self.patch_volume(&name, marks::retain_patch(&volume, tenant, sharers)).await?;
        let stored = call(&what(&name), self.persistent_volumes().get(&name)).await?;
        if stored.metadata.uid != volume.metadata.uid || !marks::is_retained_for(&stored, tenant, sharers) {
            return Err(Failed::Refused(format!(
                "{} does not keep the reclaim policy Retain: find the webhook or controller that changes it back",
                what(&name)
            )));
        }
        Ok(stored)
    }

    async fn patch_volume(&self, name: &str, patch: Value) -> Result<(), Failed> {
        call(&what(name), self.persistent_volumes().patch(name, &patch_as(MOVE_MANAGER), &Patch::Merge(patch))).await.map(drop)
    }
}
