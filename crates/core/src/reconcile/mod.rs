//! `reconcile`: compares the intent of a cluster with the objects that exist there, and decides what to do next.
//!
//! The same code decides for all interpreters of [`Action`]: a Kubernetes cluster, folders and processes, the simulator's model. An
//! interpreter compares the rendered objects with the existing ones, [`Part`] by part, and carries actions out. Interpreters decide
//! nothing. Modules in reading order: `disks` (disks that clusters share), `seen` (what exists), `restore_guard` (outdated intents),
//! `step` (one tenant), `backoff`, `removal_limit` and `rollout_limit` (actions
//! that must wait), `memory` (the data that these three modules keep between calls), and this module (a whole cluster).
//!
//! These rules hold for every state of the cluster. Each has a property test:
//! - an intent with an older generation than the cluster's causes no action;
//! - for a tenant whose namespace has a newer epoch than the intent, nothing is done;
//! - tenants that the intent does not name are not touched;
//! - only [`Role::Absent`] deletes a tenant;
//! - a volume that ever existed is never created again;
//! - if a tenant should be stopped and has no objects, nothing is created until it begins to move;
//! - a tenant runs only under [`Role::Run`].

mod disks;
mod seen;
mod restore_guard;
mod step;
mod backoff;
mod removal_limit;
mod rollout_limit;
mod memory;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::id::TenantId;
use crate::intent::{ClusterIntent, Role, TenantIntent};
use crate::migration::Side;
use crate::request::ObservedPhase;
use crate::time::{Millis, Timestamp};

pub use disks::{DiskSeen, DiskStep, DisksSeen, Sharers, disk_step, may_bind_disks, sharers_of};
pub use memory::{DEFAULT_READY_WITHIN, Memory};
pub use restore_guard::{ClassMark, undone_class_change};
pub use seen::{ClusterSeen, NamespaceSeen, Part, PartSeen, TenantSeen, VolumeSeen};
pub use step::{Action, Condition, ORPHAN_IN_TARGET, Step, UNFINISHED_COPY, finds_orphan, recorded_by_claim, volume_being_deleted};

/// Limits on how many tenants are changed or removed at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of tenants whose running objects are changed at the same time, including changes that a previous agent began. New
    /// tenants do not count, since they have no users yet. Repairs do not count: they only restore objects as they were when the tenant was
    /// last ready.
    pub max_changing: usize,
    /// How long a changed tenant counts as changing if it does not become ready.
    pub change_timeout: Millis,
    /// The maximum number of removals within `removal_window` that need no approval. In a large cluster, the maximum is
    /// `removals_per_mille` of its tenants, if that number is greater.
    pub removals: usize,
    /// See `removals`.
    pub removals_per_mille: usize,
    /// See `removals`.
    pub removal_window: Millis,
}

impl Default for Limits {
    /// At most 20 tenants of a class are changed at the same time, and a change counts for at most ten minutes. Within ten minutes, at most 5 tenants
    /// are removed without an approval. In a large cluster, this limit is 1 % of its tenants.
    fn default() -> Self {
        let ten_minutes = Millis::from_secs(600);
        Self { max_changing: 20, change_timeout: ten_minutes, removals: 5, removals_per_mille: 10, removal_window: ten_minutes }
    }
}

impl Limits {
    /// The maximum number of removals that need no approval, in a cluster with this number of tenants.
    fn max_removals(&self, tenants: usize) -> usize {
        self.removals.max(tenants * self.removals_per_mille / 1000)
    }
}

/// What to do next in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// The next step for each tenant, in the order in which the agent handles the tenants.
    pub steps: Vec<(TenantId, Step)>,
    /// Tenants that exist in the cluster although the intent does not name them. The agent does not change these tenants.
    pub orphans: Vec<TenantId>,
    /// Tenants whose removal waits for an operator's approval.
    pub held_back: Vec<TenantId>,
    /// Whether the intent was ignored, because an agent has already acted on a newer intent.
    pub stale: bool,
}

