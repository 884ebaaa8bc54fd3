//! Clears the flags "append-only" and "immutable", which keep even root from changing or deleting an entry. No copy has these flags, but a
//! volume that the tenant has used before may have them.

use std::os::fd::AsFd;

use rustix::fs::{FileType, IFlags, ioctl_getflags, ioctl_setflags};
use rustix::io::Errno;

use crate::Error;
use crate::entry::shown;
use crate::folder::Volume;

/// Clears the flags "append-only" and "immutable" of an open file or folder. Returns whether it had one of them.
///
/// # Errors
/// This process may not clear the flag. The text follows the entry's path in a message, and names the flag and the remedy.
pub fn clear_protection(entry: impl AsFd) -> Result<bool, String> {
    let protecting = IFlags::APPEND | IFlags::IMMUTABLE;
    let Some(flags) = ioctl_getflags(&entry).ok().filter(|flags| flags.intersects(protecting)) else { return Ok(false) };
    let name = if flags.contains(IFlags::IMMUTABLE) { "immutable" } else { "append-only" };
    let refused = |_| format!("has the flag {name}, which Roadstead may not clear: run `chattr -ia` on it as root");
    ioctl_setflags(&entry, flags.difference(protecting)).map(|()| true).map_err(refused)
}

/// Whether a flag may have caused an error.
pub(crate) fn may_be_protected(error: &Error) -> bool {
    matches!(error, Error::File { cause, .. } if Errno::from_io_error(cause) == Some(Errno::PERM))
}

/// Clears the flags in a target's volumes after `error`. Returns the error to report, which is `error` itself if no entry has a flag.
pub(crate) fn clear_after(error: Error, volumes: &[Volume]) -> Error {
    let mut cleared = None;
    for volume in volumes {
        let walked = volume.walk(&mut |found| {
            let has_flags = matches!(FileType::from_raw_mode(found.stat.st_mode), FileType::RegularFile | FileType::Directory);
            let Some(entry) = has_flags.then(|| found.open().ok()).flatten() else { return Ok(()) };
            let refused = |why| volume.refused(format!("{:?} {why}", shown(found.path)));
            if clear_protection(entry).map_err(refused)? {
                cleared = Some(Error::WasProtected { volume: volume.name.clone(), path: shown(found.path) });
            }
            Ok(())
        });
        if let Err(refused @ Error::Volume { .. }) = walked {
            return refused;
        }
    }
    cleared.unwrap_or(error)
}
