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

impl BackupPolicy {
    /// For how long each count of `keep` reaches back while the schedule is kept.
    pub(crate) fn lives(&self) -> [Millis; 3] {
        self.keep.periods().map(|(period, count)| Millis(period.max(self.every).0.saturating_mul(count.into())))
    }

    /// Whether `new` makes fewer backups, makes them elsewhere, or lets any expire sooner.
    pub(crate) fn is_weakened_by(&self, new: Option<&Self>) -> bool {
        let is_shorter = |new: &Self| new.lives().into_iter().zip(self.lives()).any(|(new, old)| new < old);
        new.is_none_or(|new| new.store != self.store || new.every > self.every || is_shorter(new))
    }
}

/// How many hours, days and weeks keep their last backup. Periods without a backup do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
}

impl Keep {
    pub(crate) const HOUR: Millis = Millis::from_secs(3600);
    pub(crate) const DAY: Millis = Millis(24 * Self::HOUR.0);
    pub(crate) const WEEK: Millis = Millis(7 * Self::DAY.0);

    pub(crate) fn periods(self) -> [(Millis, u32); 3] {
        [(Self::HOUR, self.hourly), (Self::DAY, self.daily), (Self::WEEK, self.weekly)]
    }
}
