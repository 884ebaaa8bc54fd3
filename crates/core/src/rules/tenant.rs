//! Whether a tenant may be created, adopted, updated or undeleted.

use std::cmp::Ordering;

use super::conflict::{Operation, check_free};
use super::migration::{UpdateWait, changes_shape, mounts_lost_volume, update_wait};
use super::{check_quota_with, find_class, short_volumes};
use crate::ledger::{Ledger, Refusal};
use crate::model::migration::Moving;
use crate::model::spare::SPARE_OWNER;
use crate::model::{
    Binding, Cluster, ClusterId, FeatureLevel, Kind, Name, Phase, Rejection, ShardId, Tenant, TenantSpec, in_use, invalid, not_found,
    places,
};
use crate::schedule::Tally;
use crate::state::State;

/// Whether a tenant that already runs in a cluster can be added to the fleet.
pub(crate) fn check_adopt(state: &State, spec: &TenantSpec, cluster: ClusterId, shard: ShardId) -> Result<(), Rejection> {
    check_new(state, spec)?;
    let found = state.cluster_by_id(cluster).ok_or(Rejection::Stale)?;
    let shards = all_shards(found);
    if shard.0 >= shards {
        return Err(invalid("shard", format!("cluster {:?} has shards 0 to {}", found.spec.name.as_str(), shards - 1)));
    }
    Ok(())
}

pub(crate) fn check_new(state: &State, spec: &TenantSpec) -> Result<(), Rejection> {
    if state.has_tenant(spec.name.as_str()) {
        return Err(Rejection::AlreadyExists { kind: Kind::Tenant, name: spec.name.to_string() });
    }
    if spec.owner.as_str() == SPARE_OWNER && !spec.is_spare() && state.level() >= FeatureLevel::SLEEP {
        return Err(invalid("spec.owner", "is reserved for spares; choose another owner"));
    }
    find_class(state, &spec.class, &spec.version).map(|_| ())
}

pub(crate) fn find_tenant(state: &State, name: &Name) -> Result<Tenant, Rejection> {
    state.tenant(name.as_str()).ok_or_else(|| not_found(Kind::Tenant, name.as_str()))
}

/// Whether a new spec may replace a tenant's spec while the tenant stays in its place.
pub(crate) fn check_update(state: &State, ledger: &Ledger, tenant: &Tenant, spec: &TenantSpec) -> Result<(), Rejection> {
    // A spare is refused whatever the new spec is.
    if !tenant.spec.is_spare() {
        if tenant.spec.owner != spec.owner {
            return Err(invalid("spec.owner", format!("is {:?} and cannot be changed", tenant.spec.owner.as_str())));
        }
        find_class(state, &spec.class, &spec.version)?;
    }
    let class = (&spec.class, &spec.version);
    let is_of_backup = state.restore_of(tenant.id).is_some_and(|restore| (&restore.point.class.0, &restore.point.class.1) == class);
    let changes_version = class != (&tenant.spec.class, &tenant.spec.version) && !is_of_backup;
    check_free(state, tenant, if changes_version { Operation::ChangeVersion } else { Operation::Update })?;
    match tenant.phase {
        Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => Ok(()),
        Phase::Bound { binding, .. } => check_update_in(state, ledger, tenant, spec, binding),
        Phase::Moving(_) if !changes_shape(&tenant.spec, spec) => match update_wait(state, ledger, tenant, spec) {
            // Only the end of a share can need room here.
            Some(wait @ UpdateWait::Room(_)) => Err(in_use(Kind::Tenant, spec.name.as_str(), wait.to_string())),
            Some(_) | None => check_lost_share(state, ledger, tenant, &Tenant { spec: spec.clone(), ..tenant.clone() }),
        },
        Phase::Moving(moving) => match update_wait(state, ledger, tenant, spec) {
            Some(wait) => Err(in_use(Kind::Tenant, spec.name.as_str(), wait.to_string())),
            None => check_update_in(state, ledger, tenant, spec, moving.serving()),
        },
    }
}

