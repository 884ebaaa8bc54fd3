//! The ways that are stored for a drain, a queued move and a migration.

use crate::model::migration::Stage;
use crate::model::shared_storage::{Choice, ReattachIntent, Vacated, VolumePlan, Way};
use crate::model::{ClusterId, Tenant, TenantId};
use crate::state::State;

/// The way of each volume of a moving tenant. Empty if the clusters share no storage, and before the choice.
#[must_use]
pub fn choices_of(state: &State, id: TenantId) -> &[Choice] {
    state.records.reattachments.get(&id).and_then(|record| record.choices.as_deref()).unwrap_or_default()
}

/// How the volumes of a moving tenant reach the target.
#[must_use]
pub fn volume_plan(state: &State, id: TenantId) -> VolumePlan {
    let Some(record) = state.records.reattachments.get(&id) else { return VolumePlan::AllCopied };
    let Some(choices) = &record.choices else { return VolumePlan::Undecided };
    match choices.iter().filter(|choice| choice.is_reattached).count() {
        0 => VolumePlan::AllCopied,
        count if count == choices.len() => VolumePlan::AllReattached,
        _ => VolumePlan::Mixed,
    }
}

/// What the caller of a migration wanted; `None` if the migration was a copy from the beginning.
#[must_use]
pub fn way_of_migration(state: &State, id: TenantId) -> Option<Way> {
    state.records.reattachments.get(&id).map(|record| record.way)
}

/// The way that the request of a queued move named, if any.
#[must_use]
pub fn queued_way(state: &State, id: TenantId) -> Option<Way> {
    state.records.queued_ways.get(&id).copied()
}

/// The way that the request to drain a cluster named, if any.
#[must_use]
pub fn drain_way(state: &State, cluster: ClusterId) -> Option<Way> {
    state.records.drain_ways.get(&cluster).copied()
}

/// The way of a move that begins without a way of its own: from its request in the queue, or else from the drain of its cluster.
#[must_use]
pub fn way_of_next_move(state: &State, tenant: &Tenant) -> Way {
    queued_way(state, tenant.id).or_else(|| drain_way(state, tenant.phase.binding()?.cluster)).unwrap_or_default()
}

/// What the agent of one side must know about reattached disks; `None` if the migration is a plain copy.
pub(crate) fn reattach_intent(state: &State, id: TenantId, stage: Stage, other: ClusterId) -> Option<ReattachIntent> {
    let record = state.records.reattachments.get(&id)?;
    let peer = state.cluster_by_id(other)?.spec.name.clone();
    match &record.choices {
        Some(choices) => ReattachIntent::of_choices(peer, choices),
        None => (stage == Stage::Reserve).then_some(ReattachIntent { peer, volumes: None }),
    }
}

pub(crate) fn vacated_of(state: &State, id: TenantId) -> Vacated {
    state.records.vacated.get(&id).cloned().unwrap_or_default()
}
