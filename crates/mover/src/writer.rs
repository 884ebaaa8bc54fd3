//! Carries out the source's messages in the target's volumes. Each connection has its own [`Writer`].
//!
//! The source sends the modification time of a folder only if the folder has changed on the source. If an entry was changed in place on the
//! source, the target may have to replace the entry. This changes the folder only on the target. In this case, the target restores the
//! folder's modification time.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use rustix::fs::{Advice, AtFlags, FallocateFlags, FileType, Mode, OFlags};
use rustix::io::Errno;

use crate::Error;
use crate::content::SEGMENT_BYTES;
use crate::entry::{Entry, Kind, Metadata, RECOVERED, STASH, is_valid_path};
use crate::folder::{self, Volume, open_beneath};
use crate::frames::{Base, Fill, Message, Piece};
use crate::jobs::Opener;
use crate::link::unexpected;
use crate::metadata::{self, Failure, keep_time, keep_time_and_mode};
use crate::touched::{Touched, Tracker};

/// How long the removal of a folder waits for the file system to drop closed files, and the pause between two attempts.
const HIDDEN_FILES_END_WITHIN: Duration = Duration::from_secs(5);
const HIDDEN_FILES_POLL: Duration = Duration::from_millis(10);

/// Flags for opening a file that is written. Opening a pipe with them does not wait.
const WRITE: OFlags = OFlags::RDWR.union(OFlags::NONBLOCK);

/// Held while a file is replaced. Otherwise one lane could restore a folder's time that another lane has just changed.
static REPLACING: Mutex<()> = Mutex::new(());

/// The read-only folders that a round has made writable, by volume and path, with their modes.
#[derive(Debug, Default)]
pub(crate) struct Unlocked(Mutex<BTreeMap<(u16, Vec<u8>), Mode>>);

impl Unlocked {
    fn unlock(&self, volume: u16, path: &[u8], folder: &OwnedFd) {
        if let Some(mode) = metadata::unlock(folder.as_fd()) {
            self.0.lock().expect("never poisoned").entry((volume, path.to_vec())).or_insert(mode);
        }
    }

    /// Restores the modes of the folders for which the source has sent no metadata. After a failed round, the next round corrects the modes.
    pub(crate) fn restore(&self, volumes: &[Volume]) -> Result<(), Error> {
        for ((index, path), mode) in self.0.lock().expect("never poisoned").iter().rev() {
            let volume = &volumes[usize::from(*index)];
            match volume.open_folder(path) {
                Err(Error::File { cause, .. }) if folder::is_absent(&cause) => {}
                folder => rustix::fs::fchmod(folder?, *mode).map_err(|errno| volume.failed("set the mode of", path, errno))?,
            }
        }
        Ok(())
    }
}

pub(crate) struct Writer<'v> {
    volumes: &'v [Volume],
    opener: Opener<'v>,
    touched: &'v Touched,
    unlocked: &'v Unlocked,
    /// The file that the last patch wrote to.
    file: Option<(u16, Vec<u8>, OwnedFd, u64)>,
}

impl<'v> Writer<'v> {
    pub(crate) fn new(volumes: &'v [Volume], touched: &'v Touched, unlocked: &'v Unlocked) -> Self {
        Self { volumes, opener: Opener::new(volumes), touched, unlocked, file: None }
    }

