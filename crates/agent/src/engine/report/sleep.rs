//! Chooses what a report says about sleep. Changes are collected for some seconds, because each report of them is an entry of the log.

use std::collections::BTreeMap;

use roadstead_core::model::sleep::{Activity, MAX_REPORTED, SeenSleep};
use roadstead_core::model::{Millis, TenantId, Timestamp};

const REPORT_EVERY: Millis = Millis::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct SleepReports {
    accepted: BTreeMap<TenantId, SeenSleep>,
    sent: Vec<SeenSleep>,
    sent_at: Timestamp,
}

impl SleepReports {
    /// The changes for the next report. The answer to an order does not wait, because a caller does. Nor does the news that a tenant may
    /// sleep, without which orders are refused.
    pub(super) fn news(&mut self, present: &[SeenSleep], now: Timestamp) -> Vec<SeenSleep> {
        self.accepted.retain(|id, _| present.binary_search_by_key(id, |seen| seen.id).is_ok());
        let news = present.iter().filter(|seen| self.accepted.get(&seen.id) != Some(seen));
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

    pub(super) fn repeat(&mut self) {
        self.accepted.clear();
    }
}
