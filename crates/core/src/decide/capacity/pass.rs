//! One pass over the pools that rent, and the requests about them.

use std::sync::Arc;

use super::buy;
use super::draft::{self, Draft, Limits};
use super::expected::Expected;
use crate::decide::working_copy::Decided;
use crate::decide::{Decision, WorkingCopy, admission, headroom_to_keep};
use crate::ledger::Ledger;
use crate::model::capacity::{CapacityAsk, CapacityCommand, OrderStage, PoolReport};
use crate::model::{Command, FeatureLevel, Millis, Tenant, TenantSpec, Timestamp, WhenShort};
use crate::rules::capacity::{check_capacity_ask, held_report, is_new_order_report, overrun_clusters};
use crate::rules::spare::without_spares;
use crate::rules::{self, quota_reason};
use crate::state::State;

/// The time between two passes.
const PASS_EVERY: Millis = Millis::from_secs(1);
/// The maximum number of waiting tenants for which one pass buys capacity: some milliseconds of work. Later passes serve the others.
pub(super) const MAX_WAITING: usize = 500;
/// The maximum number of waiting tenants that one pass examines. Tenants that no pool would take must not hide the tenants behind them.
const MAX_EXAMINED: usize = 10_000;

/// Decides a request about rented capacity. A report that changes nothing is answered without a log entry.
pub(in crate::decide) fn decide_capacity(state: &State, ask: &CapacityAsk) -> Decided {
    check_capacity_ask(state, ask)?;
    let mut ask = ask.clone();
    let is_news = match &mut ask {
        CapacityAsk::Report { order, report, .. } => {
            if let Some(held) = state.order(order.as_str()).and_then(|order| held_report(state, order, report)) {
                *report = held;
            }
            is_new_order_report(state, order, report)
        }
        CapacityAsk::ConfirmOrders { incarnation } => rules::ends_wait_for_orders(state, *incarnation),
        CapacityAsk::ReportPool(PoolReport::V1 { pool, problem }) => {
            state.level() >= FeatureLevel::CHECKED_POOLS && state.account(pool).problem != *problem
        }
        CapacityAsk::PutPool { .. } | CapacityAsk::PutForecast(_) => true,
    };
    if !is_news {
        return Ok(Decision::unchanged(state.revision()));
    }
    Ok(Decision::Propose(Command::Capacity(CapacityCommand::Request(ask))))
}

impl WorkingCopy {
    /// The commands of the next pass, if a pass is due.
    pub(in crate::decide) fn rent_capacity(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        if now < self.renting.next_pass || state.clouds().next().is_none() {
            return Vec::new();
        }
        self.renting.next_pass = now.after(PASS_EVERY);
        if overrun_clusters(state, now) != self.overrun {
            // Placements go by the time of the state, which stands still in an idle fleet. An entry that changes nothing advances it.
            return vec![Command::Expire { limit: 0 }];
        }
        let mut commands = end_orders(state, now);
        if commands.is_empty() {
            commands = self.follow_demand(state, now);
        }
        commands.into_iter().map(Command::Capacity).collect()
    }

    fn follow_demand(&mut self, state: &State, now: Timestamp) -> Vec<CapacityCommand> {
        // Spares yield their room, so they are no reason to rent.
        let ledger = without_spares(state, &self.ledger, now);
        let waiting = self.waiting_for_capacity(state, &ledger);
        let drained = self.drained_without_room(state, &ledger, now);
        let expected = Expected::new(state, &ledger, &mut self.renting.measured, now);
        let residents = self.proposed.combined_with(state);
        let mut draft = Draft::new(state, &self.ledger, &residents, now);
        self.renting.pods.update(state);
        draft.grow_overfull_clusters(&self.renting.pods);
        let still_waiting = buy::serve(&mut draft, waiting, Limits::Apply);
        let still_drained = buy::serve(&mut draft, drained.iter().map(|demand| &demand.spec).collect(), Limits::Apply);
        let without_forecast = draft.clone();
        // Without the state's refusals, expected tenants also fit into a pool that is beyond its limit. Otherwise that pool would give back
        // all its spare nodes at once, and then buy most of them again.
        draft.residents = &self.proposed;
        let still_expected = buy::serve(&mut draft, expected.without_room(), Limits::Apply);
        draft.residents = &residents;
        let missing = buy::shortages(&draft, &[still_waiting, still_drained, still_expected].concat());
        let mut commands = draft.purchases();
        commands.extend(self.renting.surpluses.give_back(&draft, &without_forecast, &self.renting.pods, expected.needs_cluster, now));
        commands.extend(self.renting.surpluses.open_way_home(state, &ledger, &expected, now));
        commands.extend(self.renting.record_shortages(state, &missing, now));
        commands
    }

    /// The waiting tenants that only more capacity can help, in the order of the queue.
    fn waiting_for_capacity<'a>(&mut self, state: &'a State, ledger: &Ledger) -> Vec<&'a TenantSpec> {
        let patterns: Vec<_> = state.clouds().map(|(pool, cloud)| draft::pattern(pool, cloud)).collect();
        let residents = self.proposed.combined_with(state);
        let waiting = state.pending_tenants().take(MAX_EXAMINED).filter(|tenant| {
            !self.holds.contains_key(&tenant.id)
                && draft::could_take(&patterns, &tenant.spec)
                && quota_reason(state, &self.ledger, tenant).is_none()
        });
        let fits_nowhere = |tenant: &&Arc<Tenant>| {
            // A rented cluster does not help a tenant that the policy refuses for lack of headroom.
            let survive = headroom_to_keep(state, tenant).filter(|survive| survive.when_short == WhenShort::Spill);
            admission::place(&mut self.cache, ledger, &residents, &tenant.spec, survive).is_err()
        };
        waiting.take(MAX_WAITING).filter(fits_nowhere).map(|tenant| &tenant.spec).collect()
    }
}

/// Gives up orders that have failed or are too slow, and ends the orders of lost clusters that have no tenants.
fn end_orders(state: &State, now: Timestamp) -> Vec<CapacityCommand> {
    let mut commands = Vec::new();
    for order in state.orders() {
        if state.cloud(&order.pool).is_some_and(|cloud| order.failure(cloud.give_up_after, now).is_some()) {
            commands.push(CapacityCommand::GiveUp { order: order.name.clone() });
        } else if order.stage == OrderStage::Lost && state.is_vacant(order) {
            commands.push(CapacityCommand::Release { order: order.name.clone() });
        }
    }
    commands
}