    /// Carries out a message, and returns the number of bytes that were written. Returns an error for messages that change no volume.
    pub(crate) fn apply(&mut self, message: Message, data: &[u8]) -> Result<u64, Error> {
        if !matches!(message, Message::Patch { .. }) {
            self.file = None;
        }
        match message {
            Message::Stash { volume, path, slot } => self.stash(self.checked(volume, &path)?, volume, &path, slot),
            Message::Folder { volume, path } => self.folder(self.checked(volume, &path)?, volume, &path),
            Message::Node { volume, entry } => self.node(self.checked(volume, &entry.path)?, volume, &entry),
            Message::Prepare { volume, path, base, size } => {
                let checked = self.checked(volume, &path)?;
                let file = self.place(checked, volume, &path, base)?;
                let failed = |errno| checked.failed("write", &path, errno);
                if rustix::fs::fstat(&file).map_err(failed)?.st_size.unsigned_abs() != size {
                    rustix::fs::ftruncate(&file, size).map_err(failed)?;
                }
                Ok(0)
            }
            Message::File { volume, path, base, metadata, has_content } => {
                let checked = self.checked(volume, &path)?;
                let file = self.place(checked, volume, &path, base)?;
                if has_content && base != Base::New {
                    let stat = rustix::fs::fstat(&file).map_err(|errno| checked.failed("write", &path, errno))?;
                    self.touched.add(
                        volume,
                        checked.stamp(&stat).inode,
                        &[Piece { offset: 0, length: data.len() as u32, fill: Fill::Data }],
                    );
                }
                let written = if has_content { write_whole(&file, data, base).map_err(|errno| ("write", errno)) } else { Ok(()) };
                written.and_then(|()| metadata::set_of_file(&file, &metadata, &checked.storable)).map_err(failure(checked, &path))?;
                Ok(data.len() as u64)
            }
            Message::Patch { volume, path, pieces } => self.patch(self.checked(volume, &path)?, volume, path, &pieces, data),
            Message::Link { volume, path, of } => {
                self.checked(volume, &of)?;
                self.link(self.checked(volume, &path)?, volume, &path, &of)
            }
            Message::Remove { volume, path } if !path.is_empty() => self.remove(self.checked(volume, &path)?, volume, &path),
            Message::Metadata { volume, path, metadata } => self.metadata(self.checked(volume, &path)?, volume, &path, &metadata),
            _ => Err(unexpected()),
        }
    }

