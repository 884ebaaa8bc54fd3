//! The source's part of a round: finds the differences from the target's data, and sends them.
//!
//! The order of the messages ensures that the target never deletes data that it still needs, and frees space before it needs more: stash
//! files whose names change, delete entries, create folders, write content, create hard links, and set the metadata of folders. The metadata
//! of folders comes last, because each change in a folder updates the folder's modification time.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use uuid::Uuid;

use crate::audit::audit;
use crate::base::{Taken, base, take_renamed};
use crate::clock::RoundClock;
use crate::entry::{Kind, is_below};
use crate::folder::Volume;
use crate::frames::{Base, Message, Offer};
use crate::inventory;
use crate::jobs::{self, Job, Large, SMALL_BYTES, is_small};
use crate::lane::{Lane, Shared};
use crate::link::{Connection, Lanes, unexpected};
use crate::loss::Loss;
use crate::manifest::{Manifest, VolumeState};
use crate::mount::{TopFolder, check_emptied};
use crate::outcome::Contents;
use crate::report::Meter;
use crate::scan::{self, Put, Scan, Step, Trust, for_each_file, for_each_put};
use crate::storable::Storable;
use crate::{Error, Root, Round, RoundReport, Settings, Stage};

/// Minimum number of bytes or files for additional connections. For less data, opening the connections takes longer than it saves.
const LANES_FROM_BYTES: u64 = 8 << 20;
const LANES_FROM_FILES: u64 = 1_000;

pub(crate) struct Sender<'r> {
    pub(crate) settings: &'r Settings,
    pub(crate) markers: &'r [Vec<u8>],
    pub(crate) control: &'r mut Connection,
    pub(crate) lanes: &'r Lanes,
    pub(crate) manifest: &'r mut Manifest,
    pub(crate) meter: &'r Meter,
    pub(crate) round: Round,
    pub(crate) session: Uuid,
}

/// The scan of a volume, and the decisions about its files.
struct Plan {
    scan: Scan,
    taken: Taken,
}

