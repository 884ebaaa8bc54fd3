//! A machine: a disk, a clock, and a replica while the machine runs.

use std::collections::BTreeMap;

use roadstead_consensus::config::Config;
use roadstead_consensus::interface::{Monotonic, RaftStatus, Ticket};
use roadstead_consensus::member::{MemberId, MemberInfo};
use roadstead_consensus::replica::Replica;
use roadstead_core::model::{FeatureLevel, Request};

use crate::disk::Disk;
use crate::network::Micros;
use crate::rng::Rng;

/// A monotonic clock that runs too fast or too slow, and may jump ahead.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started: Micros,
    rate_percent: u64,
    jumped_ms: u64,
}

impl Clock {
    /// A clock that starts now.
    #[must_use]
    pub fn new(now: Micros, rate_percent: u64) -> Self {
        Self { started: now, rate_percent, jumped_ms: 0 }
    }

    /// The time that the clock shows at `now`.
    #[must_use]
    pub fn read(&self, now: Micros) -> Monotonic {
        Monotonic((now - self.started) * self.rate_percent / 100 / 1000 + self.jumped_ms)
    }

    /// The real duration of this many milliseconds on the clock.
    #[must_use]
    pub fn duration(&self, ms: u64) -> Micros {
        ms * 1000 * 100 / self.rate_percent
    }

    /// Jumps ahead.
    pub fn jump(&mut self, ms: u64) {
        self.jumped_ms += ms;
    }
}

/// One machine.
pub struct Machine {
    pub number: usize,
    pub disk: Disk,
    /// The replica; `None` while the machine does not run.
    pub replica: Option<Replica>,
    /// Number of starts and power losses so far. Events with a lower number are ignored.
    pub boot: u64,
    pub clock: Clock,
    /// Highest feature level that the machine's build supports.
    pub level: FeatureLevel,
    /// The replica's last reported status.
    pub status: RaftStatus,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Terms of the log entries, by index.
    pub terms: BTreeMap<u64, u64>,
    /// Requests that the driver has not yet handed to the replica.
    pub inbox: Vec<(Ticket, Request)>,
    /// The replica's process is paused until this time.
    pub paused_until: Micros,
    /// When the disk begins the next sync.
    pub sync_begins_at: Micros,
    /// When the disk has finished all syncs.
    pub disk_free_at: Micros,
    /// The disk is slow until this time.
    pub slow_until: Micros,
    /// Whether the machine's member was removed from the group.
    pub removed: bool,
}

impl Machine {
    /// A machine that is switched off.
    #[must_use]
    pub fn new(number: usize, disk: Disk, level: FeatureLevel) -> Self {
        Self {
            number,
            disk,
            replica: None,
            boot: 0,
            clock: Clock::new(0, 100),
            level,
            status: RaftStatus::default(),
            applied: 0,
            terms: BTreeMap::new(),
            inbox: Vec::new(),
            paused_until: 0,
            sync_begins_at: 0,
            disk_free_at: 0,
            slow_until: 0,
            removed: false,
        }
    }

    /// The member to which the machine's disk belongs.
    #[must_use]
    pub fn member(&self) -> MemberId {
        self.disk.member()
    }

    /// The addresses of the machine's member.
    #[must_use]
    pub fn info(&self) -> MemberInfo {
        MemberInfo { peer_address: format!("machine-{}:7001", self.number), client_address: format!("machine-{}:7000", self.number) }
    }

    /// Starts a replica from the data on disk.
    ///
    /// # Errors
    /// Why the replica does not start.
    pub fn start(&mut self, now: Micros, config: Config, drift_percent: u64, rng: &mut Rng) -> Result<(), String> {
        let persisted = self.disk.persisted()?;
        self.boot += 1;
        self.clock = Clock::new(now, rng.between(100 - drift_percent.min(90), 100 + drift_percent));
        self.status = RaftStatus::default();
        self.applied = persisted.snapshot_index;
        self.terms = persisted.entries.iter().map(|entry| (entry.index, entry.term)).collect();
        self.inbox.clear();
        (self.sync_begins_at, self.disk_free_at) = (now, now);
        let config = Config { supported_level: self.level, nonce: rng.next_u64(), ..config };
        self.replica = Some(Replica::new(config, persisted)?);
        Ok(())
    }

    /// Stops the replica, and loses unsynced writes.
    pub fn lose_power(&mut self, rng: &mut Rng) {
        self.replica = None;
        self.boot += 1;
        self.disk.lose_power(rng);
        self.inbox.clear();
        self.status = RaftStatus::default();
        self.paused_until = 0;
        self.slow_until = 0;
    }

    /// Returns the time at which a new write will be on disk. Writes that wait while the disk is busy share one sync, as in the server's
    /// log thread.
    pub fn schedule_sync(&mut self, now: Micros, sync_us: u64, rng: &mut Rng) -> Micros {
        if now < self.sync_begins_at {
            return self.disk_free_at;
        }
        self.sync_begins_at = self.disk_free_at.max(now);
        let slow = if self.sync_begins_at < self.slow_until { 60 } else { 1 };
        let hiccup = if rng.percent(1) { 20 } else { 1 };
        self.disk_free_at = self.sync_begins_at + rng.between(sync_us / 2, sync_us * 2) * slow * hiccup;
        self.disk_free_at
    }
}
