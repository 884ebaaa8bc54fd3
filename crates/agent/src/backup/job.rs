//! The steps of backups and restores that run beside the volumes: in a mover's pod, or in the agent of a local cluster.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::time::Duration;

use roadstead_core::model::Timestamp;
use roadstead_mover::Accepted;
use roadstead_seal::repository::key_text;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::format::{Files, MANIFEST, Snapshot};
use super::late_writes;
use super::restic::{DISCARD, Error, LOCKED, NO_REPOSITORY, Repository, Restic, WRONG_PASSWORD};
use super::unpack::{empty, unpack};
use crate::failed::Failed;

/// How long a tenant's writes wait for an upload without progress. restic shows none while it sends its last 80 MiB.
const STALL_WITH_LOCK: Duration = Duration::from_secs(180);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Job {
    /// Returns all snapshots.
    List {
        may_create: bool,
    },
    /// Writes a lock, and removes it.
    TryLock,
    /// Backs the volume up, and returns the description of its files.
    Save {
        volume: String,
        tag: String,
        /// Whether the tenant may delete files meanwhile.
        #[serde(default)]
        is_in_use: bool,
        /// Whether the tenant's writes wait for the end of the job.
        #[serde(default)]
        holds_writes: bool,
        /// When the tenant's previous backup began. Without it, files are read even if they seem unchanged.
        previous: Option<Timestamp>,
    },
    Commit {
        manifest: Value,
        tags: String,
    },
    /// Returns the manifest with this tag.
    Manifest(String),
    /// Restores this snapshot into a new folder of a scratch volume, and reads the files again.
    Verify(String),
    /// Deletes all data, and gives the repository a password that is kept nowhere.
    Erase {
        must_exist: bool,
    },
    /// Reads all data of this snapshot. restic checks the hash of each block.
    Read(String),
    /// Replaces everything in the volume.
    Fill(Files),
    /// Deletes everything in the volume.
    Empty,
    /// Deletes these snapshots, and the data that only they use.
    Forget(Vec<String>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Call {
    pub repository: Repository,
    pub job: Job,
    /// What the volume's storage need not hold.
    #[serde(default)]
    pub accepted: Accepted,
}

impl Call {
    pub(super) fn new(repository: Repository, job: Job) -> Self {
        Self { repository, job, accepted: Accepted::default() }
    }

    /// Dropping the future ends restic.
    ///
    /// # Errors
    /// restic fails, or the volume cannot be read or written.
    pub async fn run(&self, volume: Option<&Path>, scratch: Option<&Path>) -> Result<Value, Failed> {
        if volume.is_none() && matches!(self.job, Job::Save { .. } | Job::Fill(_) | Job::Empty | Job::Verify(_)) {
            return Err(Failed::Refused("the job names no volume".to_owned()));
        }
        let folder = volume.unwrap_or(Path::new("/"));
        let patience = if matches!(self.job, Job::Save { holds_writes: true, .. }) { STALL_WITH_LOCK } else { Duration::MAX };
        Ok(self.job.run(&Restic { repository: &self.repository, folder, scratch, accepted: self.accepted, patience }).await?)
    }
}

impl Job {
    pub(crate) fn writes_files(&self) -> bool {
        matches!(self, Self::Fill(_) | Self::Verify(_) | Self::Empty)
    }

    /// Jobs that only read take no lock, so they work with a full store too.
    async fn run(&self, restic: &Restic<'_>) -> Result<Value, Error> {
        match self {
            Self::List { may_create } => {
                return match restic.run(&["snapshots", "--no-lock"], &[]).await {
                    Err(error) if error.code == Some(NO_REPOSITORY) && *may_create => restic.repository.create().await.map(|()| json!([])),
                    listed => Ok(serde_json::from_slice(&listed?)?),
                };
            }
            Self::Save { volume, tag, is_in_use, previous, .. } => {
                return Ok(json!(save(restic, volume, tag, *is_in_use, *previous).await?));
            }
            Self::TryLock => drop(restic.run_locking(&["snapshots"], &[]).await?),
            Self::Manifest(tag) => return Ok(serde_json::from_slice(&manifest(restic, tag).await?)?),
            Self::Verify(snapshot) => {
                let folder = &restic.folder.join("trial");
                fs::create_dir_all(folder)?;
                unpack(&Restic { folder, ..*restic }, snapshot, &["--no-cache", "--verify"]).await?;
            }
            Self::Erase { must_exist } => match erase(restic).await {
                // The password opens no key any more.
                Err(error) if error.code == Some(WRONG_PASSWORD) || error.code == Some(NO_REPOSITORY) && !must_exist => {}
                result => result?,
            },
            Self::Commit { manifest, tags } => {
                let arguments = ["backup", "--stdin", "--stdin-filename", MANIFEST, "--host", MANIFEST, "--tag", tags];
                restic.run_locking(&arguments, manifest.to_string().as_bytes()).await?;
            }
            // The cache would hide damage in the store.
            Self::Read(snapshot) => drop(restic.run(&["dump", "--no-lock", "--no-cache", DISCARD, "--", snapshot, "/"], &[]).await?),
            Self::Fill(files) => fill(restic, files).await?,
            Self::Empty => fill(restic, &Files::default()).await?,
            Self::Forget(ids) => {
                let arguments: Vec<&str> = ["forget", "--prune", "--"].into_iter().chain(ids.iter().map(String::as_str)).collect();
                // The next backup tries again.
                restic
                    .run_locking(&arguments, &[])
                    .await
                    .map(drop)
                    .or_else(|error| if error.code == Some(LOCKED) { Ok(()) } else { Err(error) })?;
            }
        }
        Ok(Value::Null)
    }
}

async fn manifest(restic: &Restic<'_>, tag: &str) -> Result<Vec<u8>, Error> {
    match restic.run(&["dump", "--no-lock", "--host", MANIFEST, "--tag", tag, "latest", MANIFEST], &[]).await {
        // `latest` fails on any damaged snapshot, but a list leaves it out.
        Err(error) if error.is_of_other_snapshot() => {
            let listed = restic.run(&["snapshots", "--no-lock", "--host", MANIFEST, "--tag", tag], &[]).await?;
            let found = serde_json::from_slice::<Vec<Snapshot>>(&listed)?.pop().ok_or(error)?;
            restic.run(&["dump", "--no-lock", "--", &found.id, MANIFEST], &[]).await
        }
        result => result,
    }
}

fn top_of(volume: &Path) -> io::Result<[u32; 3]> {
    fs::metadata(volume).map(|top| [top.uid(), top.gid(), top.mode()])
}

async fn save(restic: &Restic<'_>, volume: &str, tag: &str, is_in_use: bool, previous: Option<Timestamp>) -> Result<Files, Error> {
    #[derive(Deserialize)]
    struct Summary {
        snapshot_id: String,
        total_bytes_processed: u64,
    }
    let (empty, began) = (Files { top: Some(top_of(restic.folder)?), ..Files::default() }, jiff::Timestamp::now());
    if fs::read_dir(restic.folder)?.next().is_none() {
        return Ok(empty);
    }
    // Files also vanish if the volume is unmounted.
    let identity = || fs::metadata(restic.folder).map(|top| (top.dev(), top.ino()));
    let before = identity()?;
    let back_up = |flag: &'static str| async move {
        // The volume's path changes with each pod, so the host alone finds the previous snapshot.
        let output = match restic.run_locking(&["backup", "--host", volume, "--group-by=host", "--tag", tag, flag, "."], &[]).await {
            Err(Error { usable: Some(output), .. }) if is_in_use && identity()? == before => output,
            result => result?,
        };
        Ok::<Summary, Error>(serde_json::from_slice(&output)?)
    };
    let files = |it: Summary| Files { snapshot: Some(it.snapshot_id), bytes: it.total_bytes_processed, ..empty };
    if let Some(previous) = previous {
        let between = jiff::Timestamp::from_millisecond(previous.0.try_into()?)?..began;
        match back_up("--").await {
            Ok(made)
                if matches!(timeout(restic.patience, late_writes::are_saved(restic, &made.snapshot_id, between)).await, Ok(Ok(true))) =>
            {
                return Ok(files(made));
            }
            Err(error) if !error.is_of_other_snapshot() => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    back_up("--force").await.map(files)
}

async fn erase(restic: &Restic<'_>) -> Result<(), Error> {
    let all: Vec<Snapshot> = serde_json::from_slice(&restic.run(&["snapshots", "--no-lock"], &[]).await?)?;
    restic.run(&["unlock", "--remove-all"], &[]).await?;
    if !all.is_empty() {
        restic.run(&Vec::from_iter(["forget", "--"].into_iter().chain(all.iter().map(|it| it.id.as_str()))), &[]).await?;
    }
    // An earlier attempt may have removed the snapshots, but not their data.
    restic.run(&["prune"], &[]).await?;
    // This replaces one key. A creation that could not delete the first key has left two.
    for _ in 0..2 {
        restic.run(&["key", "passwd", "--new-password-file=/dev/stdin"], key_text(rand::random()).as_bytes()).await?;
    }
    Ok(())
}

async fn fill(restic: &Restic<'_>, files: &Files) -> Result<(), Error> {
    let (folder, accepted) = (restic.folder.to_owned(), restic.accepted);
    let [owner, group, mode] = files.top.map_or_else(|| top_of(&folder), Ok)?;
    match &files.snapshot {
        Some(snapshot) => unpack(restic, snapshot, &[]).await?,
        None => empty(&folder).await?,
    }
    let finish = move || -> io::Result<()> {
        let (opened, top) = (File::open(&folder)?, fs::metadata(&folder)?);
        let unless = |is_accepted: bool| move |error: io::Error| if is_accepted { Ok(()) } else { Err(error) };
        if (top.uid(), top.gid()) != (owner, group) {
            chown(&folder, Some(owner), Some(group)).or_else(unless(accepted.owners))?;
        }
        // The top folder of a file server's export may belong to another user.
        fs::set_permissions(&folder, Permissions::from_mode(mode)).or_else(unless(accepted.modes || accepted.owners))?;
        Ok(rustix::fs::syncfs(opened)?)
    };
    Ok(tokio::task::spawn_blocking(finish).await??)
}
