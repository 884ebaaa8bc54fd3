//! Old copies: the volumes that earlier migrations left behind, of a tenant that has moved on in its soak time.
//!
//! A tenant has one migration at a time. When it moves on, the source of its last migration becomes an [`OldCopy`]. That cluster keeps the
//! intent that it had in the soak time, so its agent sees no difference. [`crate::apply`] uses this module, so its results and texts never
//! change. Requires [`crate::model::FeatureLevel::OLD_COPIES`]; docs/decisions/0031-old-copies.md has the reasons.

use super::has_lost_data;
use super::late_start::awaits_start;
use super::lost_data::rescued_by;
use crate::ledger::Ledger;
use crate::model::migration::{Migration, OldCopy, OldCopyEvent, OldCopyState, SoakEnd, Stage, Step};
use crate::model::shared_storage::Way;
use crate::model::{
    Binding, ClusterId, FeatureLevel, MAX_OLD_COPIES, Millis, Name, ObservedPhase, ObservedTenant, Phase, Revision, Tenant, Timestamp,
    places,
};
use crate::rules::routes::quiet_time;
use crate::rules::shared_storage::choices_of;
use crate::state::State;

/// Why an old copy still exists. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OldCopyWait {
    /// The soak time must pass.
    #[error("its soak time has not passed")]
    SoakEnd,
    /// The tenant is not ready, or was stopped after a start that failed ([`SoakEnd::AfterStart`]).
    #[error("the tenant has not been ready since its last trouble; `roadstead migration finish` deletes the copy anyway")]
    FailedStart,
    /// A migration updates the copy.
    #[error("the tenant moves back into it")]
    Reused,
    /// The copy may have the only copy of some data.
    #[error("the tenant has lost a volume or secret, or is about to; with room for the tenant in this cluster, it can return")]
    LostData,
    /// The tenant's own volumes may be half written.
    #[error("the tenant is being restored")]
    Restore,
    /// The copy has a detached volume that the tenant has lost.
    #[error(
        "it has the detached volume {0}, which the tenant has lost; move the tenant there, or give it up with `migration finish --i-know`"
    )]
    DetachedVolume(Name),
    /// The agent of the copy, or of the tenant, does not report.
    #[error("the agent of {0} does not report")]
    Silent(Name),
    /// Only the last cluster that names a disk deletes it.
    #[error("the older copy in {0} shares disks, and is deleted first")]
    OlderCopy(Name),
    /// The agent must report that nothing is left.
    #[error("it is being deleted")]
    Removal,
}

/// The source of a migration in the stage `Soak` or `Cleanup`, as an old copy.
pub(crate) fn source_as_old_copy(state: &State, tenant: &Tenant) -> Option<OldCopy> {
    let Phase::Moving(moving) = tenant.phase else { return None };
    let record = state.migration_of(tenant.id).filter(|_| matches!(moving.stage, Stage::Soak | Stage::Cleanup))?;
    let is_being_deleted = moving.stage == Stage::Cleanup;
    Some(OldCopy {
        binding: moving.source,
        migration: record.id,
        successor: (moving.target.cluster, name_of(state, moving.target.cluster)?),
        until: if is_being_deleted { record.stage_since } else { record.stage_since.after(record.soak()) },
        soak_end: record.soak_end,
        soak: if state.level() >= FeatureLevel::BOUNDED_STOPS { record.options.soak } else { Millis(0) },
        state: match is_half_written(state, tenant, moving.source.cluster) {
            _ if is_being_deleted => OldCopyState::BeingDeleted,
            true => OldCopyState::HalfWritten,
            false => OldCopyState::Intact,
        },
        spec: tenant.spec.clone(),
        facts: record.other_facts.clone(),
        leave: record.options.leave.clone(),
        choices: choices_of(state, tenant.id).to_vec(),
    })
}

/// Whether a migration ends although its source still exists, because the source only forwards. It then becomes an old copy.
pub(crate) fn leaves_forwarder(state: &State, tenant: &Tenant) -> bool {
    let forwards = |source: OldCopy| source.only_forwards() && quiet_time(state, tenant, source.binding.cluster).is_some();
    let is_cleaning =
        matches!(tenant.phase, Phase::Moving(it) if it.stage == Stage::Cleanup && it.source_seen != Some(ObservedPhase::Absent));
    is_cleaning && tenant.old_copies.len() < MAX_OLD_COPIES && source_as_old_copy(state, tenant).is_some_and(forwards)
}

/// All old volumes of a tenant, oldest first: its old copies, and the source of a migration in the stage `Soak` or `Cleanup`.
#[must_use]
pub fn old_volumes(state: &State, tenant: &Tenant) -> Vec<OldCopy> {
    tenant.old_copies.iter().cloned().chain(source_as_old_copy(state, tenant)).collect()
}

