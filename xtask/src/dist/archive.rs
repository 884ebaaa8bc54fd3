//! Fills folders and packs them into archives whose bytes do not depend on the time, the user or the umask.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::command::{command, output};

/// Modification time of all files, unless `SOURCE_DATE_EPOCH` sets one: the start of 2020. Some tools warn of times before 1980.
const DEFAULT_TIME_UNIX_S: &str = "1577836800";

/// How much time gzip may take.
#[derive(Clone, Copy)]
pub(crate) enum Compression {
    Fast,
    Best,
}

impl Compression {
    /// The level of gzip.
    pub(crate) fn level(self) -> u8 {
        match self {
            Self::Fast => 1,
            Self::Best => 9,
        }
    }
}

/// The modification time of all files in archives, in seconds since 1970.
pub(crate) fn time_unix_s() -> String {
    std::env::var("SOURCE_DATE_EPOCH").unwrap_or_else(|_| DEFAULT_TIME_UNIX_S.to_owned())
}

/// Creates a folder, or removes its content.
pub(crate) fn empty_folder(folder: &Path) -> Result<PathBuf> {
    if folder.exists() {
        std::fs::remove_dir_all(folder).with_context(|| format!("failed to remove {}", folder.display()))?;
    }
    std::fs::create_dir_all(folder).with_context(|| format!("failed to create {}", folder.display()))?;
    Ok(folder.to_owned())
}

pub(crate) fn read(file: &Path) -> Result<String> {
    std::fs::read_to_string(file).with_context(|| format!("failed to read {}", file.display()))
}

/// Writes a file, and creates its folder.
pub(crate) fn write(file: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    create_parent(file)?;
    std::fs::write(file, content).with_context(|| format!("failed to write {}", file.display()))
}

/// Copies a file, or a folder with its content. Follows symbolic links.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    if from.is_dir() {
        return entries(from)?.iter().try_for_each(|entry| copy(entry, &to.join(entry.file_name().unwrap_or_default())));
    }
    create_parent(to)?;
    std::fs::copy(from, to).map(drop).with_context(|| format!("failed to copy {} to {}", from.display(), to.display()))
}

/// The paths in a folder, sorted.
pub(crate) fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let paths = folder.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>());
    let mut paths = paths.with_context(|| format!("failed to read {}", folder.display()))?;
    paths.sort();
    Ok(paths)
}

fn create_parent(file: &Path) -> Result<()> {
    let folder = file.parent().unwrap_or(file);
    std::fs::create_dir_all(folder).with_context(|| format!("failed to create {}", folder.display()))
}

/// Gives folders and programs the mode 755, and all other files the mode 644.
pub(crate) fn normalise_modes(path: &Path) -> Result<()> {
    let found = path.metadata().with_context(|| format!("failed to read {}", path.display()))?;
    set_mode(path, if found.permissions().mode() & 0o100 == 0 { 0o644 } else { 0o755 })?;
    if found.is_dir() { entries(path)?.iter().try_for_each(|entry| normalise_modes(entry)) } else { Ok(()) }
}

pub(crate) fn set_mode(path: &Path, mode: u32) -> Result<()> {
    let permissions = std::fs::Permissions::from_mode(mode);
    std::fs::set_permissions(path, permissions).with_context(|| format!("failed to set the mode of {}", path.display()))
}

/// Writes an uncompressed archive of everything in a folder. The files belong to root.
pub(crate) fn tar(folder: &Path, archive: &Path) -> Result<()> {
    normalise_modes(folder)?;
    let mut tar = command("tar");
    tar.args(["--create", "--format=gnu", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg(format!("--mtime=@{}", time_unix_s())).arg("--file").arg(archive).arg("--directory").arg(folder);
    output(tar.args(entries(folder)?.iter().filter_map(|entry| entry.file_name())).env_remove("TAR_OPTIONS")).map(drop)
}

/// Replaces a file by a compressed file, whose name ends with `.gz`. Returns the path of this file.
pub(crate) fn gzip(file: &Path, compression: Compression) -> Result<PathBuf> {
    output(command("gzip").args(["--no-name", "--force", &format!("-{}", compression.level())]).arg(file))?;
    Ok(file.with_added_extension("gz"))
}

/// Writes a compressed archive of everything in a folder.
pub(crate) fn tar_gz(folder: &Path, archive: &Path, compression: Compression) -> Result<()> {
    let plain = folder.with_added_extension("tar");
    tar(folder, &plain)?;
    std::fs::rename(gzip(&plain, compression)?, archive).with_context(|| format!("failed to write {}", archive.display()))
}
