//! The two threads that write to disk for the driver. One thread writes the log, and the other thread writes snapshots.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::Instant;

use roadstead_consensus::interface::LogWrite;
use roadstead_consensus::member::Membership;
use roadstead_core::state::State;

use super::message::ToDriver;
use crate::log::Log;
use crate::metrics::Metrics;

/// The size in bytes at which the log thread stops merging writes into one sync: a slow disk writes this amount in about ten milliseconds.
const MAX_MERGED_BYTES: usize = 4 << 20;

enum LogJob {
    Write { number: u64, write: LogWrite },
    Compact { through: u64 },
}

/// A snapshot to write.
pub(super) struct SnapshotJob {
    pub(super) term: u64,
    pub(super) index: u64,
    pub(super) membership: Membership,
    pub(super) state: Box<State>,
}

/// Writes and syncs a snapshot with its term and index, deletes all but the two newest snapshots, and returns the size of the file.
pub type SnapshotWriter = Box<dyn FnMut(u64, u64, &Membership, &State) -> Result<u64, String> + Send>;

/// The channels to both threads.
pub(super) struct Disk {
    log: Sender<LogJob>,
    snapshots: Sender<SnapshotJob>,
    threads: Vec<JoinHandle<()>>,
    /// The number of the last log write that was requested.
    requested: u64,
    /// The number of the last log write that is on disk.
    persisted: u64,
}

impl Disk {
    pub(super) fn start(
        log: Box<dyn Log>,
        snapshots: SnapshotWriter,
        driver: &Sender<ToDriver>,
        metrics: &Arc<Metrics>,
    ) -> std::io::Result<Self> {
        let (log_jobs, log_queue) = channel();
        let (snapshot_jobs, snapshot_queue) = channel();
        let threads = vec![
            spawn("log", {
                let (driver, metrics) = (driver.clone(), Arc::clone(metrics));
                move || write_log(log, &log_queue, &driver, &metrics)
            })?,
            spawn("snapshots", {
                let driver = driver.clone();
                move || write_snapshots(snapshots, &snapshot_queue, &driver)
            })?,
        ];
        Ok(Self { log: log_jobs, snapshots: snapshot_jobs, threads, requested: 0, persisted: 0 })
    }

    /// The number of log writes that are not on disk yet.
    pub(super) fn in_flight(&self) -> u64 {
        self.requested - self.persisted
    }

    pub(super) fn persist(&mut self, number: u64, write: LogWrite) {
        self.requested = self.requested.max(number);
        self.send_to_log(LogJob::Write { number, write });
    }

    pub(super) fn persisted(&mut self, number: u64) {
        self.persisted = self.persisted.max(number);
    }

    pub(super) fn compact(&self, through: u64) {
        self.send_to_log(LogJob::Compact { through });
    }

    pub(super) fn take_snapshot(&self, job: SnapshotJob) {
        // Sending fails only after the thread has reported `ToDriver::Failed`.
        let _ = self.snapshots.send(job);
    }

    fn send_to_log(&self, job: LogJob) {
        // Sending fails only after the thread has reported `ToDriver::Failed`.
        let _ = self.log.send(job);
    }

    /// Waits until both threads have finished their queued jobs.
    pub(super) fn stop(self) {
        drop((self.log, self.snapshots));
        for thread in self.threads {
            if thread.join().is_err() {
                tracing::error!("a thread that writes to disk has panicked");
            }
        }
    }
}

fn spawn(name: &str, body: impl FnOnce() + Send + 'static) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(name.to_owned()).spawn(body)
}

/// Writes to the log. Waiting writes are merged, so that they share one sync.
fn write_log(mut log: Box<dyn Log>, jobs: &Receiver<LogJob>, driver: &Sender<ToDriver>, metrics: &Metrics) {
    let mut waiting: Option<LogJob> = None;
    while let Some(job) = waiting.take().or_else(|| jobs.recv().ok()) {
        let result = match job {
            LogJob::Compact { through } => log.compact(through),
            LogJob::Write { mut number, mut write } => {
                let mut bytes = size(&write);
                while bytes < MAX_MERGED_BYTES {
                    match jobs.try_recv() {
                        Ok(LogJob::Write { number: next, write: more }) => {
                            bytes += size(&more);
                            number = next;
                            merge(&mut write, more);
                        }
                        Ok(other @ LogJob::Compact { .. }) => {
                            waiting = Some(other);
                            break;
                        }
                        Err(_) => break,
                    }
                }
                let started = Instant::now();
                let result = log.write(&write);
                metrics.log_synced(started.elapsed(), bytes);
                if result.is_ok() && driver.send(ToDriver::Persisted(number)).is_err() {
                    return;
                }
                result
            }
        };
        if let Err(error) = result {
            // The driver may have stopped already.
            let _ = driver.send(ToDriver::Failed(error.to_string()));
            return;
        }
    }
}

fn size(write: &LogWrite) -> usize {
    write.entries.iter().map(|entry| entry.bytes.len()).sum()
}

/// Merges a later write into an earlier write. The result has the same effect as both writes in order.
fn merge(earlier: &mut LogWrite, later: LogWrite) {
    if later.begins_after.is_some() {
        earlier.begins_after = later.begins_after;
        earlier.entries.clear();
    }
    if let Some(first) = later.entries.first() {
        let kept = earlier.entries.partition_point(|entry| entry.index < first.index);
        earlier.entries.truncate(kept);
    }
    earlier.entries.extend(later.entries);
    earlier.hard_state = later.hard_state.or(earlier.hard_state);
}

fn write_snapshots(mut write: SnapshotWriter, jobs: &Receiver<SnapshotJob>, driver: &Sender<ToDriver>) {
    while let Ok(SnapshotJob { term, index, membership, state }) = jobs.recv() {
        let started = Instant::now();
        let message = match write(term, index, &membership, &state) {
            Ok(bytes) => ToDriver::SnapshotTaken { index, took: started.elapsed(), bytes },
            Err(error) => ToDriver::Failed(error),
        };
        if driver.send(message).is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roadstead_consensus::interface::{HardState, LogEntry};

    fn write(indexes: &[u64], term: u64) -> LogWrite {
        let entries = indexes.iter().map(|&index| LogEntry { index, term, bytes: vec![] }).collect();
        LogWrite { begins_after: None, entries, hard_state: None }
    }

    fn positions(write: &LogWrite) -> Vec<(u64, u64)> {
        write.entries.iter().map(|entry| (entry.index, entry.term)).collect()
    }

    #[test]
    fn merge_truncates_entries_that_the_later_write_replaces() {
        let mut sum = write(&[5, 6, 7], 1);
        merge(&mut sum, write(&[6], 2));
        assert_eq!(positions(&sum), [(5, 1), (6, 2)]);
        merge(&mut sum, write(&[3], 3));
        assert_eq!(positions(&sum), [(3, 3)]);
    }

    #[test]
    fn merge_keeps_the_last_hard_state_and_the_start_after_a_snapshot() {
        let mut sum = write(&[5], 1);
        sum.hard_state = Some(HardState { term: 1, vote: 1, commit: 4 });
        merge(&mut sum, LogWrite { begins_after: Some(9), ..write(&[10], 2) });
        assert_eq!((sum.begins_after, positions(&sum)), (Some(9), vec![(10, 2)]));
        assert_eq!(sum.hard_state.map(|state| state.term), Some(1));
    }
}
