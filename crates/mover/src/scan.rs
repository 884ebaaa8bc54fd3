//! Compares a volume with its manifest. The source does this to find the files that it must send, and the target does this to find the
//! files that it must read back.
//!
//! The result is a list of [`Step`]s that turns the old records into the new records. The list is stored in a file, because it contains a
//! step for each entry in the first round.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;

use rustix::fs::FileType;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::clock::is_settled;
use crate::entry::{Entry, Kind, Metadata, compare_paths};
use crate::extras;
use crate::folder::{Found, Volume};
use crate::known::{Content, Known, Stamp};
use crate::links::{HiddenLinks, Links};
use crate::loss::{Loss, Losses, Tally};
use crate::manifest::{Record, RecordWriter, Records};
use crate::outcome::Contents;
use crate::spool::Spool;

/// Maximum number of files whose old path is kept in memory to detect renames. Each needs about 100 bytes. Further renamed files are copied
/// again.
const MAX_MOVED: usize = 200_000;

/// Number of entries between two reports of progress. Reporting each entry would take as long as the scan.
const COUNT_ENTRIES: u64 = 64;

/// A step that turns old records into new records. The steps are in the order of the walk.
#[allow(clippy::large_enum_variant, reason = "only one step at a time is in memory")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// The next `records` old records are still valid.
    Keep { records: u64 },
    /// The entry of the next old record no longer exists.
    Drop { path: Vec<u8> },
    /// An entry that is new, or may differ from the next old record.
    Put(Put),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Put {
    pub(crate) entry: Entry,
    pub(crate) stamp: Stamp,
    /// Whether the file has holes.
    pub(crate) is_sparse: bool,
    pub(crate) losses: Losses,
    /// The old record with the same path, if it exists.
    pub(crate) old: Option<Old>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Old {
    pub(crate) kind: Kind,
    pub(crate) has_same_metadata: bool,
    pub(crate) stamp: Stamp,
    pub(crate) content: Content,
}

impl Old {
    pub(crate) fn known(&self) -> Option<Known> {
        let is_file = matches!(self.kind, Kind::File { .. });
        is_file.then_some(Known { size: self.stamp.size, changed_ns: self.stamp.changed_ns, content: self.content })
    }
}

/// A file in the old records that may have another path now.
#[derive(Clone, Debug)]
pub(crate) struct Moved {
    pub(crate) path: Vec<u8>,
    pub(crate) known: Known,
    /// See [`Stamp`].
    pub(crate) links: u64,
    pub(crate) modified_ns: i64,
}

/// What [`scan`] found in a volume.
pub(crate) struct Scan {
    pub(crate) steps: Spool<Step>,
    /// Files that may have another path now, by inode.
    pub(crate) moved: HashMap<u64, Moved>,
    /// Whether all steps are [`Step::Keep`].
    pub(crate) is_unchanged: bool,
    pub(crate) entries: u64,
    /// Number of regular files in steps of the kind `Put`.
    pub(crate) changed_files: usize,
    /// Number of entries in steps other than `Keep`, and the bytes outside of holes of the files in steps of the kind `Put`.
    pub(crate) changed_entries: u64,
    pub(crate) changed_bytes: u64,
    /// What the records lack of the volume.
    pub(crate) tally: Tally,
    pub(crate) has_subvolumes: bool,
    /// Whether the storage keeps change times. Many FUSE programs report the modification time instead, which a program can set back.
    has_change_times: bool,
}

impl Scan {
    /// The value of [`Trust::settled_ns`] for the next scan: `wanted`, unless stamps prove nothing on this storage.
    pub(crate) fn settled_ns(&self, wanted: i64) -> i64 {
        if self.has_change_times { wanted } else { i64::MIN }
    }
}

/// The conditions under which an unchanged stamp proves that a file has not changed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trust {
    /// Files that changed at this time or later are read again even if their stamp is the same.
    pub(crate) settled_ns: i64,
    /// Whether the tenant is stopped. In this case, an entry that vanishes during the scan is an error.
    pub(crate) is_final: bool,
    /// Whether this side is the source, which refuses the entries that the target cannot store.
    pub(crate) is_source: bool,
}

