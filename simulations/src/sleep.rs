//! Tenants that fall asleep and wake at random, and answer orders.
//!
//! The model keeps a sleeper's pods. A sleeper only is never reported as ready, so it cannot prove a version.

use std::collections::BTreeMap;

use roadstead_core::model::intent::ClusterIntent;
use roadstead_core::model::sleep::{Activity, Order, SeenSleep};
use roadstead_core::model::{Millis, Revision, Role, TenantId};

use crate::rng::Rng;

/// Probabilities, in percent, that a tenant falls asleep or wakes between two reports.
const SLEEP_PERCENT: u64 = 40;
const WAKE_PERCENT: u64 = 15;

/// The tenants for which one agent is responsible. A restart of the agent loses them.
#[derive(Clone, Debug, Default)]
pub struct Sleepers(BTreeMap<TenantId, SeenSleep>);

impl Sleepers {
    #[must_use]
    pub fn is_asleep(&self, id: TenantId) -> bool {
        self.0.get(&id).is_some_and(|seen| seen.activity == Activity::Asleep)
    }

    /// Carries out the orders in an intent, lets the other tenants change at random, and returns the report.
    pub fn advance(&mut self, intent: &ClusterIntent, rng: &mut Rng) -> Vec<SeenSleep> {
        let known = std::mem::take(&mut self.0);
        for tenant in intent.tenants.iter().filter(|tenant| tenant.role == Role::Run) {
            let known = known.get(&tenant.id).filter(|seen| seen.epoch == tenant.epoch);
            let was_asleep = known.map_or(tenant.sleep.is_asleep, |seen| seen.activity == Activity::Asleep);
            let answered = known.map_or(Revision::default(), |seen| seen.answered);
            let (answered, is_asleep) = match tenant.sleep.order.filter(|(given, _)| *given > answered) {
                Some((given, order)) => (given, order == Order::Sleep),
                None if was_asleep => (answered, !rng.percent(WAKE_PERCENT)),
                // A tenant that an order has woken stays awake until the service has seen that.
                None => (answered, tenant.sleep.order.is_none() && rng.percent(SLEEP_PERCENT)),
            };
            let activity = match is_asleep {
                _ if tenant.sleep.after == Some(Millis(0)) => Activity::CannotSleep,
                true => Activity::Asleep,
                false => Activity::Awake,
            };
            self.0.insert(tenant.id, SeenSleep { id: tenant.id, epoch: tenant.epoch, activity, answered });
        }
        self.0.values().copied().collect()
    }
}
