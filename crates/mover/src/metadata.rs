//! Reads and writes the owner, mode, time and extended attributes of entries.
//!
//! A mover without root, or behind a file server that takes its rights away, must obey the modes of its own files. It therefore grants
//! itself access for the time of a change.

use std::ffi::{CStr, CString};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::fs::{AtFlags, FileType, Gid, Mode, Stat, Timespec, Timestamps, UTIME_NOW, Uid, XattrFlags};
use rustix::io::Errno;

use crate::entry::{Attribute, Metadata};
use crate::storable::{Storable, private_attribute};

/// What failed, as a verb, and the cause.
pub(crate) type Failure = (&'static str, Errno);

/// Time stamps that set the modification time. The access time is set too, because programs on libfuse 2 ignore a call that sets only one.
pub(crate) fn modified(seconds: i64, nanoseconds: u32) -> Timestamps {
    let last_modification = Timespec { tv_sec: seconds, tv_nsec: nanoseconds.into() };
    Timestamps { last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_NOW }, last_modification }
}

/// The metadata in the status of an entry: all but the extended attributes.
pub(crate) fn of_stat(stat: &Stat) -> Metadata {
    Metadata {
        mode: stat.st_mode & 0o7777,
        user: stat.st_uid,
        group: stat.st_gid,
        modified_s: stat.st_mtime,
        modified_ns: u32::try_from(stat.st_mtime_nsec).unwrap_or(0),
        attributes: Vec::new(),
    }
}

pub(crate) fn read(folder: BorrowedFd<'_>, name: &CStr, stat: &Stat) -> Result<Metadata, Errno> {
    Ok(Metadata { attributes: attributes(&through_proc(folder, name.to_bytes()), Follow::No)?, ..of_stat(stat) })
}

/// Calls `change`, and then restores the modification time of the folder.
pub(crate) fn keep_time<T>(folder: &OwnedFd, change: impl FnOnce() -> Result<T, Errno>) -> Result<T, Errno> {
    let before = of_stat(&rustix::fs::fstat(folder)?);
    let result = change()?;
    match rustix::fs::futimens(folder, &modified(before.modified_s, before.modified_ns)) {
        // Either the operator has accepted that this storage keeps no times, or the roots will differ.
        Ok(()) | Err(Errno::PERM | Errno::ACCESS | Errno::NOTSUP | Errno::NOSYS) => Ok(result),
        Err(errno) => Err(errno),
    }
}

/// Like [`keep_time`], for a folder that may be read-only.
pub(crate) fn keep_time_and_mode<T>(folder: &OwnedFd, change: impl FnOnce() -> Result<T, Errno>) -> Result<T, Errno> {
    let mode = unlock(folder.as_fd());
    let result = keep_time(folder, change);
    mode.map_or(Ok(()), |mode| rustix::fs::fchmod(folder, mode)).and(result)
}

/// Lets the owner read and change a file or folder, and returns the earlier mode. `None` if this is unnecessary or impossible; in the second
/// case the change itself reports the cause. `entry` may be opened with `O_PATH`.
pub(crate) fn unlock(entry: BorrowedFd<'_>) -> Option<Mode> {
    let stat = rustix::fs::fstat(entry).ok()?;
    let needed = match FileType::from_raw_mode(stat.st_mode) {
        FileType::Directory => Mode::RWXU,
        FileType::RegularFile => Mode::RUSR | Mode::WUSR,
        _ => return None,
    };
    let mode = Mode::from_raw_mode(stat.st_mode);
    (!mode.contains(needed) && rustix::fs::chmod(&*path_of(entry), mode | needed).is_ok()).then_some(mode)
}

fn path_of(entry: BorrowedFd<'_>) -> CString {
    CString::new(format!("/proc/self/fd/{}", entry.as_raw_fd())).expect("a number has no zero byte")
}

/// Path of an entry below an open folder, for system calls that accept only a path. Such a call must not follow a symbolic link in the last
/// component.
fn through_proc(folder: BorrowedFd<'_>, name: &[u8]) -> CString {
    let path = [format!("/proc/self/fd/{}/", folder.as_raw_fd()).as_bytes(), name].concat();
    CString::new(path).expect("names from a folder or a checked path have no zero byte")
}

/// Whether a system call follows a symbolic link in the last component of a path. The path `/proc/self/fd/N` must be followed, because it
/// is a link to the open entry. This also works if the open entry is a symbolic link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Follow {
    Yes,
    No,
}

/// Extended attributes, sorted by name. The values of [private](private_attribute) attributes are not read.
fn attributes(path: &CStr, follow: Follow) -> Result<Vec<Attribute>, Errno> {
    let list =
        |buffer: &mut [u8]| if follow == Follow::Yes { rustix::fs::listxattr(path, buffer) } else { rustix::fs::llistxattr(path, buffer) };
    let get = |name: &[u8], buffer: &mut [u8]| {
        if follow == Follow::Yes { rustix::fs::getxattr(path, name, buffer) } else { rustix::fs::lgetxattr(path, name, buffer) }
    };
    let names = grown(list).or_else(|errno| match errno {
        // The file system does not support extended attributes.
        Errno::NOTSUP => Ok(Vec::new()),
        errno => Err(errno),
    })?;
    let mut attributes = Vec::new();
    // XFS shows each ACL to root a second time, under a name of its own.
    for name in names.split(|byte| *byte == 0).filter(|name| !name.is_empty() && !name.starts_with(b"trusted.SGI_ACL_")) {
        let value = if private_attribute(name).is_some() { Ok(Vec::new()) } else { grown(|buffer| get(name, buffer)) };
        match value {
            Ok(value) => attributes.push((name.to_vec(), value)),
            Err(Errno::NODATA) => {}
            Err(errno) => return Err(errno),
        }
    }
    attributes.sort();
    Ok(attributes)
}

