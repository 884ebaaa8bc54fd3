//! The order to drain a cluster, and its stored settings. Both require [`crate::model::FeatureLevel::COMPLETE_DRAINS`].

use serde::{Deserialize, Serialize};

use super::shared_storage::Way;
use super::{Millis, Name};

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