    fn checked(&self, volume: u16, path: &[u8]) -> Result<&'v Volume, Error> {
        let volume = self.volumes.get(usize::from(volume)).ok_or_else(unexpected)?;
        if is_valid_path(path) { Ok(volume) } else { Err(volume.failed("accept", path, Errno::INVAL)) }
    }

    /// Opens the folder that contains `path`, so that entries can be created and deleted in it. Also returns the last component of `path`.
    fn writable_parent<'p>(&mut self, index: u16, path: &'p [u8]) -> Result<(&OwnedFd, &'p [u8]), Error> {
        let (parent, name) = self.opener.parent(index, path)?;
        self.unlocked.unlock(index, folder::split(path).0, parent);
        Ok((parent, name))
    }

    /// Hard-links a file into the stash, so that the file still exists after its original name was replaced.
    fn stash(&mut self, volume: &Volume, index: u16, path: &[u8], slot: u64) -> Result<u64, Error> {
        let failed = |errno| volume.failed("keep", path, errno);
        let stash = volume.stash_folder()?;
        let touched = self.touched.of(volume, index);
        let (parent, name) = self.opener.parent(index, path)?;
        touched.note(parent, name).map_err(failed)?;
        rustix::fs::linkat(parent, name, &stash, slot.to_string(), AtFlags::empty()).map_err(failed)?;
        Ok(0)
    }

    fn folder(&mut self, volume: &Volume, index: u16, path: &[u8]) -> Result<u64, Error> {
        let touched = self.touched.of(volume, index);
        let (parent, name) = self.writable_parent(index, path)?;
        let make = || rustix::fs::mkdirat(parent, name, Mode::RWXU);
        // `lost+found` becomes a part of the copy when it gets content, which does not change the source's top folder.
        let made = match if path == RECOVERED { keep_time(parent, make) } else { make() } {
            Err(Errno::EXIST) => match folder::file_type(parent, name) {
                Ok(Some(FileType::Directory)) => Ok(()),
                Ok(_) => remove(touched, parent, name).and_then(|()| make()),
                Err(errno) => Err(errno),
            },
            result => result,
        };
        made.map_err(|errno| volume.failed("make", path, errno))?;
        Ok(0)
    }

    fn node(&mut self, volume: &Volume, index: u16, entry: &Entry) -> Result<u64, Error> {
        let failed = |errno| volume.failed("make", &entry.path, errno);
        let touched = self.touched.of(volume, index);
        let (parent, name) = self.writable_parent(index, &entry.path)?;
        let node = |file_type, device| rustix::fs::mknodat(parent, name, file_type, Mode::RUSR | Mode::WUSR, device);
        let make = || match &entry.kind {
            Kind::Symlink { to } => rustix::fs::symlinkat(&**to, parent, name),
            Kind::Fifo => node(FileType::Fifo, 0),
            Kind::Socket => node(FileType::Socket, 0),
            Kind::CharacterDevice { device } => node(FileType::CharacterDevice, *device),
            Kind::BlockDevice { device } => node(FileType::BlockDevice, *device),
            Kind::Folder | Kind::File { .. } | Kind::HardLink { .. } => Err(Errno::INVAL),
        };
        let made = keep_time(parent, || remove(touched, parent, name).and_then(|()| make()))
            .and_then(|()| open_beneath(parent.as_fd(), name, OFlags::PATH, Mode::empty()))
            .map_err(failed)?;
        metadata::set(made.as_fd(), &entry.metadata, &volume.storable).map_err(failure(volume, &entry.path))?;
        Ok(0)
    }

    /// Puts the base file at `path`, and opens it for writing.
    fn place(&mut self, volume: &Volume, index: u16, path: &[u8], base: Base) -> Result<OwnedFd, Error> {
        let failed = |errno| volume.failed("write", path, errno);
        let touched = self.touched.of(volume, index);
        let (parent, name) = if base == Base::Current { self.opener.parent(index, path)? } else { self.writable_parent(index, path)? };
        let create = || open_beneath(parent.as_fd(), name, WRITE | OFlags::CREATE | OFlags::EXCL, Mode::RUSR | Mode::WUSR);
        match base {
            Base::Current => open_to_change(touched, parent, name).map(|(file, _)| file).map_err(failed),
            Base::Stashed(slot) => {
                let stash = volume.stash_folder()?;
                // If both names are hard links to the same file, `renameat` does nothing. Therefore the old name is removed first.
                remove(touched, parent, name).map_err(failed)?;
                rustix::fs::renameat(&stash, slot.to_string(), parent, name).map_err(failed)?;
                open_to_change(touched, parent, name).map(|(file, _)| file).map_err(failed)
            }
            Base::New => {
                let created = match create() {
                    Err(Errno::EXIST) => {
                        let replace = || remove(touched, parent, name).and_then(|()| create());
                        let _alone = REPLACING.lock().expect("never poisoned");
                        keep_time(parent, replace)
                    }
                    result => result,
                };
                created.and_then(|file| touched.forget(&file).map(|()| file)).map_err(failed)
            }
        }
    }

    fn patch(&mut self, volume: &Volume, index: u16, path: Vec<u8>, pieces: &[Piece], data: &[u8]) -> Result<u64, Error> {
        let is_open = self.file.as_ref().is_some_and(|(open, open_path, ..)| (*open, open_path) == (index, &path));
        if !is_open {
            let (parent, name) = self.opener.parent(index, &path)?;
            let opened = open_to_change(self.touched.of(volume, index), parent, name);
            let (file, inode) = opened.map_err(|errno| volume.failed("write", &path, errno))?;
            self.file = Some((index, path, file, inode));
        }
        let (_, path, file, inode) = self.file.as_ref().expect("it was opened above");
        // Record the ranges before the write, because a write that fails may still change the file.
        self.touched.add(index, *inode, pieces);
        let mut rest = data;
        for piece in pieces {
            let part = match piece.fill {
                Fill::Data => rest.split_off(..piece.length as usize).ok_or_else(unexpected)?,
                Fill::Zeros | Fill::Hole => &[],
            };
            write_piece(file, piece, part).map_err(|errno| volume.failed("write", path, errno))?;
        }
        if let Some(last) = pieces.last() {
            begin_writeback(file, last.offset + u64::from(last.length));
        }
        if rest.is_empty() { Ok(data.len() as u64) } else { Err(unexpected()) }
    }

    fn link(&mut self, volume: &Volume, index: u16, path: &[u8], of: &[u8]) -> Result<u64, Error> {
        let failed = |errno| volume.failed("link", path, errno);
        let (first_parent, first_name) = volume.parent(of)?;
        let touched = self.touched.of(volume, index);
        let (parent, name) = self.writable_parent(index, path)?;
        let wanted = touched.note(&first_parent, first_name).map_err(failed)?;
        let link = || rustix::fs::linkat(&first_parent, first_name, parent, name, AtFlags::empty());
        match rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) if volume.stamp(&stat).inode == wanted => Ok(()),
            Ok(_) => keep_time(parent, || remove(touched, parent, name).and_then(|()| link())),
            Err(Errno::NOENT) => link(),
            Err(errno) => Err(errno),
        }
        .map_err(failed)?;
        Ok(0)
    }

    fn remove(&mut self, volume: &Volume, index: u16, path: &[u8]) -> Result<u64, Error> {
        let touched = self.touched.of(volume, index);
        let parent = match volume.parent(path) {
            Ok((parent, _)) => parent,
            // The folder was deleted or replaced, so the entry no longer exists.
            Err(Error::File { cause, .. }) if folder::is_absent(&cause) => return Ok(0),
            Err(error) => return Err(error),
        };
        self.opener.forget();
        self.unlocked.unlock(index, folder::split(path).0, &parent);
        // If the entry vanished after the scan, the source sends the folder's new modification time only in the next round. Until then, the
        // folder keeps its present time.
        let removed = keep_time(&parent, || remove(touched, &parent, folder::split(path).1));
        removed.map_err(|errno| volume.failed("delete", path, errno))?;
        Ok(0)
    }

    fn metadata(&mut self, volume: &Volume, index: u16, path: &[u8], metadata: &Metadata) -> Result<u64, Error> {
        if path.is_empty() && !volume.storable.keeps_top() {
            return Ok(0);
        }
        let failed = |errno| volume.failed("write the metadata of", path, errno);
        let (parent, name) = self.opener.parent(index, path)?;
        let entry = open_beneath(parent.as_fd(), name, OFlags::PATH, Mode::empty()).map_err(failed)?;
        self.touched.of(volume, index).begin(&rustix::fs::fstat(&entry).map_err(failed)?);
        metadata::set(entry.as_fd(), metadata, &volume.storable).map_err(failure(volume, path))?;
        self.unlocked.0.lock().expect("never poisoned").remove(&(index, path.to_vec()));
        Ok(0)
    }
}

