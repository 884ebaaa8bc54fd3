//! Reports and orders about sleep. They change neither the tenant's record nor its revision, so they cause no conflict for callers.

use super::applier::{Applier, CommandResult};
use crate::model::backup::Backups;
use crate::model::migration::SoakEnd;
use crate::model::sleep::{Activity, Order, Peaks, SeenSleep, Sleep, SleepCommand};
use crate::model::{Done, EventKind, FeatureLevel, Name, Revision, Tenant, TenantEvent, TenantId, places};
use crate::rules::backup::is_saved_while_stopped;
use crate::rules::reporting_cluster;
use crate::rules::sleep::{check_order, check_report, is_answered, tenant_with_news};

impl Applier<'_> {
    pub(super) fn sleep(&mut self, command: &SleepCommand) -> CommandResult {
        match command {
            SleepCommand::Report { cluster, uid, tenants } => {
                let cluster = reporting_cluster(self.state, cluster, uid)?.clone();
                check_report(tenants)?;
                for seen in tenants {
                    tenant_with_news(self.state, cluster.id, seen).into_iter().for_each(|tenant| self.record_activity(tenant, seen));
                }
                self.record_peak(&cluster.spec.pool);
            }
            SleepCommand::Order { name, order } => {
                let tenant = check_order(self.state, name, *order)?;
                if self.state.sleep_of(tenant.id).is_none() {
                    return Ok(Done::Changed { revision: tenant.changed });
                }
                self.give_order(tenant.id, *order);
            }
        }
        Ok(self.done())
    }

    /// Does nothing unless the tenant may sleep.
    pub(super) fn give_order(&mut self, id: TenantId, order: Order) {
        self.set_order(id, Some((self.revision(), order)));
    }

    pub(super) fn set_order(&mut self, id: TenantId, order: Option<(Revision, Order)>) {
        if let Some((tenant, known)) = self.state.sleep_of(id).and_then(|known| Some((self.state.tenant_by_id(id)?, known.clone()))) {
            self.keep_sleep(tenant, Some(Sleep { order, ..known }));
        }
    }

    fn record_activity(&mut self, mut tenant: Tenant, seen: &SeenSleep) {
        // Only a tenant that was ready falls asleep, so its old volumes need not wait for a start any longer.
        let of_migration = self.state.migration_of(tenant.id).map(|record| record.soak_end);
        let awaits_start = tenant.old_copies.iter().map(|copy| copy.soak_end).chain(of_migration).any(|end| end == SoakEnd::AfterStart);
        let falls_asleep = seen.activity == Activity::Asleep && self.state.sleep_of(tenant.id).is_some_and(|known| !known.is_asleep);
        if awaits_start && falls_asleep {
            self.keep_tenant(tenant.clone(), []);
            tenant = self.state.tenant_by_id(tenant.id).unwrap_or(tenant);
        }
        if falls_asleep {
            self.prove_target(&tenant);
        }
        let mut record = self.state.sleep_of(tenant.id).cloned().unwrap_or(Sleep { since: self.time(), ..Sleep::default() });
        record.order = record.order.filter(|_| !is_answered(self.state, seen));
        if record.is_asleep != (seen.activity == Activity::Asleep) {
            (record.is_asleep, record.since) = (!record.is_asleep, self.time());
            let kind = if record.is_asleep { EventKind::FellAsleep } else { EventKind::Woke };
            if !record.is_asleep {
                self.date_wake(&tenant);
            }
            record.events.retain(|event| event.kind != kind);
            record.events.push(TenantEvent { time: self.time(), revision: self.revision(), principal: self.caller(), kind });
        }
        self.keep_sleep(tenant, (seen.activity != Activity::CannotSleep).then_some(record));
    }

    /// Records from when a tenant may write what no backup has. The wake's event cannot tell: each outage shifts replicated time against
    /// the dates of backups. Agents do not read this date, so the generation stays.
    fn date_wake(&mut self, tenant: &Tenant) {
        let is_due = self.state.level() >= FeatureLevel::DATED_WAKES && is_saved_while_stopped(self.state, tenant);
        if let Some(known) = self.state.backups_of(tenant.id).filter(|_| is_due).cloned() {
            let since = self.state.wall_clock(self.time());
            self.state.records.backups.insert(tenant.id, Backups { since, ..known });
        }
    }

    /// Only an order changes the generation. An agent reads the rest of the record when the tenant's role changes, which has a new one.
    fn keep_sleep(&mut self, tenant: Tenant, record: Option<Sleep>) {
        if self.state.sleep_of(tenant.id).and_then(|known| known.order) != record.as_ref().and_then(|record| record.order) {
            places(&tenant).iter().for_each(|place| self.state.touch_generation(place.binding.cluster));
        }
        self.state.put_sleep(&tenant, record);
        self.announce_tenant(tenant);
    }

    fn record_peak(&mut self, pool: &Name) {
        let (known, now) = (self.state.records.peaks.get(pool), self.time());
        let peaks = known.cloned().unwrap_or_else(|| Peaks::new(now)).with(now, self.state.sleepers_of_pool(pool).awake_permille());
        if known != Some(&peaks) {
            self.state.records.peaks.insert(pool.clone(), peaks);
        }
    }
}
