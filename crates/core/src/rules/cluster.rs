//! Whether a cluster may be declared, changed or deleted.

use std::sync::Arc;

use crate::ledger::Site;
use crate::model::{
    Cluster, ClusterId, ClusterSpec, FeatureLevel, Kind, Name, Rejection, Resource, Resources, amount, in_use, invalid, not_found,
};
use crate::state::State;

/// The largest allowed overcommit in percent. A greater value is probably a mistake.
const MAX_OVERCOMMIT_PERCENT: u32 = 10_000;

/// Rejects the deletion of a rented cluster that has namespaces of unknown tenants, because their volumes would be deleted with it.
/// The deletion of an own cluster tells scripts that its machines may go, so it is rejected too while its agent reports.
pub(crate) fn check_no_orphans(state: &State, cluster: &Cluster) -> Result<(), Rejection> {
    let orphans = state.orphan_count(cluster.id);
    if orphans > 0 && cluster.rented.is_none() && !cluster.silent && state.level() >= FeatureLevel::COMPLETE_DRAINS {
        let problem = format!("it has {orphans} orphans, which may run; save their data and delete their namespaces first, or forget it");
        return Err(in_use(Kind::Cluster, cluster.spec.name.as_str(), problem));
    }
    if cluster.rented.is_none() || orphans == 0 {
        return Ok(());
    }
    // Rejections are stored for retries, so older levels keep their text.
    let first = if state.level() >= FeatureLevel::COMPLETE_DRAINS { "save their data and" } else { "adopt them or" };
    let problem = format!("it is rented, and would be destroyed with {orphans} orphans; {first} delete their namespaces first");
    Err(in_use(Kind::Cluster, cluster.spec.name.as_str(), problem))
}

/// Rejects the deletion of a cluster that still has tenants, unless `forget` is set.
pub(crate) fn check_delete(state: &State, name: &Name, cluster: ClusterId, forget: bool) -> Result<(), Rejection> {
    let tenants = state.tenants_with_objects_in(cluster).filter(|tenant| !tenant.spec.is_spare()).count();
    if tenants == 0 || forget {
        return Ok(());
    }
    let problem = format!("{tenants} tenants are bound to it; delete them or let them go first, or forget it if it is gone for good");
    Err(in_use(Kind::Cluster, name.as_str(), problem))
}

/// Checks the limits, the pool and the UID in a cluster's spec.
pub(crate) fn check_cluster_spec(state: &State, spec: &ClusterSpec) -> Result<(), Rejection> {
    if state.pool(spec.pool.as_str()).is_none() {
        return Err(not_found(Kind::Pool, spec.pool.as_str()));
    }
    if state.cluster(spec.name.as_str()).is_none() && state.order(spec.name.as_str()).is_some() {
        return Err(in_use(Kind::Cluster, spec.name.as_str(), "a rented cluster with this name is being deleted; choose another name"));
    }
    // In another pool, the rent would go on, but the cluster's tenants would no longer come home.
    let changes_pool = state.cluster(spec.name.as_str()).is_some_and(|known| known.spec.pool != spec.pool);
    let order = state.order(spec.name.as_str()).filter(|_| changes_pool && state.level() >= FeatureLevel::FIXED_POOLS);
    if let Some(order) = order.filter(|order| order.pool != spec.pool) {
        return Err(invalid("spec.pool", format!("must stay {}, which rents this cluster", order.pool)));
    }
    check_cluster_limits(spec)?;
    if let Some((known, pool)) = state.cluster(spec.name.as_str()).zip(state.pool(spec.pool.as_str())).filter(|_| changes_pool) {
        check_share(state, &Cluster { spec: spec.clone(), ..Cluster::clone(known) }, pool.spec.sleep_share, "spec.pool")?;
    }
    check_identity(state, spec)
}

