//! The mark in a repository that a tenant has left: a tiny snapshot with the revision and the cause in its tags.

use std::path::Path;

use roadstead_core::model::{Incarnation, Revision};
use roadstead_mover::Accepted;

use super::format::Snapshot;
use super::restic::{Error, NO_REPOSITORY, Repository, Restic};
use crate::failed::Failed;

/// The mark's file, and restic's host for its snapshot. No volume can have this name.
const MARK: &str = "tenant.deleted";

/// Why a repository gets no more backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    Deleted,
    /// The store with this name has the tenant's later backups.
    ContinuedIn(String),
}

/// A mark as a repository has it.
#[derive(Clone, Debug)]
pub struct Mark {
    pub ending: Ending,
    /// When it was written, by the clock of the tenant's cluster.
    pub time: jiff::Timestamp,
}

impl Snapshot {
    /// `None` unless this is a mark. A backup with a later revision makes the mark void.
    pub(super) fn mark(&self) -> Option<(Revision, Mark)> {
        let (incarnation, index) = self.tag("deleted")?.split_once('.')?;
        let revision = Revision { incarnation: Incarnation(incarnation.parse().ok()?), index: index.parse().ok()? };
        let ending = self.tag("continued").map_or(Ending::Deleted, |store| Ending::ContinuedIn(store.to_owned()));
        Some((revision, Mark { ending, time: self.time.parse().unwrap_or_default() }))
    }
}

impl Repository {
    pub(super) fn restic(&self) -> Restic<'_> {
        Restic {
            repository: self,
            folder: Path::new("/"),
            scratch: None,
            accepted: Accepted::default(),
            patience: std::time::Duration::MAX,
        }
    }

    pub(crate) async fn mark(&self, ending: &Ending, revision: Revision, may_create: bool) -> Result<(), Failed> {
        self.await_creation().await;
        let (restic, mut tag) = (self.restic(), format!("deleted={}.{}", revision.incarnation.0, revision.index));
        if let Ending::ContinuedIn(store) = ending {
            tag += &format!(",continued={store}");
        }
        let arguments = ["backup", "--stdin", "--stdin-filename", MARK, "--host", MARK, "--tag", &tag];
        match restic.run_locking(&arguments, tag.as_bytes()).await {
            Err(error) if error.code == Some(NO_REPOSITORY) && may_create => {
                self.create().await?;
                restic.run_locking(&arguments, tag.as_bytes()).await?
            }
            result => result?,
        };
        Ok(())
    }

    pub(crate) async fn remove_deletion_marks(&self) -> Result<(), Failed> {
        self.await_creation().await;
        let listed = self.restic().run(&["snapshots", "--no-lock", "--host", MARK], &[]).await?;
        let marks: Vec<Snapshot> = serde_json::from_slice(&listed).map_err(Error::from)?;
        if !marks.is_empty() {
            let arguments = Vec::from_iter(["forget", "--"].into_iter().chain(marks.iter().map(|mark| mark.id.as_str())));
            self.restic().run_locking(&arguments, &[]).await?;
        }
        Ok(())
    }
}
