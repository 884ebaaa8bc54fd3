//! Whether a cluster may be drained, and what a drain waits for.

use std::sync::Arc;

use crate::model::drain::{DrainOrder, DrainSettings};
use crate::model::migration::MoveOptions;
use crate::model::{Cluster, ClusterId, DrainAction, DrainRequest, FeatureLevel, Kind, Millis, Phase, Rejection, ShardId, in_use, invalid};
use crate::rules::named_cluster;
use crate::state::State;

/// Checks whether the drain of a cluster can begin or stop. Returns the cluster.
pub(crate) fn check_drain(state: &State, DrainRequest { name, action, .. }: DrainRequest<'_>) -> Result<Arc<Cluster>, Rejection> {
    let cluster = named_cluster(state, name)?;
    let refused = |problem: &str| Err(in_use(Kind::Cluster, name.as_str(), problem));
    if state.level() < FeatureLevel::MIGRATION {
        return refused("not every replica can move tenants yet; upgrade all replicas first");
    }
    if action == DrainAction::Stop && state.drain_of(cluster.id).is_none() {
        return refused("it is not being drained");
    }
    Ok(cluster.clone())
}

/// The request in a stored order, if all replicas can read such orders.
pub(crate) fn drain_request<'a>(state: &State, order: &'a DrainOrder) -> Result<DrainRequest<'a>, Rejection> {
    if state.level() < FeatureLevel::COMPLETE_DRAINS {
        return Err(invalid("soak", "not every replica supports a soak time for drains yet; upgrade all replicas first"));
    }
    let DrainOrder::V1 { name, way, soak, resumes } = order;
    Ok(DrainRequest { name, action: if *resumes { DrainAction::BeginOrResume } else { DrainAction::Begin }, way: *way, soak: *soak })
}

impl State {
    /// The soak time of the moves that a drain of a cluster begins.
    #[must_use]
    pub fn drain_soak(&self, cluster: ClusterId) -> Millis {
        let named = self.records.drain_settings.get(&cluster).map(|DrainSettings::V1 { soak }| *soak);
        named.or_else(|| self.home_soak(cluster)).unwrap_or(MoveOptions::default().soak)
    }

    /// The number of deleted tenants that may still run in a cluster, or in one of its shards, because the agent has not reported their
    /// stop. In a cluster without an agent, no such report is awaited.
    #[must_use]
    pub fn stopping_count(&self, cluster: ClusterId, shard: Option<ShardId>) -> u32 {
        if self.cluster_by_id(cluster).is_none_or(|cluster| !cluster.has_agent) {
            return 0;
        }
        let is_closed = self.cluster_by_id(cluster).is_some_and(|cluster| cluster.spec.is_closed());
        let places = self.tenants_of_cluster(cluster).filter_map(|tenant| match tenant.phase {
            Phase::Releasing { binding, .. } => Some(binding),
            // The leader is about to purge it.
            Phase::Bound { binding, .. } if is_closed && tenant.spec.is_spare() => Some(binding),
            Phase::Moving(moving) => (moving.deletion.is_some() && moving.may_run()).then(|| moving.serving()),
            Phase::Pending { .. } | Phase::Bound { .. } | Phase::Retained { .. } | Phase::Purging { .. } => None,
        });
        let here = places.filter(|at| at.cluster == cluster && shard.is_none_or(|shard| at.shard == shard));
        u32::try_from(here.count()).unwrap_or(u32::MAX)
    }

    /// The pool's soak time for tenants that leave a rented cluster; `None` if the cluster is not rented.
    #[must_use]
    pub fn home_soak(&self, cluster: ClusterId) -> Option<Millis> {
        let order = self.order(self.cluster_by_id(cluster)?.spec.name.as_str())?;
        self.cloud(&order.pool).map(|cloud| cloud.home_soak).filter(|_| self.level() >= FeatureLevel::COMPLETE_DRAINS)
    }
}
