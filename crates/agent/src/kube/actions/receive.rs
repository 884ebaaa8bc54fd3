//! Creates the volumes of a tenant that moves to this cluster, from the source's list of volumes.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::storage::v1::StorageClass;
use kube::Api;
use roadstead_class::{Manifest, TENANT_LABEL, VOLUME_LABEL};
use roadstead_core::model::Name;
use serde_json::json;
use tracing::warn;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::copies::volumes::MovingVolume;
use crate::kube::disks::Disk;
use crate::kube::errors;
use crate::kube::object::Extra;
use crate::kube::observe::ownership::was_created_for;
use crate::kube::record::{RecordedVolume, core_object};
use crate::kube::requests::call_opt;

/// How long an action waits for the copy to create a claim. The core then requests the action again.
const CLAIM_WAIT: Duration = Duration::from_secs(3);
/// How often the store is read during [`CLAIM_WAIT`].
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CLAIM: &str = "PersistentVolumeClaim";

impl TenantWork<'_> {
    /// Waits for a volume's claim. The target of a move calls this method instead of `make_volume`. The copy creates the claim only after
    /// the source has sent the size, because an unbound claim cannot grow.
    pub(super) async fn wait_for_volume(&self, name: &Name) -> Result<(), Failed> {
        let deadline = tokio::time::Instant::now() + CLAIM_WAIT;
        while self.live(&core_object(CLAIM, name.as_str())).is_none() && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Removes the volumes without a claim from the record, so that a restore can create them again.
    pub(crate) async fn forget_lost(&self, volumes: &[MovingVolume]) -> Result<(), Failed> {
        let known = self.read_record().await?;
        let mut record = known.clone();
        for MovingVolume { name, .. } in volumes {
            if self.get(&core_object(CLAIM, name)).await?.is_none() {
                record.volumes.remove(name);
            }
        }
        if record == known { Ok(()) } else { self.write_record(&record).await }
    }

    /// Records the claims that an earlier move or restore has created for the tenant. Returns whether any volume is recorded.
    pub(crate) async fn record_unfinished_copy(&self) -> Result<bool, Failed> {
        let known = self.read_record().await?;
        let mut record = known.clone();
        for volume in record.volumes.values_mut().filter(|volume| volume.uid.is_none()) {
            let is_own =
                |extra: &Extra| matches!(extra, Extra::Claim { tenant, awaits_disk: false, .. } if *tenant == Some(self.desired.intent.id));
            volume.uid =
                self.live(&core_object(CLAIM, &volume.claim)).filter(|claim| is_own(&claim.extra)).map(|claim| claim.uid.to_string());
        }
        if record != known {
            self.write_record(&record).await?;
        }
        Ok(record.volumes.values().any(|volume| volume.uid.is_some()))
    }

    /// Creates the missing claims. `storage` maps kinds of storage to StorageClasses.
    pub(crate) async fn receive_volumes(&self, volumes: &[MovingVolume], storage: &BTreeMap<String, String>) -> Result<(), Failed> {
        self.clear_way_for_operators(volumes).await?;
        for volume in volumes {
            match &volume.disk {
                Some(disk) => {
                    let disk = self.with_source(&volume.name, disk);
                    self.check_attachable(&volume.name, &disk).await?;
                    self.create_if_missing(volume, Some(&disk), storage).await?;
                    self.confirm_disk(&volume.name, &disk).await?;
                }
                None => {
                    self.check_may_overwrite(volume)?;
                    self.create_if_missing(volume, None, storage).await?;
                    self.record_origin(volume).await?;
                    self.grow_to_source(volume).await?;
                }
            }
        }
        self.record_kept(volumes).await
    }

    /// Creates the claim of a volume. A claim for a copy is at least as large as the source's volume. A claim for a disk has the disk's size.
    async fn create_if_missing(
        &self,
        volume: &MovingVolume,
        disk: Option<&Disk>,
        storage: &BTreeMap<String, String>,
    ) -> Result<(), Failed> {
        let of_class = self.desired.intent.volumes.iter().find(|of_class| of_class.name.as_str() == volume.name);
        let mut claim = match of_class {
            Some(of_class) => self.rendered_claim(&of_class.name)?.clone(),
            None if self.live(&core_object(CLAIM, &volume.name)).is_none() => self.kept_claim(volume, storage).await?,
            None => return Ok(()),
        };
        if disk.is_some() || of_class.is_some_and(|of_class| volume.bytes > of_class.size.0) {
            claim.body["spec"]["resources"]["requests"]["storage"] = volume.bytes.to_string().into();
        }
        if let Some(disk) = disk {
            claim.body["spec"]["accessModes"] = json!(volume.access_modes);
            disk.reserve(&mut claim.body, self.desired.intent.id);
        }
        match of_class {
            Some(of_class) => self.make_volume_with(&of_class.name, &claim).await,
            None => self.create_claim(&claim).await,
        }
    }

    /// A tenant that moves back reuses its old volume, which may be smaller than the source's volume. The move must also work with storage
    /// that cannot grow, so a refusal is only logged. If the data does not fit, the round fails.
    async fn grow_to_source(&self, volume: &MovingVolume) -> Result<(), Failed> {
        let id = core_object(CLAIM, &volume.name);
        let is_small =
            |extra: &Extra| matches!(extra, Extra::Claim { bytes, volume: bound, .. } if !bound.is_empty() && *bytes < volume.bytes);
        if self.live(&id).is_some_and(|live| is_small(&live.extra)) {
            match self.grow_claim(&id, volume.bytes).await {
                Err(Failed::Refused(why)) => warn!(tenant = %self.desired.intent.name, why, "a volume stays smaller than in the source"),
                grown => grown?,
            }
        }
        Ok(())
    }

    /// The claim for a volume that the class no longer contains.
    async fn kept_claim(&self, volume: &MovingVolume, storage: &BTreeMap<String, String>) -> Result<Manifest, Failed> {
        let class = match volume.kinds.iter().find_map(|kind| storage.get(kind)) {
            Some(class) => Some(class),
            None if self.has_storage_class(&volume.storage_class).await? => Some(&volume.storage_class),
            // Without a name, the API server adds the cluster's default StorageClass.
            None => storage.get(""),
        };
        let labels = json!({TENANT_LABEL: self.desired.intent.id.to_string(), VOLUME_LABEL: volume.name});
        let body = json!({
            "apiVersion": "v1", "kind": CLAIM, "metadata": {"name": volume.name, "labels": labels},
            "spec": {
                "accessModes": volume.access_modes, "storageClassName": class, "resources": {"requests": {"storage": volume.bytes.to_string()}},
            },
        });
        Ok(Manifest { id: core_object(CLAIM, &volume.name), body })
    }

    async fn has_storage_class(&self, name: &str) -> Result<bool, Failed> {
        let classes: Api<StorageClass> = Api::all(self.writer.client.clone());
        Ok(!name.is_empty() && call_opt(&format!("StorageClass/{name}"), classes.get(name)).await?.is_some())
    }

    /// Records the volumes that the class no longer contains, so that these volumes are counted and are included in the tenant's next move.
    /// Operators' claims get their labels and annotations instead.
    ///
    /// # Errors
    /// A claim is missing, or is unknown: it is not recorded and was not created for this migration. The data in an unknown claim must not
    /// be overwritten.
    pub(crate) async fn record_kept(&self, volumes: &[MovingVolume]) -> Result<(), Failed> {
        self.mark_claims(volumes).await?;
        let (intent, known) = (&self.desired.intent, self.read_record().await?);
        let mut record = known.clone();
        for MovingVolume { name, .. } in volumes.iter().filter(|volume| volume.marks.is_none()) {
            if intent.volumes.iter().any(|of_class| of_class.name.as_str() == name) {
                continue;
            }
            let claim = self.live(&core_object(CLAIM, name)).ok_or_else(|| errors::retry(format!("volume {name} does not exist")))?;
            if record.volumes.get(name).is_some_and(|volume| volume.uid.as_deref() == Some(&*claim.uid)) {
                continue;
            }
            if !was_created_for(&claim, intent.id, intent.epoch) {
                let why = format!("{CLAIM}/{name} exists already and is not the tenant's volume: delete it if its data is not needed");
                return Err(Failed::Refused(why));
            }
            // The claim's UID is recorded later, together with the secrets.
            record.volumes.insert(name.clone(), RecordedVolume { claim: name.clone(), uid: None });
        }
        if record == known { Ok(()) } else { self.write_record(&record).await }
    }
}