/// Rejects a greater share for the sleepers of a cluster if they would not fit with it. `field` is the field that sets the share.
pub(super) fn check_share(state: &State, cluster: &Cluster, share: u32, field: &str) -> Result<(), Rejection> {
    if state.level() < FeatureLevel::ADMITTED_SHARES {
        return Ok(());
    }
    let (ledger, credit) = (state.ledger(), state.counted_sleepers(cluster.id).credit(share));
    let limit = Resources::from_array(Site::new(cluster, None).with_credit(credit).limit);
    let (lost, excess) = (ledger.credit(cluster.id).saturating_sub(credit), ledger.used(cluster.id).saturating_sub(limit));
    let Some(resource) = Resource::ALL.into_iter().find(|it| lost.get(*it) > 0 && excess.get(*it) > 0) else { return Ok(()) };
    let (name, lacks) = (&cluster.spec.name, amount(resource, excess.get(resource)));
    let problem =
        format!("with a sleepShare of {share} %, cluster {name} would lack {lacks} of {resource}; first add nodes, or move tenants out");
    Err(invalid(field, problem))
}

/// Checks the limits in a cluster's spec. These checks do not need the state.
pub(super) fn check_cluster_limits(spec: &ClusterSpec) -> Result<(), Rejection> {
    if spec.tenant_cap == 0 || spec.shard_cap == 0 || spec.max_shards == 0 {
        return Err(invalid("spec.tenant_cap", "tenant_cap, shard_cap and max_shards must be at least 1"));
    }
    if spec.high_water > spec.tenant_cap {
        return Err(invalid("spec.high_water", format!("must be at most the tenant cap of {}", spec.tenant_cap)));
    }
    let room = u64::from(spec.shard_cap) * u64::from(spec.max_shards);
    if room < u64::from(spec.tenant_cap) {
        let problem =
            format!("{} shards of {} hold {room}, less than the tenant cap of {}", spec.max_shards, spec.shard_cap, spec.tenant_cap);
        return Err(invalid("spec.max_shards", problem));
    }
    if spec.overcommit_percent.iter().any(|percent| *percent == 0 || *percent > MAX_OVERCOMMIT_PERCENT) {
        return Err(invalid("spec.overcommit_percent", format!("must be from 1 to {MAX_OVERCOMMIT_PERCENT}")));
    }
    Ok(())
}

/// A cluster's UID cannot be changed, and no two clusters may have the same UID.
fn check_identity(state: &State, spec: &ClusterSpec) -> Result<(), Rejection> {
    if spec.uid.is_empty() {
        return Ok(());
    }
    if let Some(known) = state.cluster(spec.name.as_str()) {
        check_uid(known, &spec.uid)?;
    }
    let twin = state.clusters().find(|other| other.spec.uid == spec.uid && other.spec.name != spec.name);
    match twin {
        None => Ok(()),
        Some(twin) => Err(invalid("spec.uid", format!("{:?} is the uid of cluster {:?}", spec.uid, twin.spec.name.as_str()))),
    }
}

pub(crate) fn named_cluster<'a>(state: &'a State, name: &Name) -> Result<&'a Arc<Cluster>, Rejection> {
    state.cluster(name.as_str()).ok_or_else(|| not_found(Kind::Cluster, name.as_str()))
}

pub(crate) fn find_cluster(state: &State, name: &Name) -> Result<ClusterId, Rejection> {
    named_cluster(state, name).map(|cluster| cluster.id)
}

/// The cluster of an agent's report, if the report has that cluster's UID.
pub(crate) fn reporting_cluster<'a>(state: &'a State, name: &Name, uid: &str) -> Result<&'a Arc<Cluster>, Rejection> {
    let cluster = named_cluster(state, name)?;
    check_uid(cluster, uid).map(|()| cluster)
}

/// A cluster's UID never changes. A report with another UID comes from another cluster, such as a copy.
fn check_uid(cluster: &Cluster, uid: &str) -> Result<(), Rejection> {
    if cluster.spec.uid.is_empty() || cluster.spec.uid == uid {
        return Ok(());
    }
    let known = &cluster.spec.uid;
    Err(invalid("uid", crate::model::other_uid_sentence(uid, known)))
}
