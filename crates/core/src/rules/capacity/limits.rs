//! What a pool may buy. The leader and `apply` use the same check.
//!
//! Limits are compared with the most that the orders can cost: all ordered nodes, each with all the volumes that it allows. The ledger
//! keeps tenants within that capacity, so no placement raises the rent above a limit.

use super::bills;
use crate::model::capacity::{Cloud, Month, Obstacle, Rent, cost, gb_price};
use crate::model::{Millis, Name, Timestamp};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// The hours of a month in providers' prices.
const HOURS_PER_MONTH: u64 = 730;
/// The length of the longest month.
const LONGEST_MONTH: Millis = Millis::from_secs(31 * 24 * 3600);

/// An amount of rented capacity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub clusters: u32,
    /// Nodes of all clusters together.
    pub nodes: u32,
}

impl Size {
    pub(crate) fn plus(self, more: Self) -> Self {
        Self { clusters: self.clusters.saturating_add(more.clusters), nodes: self.nodes.saturating_add(more.nodes) }
    }

    /// The size of clusters with these numbers of nodes.
    fn of(nodes: impl Iterator<Item = u32>) -> Self {
        nodes.fold(Self::default(), |sum, nodes| sum.plus(Self { clusters: 1, nodes }))
    }

    fn rent(self, cloud: &Cloud, volume_bytes: u64) -> Rent {
        Rent {
            nodes: cloud.prices.node_hour.saturating_mul(self.nodes.into()),
            clusters: cloud.prices.cluster_hour.saturating_mul(self.clusters.into()),
            volumes: gb_price(cloud.prices.gb_month, volume_bytes) / HOURS_PER_MONTH,
        }
    }

    /// The rent per hour if tenants have all the volumes that the nodes allow.
    pub(crate) fn highest_rent(self, cloud: &Cloud) -> u64 {
        self.rent(cloud, cloud.resources_of(self.nodes).storage.0).total()
    }
}

/// The capacity of a pool that is billed, or may be billed without another decision.
#[must_use]
pub fn committed_size(state: &State, pool: &Name) -> Size {
    Size::of(state.orders_of(pool).filter_map(|order| order.committed_nodes()))
}

/// The most that a pool's orders can cost per hour. The limit per hour is compared with this rent.
#[must_use]
pub fn committed_rent(state: &State, pool: &Name) -> u64 {
    state.cloud(pool).map_or(0, |cloud| committed_size(state, pool).highest_rent(cloud))
}

/// What some orders of one pool cost per hour now.
#[must_use]
pub fn present_rent<'a>(state: &State, cloud: &Cloud, orders: impl Iterator<Item = &'a crate::model::capacity::Order>) -> Rent {
    let (mut size, mut volume_bytes) = (Size::default(), 0_u64);
    for order in orders {
        let Some(nodes) = order.billed_nodes() else { continue };
        size = size.plus(Size { clusters: 1, nodes });
        let volumes = state.cluster(order.name.as_str()).map(|cluster| state.ledger().used(cluster.id).storage);
        volume_bytes = volume_bytes.saturating_add(volumes.unwrap_or_default().0);
    }
    size.rent(cloud, volume_bytes)
}

/// Why a pool may not buy `more` in addition to its orders; `None` if it may.
pub(crate) fn obstacle(state: &State, pool: &Name, cloud: &Cloud, more: Size, now: Timestamp) -> Option<Obstacle> {
    if cloud.is_forecast_only { Some(Obstacle::ForecastOnly) } else { obstacle_to_buying(state, pool, cloud, more, now) }
}

/// Like [`obstacle`], as if the pool were not one that only forecasts.
pub(crate) fn obstacle_to_buying(state: &State, pool: &Name, cloud: &Cloud, more: Size, now: Timestamp) -> Option<Obstacle> {
    let size = committed_size(state, pool).plus(more);
    let has_just_failed = state.account(pool).failure.as_ref().is_some_and(|failure| now.since(failure.at) < cloud.retry_after);
    if has_just_failed {
        Some(Obstacle::Failure)
    } else {
        let exceeds_quota = size.clusters > cloud.quota.clusters || size.nodes > cloud.quota.nodes;
        crossed_limit(state, pool, cloud, size, now).or(exceeds_quota.then_some(Obstacle::Quota))
    }
}

/// Whether the spending limits of a pool would no longer allow the capacity that it has ordered.
pub(crate) fn is_over_limit(state: &State, pool: &Name, cloud: &Cloud, now: Timestamp) -> bool {
    crossed_limit(state, pool, cloud, committed_size(state, pool), now).is_some()
}

/// The settings and the monthly limit of a pool that has one.
pub(super) fn monthly_limit<'a>(state: &'a State, pool: &Name) -> Option<(&'a Cloud, u64)> {
    state.cloud(pool).and_then(|cloud| Some((cloud, cloud.limit.month?)))
}

/// The spending limit that a pool of this size could cross.
fn crossed_limit(state: &State, pool: &Name, cloud: &Cloud, size: Size, now: Timestamp) -> Option<Obstacle> {
    if cloud.limit.hour.is_some_and(|limit| size.highest_rent(cloud) > limit) && !sabotage::has(Fault::IgnoreSpendingLimit) {
        return Some(Obstacle::HourLimit);
    }
    let crosses_month = cloud.limit.month.is_some_and(|limit| highest_bill(state, pool, cloud, size, now) > limit);
    (crosses_month && !sabotage::has(Fault::IgnoreMonthlyLimit)).then_some(Obstacle::MonthLimit)
}

/// The highest bill of this or a later month, if the pool keeps `size` until its horizon and then sends all volumes home.
fn highest_bill(state: &State, pool: &Name, cloud: &Cloud, size: Size, now: Timestamp) -> u64 {
    let rent = size.highest_rent(cloud);
    let later_month = cost(rent, horizon(cloud, now).since(Month::of(now).end()).min(LONGEST_MONTH));
    let egress = gb_price(state.egress_price(pool).0, cloud.resources_of(size.nodes).storage.0);
    bill_of_this_month(state, pool, cloud, rent, now).max(later_month).saturating_add(egress)
}

/// What a pool has spent in this month, plus `rent` per hour until its horizon or the end of the month, whichever comes first.
pub(super) fn bill_of_this_month(state: &State, pool: &Name, cloud: &Cloud, rent: u64, now: Timestamp) -> u64 {
    let spent = bills(state, pool, now).first().map_or(0, |bill| bill.total());
    spent.saturating_add(cost(rent, horizon(cloud, now).min(Month::of(now).end()).since(now)))
}

/// The time until which rented capacity is assumed to stay.
fn horizon(cloud: &Cloud, now: Timestamp) -> Timestamp {
    now.after(cloud.limit.horizon.unwrap_or(Millis(u64::MAX)))
}
