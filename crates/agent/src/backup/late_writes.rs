//! Finds out whether restic has mistaken a file for unchanged.
//!
//! restic skips a file that has the same times as in the previous snapshot. But until Linux writes a changed page to the disk, further
//! writes through `mmap` change no time, and a snapshot of the disk may have the new time with the old data.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;

use super::format::Snapshot;
use super::restic::{Error, Restic};

/// By default, Linux begins to write a changed page after at most 35 s.
const WRITTEN_WITHIN: SignedDuration = SignedDuration::from_secs(45);
/// restic compares each of these names with each file, so reading all files is cheaper than a longer list.
const MAX_COMPARED: usize = 1000;

/// The path below the top folder and the size of files, by inode.
type Changed = BTreeMap<u64, (PathBuf, u64)>;

/// Whether a new snapshot has the content of the files that last changed around the volume's previous snapshot. `between` reaches from the
/// start of the tenant's last complete backup to that of the new snapshot.
pub(super) async fn are_saved(restic: &Restic<'_>, snapshot: &str, between: Range<Timestamp>) -> Result<bool, Error> {
    if last_changed(restic.folder, between.clone(), 1).await?.is_empty() {
        return Ok(true);
    }
    let all: Vec<Snapshot> = serde_json::from_slice(&restic.run(&["snapshots", "--no-lock"], &[]).await?)?;
    let find = |id: &str| all.iter().find(|it| it.id == id);
    let Some(parent) = &find(snapshot).ok_or_else(|| Error::of("the new snapshot is not listed"))?.parent else { return Ok(true) };
    let Some(ended) = find(parent).and_then(Snapshot::ended) else { return Ok(false) };
    let doubtful = last_changed(restic.folder, between.start..ended, MAX_COMPARED).await?;
    Ok(doubtful.is_empty() || doubtful.len() < MAX_COMPARED && are_equal(restic, snapshot, &doubtful).await?)
}

/// A dry run of a restore compares the files with the snapshot's hashes, and downloads no content.
async fn are_equal(restic: &Restic<'_>, snapshot: &str, files: &Changed) -> Result<bool, Error> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Summary {
        /// The size of the files that differ.
        total_bytes: u64,
        bytes_skipped: u64,
    }
    let included: Vec<_> = files.values().map(|(path, _)| format!("--include=/{}", pattern(path))).collect();
    let mut arguments = vec!["restore", "--no-lock", "--dry-run", "--overwrite=always", "--target=.", snapshot];
    arguments.extend(included.iter().map(String::as_str));
    let summary: Summary = serde_json::from_slice(&restic.run(&arguments, &[]).await?)?;
    Ok(summary.total_bytes == 0 && summary.bytes_skipped >= files.values().map(|(_, size)| size).sum())
}

/// A pattern of restic that matches this path.
fn pattern(path: &Path) -> String {
    let escaped = path.to_string_lossy().replace('\\', r"\\").replace('*', r"\*").replace('?', r"\?").replace('[', r"\[");
    escaped.replace(char::REPLACEMENT_CHARACTER, "*")
}

/// At most `max` files whose last change was within `time`, or so shortly before it that the change may not have reached the disk.
async fn last_changed(top: &Path, time: Range<Timestamp>, max: usize) -> Result<Changed, Error> {
    let (top, time) = (top.to_owned(), time.start.checked_sub(WRITTEN_WITHIN)?..time.end);
    let is_within = move |file: &fs::Metadata| {
        Timestamp::new(file.ctime(), file.ctime_nsec().try_into().unwrap_or_default()).is_ok_and(|changed| time.contains(&changed))
    };
    let walk = move || {
        let (mut folders, mut changed) = (vec![PathBuf::new()], Changed::new());
        while let Some(folder) = folders.pop() {
            for entry in unless_vanished(fs::read_dir(top.join(&folder)))?.into_iter().flatten() {
                let entry = entry?;
                match unless_vanished(entry.metadata())? {
                    Some(found) if found.is_dir() => folders.push(folder.join(entry.file_name())),
                    Some(found) if found.is_file() && found.len() > 0 && is_within(&found) => {
                        changed.insert(found.ino(), (folder.join(entry.file_name()), found.len()));
                    }
                    Some(_) | None => {}
                }
                if changed.len() >= max {
                    return Ok(changed);
                }
            }
        }
        Ok(changed)
    };
    tokio::task::spawn_blocking(walk).await?
}

fn unless_vanished<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(None) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_last_change_around_the_previous_backup_counts() {
        let volume = tempfile::tempdir().unwrap();
        fs::create_dir(volume.path().join("db")).unwrap();
        fs::write(volume.path().join("db/table"), "rows").unwrap();
        let at = Timestamp::from_second(fs::metadata(volume.path().join("db/table")).unwrap().ctime()).unwrap();
        let after = |seconds| at + SignedDuration::from_secs(seconds);
        for (time, count) in [(after(-9)..at, 0), (at..after(1), 1), (after(45)..after(99), 1), (after(46)..after(99), 0)] {
            let changed = last_changed(volume.path(), time, 9).await.unwrap();
            assert_eq!(Vec::from_iter(changed.into_values()), vec![("db/table".into(), 4); count]);
        }
    }
}
