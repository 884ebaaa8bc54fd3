//! Sums the usage of every tenant from entry to entry, and compares these sums with those of the product.

use std::collections::BTreeMap;

use roadstead_core::model::capacity::Month;
use roadstead_core::model::{Desired, Incarnation, Name, Owner, Tenant, TenantId, Timestamp};
use roadstead_core::state::State;

use crate::transition::Transition;

/// Milliseconds awake, asleep and stopped, and the products of CPU, memory and storage with their milliseconds.
type Figures = [u128; 6];
type Totals = BTreeMap<(TenantId, Owner, Name), Figures>;

#[derive(Debug, Default)]
pub struct UsageChecks {
    totals: Totals,
    /// Up to when `totals` are summed.
    summed_until: Option<(Incarnation, Timestamp)>,
}

impl UsageChecks {
    /// Adds the time before an entry, and checks the usage after the entry.
    ///
    /// # Errors
    /// The first tenant whose usage differs.
    pub fn check(&mut self, Transition { before, after, .. }: &Transition<'_>) -> Result<(), String> {
        // The entries around a restore have no transition, so the sums continue from those of the restored state.
        if self.summed_until.replace((after.incarnation(), after.time())) != Some((before.incarnation(), before.time())) {
            self.totals = reported(before);
        }
        let ms = u128::from(after.time().since(before.time()).0);
        if ms > 0 && before.usage_since(before.time()).is_some() {
            for tenant in before.tenants_after(None) {
                let figures = per_millisecond(before, &tenant).map(|figure| figure * ms);
                add(&mut self.totals, (tenant.id, tenant.spec.owner, tenant.spec.class), figures);
            }
        }
        let found = reported(after);
        match self.totals.keys().chain(found.keys()).find(|key| self.totals.get(*key) != found.get(*key)) {
            Some(key) => Err(format!("the usage of {key:?} is {:?}, but its sum is {:?}", found.get(key), self.totals.get(key))),
            None => Ok(()),
        }
    }
}

fn per_millisecond(state: &State, tenant: &Tenant) -> Figures {
    let total = tenant.spec.requests.total;
    let [cpu, memory, storage] = [total.cpu.0, total.memory.0, total.storage.0].map(u128::from);
    if tenant.spec.is_spare() || tenant.phase.binding().is_none() || tenant.phase.is_purged() {
        [0; 6]
    } else if tenant.phase.is_deleted() || tenant.spec.desired != Desired::Running {
        [0, 0, 1, 0, 0, storage]
    } else if state.is_asleep(tenant.id) {
        [0, 1, 0, 0, 0, storage]
    } else {
        [1, 0, 0, cpu, memory, storage]
    }
}

/// The product's usage, over all months.
fn reported(state: &State) -> Totals {
    let (mut totals, now) = (Totals::new(), state.time());
    let months = state.usage_since(now).into_iter().flat_map(|since| Month::of(since).0..=Month::of(now).0);
    for (id, usage) in months.filter_map(|month| state.usage_period(Month(month), now)).flat_map(|it| state.usage(it, None, TenantId(0))) {
        for (class, sums) in usage.classes {
            let [awake, asleep, stopped] = [sums.awake_ms, sums.asleep_ms, sums.stopped_ms].map(u128::from);
            add(
                &mut totals,
                (id, usage.owner.clone(), class),
                [awake, asleep, stopped, sums.millicore_ms, sums.memory_byte_ms, sums.storage_byte_ms],
            );
        }
    }
    totals
}

fn add(totals: &mut Totals, key: (TenantId, Owner, Name), figures: Figures) {
    if figures != [0; 6] {
        totals.entry(key).or_default().iter_mut().zip(figures).for_each(|(sum, more)| *sum += more);
    }
}