/// Decides what to do next in a cluster. Changes nothing except `memory`.
pub fn reconcile(intent: &ClusterIntent, seen: &ClusterSeen, limits: &Limits, memory: &mut Memory, now: Timestamp) -> Round {
    if intent.generation < seen.generation {
        return Round { stale: true, ..Round::default() };
    }
    let nothing = TenantSeen::default();
    let mut steps = Vec::with_capacity(intent.tenants.len());
    for wanted in &intent.tenants {
        // A tenant without an entry has not been observed yet.
        let known = seen.tenants.get(&wanted.id);
        if let Some(known) = known {
            memory.rollout.observe(wanted, known, now);
        }
        steps.push((wanted, step::step(wanted, known.unwrap_or(&nothing))));
    }
    // Handle one shard after the other, so that a bad change affects only one shard at first.
    steps.sort_by_key(|(wanted, _)| (wanted.shard, wanted.id));
    memory.forget_old(&steps, now, limits);
    let max_removals = limits.max_removals(seen.tenants.len());
    let mut round = Round::default();
    let mut unready = BTreeMap::new();
    for (wanted, mut step) in steps {
        let id = wanted.id;
        let seen = seen.tenants.get(&id).unwrap_or(&nothing);
        memory.removals.announce(wanted, seen, &mut step, max_removals);
        memory.backoff.restrict(wanted, &mut step, now);
        if memory.removals.hold_back(wanted, &mut step, max_removals, now) {
            round.held_back.push(id);
        }
        if wanted.role == Role::Run && matches!(step.condition, Condition::Progressing(_)) {
            let known = memory.unready.get(&id).filter(|(rendering, _)| *rendering == seen.rendering);
            unready.insert(id, known.copied().unwrap_or((seen.rendering, now)));
        }
        memory.rollout.restrict(wanted, seen, &mut step, limits, now);
        round.steps.push((id, step));
    }
    memory.unready = unready;
    let named: BTreeSet<TenantId> = intent.tenants.iter().map(|wanted| wanted.id).collect();
    round.orphans = seen.tenants.keys().filter(|id| !named.contains(id)).copied().collect();
    round
}

/// The phase that an agent reports for a tenant; `None` while the tenant is neither running nor stopped nor gone.
#[must_use]
pub fn observed_phase(wanted: &TenantIntent, seen: &TenantSeen, condition: &Condition) -> Option<ObservedPhase> {
    // After a restore, a phase other than `Receiving` proves that the tenant was switched to this cluster. If the target has no namespace
    // for the tenant, the switch cannot have happened, so report `Receiving`.
    let is_expected = wanted.copy.as_ref().is_some_and(|copy| copy.side == Side::Target && !copy.stage.is_switched());
    if is_expected && seen.namespace == NamespaceSeen::None && *condition != Condition::Absent {
        return Some(ObservedPhase::Receiving);
    }
    // A restore may have undone the switch to this cluster. The report is the only proof that the tenant has run here after that switch.
    if wanted.role.is_receiver() && seen.namespace == NamespaceSeen::Ours(wanted.epoch) && !seen.receiving {
        return Some(if seen.stopped { stopped_phase(seen) } else { ObservedPhase::Running });
    }
    // A tenant that is left as it is after a restore keeps running. Without this report, a migration would take the tenant for failed.
    if seen.namespace == NamespaceSeen::Ours(wanted.epoch)
        && presence(seen) == ObservedPhase::Running
        && restore_guard::held(wanted, seen).as_ref() == Some(condition)
    {
        return Some(ObservedPhase::Running);
    }
    // A stopped tenant may still lack some objects, for example its quota. Report the tenant as stopped without waiting for these objects.
    let is_stopped = || wanted.role == Role::Stopped && seen.stopped && seen.namespace == NamespaceSeen::Ours(wanted.epoch);
    match condition {
        Condition::Running => Some(ObservedPhase::Running),
        Condition::Stopped => Some(stopped_phase(seen)),
        Condition::Absent => Some(ObservedPhase::Absent),
        Condition::VolumeLost(_) | Condition::SecretLost(_) => seen.stopped.then(|| stopped_phase(seen)),
        Condition::Blocked(_) | Condition::Progressing(_) | Condition::Late(_) => is_stopped().then(|| stopped_phase(seen)),
        Condition::HeldBack => None,
    }
}

/// The phase to report for a namespace that the intent does not name, or names with an older epoch. An incomplete or outdated copy never
/// counts as running, even if it has pods: after a restore, the service would bind the tenant to that copy.
#[must_use]
pub fn presence(seen: &TenantSeen) -> ObservedPhase {
    match stopped_phase(seen) {
        ObservedPhase::Stopped if !seen.stopped => ObservedPhase::Running,
        phase => phase,
    }
}

/// The phase to report for a stopped tenant. The phase shows whether this cluster has the tenant's latest data, which only one cluster has.
#[must_use]
pub fn stopped_phase(seen: &TenantSeen) -> ObservedPhase {
    match seen.namespace {
        _ if seen.receiving => ObservedPhase::Receiving,
        NamespaceSeen::Ours(epoch) if seen.handed_over == Some(epoch) => ObservedPhase::HandedOver,
        NamespaceSeen::Ours(_) | NamespaceSeen::None | NamespaceSeen::Terminating(_) | NamespaceSeen::Foreign(_) => ObservedPhase::Stopped,
    }
}
