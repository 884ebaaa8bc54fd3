//! Moves without a copy. If both clusters of a move reach the storage of a volume, the target attaches the same disk.
//!
//! Users know this as `--volumes hand-over`. The code says that the volume is *reattached*, because "hand over" already names the record
//! of a switch in the tenant's namespace. Requires [`crate::model::FeatureLevel::HAND_OVER`].
//!
//! A migration that reattaches disks has the usual stages. In `Reserve`, the source reports its volumes, and the leader chooses the way of
//! each volume once. The choice also applies to every return.
//!
//! While two clusters may name a disk, both keep it from being deleted. Only proof ends this protection: the other cluster has reported
//! that its PersistentVolume is gone ([`Vacated`]). A restore can lose such a proof. The disk is then kept for too long, and never deleted
//! too early. [`crate::reconcile::disk_step`] has the rules for agents.

mod storage;
mod volume;
mod record;
mod command;

pub use command::{Chosen, ObservedVolumes, StorageAsk, StorageCommand};
pub use record::{ReattachIntent, Vacated, VolumePlan};
pub use storage::{MAX_DRIVER_BYTES, MAX_SHARED_STORAGES, SharedStorage, is_driver_name};
pub use volume::{Backing, Choice, DiskReach, MAX_DISK_ZONES, REATTACH_TIME, VolumeFacts, Way};

pub(crate) use record::Reattachment;
pub(crate) use storage::ClusterStorage;
