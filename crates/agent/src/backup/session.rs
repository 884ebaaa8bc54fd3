//! Whole backups and restores of one tenant, for every kind of cluster.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::model::backup::{Backups, CANNOT_SAVE, Cause, Consistency, Keep, Point};
use roadstead_core::model::{Epoch, Millis, Revision};
use roadstead_core::reconcile::backup::expired;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::format::{Contents, Declared, Files, Manifest, Original, Snapshot, backup_tag, manifest_tags, parsed};
use super::job::{Call, Job};
use super::restic::Repository;
use super::turn::Turn;
use crate::failed::Failed;

/// After this time, the snapshots of a backup without a manifest are deleted. Until then, another cluster may still complete it.
const ABANDONED_AFTER: Millis = Millis::from_secs(24 * 3600);

/// The size of the files in each volume of a backup, apart from the volumes that had no storage yet.
pub type Sizes = BTreeMap<String, u64>;

/// The volumes and secrets of one tenant.
#[tonic::async_trait]
pub trait TenantData: Send {
    /// Lists what the tenant has. A lost volume or secret is an error unless it `may_be_damaged`.
    async fn read(&mut self, may_be_damaged: bool) -> Result<Contents, Failed>;
    /// Makes the volumes of an unfinished copy the tenant's own, if the cluster tells them apart. Returns true if it may have found any.
    async fn take_unfinished_copy(&mut self) -> Result<bool, Failed> {
        Ok(false)
    }
    /// Makes the listed volumes readable. If the tenant may write, as `Live` says, uses its hook and snapshots. Returns what that achieves.
    async fn hold(&mut self, consistency: Consistency, turn: &Turn) -> Result<Consistency, Failed>;
    /// Whether a listed volume has no storage yet, so that [`Self::hold`] or [`Self::receive`] has left it out.
    fn is_blank(&self, _volume: &str) -> bool {
        false
    }
    /// Whether a hook holds the tenant's writes back until [`Self::release`].
    fn holds_writes(&self) -> bool {
        false
    }
    /// Ends the hook after the files were read.
    async fn release(&mut self) -> Result<(), Failed>;
    /// Lets calls reach empty, temporary volumes with these names. Returns false if the cluster cannot make them.
    async fn use_scratch(&mut self, volumes: Vec<String>) -> Result<bool, Failed>;
    /// Creates the volumes that are missing or lost, makes all of them writable, and writes the secrets. Returns the tenant's volumes that
    /// `contents` lacks. A later class version has added them.
    async fn receive(&mut self, contents: &Contents, sizes: &Sizes, original: Option<Original>) -> Result<Vec<String>, Failed>;
    /// Returns the note beside the volumes about the last restore. If it is the first text of `change`, it atomically becomes the second.
    async fn swap_note(&mut self, change: Option<(&str, &str)>) -> Result<String, Failed>;
    /// Runs a call where it reaches this volume.
    async fn run(&mut self, volume: Option<&str>, call: Call) -> Result<Value, Failed>;
}

pub(crate) struct Session {
    data: Box<dyn TenantData>,
    repository: Repository,
    turn: Turn,
}

impl Session {
    pub(crate) fn new(data: Box<dyn TenantData>, repository: Repository, turn: Turn) -> Self {
        Self { data, repository, turn }
    }

    /// Uses another repository from now on.
    pub(crate) fn switch_to(&mut self, repository: Repository) {
        self.repository = repository;
    }

    async fn run<T: DeserializeOwned>(&mut self, volume: Option<&str>, job: Job) -> Result<T, Failed> {
        self.repository.await_creation().await;
        parsed(self.data.run(volume, Call::new(self.repository.clone(), job)).await?)
    }

