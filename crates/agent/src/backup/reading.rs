//! Reads a repository with the restic of this process's own machine or container.

use std::collections::BTreeSet;

use prost::Message;
use roadstead_api::v1;
use roadstead_core::model::backup::Point;

use super::deletion::Mark;
use super::format::{Manifest, Snapshot, backup_tag, parsed};
use super::job::{Call, Job};
use super::restic::{Error, NO_REPOSITORY, Repository, WRONG_PASSWORD};
use crate::failed::Failed;

/// What the placement service knew of a tenant at the time of a backup.
#[derive(Debug, Default)]
pub struct Saved {
    pub tenant: v1::Tenant,
    pub class: v1::Class,
    pub secrets: Vec<v1::SavedSecret>,
    /// The value of `tenant.uid` in the class.
    pub data_uid: String,
    /// The names of the repositories from before the tenant's returns from the store, the latest first.
    pub inherited: Vec<String>,
    /// `None` in the backups of older agents.
    pub store: Option<v1::BackupStore>,
}

/// What a store has under the name of a repository.
#[derive(Debug)]
pub enum Survey {
    Missing,
    /// The password does not open it.
    Erased,
    Readable {
        backups: BTreeSet<Point>,
        /// Whether a snapshot cannot be read, so that a backup or a mark may be missing.
        is_damaged: bool,
        /// The mark that has followed the last backup.
        mark: Option<Mark>,
    },
}

impl Repository {
    /// # Errors
    /// restic fails for another cause than those of [`Survey`].
    pub async fn survey(&self) -> Result<Survey, Failed> {
        let (listed, is_damaged) = match self.restic().run_noting_damage(&["snapshots", "--no-lock"], &[]).await {
            Err(error) if error.code == Some(NO_REPOSITORY) => return Ok(Survey::Missing),
            Err(error) if error.code == Some(WRONG_PASSWORD) => return Ok(Survey::Erased),
            listed => listed?,
        };
        let all: Vec<Snapshot> = serde_json::from_slice(&listed).map_err(Error::from)?;
        let backups: BTreeSet<Point> = all.iter().filter_map(Snapshot::point).collect();
        let mark = all.iter().filter_map(Snapshot::mark).rfind(|(ended, _)| backups.iter().all(|point| point.revision <= *ended));
        Ok(Survey::Readable { backups, is_damaged, mark: mark.map(|(_, mark)| mark) })
    }

    /// All backups, newest last.
    ///
    /// # Errors
    /// restic fails.
    pub async fn list(self) -> Result<BTreeSet<Point>, Failed> {
        let all: Vec<Snapshot> = parsed(Call::new(self, Job::List { may_create: false }).run(None, None).await?)?;
        Ok(all.iter().filter_map(Snapshot::point).collect())
    }

    /// # Errors
    /// restic fails, or the backup is damaged.
    pub async fn saved(self, point: &Point) -> Result<Saved, Failed> {
        let manifest: Manifest = parsed(Call::new(self, Job::Manifest(backup_tag(point))).run(None, None).await?)?;
        let (declared, unreadable) = (manifest.intact()?.declared, |error: prost::DecodeError| Failed::Refused(error.to_string()));
        let tenant = v1::Tenant::decode(&*declared.tenant.0).map_err(unreadable)?;
        Ok(Saved {
            data_uid: declared.data_uid.unwrap_or_else(|| tenant.uid.clone()),
            inherited: declared.inherited,
            store: v1::BackupStore::decode(&*declared.store.0).ok().filter(|store| store.spec.is_some()),
            tenant,
            class: Message::decode(&*declared.class.0).map_err(unreadable)?,
            secrets: declared
                .given
                .into_iter()
                .map(|(name, (_, values))| v1::SavedSecret { name, keys: values.into_keys().collect() })
                .collect(),
        })
    }
}
