//! Checks the promises to operators that `docs/internals/architecture.md` lists. Each promise has a file, and each violation begins with the
//! promise's words.
//!
//! The checks state what must be true of states, commands and the answers that operators get. They call the product only to get these
//! answers. Logs of earlier feature levels must keep their meaning, so the checks apply from feature level 12 on.

use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::{FeatureLevel, Timestamp};
use roadstead_core::state::State;

use self::clock::IdleTime;
use self::evidence::Evidence;
use self::orders::Orders;
use self::outages::Outages;
use self::waits::Waits;
use crate::backup::{Store, date};
use crate::network::Micros;
use crate::transition::Transition;

mod clock;
mod done;
mod repeats;
mod evidence;
mod orders;
mod waits;
mod outages;
mod dry_runs;
mod backup_summary;

/// The feature level from which the promises hold.
const FIRST_LEVEL: FeatureLevel = FeatureLevel(12);
/// Idle time between two looks at a leader.
const LOOK_EVERY_MS: u64 = 400;

/// The words with which the violations of each promise begin.
pub const DONE: &str = "done means that the purpose holds";
/// See [`DONE`].
pub const REPEATS: &str = "repeating a command never passes a stop";
/// See [`DONE`].
pub const EVIDENCE: &str = "a roll-out goes on by evidence only";
/// See [`DONE`].
pub const ORDERS: &str = "an operator's order outranks automatic work";
/// See [`DONE`].
pub const WAITS: &str = "whatever waits says for what";
/// See [`DONE`].
pub const OUTAGES: &str = "a stopped tenant is an emergency";
/// See [`DONE`].
pub const SUMMARIES: &str = "a summary vouches only for what it has seen";

/// The data that the checks keep during a run.
#[derive(Debug, Default)]
pub struct PromiseChecks {
    idle: IdleTime,
    evidence: Evidence,
    orders: Orders,
    waits: Waits,
    outages: Outages,
}

impl PromiseChecks {
    /// Records that a cluster has started a tenant's pods, and when they will be ready.
    pub fn pods_started(&mut self, tenant: &TenantIntent, ready_at: Micros) {
        self.evidence.pods_started(tenant, ready_at);
    }

    /// Forgets the orders, failures and reports that a restore may undo.
    pub fn incarnation_begins(&mut self) {
        self.evidence.failed.clear();
        (self.orders, self.waits, self.outages) = Default::default();
    }

    /// Checks each command of an entry.
    ///
    /// # Errors
    /// The broken promise.
    pub fn check_entry(&mut self, entry: &Transition<'_>, now: Micros) -> Result<(), String> {
        if entry.before.level() < FIRST_LEVEL {
            return Ok(());
        }
        for step in entry.steps() {
            done::check(&step, &self.evidence.failed).map_err(broken(DONE))?;
            repeats::check(&step).map_err(broken(REPEATS))?;
            self.evidence.check(&step, now).map_err(broken(EVIDENCE))?;
            self.orders.check(&step).map_err(broken(ORDERS))?;
            self.outages.check(&step).map_err(broken(OUTAGES))?;
            dry_runs::check(&step).map_err(broken(SUMMARIES))?;
        }
        Ok(())
    }

    /// Counts a tick in which a leader has no entry in flight. From time to time, checks what the leader answers and what it leaves undone.
    ///
    /// # Errors
    /// The broken promise.
    pub fn leader_idles(&mut self, state: &State, term: u64, tick_ms: u64) -> Result<(), String> {
        // After a restore, the leader does nothing until all clusters have reported.
        if state.level() < FIRST_LEVEL || state.fenced_count() > 0 || term < self.idle.term {
            return Ok(());
        }
        self.idle = IdleTime { term, ms: self.idle.ms + tick_ms };
        if self.idle.ms % LOOK_EVERY_MS >= tick_ms {
            return Ok(());
        }
        done::check_drains(state).map_err(broken(DONE))?;
        self.waits.check_leader(state, self.idle, |id| self.outages.is_hopeless(state, id)).map_err(broken(WAITS))?;
        self.outages.check_leader(state, self.idle).map_err(broken(OUTAGES))
    }
}

/// Compares what operators are shown about backups with the store. Does nothing in runs without backups.
///
/// # Errors
/// The broken promise.
pub fn check_backup_summary(state: &State, store: &Store, now: Micros) -> Result<(), String> {
    if store.is_empty() { Ok(()) } else { backup_summary::check(state, store, date(Timestamp(now / 1000))).map_err(broken(SUMMARIES)) }
}

fn broken(promise: &'static str) -> impl Fn(String) -> String {
    move |what| format!("{promise}: {what}")
}
