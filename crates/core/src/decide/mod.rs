//! Turns requests into commands. This happens on the leader only, on a working copy of the ledger.
//!
//! A proposal is in flight until it is applied. [`WorkingCopy`] counts the room that proposals in flight will use. It does not yet subtract
//! the room that they will free. [`crate::apply`] checks every decision again.
//!
//! Modules in reading order:
//!
//! - Requests: `resolve` (checks that need no other tenant), `request` (one function for each kind of request), `admission` (headroom for a
//!   failure), `reports` (requests of agents), `holds` (reservations of proposals in flight).
//! - Tenants that wait for room: `waiting`, `refused`.
//! - Which moves begin: `moves` (indexes), `move_counts` (limits on concurrent moves), `begin`, `group` (tenants that
//!   must stay together), `drain`, `bandwidth` (rates of copies), `move_forecast` (dry runs),
//!   `rebalance` (moves out of full clusters), `plans`, `plan_checks`, `timely` (targets whose windows overlap).
//! - The next steps of running work: `migration`, `clean_up` (when old volumes are deleted), `soak_reports` (when a cohort
//!   may end), `rollout`, `shared_storage`, `capacity` (what is rented).
//! - `initiative` collects the commands that the leader proposes without a request. `what_if` tries hypothetical placements.

mod resolve;
mod request;
mod admission;
mod reports;
mod holds;
mod waiting;
mod refused;
mod moves;
mod move_counts;
mod begin;
mod group;
mod drain;
mod bandwidth;
mod move_forecast;
mod rebalance;
mod plans;
mod plan_checks;
mod migration;
mod clean_up;
mod soak_reports;
mod rollout;
mod timely;
mod shared_storage;
mod capacity;
mod initiative;
mod what_if;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::apply::{self, Applied, Change};
use crate::capacity::overrun_clusters;
use crate::command::{Batch, Command, Outcome, Rejection};
use crate::id::{ClusterId, TenantId};
use crate::ledger::{Ledger, PlacedTenants};
use crate::occupancy::places;
use crate::policy::Quota;
use crate::request::Request;
use crate::schedule::PlacementCache;
use crate::state::{State, Verdict};
use crate::tenant::Tenant;
use crate::time::Timestamp;

pub use admission::{explain_admission, headroom_to_keep};
pub use begin::{QueueReport, QueuedBecause};
pub(crate) use begin::{check_movable, held_by_trouble};
pub use clean_up::report_interval;
pub use drain::{DrainForecast, Stuck, closed_windows_of_drain, forecast_drain, forecast_drain_by, plans_before_drain};
pub use initiative::{Contacts, leader_principal};
pub use migration::{abort_time, is_migration_in_trouble, next_step};
pub use move_counts::LimitReached;
pub use move_forecast::{MoveForecast, forecast_move, forecast_move_by, forecast_move_with};
pub(crate) use move_forecast::{egress_price, price, volume_bytes};
pub use plans::{ITS_TURN, explain_moves};
pub use rebalance::{MAX_PLANNED, PlannedMove, plan_rebalance};
pub use resolve::resolve;
pub use waiting::quota_reason;
pub use what_if::WhatIf;

use self::capacity::Renting;
use self::clean_up::DueCleanUps;
use self::holds::Hold;
use self::moves::Moves;
use self::refused::Changed;
use self::waiting::Waiting;

/// The leader's working copy: the applied ledger, plus the reservations of the leader's own proposals in flight.
#[derive(Clone, Debug, Default)]
pub struct WorkingCopy {
    /// The applied ledger with all reservations.
    pub ledger: Ledger,
    /// Buffers for placement.
    pub cache: PlacementCache,
    /// Tenants that proposals in flight will place, with their shards. The applied state does not count these tenants in full yet.
    proposed: PlacedTenants,
    /// Reservations for existing tenants, oldest first.
    holds: BTreeMap<TenantId, VecDeque<Hold>>,
    waiting: Waiting,
    rollouts: rollout::Rollouts,
    /// Clusters for which a `MarkSilent` is in flight.
    falling_silent: BTreeSet<ClusterId>,
    /// Whether an `Expire` is in flight.
    expiring: bool,
    moves: Moves,
    renting: Renting,
    /// Rented clusters that take no further tenants because of a spending limit, at the time of the applied state.
    overrun: BTreeSet<ClusterId>,
    /// Moving tenants for which a `StepMigration` is in flight.
    stepping: BTreeSet<TenantId>,
    clean_ups: DueCleanUps,
}

/// The leader's decision about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The command is proposed.
    Propose(Command),
    /// The request is answered without a log entry, because it is a retry or changes nothing.
    Answer(Outcome),
}

