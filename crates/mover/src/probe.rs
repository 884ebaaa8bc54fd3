//! Tries the storage of a target volume before the first round. Some storage refuses a change, and some reports success without making the
//! change, so every value is read back.

use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Stat, Uid, XattrFlags};
use rustix::io::Errno;

use crate::entry::STASH;
use crate::folder::{Volume, open_beneath};
use crate::metadata::modified;
use crate::storable::{Accepted, SECOND_NS, Storable};
use crate::{Error, VolumePath};

/// The steps in which file systems store times: Linux, Windows, several servers, exFAT, old ext4, FAT.
const TIME_STEPS_NS: [u32; 7] = [1, 100, 1_000, 1_000_000, 10_000_000, SECOND_NS, 2 * SECOND_NS];
/// A time in the year 2001, and times in the years 1 and 9999, in seconds since 1970.
const USUAL_S: i64 = 1_000_000_001;
const EARLY_S: i64 = -62_135_596_800;
const LATE_S: i64 = 253_402_300_798;
/// The largest value of an extended attribute that Linux allows.
const MAX_ATTRIBUTE_BYTES: u32 = 64 << 10;
/// An id for users and groups that exists even in a small user namespace.
const OTHER_ID: u32 = 54_321;
/// An ACL that lets one further user read, in the kernel's format: a version, then tag, permissions and id of each entry.
const ACL: &[u8] = b"\x02\0\0\0\x01\0\x06\0\xff\xff\xff\xff\x02\0\x04\0\x01\0\0\0\x04\0\0\0\xff\xff\xff\xff\x10\0\x04\0\xff\xff\xff\xff\
                     \x20\0\0\0\xff\xff\xff\xff";

/// Tries a volume with files in its stash, which must not exist. The caller removes the stash. `None` if the volume is too full to be tried.
pub(crate) fn probe(volume: &Volume, accepted: Accepted) -> Result<Option<Storable>, Error> {
    let tried = volume.stash_folder().and_then(|folder| {
        let top = volume.open_folder(b"")?;
        Probe::new(folder).and_then(|probe| probe.run(&top, accepted)).map_err(|errno| volume.failed("try the storage with", STASH, errno))
    });
    match tried {
        Err(Error::File { cause, .. }) if matches!(Errno::from_io_error(&cause), Some(Errno::NOSPC | Errno::DQUOT)) => Ok(None),
        result => result.map(Some),
    }
}

/// Tries a volume that no copy uses. Returns what its storage cannot hold, with the names that [`Accepted`] reads.
///
/// # Errors
/// The volume cannot be written.
pub fn unstorable_kinds(path: &VolumePath) -> Result<Vec<&'static str>, Error> {
    let volume = Volume::open(path)?;
    let tried = probe(&volume, Accepted::default());
    let removed = std::fs::remove_dir_all(path.path.join(&*String::from_utf8_lossy(STASH)));
    let found = tried?.ok_or_else(|| volume.refused("is full".to_owned()))?;
    removed.map_err(|error| volume.failed("remove", STASH, error))?;
    let lacks = [
        ("owners", found.fixed_user.is_some() || found.fixed_group.is_some() || !found.owns_top),
        ("modes", found.fixed_modes.is_some()),
        ("times", found.time_step_ns.is_none()),
        ("attributes", found.attribute_bytes.is_none() || !found.has_acls),
        ("hard-links", !found.has_hard_links),
    ];
    Ok(lacks.into_iter().filter_map(|(kind, is_lacking)| is_lacking.then_some(kind)).collect())
}

/// Whether a call was accepted. An error that does not mean a refusal, such as a time-out of a file server, proves nothing and is returned.
fn is_accepted(result: Result<(), Errno>) -> Result<bool, Errno> {
    match result {
        Ok(()) => Ok(true),
        Err(Errno::PERM | Errno::ACCESS | Errno::NOTSUP | Errno::NOSYS | Errno::INVAL | Errno::OVERFLOW) => Ok(false),
        Err(Errno::RANGE | Errno::TOOBIG | Errno::MLINK | Errno::XDEV) => Ok(false),
        Err(errno) => Err(errno),
    }
}

struct Probe {
    folder: OwnedFd,
    file: OwnedFd,
}

impl Probe {
    fn new(folder: OwnedFd) -> Result<Self, Errno> {
        let file = open_beneath(folder.as_fd(), b"file", OFlags::RDWR | OFlags::CREATE | OFlags::EXCL, Mode::RUSR | Mode::WUSR)?;
        Ok(Self { folder, file })
    }

    fn run(&self, top: &OwnedFd, accepted: Accepted) -> Result<Storable, Errno> {
        let time_step_ns = self.time_step()?;
        let limit = |wanted: i64, unlimited: i64| {
            let stored = if time_step_ns.is_some() { self.store_time(wanted, 0)? } else { None };
            // Linux replaces a time by the nearest one that the file system holds. Any other result leaves the limit unknown.
            let is_nearest = |seconds: &i64| {
                if wanted < 0 { (wanted + 1..USUAL_S / 2).contains(seconds) } else { (2 * USUAL_S..wanted).contains(seconds) }
            };
            Ok::<_, Errno>(stored.map(|(seconds, _)| seconds).filter(is_nearest).unwrap_or(unlimited))
        };
        let top_stat = rustix::fs::fstat(top)?;
        let own_time = modified(top_stat.st_mtime, u32::try_from(top_stat.st_mtime_nsec).unwrap_or(0));
        // The owner is tried last, because a file of another user may refuse further changes.
        Ok(Storable {
            accepted,
            time_step_ns,
            earliest_s: limit(EARLY_S, i64::MIN)?,
            latest_s: limit(LATE_S, i64::MAX)?,
            owns_top: time_step_ns.is_none() || is_accepted(rustix::fs::futimens(top, &own_time))?,
            attribute_bytes: self.attribute_bytes()?,
            fixed_modes: self.fixed_modes()?,
            has_acls: self.stores_attribute("system.posix_acl_access", ACL)?,
            has_hard_links: self.has_hard_links()?,
            has_sockets: is_accepted(rustix::fs::mknodat(&self.folder, "socket", FileType::Socket, Mode::RUSR, 0))?,
            fixed_group: self.fixed_id(accepted, |stat| stat.st_gid, |id| rustix::fs::fchown(&self.file, None, Some(Gid::from_raw(id))))?,
            fixed_user: self.fixed_id(accepted, |stat| stat.st_uid, |id| rustix::fs::fchown(&self.file, Some(Uid::from_raw(id)), None))?,
            takes_recovered: true,
        })
    }

