//! What a tenant gives up when it goes back to old volumes. Returns and failovers end outages, so they warn instead of refusing.

use super::old_volumes;
use crate::model::migration::{Migration, MoveOptions, SoakEnd};
use crate::model::{ClusterId, FeatureLevel, Phase, Tenant, VolumeUid, place_in, places};
use crate::rules::broken_constraints;
use crate::rules::group::left_behind;
use crate::schedule::{Cause, describe_refusal};
use crate::state::State;

/// Messages for people about the return of a switched tenant to its source. `copies` is false if the tenant starts with its old data.
#[must_use]
pub fn return_warnings(state: &State, tenant: &Tenant, copies: bool) -> Vec<String> {
    let Phase::Moving(moving) = tenant.phase else { return Vec::new() };
    let Some(source) = state.cluster_by_id(moving.source.cluster) else { return Vec::new() };
    let (id, source) = (source.id, &source.spec.name);
    let misplaced = broken_beside_copy(state, tenant, id).map(|why| format!("it will be misplaced in {source}: {why}"));
    let split = left_behind(state, tenant, moving.source).map(|other| {
        let other = other.spec.name;
        format!("it must stay together with tenant {other}; `roadstead migration back {other}` returns that tenant too")
    });
    let empty = volumes_without_copy(state, tenant, id).filter(|_| !copies).map(|lacks| format!("{source} has no copy of {lacks}"));
    [misplaced, split, empty].into_iter().flatten().collect()
}

/// The constraints that a tenant would break if it started with its copy in a cluster. Its group may start there too, so that does not count.
pub(crate) fn broken_beside_copy(state: &State, tenant: &Tenant, cluster: ClusterId) -> Option<String> {
    let (mut ledger, shard) = (state.ledger().clone(), place_in(tenant, cluster)?.binding.shard);
    ledger.remove_places(&tenant.spec, &places(tenant));
    let broken = broken_constraints(&ledger, state, &tenant.spec, cluster, shard);
    let broken: Vec<String> = broken.iter().filter(|refusal| Cause::of(refusal) != Cause::Together).map(describe_refusal).collect();
    (!broken.is_empty()).then(|| broken.join("; "))
}

/// The volumes that a tenant has got since it left its old volumes in a cluster, as in `volume a, volume b`.
pub(crate) fn volumes_without_copy(state: &State, tenant: &Tenant, cluster: ClusterId) -> Option<String> {
    let copy = old_volumes(state, tenant).into_iter().find(|copy| copy.binding.cluster == cluster)?;
    let present = state.volumes_in(tenant, tenant.phase.binding()?.cluster).iter();
    let present = present.filter(|(_, uid)| *uid != VolumeUid::OPERATED).map(|(name, _)| name);
    let lacking = present.filter(|name| copy.facts.volume(name).is_none_or(|uid| uid == VolumeUid::LOST));
    let lacking: Vec<String> = lacking.map(|name| format!("volume {name}")).collect();
    (!lacking.is_empty()).then(|| lacking.join(", "))
}

impl Migration {
    /// The record of a new migration in the other direction, which begins with the entry that is being applied to `state`. It keeps what is
    /// known about the tenant's volumes and its start.
    pub(crate) fn reversed(self, is_return: bool, state: &State) -> Self {
        let mut new = Self::new(state.revision(), MoveOptions { hold: false, ..self.options }, state.time());
        if state.level() >= FeatureLevel::LATE_STARTS {
            // After an aborted return, no agent reports this time again.
            new.target.check.ready_within = self.target.check.ready_within;
        }
        let soak_end = if self.soak_end == SoakEnd::Early { SoakEnd::OnTime } else { self.soak_end };
        let returns = self.returns.saturating_add(u8::from(is_return));
        Self { returns, soak_end, other_facts: self.other_facts, is_loss_accepted: self.is_loss_accepted, ..new }
    }
}
