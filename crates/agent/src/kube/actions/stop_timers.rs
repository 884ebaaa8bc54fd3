//! Measures how long each tenant has been stopping, because all steps of a class share one time limit.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use roadstead_core::model::TenantId;

#[derive(Debug)]
struct StopTimer {
    /// When the first step began.
    since: Instant,
    /// Why the last command failed; `None` if it succeeded.
    failure: Option<String>,
    /// Whether a failed step was already reported during this stop.
    is_reported: bool,
}

impl StopTimer {
    fn since(since: Instant) -> Self {
        Self { since, failure: None, is_reported: false }
    }
}

/// The timers of all tenants that are being stopped.
#[derive(Debug, Default)]
pub(crate) struct StopTimers(Mutex<HashMap<TenantId, StopTimer>>);

impl StopTimers {
    fn lock(&self) -> MutexGuard<'_, HashMap<TenantId, StopTimer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets when the tenant's first step began.
    #[cfg(test)]
    pub(super) fn start(&self, tenant: TenantId, since: Instant) {
        self.lock().insert(tenant, StopTimer::since(since));
    }

    /// Returns what is left of `limit`. Starts the timer if the tenant has none.
    pub(crate) fn time_left(&self, tenant: TenantId, limit: Duration) -> Duration {
        let mut timers = self.lock();
        let timer = timers.entry(tenant).or_insert_with(|| StopTimer::since(Instant::now()));
        limit.saturating_sub(timer.since.elapsed())
    }

    /// Whether the tenant's timer has reached `limit`; false if the tenant has no timer.
    pub(crate) fn is_over(&self, tenant: TenantId, limit: Duration) -> bool {
        self.lock().get(&tenant).is_some_and(|timer| timer.since.elapsed() >= limit)
    }

    /// Stores why the last command failed. `None` means that the command succeeded.
    pub(crate) fn set_failure(&self, tenant: TenantId, failure: Option<String>) {
        if let Some(timer) = self.lock().get_mut(&tenant) {
            timer.failure = failure;
        }
    }

    pub(crate) fn failure(&self, tenant: TenantId) -> Option<String> {
        self.lock().get(&tenant)?.failure.clone()
    }

    /// Returns true only for the first call during a stop.
    pub(crate) fn mark_reported(&self, tenant: TenantId) -> bool {
        self.lock().get_mut(&tenant).is_some_and(|timer| !std::mem::replace(&mut timer.is_reported, true))
    }

    /// Removes the timer of a tenant that is stopped, or runs again.
    pub(crate) fn remove(&self, tenant: TenantId) {
        self.lock().remove(&tenant);
    }
}
