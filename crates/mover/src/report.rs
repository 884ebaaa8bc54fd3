//! What a round reports: progress while it runs, and its result.

use std::fmt;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// A round that the source should run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// Number of the round, for reports. The numbers increase from round to round.
    pub number: u32,
    /// Whether the tenant is stopped. If a file changes during a final round, the round fails.
    pub is_final: bool,
}

/// Hash over the data and metadata of all volumes of one side.
///
/// The hash covers names, content, types, modes, numeric owners, modification times, extended attributes including ACLs, and hard links. It
/// does not cover holes, `.roadstead-volume`, and what [`RoundReport::differences`] names.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Root(pub [u8; 32]);

impl fmt::Display for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Root({self})")
    }
}

/// The result of a round, as one side sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundReport {
    /// Number of the round.
    pub round: u32,
    /// Whether the round was a final round.
    pub is_final: bool,
    /// Root over the volumes of this side. If the other side reports the same root, the copy is complete.
    pub root: Root,
    /// Files, folders and other entries in all volumes.
    pub files: u64,
    /// Entries that this round copied or changed.
    pub files_changed: u64,
    /// Size of all files, in bytes.
    pub bytes: u64,
    /// Content that differed from what the target had, in bytes.
    pub bytes_changed: u64,
    /// Bytes that the source sent, with metadata and after compression.
    pub bytes_sent: u64,
    /// How long the round took.
    pub duration: Duration,
    /// The rate at which the tenant has changed data since the previous round, in bytes per second. `None` in the first round and on the
    /// target.
    pub dirty_rate: Option<u64>,
    /// What the volumes hold and the copy lacks: one sentence for each volume and kind, with the first path.
    #[serde(default)]
    pub differences: Vec<String>,
}

/// What a round is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// No round is running.
    #[default]
    Idle,
    /// Waits for the other side.
    Connect,
    /// The source lists its volumes.
    Scan,
    /// The source sends, the target receives.
    Send,
    /// The target reads back what it wrote.
    Verify,
}

/// Progress of the current stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Number of the round.
    pub round: u32,
    /// Current stage. All counts begin at 0 in each stage.
    pub stage: Stage,
    /// Files, folders and other entries that are done.
    pub files_done: u64,
    /// Entries that are left. 0 while this is unknown.
    pub files_left: u64,
    pub bytes_done: u64,
    /// Bytes that are left. 0 while this is unknown.
    pub bytes_left: u64,
    /// Average rate of this stage in bytes per second.
    pub bytes_per_second: u64,
}

/// Minimum time between two updates of [`Progress`]. This is short enough for a smooth progress bar, and causes almost no load.
const UPDATE_INTERVAL: Duration = Duration::from_millis(100);

/// Counts the progress of all threads of a round, and publishes it.
#[derive(Debug)]
pub(crate) struct Meter {
    sender: watch::Sender<Progress>,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    progress: Progress,
    stage_start: Instant,
    published: Instant,
}

impl Meter {
    pub(crate) fn new(sender: watch::Sender<Progress>, round: u32) -> Self {
        let now = Instant::now();
        let progress = Progress { round, ..Progress::default() };
        Self { sender, current: Mutex::new(Current { progress, stage_start: now, published: now }) }
    }

    pub(crate) fn begin_round(&self, round: u32, stage: Stage) {
        self.lock().progress.round = round;
        self.begin(stage, 0, 0);
    }

    /// Begins a stage with these totals; 0 if they are unknown.
    pub(crate) fn begin(&self, stage: Stage, files: u64, bytes: u64) {
        let mut current = self.lock();
        let round = current.progress.round;
        current.progress = Progress { round, stage, files_left: files, bytes_left: bytes, ..Progress::default() };
        current.stage_start = Instant::now();
        current.published = current.stage_start;
        self.sender.send_replace(current.progress);
    }

    pub(crate) fn add(&self, files: u64, bytes: u64) {
        let mut current = self.lock();
        let progress = &mut current.progress;
        progress.files_done += files;
        progress.bytes_done += bytes;
        progress.files_left = progress.files_left.saturating_sub(files);
        progress.bytes_left = progress.bytes_left.saturating_sub(bytes);
        let now = Instant::now();
        if now.duration_since(current.published) >= UPDATE_INTERVAL {
            let elapsed_ms = now.duration_since(current.stage_start).as_millis().max(1);
            let rate = u128::from(current.progress.bytes_done) * 1000 / elapsed_ms;
            current.progress.bytes_per_second = u64::try_from(rate).unwrap_or(u64::MAX);
            current.published = now;
            self.sender.send_replace(current.progress);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Current> {
        self.current.lock().expect("no thread panics while it holds this lock")
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        let round = self.lock().progress.round;
        self.sender.send_replace(Progress { round, ..Progress::default() });
    }
}