fn failure<'a>(volume: &'a Volume, path: &'a [u8]) -> impl Fn(Failure) -> Error + 'a {
    move |(action, errno)| volume.failed(action, path, errno)
}

/// Opens an existing file for writing, and returns it with its inode. A read-only file is made writable: the source sends the metadata of
/// every file that it has changed.
fn open_to_change(touched: Tracker<'_>, parent: &OwnedFd, name: &[u8]) -> Result<(OwnedFd, u64), Errno> {
    let open = |flags| open_beneath(parent.as_fd(), name, flags, Mode::empty());
    let file = match open(WRITE) {
        Err(Errno::ACCESS) => {
            touched.note(parent, name)?;
            metadata::unlock(open(OFlags::PATH)?.as_fd());
            open(WRITE)
        }
        result => result,
    }?;
    let inode = touched.begin(&rustix::fs::fstat(&file)?);
    Ok((file, inode))
}

fn write_whole(file: &OwnedFd, data: &[u8], base: Base) -> Result<(), Errno> {
    if base != Base::New && rustix::fs::fstat(file)?.st_size.unsigned_abs() != data.len() as u64 {
        rustix::fs::ftruncate(file, data.len() as u64)?;
    }
    write_all(file, data, 0)
}

fn write_piece(file: &OwnedFd, piece: &Piece, data: &[u8]) -> Result<(), Errno> {
    /// Zeros to write for `Fill::Zeros`. Also used for holes if the file system does not support them.
    static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
    let end = piece.offset.checked_add(piece.length.into()).ok_or(Errno::FBIG)?;
    let zeros = || {
        let mut offset = piece.offset;
        while offset < end {
            let length = (end - offset).min(ZEROS.len() as u64);
            write_all(file, &ZEROS[..length as usize], offset)?;
            offset += length;
        }
        Ok(())
    };
    match piece.fill {
        Fill::Data => write_all(file, data, piece.offset),
        Fill::Zeros => zeros(),
        Fill::Hole => {
            let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            match rustix::fs::fallocate(file, mode, piece.offset, piece.length.into()) {
                Err(Errno::OPNOTSUPP) => zeros(),
                result => result,
            }
        }
    }
}

