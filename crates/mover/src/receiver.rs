//! The target's part of a round: writes the data that the source sends, and then verifies it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use uuid::Uuid;

use crate::entry::shown;
use crate::folder::Volume;
use crate::frames::{Message, Offer};
use crate::inventory;
use crate::link::{Connection, Lanes, unexpected};
use crate::manifest::Manifest;
use crate::probe::probe;
use crate::report::Meter;
use crate::storable::Storable;
use crate::touched::Touched;
use crate::verify::Survey;
use crate::writer::{Unlocked, Writer, clear_stash};
use crate::{Error, Round, RoundReport, Settings, Stage};

/// Maximum number of additional connections in a round.
const MAX_LANES: u8 = 64;
/// What the target reports about a source of revision 0.
const OLD_SOURCE: &str =
    "the source's agent is too old to name what it leaves out: the content of lost+found, file flags and reserved space";

pub(crate) struct Receiver<'r> {
    pub(crate) settings: &'r Settings,
    pub(crate) markers: &'r [Vec<u8>],
    pub(crate) control: &'r mut Connection,
    pub(crate) lanes: &'r Lanes,
    pub(crate) state: &'r mut TargetState,
    pub(crate) meter: &'r Meter,
    pub(crate) session: Uuid,
}

/// State that the target keeps between rounds.
pub(crate) struct TargetState {
    pub(crate) manifest: Manifest,
    pub(crate) touched: Touched,
    /// Whether the manifest matches the volumes. This is false until the first scan, and from the first change in a round until the round
    /// was verified.
    pub(crate) is_current: bool,
    /// What each volume can store; `None` until the volume was tried.
    pub(crate) storable: Vec<Option<Storable>>,
    /// When the manifest was last updated from the volumes.
    pub(crate) surveyed_at: Instant,
}

/// Numbers for the report of a round.
#[derive(Default)]
struct Counts {
    files: AtomicU64,
    bytes: AtomicU64,
    received: AtomicU64,
}

impl Receiver<'_> {
    pub(crate) fn run(mut self) -> Result<RoundReport, Error> {
        let mut volumes = Volume::open_all(&self.settings.volumes, self.markers)?;
        let Message::Begin { round } = self.control.receive(&mut Vec::new())? else { return Err(unexpected()) };
        let start = Instant::now();
        self.meter.begin_round(round.number, Stage::Scan);
        self.try_storage(&mut volumes)?;
        if !self.state.is_current {
            self.survey(&volumes)?;
        }
        let root = self.state.manifest.root().ok_or_else(unexpected)?;
        self.offer(&volumes)?;
        self.control.send_now(&Message::State { root })?;

        let counts = Counts::default();
        let is_changed = self.receive(&volumes, &counts)?;
        let root = if is_changed || round.is_final {
            self.meter.begin(Stage::Verify, counts.files.load(Ordering::Relaxed), counts.bytes.load(Ordering::Relaxed));
            self.survey(&volumes)?;
            self.state.manifest.root().ok_or_else(unexpected)?
        } else {
            root
        };
        self.control.send_now(&Message::Done { root })?;
        let duration = start.elapsed();
        self.await_comparison(&volumes)?;
        Ok(self.report(round, duration, &counts, root))
    }

    /// Finds out what each volume can store.
    fn try_storage(&mut self, volumes: &mut [Volume]) -> Result<(), Error> {
        let TargetState { manifest, touched, is_current, storable, .. } = self.state;
        if self.control.revision > 0 {
            for ((index, volume), known) in (0..).zip(volumes.iter_mut()).zip(storable) {
                if known.is_none() {
                    clear_stash(volume, index, touched)?;
                    let tried = probe(volume, self.settings.accepted);
                    clear_stash(volume, index, touched)?;
                    *known = tried?;
                }
                // A full volume may get room from the deletions of this round, and is tried in the next round.
                volume.storable = known.unwrap_or(Storable::ALL);
            }
        }
        *is_current &= manifest.reduce_to(volumes.iter().map(|volume| volume.storable).collect());
        Ok(())
    }

    /// Reports what each volume can store.
    fn offer(&mut self, volumes: &[Volume]) -> Result<(), Error> {
        if self.control.revision == 0 {
            return Ok(());
        }
        let offer = |(index, volume): (usize, &Volume)| Offer {
            storable: volume.storable,
            can_stash: volume.storable.has_hard_links && !self.state.manifest.volume(index).has_subvolumes,
            is_marked: !self.markers[index].is_empty(),
        };
        let volumes = volumes.iter().enumerate().map(offer).collect();
        self.control.send(&Message::Storage { volumes }, &[])
    }

    /// Waits until the source has compared the roots. If they differ, the source needs the inventory to find the path, and then fails.
    fn await_comparison(&mut self, volumes: &[Volume]) -> Result<(), Error> {
        while self.control.revision > 0 {
            match self.control.receive_result()? {
                Message::Finish => break,
                Message::SendInventory => inventory::send(self.control, &self.state.manifest, volumes)?,
                _ => return Err(unexpected()),
            }
        }
        Ok(())
    }

    fn report(&self, round: Round, duration: Duration, counts: &Counts, root: crate::Root) -> RoundReport {
        let (files, bytes) = self.state.manifest.totals();
        RoundReport {
            round: round.number,
            is_final: round.is_final,
            root,
            files,
            files_changed: counts.files.load(Ordering::Relaxed),
            bytes,
            bytes_changed: counts.bytes.load(Ordering::Relaxed),
            bytes_sent: self.control.received() + counts.received.load(Ordering::Relaxed),
            duration,
            dirty_rate: None,
            differences: (self.control.revision == 0).then(|| OLD_SOURCE.to_owned()).into_iter().collect(),
        }
    }

    /// Clears the stashes, and updates the manifest from the content of the volumes.
    fn survey(&mut self, volumes: &[Volume]) -> Result<(), Error> {
        (0..).zip(volumes).try_for_each(|(index, volume)| clear_stash(volume, index, &self.state.touched))?;
        let TargetState { manifest, touched, is_current, surveyed_at, .. } = self.state;
        let survey = Survey { volumes, manifest, touched, meter: self.meter, streams: self.settings.limits.streams };
        self.control.while_busy(|alive| survey.run(alive))?;
        (*is_current, *surveyed_at) = (true, Instant::now());
        Ok(())
    }

    /// Carries out the source's messages until `Finish`. Returns whether the volumes may have changed.
    fn receive(&mut self, volumes: &[Volume], counts: &Counts) -> Result<bool, Error> {
        let TargetState { manifest, touched, is_current, surveyed_at, .. } = self.state;
        let (control, touched) = (&mut *self.control, &*touched);
        let unlocked = &Unlocked::default();
        let mut writer = Writer::new(volumes, touched, unlocked);
        let (mut lanes, mut data) = (0, Vec::new());
        std::thread::scope(|scope| {
            let mut threads = Vec::new();
            let result = loop {
                let message = match control.receive(&mut data) {
                    Ok(message) => message,
                    Err(error) => break Err(error),
                };
                let done = match message {
                    Message::Working => Ok(()),
                    Message::SendInventory => inventory::send(control, manifest, volumes),
                    Message::Plan { lanes: wanted, files, bytes } if wanted <= MAX_LANES => {
                        // On storage with coarse times, a change right after the survey would leave the stamp of a file as it is.
                        let tick = volumes.iter().map(|volume| volume.storable.tick()).max().unwrap_or_default();
                        std::thread::sleep(tick.saturating_sub(surveyed_at.elapsed()));
                        *is_current = false;
                        lanes = wanted;
                        self.meter.begin(Stage::Send, files, bytes);
                        manifest.begin_changes().map_err(|error| volumes[0].scratch_failed(error))
                    }
                    Message::Sync => self.lanes.open(self.settings, false, self.session, lanes).and_then(|connections| {
                        for connection in connections {
                            let meter = self.meter;
                            threads.push(
                                scope.spawn(move || receive_lane(connection, Writer::new(volumes, touched, unlocked), meter, counts)),
                            );
                        }
                        control.send_now(&Message::Working)
                    }),
                    Message::Confirm => control.send_now(&Message::Working),
                    Message::Join => threads.drain(..).try_for_each(join),
                    Message::Finish => break unlocked.restore(volumes).map(|()| !*is_current),
                    _ if *is_current => Err(unexpected()),
                    Message::Link { volume, path, .. } if control.revision == 0 => Err(refuse_link(volumes, volume, &path)),
                    message => apply(&mut writer, message, &data, self.meter, counts),
                };
                if let Err(error) = done {
                    break Err(error);
                }
            };
            // If one connection fails, all connections are closed, and the other threads fail as a result. Return the original error.
            let is_effect = |error: &Error| matches!(error, Error::Connection(_) | Error::Peer(_));
            result.map_err(|error| {
                let mut failures = threads.drain(..).filter_map(|thread| join(thread).err());
                if is_effect(&error) { failures.find(|failure| !is_effect(failure)).unwrap_or(error) } else { error }
            })
        })
    }
}

