//! Chooses what a report says about sleep. Changes are collected for some seconds, because each report of them is an entry of the log.

use std::collections::BTreeMap;

use roadstead_core::model::sleep::{Activity, MAX_REPORTED, SeenSleep};
use roadstead_core::model::{Millis, TenantId, Timestamp};

const REPORT_EVERY: Millis = Millis::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct SleepReports {
    accepted: BTreeMap<TenantId, SeenSleep>,
    /// Tenants that have woken since the service knew them as asleep. The service must learn of each waking, even if the tenant sleeps
    /// again by the next report, because a tenant that has run proves its cluster.
    woken: BTreeMap<TenantId, SeenSleep>,
    sent: Vec<SeenSleep>,
    sent_at: Timestamp,
}

impl SleepReports {
    /// The changes for the next report. The answer to an order does not wait, because a caller does. Nor does the news that a tenant may
    /// sleep, without which orders are refused.
    pub(super) fn news(&mut self, present: &[SeenSleep], omitted: &[TenantId], now: Timestamp) -> Vec<SeenSleep> {
        self.accepted.retain(|id, _| omitted.binary_search(id).is_ok() || present.binary_search_by_key(id, |seen| seen.id).is_ok());
        let is_known_asleep = |seen: &SeenSleep| {
            self.accepted.get(&seen.id).is_some_and(|known| known.activity == Activity::Asleep && known.epoch == seen.epoch)
        };
        self.woken.retain(|_, seen| is_known_asleep(seen));
        self.woken
            .extend(present.iter().filter(|seen| seen.activity != Activity::Asleep && is_known_asleep(seen)).map(|seen| (seen.id, *seen)));
        let unreported = present.iter().map(|seen| self.woken.get(&seen.id).filter(|woken| woken.epoch == seen.epoch).unwrap_or(seen));
        let news = unreported.filter(|seen| self.accepted.get(&seen.id) != Some(seen));
        let answers = |seen: &SeenSleep| self.accepted.get(&seen.id).map(|known| known.answered).unwrap_or_default() != seen.answered;
        let may_sleep = |seen: Option<&SeenSleep>| seen.is_some_and(|seen| seen.activity != Activity::CannotSleep);
        let is_urgent = |seen: &SeenSleep| answers(seen) || may_sleep(Some(seen)) && !may_sleep(self.accepted.get(&seen.id));
        let is_due = now.since(self.sent_at) >= REPORT_EVERY || news.clone().any(is_urgent);
        self.sent = if is_due { news.take(MAX_REPORTED).copied().collect() } else { Vec::new() };
        self.sent_at = if self.sent.is_empty() { self.sent_at } else { now };
        self.sent.clone()
    }

    pub(super) fn accepted(&mut self) {
        self.accepted.extend(self.sent.drain(..).map(|seen| (seen.id, seen)));
    }

    /// Whether the service has this report, and no waking is still to be reported.
    pub(super) fn is_accepted(&self, seen: &SeenSleep) -> bool {
        self.accepted.get(&seen.id) == Some(seen) && !self.woken.contains_key(&seen.id)
    }

    pub(super) fn has_accepted(&self, id: TenantId) -> bool {
        self.accepted.contains_key(&id)
    }

    pub(super) fn repeat(&mut self) {
        self.accepted.clear();
    }
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::sleep::{Activity, SeenSleep};
    use roadstead_core::model::{Epoch, Revision, TenantId, Timestamp};

    use super::SleepReports;

    /// What is sent, and accepted, if the one tenant has this activity in this second.
    fn report(reports: &mut SleepReports, second: u64, epoch: u64, activity: Activity) -> Vec<Activity> {
        let seen =
            SeenSleep { id: TenantId(1), epoch: Epoch { index: epoch, ..Epoch::default() }, activity, answered: Revision::default() };
        let sent = reports.news(&[seen], &[], Timestamp(second * 1000));
        reports.accepted();
        sent.iter().map(|seen| seen.activity).collect()
    }

    #[test]
    fn a_waking_is_reported_although_the_tenant_sleeps_again_before_the_next_report() {
        let mut reports = SleepReports::default();
        assert_eq!(report(&mut reports, 100, 1, Activity::Asleep), [Activity::Asleep]);
        assert_eq!(report(&mut reports, 101, 1, Activity::Awake), []);
        assert_eq!(report(&mut reports, 104, 1, Activity::Asleep), []);
        assert_eq!(report(&mut reports, 105, 1, Activity::Asleep), [Activity::Awake]);
        assert_eq!(report(&mut reports, 110, 1, Activity::Asleep), [Activity::Asleep]);
        assert_eq!(report(&mut reports, 115, 1, Activity::Asleep), []);
    }

    #[test]
    fn a_waking_in_an_earlier_epoch_is_not_reported() {
        let mut reports = SleepReports::default();
        report(&mut reports, 100, 1, Activity::Asleep);
        report(&mut reports, 101, 1, Activity::Awake);
        assert_eq!(report(&mut reports, 105, 2, Activity::Asleep), [Activity::Asleep]);
        assert_eq!(report(&mut reports, 110, 2, Activity::Asleep), []);
    }
}
