//! Records the fleet's history and the pools' bills from the changes of one entry. This runs once for each entry, after its commands.

use std::collections::{BTreeMap, BTreeSet};

use super::Change;
use super::applier::Applier;
use crate::model::capacity::{FillHistory, Growth, HISTORY_HOURS, HOUR, Hour, MAX_SEGMENTS, STEP, Segment};
use crate::model::{ClusterId, Phase, places};
use crate::rules::capacity::{Egress, present_rent};

/// The maximum number of old hours that one entry removes from the history: twice as many as an entry can add.
const MAX_EXPIRED_HOURS: usize = 2 * (MAX_SEGMENTS + 1);

/// The sums of one entry's changes.
#[derive(Default)]
struct Sums {
    /// Arrivals and growth.
    demand: BTreeMap<Segment, (u32, Growth)>,
    /// Clusters whose fill may have changed.
    clusters: BTreeSet<ClusterId>,
}

impl Sums {
    fn add(&mut self, change: &Change) {
        if let Change::Cluster { after: Some(cluster), .. } = change {
            self.clusters.insert(cluster.id);
        }
        let Change::Tenant { before, after, .. } = change else { return };
        for (tenant, sign) in [(before, -1), (after, 1)] {
            let Some(tenant) = tenant else { continue };
            self.clusters.extend(places(tenant).iter().map(|place| place.binding.cluster));
            if !matches!(tenant.phase, Phase::Retained { .. } | Phase::Purging { .. }) && !tenant.spec.is_spare() {
                let (arrivals, growth) = self.demand.entry(Segment::of(&tenant.spec)).or_default();
                *arrivals += u32::from(before.as_ref().is_none_or(|before| before.spec.is_spare()));
                add_growth(growth, tenant.spec.requests.total.to_array().map(|amount| sign * i64::try_from(amount).unwrap_or(i64::MAX)));
            }
        }
    }
}

fn add_growth(sum: &mut Growth, more: Growth) {
    sum.iter_mut().zip(more).for_each(|(sum, more)| *sum = sum.saturating_add(more));
}

impl Applier<'_> {
    pub(super) fn keep_books(&mut self) {
        let mut sums = Sums::default();
        self.changes.iter().for_each(|change| sums.add(change));
        self.expire_demand();
        for (segment, (arrivals, growth)) in sums.demand.into_iter().filter(|(_, sum)| *sum != (0, Growth::default())) {
            self.record_demand(segment, arrivals, growth);
        }
        sums.clusters.into_iter().for_each(|cluster| self.record_fill(cluster));
        self.record_rents(&self.unbilled_egress());
    }

    /// The egress of the tenants that this entry has switched to their targets so far. It is billed at the end of the entry.
    pub(super) fn unbilled_egress(&self) -> Egress {
        let mut egress = Egress::default();
        for change in &self.changes {
            if let Change::Tenant { before: Some(before), after: Some(after), .. } = change
                && let (Phase::Moving(was), Phase::Moving(is)) = (before.phase, after.phase)
                && !was.stage.is_switched()
                && is.stage.is_switched()
            {
                egress.add(self.state, after, is.source.cluster, is.target.cluster);
            }
        }
        egress
    }

    fn record_demand(&mut self, segment: Segment, arrivals: u32, growth: Growth) {
        let (hour, step) = (Hour::of(self.time()), (self.time().0 % HOUR.0 / STEP.0) as usize);
        let records = &mut self.state.records;
        let has_room = records.segments.get(&segment).is_some() || records.segments.len() < MAX_SEGMENTS;
        let segment = if has_room { segment } else { Segment::default() };
        if records.segments.get(&segment).is_none_or(|last| *last != hour) {
            records.segments.insert(segment.clone(), hour);
        }
        let key = (hour, segment);
        let mut demand = records.demand.get(&key).cloned().unwrap_or_default();
        demand.arrivals = demand.arrivals.saturating_add(arrivals);
        add_growth(&mut demand.growth[step], growth);
        records.demand.insert(key, demand);
    }

    fn expire_demand(&mut self) {
        let (now, records) = (Hour::of(self.time()), &mut self.state.records);
        let old = records.demand.iter().map(|(key, _)| key).take_while(|(hour, _)| hour.0 + HISTORY_HOURS < now.0);
        for key in old.take(MAX_EXPIRED_HOURS).cloned().collect::<Vec<_>>() {
            records.demand.remove(&key);
            if records.segments.get(&key.1).is_some_and(|last| *last == key.0) {
                records.segments.remove(&key.1);
            }
        }
    }

    fn record_fill(&mut self, cluster: ClusterId) {
        let percent = FillHistory::percent(self.state, cluster);
        let after = match self.state.fill_history(cluster) {
            Some(known) if known.present == percent => return,
            Some(known) => known.with(Hour::of(self.time()), percent),
            None if self.state.cluster_by_id(cluster).is_none() => return,
            None => FillHistory::begin(self.state, cluster, Hour::of(self.time())),
        };
        self.state.records.fills.insert(cluster, after);
    }

    /// Settles the account of each pool whose rent has changed, or that has paid for egress.
    fn record_rents(&mut self, egress: &Egress) {
        let (state, now) = (&*self.state, self.time());
        let rents = state.clouds().map(|(pool, cloud)| (pool, present_rent(state, cloud, state.orders_of(pool))));
        let changed = rents.filter(|(pool, rent)| *rent != state.account(pool).rent || egress.of_pool(pool).is_some());
        for (pool, rent) in changed.map(|(pool, rent)| (pool.clone(), rent)).collect::<Vec<_>>() {
            self.change_account(&pool, |account| account.settle(now, rent, egress.of_pool(&pool).unwrap_or(0)));
        }
    }
}