pub(crate) fn scan(volume: &Volume, old: Records, trust: Trust, spool: &Path, count: &mut dyn FnMut(u64)) -> Result<Scan, Error> {
    let broken = |error| volume.scratch_failed(error);
    let scan = Scan {
        steps: Spool::create(spool).map_err(broken)?,
        moved: HashMap::new(),
        is_unchanged: true,
        entries: 0,
        changed_files: 0,
        changed_entries: 0,
        changed_bytes: 0,
        tally: Tally::default(),
        has_subvolumes: false,
        has_change_times: !volume.is_fuse,
    };
    let (links, devices) = (Links::new(volume.has_unique_inodes), HashSet::from([volume.device]));
    let hidden_links = (trust.is_source && !volume.has_unique_inodes).then(HiddenLinks::default);
    let mut scanner = Scanner { volume, old, trust, scan, kept: 0, links, hidden_links, devices };
    let mut counted = 0;
    volume.walk(&mut |found| {
        counted += 1;
        if counted % COUNT_ENTRIES == 0 {
            count(COUNT_ENTRIES);
        }
        scanner.visit(found)
    })?;
    count(counted % COUNT_ENTRIES);
    scanner.drop_until(None).map_err(broken)?;
    scanner.flush_kept().map_err(broken)?;
    scanner.links.incomplete().into_iter().for_each(|path| scanner.scan.tally.add(Loss::OutsideLink, path));
    if let Some(hidden) = &scanner.hidden_links {
        hidden.finish(&mut scanner.scan.tally);
    }
    Ok(scanner.scan)
}

struct Scanner<'v> {
    volume: &'v Volume,
    old: Records,
    trust: Trust,
    scan: Scan,
    /// Number of unchanged records that the next `Keep` step will cover.
    kept: u64,
    links: Links,
    /// `None` in the target, and on local file systems, whose link counts are right.
    hidden_links: Option<HiddenLinks>,
    /// Device numbers of the folders that were visited.
    devices: HashSet<u64>,
}

