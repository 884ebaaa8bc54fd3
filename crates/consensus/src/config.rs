//! Settings of a replica, and deliberate faults for the simulator. The server overrides most defaults: see its `config.rs`.

use roadstead_core::model::{FeatureLevel, SUPPORTED_LEVEL};

/// Settings of a replica.
#[derive(Clone, Debug)]
pub struct Config {
    /// Length of a Raft tick, in milliseconds.
    pub tick_ms: u64,
    /// Number of ticks between two heartbeats.
    pub heartbeat_ticks: usize,
    /// Shortest election timeout in ticks. Each timeout is a random number from `election_ticks` to just below twice that number. The
    /// setting must be the same on every replica, because a replica does not vote for a new leader if it has received a heartbeat within
    /// this time.
    pub election_ticks: usize,
    /// Maximum number of requests that wait or are in progress. Further requests are refused.
    pub max_waiting: usize,
    /// Maximum number of requests in one log entry.
    pub max_batch: usize,
    /// Approximate maximum size of a log entry, in bytes.
    pub max_entry_bytes: usize,
    /// Number of log entries after which a new snapshot is taken.
    pub snapshot_every_entries: u64,
    /// Size of log entries after which a new snapshot is taken, in bytes.
    pub snapshot_every_bytes: u64,
    /// Number of changed objects after which a new snapshot is taken. A short entry can change hundreds of tenants, and a restart repeats
    /// each change. A larger state waits for as many changes as it has tenants, because its snapshots take longer.
    pub snapshot_every_changes: u64,
    /// Number of entries that stay in the log although the newest snapshot contains them. A restarted peer can catch up from these entries
    /// without fetching a snapshot.
    pub kept_entries: u64,
    /// Highest feature level that this build supports; tests of mixed versions set a lower level.
    pub supported_level: FeatureLevel,
    /// Number of log entries between two comparisons of state digests. 0 disables the comparison.
    pub digest_every: u64,
    /// A random number that the driver draws at every start. It is the seed for election timeouts. It also marks the reads of this run, so
    /// that a late confirmation of a read from an earlier run is ignored.
    pub nonce: u64,
    /// A deliberate fault, which the simulator must find.
    #[cfg(feature = "sabotage")]
    pub sabotage: Option<Sabotage>,
}

impl Default for Config {
    /// Heartbeats every 40 ms, elections after 200 to 400 ms without a heartbeat.
    fn default() -> Self {
        Self {
            tick_ms: 20,
            heartbeat_ticks: 2,
            election_ticks: 10,
            max_waiting: 65_536,
            max_batch: 4_096,
            max_entry_bytes: 1 << 20,
            snapshot_every_entries: 50_000,
            snapshot_every_bytes: 512 << 20,
            snapshot_every_changes: u64::MAX,
            kept_entries: 10_000,
            supported_level: SUPPORTED_LEVEL,
            digest_every: 4_096,
            nonce: 0,
            #[cfg(feature = "sabotage")]
            sabotage: None,
        }
    }
}

/// A deliberate fault, which the simulator must find.
#[cfg(feature = "sabotage")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sabotage {
    /// Answers requests before their entry is committed.
    AnswerBeforeCommit,
    /// Decides requests right after the election, before the first entry of its own term is applied.
    DecideBeforeFirstEntry,
    /// The working copy does not count proposals in flight, and apply does not check limits.
    CountWithoutReservations,
    /// Snapshots lack the table of request ids.
    LoseRequestIdsInSnapshot,
    /// A restore does not fence clusters.
    ForgetFence,
}
