//! Reads the written data back from the target's disk, and updates the target's manifest. The root of this manifest proves which data the
//! target has.
//!
//! A file with the same stamp as in the manifest was verified before, and is not read again. In large files, only the written blocks are
//! read.

use std::collections::HashMap;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use rustix::io::Errno;

use crate::blocks::BlockStore;
use crate::clock::FileTimes;
use crate::content::{BLOCK_BYTES, BlockHash, extents, segment_hash, whole_blocks};
use crate::entry::Kind;
use crate::folder::Volume;
use crate::frames::Base;
use crate::jobs::{self, Job, Large, Opener, Worker, is_small};
use crate::known::Known;
use crate::lane::hash_small;
use crate::manifest::{Manifest, VolumeState};
use crate::outcome::{Contents, Outcome};
use crate::read_back::{READ_BACK_BYTES, ReadBack};
use crate::read_many::{MAX_FILES, ReadMany};
use crate::report::Meter;
use crate::scan::{self, Moved, Put, Trust, for_each_file, for_each_put};
use crate::touched::Touched;
use crate::{Error, Root};

/// An unchanged stamp proves that a file has not changed, because only this process writes to the target's volumes, and the volumes are
/// synced before a file is read back.
const SETTLED_NS: i64 = i64::MAX;

/// Number of reading threads for each stream. These threads mostly wait for the disk, which is faster with many requests at a time.
const READERS_PER_STREAM: u64 = 4;

/// With fewer changed files, a [`ReadMany`] costs more time than it saves.
pub(crate) const MANY_FILES: usize = 4_000;

pub(crate) struct Survey<'r> {
    pub(crate) volumes: &'r [Volume],
    pub(crate) manifest: &'r mut Manifest,
    pub(crate) touched: &'r Touched,
    pub(crate) meter: &'r Meter,
    /// See [`Limits::streams`](crate::Limits::streams).
    pub(crate) streams: u8,
}

impl Survey<'_> {
    /// Scans the volumes, reads changed files back, and returns the new root. Ends early if `alive` fails.
    pub(crate) fn run(self, alive: &dyn Fn() -> Result<(), Error>) -> Result<Root, Error> {
        let Self { volumes, manifest, touched, meter, streams } = self;
        let scan = |(number, volume): (usize, &Volume)| {
            alive()?;
            let records = manifest.records(number).map_err(|error| volume.scratch_failed(error))?;
            let trust = Trust { settled_ns: manifest.volume(number).settled_ns, is_final: true, is_source: false };
            scan::scan(volume, records, trust, &manifest.spool_path(number), &mut |_| {})
        };
        let scans: Vec<_> = with_sync(volumes, || volumes.iter().enumerate().map(scan).collect())?;
        let (mut states, mut is_unchanged) = (Vec::new(), true);
        for ((index, volume), mut scan) in (0u16..).zip(volumes).zip(scans) {
            let (number, broken) = (usize::from(index), |error| volume.scratch_failed(error));
            if scan.is_unchanged {
                states.push(None);
                continue;
            }
            is_unchanged = false;
            if volume.is_fuse {
                sync_folders(&mut scan, volume)?;
            }
            let contents = Contents::new(scan.changed_files);
            let store = &manifest.blocks[number];
            let reader = |many| Reader {
                opener: Opener::new(volumes),
                store,
                contents: &contents,
                meter,
                disk: ReadBack::default(),
                many,
                waiting: Vec::new(),
            };
            let mut readers = Vec::from_iter(queues(volume, &scan, streams).into_iter().map(reader));
            jobs::run(&mut readers, |submit| {
                for_each_file(&mut scan, volume, |file, put, moved| {
                    alive()?;
                    let known = verified(index, &put, moved, touched);
                    let put = Arc::new(put);
                    let job = |known, segment| Job { volume: index, index: file, put: put.clone(), base: Base::Current, known, segment };
                    if is_small(&put) {
                        return submit(job(None, None));
                    }
                    let (known, written) = known.map_or((None, None), |(known, written)| (Some(known), Some(written)));
                    let large = Arc::new(Large::new(volume, store, &put, known, written)?);
                    large.segments().try_for_each(|segment| submit(job(known, Some((segment, large.clone())))))
                })
            })?;
            drop(readers);
            let state = (|| {
                let mut writer = manifest.writer(number, scan.settled_ns(SETTLED_NS))?;
                scan::merge(&mut scan.steps, manifest.records(number)?, &mut writer, &contents, |_| false)?;
                writer.finish()
            })();
            let mut state: VolumeState = state.map_err(broken)?;
            state.has_subvolumes = scan.has_subvolumes;
            states.push(Some(state));
        }
        if !is_unchanged || manifest.root().is_none() {
            manifest.commit(states).map_err(|error| volumes[0].scratch_failed(error))?;
        }
        touched.clear();
        manifest.root().ok_or_else(|| volumes[0].scratch_failed(std::io::ErrorKind::NotFound.into()))
    }
}

