//! Checks the source's records against its volume at the end of a final round.
//!
//! Equal roots prove that the records of both sides are equal. Both sides create their records with the same scanner, so a mistake of the
//! scanner could be in both. This check therefore uses nothing of the scanner: no walk, no stamps, no table of inodes. It looks up each
//! recorded name, and counts the names in each folder. It runs while the target reads its data back.

use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat};
use rustix::io::Errno;

use crate::Error;
use crate::content::{READ_BYTES, read_full};
use crate::entry::{Kind, MARKER, Metadata, RECOVERED, STASH};
use crate::folder::{Volume, open_beneath, open_file, split};
use crate::manifest::{Record, Records};
use crate::metadata::of_stat;
use crate::scan::decode_body;

/// A folder whose records are being checked.
struct Open {
    path: Vec<u8>,
    folder: OwnedFd,
    /// Number of records in the folder so far.
    records: u64,
}

/// Checks all records of a volume. Ends early when `is_cancelled` is set.
pub(crate) fn audit(volume: &Volume, mut records: Records, is_cancelled: &AtomicBool) -> Result<(), Error> {
    let mut open: Vec<Open> = Vec::new();
    while let Some(record) = records.current().filter(|_| !is_cancelled.load(Ordering::Relaxed)) {
        let (parent, name) = split(record.path);
        while let Some(done) = open.pop_if(|last| last.path != parent) {
            check_count(volume, &done)?;
        }
        let folder = match open.last_mut() {
            Some(last) => {
                last.records += 1;
                check_entry(volume, &last.folder, name, &record)?
            }
            None if record.path.is_empty() => check_entry(volume, &volume.open_folder(b"")?, name, &record)?,
            None => return Err(volume.changed(record.path)),
        };
        open.extend(folder.map(|folder| Open { path: record.path.to_vec(), folder, records: 0 }));
        records.advance().map_err(|error| volume.scratch_failed(error))?;
    }
    open.iter().try_for_each(|done| check_count(volume, done))
}

fn failed(volume: &Volume, path: &[u8], errno: Errno) -> Error {
    if errno == Errno::NOENT { volume.changed(path) } else { volume.failed("check", path, errno) }
}

/// Compares an entry with its record. Returns the open entry if it is a folder.
fn check_entry(volume: &Volume, folder: &OwnedFd, name: &[u8], record: &Record<'_>) -> Result<Option<OwnedFd>, Error> {
    let failed = |errno| failed(volume, record.path, errno);
    let stat = rustix::fs::statat(folder, name, AtFlags::SYMLINK_NOFOLLOW).map_err(failed)?;
    let (kind, recorded) = decode_body(record);
    let is_right = match (&kind, FileType::from_raw_mode(stat.st_mode)) {
        (Kind::HardLink { of }, _) => {
            let (first_folder, first_name) = volume.parent(of)?;
            let is_same = is_same_file(volume, (folder, name, &stat), &first_folder, first_name).map_err(failed)?;
            return if is_same { Ok(None) } else { Err(volume.changed(record.path)) };
        }
        (Kind::File { size }, FileType::RegularFile) => *size == stat.st_size.unsigned_abs(),
        (Kind::Symlink { to }, FileType::Symlink) => {
            rustix::fs::readlinkat(folder, name, Vec::new()).map_err(failed)?.as_bytes() == &to[..]
        }
        (Kind::CharacterDevice { device }, FileType::CharacterDevice) | (Kind::BlockDevice { device }, FileType::BlockDevice) => {
            *device == stat.st_rdev
        }
        (Kind::Folder, FileType::Directory) | (Kind::Fifo, FileType::Fifo) | (Kind::Socket, FileType::Socket) => true,
        _ => false,
    };
    let mut found = of_stat(&stat);
    volume.storable.reduce(record.path, &kind, &mut found);
    if !is_right || found != (Metadata { attributes: Vec::new(), ..recorded }) {
        return Err(volume.changed(record.path));
    }
    let opened = (kind == Kind::Folder).then(|| open_beneath(folder.as_fd(), name, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty()));
    opened.transpose().map_err(failed)
}

/// Whether two names have the same file, judged without inode numbers.
fn is_same_file(volume: &Volume, one: (&OwnedFd, &[u8], &Stat), first_folder: &OwnedFd, first_name: &[u8]) -> Result<bool, Errno> {
    let (folder, name, stat) = one;
    let first = rustix::fs::statat(first_folder, first_name, AtFlags::SYMLINK_NOFOLLOW)?;
    let status = |stat: &Stat| (stat.st_dev, stat.st_nlink, stat.st_size, stat.st_ctime, stat.st_ctime_nsec, of_stat(stat));
    if status(stat) != status(&first) {
        return Ok(false);
    }
    // Different files have the same change time only if the storage rounds it.
    if volume.has_unique_inodes || stat.st_ctime_nsec != 0 || FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
        return Ok(true);
    }
    let (Some((file, _)), Some((first, _))) = (open_file(folder, name)?, open_file(first_folder, first_name)?) else { return Ok(false) };
    let (mut one, mut other) = (vec![0; READ_BYTES], vec![0; READ_BYTES]);
    for offset in (0..stat.st_size.unsigned_abs()).step_by(READ_BYTES) {
        if read_full(&file, &mut one, offset)? != read_full(&first, &mut other, offset)? || one != other {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Checks that a folder has no name without a record.
fn check_count(volume: &Volume, done: &Open) -> Result<(), Error> {
    let count = || {
        let mut names = 0;
        for entry in Dir::read_from(&done.folder)? {
            names += u64::from(needs_record(volume, done, entry?.file_name().to_bytes())?);
        }
        Ok(names)
    };
    let names: u64 = count().map_err(|errno| failed(volume, &done.path, errno))?;
    if names == done.records { Ok(()) } else { Err(volume.changed(&done.path)) }
}

fn needs_record(volume: &Volume, done: &Open, name: &[u8]) -> Result<bool, Errno> {
    let is_top = done.path.is_empty();
    if name == b"." || name == b".." || (is_top && (name == MARKER || name == STASH)) {
        return Ok(false);
    }
    if is_top && name == RECOVERED {
        let opened = open_beneath(done.folder.as_fd(), name, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty()).and_then(Dir::new);
        let is_own = |name: &[u8]| name == b"." || name == b"..";
        let has_content = match opened {
            Ok(mut entries) => entries.any(|entry| !entry.is_ok_and(|entry| is_own(entry.file_name().to_bytes()))),
            Err(errno) => errno != Errno::ACCESS,
        };
        return Ok(has_content && volume.storable.takes_recovered);
    }
    Ok(volume.storable.has_sockets || crate::folder::file_type(&done.folder, name)? != Some(FileType::Socket))
}