impl Scanner<'_> {
    fn visit(&mut self, found: &Found<'_>) -> Result<(), Error> {
        let volume = self.volume;
        let broken = |error| volume.scratch_failed(error);
        self.drop_until(Some(found.path)).map_err(broken)?;
        if self.trust.is_source && !volume.storable.has_sockets && FileType::from_raw_mode(found.stat.st_mode) == FileType::Socket {
            self.scan.tally.add(Loss::Socket, found.path);
            return Ok(());
        }
        if found.is_folder() && self.devices.insert(found.stat.st_dev) {
            self.scan.has_subvolumes = true;
            self.scan.tally.add(Loss::Subvolume, found.path);
        }
        let stamp = volume.stamp(&found.stat);
        self.scan.has_change_times |= stamp.changed_ns != stamp.modified_ns;
        if let Some(hidden) = &mut self.hidden_links {
            hidden.visit(found, stamp, &mut self.scan.tally);
        }
        let first_name = self.first_name(found, stamp)?;
        let old = self.old.current().filter(|old| old.path == found.path);
        if let Some(old) = &old
            && old.stamp == stamp
            && is_settled(stamp.changed_ns, self.trust.settled_ns)
            && (stamp.links == 1 || old_links_to(old, first_name.as_deref()))
        {
            self.scan.tally.add_all(old.losses, found.path);
            self.kept += 1;
            self.scan.entries += 1;
            return self.old.advance().map_err(broken);
        }
        let (kind, mut metadata) = match (found.kind(), found.metadata()) {
            (Ok(_), Ok(_)) if first_name.is_some() => (Kind::HardLink { of: first_name.unwrap_or_default() }, Metadata::default()),
            (Ok(kind), Ok(metadata)) => (kind, metadata),
            // The old record stays current, and is dropped when the next entry is visited. `INVAL` means that a symbolic link was replaced.
            (Err(Errno::NOENT | Errno::INVAL), _) | (_, Err(Errno::NOENT)) if !self.trust.is_final => return Ok(()),
            (Err(Errno::NOENT), _) | (_, Err(Errno::NOENT)) => return Err(volume.changed(found.path)),
            (Err(errno), _) | (_, Err(errno)) => return Err(volume.failed("read", found.path, errno)),
        };
        let is_link = matches!(kind, Kind::HardLink { .. });
        let mut losses = if is_link { Losses::default() } else { volume.storable.reduce(found.path, &kind, &mut metadata) };
        if self.trust.is_source && !is_link {
            volume.storable.check(found.path, &kind, &metadata).map_err(|problem| volume.unstorable(found.path, problem))?;
        }
        let data_bytes = match kind {
            Kind::File { .. } | Kind::Folder if self.trust.is_source => extras::inspect(volume, found, &mut losses),
            Kind::File { size } => size.min(found.allocated_bytes()),
            _ => 0,
        };
        self.scan.tally.add_all(losses, found.path);
        let old = old.map(|record| {
            let (kind, old_metadata) = decode_body(&record);
            Old { kind, has_same_metadata: old_metadata == metadata, stamp: record.stamp, content: record.content }
        });
        if let Some(old) = &old {
            if old.stamp.inode != stamp.inode || (stamp.links > 1 && has_unique_files(volume)) {
                self.remember(found.path, old);
            }
            self.old.advance().map_err(broken)?;
        }
        self.scan.entries += 1;
        self.scan.changed_entries += 1;
        self.scan.changed_files += usize::from(matches!(kind, Kind::File { .. }));
        self.scan.changed_bytes = self.scan.changed_bytes.saturating_add(data_bytes);
        let entry = Entry { path: found.path.to_vec(), kind, metadata };
        self.step(&Step::Put(Put { entry, stamp, is_sparse: found.is_sparse(), losses, old })).map_err(broken)
    }

    /// If `found` should be a hard link in the copy, returns the first name of its file.
    fn first_name(&mut self, found: &Found<'_>, stamp: Stamp) -> Result<Option<Vec<u8>>, Error> {
        let Some(first) = self.links.first_name(found, stamp) else { return Ok(None) };
        if self.trust.is_source {
            if !self.volume.storable.keeps_hard_links() {
                self.scan.tally.add(Loss::HardLink, found.path);
                return Ok(None);
            }
            self.volume.storable.check_hard_link().map_err(|problem| self.volume.unstorable(found.path, problem))?;
        }
        Ok(Some(first))
    }

    /// Keeps the old path of a file that may have another path now.
    fn remember(&mut self, path: &[u8], old: &Old) {
        let Stamp { inode, links, modified_ns, .. } = old.stamp;
        // Records that came from the other side have no inode. A file that has further names must not become the base of another file that
        // has the same inode by chance.
        let is_useful = inode != 0 && (links == 1 || has_unique_files(self.volume)) && self.scan.moved.len() < MAX_MOVED;
        if let Some(known) = old.known().filter(|_| is_useful) {
            self.scan.moved.entry(inode).or_insert_with(|| Moved { path: path.to_vec(), known, links, modified_ns });
        }
    }

    /// Drops all old records before `path`. If `path` is `None`, drops all remaining records.
    fn drop_until(&mut self, path: Option<&[u8]>) -> io::Result<()> {
        while let Some(old) = self.old.current() {
            if path.is_some_and(|path| compare_paths(old.path, path).is_ge()) {
                break;
            }
            let (path, kind) = (old.path.to_vec(), decode_body(&old).0);
            let old = Old { kind, has_same_metadata: true, stamp: old.stamp, content: old.content };
            self.remember(&path, &old);
            self.old.advance()?;
            self.scan.changed_entries += 1;
            self.step(&Step::Drop { path })?;
        }
        Ok(())
    }

    fn step(&mut self, step: &Step) -> io::Result<()> {
        self.flush_kept()?;
        self.scan.is_unchanged = false;
        self.scan.steps.write(step)
    }

    fn flush_kept(&mut self) -> io::Result<()> {
        let records = std::mem::take(&mut self.kept);
        if records > 0 { self.scan.steps.write(&Step::Keep { records }) } else { Ok(()) }
    }
}

