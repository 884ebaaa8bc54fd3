//! Requests and commands about rented capacity.

use serde::{Deserialize, Serialize};

use super::{Cloud, Forecast, Obstacle, OrderReport};
use crate::model::{EgressPrice, Incarnation, Name, PoolSpec, Revision};

/// A request about rented capacity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CapacityAsk {
    /// Create or replace a pool with all its settings.
    PutPool {
        spec: PoolSpec,
        /// Price of traffic that leaves the pool's regions.
        egress: EgressPrice,
        /// How clusters are rented; `None` if the pool rents none.
        cloud: Option<Box<Cloud>>,
        /// Reject the request if the pool changed since this revision.
        expected: Option<Revision>,
    },
    /// Report what exists of a rented cluster.
    Report {
        order: Name,
        /// The cluster's pool. It is needed if a restore has lost the order.
        pool: Name,
        /// What exists.
        report: OrderReport,
    },
    /// Replace the forecast.
    PutForecast(Box<Forecast>),
    /// Confirm that every rented cluster was reported since a restore. Requires [`crate::model::FeatureLevel::COMPARED_REPORTS`].
    ConfirmOrders {
        /// The incarnation in which the orders were read before these reports.
        incarnation: Incarnation,
    },
    /// Record the result of a pool's dry run. Requires [`crate::model::FeatureLevel::CHECKED_POOLS`].
    ReportPool(PoolReport),
}

/// The result of a pool's dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PoolReport {
    /// `problem` is empty if the pool can be ordered.
    V1 { pool: Name, problem: String },
}

/// A command about rented capacity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CapacityCommand {
    /// Carry out a request.
    Request(CapacityAsk),
    /// Order a new cluster.
    Buy {
        pool: Name,
        /// The number of earlier orders. A command with another number is stale, so one decision never buys twice.
        number: u64,
        /// Nodes of the cluster.
        nodes: u32,
    },
    /// Change the number of nodes of a cluster.
    Resize {
        order: Name,
        /// The new number.
        nodes: u32,
    },
    /// Stop waiting for a cluster or for its new nodes, and pause the pool.
    GiveUp { order: Name },
    /// Give back a cluster that holds no tenant and no volume.
    Release { order: Name },
    /// Record why a pool does not rent capacity that is needed.
    PutShortage {
        pool: Name,
        /// The obstacle, and the nodes that the pool would rent otherwise; `None` if nothing is missing.
        missing: Option<(Obstacle, u32)>,
    },
    /// Record how many tenants may return from rented clusters.
    PutRoomAtHome {
        /// The number of tenants for which own clusters have had room for long enough.
        tenants: u32,
    },
}
