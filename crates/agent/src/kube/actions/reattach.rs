//! Brings a disk from the source to the target: describes it, lets a claim wait for it, and binds the claim. `kube::disks` lists the steps.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Secret};
use k8s_openapi::api::storage::v1::{CSINode, VolumeAttachment};
use kube::api::{ListParams, Patch, PostParams};
use kube::{Api, ResourceExt};
use roadstead_core::reconcile::{DiskSeen, sharers_of};
use serde_json::json;
use tokio::time::Instant;
use tracing::info;

use super::shared_disks::what;
use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::copies::{MOVE_MANAGER, MovingVolume};
use crate::kube::disks::marks::{DISK_LABEL, MarkedDisk};
use crate::kube::disks::{self, COPY_OF_ANNOTATION, Disk};
use crate::kube::errors;
use crate::kube::object::Extra;
use crate::kube::object::labels::DISK_ANNOTATION;
use crate::kube::record::core_object;
use crate::kube::requests::{call, call_opt, patch_as};

/// How long one attempt waits for Kubernetes to bind a claim. The next attempt waits again.
const BIND_WAIT: Duration = Duration::from_secs(5);
/// How often a claim or a PersistentVolume is read during [`BIND_WAIT`].
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The phase of a claim, and of a PersistentVolume, that are bound to each other.
const BOUND: &str = "Bound";