/// Calls `read` again with a larger buffer if the result does not fit.
fn grown(mut read: impl FnMut(&mut [u8]) -> Result<usize, Errno>) -> Result<Vec<u8>, Errno> {
    /// Linux limits both a value and a list of names to 64 KiB.
    const MOST: usize = 64 << 10;
    let mut buffer = vec![0; 256];
    loop {
        match read(&mut buffer) {
            Ok(length) => {
                buffer.truncate(length);
                return Ok(buffer);
            }
            Err(Errno::RANGE) if buffer.len() < MOST => buffer.resize(MOST, 0),
            Err(errno) => return Err(errno),
        }
    }
}

/// Sets the owner, extended attributes, mode and modification time of an open entry, as far as the storage keeps them. The order matters: a
/// change of the owner resets capabilities and the set-user-id bit, and an ACL changes the mode. `entry` may be opened with `O_PATH`.
pub(crate) fn set(entry: BorrowedFd<'_>, wanted: &Metadata, storable: &Storable) -> Result<(), Failure> {
    let path = path_of(entry);
    let stat = rustix::fs::fstat(entry).map_err(|errno| ("read", errno))?;
    let (user, group) = owner(wanted, storable);
    let has_owner = |now: &Metadata| (user.is_none() || now.user == wanted.user) && (group.is_none() || now.group == wanted.group);
    unless_present(entry, "set the owner of", rustix::fs::chownat(entry, c"", user, group, AtFlags::EMPTY_PATH), has_owner)?;
    set_attributes(entry, &path, &wanted.attributes).map_err(|errno| ("store the extended attributes of", errno))?;
    if storable.keeps_modes() && FileType::from_raw_mode(stat.st_mode) != FileType::Symlink {
        let result = rustix::fs::chmod(&*path, Mode::from_raw_mode(wanted.mode));
        unless_present(entry, "set the mode of", result, |now| now.mode == wanted.mode)?;
    }
    if storable.keeps_times() {
        let result = rustix::fs::utimensat(entry, c"", &modified(wanted.modified_s, wanted.modified_ns), AtFlags::EMPTY_PATH);
        unless_present(entry, "set the time of", result, |now| {
            (now.modified_s, now.modified_ns) == (wanted.modified_s, wanted.modified_ns)
        })?;
    }
    Ok(())
}

/// Like [`set`], for a file that is open for writing. Faster for files without extended attributes, because it resolves no path.
pub(crate) fn set_of_file(file: &OwnedFd, wanted: &Metadata, storable: &Storable) -> Result<(), Failure> {
    // Pass a buffer of one byte, because rustix always returns the length 0 for an empty buffer.
    let is_plain = wanted.attributes.is_empty() && rustix::fs::flistxattr(file, &mut [0u8; 1][..]) == Ok(0);
    let (user, group) = owner(wanted, storable);
    let is_set = is_plain
        && storable.keeps_modes()
        && rustix::fs::fchown(file, user, group).is_ok()
        && rustix::fs::fchmod(file, Mode::from_raw_mode(wanted.mode)).is_ok()
        && rustix::fs::futimens(file, &modified(wanted.modified_s, wanted.modified_ns)).is_ok();
    if is_set { Ok(()) } else { set(file.as_fd(), wanted, storable) }
}

fn owner(wanted: &Metadata, storable: &Storable) -> (Option<Uid>, Option<Gid>) {
    // The largest id means "unchanged" to the kernel.
    let id = |is_kept: bool, id: u32| (is_kept && id != u32::MAX).then_some(id);
    (id(storable.keeps_user(), wanted.user).map(Uid::from_raw), id(storable.keeps_group(), wanted.group).map(Gid::from_raw))
}

/// Ignores a refused change if the entry has the wanted value already, as in a read-only snapshot that a tenant returns to.
fn unless_present(
    entry: BorrowedFd<'_>,
    action: &'static str,
    result: Result<(), Errno>,
    is_present: impl FnOnce(&Metadata) -> bool,
) -> Result<(), Failure> {
    match result {
        Err(errno) if !rustix::fs::fstat(entry).is_ok_and(|stat| is_present(&of_stat(&stat))) => Err((action, errno)),
        _ => Ok(()),
    }
}

fn set_attributes(entry: BorrowedFd<'_>, path: &CStr, wanted: &[Attribute]) -> Result<(), Errno> {
    let mut present = attributes(path, Follow::Yes)?;
    present.retain(|(name, _)| private_attribute(name).is_none());
    if present == wanted {
        return Ok(());
    }
    for (name, _) in present.iter().filter(|(name, _)| wanted.iter().all(|(wanted, _)| wanted != name)) {
        unlock(entry);
        rustix::fs::removexattr(path, &**name)?;
    }
    for (name, value) in wanted {
        // An ACL that was set before may have made the entry read-only again.
        unlock(entry);
        rustix::fs::setxattr(path, &**name, value, XattrFlags::empty())?;
    }
    Ok(())
}