    /// The status of an entry as the storage has it, and not as the kernel has cached it.
    fn stat(&self, name: &str) -> Result<Stat, Errno> {
        rustix::fs::statx(&self.folder, name, AtFlags::STATX_FORCE_SYNC, rustix::fs::StatxFlags::BASIC_STATS)?;
        rustix::fs::statat(&self.folder, name, AtFlags::empty())
    }

    /// Sets the file's modification time, and returns the time that was stored.
    fn store_time(&self, seconds: i64, nanoseconds: u32) -> Result<Option<(i64, u64)>, Errno> {
        let is_set = is_accepted(rustix::fs::futimens(&self.file, &modified(seconds, nanoseconds)))?;
        self.stat("file").map(|stat| is_set.then_some((stat.st_mtime, stat.st_mtime_nsec)))
    }

    fn time_step(&self) -> Result<Option<u32>, Errno> {
        for step_ns in TIME_STEPS_NS {
            let (seconds, nanoseconds) = (USUAL_S - i64::from(step_ns > SECOND_NS), SECOND_NS.saturating_sub(step_ns));
            if self.store_time(seconds, nanoseconds)? == Some((seconds, nanoseconds.into())) {
                return Ok(Some(step_ns));
            }
        }
        Ok(None)
    }

    fn stores_attribute(&self, name: &str, value: &[u8]) -> Result<bool, Errno> {
        match rustix::fs::fsetxattr(&self.file, name, value, XattrFlags::empty()) {
            // ext4 and btrfs report a value that is too large as a full disk.
            Err(Errno::NOSPC) if !self.is_full()? => return Ok(false),
            result if !is_accepted(result)? => return Ok(false),
            _ => {}
        }
        let mut stored = vec![0; value.len() + 1];
        let length = rustix::fs::fgetxattr(&self.file, name, &mut stored[..]);
        is_accepted(rustix::fs::fremovexattr(&self.file, name))
            .or_else(|errno| if errno == Errno::NODATA { Ok(false) } else { Err(errno) })?;
        Ok(length == Ok(value.len()))
    }

    fn is_full(&self) -> Result<bool, Errno> {
        let space = rustix::fs::fstatvfs(&self.folder)?;
        Ok(space.f_blocks > 0 && space.f_bavail.saturating_mul(space.f_frsize) < u64::from(2 * MAX_ATTRIBUTE_BYTES))
    }

    /// Finds the size of the largest value by bisection. The name is short, so that no attribute which fits is refused.
    fn attribute_bytes(&self) -> Result<Option<u32>, Errno> {
        let fits = |bytes: u32| self.stores_attribute("user.r", &vec![b'r'; bytes as usize]);
        if !fits(1)? {
            return Ok(None);
        }
        let (mut largest, mut too_large) = (1, MAX_ATTRIBUTE_BYTES + 1);
        while largest + 1 < too_large {
            let bytes = largest.midpoint(too_large);
            *if fits(bytes)? { &mut largest } else { &mut too_large } = bytes;
        }
        Ok(Some(largest))
    }

    fn fixed_modes(&self) -> Result<Option<(u32, u32)>, Errno> {
        let mode_of = |name| self.stat(name).map(|stat| stat.st_mode & 0o7777);
        let fixed = (mode_of("file")?, mode_of(".")?);
        for mode in [0o705, 0o660] {
            if !is_accepted(rustix::fs::fchmod(&self.file, Mode::from_raw_mode(mode)))? || mode_of("file")? != mode {
                return Ok(Some(fixed));
            }
        }
        Ok(None)
    }

    /// A scan recognises hard links only if all names report the same inode and the number of names.
    fn has_hard_links(&self) -> Result<bool, Errno> {
        if !is_accepted(rustix::fs::linkat(&self.folder, "file", &self.folder, "link", AtFlags::empty()))? {
            return Ok(false);
        }
        let (file, link) = (self.stat("file")?, self.stat("link")?);
        Ok(file.st_ino == link.st_ino && file.st_nlink == 2)
    }

    /// The id of the file's user or group, if `change` cannot give it another id.
    fn fixed_id(&self, accepted: Accepted, id: fn(&Stat) -> u32, change: impl Fn(u32) -> Result<(), Errno>) -> Result<Option<u32>, Errno> {
        let own = id(&self.stat("file")?);
        let other = OTHER_ID + u32::from(own == OTHER_ID);
        match change(other) {
            // An NFS server may know only some users, and the tenant's users may be among them.
            Err(Errno::INVAL) if !accepted.owners => Ok(None),
            result => Ok((!is_accepted(result)? || id(&self.stat("file")?) != other).then_some(own)),
        }
    }
}