/// The clusters with old volumes into which a settled tenant cannot move, each with the reason as a message for people. In every other
/// cluster with old volumes, a move updates these volumes.
pub(crate) fn blocked_targets(state: &State, tenant: &Tenant, way: Way) -> Vec<(ClusterId, &'static str)> {
    let (copies, serving) = (old_volumes(state, tenant), tenant.phase.binding().map(|binding| binding.cluster));
    let has_lost_one = |copy: &OldCopy| rescued_by(state, tenant.id, &copy.facts).is_some();
    let obstacle = |(position, copy): (usize, &OldCopy)| {
        let is_last_source = position + 1 == copies.len() && Some(copy.successor.0) == serving;
        let why = if copy.only_forwards() {
            "has no volumes, and still forwards requests; end that first with `roadstead migration finish`"
        } else if copy.is_being_deleted() {
            "is being deleted; try again when it is gone"
        } else if copy.has_lost_volume() {
            "has lost a volume; delete it first with `roadstead migration finish`"
        } else if has_lost_one(copy) && copies[position + 1..].iter().any(|newer| !newer.is_being_deleted() && has_lost_one(newer)) {
            "would replace a lost detached volume with older data than another copy has; `roadstead describe tenant` names that copy"
        } else if !is_last_source && copies[..=position].iter().any(OldCopy::shares_disks) {
            // The claims there may be bound to other disks than the tenant has now.
            "shares disks with another cluster; delete it first with `roadstead migration finish`"
        } else if way == if copy.shares_disks() { Way::Copy } else { Way::Reattach } {
            "decides the way of each volume; leave out --volumes, or delete it first with `roadstead migration finish`"
        } else {
            return None;
        };
        Some((copy.binding.cluster, why))
    };
    copies.iter().enumerate().filter_map(obstacle).collect()
}

/// Why one of [`Tenant::old_copies`] is not deleted at the time `now`; `None` if it is due.
#[must_use]
pub fn old_copy_wait(state: &State, tenant: &Tenant, copy: &OldCopy, now: Timestamp) -> Option<OldCopyWait> {
    let (own, is_purged) = (copy.binding.cluster, tenant.phase.is_purged());
    if tenant.moves_into(own) {
        return Some(OldCopyWait::Reused);
    }
    if !is_purged && !copy.is_being_deleted() {
        if is_being_restored(state, tenant) {
            return Some(OldCopyWait::Restore);
        }
        // If both clusters have lost data, only the operator can decide that the remaining old volumes are useless.
        if has_lost_data(state, tenant.id) && !(copy.soak_end == SoakEnd::Early && copy.has_lost_volume()) {
            return Some(OldCopyWait::LostData);
        }
        if let Some(volume) = rescued_by(state, tenant.id, &copy.facts) {
            return Some(OldCopyWait::DetachedVolume(volume.clone()));
        }
        if now < copy.until {
            return Some(OldCopyWait::SoakEnd);
        }
        if copy.is_usable() && awaits_start(state, tenant, copy.soak_end, now) {
            return Some(OldCopyWait::FailedStart);
        }
    }
    // A silent cluster may have lost the tenant's data.
    let serving = tenant.phase.binding().map(|binding| binding.cluster).filter(|_| !is_purged && !copy.is_being_deleted());
    if let Some(silent) = [own].into_iter().chain(serving).filter_map(|id| state.cluster_by_id(id)).find(|cluster| cluster.silent) {
        return Some(OldCopyWait::Silent(silent.spec.name.clone()));
    }
    if copy.is_being_deleted() {
        return Some(OldCopyWait::Removal);
    }
    let older = tenant.old_copies.iter().take_while(|other| other.binding.cluster != own).find(|other| other.shares_disks())?;
    name_of(state, older.binding.cluster).map(OldCopyWait::OlderCopy)
}

/// Whether the source of the present migration must stay until an old copy has given up its disks. Otherwise no cluster would delete them.
pub(crate) fn source_waits_for_old_copy(tenant: &Tenant) -> bool {
    !tenant.phase.is_purged() && tenant.old_copies.iter().any(OldCopy::shares_disks)
}

/// The time from which [`next_old_copy_step`] may have a step for a tenant.
pub(crate) fn old_copies_due(state: &State, tenant: &Tenant) -> Option<Timestamp> {
    let first = tenant.old_copies.iter().filter(|copy| !copy.is_being_deleted()).map(|copy| copy.until).min()?;
    Some(if tenant.phase.is_purged() || has_lost_data(state, tenant.id) { Timestamp(0) } else { first })
}

/// The next step for one of a tenant's old copies, with the migration that left this copy. [`Step::CleanUp`] deletes the copy, and
/// [`Step::Soak`] makes it the source of a migration again.
pub(crate) fn next_old_copy_step(state: &State, tenant: &Tenant, now: Timestamp) -> Option<(Revision, Step)> {
    let due = tenant.old_copies.iter().find(|copy| old_copy_wait(state, tenant, copy, now).is_none());
    due.map(|copy| (copy.migration, Step::CleanUp)).or_else(|| Some((needed_copy(state, tenant)?.0.migration, Step::Soak)))
}

