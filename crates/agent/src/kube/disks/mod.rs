//! Disks that two clusters reach, and that are reattached instead of being copied (see [`roadstead_core::rules::shared_storage`]). Pure: the
//! requests are in `actions::shared_disks` and `actions::reattach`.
//!
//! 1. The source sets the disk's PersistentVolume to `Retain`, reads it back, and only then sends a [`Disk`] with its list of volumes.
//! 2. The target creates the claim, which names a PersistentVolume that does not exist yet. So no empty volume is ever provisioned for
//!    the claim, and nothing can attach the disk.
//! 3. The source sends the final round when the disk is attached to none of its nodes. The target then creates the PersistentVolume.
//! 4. The cluster that the tenant leaves deletes its namespace, then its PersistentVolume, and only then reports the tenant as absent.
//! 5. The other cluster restores the original reclaim policy.
//!
//! Modules in reading order: `marks` (what a shared PersistentVolume records), `cluster_tie` (disks that end with their cluster),
//! `description` (what the target needs to know about a disk).

pub(crate) mod marks;
mod cluster_tie;
mod description;

use roadstead_core::model::TenantId;
use roadstead_core::reconcile::{DiskSeen, DisksSeen, sharers_of};

pub(crate) use self::cluster_tie::may_be_tied;
pub(crate) use self::description::{Disk, backing};
use self::marks::MarkedDisk;
use super::object::Extra;
use super::observe::namespace::namespace_of;
use super::record::core_object;
use super::store::ClusterState;
use crate::interpreter::DesiredTenant;

/// The annotation of a claim whose data was copied from a shared disk: the UID of that disk's claim in the other cluster. It proves that
/// the two claims have different disks, and that the copy has replaced the shared disk. Only such a copy may be copied back into the disk.
pub(crate) const COPY_OF_ANNOTATION: &str = "roadstead.dev/copy-of";

/// Whether other clusters may name the disk of this PersistentVolume.
pub(crate) fn is_shared(cluster: &ClusterState, persistent_volume: &str) -> bool {
    cluster.disks.values().any(|disks| disks.contains_key(persistent_volume))
}

/// The shared disks of a tenant, as the watches last reported them.
pub(crate) fn observe(cluster: &ClusterState, desired: &DesiredTenant) -> DisksSeen {
    let namespace = namespace_of(desired);
    let marked = marked_disks(cluster, desired.intent.id, &namespace).map(|(_, disk)| seen(cluster, disk));
    let unmarked = desired.intent.reattached_volumes().iter().filter_map(|volume| unmarked_disk(cluster, &namespace, volume.as_str()));
    DisksSeen { shared: marked.chain(unmarked).collect(), has_waiting_claim: !waiting_claims(cluster, &namespace).is_empty() }
}

/// The disk of a volume, if the watch does not show its PersistentVolume. A manual change or a restore of the cluster may have removed the
/// label together with the policy `Retain`.
fn unmarked_disk(cluster: &ClusterState, namespace: &str, volume: &str) -> Option<DiskSeen> {
    let claim = cluster.object(cluster.namespaces.get(namespace)?, &core_object("PersistentVolumeClaim", volume))?;
    let Extra::Claim { volume: bound, awaits_disk: false, lost: false, .. } = &claim.extra else { return None };
    let is_unmarked = !bound.is_empty() && !is_shared(cluster, bound);
    is_unmarked.then(|| DiskSeen { volume: volume.to_owned(), is_in_use: !claim.deleting, ..DiskSeen::default() })
}

/// A warning about a disk that stays protected although its tenant does not move. Only an operator can find out whether the other clusters
/// have given this disk up.
pub(crate) fn warning(cluster: &ClusterState, desired: &DesiredTenant) -> Option<String> {
    let intent = &desired.intent;
    if intent.copy.is_some() || !cluster.disks.contains_key(&intent.id) {
        return None;
    }
    marked_disks(cluster, intent.id, &namespace_of(desired)).find_map(|(name, disk)| {
        let other = sharers_of(intent, &disk.seen).into_keys().next()?;
        Some(format!(
            "a purge would keep the disk of PersistentVolume {name}, because cluster {other} may still name it: unless that is an \
             old copy, see \"Release a disk\" in docs/guides/reattach-disks.md"
        ))
    })
}

/// The PersistentVolumes of a tenant's shared disks, with their names.
fn marked_disks<'a>(cluster: &'a ClusterState, tenant: TenantId, namespace: &str) -> impl Iterator<Item = (&'a String, &'a MarkedDisk)> {
    cluster.disks.get(&tenant).into_iter().flatten().filter(move |(_, disk)| disk.namespace == namespace)
}

/// Completes what a PersistentVolume records with the state of its claim.
pub(crate) fn seen(cluster: &ClusterState, disk: &MarkedDisk) -> DiskSeen {
    let claim = core_object("PersistentVolumeClaim", &disk.seen.volume);
    let claim = cluster.namespaces.get(&disk.namespace).and_then(|ns| cluster.object(ns, &claim));
    DiskSeen { is_in_use: claim.is_some_and(|claim| !claim.deleting && *claim.uid == *disk.claim_uid), ..disk.seen.clone() }
}

/// The names of a tenant's claims that wait for the PersistentVolume of a disk from another cluster.
pub(crate) fn waiting_claims(cluster: &ClusterState, namespace: &str) -> Vec<String> {
    let Some((ns, kind)) = cluster.namespaces.get(namespace).zip(cluster.kind_of("v1", "PersistentVolumeClaim")) else { return Vec::new() };
    let is_recorded = |name: &str| ns.recorded().is_some_and(|record| record.volumes.contains_key(name));
    let claims = ns.objects.get(&kind).into_iter().flatten();
    let waiting = claims
        .filter(|(name, claim)| matches!(claim.extra, Extra::Claim { awaits_disk: true, .. }) && !claim.deleting && is_recorded(name));
    waiting.map(|(name, _)| name.to_string()).collect()
}

/// Why the disks of an adopted tenant are copied. Admission recognises a tenant's PersistentVolume by the UID in its namespace's name.
pub(crate) const ADOPTED: &str = "agents may not change the PersistentVolumes of an adopted namespace";