/// Syncs the volumes and scans them. A file server may change a file's stamp when it stores the file, so there the scan waits for the sync.
fn with_sync<T>(volumes: &[Volume], scan: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    if volumes.iter().any(|volume| volume.file_times != FileTimes::Local) {
        return Volume::sync_all(volumes).and_then(|()| scan());
    }
    std::thread::scope(|scope| {
        let (sync, scanned) = (scope.spawn(|| Volume::sync_all(volumes)), scan());
        sync.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(scanned)
    })
}

/// One item for each reading thread: its queue for small files, if it has one. Few threads with queues keep the disk as busy as many without.
fn queues(volume: &Volume, scan: &scan::Scan, streams: u8) -> Vec<Option<ReadMany>> {
    let wanted = if volume.file_times == FileTimes::Local && scan.changed_files >= MANY_FILES { streams } else { 0 };
    let queues = Vec::from_iter((0..wanted).filter_map(|_| ReadMany::new()).map(Some));
    if !queues.is_empty() {
        return queues;
    }
    let useful = jobs::batches(scan.changed_files as u64, scan.changed_bytes);
    (0..useful.min(u64::from(streams) * READERS_PER_STREAM).max(1)).map(|_| None).collect()
}

/// Syncs the folders that have changed. `syncfs` does not reach a FUSE program, so each file and folder must be synced by itself.
fn sync_folders(scan: &mut scan::Scan, volume: &Volume) -> Result<(), Error> {
    for_each_put(&mut scan.steps, volume, |Put { entry, .. }| match entry.kind {
        Kind::Folder => sync(&volume.open_folder(&entry.path)?).map_err(|errno| volume.failed("write to disk", &entry.path, errno)),
        _ => Ok(()),
    })
}

fn sync(entry: &OwnedFd) -> Result<(), Errno> {
    match rustix::fs::fsync(entry) {
        Err(Errno::INVAL | Errno::NOTSUP) => Ok(()),
        result => result,
    }
}

/// The verified content of a file, and the ranges that were written since then, in ascending order. `None` if the whole file must be read.
fn verified(volume: u16, put: &Put, moved: &HashMap<u64, Moved>, touched: &Touched) -> Option<(Known, Vec<Range<u64>>)> {
    let old = put.old.as_ref().filter(|old| old.stamp.inode == put.stamp.inode).and_then(|old| old.known());
    let known = old.or_else(|| moved.get(&put.stamp.inode).map(|moved| moved.known))?;
    // Without the hashes of its blocks, a file is read as a whole.
    let known = Some(known).filter(|known| known.content.blocks != 0)?;
    let written = touched.get(volume, put.stamp.inode).filter(|written| written.before_ns == known.changed_ns)?;
    let mut ranges: Vec<_> =
        written.ranges.iter().map(|(offset, length)| *offset..offset.saturating_add(*length).min(put.stamp.size)).collect();
    // If the size has changed, the last block of the shorter version has a different length now, and must be read again.
    if known.size != put.stamp.size {
        ranges.push(known.size.min(put.stamp.size).saturating_sub(1)..known.size.min(put.stamp.size));
    }
    ranges.sort_unstable_by_key(|range| range.start);
    Some((known, whole_blocks(&ranges, put.stamp.size)))
}

