//! Where backups are kept, how often they are made, and for how long they stay.

use serde::{Deserialize, Serialize};

use crate::model::secret::PublicKey;
use crate::model::{Millis, Name, Revision, Shape};

/// A bucket or folder with one repository for each tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreSpec {
    pub shape: Shape,
    pub name: Name,
    /// In the notation of restic.
    pub location: String,
    /// The Secret with restic's variables, in the agent's own namespace. A folder needs none.
    pub credentials: Option<Name>,
    /// The jurisdiction of the data; empty if it is unknown.
    pub residency: String,
    /// Its private half opens all repositories, and the provider keeps it outside of the fleet.
    pub recovery_key: PublicKey,
}

impl StoreSpec {
    #[must_use]
    pub fn is_folder(&self) -> bool {
        self.location.starts_with('/')
    }

    /// The value of restic's `--repo`.
    #[must_use]
    pub fn location_of(&self, repository: &str) -> String {
        format!("{}/{repository}", self.location.trim_end_matches('/'))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Store {
    pub spec: StoreSpec,
    pub changed: Revision,
}

/// What a class or a tenant asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPolicy {
    /// The time between two verifications.
    #[serde(with = "crate::model::grown::in_shape")]
    pub verify: Option<Millis>,
    pub store: Name,
    pub every: Millis,
    pub keep: Keep,
}

/// How many hours, days and weeks keep their last backup. Periods without a backup do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
}