/// A source of revision 0 takes different files with the same inode number for one file, and the target cannot detect this mistake.
fn refuse_link(volumes: &[Volume], index: u16, path: &[u8]) -> Error {
    let problem = format!("{:?} is a hard link, which the source's agent is too old to copy safely; upgrade that agent", shown(path));
    volumes.get(usize::from(index)).map_or_else(unexpected, |volume| volume.refused(problem))
}

fn join(thread: std::thread::ScopedJoinHandle<'_, Result<(), Error>>) -> Result<(), Error> {
    thread.join().unwrap_or_else(|_| Err(Error::Connection(std::io::Error::other("a thread of this round panicked"))))
}

fn apply(writer: &mut Writer<'_>, message: Message, data: &[u8], meter: &Meter, counts: &Counts) -> Result<(), Error> {
    let is_entry = matches!(message, Message::File { .. } | Message::Folder { .. } | Message::Node { .. } | Message::Prepare { .. });
    let bytes = writer.apply(message, data)?;
    counts.files.fetch_add(is_entry.into(), Ordering::Relaxed);
    counts.bytes.fetch_add(bytes, Ordering::Relaxed);
    meter.add(is_entry.into(), bytes);
    Ok(())
}

/// Writes the content that arrives on one connection.
fn receive_lane(mut connection: Connection, mut writer: Writer<'_>, meter: &Meter, counts: &Counts) -> Result<(), Error> {
    let mut data = Vec::new();
    let result = loop {
        match connection.receive(&mut data) {
            Ok(Message::Working) => {}
            Ok(Message::LaneEnd) => break Ok(()),
            Ok(message @ (Message::File { .. } | Message::Patch { .. })) => {
                if let Err(error) = apply(&mut writer, message, &data, meter, counts) {
                    break Err(error);
                }
            }
            Ok(_) => break Err(unexpected()),
            Err(error) => break Err(error),
        }
    };
    counts.received.fetch_add(connection.received(), Ordering::Relaxed);
    if let Err(error) = &result {
        connection.fail(error);
    }
    result
}
