//! What the two sides of a move do with the list of volumes, apart from copying data.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim};
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use roadstead_core::model::Name;
use roadstead_core::model::shared_storage::{Backing, VolumeFacts};
use roadstead_core::reconcile::Action;

use super::volumes::{self, MovingVolume};
use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::actions::TenantWork;
use crate::kube::cluster::KubeInterpreter;
use crate::kube::observe::namespace::namespace_of;
use crate::kube::record::Record;
use crate::kube::requests::call;
use crate::kube::{disks, errors};

/// Why the disks of operators are copied.
const OF_OPERATOR: &str = "an operator may delete its claims, and their disks with them";

impl KubeInterpreter {
    /// In the source: the list of volumes for the target. Disks that are reattached are protected from deletion before they are listed.
    ///
    /// # Errors
    /// A claim that would not move has appeared since the move was checked, or a disk cannot be protected. With `is_final`, also if such a
    /// disk is still attached to a node.
    pub async fn offer_volumes(&self, desired: &DesiredTenant, is_final: bool) -> Result<Vec<MovingVolume>, Failed> {
        let (record, claims) = self.record_and_claims(desired).await?;
        if desired.intent.adoption.is_some() && !desired.intent.reattached_volumes().is_empty() {
            return Err(Failed::Refused(format!("{}: abort the move, and give --volumes copy", disks::ADOPTED)));
        }
        let (of_operators, uncopied) = volumes::of_operators(desired, &record, &claims, &self.move_settings()?.storage)?;
        if of_operators.iter().any(|volume| desired.intent.reattaches(&volume.name)) {
            return Err(Failed::Refused(format!("{OF_OPERATOR}: abort the move, and give --volumes copy")));
        }
        if let Some(name) = uncopied.first() {
            return Err(Failed::Refused(format!(
                "cannot copy claim {name}: the class does not declare it. Save its data and delete the claim. Or abort and move again with --leave \
                 {name} (not possible while moving back)"
            )));
        }
        let mut listed = volumes::list(&record, &desired.intent.volumes, &claims, &self.move_settings()?.storage)?;
        let (work, mut reattached) = (TenantWork::new(&self.writer, desired), Vec::new());
        for volume in &mut listed {
            let claim = claim_of(&claims, &volume.name)?;
            if desired.intent.reattaches(&volume.name) {
                volume.disk = Some(work.offer_disk(claim).await?);
                reattached.push(claim);
            } else if work.has_shared_disk(claim) {
                volume.shared_claim = claim.uid();
            }
        }
        if is_final && !reattached.is_empty() {
            work.check_detached(&reattached).await?;
        }
        Ok([listed, of_operators].concat())
    }

    /// In the target: creates the missing claims. Claims for disks that are reattached stay unbound until [`Self::bind_disks`].
    ///
    /// # Errors
    /// The list contradicts the intent, a disk cannot be attached in this cluster, or a claim cannot be created.
    pub async fn receive_volumes(&self, desired: &DesiredTenant, volumes: &[MovingVolume]) -> Result<(), Failed> {
        let settings = self.move_settings()?;
        for MovingVolume { name, disk, .. } in volumes {
            if disk.is_some() != desired.intent.reattaches(name) {
                let why =
                    format!("the two agents disagree whether volume {name} is copied: give both the same version, and abort the migration");
                return Err(Failed::Refused(why));
            }
            if let Some(driver) =
                disk.as_ref().map(|disk| disk.driver()).filter(|driver| settings.shared_drivers.iter().all(|own| own != driver))
            {
                return Err(Failed::Refused(format!("volume {name} needs `roadstead join CLUSTER --shared-storage {driver} --apply`")));
            }
        }
        TenantWork::new(&self.writer, desired).receive_volumes(volumes, &settings.storage).await
    }

    /// In the target: gives the claims of reattached disks their PersistentVolumes. `volumes` must be the list of a final round.
    ///
    /// # Errors
    /// Another agent has acted on a newer intent, or a claim is not bound yet.
    pub async fn bind_disks(&self, desired: &DesiredTenant, volumes: &[MovingVolume]) -> Result<(), Failed> {
        let work = TenantWork::new(&self.writer, desired);
        for volume in volumes {
            if volume.disk.is_some() {
                self.shared.fence.allows(&Action::SettleDisks).await?;
                work.bind_claim(&volume.name).await?;
            }
        }
        Ok(())
    }

    /// In the source: what stores each volume of the tenant.
    pub(crate) async fn describe_volumes(&self, desired: &DesiredTenant) -> Result<Vec<VolumeFacts>, Failed> {
        let (record, claims) = self.record_and_claims(desired).await?;
        let (work, mut facts) = (TenantWork::new(&self.writer, desired), Vec::new());
        let storage = &self.move_settings()?.storage;
        let (of_operators, _) = volumes::of_operators(desired, &record, &claims, storage)?;
        for MovingVolume { name, bytes, marks, .. } in [volumes::list(&record, &[], &claims, storage)?, of_operators].concat() {
            let volume = work.volume_of_claim(claim_of(&claims, &name)?).await?;
            let mut backing = match volume {
                Some(volume) => disks::backing(&volume, &self.node_labels_for(&volume).await?),
                None => Backing::Unbound,
            };
            if let Backing::Disk { cluster_tie, .. } = &mut backing
                && let Some(why) = marks.map(|_| OF_OPERATOR).or(desired.intent.adoption.as_ref().map(|_| disks::ADOPTED))
            {
                *cluster_tie = Some(why.to_owned());
            }
            facts.extend(Name::new(&name).ok().map(|name| VolumeFacts { name, bytes, backing }));
        }
        Ok(facts)
    }

    /// The labels of any node, if they can show that a volume's disk ends with its cluster.
    async fn node_labels_for(&self, volume: &PersistentVolume) -> Result<BTreeMap<String, String>, Failed> {
        if !volume.spec.as_ref().and_then(|spec| spec.csi.as_ref()).is_some_and(|csi| disks::may_be_tied(&csi.driver)) {
            return Ok(BTreeMap::new());
        }
        let nodes = call("nodes", Api::<Node>::all(self.writer.client.clone()).list_metadata(&ListParams::default().limit(1))).await?;
        Ok(nodes.into_iter().find_map(|node| node.metadata.labels).unwrap_or_default())
    }

    /// The tenant's record, and all claims in its namespace.
    pub(super) async fn record_and_claims(&self, desired: &DesiredTenant) -> Result<(Record, Vec<PersistentVolumeClaim>), Failed> {
        let namespace = namespace_of(desired);
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(self.writer.client.clone(), &namespace);
        let claims = call("the tenant's claims", claims.list(&ListParams::default())).await?.items;
        let record = self.writer.store.read().namespaces.get(&namespace).and_then(|ns| ns.recorded().cloned());
        Ok((record.ok_or_else(|| errors::retry("the tenant's volumes are not known yet"))?, claims))
    }
}

fn claim_of<'a>(claims: &'a [PersistentVolumeClaim], volume: &str) -> Result<&'a PersistentVolumeClaim, Failed> {
    claims.iter().find(|claim| claim.name_any() == volume).ok_or_else(|| errors::retry(format!("volume {volume} does not exist")))
}