impl WorkingCopy {
    /// A working copy without proposals in flight: for a new leader, and after proposals were dropped.
    #[must_use]
    pub fn new(state: &State) -> Self {
        let overrun = overrun_clusters(state, state.time());
        Self { ledger: state.ledger().clone(), waiting: Waiting::new(), moves: Moves::new(state), overrun, ..Self::default() }
    }

    /// Decides one request, and reserves the room that it needs. Requests must be decided in the order in which their commands will be in
    /// the log entry. `now` is the time of that entry.
    ///
    /// # Errors
    /// The rejection, if the request is rejected without a log entry.
    pub fn decide(&mut self, state: &State, request: &Request, now: Timestamp) -> Result<Decision, Rejection> {
        if let Some(retry) = &request.retry {
            match state.check_request(&request.principal, retry, now) {
                Verdict::New => {}
                verdict => return Ok(Decision::Answer(verdict.outcome(state.policy().spec.request_window))),
            }
        }
        self.decide_new(state, &request.ask, now)
    }

    /// Updates the working copy after an entry was applied. `mine` means that this working copy decided the entry's commands, and has
    /// reservations for them.
    pub fn applied(&mut self, state: &State, batch: &Batch, applied: &Applied, mine: bool) {
        let mut counted = BTreeSet::new();
        if mine {
            let created = holds::created_by(applied);
            self.release_reservations(state, batch, applied, &created);
            counted.extend(created.into_iter().flatten());
        }
        for change in &applied.changes {
            self.follow(state, change, &counted);
        }
        let were_overrun = std::mem::replace(&mut self.overrun, overrun_clusters(state, state.time()));
        if !were_overrun.is_subset(&self.overrun) {
            self.waiting.retry_all();
        }
    }

    /// Updates the working copy after one change. `counted` has the new tenants that the working copy already counts.
    fn follow(&mut self, state: &State, change: &Change, counted: &BTreeSet<TenantId>) {
        match change {
            Change::Tenant { before, after, .. } => {
                let (before, after) = (before.as_deref(), after.as_deref());
                if let Some(changed) = after.or(before) {
                    self.moves.follow(state, changed.id, after);
                }
                let is_counted = before.is_none() && after.is_some_and(|after| counted.contains(&after.id));
                if !is_counted {
                    let changed = self.recount(before, after);
                    if let Some(before) = before {
                        self.retry_after_change_of(state, before, changed);
                    }
                }
                self.waiting.follow(before, after);
            }
            Change::Cluster { before, after: Some(after) } => {
                self.ledger.put_cluster(after, state.pool(after.spec.pool.as_str()).map(|pool| &**pool));
                let same_spec = before.as_ref().is_some_and(|before| before.spec == after.spec);
                if !same_spec || before.as_ref().is_some_and(|before| before.rented != after.rented) {
                    self.moves.retry_postponed();
                }
                self.waiting.cluster_changed(after.id, if same_spec { Changed::Report } else { Changed::Spec });
            }
            Change::Cluster { before, after: None } => {
                if let Some(before) = before {
                    self.ledger.remove_cluster(before.id);
                    self.moves.cluster_deleted(state);
                }
                self.waiting.retry_all();
            }
            Change::Pool { after, .. } => {
                let Some(pool) = after else { return };
                self.waiting.retry_all();
                for cluster in state.clusters().filter(|cluster| cluster.spec.pool == pool.spec.name) {
                    self.ledger.put_cluster(cluster, Some(pool));
                }
            }
            Change::Policy { .. } => self.waiting.retry_all(),
            Change::Class { .. } => {}
        }
    }

    /// Retries waiting tenants that may fit after a change of another tenant. `recounted` means that the change has also changed what the
    /// ledger counts for that tenant.
    fn retry_after_change_of(&mut self, state: &State, before: &Tenant, recounted: bool) {
        let places = places(before);
        if recounted && !places.is_empty() {
            places.iter().for_each(|place| self.waiting.room_freed(place.binding.cluster));
            // Tenants that were refused because of this tenant's affinity terms may fit anywhere now.
            if !before.spec.constraints.affinity.is_empty() {
                self.waiting.retry_all();
            }
        }
        // The owner may be within its quota again, so its waiting tenants may fit into any cluster.
        let policy = &state.policy().spec;
        let quota = policy.quotas.get(&before.spec.owner).unwrap_or(&policy.default_quota);
        if *quota != Quota::default() && state.tenants.pending_of_owner(&before.spec.owner) > 0 {
            self.waiting.retry_all();
        }
    }
}
