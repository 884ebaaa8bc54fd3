//! Reads a repository with the restic of this process's own machine or container.

use std::collections::BTreeSet;

use prost::Message;
use roadstead_api::v1;
use roadstead_core::model::backup::Point;

use super::format::{Manifest, Snapshot, backup_tag, parsed};
use super::job::{Call, Job};
use super::restic::Repository;
use crate::failed::Failed;

/// What the placement service knew of a tenant at the time of a backup.
#[derive(Debug)]
pub struct Saved {
    pub tenant: v1::Tenant,
    pub class: v1::Class,
    pub secrets: Vec<v1::SavedSecret>,
}

impl Repository {
    /// All backups, newest last.
    ///
    /// # Errors
    /// restic fails.
    pub async fn list(self) -> Result<BTreeSet<Point>, Failed> {
        let all: Vec<Snapshot> = parsed(Call { repository: self, job: Job::List { may_create: false } }.run(None, None).await?)?;
        Ok(all.iter().filter_map(Snapshot::point).collect())
    }

    /// # Errors
    /// restic fails, or the backup is damaged.
    pub async fn saved(self, point: &Point) -> Result<Saved, Failed> {
        let manifest: Manifest = parsed(Call { repository: self, job: Job::Manifest(backup_tag(point)) }.run(None, None).await?)?;
        let (declared, unreadable) = (manifest.intact()?.declared, |error: prost::DecodeError| Failed::Refused(error.to_string()));
        Ok(Saved {
            tenant: Message::decode(&*declared.tenant.0).map_err(unreadable)?,
            class: Message::decode(&*declared.class.0).map_err(unreadable)?,
            secrets: declared
                .given
                .into_iter()
                .map(|(name, (_, values))| v1::SavedSecret { name, keys: values.into_keys().collect() })
                .collect(),
        })
    }
}
