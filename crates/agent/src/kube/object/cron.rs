//! The times that tell which runs of a CronJob have its present template.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, Time};
use serde::Deserialize;
use serde_json::Value;

use super::managed_fields::MANAGER;

/// Times of a CronJob in Unix seconds, by the cluster's clock; 0 if there is none.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CronTimes {
    /// When an agent last changed the CronJob.
    pub(crate) changed: i64,
    /// When a run last succeeded.
    pub(crate) succeeded: i64,
}

impl CronTimes {
    pub(super) fn of(live: &Value, entries: &[ManagedFieldsEntry]) -> Self {
        let own = entries.iter().filter(|entry| entry.manager.as_deref() == Some(MANAGER));
        Self {
            changed: own.filter_map(|entry| Some(entry.time.as_ref()?.0.as_second())).max().unwrap_or(0),
            succeeded: Time::deserialize(&live["status"]["lastSuccessfulTime"]).map_or(0, |time| time.0.as_second()),
        }
    }

    /// Whether no run has succeeded since the last change.
    pub(crate) fn is_unproven(&self) -> bool {
        self.succeeded <= self.changed
    }
}
