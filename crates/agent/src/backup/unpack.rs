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
/// The holes of a smaller file are not worth a run of restic.
const MIN_SPARSE_BYTES: u64 = 1 << 20;

/// A file in the output of `restic ls`. Other entries have no size.
#[derive(Deserialize)]
struct Listed {
    path: PathBuf,
    size: u64,
    inode: u64,
}

/// restic fills the holes between scattered data. If the files do not fit because of that, the large ones are written first, with all their
/// holes. restic then checks their content, and leaves it as it is.
pub(super) async fn unpack(restic: &Restic<'_>, snapshot: &str, flags: &[&str]) -> Result<(), Error> {
    let own = format!("--exclude=/{VOLUME_FILE}");
    let restore =
        [&["restore", "--no-lock", "--sparse", "--exclude-xattr=security.selinux", &own, "--target=."], flags, &["--", snapshot]].concat();
    empty(restic.folder).await?;
    match restic.run(&restore, &[]).await {
        Err(error) if error.lacks_room() => empty(restic.folder).await?,
        result => return result.map(drop),
    }
    let (listed, mut inodes) = (restic.run(&["ls", "--no-lock", "--", snapshot], &[]).await?, BTreeSet::new());
    let mut files: Vec<Listed> = listed.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect();
    files.retain(|file| file.size >= MIN_SPARSE_BYTES && inodes.insert(file.inode));
    for file in files {
        write_sparse(restic, snapshot, &file.path).await?;
    }
    restic.run(&restore, &[]).await.map(drop)
}

/// Leaves a file to restic if the list does not have its exact name.
async fn write_sparse(restic: &Restic<'_>, snapshot: &str, path: &Path) -> Result<(), Error> {
    let name = path.to_str().filter(|name| !name.contains(char::REPLACEMENT_CHARACTER));
    let below = path.strip_prefix("/").ok().filter(|below| below.components().all(|part| matches!(part, Component::Normal(_))));
    let Some((name, target)) = name.zip(below.map(|below| restic.folder.join(below))) else { return Ok(()) };
    fs::create_dir_all(target.parent().unwrap_or(restic.folder))?;
    let (file, (reader, writer)) = (File::create_new(target)?, io::pipe()?);
    let copy = spawn_blocking(move || copy_sparse(reader, &file));
    let dumped = restic.run_into(&["dump", "--no-lock", "--", snapshot, name], writer).await;
    copy.await??;
    dumped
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