    /// Makes a backup, and sets the size and the consistency of `point`. Returns the claims that are left out.
    pub(crate) async fn back_up(&mut self, point: &mut Point, declared: Declared, known: &Backups) -> Result<Vec<String>, Failed> {
        let (contents, mut files) = (self.data.read(point.cause == Cause::Replaced).await?, BTreeMap::<_, Files>::new());
        if known.newest.is_none() {
            self.run::<Value>(None, Job::List { may_create: true }).await?;
        }
        // A hook must not hold writes back again for a store that still fails.
        if known.failure.is_some() && point.consistency == Consistency::Live {
            self.run::<()>(None, Job::TryLock).await?;
        }
        point.consistency = self.data.hold(point.consistency, &self.turn).await?;
        let is_in_use = matches!(point.consistency, Consistency::Live | Consistency::Hook);
        // After a clock was set back, the times of files prove nothing.
        let previous =
            known.newest.as_ref().filter(|newest| point.cause != Cause::Replaced && newest.time < point.time).map(|newest| newest.time);
        let (holds_writes, turn) = (self.data.holds_writes(), self.turn.clone());
        let save = async {
            for volume in contents.volumes.keys() {
                let job = Job::Save { volume: volume.clone(), tag: backup_tag(point), is_in_use, holds_writes, previous };
                let saved = if self.data.is_blank(volume) { Files::default() } else { self.run(Some(volume), job).await? };
                files.insert(volume.clone(), saved);
            }
            Ok::<_, Failed>(())
        };
        if holds_writes { turn.keep_during(save).await } else { save.await }?;
        self.data.release().await?;
        // restic does not write a block again that the store has, even a damaged one.
        if point.cause != Cause::Scheduled || known.may_be_damaged() {
            self.read(&files).await?;
        }
        point.bytes = files.values().map(|files| files.bytes).sum();
        let manifest = Manifest { declared, contents, files, tag: backup_tag(point) };
        self.run::<()>(None, Job::Commit { manifest: json!(manifest), tags: manifest_tags(point) }).await?;
        Ok(manifest.contents.left_out)
    }

    pub(crate) async fn list(&mut self) -> Result<Vec<Point>, Failed> {
        let all: Vec<Snapshot> = self.run(None, Job::List { may_create: false }).await?;
        Ok(all.iter().filter_map(Snapshot::point).collect())
    }

    /// The last backup of data with which the tenant went on.
    pub(crate) async fn newest(&mut self) -> Result<Option<Point>, Failed> {
        Ok(self.list().await?.into_iter().filter(|point| point.cause != Cause::Replaced).max())
    }

    /// Fails if the newest backup is from a later place of the tenant. A backup of the outdated data would hide it.
    pub(crate) async fn check_not_outdated(&mut self, own: Epoch) -> Result<(), Failed> {
        let Some(newest) = self.newest().await? else { return Ok(()) };
        let why = "its data is outdated, because its newest backup is from a later place: `roadstead restore` brings that backup, and \
                   `roadstead backup` keeps the present data";
        if self.declared(&newest).await?.epoch > own { Err(Failed::Refused(why.to_owned())) } else { Ok(()) }
    }

    /// What the placement service knew at the time of a backup.
    pub(crate) async fn declared(&mut self, point: &Point) -> Result<Declared, Failed> {
        Ok(self.manifest(point).await?.declared)
    }

    /// Deletes what has expired now that `newest` exists.
    pub(crate) async fn prune(&mut self, newest: &Point, keep: Keep, pinned_below: Revision) -> Result<(), Failed> {
        if newest.revision < pinned_below {
            return Ok(());
        }
        let snapshots: Vec<Snapshot> = self.run(None, Job::List { may_create: false }).await?;
        let all: Vec<Point> = snapshots.iter().filter_map(Snapshot::point).collect();
        let key = |point: &Point| (point.revision, point.time);
        let complete: BTreeSet<_> = all.iter().map(key).collect();
        let old: BTreeSet<_> = expired(&all, newest, keep, pinned_below).into_iter().map(key).collect();
        let goes = |backup| old.contains(&backup) || !complete.contains(&backup) && newest.time.since(backup.1) > ABANDONED_AFTER;
        let ids: Vec<String> = snapshots.iter().filter(|it| it.backup().is_some_and(goes)).map(|it| it.id.clone()).collect();
        if ids.is_empty() { Ok(()) } else { self.run(None, Job::Forget(ids)).await }
    }