/// The old copy to which a placed tenant that has lost data can return, and the tenant's place there.
pub(crate) fn needed_copy<'a>(state: &State, tenant: &'a Tenant) -> Option<(&'a OldCopy, Binding)> {
    let Phase::Bound { binding, .. } = tenant.phase else { return None };
    if tenant.old_copies.is_empty() || !has_lost_data(state, tenant.id) || is_being_restored(state, tenant) {
        return None;
    }
    let blocked = blocked_targets(state, tenant, Way::Auto);
    fallback(state, tenant, binding.cluster).filter(|(_, place)| blocked.iter().all(|(cluster, _)| *cluster != place.cluster))
}

/// The old copy with which a tenant starts if the cluster `lost` is gone for good, and the tenant's place there. `None` if there is no
/// usable copy, or no room beside the newest one: with an older copy, the newest would be deleted when its soak time ends.
pub(crate) fn fallback<'a>(state: &State, tenant: &'a Tenant, lost: ClusterId) -> Option<(&'a OldCopy, Binding)> {
    tenant.old_copies.first()?;
    let mut ledger = state.ledger().clone();
    ledger.remove_places(&tenant.spec, &places(tenant));
    fallback_in(state, &ledger, tenant, lost)
}

/// [`fallback`] with a ledger that does not count the tenant.
pub(super) fn fallback_in<'a>(state: &State, ledger: &Ledger, tenant: &'a Tenant, lost: ClusterId) -> Option<(&'a OldCopy, Binding)> {
    let copy = best_copy(state, tenant, lost)?;
    let cluster = state.cluster_by_id(copy.binding.cluster)?;
    let shards = [copy.binding.shard].into_iter().chain(ledger.first_shard_with_room(cluster.id, cluster.spec.max_shards));
    let shard =
        shards.into_iter().find(|shard| shard.0 <= cluster.shards && ledger.check_limits(&tenant.spec, cluster.id, *shard).is_ok())?;
    Some((copy, Binding { shard, ..copy.binding }))
}

/// The newest usable old copy outside of the cluster `lost`. A half-written copy comes last.
pub(super) fn best_copy<'a>(state: &State, tenant: &'a Tenant, lost: ClusterId) -> Option<&'a OldCopy> {
    let usable = tenant.old_copies.iter().filter(|copy| copy.binding.cluster != lost && copy.is_usable());
    usable.max_by_key(|copy| !is_half_written(state, tenant, copy.binding.cluster))
}

/// Whether a tenant's old volumes in a cluster may mix old and new data, because of its present move or an aborted one.
pub(crate) fn is_half_written(state: &State, tenant: &Tenant, cluster: ClusterId) -> bool {
    let is_marked = tenant.old_copies.iter().any(|copy| copy.binding.cluster == cluster && copy.state == OldCopyState::HalfWritten);
    let is_repaired = tenant.moves_into(cluster) && state.migration_of(tenant.id).is_some_and(Migration::has_complete_copy);
    let is_source = matches!(tenant.phase, Phase::Moving(it) if it.source.cluster == cluster && it.stage.is_switched() && !it.is_return);
    let has_aborted_return = is_source && state.migration_of(tenant.id).is_some_and(|record| record.returns > 0);
    is_marked && !is_repaired || has_aborted_return || half_written(state, tenant) == Some(cluster)
}

/// The target of a tenant's migration, while its first round has begun and not ended. Old volumes there mix old and new data.
pub(crate) fn half_written(state: &State, tenant: &Tenant) -> Option<ClusterId> {
    let (Phase::Moving(moving), Some(record)) = (tenant.phase, state.migration_of(tenant.id)) else { return None };
    // Progress is reported seconds late, so the round counts as begun once the movers know each other.
    let has_begun = record.has_sent || moving.stage != Stage::Reserve && record.source.fingerprint.and(record.target.fingerprint).is_some();
    (!moving.stage.is_switched() && has_begun && !record.has_complete_copy()).then_some(moving.target.cluster)
}

fn is_being_restored(state: &State, tenant: &Tenant) -> bool {
    state.restore_of(tenant.id).is_some() && state.level() >= FeatureLevel::RESTORES_AFTER_MOVES
}

fn name_of(state: &State, cluster: ClusterId) -> Option<Name> {
    state.cluster_by_id(cluster).map(|cluster| cluster.spec.name.clone())
}

/// The tenant, and how a cluster's report ends its old copy there; `None` if the report ends no old copy.
pub(crate) fn old_copy_ending(state: &State, cluster: ClusterId, seen: &ObservedTenant) -> Option<(Tenant, OldCopyEvent)> {
    let tenant = state.tenants.with_old_copies().contains(&seen.id).then(|| state.tenant_by_id(seen.id))??;
    let copy = tenant.old_copy_in(cluster)?;
    if seen.phase == ObservedPhase::Absent {
        return (copy.is_being_deleted() && seen.epoch == copy.binding.epoch).then_some((tenant, OldCopyEvent::Deleted));
    }
    // The tenant has been in this cluster again since a restored backup was taken. So the volumes may be the latest, and the recorded soak
    // time says nothing about them.
    let may_be_bound = seen.phase != ObservedPhase::Receiving;
    let event = if may_be_bound { OldCopyEvent::UsedAgain } else { OldCopyEvent::Orphaned };
    (seen.epoch > copy.binding.epoch).then_some((tenant, event))
}
