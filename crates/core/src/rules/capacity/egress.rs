//! The price of volumes that leave rented clusters, and whether a monthly limit allows it.
//!
//! A purchase leaves room for sending each volume out once. Tenants that come and go send out more, so each move is checked too: a move of
//! a plan does not begin if its egress does not fit, and an operator's own move gets a warning. Egress is billed at the switch.

use std::collections::BTreeMap;
use std::fmt;

use super::committed_rent;
use super::limits::{bill_of_this_month, monthly_limit};
use crate::model::capacity::gb_price;
use crate::model::migration::Stage;
use crate::model::{ClusterId, Name, Phase, Tenant, TenantId, Timestamp};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// Money is in millionths of the currency.
const MICROS_PER_CENT: u64 = 10_000;

/// The price of some moves, by the pool that pays it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Egress(BTreeMap<Name, u64>);

impl Egress {
    /// Adds a move, if it leads from a rented cluster to another region.
    pub(crate) fn add(&mut self, state: &State, tenant: &Tenant, source: ClusterId, target: ClusterId) {
        let Some((source, target)) = state.cluster_by_id(source).zip(state.cluster_by_id(target)) else { return };
        let leaves_region = (&source.spec.provider, &source.spec.region) != (&target.spec.provider, &target.spec.region);
        let Some(order) = state.order(source.spec.name.as_str()).filter(|_| leaves_region) else { return };
        let sum = self.0.entry(order.pool.clone()).or_default();
        *sum = sum.saturating_add(gb_price(state.egress_price(&order.pool).0, tenant.spec.requests.total.storage.0));
    }

    /// What a pool pays; `None` if no move leaves its regions.
    pub(crate) fn of_pool(&self, pool: &Name) -> Option<u64> {
        self.0.get(pool).copied()
    }

    /// Adds the migrations that have begun and are not billed yet, if any pool has a monthly limit.
    pub(crate) fn with_moves_in_progress(mut self, state: &State) -> Self {
        if state.clouds().all(|(_, cloud)| cloud.limit.month.is_none()) {
            return self;
        }
        for tenant in state.migrations().filter_map(|(id, _)| state.tenant_by_id(id)) {
            if let Phase::Moving(moving) = tenant.phase
                && !moving.stage.is_switched()
                && moving.stage != Stage::RollBack
            {
                self.add(state, &tenant, moving.source.cluster, moving.target.cluster);
            }
        }
        self
    }

    /// The pools whose monthly limit does not allow this egress in addition to `unbilled`.
    fn overdrafts(&self, state: &State, unbilled: &Self, now: Timestamp) -> Vec<Overdraft> {
        let overdraft = |(pool, &egress): (&Name, &u64)| {
            let (cloud, _) = monthly_limit(state, pool)?;
            let after_rent = left_after_rent(state, pool, now);
            let left = after_rent.unwrap_or(0).saturating_sub(unbilled.of_pool(pool).unwrap_or(0));
            let (pool, currency) = (pool.clone(), cloud.prices.currency.clone());
            (egress > left).then_some(Overdraft { pool, currency, egress, left, is_rent_payable: after_rent.is_some() })
        };
        self.0.iter().filter_map(overdraft).collect()
    }
}

/// Egress that a pool's monthly limit does not allow. The text is a message for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Overdraft {
    pool: Name,
    currency: String,
    egress: u64,
    /// What the limit leaves after the rent and after earlier moves.
    left: u64,
    /// Whether the limit holds without any further egress.
    is_rent_payable: bool,
}

impl fmt::Display for Overdraft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let money = |cents: u64| format!("{}.{:02} {}", cents / 100, cents % 100, self.currency);
        // Rounded away from each other, so that the two amounts never look equal.
        let (egress, left) = (money(self.egress.div_ceil(MICROS_PER_CENT)), money(self.left / MICROS_PER_CENT));
        write!(f, "the egress costs {egress}, but spendingLimit.month of pool {} leaves only {left} after rent and other moves", self.pool)
    }
}

/// What a pool's monthly limit leaves for egress; `None` if the pool has no such limit, or if its present rent alone crosses it.
fn left_after_rent(state: &State, pool: &Name, now: Timestamp) -> Option<u64> {
    let (cloud, limit) = monthly_limit(state, pool)?;
    let left_after = |rent| limit.checked_sub(bill_of_this_month(state, pool, cloud, rent, now));
    // If the limit no longer covers the most that the orders can cost, it may still cover what they do cost.
    left_after(committed_rent(state, pool)).or_else(|| left_after(state.account(pool).rent.total()))
}

/// Checks that a plan may begin a move. If the rent alone crosses the limit, the move is allowed, because it helps to end the rent.
/// `unbilled` is the egress of earlier moves that is not in the bill yet.
pub(crate) fn check_planned_egress(
    state: &State,
    tenant: &Tenant,
    (source, target): (ClusterId, ClusterId),
    unbilled: &Egress,
    now: Timestamp,
) -> Result<(), Overdraft> {
    let mut egress = Egress::default();
    egress.add(state, tenant, source, target);
    let avoidable = egress.overdrafts(state, unbilled, now).into_iter().find(|overdraft| overdraft.is_rent_payable);
    avoidable.filter(|_| !sabotage::has(Fault::IgnoreEgress)).map_or(Ok(()), Err)
}

/// A message for each pool whose monthly limit does not allow some moves that have not begun. `moves` are tenants with their targets.
#[must_use]
pub fn egress_warnings(state: &State, moves: impl IntoIterator<Item = (TenantId, ClusterId)>, now: Timestamp) -> Vec<String> {
    let mut egress = Egress::default();
    for (id, target) in moves {
        if let Some(tenant) = state.tenant_by_id(id)
            && let Phase::Bound { binding, .. } = tenant.phase
        {
            egress.add(state, &tenant, binding.cluster, target);
        }
    }
    egress.overdrafts(state, &Egress::default().with_moves_in_progress(state), now).iter().map(Overdraft::to_string).collect()
}

/// Whether a pool's rent fits into its monthly limit, but not together with the egress of the volumes in its clusters. Its tenants then do
/// not return by themselves. If even the rent does not fit, they do return, because that ends the rent.
#[must_use]
pub fn is_egress_unaffordable(state: &State, pool: &Name, now: Timestamp) -> bool {
    let Some(left) = left_after_rent(state, pool, now) else { return false };
    let clusters = state.orders_of(pool).filter_map(|order| state.cluster(order.name.as_str()));
    let bytes = clusters.map(|cluster| state.ledger().used(cluster.id).storage.0).fold(0, u64::saturating_add);
    gb_price(state.egress_price(pool).0, bytes) > left
}