/// Checks a new spec against the tenant's volumes, its owner's quota, and the limits of the place in which it runs.
fn check_update_in(state: &State, ledger: &Ledger, tenant: &Tenant, spec: &TenantSpec, binding: Binding) -> Result<(), Rejection> {
    let class = |spec: &TenantSpec| state.class(spec.class.as_str(), &spec.version);
    let change = class(&tenant.spec).zip(class(spec)).filter(|(old, new)| old != new);
    if let Some(problem) = change.and_then(|(_, new)| mounts_lost_volume(state, tenant, new)) {
        return Err(in_use(Kind::Tenant, spec.name.as_str(), problem));
    }
    check_sizes_in(state, ledger, tenant, spec, binding)
}

/// Like [`check_update_in`], but accepts lost volumes, which a restore brings back.
pub(super) fn check_sizes_in(
    state: &State,
    ledger: &Ledger,
    tenant: &Tenant,
    spec: &TenantSpec,
    binding: Binding,
) -> Result<(), Rejection> {
    check_volumes(state, tenant, spec)?;
    let after = Tenant { spec: spec.clone(), ..tenant.clone() };
    if !tenant.spec.requests.grow_to(&spec.requests) {
        return check_lost_share(state, ledger, tenant, &after);
    }
    check_quota_with(state, ledger.owner_use(&spec.owner), &spec.owner, Some(tenant), Some(spec.requests.total))?;
    check_own_place(state, ledger, tenant, &after, binding)
}

/// Admits a change like greater requests if it makes a sleeper or a hibernated tenant count in full. The source of a move that is switched
/// is left to [`update_wait`].
fn check_lost_share(state: &State, ledger: &Ledger, before: &Tenant, after: &Tenant) -> Result<(), Rejection> {
    if state.level() < FeatureLevel::ADMITTED_SHARES || !state.has_share(before) || state.keeps_share(before, after) {
        return Ok(());
    }
    let mut changed = ledger.clone();
    state.recount_share(&mut changed, before, after);
    let target = if let Phase::Moving(moving) = after.phase { Some(moving.target) } else { None };
    let mut losing =
        after.phase.binding().into_iter().chain(target).filter(|at| ledger.credit(at.cluster).exceeds(changed.credit(at.cluster)));
    losing.try_for_each(|binding| check_own_place(state, ledger, before, after, binding))
}

/// Where a tenant is placed when it is undeleted: always in the cluster that has its volumes. Rejected if that cluster has no room. `None`
/// if the tenant is not deleted, or if it is moving and therefore still has its places.
pub(crate) fn check_undelete(state: &State, ledger: &Ledger, tenant: &Tenant) -> Result<Option<Binding>, Rejection> {
    check_free(state, tenant, Operation::Undelete)?;
    match tenant.phase {
        Phase::Pending { .. } | Phase::Bound { .. } | Phase::Purging { .. } => Ok(None),
        Phase::Moving(moving) => {
            let after = Tenant { phase: Phase::Moving(Moving { deletion: None, ..moving }), ..tenant.clone() };
            check_lost_share(state, ledger, tenant, &after).map(|()| None)
        }
        Phase::Releasing { binding, .. } => {
            check_lost_share(state, ledger, tenant, &Tenant { phase: Phase::Bound { binding, running: false }, ..tenant.clone() })?;
            Ok(Some(binding))
        }
        Phase::Retained { binding, .. } => {
            let owner = &tenant.spec.owner;
            check_quota_with(state, ledger.owner_use(owner), owner, Some(tenant), Some(tenant.spec.requests.total))?;
            let back = Binding { shard: shard_to_return_to(state, ledger, binding), ..binding };
            check_own_place(state, ledger, tenant, tenant, back)?;
            Ok(Some(back))
        }
    }
}

