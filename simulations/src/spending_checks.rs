//! Checks decisions against spending limits. A run lasts for seconds, so the check looks ahead: after each purchase and each move that a
//! plan begins, the month's bill must stay within the limit even if nothing is ever given back.
//!
//! Only the money that is spent already comes from the product's accounts. The simulated pools have no horizon, and their volumes are free.

use roadstead_core::model::capacity::{CapacityCommand, Month, Order};
use roadstead_core::model::migration::Stage;
use roadstead_core::model::plan::PlanCommand;
use roadstead_core::model::{Command, Name, Outcome, Phase, TenantId};
use roadstead_core::rules::capacity::bills;
use roadstead_core::state::State;

use crate::transition::Transition;

const HOUR_MS: u64 = 3_600_000;
/// Prices of egress are for this number of bytes.
const GB: u128 = 1_000_000_000;
/// The hours of the longest month.
pub const MONTH_HOURS: u64 = 31 * 24;

/// Checks the purchases and the planned moves of an entry. Returns the number of planned moves that a monthly limit applied to.
///
/// # Errors
/// The violated rule.
pub fn check(entry: &Transition<'_>) -> Result<u64, String> {
    let mut limited_moves = 0;
    for (index, (envelope, outcome)) in entry.batch.commands.iter().zip(&entry.applied.outcomes).enumerate() {
        if !matches!(outcome, Outcome::Done(_)) {
            continue;
        }
        // Later commands of the entry, such as an operator's move, may cross the limit.
        match &envelope.command {
            Command::Capacity(CapacityCommand::Buy { pool, .. }) => check_purchase(&entry.state_after(index + 1), pool)?,
            Command::Capacity(CapacityCommand::Resize { order, nodes }) => {
                if let Some(grown) = entry.before.order(order.as_str()).filter(|order| order.nodes < *nodes) {
                    check_purchase(&entry.state_after(index + 1), &grown.pool)?;
                }
            }
            Command::Plan(PlanCommand::BeginMove { id, .. }) => limited_moves += u64::from(check_move(&entry.state_after(index + 1), *id)?),
            _ => {}
        }
    }
    Ok(limited_moves)
}

fn limit(state: &State, pool: &Name) -> Option<u64> {
    state.cloud(pool)?.limit.month
}

fn check_purchase(state: &State, pool: &Name) -> Result<(), String> {
    if let Some(limit) = state.cloud(pool).and_then(|cloud| cloud.limit.hour).filter(|limit| rent(state, pool) > *limit) {
        return Err(format!("pool {pool} has bought beyond its spending limit of {limit} an hour"));
    }
    let highest = bill_without_egress_to_come(state, pool).max(rent(state, pool) * MONTH_HOURS);
    match limit(state, pool).filter(|limit| highest > *limit) {
        Some(limit) => Err(format!("after a purchase, pool {pool} costs {highest} a month, beyond its monthly limit of {limit}")),
        None => Ok(()),
    }
}

/// Returns whether a monthly limit applies to the move. A pool that crosses its limit anyway may send its tenants away.
fn check_move(state: &State, tenant: TenantId) -> Result<bool, String> {
    let Some((pool, _)) = egress_to_come(state, tenant) else { return Ok(false) };
    let bill = bill_without_egress_to_come(state, pool);
    let Some(limit) = limit(state, pool).filter(|limit| bill <= *limit) else { return Ok(false) };
    let moves = state.migrations().filter_map(|(id, _)| egress_to_come(state, id));
    let bill = bill + moves.filter(|(payer, _)| *payer == pool).map(|(_, price)| price).sum::<u64>();
    if bill > limit {
        return Err(format!("with the egress of a planned move, pool {pool} costs {bill}, beyond its monthly limit of {limit}"));
    }
    Ok(true)
}

/// What the orders of a pool cost per hour.
fn rent(state: &State, pool: &Name) -> u64 {
    let Some(cloud) = state.cloud(pool) else { return 0 };
    let clusters = state.orders_of(pool).filter_map(Order::committed_nodes);
    clusters.map(|nodes| cloud.prices.cluster_hour + u64::from(nodes) * cloud.prices.node_hour).sum()
}

/// The bill of this month if a pool keeps its orders, and no further tenant leaves.
#[must_use]
pub fn bill_without_egress_to_come(state: &State, pool: &Name) -> u64 {
    let now = state.time();
    let spent = bills(state, pool, now).first().map_or(0, |bill| bill.total());
    spent + rent(state, pool) * Month::of(now).end().since(now).0 / HOUR_MS
}

/// The pool and the price, if a tenant is on its way from a rented cluster to another region.
fn egress_to_come(state: &State, id: TenantId) -> Option<(&Name, u64)> {
    let tenant = state.tenant_by_id(id)?;
    let Phase::Moving(moving) = tenant.phase else { return None };
    let (source, target) = (state.cluster_by_id(moving.source.cluster)?, state.cluster_by_id(moving.target.cluster)?);
    let pool = &state.order(source.spec.name.as_str())?.pool;
    let price = u128::from(state.egress_price(pool).0) * u128::from(tenant.spec.requests.total.storage.0) / GB;
    let is_copying = matches!(moving.stage, Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy);
    (is_copying && source.spec.region != target.spec.region).then_some((pool, u64::try_from(price).ok()?))
}