    /// Reads every byte of a backup, which must have all volumes of its class. Then tries a write, so that no tenant stops in vain.
    pub(crate) async fn check(&mut self, point: &Point) -> Result<(), Failed> {
        let files = self.manifest(point).await?.files;
        self.read(&files).await?;
        self.run(None, Job::TryLock).await.map_err(|why| Failed::Refused(format!("{CANNOT_SAVE}: {why}")))
    }

    async fn read(&mut self, volumes: &BTreeMap<String, Files>) -> Result<(), Failed> {
        for files in volumes.values() {
            let Some(snapshot) = files.snapshot.clone() else { continue };
            let read = self.run::<()>(None, Job::Read(snapshot)).await;
            read.map_err(|why| Failed::Refused(format!("it cannot be read, and `restic check --read-data` may show a repair: {why}")))?;
        }
        Ok(())
    }

    /// Overwrites the tenant's volumes and generated secrets, unless the restore with this id has done so. An earlier agent may have
    /// reported that already, and the tenant would start in the middle of a second attempt.
    pub(crate) async fn write(&mut self, id: Revision, epoch: Epoch, point: &Point) -> Result<Declared, Failed> {
        let Manifest { declared, contents, files, .. } = self.manifest(point).await?;
        let (writing, written) = (format!("writing {epoch} {:x}", rand::random::<u64>()), format!("written {id}"));
        let found = self.data.swap_note(None).await?;
        if found != written {
            self.note(&found, &writing).await?;
            let sizes =
                files.iter().filter(|(_, files)| files.top.is_some()).map(|(volume, files)| (volume.clone(), files.bytes)).collect();
            let later = self.data.receive(&contents, &sizes, declared.original()).await?.into_iter().map(|volume| (volume, Job::Empty));
            let filled = files.into_iter().filter(|(volume, _)| !self.data.is_blank(volume));
            let jobs: Vec<_> = filled.map(|(volume, files)| (volume, Job::Fill(files))).chain(later).collect();
            for (volume, job) in jobs {
                self.note(&writing, &writing).await?;
                self.run::<()>(Some(&volume), job).await?;
            }
            self.note(&writing, &written).await?;
        }
        Ok(declared)
    }

    /// Whether the cluster has volumes with other data than a restore has written. `has_volumes` may lack those of an unfinished copy.
    pub(crate) async fn finds_data(&mut self, id: Revision, epoch: Epoch, has_volumes: bool) -> Result<bool, Failed> {
        let note = self.data.swap_note(None).await?;
        // The note of an earlier epoch does not count: another cluster may have written to a shared disk since.
        let is_writing = note.starts_with(&format!("writing {epoch} "));
        Ok(note != format!("written {id}") && (self.data.take_unfinished_copy().await? || has_volumes) && !is_writing)
    }

    async fn note(&mut self, old: &str, new: &str) -> Result<(), Failed> {
        let is_own = self.data.swap_note(Some((old, new))).await? == old;
        if is_own { Ok(()) } else { Err(Failed::Refused("another agent of its cluster writes the backup".to_owned())) }
    }

    /// Restores a backup into scratch volumes, and compares the files with their hashes. Without such volumes, only reads it.
    pub(crate) async fn verify(&mut self, point: &Point) -> Result<(), Failed> {
        let mut files = self.manifest(point).await?.files;
        files.retain(|_, files| files.snapshot.is_some());
        if files.is_empty() || !self.data.use_scratch(files.keys().cloned().collect()).await? {
            return self.read(&files).await;
        }
        for (volume, snapshot) in files.into_iter().filter_map(|(volume, files)| Some((volume, files.snapshot?))) {
            self.run::<()>(Some(&volume), Job::Verify(snapshot)).await?;
        }
        Ok(())
    }

    pub(crate) async fn erase(&mut self, known: &Backups) -> Result<(), Failed> {
        self.run(None, Job::Erase { must_exist: known.newest.is_some() }).await
    }

    async fn manifest(&mut self, point: &Point) -> Result<Manifest, Failed> {
        self.run::<Manifest>(None, Job::Manifest(backup_tag(point))).await?.intact()
    }
}
