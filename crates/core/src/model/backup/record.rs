//! What the state knows of a tenant's backups. It has only the newest one: the repository is the list.

use serde::{Deserialize, Serialize};

use super::{Erasure, Extras, Point, Verification};
use crate::model::secret::{PublicKey, Resealed, Sealed};
use crate::model::{ClusterId, Name, Revision, Timestamp};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backups {
    #[serde(with = "crate::model::grown::in_shape")]
    pub extras: Extras,
    /// When the tenant first had a policy, or last woke with all of its data in a backup, by the wall clock.
    pub since: Timestamp,
    pub repository: Option<Repository>,
    pub newest: Option<Point>,
    /// The last request for a backup. A point with this revision or a later one answers it.
    pub requested: Revision,
    /// The revision and the error of the last attempt, if it has failed.
    pub failure: Option<(Revision, String)>,
    /// Points below this revision never expire, because the tenant went on without their data.
    pub pinned_below: Revision,
    /// The last restore.
    pub restore: Option<Restore>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    pub store: Name,
    /// The folder in the store. The recovery key derives the password from this name.
    pub name: String,
    /// The password, encrypted for the tenant's clusters.
    pub copies: Vec<Sealed>,
}

impl Repository {
    #[must_use]
    pub fn copy_for(&self, key: PublicKey) -> Option<&Sealed> {
        self.copies.iter().find(|copy| copy.key == key)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The entry that began it.
    pub id: Revision,
    pub began: Timestamp,
    pub point: Point,
    /// No caller has chosen `point`, so a newer backup in the repository takes its place. A cut-off cluster or a restored service causes those.
    pub wants_newest: bool,
    pub stage: RestoreStage,
    /// The cluster whose volumes may be overwritten, because their data is saved.
    pub saved_in: Option<ClusterId>,
    /// Why the restore was aborted, or why its last attempt to write has failed.
    pub error: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStage {
    /// The tenant runs, and its agent reads the whole backup.
    Check,
    /// The tenant is stopped. Its agent backs the present data up, and reads that backup too.
    Save,
    /// The volumes are overwritten. From here on, only another restore leads back.
    Write,
    Done,
    /// No data was changed.
    Aborted,
}

/// What an agent reports. It repeats each piece until [`Backups::lacks`] is false for the record in its intent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum News {
    /// A name and a password for a new repository. It replaces one with backups only when it has a backup itself.
    Repository(Repository),
    /// A copy of the password of the repository with this name.
    Key(String, Sealed),
    /// A backup in the repository with this name.
    Made(String, Point),
    Failed(Revision, String),
    /// A stage of the restore with this id has ended. `Write` returns the backup's given secrets, encrypted for the agent's own cluster.
    Stage(Revision, RestoreStage, Result<Vec<Resealed>, String>),
    Verified(Verification),
    Erased(Erasure),
}

impl Backups {
    /// The restore that has not ended.
    #[must_use]
    pub fn restoring(&self) -> Option<&Restore> {
        self.restore.as_ref().filter(|restore| !matches!(restore.stage, RestoreStage::Done | RestoreStage::Aborted))
    }

    /// The request for an erasure that has no result yet.
    #[must_use]
    pub fn erasing(&self) -> Option<Revision> {
        self.extras.erasure.as_ref().filter(|it| it.result.is_none()).map(|it| it.request)
    }

    #[must_use]
    pub fn failed_verification(&self) -> Option<&Verification> {
        self.extras.verified.as_ref().filter(|it| !it.error.is_empty())
    }

    /// Whether a verification or a restore has failed, and nothing has refuted that.
    #[must_use]
    pub fn may_be_damaged(&self) -> bool {
        self.failed_verification().is_some()
            || self.failure.is_some() && self.restore.as_ref().is_some_and(|restore| restore.stage == RestoreStage::Aborted)
    }

    /// Whether a report would change this record.
    #[must_use]
    pub fn lacks(&self, news: &News) -> bool {
        let named = |name: &String| self.repository.as_ref().filter(|known| known.name == *name);
        match news {
            News::Repository(new) => self.restoring().is_none() && self.repository.as_ref().is_none_or(|known| known.store != new.store),
            News::Key(name, copy) => named(name).is_some_and(|known| known.copy_for(copy.key).is_none()),
            News::Made(name, point) => named(name).is_some() && self.newest.as_ref() < Some(point),
            News::Failed(revision, why) => self.failure.as_ref().is_none_or(|known| (&known.0, &known.1) != (revision, why)),
            News::Verified(new) => self.extras.verified.as_ref() < Some(new),
            News::Erased(new) => self.erasing() == Some(new.request),
            News::Stage(id, stage, result) => {
                self.restoring().is_some_and(|it| (it.id, it.stage) == (*id, *stage) && result.as_ref().err() != Some(&it.error))
            }
        }
    }
}
