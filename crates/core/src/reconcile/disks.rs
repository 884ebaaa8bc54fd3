//! Decides what to do with the PersistentVolumes of disks that other clusters may name too (see [`crate::model::shared_storage`]).
//!
//! Such a PersistentVolume lists these clusters, and has the reclaim policy `Retain` as long as the list is not empty. A cluster leaves the
//! list only if the intent proves that the cluster has given the disk up. So an outdated, restored or missing intent never deletes a disk.

use std::collections::BTreeMap;

use crate::model::intent::TenantIntent;
use crate::model::migration::Side;
use crate::model::{Revision, Role};

/// The other clusters that may have a PersistentVolume for a disk, by name, each with the latest migration that shared the disk with it.
pub type Sharers = BTreeMap<String, Revision>;

/// The PersistentVolume of a disk that is shared, or is about to be shared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskSeen {
    /// Name of the tenant's volume.
    pub volume: String,
    /// The clusters that the PersistentVolume lists.
    pub sharers: Sharers,
    /// Whether the reclaim policy is `Retain`.
    pub is_retained: bool,
    /// Whether the volume's claim exists, and is not being deleted.
    pub is_in_use: bool,
    /// Whether the PersistentVolume is being deleted.
    pub is_deleting: bool,
}

/// The shared disks of a tenant in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DisksSeen {
    /// The PersistentVolumes of shared disks.
    pub shared: Vec<DiskSeen>,
    /// Whether a claim waits for the PersistentVolume of a disk from another cluster.
    pub has_waiting_claim: bool,
}

/// What to do with the PersistentVolume of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskStep {
    /// Nothing.
    Keep,
    /// Set the reclaim policy to `Retain`, and list these clusters.
    Retain(Sharers),
    /// No other cluster names the disk any more: restore the original reclaim policy.
    Reclaim,
    /// The tenant has left this cluster: delete the PersistentVolume. The disk stays.
    Remove,
}

/// Decides what to do with the PersistentVolume of a disk. `has_namespace` means that the tenant's namespace still exists.
#[must_use]
pub fn disk_step(wanted: &TenantIntent, disk: &DiskSeen, has_namespace: bool) -> DiskStep {
    let sharers = sharers_of(wanted, disk);
    let is_removed = wanted.role == Role::Absent;
    if sharers.is_empty() {
        // If a tenant has lost its claim, the original policy would delete the only copy of the data.
        return if is_home(wanted) && (disk.is_in_use || is_removed) { DiskStep::Reclaim } else { DiskStep::Keep };
    }
    if !disk.is_retained || sharers != disk.sharers {
        return DiskStep::Retain(sharers);
    }
    // In a tenant's last cluster, the PersistentVolume stays, so that an operator can find the disk.
    let is_with_peer = wanted.reattach().is_some_and(|reattach| sharers.contains_key(reattach.peer.as_str()));
    if is_removed && !has_namespace && is_with_peer { DiskStep::Remove } else { DiskStep::Keep }
}

/// The clusters that may name a disk now.
#[must_use]
pub fn sharers_of(wanted: &TenantIntent, disk: &DiskSeen) -> Sharers {
    let mut sharers = disk.sharers.clone();
    if is_home(wanted) {
        sharers.retain(|cluster, migration| !wanted.vacated.covers(cluster, *migration));
    }
    if let (Some(copy), Some(reattach)) = (&wanted.copy, wanted.reattach())
        && wanted.reattaches(&disk.volume)
    {
        let known = sharers.entry(reattach.peer.to_string()).or_default();
        *known = copy.migration.max(*known);
    }
    sharers
}

/// Whether the tenant belongs to this cluster, or did when its migration began. Only such a cluster knows all sharers. A target may have
/// a PersistentVolume that a restore left behind, and the disk may have moved on to further clusters since.
fn is_home(wanted: &TenantIntent) -> bool {
    wanted.copy.as_ref().is_none_or(|copy| copy.side == Side::Source || copy.stage.is_switched())
}

/// Whether waiting claims may get their disks without a final round, which is missing after `confirm-stopped` and `forget`.
#[must_use]
pub fn may_bind_disks(wanted: &TenantIntent) -> bool {
    wanted.is_serving()
}

impl DisksSeen {
    /// Whether [`super::Action::SettleDisks`] has anything to do.
    pub(super) fn need_action(&self, wanted: &TenantIntent, has_namespace: bool) -> bool {
        let needs_action = |disk: &DiskSeen| match disk_step(wanted, disk, has_namespace) {
            DiskStep::Keep => false,
            DiskStep::Remove => !disk.is_deleting,
            DiskStep::Retain(_) | DiskStep::Reclaim => true,
        };
        (self.has_waiting_claim && may_bind_disks(wanted)) || self.shared.iter().any(needs_action)
    }

    /// A volume that keeps a tenant without a namespace from counting as absent.
    pub(super) fn left_over(&self, wanted: &TenantIntent) -> Option<&str> {
        self.shared.iter().find(|disk| disk_step(wanted, disk, false) != DiskStep::Keep).map(|disk| disk.volume.as_str())
    }
}
