//! The order to drain a cluster, and the settings that are stored with a drain. Requires [`FeatureLevel::COMPLETE_DRAINS`].

use serde::{Deserialize, Serialize};

use crate::command::FeatureLevel;
use crate::id::{ClusterId, Name};
use crate::migration::MoveOptions;
use crate::shared_storage::Way;
use crate::state::State;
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

    /// The pool's soak time for tenants that leave a rented cluster; `None` if the cluster is not rented.
    #[must_use]
    pub fn home_soak(&self, cluster: ClusterId) -> Option<Millis> {
        let order = self.order(self.cluster_by_id(cluster)?.spec.name.as_str())?;
        self.cloud(&order.pool).map(|cloud| cloud.home_soak).filter(|_| self.level() >= FeatureLevel::COMPLETE_DRAINS)
    }
}
