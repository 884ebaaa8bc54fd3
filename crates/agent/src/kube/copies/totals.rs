//! Makes the streams of a tenant look like one copy: one report with one root, one progress, and one limit for the rate.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use roadstead_mover::{Progress, Root, RoundReport, Stage};
use tokio::sync::watch;

use super::volumes::SECRETS;

/// Combines the last reports of all streams, by name; `None` unless all reports belong to the same round. The root covers the name and the
/// root of every stream, so the roots of the two sides differ if one side lacks a volume.
pub(super) fn combine(reports: &BTreeMap<String, RoundReport>) -> Option<RoundReport> {
    let RoundReport { round, is_final, .. } = *reports.values().next()?;
    let mut hasher = blake3::Hasher::new_derive_key("roadstead streams 1");
    for (name, report) in reports {
        if (report.round, report.is_final) != (round, is_final) {
            return None;
        }
        hasher.update(blake3::hash(name.as_bytes()).as_bytes()).update(&report.root.0);
    }
    let sum = |count: fn(&RoundReport) -> u64| reports.values().map(count).fold(0, u64::saturating_add);
    // The files with the secrets are not the tenant's, so their metadata does not matter.
    let of_volumes = reports.iter().filter(|(name, _)| *name != SECRETS);
    let mut differences: Vec<String> = of_volumes.flat_map(|(_, report)| report.differences.clone()).collect();
    differences.dedup();
    Some(RoundReport {
        round,
        is_final,
        root: Root(hasher.finalize().into()),
        files: sum(|report| report.files),
        files_changed: sum(|report| report.files_changed),
        bytes: sum(|report| report.bytes),
        bytes_changed: sum(|report| report.bytes_changed),
        bytes_sent: sum(|report| report.bytes_sent),
        // The streams run at the same time.
        duration: reports.values().map(|report| report.duration).max()?,
        dirty_rate: reports.values().map(|report| report.dirty_rate).sum(),
        differences,
    })
}

/// Adds up the progress of the streams, and divides the allowed rate among the streams that run.
#[derive(Debug, Default)]
pub(super) struct Meter {
    pub(super) total: watch::Sender<Progress>,
    streams: Mutex<BTreeMap<String, Progress>>,
    bandwidth: watch::Sender<Bandwidth>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Bandwidth {
    /// Bytes per second for all streams together; `None` means no limit.
    rate: Option<u64>,
    running: u64,
}

impl Meter {
    pub(super) fn limit(&self, rate: Option<u64>) {
        self.bandwidth.send_if_modified(|bandwidth| std::mem::replace(&mut bandwidth.rate, rate) != rate);
    }

    /// Counts a stream as running until the result is dropped.
    pub(super) fn begin<'a>(&'a self, stream: &'a str) -> Share<'a> {
        self.bandwidth.send_modify(|bandwidth| bandwidth.running += 1);
        self.update(stream, |progress| *progress = Progress::default());
        Share { meter: self, stream, bandwidth: self.bandwidth.subscribe() }
    }

    fn update(&self, stream: &str, change: impl FnOnce(&mut Progress)) {
        let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        change(streams.entry(stream.to_owned()).or_default());
        let mut total = Progress { stage: Stage::Send, ..Progress::default() };
        // The secrets arrive even if no volume can be mounted, and must not pass for the progress of a copy.
        for progress in streams.iter().filter(|(name, _)| *name != SECRETS).map(|(_, progress)| progress) {
            total.bytes_done += progress.bytes_done;
            total.bytes_left += progress.bytes_left;
            total.bytes_per_second += progress.bytes_per_second;
        }
        self.total.send_replace(total);
    }
}

/// A running stream's part of a [`Meter`].
pub(super) struct Share<'a> {
    meter: &'a Meter,
    stream: &'a str,
    bandwidth: watch::Receiver<Bandwidth>,
}

impl Share<'_> {
    /// Bytes per second that the stream may send; `None` means no limit.
    pub(super) fn rate(&self) -> Option<u64> {
        let Bandwidth { rate, running } = *self.bandwidth.borrow();
        rate.map(|rate| (rate / running).max(1))
    }

    /// Waits until [`Self::rate`] differs from `known`, and returns the new rate.
    pub(super) async fn other_rate(&mut self, known: Option<u64>) -> Option<u64> {
        while self.rate() == known {
            // The meter has the sender, so the channel is never closed.
            let _changed = self.bandwidth.changed().await;
        }
        self.rate()
    }

    /// Stores the stream's progress. After a stream has left the stage `Send`, all its bytes count as done.
    pub(super) fn report(&self, now: Progress) {
        self.meter.update(self.stream, |known| {
            let done = Progress { bytes_done: known.bytes_done + known.bytes_left, ..Progress::default() };
            *known = if now.stage == Stage::Send { now } else { done };
        });
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.report(Progress::default());
        self.meter.bandwidth.send_modify(|bandwidth| bandwidth.running -= 1);
    }
}
