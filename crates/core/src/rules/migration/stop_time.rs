//! Predicts how long a move stops a tenant.
//!
//! A stop consists of the last copy, which the rounds predict, and the restart: ending the pods in the source, and starting them in the target.
//! The restart depends mostly on the application, so the service measures it at every move and keeps the results by class.

use crate::model::migration::{Migration, Moving, Stage};
use crate::model::{Desired, EventKind, Millis, Tenant, Timestamp};
use crate::state::State;

impl Migration {
    /// How long the tenant was stopped, until it was ready in the target. Known only in the soak time, which begins at that moment.
    #[must_use]
    pub fn measured_stop(&self, moving: &Moving) -> Option<Millis> {
        let began = self.stop_began.filter(|_| moving.stage == Stage::Soak && moving.is_running())?;
        Some(self.stage_since.since(began))
    }

    /// The duration of a stop that ends at `now`, without the last copy; `None` without a verified last copy or a recorded start of the
    /// stop.
    pub(crate) fn measured_restart(&self, now: Timestamp) -> Option<Millis> {
        let copy = self.verified_round().filter(|round| round.is_final)?.duration;
        Some(Millis(now.since(self.stop_began?).0.saturating_sub(copy.0)))
    }
}

/// How long a move will probably stop a tenant, without the last copy. Before the first move of its class, the prediction is the time that the
/// tenant took to start after it was placed. `None` if this time is unknown, too.
#[must_use]
pub fn predicted_restart(state: &State, tenant: &Tenant) -> Option<Millis> {
    if tenant.spec.desired != Desired::Running {
        return Some(Millis(0));
    }
    state.records.restarts.get(&tenant.spec.class).and_then(|restarts| restarts.median()).or_else(|| first_start(state, tenant))
}

fn first_start(state: &State, tenant: &Tenant) -> Option<Millis> {
    let mut events = state.events_of(tenant.id).0.into_iter();
    let placed = events.find(|event| matches!(event.kind, EventKind::Placed { .. }))?;
    Some(events.find(|event| event.kind == EventKind::Running)?.time.since(placed.time))
}

/// The predicted time from stopping a moving tenant until the tenant is ready again; `None` before the first round is complete.
#[must_use]
pub fn predicted_stop(state: &State, tenant: &Tenant) -> Option<Millis> {
    let copy = state.migration_of(tenant.id)?.predicted_copy()?;
    Some(Millis(copy.0.saturating_add(predicted_restart(state, tenant).unwrap_or_default().0)))
}
