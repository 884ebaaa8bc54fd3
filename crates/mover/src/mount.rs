//! Tells a volume that its tenant has emptied from a folder on which the volume is not mounted. Mirroring such a folder would delete the
//! target's data.

use std::os::fd::OwnedFd;

use rustix::fs::{AtFlags, StatxAttributes, StatxFlags};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::folder::Volume;

/// Identifies the top folder of a volume, also after the volume was mounted again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopFolder {
    inode: u64,
    origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Origin {
    /// When the folder was created, in seconds and nanoseconds.
    Born(i64, u32),
    /// The file system records no such time. The device number may change when the volume is mounted again.
    Device(u32, u32),
}

impl TopFolder {
    pub(crate) fn of(volume: &Volume) -> Result<Self, Error> {
        let found = rustix::fs::statx(volume.open_folder(b"")?, "", AtFlags::EMPTY_PATH, StatxFlags::INO | StatxFlags::BTIME);
        let found = found.map_err(|errno| volume.failed("read", b"", errno))?;
        let is_born = found.stx_mask & StatxFlags::BTIME.bits() != 0 && found.stx_btime.tv_sec != 0;
        let origin = match is_born {
            true => Origin::Born(found.stx_btime.tv_sec, found.stx_btime.tv_nsec),
            false => Origin::Device(found.stx_dev_major, found.stx_dev_minor),
        };
        Ok(Self { inode: found.stx_ino, origin })
    }
}

/// Checks that an empty volume may be mirrored. `earlier` is the top folder that this side has copied before.
pub(crate) fn check_emptied(volume: &Volume, earlier: Option<TopFolder>, is_final: bool) -> Result<(), Error> {
    // The target's files are from before this copy, and may be all that is left after an accident. A last round goes on, because its tenant
    // is stopped.
    if earlier.is_none() && !is_final {
        let problem = "is empty, and the copy would delete the files that the target has; check the mount, or save these files. If \
                       everything was deleted on purpose, create a file";
        return Err(volume.refused(problem.to_owned()));
    }
    // The agent compares the marker with its own record, and each round compares it with the marker at the start.
    let is_marked = !volume.marker()?.is_empty();
    let is_same = match earlier {
        Some(earlier) => earlier == TopFolder::of(volume)?,
        None => is_whole_file_system(&volume.open_folder(b"")?),
    };
    if is_marked || is_same {
        return Ok(());
    }
    let problem =
        "is empty, but had files before, and may not be mounted; check the mount. If everything was deleted on purpose, create a file";
    Err(volume.refused(problem.to_owned()))
}

/// Whether the root of a file system is mounted on the folder. A bind mount of a subfolder proves nothing: a volume of the type `local` is
/// mounted like that even if its disk is missing.
fn is_whole_file_system(folder: &OwnedFd) -> bool {
    let Ok(found) = rustix::fs::statx(folder, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID) else { return false };
    let (id, mounts) = (found.stx_mnt_id.to_string(), std::fs::read("/proc/self/mountinfo").unwrap_or_default());
    // The first field of a line is the id of the mount, and the fourth is the mounted folder of the file system.
    let is_root = |line: &str| line.split(' ').next() == Some(&id) && line.split(' ').nth(3) == Some("/");
    found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT) && String::from_utf8_lossy(&mounts).lines().any(is_root)
}