/// If `end` completes a segment, lets the disk write this segment while further data arrives. Otherwise the disk would idle until the sync.
fn begin_writeback(file: &OwnedFd, end: u64) {
    if end >= SEGMENT_BYTES && end.is_multiple_of(SEGMENT_BYTES) {
        // With this advice, Linux starts to write dirty pages. The sync reports any error.
        let _ = rustix::fs::fadvise(file, end - SEGMENT_BYTES, SEGMENT_BYTES.try_into().ok(), Advice::DontNeed);
    }
}

fn write_all(file: &OwnedFd, mut data: &[u8], mut offset: u64) -> Result<(), Errno> {
    while !data.is_empty() {
        match rustix::io::pwrite(file, data, offset) {
            Ok(length) => {
                data = &data[length..];
                offset += length as u64;
            }
            Err(Errno::INTR) => {}
            Err(errno) => return Err(errno),
        }
    }
    Ok(())
}

/// Removes an entry with everything below it, if it exists.
fn remove(touched: Tracker<'_>, parent: &OwnedFd, name: &[u8]) -> Result<(), Errno> {
    let stat = match rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => return Ok(()),
        result => result?,
    };
    if FileType::from_raw_mode(stat.st_mode) != FileType::Directory {
        // The file has further hard links, which are kept. Removing one of the links updates the file's change time.
        if stat.st_nlink > 1 {
            touched.begin(&stat);
        }
        return rustix::fs::unlinkat(parent, name, AtFlags::empty())
            .or_else(|errno| if errno == Errno::NOENT { Ok(()) } else { Err(errno) });
    }
    let open = |flags| open_beneath(parent.as_fd(), name, flags | OFlags::DIRECTORY, Mode::empty());
    metadata::unlock(open(OFlags::PATH)?.as_fd());
    let folder = open(OFlags::RDONLY)?;
    for entry in rustix::fs::Dir::read_from(&folder)? {
        let entry = entry?;
        if entry.file_name() != c"." && entry.file_name() != c".." {
            remove(touched, &folder, entry.file_name().to_bytes())?;
        }
    }
    remove_emptied_folder(parent, name)
}

/// Removes a folder whose entries were removed. FUSE and NFS keep a removed file under a hidden name until it is closed, and FUSE learns of
/// a close only after the call has returned.
pub(crate) fn remove_emptied_folder(parent: &OwnedFd, name: &[u8]) -> Result<(), Errno> {
    let deadline = Instant::now() + HIDDEN_FILES_END_WITHIN;
    loop {
        match rustix::fs::unlinkat(parent, name, AtFlags::REMOVEDIR) {
            Err(Errno::NOTEMPTY) if Instant::now() < deadline => std::thread::sleep(HIDDEN_FILES_POLL),
            result => return result,
        }
    }
}

/// Deletes the stash of a volume, with the files that a failed round has left there. The modification time of the top folder does not
/// change.
pub(crate) fn clear_stash(volume: &Volume, index: u16, touched: &Touched) -> Result<(), Error> {
    let failed = |errno| volume.failed("clean up", STASH, errno);
    let (top, _) = volume.parent(STASH)?;
    if folder::file_type(&top, STASH).map_err(failed)?.is_none() {
        return Ok(());
    }
    keep_time_and_mode(&top, || remove(touched.of(volume, index), &top, STASH)).map_err(failed)
}
