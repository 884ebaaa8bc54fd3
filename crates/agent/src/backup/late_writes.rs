//! Finds the files that restic would mistake for unchanged.
//!
//! restic skips a file that has the same times as in the previous snapshot. But until Linux writes a changed page to the disk, further
//! writes through `mmap` change no time, and a snapshot of the disk may have the new time with the old data.

use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::{fs, io};

use super::format::Snapshot;
use super::restic::{Error, Restic};

/// By default, Linux begins to write a changed page after at most 35 s.
const WRITTEN_WITHIN_S: i64 = 45;

/// Whether the last change of any file was so close to the volume's previous backup that this backup may have missed a part of it.
pub(super) async fn may_be_missed(restic: &Restic<'_>, volume: &str) -> Result<bool, Error> {
    let all: Vec<Snapshot> = serde_json::from_slice(&restic.run(&["snapshots", "--no-lock", "--host", volume], &[]).await?)?;
    let Some((began, ended)) = all.last().and_then(Snapshot::seconds) else { return Ok(true) };
    let folder = restic.folder.to_owned();
    Ok(tokio::task::spawn_blocking(move || has_change_in(folder, &(began - WRITTEN_WITHIN_S..=ended))).await?.unwrap_or(true))
}

fn has_change_in(top: PathBuf, seconds: &RangeInclusive<i64>) -> io::Result<bool> {
    let mut folders = vec![top];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            match entry.metadata() {
                Ok(found) if found.is_dir() => folders.push(entry.path()),
                Ok(found) if found.is_file() && seconds.contains(&found.ctime()) => return Ok(true),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_last_change_around_the_previous_backup_counts() {
        let volume = tempfile::tempdir().unwrap();
        fs::create_dir(volume.path().join("db")).unwrap();
        let at = fs::File::create(volume.path().join("db/table")).unwrap().metadata().unwrap().ctime();
        let found = [0..=at - 1, at..=at, at + 1..=i64::MAX].map(|seconds| has_change_in(volume.path().into(), &seconds).unwrap());
        assert_eq!(found, [false, true, false]);
    }
}
