//! The leader's view: the applied state's ledger, plus the room that its proposals in flight will use.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::capacity::Renting;
use super::clean_up::DueCleanUps;
use super::moves::Moves;
use super::soak_reports::SoakReports;
use super::waiting::Waiting;
use crate::ledger::{Ledger, PlacedTenants};
use crate::model::{
    ClusterId, Command, Done, Name, Outcome, Place, Rejection, Revision, ShardId, Share, Tenant, TenantId, TenantSpec, Timestamp,
};
use crate::rules::capacity::overrun_clusters;
use crate::rules::rollout::Silences;
use crate::schedule::PlacementCache;
use crate::state::State;

/// The leader's working copy: the applied ledger, plus the reservations of the leader's own proposals in flight.
#[derive(Clone, Debug, Default)]
pub struct WorkingCopy {
    /// The applied ledger with all reservations.
    pub ledger: Ledger,
    /// Buffers for placement.
    pub cache: PlacementCache,
    /// Tenants that proposals in flight will place, with their shards. The applied state does not count these tenants in full yet.
    pub(super) proposed: PlacedTenants,
    /// Reservations for existing tenants, oldest first.
    pub(super) holds: BTreeMap<TenantId, VecDeque<Hold>>,
    pub(super) waiting: Waiting,
    pub(super) spares: Spares,
    pub(super) rollouts: Rollouts,
    /// Clusters for which a `MarkSilent` is in flight.
    pub(super) falling_silent: BTreeSet<ClusterId>,
    /// Whether an `Expire` is in flight.
    pub(super) expiring: bool,
    pub(super) moves: Moves,
    pub(super) renting: Renting,
    /// Rented clusters that take no further tenants because of a spending limit, at the time of the applied state.
    pub(super) overrun: BTreeSet<ClusterId>,
    /// Moving tenants for which a `StepMigration` is in flight.
    pub(super) stepping: BTreeSet<TenantId>,
    pub(super) clean_ups: DueCleanUps,
}

/// What the leader remembers about spares.
#[derive(Clone, Debug, Default)]
pub(super) struct Spares {
    /// Spares for which a `Take` or a `Purge` is in flight.
    pub(super) claimed: BTreeSet<TenantId>,
    /// The number of `Create` commands in flight.
    pub(super) creating: u32,
    /// The last new tenant that found no room, and whose caller did not let it wait.
    pub(super) refused: Option<TenantSpec>,
    /// Spares that yield, each with the tenant that gets its room.
    pub(super) promised: BTreeMap<TenantId, TenantId>,
    pub(super) next_pass: Timestamp,
    pub(super) next_refill: Timestamp,
}

/// The leader's decision about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The command is proposed.
    Propose(Command),
    /// The request is answered without a log entry, because it is a retry or changes nothing.
    Answer(Outcome),
}

impl Decision {
    /// The answer to a request that changes nothing. `revision` is the last change of the request's object.
    pub(super) fn unchanged(revision: Revision) -> Self {
        Self::Answer(Outcome::Done(Done::Changed { revision }))
    }
}

impl WorkingCopy {
    /// A working copy without proposals in flight: for a new leader, and after proposals were dropped.
    #[must_use]
    pub fn new(state: &State) -> Self {
        let overrun = overrun_clusters(state, state.time());
        Self { ledger: state.ledger().clone(), waiting: Waiting::new(), moves: Moves::new(state), overrun, ..Self::default() }
    }
}

/// What the ledger counts for a tenant in one shard.
#[derive(Clone, Debug)]
pub(super) struct Counted {
    pub(crate) spec: TenantSpec,
    pub(super) share: Share,
    pub(crate) cluster: ClusterId,
    pub(super) shard: ShardId,
}

impl Counted {
    /// What the ledger counts for a tenant in one of its places.
    pub(super) fn in_place(tenant: &Tenant, Place { binding, share, .. }: Place) -> Self {
        Self { spec: tenant.spec.clone(), share, cluster: binding.cluster, shard: binding.shard }
    }

    pub(super) fn add_to(&self, ledger: &mut Ledger) {
        ledger.add(&self.spec, self.share, self.cluster, self.shard);
    }

    pub(super) fn remove_from(&self, ledger: &mut Ledger) {
        ledger.remove(&self.spec, self.share, self.cluster, self.shard);
    }
}

/// The reservation of a proposal in flight for an existing tenant.
#[derive(Clone, Debug)]
pub(super) struct Hold {
    pub(super) reserved: Counted,
    /// What the ledger counted for the tenant before. While the reservation exists, the ledger counts `reserved` instead.
    pub(super) replaces: Option<Counted>,
}

impl Hold {
    /// Whether the tenant counts in full only because of this hold.
    pub(super) fn is_arrival(&self) -> bool {
        let full = |counted: &Counted| counted.share == Share::Full;
        full(&self.reserved) && !self.replaces.as_ref().is_some_and(full)
    }
}

pub(super) type Decided = Result<Decision, Rejection>;

/// What the leader remembers about roll-outs.
#[derive(Clone, Debug, Default)]
pub(super) struct Rollouts {
    /// When the roll-out of each class is examined next.
    pub(super) due: BTreeMap<Name, Timestamp>,
    pub(super) silences: Silences,
    pub(super) soak_reports: SoakReports,
}
