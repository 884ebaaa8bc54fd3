//! Pools whose present rent crosses a spending limit: their tenants stay beyond the horizon, or an operator has lowered the limit.
//!
//! No tenant is evicted to save money. Instead, the clusters of such a pool take no further tenants, so the pool shrinks as its tenants
//! leave. [`crate::apply`] uses these rules, so changing them needs a feature level.

use std::collections::BTreeSet;

use super::limits::{bill_of_this_month, monthly_limit};
use super::present_rent;
use crate::ledger::Refusal;
use crate::model::capacity::{Cloud, Order, OrderStage};
use crate::model::{ClusterId, FeatureLevel, Millis, Name, TenantSpec, Timestamp, places};
use crate::state::State;

/// For this time after nodes became ready, their cluster takes tenants in any case. The limit allowed these nodes when they were ordered,
/// and the horizon has moved on during the lead time. Without this rule, a pool could buy nodes again and again and never use them.
const OPEN_AFTER_ARRIVAL: Millis = Millis::from_secs(300);

/// The amount by which this month's bill exceeds a pool's monthly limit, if the present rent is paid until the pool's horizon.
#[must_use]
pub fn month_overrun(state: &State, pool: &Name, now: Timestamp) -> u64 {
    let Some((cloud, limit)) = monthly_limit(state, pool) else { return 0 };
    bill_of_this_month(state, pool, cloud, state.account(pool).rent.total(), now).saturating_sub(limit)
}

/// The field of the spending limit that keeps further tenants out of an order's cluster.
fn closing_limit(state: &State, order: &Order, now: Timestamp) -> Option<&'static str> {
    let has_new_nodes = order.waits_since.is_some() || now.since(order.arrived_at) < OPEN_AFTER_ARRIVAL;
    if state.level() < FeatureLevel::SPENDING_CHECKS || order.stage != OrderStage::Ready || has_new_nodes {
        return None;
    }
    let (pool, cloud) = (&order.pool, state.cloud(&order.pool)?);
    cloud.limit.hour.or(cloud.limit.month)?;
    let rent = rent_of_ordered_nodes(state, pool, cloud);
    if cloud.limit.hour.is_some_and(|limit| rent > limit) {
        return Some("hour");
    }
    cloud.limit.month.is_some_and(|limit| bill_of_this_month(state, pool, cloud, rent, now) > limit).then_some("month")
}

/// The present rent without found or released clusters, and without extra machines during an upgrade. Refusing tenants does not end these.
fn rent_of_ordered_nodes(state: &State, pool: &Name, cloud: &Cloud) -> u64 {
    let active = || state.orders_of(pool).filter(|order| order.is_active());
    let extra: u64 = active().map(|order| u64::from(order.billed_nodes().unwrap_or(0).saturating_sub(order.nodes))).sum();
    present_rent(state, cloud, active()).total().saturating_sub(cloud.prices.node_hour.saturating_mul(extra))
}

/// The rented clusters that take no further tenants because of a spending limit.
pub(crate) fn overrun_clusters(state: &State, now: Timestamp) -> BTreeSet<ClusterId> {
    let closed = state.orders().filter(|order| closing_limit(state, order, now).is_some());
    closed.filter_map(|order| Some(state.cluster(order.name.as_str())?.id)).collect()
}

/// Refuses a tenant in one of the [`overrun_clusters`], at the time of the state. Tenants may still move within the pool, because that can
/// empty a cluster.
pub(crate) fn overrun_refusal(state: &State, spec: &TenantSpec, cluster: ClusterId) -> Option<Refusal> {
    let order_of = |id: ClusterId| state.order(state.cluster_by_id(id).filter(|cluster| cluster.rented.is_some())?.spec.name.as_str());
    let order = order_of(cluster)?;
    let limit = closing_limit(state, order, state.time())?;
    let known = state.tenant(spec.name.as_str()).map(|tenant| places(&tenant)).unwrap_or_default();
    if known
        .iter()
        .filter(|place| !place.is_old_copy())
        .filter_map(|place| order_of(place.binding.cluster))
        .any(|other| other.pool == order.pool)
    {
        return None;
    }
    let detail = format!("pool {} crosses spendingLimit.{limit} at its present rent, so it takes no further tenants", order.pool);
    Some(Refusal::Constraint { which: "spending limit", detail })
}
