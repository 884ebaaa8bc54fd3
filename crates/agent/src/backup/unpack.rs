//! Replaces the content of a folder with the files of a snapshot.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};

use serde::Deserialize;
use tokio::task::spawn_blocking;

use super::restic::{Error, Restic};
use crate::folders::{VOLUME_FILE, make_writable, mount_inside, remove};

/// The smallest hole.
const BLOCK: [u8; 4096] = [0; 4096];

/// An entry of `restic ls`.
#[derive(Deserialize)]
struct Listed {
    path: PathBuf,
    inode: u64,
}

/// restic fills the holes between scattered data. If the files do not fit because of that, they are written first, with all their
/// holes. restic then checks their content, and leaves it as it is.
pub(super) async fn unpack(restic: &Restic<'_>, snapshot: &str, flags: &[&str]) -> Result<(), Error> {
    let own = format!("--exclude=/{VOLUME_FILE}");
    // These attributes have a meaning only in their own cluster or file server.
    let private = ["--exclude-xattr=security.selinux", "--exclude-xattr=system.nfs4_*"];
    let restore = [&["restore", "--no-lock", "--sparse", &own, "--target=."], &private[..], flags, &["--", snapshot]].concat();
    empty(restic.folder).await?;
    match restic.run(&restore, &[]).await {
        Err(error) if error.lacks_room() => empty(restic.folder).await?,
        result => return result.map(drop),
    }
    let (mut skipped, folder, (reader, writer)) = (later_links(restic, snapshot).await?, restic.folder.to_owned(), io::pipe()?);
    skipped.insert(VOLUME_FILE.into());
    let written = spawn_blocking(move || write_sparse(reader, &folder, &skipped));
    let dumped = restic.run_into(&["dump", "--no-lock", "--no-cache", "--archive=tar", "--", snapshot, "/"], writer).await;
    // Each side's failure also ends the other side.
    match written.await? {
        Err(error) if error.raw_os_error().is_some() || dumped.is_ok() => return Err(error.into()),
        _ => dumped?,
    }
    restic.run(&restore, &[]).await.map(drop)
}

/// All hard links but the first of each file. An archive of restic has the content for each of them.
async fn later_links(restic: &Restic<'_>, snapshot: &str) -> Result<BTreeSet<PathBuf>, Error> {
    let (listed, mut inodes) = (restic.run(&["ls", "--no-lock", "--", snapshot], &[]).await?, BTreeSet::new());
    let entries = listed.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice::<Listed>(line).ok());
    Ok(entries.filter(|entry| !inodes.insert(entry.inode)).map(|entry| entry.path.components().skip(1).collect()).collect())
}

/// Creates only regular files and their folders, so no link can lead out of the empty `folder`.
fn write_sparse(mut archive: impl Read, folder: &Path, skipped: &BTreeSet<PathBuf>) -> io::Result<()> {
    for entry in tar::Archive::new(&mut archive).entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        let is_below = path.components().all(|part| matches!(part, Component::Normal(_)));
        if entry.header().entry_type().is_file() && is_below && !skipped.contains(&path) {
            let target = folder.join(path);
            fs::create_dir_all(target.parent().unwrap_or(folder))?;
            copy_sparse(entry, &File::create_new(target)?)?;
        }
    }
    io::copy(&mut archive, &mut io::sink()).map(drop)
}

fn copy_sparse(mut from: impl Read, to: &File) -> io::Result<()> {
    let (mut block, mut offset) = (Vec::with_capacity(BLOCK.len()), 0);
    while from.by_ref().take(BLOCK.len() as u64).read_to_end(&mut block)? > 0 {
        if !BLOCK.starts_with(&block) {
            to.write_all_at(&block, offset)?;
        }
        offset += block.len() as u64;
        block.clear();
    }
    to.set_len(offset)
}

/// The volume may have no room for the old and the new files together.
pub(super) async fn empty(volume: &Path) -> io::Result<()> {
    let volume = volume.to_owned();
    spawn_blocking(move || {
        if let Some(mount) = mount_inside(&volume) {
            return Err(io::Error::other(format!("another file system is mounted at {mount}, and would be emptied; unmount it")));
        }
        make_writable(&volume)?;
        fs::read_dir(&volume)?
            .try_for_each(|entry| entry.and_then(|it| if it.file_name() == VOLUME_FILE { Ok(()) } else { remove(&it.path()) }))
    })
    .await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_tree_that_is_deeper_than_the_longest_path_is_removed() {
        let volume = tempfile::tempdir().unwrap();
        let [tree, outer] = ["tree", "outer"].map(|name| volume.path().join(name));
        fs::create_dir(&tree).unwrap();
        for _ in 0..25 {
            fs::create_dir(&outer).unwrap();
            fs::rename(&tree, outer.join("d".repeat(200))).unwrap();
            fs::rename(&outer, &tree).unwrap();
        }
        empty(volume.path()).await.unwrap();
        assert!(!tree.exists());
    }
}
