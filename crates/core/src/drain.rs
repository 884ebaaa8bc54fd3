//! The order to drain a cluster, its stored settings, and what a drain waits for. Orders and settings require
//! [`FeatureLevel::COMPLETE_DRAINS`].

use serde::{Deserialize, Serialize};

use crate::command::FeatureLevel;
use crate::id::{ClusterId, Name, ShardId};
use crate::migration::MoveOptions;
use crate::shared_storage::Way;
use crate::state::State;
use crate::tenant::Phase;
use crate::time::Millis;

/// Begins a drain, or changes its settings. A setting that is `None` stays as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrainOrder {
    /// The first version.
    V1 {
        /// Name of the cluster.
        name: Name,
        /// The way for all moves out of the cluster that name no way of their own.
        way: Option<Way>,
        /// The soak time of the moves that the drain begins from now on.
        soak: Option<Millis>,
        /// Whether a stopped drain continues. Otherwise the order changes nothing about a stopped drain.
        resumes: bool,
    },
}

/// The settings that the orders for a drain have named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DrainSettings {
    V1 { soak: Millis },
}

impl State {
    /// The soak time of the moves that a drain of a cluster begins.
    #[must_use]
    pub fn drain_soak(&self, cluster: ClusterId) -> Millis {
        let named = self.records.drain_settings.get(&cluster).map(|settings| {
            let DrainSettings::V1 { soak } = **settings;
            soak
        });
        named.or_else(|| self.home_soak(cluster)).unwrap_or(MoveOptions::default().soak)
    }

    /// The number of deleted tenants that may still run in a cluster, or in one of its shards, because the agent has not reported their
    /// stop. In a cluster without an agent, no such report is awaited.
    #[must_use]
    pub fn stopping_count(&self, cluster: ClusterId, shard: Option<ShardId>) -> u32 {
        if self.cluster_by_id(cluster).is_none_or(|cluster| !cluster.has_agent) {
            return 0;
        }
        let places = self.tenants_of_cluster(cluster).filter_map(|tenant| match tenant.phase {
            Phase::Releasing { binding, .. } => Some(binding),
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
