//! Writes files that appear completely or not at all, also on a full disk and after a crash.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// The mode of files that are not secret. The umask restricts it.
pub const USUAL_MODE: u32 = 0o666;

/// A file that is being written under a unique temporary name in its folder. Dropping the value deletes the temporary file.
#[derive(Debug)]
pub struct WholeFile {
    temporary: NamedTempFile,
    path: PathBuf,
}

impl WholeFile {
    /// Begins to write the file `path`.
    ///
    /// # Errors
    /// No file can be created in the folder.
    pub fn begin(path: &Path, mode: u32) -> io::Result<Self> {
        let temporary = tempfile::Builder::new()
            .prefix("roadstead-")
            .suffix(".part")
            .permissions(Permissions::from_mode(mode))
            .tempfile_in(folder_of(path))?;
        Ok(Self { temporary, path: path.to_owned() })
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// The write fails.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.temporary.as_file_mut().write_all(bytes)
    }

    /// Syncs the file and gives it its name.
    ///
    /// # Errors
    /// The file cannot be synced, or a file with this name exists.
    pub fn finish(self) -> io::Result<()> {
        self.temporary.as_file().sync_all()?;
        self.temporary.persist_noclobber(&self.path)?;
        File::open(folder_of(&self.path))?.sync_all()
    }
}

/// Creates or replaces a file.
///
/// # Errors
/// The file cannot be written or synced.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut file = WholeFile::begin(path, mode)?;
    file.append(bytes)?;
    file.temporary.as_file().sync_all()?;
    file.temporary.persist(path)?;
    File::open(folder_of(path))?.sync_all()
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_writers_do_not_overwrite_each_other() {
        let folder = tempfile::tempdir().unwrap();
        let files = [("fleet.daily", "first"), ("fleet.hourly", "second"), ("fleet.daily", "third")].map(|(name, text)| {
            let mut file = WholeFile::begin(&folder.path().join(name), USUAL_MODE).unwrap();
            file.append(text.as_bytes()).unwrap();
            file
        });
        assert_eq!(files.map(|file| file.finish().map_err(|error| error.kind())), [Ok(()), Ok(()), Err(io::ErrorKind::AlreadyExists)]);
        assert_eq!(
            ["fleet.daily", "fleet.hourly"].map(|name| std::fs::read_to_string(folder.path().join(name)).unwrap()),
            ["first", "second"]
        );
        assert_eq!(folder.path().read_dir().unwrap().count(), 2);
    }
}