/// State of a thread that reads files back.
struct Reader<'r> {
    opener: Opener<'r>,
    store: &'r BlockStore,
    contents: &'r Contents,
    meter: &'r Meter,
    disk: ReadBack,
    many: Option<ReadMany>,
    /// The small files that are read next.
    waiting: Vec<(Job, OwnedFd)>,
}

impl Reader<'_> {
    fn read_waiting(&mut self) -> Result<(), Error> {
        let files = self.waiting.iter().map(|(job, file)| (file, job.put.stamp.size as usize));
        let mut read = self.many.as_mut().map(|many| many.read(files)).unwrap_or_default().into_iter();
        for (job, file) in self.waiting.drain(..) {
            let size = job.put.stamp.size;
            let data = read.next().flatten().map_or_else(|| self.disk.read(&file, 0, size as usize), Ok);
            let data = data.map_err(|errno| self.opener.volume(job.volume).failed("verify", &job.put.entry.path, errno))?;
            self.contents.set(job.index, Outcome::small(hash_small(data)));
            self.meter.add(1, size);
        }
        Ok(())
    }

    fn read_segment(&mut self, file: &OwnedFd, known: Option<Known>, segment: u64, large: &Large) -> std::io::Result<Option<[u8; 32]>> {
        let (first, count) = large.blocks_of(segment);
        let range = large.range_of(segment);
        let mut hashes = vec![BlockHash::HOLE; count];
        if let Some(known) = known {
            self.store.read(known, first, &mut hashes)?;
        }
        let old = hashes.clone();
        let wanted = whole_blocks(&large.written_in(&range), range.end);
        if !wanted.is_empty() {
            let data = whole_blocks(&extents(file, range.clone())?, range.end);
            let index = |offset: u64| ((offset - range.start) / BLOCK_BYTES) as usize;
            for run in &wanted {
                hashes[index(run.start)..=index(run.end - 1)].fill(BlockHash::HOLE);
                for part in data.iter().map(|data| data.start.max(run.start)..data.end.min(run.end)).filter(|part| !part.is_empty()) {
                    self.read_blocks(file, &part, &mut hashes[index(part.start)..])?;
                }
            }
        }
        if large.must_store(known, &old, &hashes) {
            self.store.write(large.blocks, first, &hashes)?;
        }
        Ok(segment_hash(&hashes))
    }

    /// Reads whole blocks, and puts their hashes at the beginning of `hashes`.
    fn read_blocks(&mut self, file: &OwnedFd, part: &Range<u64>, hashes: &mut [BlockHash]) -> Result<(), Errno> {
        for (number, offset) in (part.start..part.end).step_by(READ_BACK_BYTES).enumerate() {
            let data = self.disk.read(file, offset, (part.end - offset).min(READ_BACK_BYTES as u64) as usize)?;
            let hashes = &mut hashes[number * (READ_BACK_BYTES / BLOCK_BYTES as usize)..];
            for (hash, block) in hashes.iter_mut().zip(data.chunks(BLOCK_BYTES as usize)) {
                *hash = BlockHash::of(block);
            }
        }
        Ok(())
    }
}

impl Worker for Reader<'_> {
    fn work(&mut self, job: Job) -> Result<(), Error> {
        let path = &job.put.entry.path;
        let volume = self.opener.volume(job.volume);
        let (file, _) = self.opener.file(job.volume, path)?.ok_or_else(|| volume.failed("verify", path, Errno::NOENT))?;
        if volume.is_fuse {
            sync(&file).map_err(|errno| volume.failed("write to disk", path, errno))?;
        }
        let Some((segment, large)) = &job.segment else {
            self.waiting.push((job, file));
            return if self.many.is_some() && self.waiting.len() < MAX_FILES { Ok(()) } else { self.read_waiting() };
        };
        let hash = self.read_segment(&file, job.known, *segment, large).map_err(|error| volume.failed("verify", path, error))?;
        if let Some(outcome) = large.finish_segment(*segment, hash) {
            self.contents.set(job.index, outcome);
            self.meter.add(1, 0);
        }
        self.meter.add(0, large.range_of(*segment).end - large.range_of(*segment).start);
        Ok(())
    }

    fn finish(&mut self) -> Result<(), Error> {
        self.read_waiting()?;
        // In this way, the threads drop their queues at the same time.
        self.many = None;
        Ok(())
    }
}
