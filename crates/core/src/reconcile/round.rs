//! One round over all tenants of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::{ClusterSeen, Condition, Limits, Memory, NamespaceSeen, Part, PartSeen, Step, TenantSeen, step};
use crate::model::intent::{ClusterIntent, TenantIntent};
use crate::model::{Role, TenantId, Timestamp};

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
        steps.push((wanted, next_step(wanted, known.unwrap_or(&nothing))));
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

/// The step of one tenant. A spare whose pods have started with secrets, settings or templates that have changed since is blocked instead of
/// updated, so that no customer gets it and the placement service replaces it. An update might restart no pod, and renews no data.
pub(super) fn next_step(wanted: &TenantIntent, seen: &TenantSeen) -> Step {
    let step = step::step(wanted, seen);
    if !wanted.is_spare() || wanted.role != Role::Run || seen.stopped || seen.namespace != NamespaceSeen::Ours(wanted.epoch) {
        return step;
    }
    let is = |part, state| seen.parts.get(&part) == Some(&state);
    let has_old_secret = is(Part::Workloads, PartSeen::Ready) && is(Part::Secrets, PartSeen::Differs);
    let has_old_pods = step.condition == Condition::Running && seen.is_version_unproven && seen.warning.is_some();
    if !has_old_secret && !has_old_pods {
        return step;
    }
    let why = "its secrets or settings have changed since it started, so a new spare replaces it";
    Step { actions: Vec::new(), condition: Condition::Blocked(why.to_owned()) }
}