impl Sender<'_> {
    pub(crate) fn run(mut self) -> Result<RoundReport, Error> {
        let mut volumes = Volume::open_all(&self.settings.volumes, self.markers)?;
        self.control.send_now(&Message::Begin { round: self.round })?;
        self.meter.begin(Stage::Scan, 0, 0);
        let mut clock = RoundClock::start();
        Volume::sync_all(&volumes)?;
        let offers = self.receive_offers(&mut volumes)?;
        let Message::State { root } = self.control.receive_result()? else { return Err(unexpected()) };
        if self.manifest.root() != Some(root) {
            inventory::fetch(self.control, self.manifest, &volumes, root)?;
        }
        let mut plans = self.control.while_busy(|_| {
            let plan =
                |(index, volume): (usize, _)| Self::scan(self.manifest, self.meter, self.round, index, volume, offers[index], &mut clock);
            volumes.iter().enumerate().map(plan).collect::<Result<Vec<_>, _>>()
        })?;

        let contents: Vec<_> = plans.iter().map(|plan| Contents::new(plan.scan.changed_files)).collect();
        let bytes_changed = AtomicU64::new(0);
        let is_unchanged = plans.iter().all(|plan| plan.scan.is_unchanged);
        if !is_unchanged {
            self.manifest.begin_changes().map_err(|error| volumes[0].scratch_failed(error))?;
            let (files, bytes) = totals(&plans);
            self.meter.begin(Stage::Send, files, bytes);
            let lanes = if files >= LANES_FROM_FILES || bytes >= LANES_FROM_BYTES { self.settings.limits.streams } else { 0 };
            self.control.send(&Message::Plan { lanes, files, bytes }, &[])?;
            self.stash(&plans)?;
            self.remove(&mut plans, &volumes)?;
            self.structure(&mut plans, &volumes)?;
            self.contents(&mut plans, &volumes, &contents, lanes, &bytes_changed)?;
            self.links(&mut plans, &volumes, &contents)?;
            self.metadata(&mut plans, &volumes, &contents)?;
        }
        self.control.send_now(&Message::Finish)?;
        self.meter.begin(Stage::Verify, 0, 0);

        clock.observe();
        let merged = self.merge(&mut plans, &volumes, &contents, &clock)?;
        let target_root = self.audit_until_done(&volumes, &merged)?;
        let files_changed = plans.iter().map(|plan| plan.scan.changed_entries).sum();
        if !is_unchanged {
            self.manifest.commit(merged).map_err(|error| volumes[0].scratch_failed(error))?;
        }
        self.compare(&volumes, target_root)?;
        let (files, bytes) = self.manifest.totals();
        Ok(RoundReport {
            round: self.round.number,
            is_final: self.round.is_final,
            root: target_root,
            files,
            files_changed,
            bytes,
            bytes_changed: bytes_changed.into_inner(),
            bytes_sent: self.control.sent(),
            duration: std::time::Duration::ZERO,
            dirty_rate: None,
            differences: plans.iter().zip(&volumes).flat_map(|(plan, volume)| plan.scan.tally.texts(&volume.name)).collect(),
        })
    }

    /// Learns what the target can store.
    fn receive_offers(&mut self, volumes: &mut [Volume]) -> Result<Vec<Offer>, Error> {
        let offers = if self.control.revision == 0 {
            vec![Offer { storable: Storable::UNTRIED, can_stash: true, is_marked: true }; volumes.len()]
        } else {
            match self.control.receive_result()? {
                Message::Storage { volumes: offers } if offers.len() == volumes.len() => offers,
                _ => return Err(unexpected()),
            }
        };
        volumes.iter_mut().zip(&offers).for_each(|(volume, offer)| volume.storable = offer.storable);
        self.manifest.reduce_to(offers.iter().map(|offer| offer.storable).collect());
        Ok(offers)
    }

    /// Waits for the target's root. In a final round, checks the source's records in the meantime.
    fn audit_until_done(&mut self, volumes: &[Volume], merged: &[Option<VolumeState>]) -> Result<Root, Error> {
        let (manifest, is_cancelled) = (&*self.manifest, AtomicBool::new(false));
        let audit_all = || {
            volumes.iter().enumerate().try_for_each(|(index, volume)| {
                let records = if merged[index].is_some() { manifest.new_records(index) } else { manifest.records(index) };
                audit(volume, records.map_err(|error| volume.scratch_failed(error))?, &is_cancelled)
            })
        };
        std::thread::scope(|scope| {
            let auditor = self.round.is_final.then(|| scope.spawn(audit_all));
            let done = self.control.receive_result().inspect_err(|_| is_cancelled.store(true, Ordering::Relaxed));
            let Message::Done { root } = done? else { return Err(unexpected()) };
            let join = || auditor.map_or(Ok(()), |auditor| auditor.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            // A target of revision 0 has closed the connection by now.
            if self.control.revision == 0 { join() } else { self.control.while_busy(|_| join()) }.map(|()| root)
        })
    }

    /// Ends the round. If the target's root is not the source's, the error names the first path that differs.
    fn compare(&mut self, volumes: &[Volume], target_root: Root) -> Result<(), Error> {
        match (self.manifest.root() == Some(target_root), self.control.revision) {
            (true, 0) => Ok(()),
            (true, _) => self.control.send_now(&Message::Finish),
            (false, 0) => Err(Error::Differs("upgrade the target's agent, which then tries its storage and names the file".to_owned())),
            (false, _) => Err(inventory::fetch(self.control, self.manifest, volumes, target_root)?.map_or_else(unexpected, Error::Differs)),
        }
    }

    fn scan(
        manifest: &Manifest,
        meter: &Meter,
        round: Round,
        index: usize,
        volume: &Volume,
        offer: Offer,
        clock: &mut RoundClock,
    ) -> Result<Plan, Error> {
        let last = manifest.volume(index);
        let records = manifest.records(index).map_err(|error| volume.scratch_failed(error))?;
        let trust = Trust { settled_ns: last.settled_ns, is_final: round.is_final, is_source: true };
        let mut scan = scan::scan(volume, records, trust, &manifest.spool_path(index), &mut |entries| {
            meter.add(entries, 0);
            clock.observe();
        })?;
        // The scan always finds the top folder.
        if scan.entries == 1 && last.entries > 1 {
            check_emptied(volume, last.top, round.is_final)?;
        }
        volume.left_out(offer.is_marked).for_each(|name| scan.tally.add(Loss::Private, name));
        let taken = if offer.can_stash { take_renamed(&mut scan, volume)? } else { Taken::new() };
        Ok(Plan { scan, taken })
    }

    /// Asks the target to stash the files that are renamed.
    fn stash(&mut self, plans: &[Plan]) -> Result<(), Error> {
        for (index, Plan { scan, taken }) in (0u16..).zip(plans) {
            for inode in taken.keys() {
                self.control.send(&Message::Stash { volume: index, path: scan.moved[inode].path.clone(), slot: *inode }, &[])?;
            }
        }
        Ok(())
    }

    /// Creates folders, symbolic links and special files. Also creates or resizes large files, whose content is sent later.
    fn structure(&mut self, plans: &mut [Plan], volumes: &[Volume]) -> Result<(), Error> {
        for (index, plan) in (0u16..).zip(plans) {
            let volume = &volumes[usize::from(index)];
            let Plan { scan, taken } = plan;
            let Scan { steps, moved, .. } = scan;
            for_each_put(steps, volume, |put| {
                let Put { entry, old, stamp, .. } = &put;
                let path = entry.path.clone();
                match &entry.kind {
                    Kind::Folder => {
                        if old.as_ref().is_none_or(|old| old.kind != Kind::Folder) {
                            self.control.send(&Message::Folder { volume: index, path }, &[])?;
                        }
                    }
                    Kind::File { .. } => {
                        let (base, known) = base(&put, moved, taken);
                        let is_needed = if is_small(&put) {
                            // A large file that has become small frees its space before any content arrives.
                            base == Base::Current && known.is_some_and(|known| known.size > SMALL_BYTES)
                        } else {
                            base != Base::Current || known.is_none_or(|known| known.size != stamp.size)
                        };
                        if is_needed {
                            self.control.send(&Message::Prepare { volume: index, path, base, size: stamp.size }, &[])?;
                        }
                    }
                    Kind::HardLink { .. } => {}
                    kind => {
                        if old.as_ref().is_none_or(|old| old.kind != *kind || !old.has_same_metadata) {
                            self.control.send(&Message::Node { volume: index, entry: entry.clone() }, &[])?;
                        }
                    }
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Reads all files that may have changed, and sends the differences.
    fn contents(
        &mut self,
        plans: &mut [Plan],
        volumes: &[Volume],
        contents: &[Contents],
        lanes: u8,
        bytes_changed: &AtomicU64,
    ) -> Result<(), Error> {
        let blocks = &self.manifest.blocks[..];
        let shared = Shared { volumes, blocks, contents, meter: self.meter, is_final: self.round.is_final, bytes_changed };
        let mut connections = Vec::new();
        if lanes > 0 && self.control.revision > 0 {
            // A target that has failed accepts no further connections. Without this step, both sides would wait for them for a minute.
            self.control.send_now(&Message::Confirm)?;
            let Message::Working = self.control.receive(&mut Vec::new())? else { return Err(unexpected()) };
        }
        if lanes > 0 {
            // The additional connections write into folders that were created over this connection, so these folders must exist first.
            self.control.send_now(&Message::Sync)?;
            connections = self.lanes.open(self.settings, true, self.session, lanes)?;
            let Message::Working = self.control.receive(&mut Vec::new())? else { return Err(unexpected()) };
        }
        let produce = |submit: &mut dyn FnMut(Job) -> Result<(), Error>| {
            for (index, plan) in (0u16..).zip(plans) {
                let Plan { scan, taken } = plan;
                for_each_file(scan, &volumes[usize::from(index)], |number, put, moved| {
                    let (base, known) = base(&put, moved, taken);
                    let put = Arc::new(put);
                    let job = |segment| Job { volume: index, index: number, put: put.clone(), base, known, segment };
                    if is_small(&put) {
                        return submit(job(None));
                    }
                    let large = Arc::new(Large::new(&volumes[usize::from(index)], &blocks[usize::from(index)], &put, known, None)?);
                    large.segments().try_for_each(|segment| submit(job(Some((segment, large.clone())))))
                })?;
            }
            Ok(())
        };
        if lanes == 0 {
            return jobs::run(&mut [Lane::new(self.control, &shared, false)], produce);
        }
        let mut workers: Vec<_> = connections.iter_mut().map(|connection| Lane::new(connection, &shared, true)).collect();
        self.control.while_busy(|_| jobs::run(&mut workers, produce))?;
        drop(workers);
        self.control.send(&Message::Join, &[])?;
        self.control.add_sent(connections.iter().map(Connection::sent).sum());
        Ok(())
    }

    /// Creates the hard links, and deletes the files that have vanished since the scan.
    fn links(&mut self, plans: &mut [Plan], volumes: &[Volume], contents: &[Contents]) -> Result<(), Error> {
        for (index, plan) in (0u16..).zip(plans) {
            let vanished = vanished(&mut plan.scan, &volumes[usize::from(index)], &contents[usize::from(index)])?;
            for_each_put(&mut plan.scan.steps, &volumes[usize::from(index)], |put| match put.entry.kind {
                _ if is_vanished(&put, &vanished) => self.control.send(&Message::Remove { volume: index, path: put.entry.path }, &[]),
                Kind::HardLink { of } => self.control.send(&Message::Link { volume: index, path: put.entry.path, of }, &[]),
                _ => Ok(()),
            })?;
        }
        Ok(())
    }

    /// Deletes the entries that the source no longer has.
    fn remove(&mut self, plans: &mut [Plan], volumes: &[Volume]) -> Result<(), Error> {
        for (index, plan) in (0u16..).zip(plans) {
            let volume = &volumes[usize::from(index)];
            let broken = |error| volume.scratch_failed(error);
            plan.scan.steps.rewind().map_err(broken)?;
            let mut last: Option<Vec<u8>> = None;
            while let Some(step) = plan.scan.steps.read().map_err(broken)? {
                let Step::Drop { path } = step else { continue };
                // The target removes a folder with everything in it.
                if last.as_ref().is_none_or(|last| !is_below(&path, last)) {
                    self.control.send(&Message::Remove { volume: index, path: path.clone() }, &[])?;
                    last = Some(path);
                }
            }
        }
        Ok(())
    }

    fn metadata(&mut self, plans: &mut [Plan], volumes: &[Volume], contents: &[Contents]) -> Result<(), Error> {
        for (index, plan) in (0u16..).zip(plans) {
            let Plan { scan, taken } = plan;
            let Scan { steps, moved, .. } = scan;
            let mut number = 0;
            for_each_put(steps, &volumes[usize::from(index)], |put| {
                let has_same_metadata = put.old.as_ref().is_some_and(|old| old.has_same_metadata);
                let is_needed = match put.entry.kind {
                    Kind::Folder => true,
                    Kind::File { .. } => {
                        number += 1;
                        !is_small(&put)
                            && contents[usize::from(index)].get(number - 1).is_some_and(|outcome| {
                                let (base, known) = base(&put, moved, taken);
                                let is_prepared = base != Base::Current || known.is_none_or(|known| known.size != put.stamp.size);
                                is_prepared || !has_same_metadata || outcome.is_patched
                            })
                    }
                    _ => false,
                };
                if is_needed {
                    let (path, metadata) = (put.entry.path, put.entry.metadata);
                    self.control.send(&Message::Metadata { volume: index, path, metadata }, &[])?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Writes the new records of the manifest.
    fn merge(
        &self,
        plans: &mut [Plan],
        volumes: &[Volume],
        contents: &[Contents],
        clock: &RoundClock,
    ) -> Result<Vec<Option<VolumeState>>, Error> {
        let mut merged = Vec::new();
        for (index, plan) in plans.iter_mut().enumerate() {
            if plan.scan.is_unchanged {
                merged.push(None);
                continue;
            }
            let volume = &volumes[index];
            let settled_ns = plan.scan.settled_ns(clock.settled_ns(volume.file_times));
            let vanished = vanished(&mut plan.scan, volume, &contents[index])?;
            let state = (|| {
                let mut writer = self.manifest.writer(index, settled_ns)?;
                let old = self.manifest.records(index)?;
                scan::merge(&mut plan.scan.steps, old, &mut writer, &contents[index], |put| is_vanished(put, &vanished))?;
                writer.finish()
            })();
            let mut state: VolumeState = state.map_err(|error| volume.scratch_failed(error))?;
            state.top = Some(TopFolder::of(volume)?);
            merged.push(Some(state));
        }
        Ok(merged)
    }
}

/// Number of entries and bytes that may have to be sent.
fn totals(plans: &[Plan]) -> (u64, u64) {
    plans.iter().fold((0, 0), |(files, bytes), plan| (files + plan.scan.changed_entries, plan.scan.changed_bytes.saturating_add(bytes)))
}

/// Files that vanished after the scan, so that they were not sent. In a final round there are none.
fn vanished(scan: &mut Scan, volume: &Volume, contents: &Contents) -> Result<HashSet<Vec<u8>>, Error> {
    let mut vanished = HashSet::new();
    if !contents.is_complete() {
        for_each_file(scan, volume, |number, put, _| {
            if contents.get(number).is_none() {
                vanished.insert(put.entry.path);
            }
            Ok(())
        })?;
    }
    Ok(vanished)
}

fn is_vanished(put: &Put, vanished: &HashSet<Vec<u8>>) -> bool {
    !vanished.is_empty()
        && match &put.entry.kind {
            Kind::HardLink { of } => vanished.contains(of),
            _ => vanished.contains(&put.entry.path),
        }
}
