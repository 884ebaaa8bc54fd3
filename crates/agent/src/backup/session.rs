//! Whole backups and restores of one tenant, for every kind of cluster.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::model::backup::{Backups, Cause, Keep, Point};
use roadstead_core::model::{Millis, Revision};
use roadstead_core::reconcile::backup::expired;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::format::{Contents, Declared, Files, Manifest, Snapshot, backup_tag, manifest_tags};
use super::job::{Call, Job};
use super::restic::Repository;
use crate::failed::Failed;

/// After this time, the snapshots of a backup without a manifest are deleted. Until then, another cluster may still complete it.
const ABANDONED_AFTER: Millis = Millis::from_secs(24 * 3600);

/// The volumes and secrets of one tenant.
#[tonic::async_trait]
pub trait TenantData: Send {
    /// Lists what the tenant has, and makes its volumes readable. A lost volume or secret is an error unless it `may_be_damaged`.
    async fn read(&mut self, may_be_damaged: bool) -> Result<Contents, Failed>;
    /// Creates the volumes that are missing or lost, makes all of them writable, and writes the secrets.
    async fn receive(&mut self, contents: &Contents) -> Result<(), Failed>;
    /// Runs a call where it reaches this volume.
    async fn run(&mut self, volume: Option<&str>, call: Call) -> Result<Value, Failed>;
}

pub(crate) struct Session {
    data: Box<dyn TenantData>,
    repository: Repository,
    /// The snapshots from before the last backup.
    earlier: Vec<Snapshot>,
}

fn parsed<T: DeserializeOwned>(answer: Value) -> Result<T, Failed> {
    // The text of the error could quote a secret.
    serde_json::from_value(answer)
        .map_err(|_| Failed::Refused("the backup has a format that this agent does not know: upgrade it".to_owned()))
}

/// All backups, newest last. Runs restic in this process's own container.
pub(crate) async fn list(repository: Repository) -> Result<BTreeSet<Point>, Failed> {
    let all: Vec<Snapshot> = parsed(Call { repository, job: Job::List { may_create: false } }.run(None, None).await?)?;
    Ok(all.iter().filter_map(Snapshot::point).collect())
}

impl Session {
    pub(crate) fn new(data: Box<dyn TenantData>, repository: Repository) -> Self {
        Self { data, repository, earlier: Vec::new() }
    }

    async fn run<T: DeserializeOwned>(&mut self, volume: Option<&str>, job: Job) -> Result<T, Failed> {
        parsed(self.data.run(volume, Call { repository: self.repository.clone(), job }).await?)
    }

    /// Makes a backup, and sets the size of `point`. Returns the claims that are left out.
    pub(crate) async fn back_up(&mut self, point: &mut Point, declared: Declared, known: &Backups) -> Result<Vec<String>, Failed> {
        let (contents, mut files) = (self.data.read(point.cause == Cause::Replaced).await?, BTreeMap::<_, Files>::new());
        self.earlier = self.run(None, Job::List { may_create: known.newest.is_none() }).await?;
        for volume in contents.volumes.keys() {
            files.insert(volume.clone(), self.run(Some(volume), Job::Save { volume: volume.clone(), tag: backup_tag(point) }).await?);
        }
        // restic does not write a block again that the store has, even a damaged one.
        if point.cause != Cause::Scheduled || known.may_be_damaged() {
            self.read(&files).await?;
        }
        point.bytes = files.values().map(|files| files.bytes).sum();
        let manifest = Manifest { declared, contents, files };
        self.run::<()>(None, Job::Commit { manifest: json!(manifest), tags: manifest_tags(point) }).await?;
        Ok(manifest.contents.left_out)
    }

    /// The last backup of data with which the tenant went on.
    pub(crate) async fn newest(&mut self) -> Result<Option<Point>, Failed> {
        let all: Vec<Snapshot> = self.run(None, Job::List { may_create: false }).await?;
        Ok(all.iter().filter_map(Snapshot::point).filter(|point| point.cause != Cause::Replaced).max())
    }

    /// Deletes what has expired with the backup that this session has made.
    pub(crate) async fn prune(&mut self, newest: &Point, keep: Keep, pinned_below: Revision) -> Result<(), Failed> {
        let all: Vec<Point> = self.earlier.iter().filter_map(Snapshot::point).chain([newest.clone()]).collect();
        let key = |point: &Point| (point.revision, point.time);
        let complete: BTreeSet<_> = all.iter().map(key).collect();
        let old: BTreeSet<_> = expired(&all, newest, keep, pinned_below).into_iter().map(key).collect();
        let goes = |backup| old.contains(&backup) || !complete.contains(&backup) && newest.time.since(backup.1) > ABANDONED_AFTER;
        let ids: Vec<String> = self.earlier.iter().filter(|it| it.backup().is_some_and(goes)).map(|it| it.id.clone()).collect();
        if ids.is_empty() { Ok(()) } else { self.run(None, Job::Forget(ids)).await }
    }

    /// Reads every byte of a backup, which must have all volumes of its class.
    pub(crate) async fn check(&mut self, point: &Point) -> Result<(), Failed> {
        let files = self.manifest(point).await?.files;
        self.read(&files).await
    }

    async fn read(&mut self, volumes: &BTreeMap<String, Files>) -> Result<(), Failed> {
        for files in volumes.values() {
            let Some(snapshot) = files.snapshot.clone() else { continue };
            let read = self.run::<()>(None, Job::Read(snapshot)).await;
            read.map_err(|why| Failed::Refused(format!("it cannot be read, and `restic check --read-data` may show a repair: {why}")))?;
        }
        Ok(())
    }

    /// Overwrites the tenant's volumes and generated secrets.
    pub(crate) async fn write(&mut self, point: &Point) -> Result<Declared, Failed> {
        let Manifest { declared, contents, files } = self.manifest(point).await?;
        self.data.receive(&contents).await?;
        for (volume, files) in files {
            self.run::<()>(Some(&volume), Job::Fill(files)).await?;
        }
        Ok(declared)
    }

    async fn manifest(&mut self, point: &Point) -> Result<Manifest, Failed> {
        let manifest: Manifest = self.run(None, Job::Manifest(backup_tag(point))).await?;
        if manifest.contents.is_damaged {
            return Err(Failed::Refused("this backup lacks a volume or secret that was lost: read its files with restic".to_owned()));
        }
        Ok(manifest)
    }
}