/// The tenant's own shard. If this shard is full: the first shard with room, which the caller may have to open.
fn shard_to_return_to(state: &State, ledger: &Ledger, Binding { cluster: id, shard: own, .. }: Binding) -> ShardId {
    let Some(cluster) = state.cluster_by_id(id) else { return own };
    if state.level() < FeatureLevel::UNDELETE_TO_ANY_SHARD || ledger.shard_tenants(id, own) < cluster.spec.shard_cap {
        return own;
    }
    ledger.first_shard_with_room(id, all_shards(cluster)).unwrap_or(own)
}

/// The number of shards that a cluster may have. Shards that are already open remain when `max_shards` is lowered.
pub(crate) fn all_shards(cluster: &Cluster) -> u16 {
    cluster.spec.max_shards.max(cluster.shards)
}

/// An existing volume cannot shrink, and grows only if its class allows it. A requested size can be lowered again, down to the size that
/// the volume has reached.
fn check_volumes(state: &State, tenant: &Tenant, after: &TenantSpec) -> Result<(), Rejection> {
    let (before, short) = (&tenant.spec, short_volumes(state, tenant.id));
    let class = |spec: &TenantSpec| state.class(spec.class.as_str(), &spec.version).cloned();
    let (Some(old), Some(new)) = (class(before), class(after)) else { return Ok(()) };
    for volume in &new.volumes {
        let own = volume.name_for(&after.name);
        let Some(known) = old.volumes.iter().find(|known| known.name_for(&after.name) == own) else { continue };
        let (is, wanted) = (before.size_of(known), after.size_of(volume));
        let reached = short.iter().find(|(name, _)| *name == own).map_or(is, |(_, bytes)| is.min(*bytes));
        if (reached..=is).contains(&wanted) {
            continue;
        }
        let is = if wanted < is { reached } else { is };
        let problem = match wanted.cmp(&is) {
            Ordering::Less => "a volume that is there cannot shrink",
            Ordering::Greater if !volume.grow => "its class does not let it grow in place",
            Ordering::Equal | Ordering::Greater => continue,
        };
        let name = own.as_str();
        return Err(invalid("spec.volumes", format!("{name:?} has {} bytes and would have {}: {problem}", is.0, wanted.0)));
    }
    Ok(())
}

/// Checks whether a tenant `after` a change fits into a shard of its own cluster. The resources that the tenant uses now are subtracted
/// first.
fn check_own_place(state: &State, ledger: &Ledger, tenant: &Tenant, after: &Tenant, binding: Binding) -> Result<(), Rejection> {
    let mut without = ledger.clone();
    without.remove_places(&tenant.spec, &places(tenant));
    if state.level() >= FeatureLevel::ADMITTED_SHARES {
        state.recount_share(&mut without, tenant, after);
    }
    let Err(mut refusal) = without.check_limits(&after.spec, binding.cluster, binding.shard) else { return Ok(()) };
    if let Refusal::Resource { resource, wanted, free, limit } = &mut refusal {
        let credit = without.credit(binding.cluster).get(*resource);
        if state.level() < FeatureLevel::ADMITTED_SHARES {
            // The rejection is stored, and earlier levels store the limit with the credit.
            *limit = without.limit(binding.cluster).get(*resource);
        } else {
            // The tenant's own credit lessens what it needs. As free room, it could exceed the limit.
            let mut others = ledger.clone();
            state.remove_share(&mut others, tenant);
            let own = credit.saturating_sub(others.credit(binding.cluster).get(*resource));
            (*wanted, *free) = (wanted.saturating_sub(own), free.saturating_sub(own));
        }
    }
    Err(Rejection::Unplaceable { reason: refusal_reason(binding.cluster, refusal) })
}

/// The refusal of one cluster, as an encoded reason.
fn refusal_reason(cluster: ClusterId, refusal: Refusal) -> Vec<u8> {
    let mut tally = Tally::default();
    tally.add_cluster(cluster, &[refusal]);
    tally.into_reason().encode()
}
