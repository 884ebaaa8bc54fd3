//! Rented cloud capacity: what pools may rent, the orders, the bill, and the history that the forecast is based on.
//!
//! The leader decides what to rent (`decide::capacity`), and [`crate::apply`] checks quotas, spending limits and emptiness again. Another
//! program carries the orders out and reports what exists. Everything here requires [`crate::command::FeatureLevel::SPILLOVER`].
//!
//! Modules in reading order: `cloud` (a pool's settings), `order` (one rented cluster), `month` and `account` (the bill, lead times and
//! failures of a pool), `limits` (what may be bought), `egress` (which moves the limits allow), `overrun` (pools beyond a limit),
//! `history` (past demand and fill), `forecast` (expected demand), `outlook` (margins for the present),
//! `home` (the plan that returns tenants).

mod cloud;
mod order;
mod month;
mod account;
mod limits;
mod egress;
mod overrun;
mod history;
mod forecast;
mod outlook;
mod home;

use serde::{Deserialize, Serialize};

use crate::id::{Incarnation, Name, Revision};
use crate::pool::{EgressPrice, PoolSpec};

pub use account::{Account, Bill, BilledCurrency, Failure, Rent, Shortage, bills};
pub use cloud::{Cloud, CloudQuota, LeadTime, MAX_CLOUD_NODES, MAX_CLOUD_TEMPLATE_BYTES, Prices, SpendingLimit};
pub use egress::{egress_warnings, is_egress_unaffordable};
pub use forecast::{
    ExpectedHour, Forecast, ForecastError, MARGIN_PERMILLES, MARGIN_STEPS, MAX_LEAVING_PERCENT, Margins, Model, SegmentForecast, WEEK_HOURS,
};
pub use history::{DemandHour, FillHistory, Growth, HISTORY_HOURS, HOUR, Hour, MAX_SEGMENTS, STEP, STEPS_PER_HOUR, Segment};
pub use limits::{Obstacle, Size, committed_rent, committed_size, present_rent};
pub use month::Month;
pub use order::{MAX_ORDER_MESSAGE_BYTES, Order, OrderReport, OrderStage, Progress};
pub use outlook::{Outlook, Pattern, surprises, transient_permille};
pub use overrun::month_overrun;

pub(crate) use account::{billed_currency, gb_price};
pub(crate) use egress::{Egress, Overdraft, check_planned_egress};
pub(crate) use home::home_wish;
pub(crate) use limits::{is_over_limit, obstacle, obstacle_to_buying};
pub(crate) use order::{Arrival, OrderNumber, RoomAtHome};
pub(crate) use overrun::{overrun_clusters, overrun_refusal};

/// A request about rented capacity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CapacityAsk {
    /// Create or replace a pool with all its settings.
    PutPool {
        /// The spec.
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
        /// Name of the order.
        order: Name,
        /// The cluster's pool. It is needed if a restore has lost the order.
        pool: Name,
        /// What exists.
        report: OrderReport,
    },
    /// Replace the forecast.
    PutForecast(Box<Forecast>),
    /// Confirm that every rented cluster was reported since a restore. Requires [`crate::command::FeatureLevel::COMPARED_REPORTS`].
    ConfirmOrders {
        /// The incarnation in which the orders were read before these reports.
        incarnation: Incarnation,
    },
}

/// A command about rented capacity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CapacityCommand {
    /// Carry out a request.
    Request(CapacityAsk),
    /// Order a new cluster.
    Buy {
        /// The pool.
        pool: Name,
        /// The number of earlier orders. A command with another number is stale, so one decision never buys twice.
        number: u64,
        /// Nodes of the cluster.
        nodes: u32,
    },
    /// Change the number of nodes of a cluster.
    Resize {
        /// Name of the order.
        order: Name,
        /// The new number.
        nodes: u32,
    },
    /// Stop waiting for a cluster or for its new nodes, and pause the pool.
    GiveUp {
        /// Name of the order.
        order: Name,
    },
    /// Give back a cluster that holds no tenant and no volume.
    Release {
        /// Name of the order.
        order: Name,
    },
    /// Record why a pool does not rent capacity that is needed.
    PutShortage {
        /// The pool.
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
