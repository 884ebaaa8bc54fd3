//! What protects a tenant's existing backups. Requires [`FeatureLevel::KEPT_BACKUPS`](crate::model::FeatureLevel::KEPT_BACKUPS).

use serde::{Deserialize, Serialize};

use super::{BackupPolicy, Repository, StoreSpec};
use crate::model::{Name, Principal, Revision, Shape, Timestamp};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    pub shape: Shape,
    /// The class version to which a restore has returned the tenant, and the policy that the tenant keeps in place of that version's.
    pub policy: Option<((Name, String), BackupPolicy)>,
    pub hold: Option<Hold>,
    /// The last client that has weakened the policy, and when.
    pub weakened_by: Option<(Principal, Timestamp)>,
    /// The size of the last backup before the backups became almost empty.
    pub shrunk_from: Option<u64>,
}

/// Keeps backups from expiring after a change of their policy that no operator has ordered, or after a wrong clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The hold covers the backups with a lower revision.
    pub below: Revision,
    /// In replicated time, so that no cluster's clock ends the hold.
    pub until: Timestamp,
}

/// A tenant's last backup that was dated in the future. Its date stays wrong when the wall clock reaches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Misdated {
    pub(crate) shape: Shape,
    pub(crate) dated: Timestamp,
    /// When the placement service learned of the backup, by the leader's wall clock.
    pub(crate) reported: Timestamp,
}

/// The repository that a change of the store has left behind. The agent marks it, so that no recovery takes its stale data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftRepository {
    pub shape: Shape,
    /// A copy, because an operator may delete the store before the mark is written.
    pub store: StoreSpec,
    pub repository: Repository,
    /// Whether the tenant has made no backup there since its return from the store, so that the repository may not exist.
    pub is_unwritten: bool,
    pub continued_in: Name,
    /// The entry that recorded the first backup in the other store, and its replicated time.
    pub revision: Revision,
    pub time: Timestamp,
}

impl Kept {
    /// Holds the backups from before a change for as long as `old` keeps any backup.
    pub(crate) fn hold(&mut self, old: &BackupPolicy, change: Revision, now: Timestamp) {
        self.hold_until(change, now.after(old.lives().into_iter().max().unwrap_or_default()));
    }

    /// An earlier hold is never shortened.
    pub(crate) fn hold_until(&mut self, below: Revision, until: Timestamp) {
        let earlier = self.hold.unwrap_or(Hold { below, until });
        self.hold = Some(Hold { below: below.max(earlier.below), until: until.max(earlier.until) });
    }
}