impl TenantWork<'_> {
    /// In the source: keeps the disk of a claim from being deleted, and describes the disk.
    pub(crate) async fn offer_disk(&self, claim: &PersistentVolumeClaim) -> Result<Disk, Failed> {
        let (intent, name) = (&self.desired.intent, claim.name_any());
        let volume = self.volume_of_claim(claim).await?.filter(|volume| is_bound_to(volume, claim));
        let volume = volume.ok_or_else(|| errors::retry(format!("volume {name} has no PersistentVolume")))?;
        let mut sharers = sharers_of(intent, &MarkedDisk::of(&volume).seen);
        let volume = self.retain(volume, &sharers).await?;
        sharers.retain(|cluster, _| intent.reattach().is_none_or(|reattach| reattach.peer.as_str() != cluster));
        Disk::of(&volume, sharers).ok_or_else(|| Failed::Refused(format!("no CSI driver serves volume {name}: abort the migration")))
    }

    /// In the source: lets the API server confirm that no node has attached the disk of any of these claims. The tenant's stop does not prove
    /// this, because it ignores the nodes on which a holder mounts other volumes.
    pub(crate) async fn check_detached(&self, claims: &[&PersistentVolumeClaim]) -> Result<(), Failed> {
        let attachments: Api<VolumeAttachment> = Api::all(self.writer.client.clone());
        for attachment in call("VolumeAttachments", attachments.list(&ListParams::default())).await? {
            let attached = attachment.spec.source.persistent_volume_name.as_ref();
            let has_it = |claim: &&&PersistentVolumeClaim| {
                attached.is_some() && claim.spec.as_ref().and_then(|spec| spec.volume_name.as_ref()) == attached
            };
            if let Some(claim) = claims.iter().find(has_it) {
                let (volume, node, name) = (claim.name_any(), &attachment.spec.node_name, attachment.name_any());
                return Err(errors::retry(format!("volume {volume} is still attached to node {node} (VolumeAttachment/{name})")));
            }
        }
        Ok(())
    }

    /// In the target: checks that a node can attach a disk, so that the tenant is not stopped in vain.
    pub(super) async fn check_attachable(&self, volume: &str, disk: &Disk) -> Result<(), Failed> {
        let (client, all, driver) = (&self.writer.client, ListParams::default(), disk.driver());
        let refused = |why: String| Err(Failed::Refused(format!("volume {volume} cannot be attached: {why}, or move with --volumes copy")));
        let mut with_driver = call("CSINodes", Api::<CSINode>::all(client.clone()).list(&all)).await?.items;
        with_driver.retain(|node| node.spec.drivers.iter().any(|known| known.name == driver));
        let nodes = call("nodes", Api::<Node>::all(client.clone()).list_metadata(&all)).await?;
        let has_driver = |name: &Option<String>| with_driver.iter().any(|node| node.metadata.name == *name);
        if !nodes.iter().any(|node| has_driver(&node.metadata.name) && disk.fits_node(node.labels())) {
            return refused(format!("no node in the disk's zone has the driver {driver}; add such a node"));
        }
        for (namespace, name) in disk.secrets() {
            let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
            // The tenant's own secrets arrive together with the disk.
            if namespace != self.namespace && call_opt(&format!("Secret/{name}"), secrets.get_metadata(name)).await?.is_none() {
                return refused(format!("its driver needs the Secret {namespace}/{name}; create it"));
            }
        }
        Ok(())
    }

    /// In the target: the description of a disk, with the source among the clusters that may name the disk.
    pub(super) fn with_source(&self, volume: &str, disk: &Disk) -> Disk {
        let seen = DiskSeen { volume: volume.to_owned(), sharers: disk.sharers.clone(), ..DiskSeen::default() };
        let mut disk = disk.clone();
        disk.sharers = sharers_of(&self.desired.intent, &seen);
        disk
    }

    /// In the target: checks that the claim of a volume waits for this disk, or has it already, as after an earlier move. In the latter case,
    /// also keeps the disk from being deleted.
    pub(super) async fn confirm_disk(&self, name: &str, disk: &Disk) -> Result<(), Failed> {
        let claim = self.read_claim(name).await?.ok_or_else(|| errors::retry(format!("volume {name} does not exist")))?;
        match self.volume_of_claim(&claim).await? {
            None if self.waits_for(&claim, disk) => {
                // An orphan leaves its PersistentVolume behind, and group snapshots fail for a disk that has two.
                let own = ListParams::default().labels(&format!("{DISK_LABEL}={}", self.desired.intent.id));
                let all = call("PersistentVolumes", self.persistent_volumes().list(&own)).await?;
                all.iter().filter(|volume| disk.is_named_by(volume)).try_for_each(|volume| check_not_left_over(volume, &claim))?;
                self.annotate_claim(name, DISK_ANNOTATION, Some(&json!(disk).to_string())).await
            }
            Some(volume) if disk.is_named_by(&volume) => {
                check_not_left_over(&volume, &claim)?;
                let mut sharers = MarkedDisk::of(&volume).seen.sharers;
                for (cluster, migration) in &disk.sharers {
                    let known = sharers.entry(cluster.clone()).or_default();
                    *known = (*migration).max(*known);
                }
                self.retain(volume, &sharers).await.map(drop)
            }
            None | Some(_) => Err(Failed::Refused(format!("volume {name} exists already, and has another disk: abort the migration"))),
        }
    }

    /// Whether other clusters may name the disk of a claim.
    pub(crate) fn has_shared_disk(&self, claim: &PersistentVolumeClaim) -> bool {
        let volume = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
        volume.is_some_and(|volume| self.read(|cluster| disks::is_shared(cluster, volume)))
    }

    /// In the target: refuses to copy into a shared disk, unless the source's volume is a copy of that disk. Any other volume may have the
    /// same disk, because a restore can make the service forget that two clusters share a disk.
    pub(super) fn check_may_overwrite(&self, MovingVolume { name, copy_of, .. }: &MovingVolume) -> Result<(), Failed> {
        let Some(claim) = self.live(&core_object("PersistentVolumeClaim", name)) else { return Ok(()) };
        let Extra::Claim { awaits_disk, volume, .. } = &claim.extra else { return Ok(()) };
        let is_original = copy_of.as_deref() == Some(&*claim.uid);
        // A lost cluster never gives a disk up, and a restore saves what it overwrites.
        let is_saved = self.desired.intent.refill.is_some();
        if *awaits_disk || (!is_original && !is_saved && self.read(|cluster| disks::is_shared(cluster, volume))) {
            return Err(Failed::Refused(format!(
                "volume {name} has a disk that another cluster may use, so nothing is copied into it: abort the migration, and move again"
            )));
        }
        Ok(())
    }

    /// In the target: records that a volume is a copy of a shared disk, so that the tenant can return to that disk.
    pub(super) async fn record_origin(&self, volume: &MovingVolume) -> Result<(), Failed> {
        let Some(uid) = &volume.shared_claim else { return Ok(()) };
        self.annotate_claim(&volume.name, COPY_OF_ANNOTATION, Some(uid)).await
    }

    /// Gives each claim that waits for a disk its PersistentVolume. The tenant must be stopped in the cluster that the disks come from.
    pub(super) async fn bind_waiting_claims(&self) -> Result<(), Failed> {
        for name in self.read(|cluster| disks::waiting_claims(cluster, &self.namespace)) {
            self.bind_claim(&name).await?;
        }
        Ok(())
    }

    /// Creates the PersistentVolume of a claim that waits for a disk, and waits until the claim is bound.
    pub(crate) async fn bind_claim(&self, name: &str) -> Result<(), Failed> {
        let claim = self.read_claim(name).await?.ok_or_else(|| errors::retry(format!("volume {name} does not exist")))?;
        if let Some(text) = claim.annotations().get(DISK_ANNOTATION) {
            let disk = serde_json::from_str::<Disk>(text).ok().filter(|disk| self.waits_for(&claim, disk));
            let disk = disk.ok_or_else(|| Failed::Refused(format!("the annotation {DISK_ANNOTATION} of claim {name} was changed")))?;
            self.create_volume(&claim, &disk).await?;
            let is_bound = |volume: PersistentVolume| volume.status.is_some_and(|status| status.phase.as_deref() == Some(BOUND));
            until_bound(name, || async { Ok(self.volume_of_claim(&claim).await?.is_some_and(is_bound)) }).await?;
            // This change also makes Kubernetes examine the claim at once, instead of within 15 s.
            self.annotate_claim(name, DISK_ANNOTATION, None).await?;
        }
        let is_bound = |claim: PersistentVolumeClaim| claim.status.is_some_and(|status| status.phase.as_deref() == Some(BOUND));
        until_bound(name, || async { Ok(self.read_claim(name).await?.is_some_and(is_bound)) }).await
    }

    async fn create_volume(&self, claim: &PersistentVolumeClaim, disk: &Disk) -> Result<(), Failed> {
        if let Some(volume) = self.volume_of_claim(claim).await? {
            return check_not_left_over(&volume, claim);
        }
        let (intent, params) = (&self.desired.intent, PostParams { field_manager: Some(MOVE_MANAGER.to_owned()), ..PostParams::default() });
        let name = disk.volume_name(intent.id);
        let volume = serde_json::from_value(disk.persistent_volume(intent.id, claim));
        let volume = volume.map_err(|error| Failed::Refused(format!("{}: {error}", what(&name))))?;
        call(&what(&name), self.persistent_volumes().create(&params, &volume)).await?;
        info!(tenant = %intent.name, volume = name, "a disk from another cluster has its PersistentVolume");
        Ok(())
    }

    fn waits_for(&self, claim: &PersistentVolumeClaim, disk: &Disk) -> bool {
        claim.spec.as_ref().and_then(|spec| spec.volume_name.as_ref()) == Some(&disk.volume_name(self.desired.intent.id))
    }

    /// Sets or removes an annotation of a claim.
    async fn annotate_claim(&self, name: &str, key: &str, value: Option<&str>) -> Result<(), Failed> {
        let patch = Patch::Merge(json!({"metadata": {"annotations": {key: value}}}));
        call(&format!("PersistentVolumeClaim/{name}"), self.claims().patch(name, &patch_as(MOVE_MANAGER), &patch)).await.map(drop)
    }
}

fn is_bound_to(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    claim.uid().is_some_and(|uid| uid == MarkedDisk::of(volume).claim_uid)
}

/// Refuses a PersistentVolume that belongs to an earlier claim, or is being deleted.
fn check_not_left_over(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Result<(), Failed> {
    if is_bound_to(volume, claim) && volume.metadata.deletion_timestamp.is_none() {
        return Ok(());
    }
    let name = what(&volume.name_any());
    Err(Failed::Refused(format!("{name} is left from an earlier move: check that its reclaim policy is Retain, and delete it")))
}

async fn until_bound<F: Future<Output = Result<bool, Failed>>>(claim: &str, is_bound: impl Fn() -> F) -> Result<(), Failed> {
    let deadline = Instant::now() + BIND_WAIT;
    while !is_bound().await? {
        if Instant::now() > deadline {
            return Err(errors::retry(format!("Kubernetes has not bound claim {claim} to its disk yet")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
