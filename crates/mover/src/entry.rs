//! Defines the entries of a volume that both sides compare, and the order of these entries. This module does no I/O.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

/// Longest path that Linux accepts, without the final zero byte.
pub(crate) const MAX_PATH_BYTES: usize = 4095;
const MAX_NAME_BYTES: usize = 255;
/// Folder at the top of each target volume. It holds files whose name changes during a round.
pub(crate) const STASH: &[u8] = b".roadstead-mover";
/// File that identifies a volume of a local cluster.
pub(crate) const MARKER: &[u8] = b".roadstead-volume";
/// Folder for the files that `fsck` has recovered. File systems create it themselves, so it is copied only if it has content.
pub(crate) const RECOVERED: &[u8] = b"lost+found";
/// Names at the top of a volume that are never copied.
const PRIVATE: [&[u8]; 2] = [MARKER, STASH];

/// Whether a path is excluded from the copy, on both sides.
pub(crate) fn is_private(path: &[u8]) -> bool {
    PRIVATE.contains(&path)
}

/// A path as messages show it. The middle of a long path is left out, so that the cause still fits into a report.
pub(crate) fn shown(path: &[u8]) -> String {
    const END_BYTES: usize = 60;
    let text = String::from_utf8_lossy;
    match path.len() {
        0 => ".".to_owned(),
        length if length <= 2 * END_BYTES => text(path).into_owned(),
        length => format!("{}...{}", text(&path[..END_BYTES]), text(&path[length - END_BYTES..])),
    }
}

/// Whether a path from the other side is inside the volume and not excluded from the copy. The empty path is the volume's top folder.
pub(crate) fn is_valid_path(path: &[u8]) -> bool {
    let is_valid_name =
        |name: &[u8]| !name.is_empty() && name.len() <= MAX_NAME_BYTES && name != b"." && name != b".." && !name.contains(&0);
    path.is_empty()
        || (path.len() <= MAX_PATH_BYTES
            && path.split(|byte| *byte == b'/').all(is_valid_name)
            && !PRIVATE.iter().any(|private| path.strip_prefix(*private).is_some_and(|rest| rest.is_empty() || rest[0] == b'/')))
}

/// A file, folder, link or special file in a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// Path from the top of the volume, without a slash at either end.
    pub(crate) path: Vec<u8>,
    pub(crate) kind: Kind,
    pub(crate) metadata: Metadata,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Folder,
    File {
        size: u64,
    },
    Symlink {
        to: Vec<u8>,
    },
    /// An additional name of a file. `of` is the file's first name in the order of the walk. The metadata is empty, because the entry with
    /// the first name contains it.
    HardLink {
        of: Vec<u8>,
    },
    Fifo,
    Socket,
    CharacterDevice {
        device: u64,
    },
    BlockDevice {
        device: u64,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Metadata {
    /// Permission bits, including the set-user-id, set-group-id and sticky bits.
    pub(crate) mode: u32,
    pub(crate) user: u32,
    pub(crate) group: u32,
    pub(crate) modified_s: i64,
    pub(crate) modified_ns: u32,
    /// Extended attributes, including ACLs, sorted by name.
    pub(crate) attributes: Vec<Attribute>,
}

/// Name and value of an extended attribute.
pub(crate) type Attribute = (Vec<u8>, Vec<u8>);

/// Compares paths in the order of the walk. The content of a folder follows directly after the folder, for example: `a`, `a/b`, `a-b`.
pub(crate) fn compare_paths(a: &[u8], b: &[u8]) -> Ordering {
    let shared = a.iter().zip(b).take_while(|(a, b)| a == b).count();
    // A slash counts as zero, so that it comes before every character of a name. No name contains a zero byte.
    let next = |path: &[u8]| path.get(shared).map(|byte| if *byte == b'/' { 0 } else { *byte });
    next(a).cmp(&next(b))
}

/// Whether a path is inside a folder.
pub(crate) fn is_below(path: &[u8], folder: &[u8]) -> bool {
    path.strip_prefix(folder).is_some_and(|rest| rest.first() == Some(&b'/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_that_leave_the_volume_are_invalid() {
        for path in
            [&b".."[..], b"a/../b", b"/etc", b"a//b", b"a/", b"./a", b"a\0b", b".roadstead-mover/a", b".roadstead-volume", &[b'a'; 256]]
        {
            assert!(!is_valid_path(path), "{path:?}");
        }
        for path in [&b""[..], b"a", b"a/b\n", b"..a", b"\xff\xfe", b"a/.roadstead-volume", b"lost+found/a", &[b'a'; 255]] {
            assert!(is_valid_path(path), "{path:?}");
        }
    }

    #[test]
    fn paths_are_in_the_order_of_the_walk() {
        let mut paths = [&b"a-b"[..], b"a/b/c", b"", b"a/b-c", b"a", b"a/b", b"b"];
        paths.sort_by(|a, b| compare_paths(a, b));
        assert_eq!(paths, [&b""[..], b"a", b"a/b", b"a/b/c", b"a/b-c", b"a-b", b"b"]);
    }
}
