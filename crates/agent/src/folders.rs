//! Deletes folders without root. Programs such as Go write read-only folders, whose entries even the owner cannot delete.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rustix::fs::{Mode, OFlags};

/// A file in the folder of each local volume that contains the volume's uid.
pub(crate) const VOLUME_FILE: &str = ".roadstead-volume";
/// Read, write and search permission for the owner.
const OWNER_ALL: u32 = 0o700;

/// Deletes a folder with everything in it, including read-only folders and, for root, append-only and immutable entries. Symbolic
/// links are not followed.
///
/// # Errors
/// The folder does not exist, or something in it cannot be deleted.
pub fn remove_folder(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => make_writable(folder).and_then(|()| fs::remove_dir_all(folder)),
        result => result,
    }
}

/// Removes a file, or a folder with everything in it, if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => remove_folder(path),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// A mount point below a folder, as the kernel writes it. A deletion would descend into it.
pub(crate) fn mount_inside(folder: &Path) -> Option<String> {
    let start = format!("{}/", folder.canonicalize().ok()?.display()).replace('\\', "\\134").replace(' ', "\\040");
    let mounts = fs::read("/proc/self/mountinfo").ok()?;
    String::from_utf8_lossy(&mounts)
        .lines()
        .filter_map(|line| line.split(' ').nth(4))
        .find(|point| point.starts_with(&start))
        .map(str::to_owned)
}

/// Clears the flags "append-only" and "immutable" of a file or folder. An entry that cannot be opened is left as it is.
fn clear_flags(path: &Path) -> io::Result<()> {
    let how = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let Ok(entry) = rustix::fs::open(path, how, Mode::empty()) else { return Ok(()) };
    roadstead_mover::clear_protection(entry).map(drop).map_err(|why| io::Error::other(format!("{} {why}", path.display())))
}

/// Gives the owner all permissions for a folder and the folders in it, and clears the flags that prevent a deletion.
pub(crate) fn make_writable(top: &Path) -> io::Result<()> {
    let mut folders = vec![top.to_owned()];
    while let Some(folder) = folders.pop() {
        let metadata = match fs::symlink_metadata(&folder) {
            Ok(metadata) if metadata.is_dir() => metadata,
            // The removal also reaches entries whose paths are too long.
            Err(error) if error.kind() != io::ErrorKind::InvalidFilename => return Err(error),
            Ok(_) | Err(_) => continue,
        };
        clear_flags(&folder)?;
        if metadata.permissions().mode() & OWNER_ALL != OWNER_ALL {
            fs::set_permissions(&folder, Permissions::from_mode(OWNER_ALL))?;
        }
        for entry in fs::read_dir(&folder)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                folders.push(entry.path());
            } else if entry.file_type()?.is_file() {
                clear_flags(&entry.path())?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn append_only_and_immutable_entries_are_deleted() {
        use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
        let root = tempfile::tempdir().unwrap();
        let [top, sealed, audit] = ["top", "top/sealed", "top/sealed/audit"].map(|path| root.path().join(path));
        fs::create_dir_all(&sealed).unwrap();
        fs::write(&audit, "one").unwrap();
        for (path, flag) in [(audit, IFlags::APPEND), (sealed, IFlags::IMMUTABLE)] {
            let entry = fs::File::open(path).unwrap();
            if ioctl_getflags(&entry).and_then(|flags| ioctl_setflags(&entry, flags | flag)).is_err() {
                return eprintln!("skipped: this process or file system cannot set the flags");
            }
        }
        remove_folder(&top).unwrap();
        assert!(!top.exists());
    }

    #[test]
    fn only_a_mount_below_a_folder_is_inside_it() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(mount_inside(root.path()), None);
        assert!(mount_inside(Path::new("/dev")).is_some_and(|point| point.starts_with("/dev/")));
    }

    #[test]
    fn nested_folders_become_writable_and_links_are_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let [top, outer, inner, outside] = ["top", "top/a", "top/a/b", "outside"].map(|path| root.path().join(path));
        fs::create_dir_all(&inner).unwrap();
        fs::create_dir(&outside).unwrap();
        std::os::unix::fs::symlink(&outside, inner.join("link")).unwrap();
        for (folder, mode) in [(&inner, 0o555), (&outer, 0), (&outside, 0o555)] {
            fs::set_permissions(folder, Permissions::from_mode(mode)).unwrap();
        }
        make_writable(&top).unwrap();
        let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!([&outer, &inner, &outside].map(mode), [OWNER_ALL, OWNER_ALL, 0o555]);
    }
}