/// Whether no two files of the copy have the same inode in their stamps.
pub(crate) fn has_unique_files(volume: &Volume) -> bool {
    volume.has_unique_inodes && volume.storable.keeps_hard_links()
}

/// Whether the old record is a hard link to `first`. If `first` is `None`, returns true for any record other than a hard link.
fn old_links_to(old: &Record<'_>, first: Option<&[u8]>) -> bool {
    match (decode_body(old).0, first) {
        (Kind::HardLink { of }, Some(first)) => of == first,
        (Kind::HardLink { .. }, None) => false,
        (_, first) => first.is_none(),
    }
}

pub(crate) fn decode_body(record: &Record<'_>) -> (Kind, Metadata) {
    postcard::from_bytes(record.body).expect("this process or an equal one encoded the record")
}

pub(crate) fn encode_body(entry: &Entry) -> Vec<u8> {
    postcard::to_vec(&(&entry.kind, &entry.metadata)).expect("an entry in memory can be encoded")
}

/// Applies the steps to the old records, and writes the new records. An entry is left out if `is_vanished` returns true, or if
/// it is a file that was not read.
pub(crate) fn merge(
    steps: &mut Spool<Step>,
    mut old: Records,
    new: &mut RecordWriter,
    contents: &Contents,
    is_vanished: impl Fn(&Put) -> bool,
) -> io::Result<()> {
    let mut files = 0;
    steps.rewind()?;
    while let Some(step) = steps.read()? {
        match step {
            Step::Keep { records } => {
                for _ in 0..records {
                    new.put(&old.current().ok_or(io::ErrorKind::UnexpectedEof)?)?;
                    old.advance()?;
                }
            }
            Step::Drop { .. } => old.advance()?,
            Step::Put(put) => {
                if put.old.is_some() {
                    old.advance()?;
                }
                let mut stamp = put.stamp;
                let content = if let Kind::File { .. } = put.entry.kind {
                    files += 1;
                    let outcome = contents.get(files - 1);
                    if outcome.is_some_and(|outcome| outcome.is_replaced) {
                        // No file has this change time, so the next round reads the file again.
                        stamp.changed_ns = i64::MAX;
                    }
                    outcome.map(|outcome| outcome.content)
                } else {
                    (!is_vanished(&put)).then(Content::default)
                };
                if let Some(content) = content {
                    new.put(&Record { stamp, content, losses: put.losses, path: &put.entry.path, body: &encode_body(&put.entry) })?;
                }
            }
        }
    }
    Ok(())
}

/// Calls `visit` for each entry that is new or may have changed.
pub(crate) fn for_each_put(steps: &mut Spool<Step>, volume: &Volume, mut visit: impl FnMut(Put) -> Result<(), Error>) -> Result<(), Error> {
    steps.rewind().map_err(|error| volume.scratch_failed(error))?;
    while let Some(step) = steps.read().map_err(|error| volume.scratch_failed(error))? {
        if let Step::Put(put) = step {
            visit(put)?;
        }
    }
    Ok(())
}

/// Calls `visit` for each regular file that is new or may have changed, with the number of the file.
pub(crate) fn for_each_file(
    scan: &mut Scan,
    volume: &Volume,
    mut visit: impl FnMut(usize, Put, &HashMap<u64, Moved>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut number = 0;
    let Scan { steps, moved, .. } = scan;
    for_each_put(steps, volume, |put| {
        if !matches!(put.entry.kind, Kind::File { .. }) {
            return Ok(());
        }
        number += 1;
        visit(number - 1, put, moved)
    })
}
