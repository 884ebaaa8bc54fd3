//! Predicts how long a move stops a tenant.
//!
//! A stop consists of the last copy, which the rounds predict, and the restart: ending the pods in the source, and starting them in the target.
//! The restart depends mostly on the application, so the service measures it at every move and keeps the results by class.

use serde::{Deserialize, Serialize};

use super::Migration;
use crate::history::EventKind;
use crate::state::State;
use crate::tenant::{Desired, Tenant};
use crate::time::{Millis, Timestamp};

/// Number of restarts that are kept for a class. With five values, up to two moves that a fault has delayed do not distort the median.
const KEPT_RESTARTS: usize = 5;

/// Durations of the restarts in the latest moves of a class's tenants, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Restarts(Vec<Millis>);

impl Restarts {
    /// Returns these restarts with `restart` added.
    pub(crate) fn with(&self, restart: Millis) -> Self {
        let kept = &self.0[self.0.len().saturating_sub(KEPT_RESTARTS - 1)..];
        Self([kept, &[restart]].concat())
    }

    fn median(&self) -> Option<Millis> {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied()
    }
}

impl Migration {
    /// How long the tenant was stopped, until it was ready in the target. Known only in the soak time, which begins at that moment.
    #[must_use]
    pub fn measured_stop(&self, moving: &super::Moving) -> Option<Millis> {
        let began = self.stop_began.filter(|_| moving.stage == super::Stage::Soak && moving.is_running())?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_and_unusual_restarts_do_not_count() {
        let measured = [1, 1, 1, 1, 7, 900, 8, 900, 6].map(Millis);
        let restarts = measured.into_iter().fold(Restarts::default(), |restarts, restart| restarts.with(restart));
        assert_eq!(restarts.median(), Some(Millis(8)));
    }
}
