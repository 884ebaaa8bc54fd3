//! The mark in the repository of a deleted tenant: a tiny snapshot with the revision of the deletion in its tag.

use std::path::Path;

use roadstead_core::model::{Incarnation, Revision};

use super::format::Snapshot;
use super::restic::{Error, NO_REPOSITORY, Repository, Restic};
use crate::failed::Failed;

/// The mark's file, and restic's host for its snapshot. No volume can have this name.
const MARK: &str = "tenant.deleted";

impl Snapshot {
    /// `None` unless this is a mark.
    pub(super) fn deletion(&self) -> Option<Revision> {
        let (incarnation, index) = self.tag("deleted")?.split_once('.')?;
        Some(Revision { incarnation: Incarnation(incarnation.parse().ok()?), index: index.parse().ok()? })
    }
}

impl Repository {
    pub(super) fn restic(&self) -> Restic<'_> {
        Restic { repository: self, folder: Path::new("/"), scratch: None }
    }

    pub(crate) async fn mark_deleted(&self, revision: Revision, may_create: bool) -> Result<(), Failed> {
        let (restic, tag) = (self.restic(), format!("deleted={}.{}", revision.incarnation.0, revision.index));
        let arguments = ["backup", "--stdin", "--stdin-filename", MARK, "--host", MARK, "--tag", &tag];
        match restic.run_locking(&arguments, tag.as_bytes()).await {
            Err(error) if error.code == Some(NO_REPOSITORY) && may_create => {
                restic.run(&["init"], &[]).await?;
                restic.run_locking(&arguments, tag.as_bytes()).await?
            }
            result => result?,
        };
        Ok(())
    }

    pub(crate) async fn remove_deletion_marks(&self) -> Result<(), Failed> {
        let listed = self.restic().run(&["snapshots", "--no-lock", "--host", MARK], &[]).await?;
        let marks: Vec<Snapshot> = serde_json::from_slice(&listed).map_err(Error::from)?;
        if !marks.is_empty() {
            let arguments = Vec::from_iter(["forget", "--"].into_iter().chain(marks.iter().map(|mark| mark.id.as_str())));
            self.restic().run_locking(&arguments, &[]).await?;
        }
        Ok(())
    }
}
