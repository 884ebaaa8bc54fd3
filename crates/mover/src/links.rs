//! Decides which names belong to the same file.
//!
//! An inode number alone does not identify a file: each btrfs subvolume counts its inodes by itself, and has its own device number. A file
//! server or a FUSE program can hide the device number too. On such storage, names belong together only if their whole status is equal, and
//! a file never gets more names than its link count.

use std::collections::HashMap;

use crate::folder::Found;
use crate::manifest::Stamp;

/// The files with several names that a walk has found so far.
#[derive(Debug)]
pub(crate) struct Links {
    has_unique_inodes: bool,
    files: HashMap<Identity, Names>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Identity {
    device: u64,
    inode: u64,
    /// Link count, size, change time and modification time, unless inodes are unique.
    status: Option<Box<(u64, u64, i64, i64)>>,
}

#[derive(Debug)]
struct Names {
    first: Vec<u8>,
    /// Number of names that were not found yet.
    missing: u64,
}

impl Links {
    pub(crate) fn new(has_unique_inodes: bool) -> Self {
        Self { has_unique_inodes, files: HashMap::new() }
    }

    /// If `found` is an additional name of a file that was already visited, returns the first name of this file.
    pub(crate) fn first_name(&mut self, found: &Found<'_>, stamp: Stamp) -> Option<Vec<u8>> {
        if stamp.links < 2 || found.is_folder() {
            return None;
        }
        let status = (!self.has_unique_inodes).then(|| Box::new((stamp.links, stamp.size, stamp.changed_ns, stamp.modified_ns)));
        let identity = Identity { device: found.stat.st_dev, inode: found.stat.st_ino, status };
        match self.files.get_mut(&identity) {
            // With unique inodes, a further name was created during the walk.
            Some(names) if names.missing > 0 || self.has_unique_inodes => {
                names.missing = names.missing.saturating_sub(1);
                Some(names.first.clone())
            }
            _ => {
                self.files.insert(identity, Names { first: found.path.to_vec(), missing: stamp.links - 1 });
                None
            }
        }
    }

    /// The first names of the files that have further names outside of the volume, sorted.
    pub(crate) fn incomplete(&self) -> Vec<&[u8]> {
        let mut paths: Vec<_> = self.files.values().filter(|names| names.missing > 0).map(|names| &names.first[..]).collect();
        paths.sort_unstable();
        paths
    }
}
