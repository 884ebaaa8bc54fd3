//! Deletes folders without root. Programs such as Go write read-only folders, whose entries even the owner cannot delete.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Read, write and search permission for the owner.
const OWNER_ALL: u32 = 0o700;

/// Deletes a folder with everything in it, including read-only folders. Symbolic links are not followed.
///
/// # Errors
/// The folder does not exist, or something in it cannot be deleted.
pub fn remove_folder(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => make_writable(folder).and_then(|()| fs::remove_dir_all(folder)),
        result => result,
    }
}

/// Gives the owner all permissions for a folder and the folders in it.
fn make_writable(top: &Path) -> io::Result<()> {
    let mut folders = vec![top.to_owned()];
    while let Some(folder) = folders.pop() {
        let metadata = fs::symlink_metadata(&folder)?;
        if !metadata.is_dir() {
            continue;
        }
        if metadata.permissions().mode() & OWNER_ALL != OWNER_ALL {
            fs::set_permissions(&folder, Permissions::from_mode(OWNER_ALL))?;
        }
        for entry in fs::read_dir(&folder)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                folders.push(entry.path());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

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
