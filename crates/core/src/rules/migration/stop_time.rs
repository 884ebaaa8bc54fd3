//! Predicts how long a move stops a tenant.
//!
//! A stop consists of the last copy and the restart: ending the pods in the source, and starting them in the target. Both depend mostly on the
//! application, so the service measures them at every move. A tenant's first move can only be guessed, from its rounds and its class.
//!
//! `apply` stores the prediction when the stop begins, so a change of these formulas needs a feature level.

use crate::model::migration::{MeasuredStop, Migration, Moving, Prediction, Stage, Stops};
use crate::model::{ClusterId, EventKind, FeatureLevel, Millis, Phase, Tenant, Timestamp};
use crate::state::State;

/// Added to the upper end of a prediction: reports and log entries take about this much longer at times, however short a stop is.
const JITTER: Millis = Millis(500);
/// The same below [`FeatureLevel::MEAN_STOPS`].
const JITTER_OF_MEDIAN: Millis = Millis(300);
/// The same for a guess, which may know nothing of the restart.
const GUESS_MARGIN: Millis = Millis::from_secs(5);
/// A round counts as longer than an earlier one if it takes twice as long, and this time more.
const ROUND_JITTER: Millis = Millis::from_secs(1);
/// A class's shutdowns count from this number on, so that one slow tenant does not hold the moves of all others back.
const MIN_CLASS_SHUTDOWNS: usize = 3;

impl Migration {
    /// How long the tenant was stopped, until it was ready in the target. Known only in the soak time, which begins at that moment.
    #[must_use]
    pub fn measured_stop(&self, moving: &Moving) -> Option<Millis> {
        let began = self.stop_began.filter(|_| moving.stage == Stage::Soak && moving.is_running())?;
        Some(self.stop_until(began, self.stage_since))
    }

    /// A tenant without probes has served for some time when it is reported as running.
    fn stop_until(&self, began: Timestamp, reported: Timestamp) -> Millis {
        Millis(reported.since(began).0.saturating_sub(self.target.check.time_to_prove.0))
    }

    /// The parts of a stop that ends at `now`; `None` without a verified last copy or a recorded start of the stop.
    pub(crate) fn measure(&self, target: ClusterId, now: Timestamp) -> Option<MeasuredStop> {
        let last_copy = self.verified_round().filter(|round| round.is_final)?.duration;
        let restart = Millis(self.stop_until(self.stop_began?, now).0.saturating_sub(last_copy.0));
        Some(MeasuredStop { target, round: self.accepted_copy.unwrap_or_default(), last_copy, restart })
    }
}

/// How long a move will probably stop a tenant, without the last copy. Before the first move of its class, the prediction is the time that the
/// tenant took to start after it was placed. `None` if this time is unknown, too.
#[must_use]
pub fn predicted_restart(state: &State, tenant: &Tenant) -> Option<Millis> {
    if !state.is_awake(tenant) {
        return Some(Millis(0));
    }
    state.records.restarts.get(&tenant.spec.class).and_then(|restarts| restarts.median()).or_else(|| first_start(state, tenant))
}

/// How long the source will need at least to stop a tenant: the shortest of its latest shutdowns, or else of its class's. Zero if none is known.
pub(super) fn predicted_shutdown(state: &State, tenant: &Tenant) -> Millis {
    let latest = |stops: Option<&Stops>| stops.map(|stops| stops.shutdowns_of(&tenant.spec.version)).unwrap_or_default();
    let (own, of_class) = (latest(state.records.tenant_stops.get(&tenant.id)), latest(state.records.class_stops.get(&tenant.spec.class)));
    let of_class = of_class.iter().min().filter(|_| of_class.len() >= MIN_CLASS_SHUTDOWNS);
    own.iter().min().or(of_class).copied().filter(|_| state.is_awake(tenant)).unwrap_or_default()
}

fn first_start(state: &State, tenant: &Tenant) -> Option<Millis> {
    let mut events = state.events_of(tenant.id).0.into_iter();
    let placed = events.find(|event| matches!(event.kind, EventKind::Placed { .. }))?;
    Some(events.find(|event| event.kind == EventKind::Running)?.time.since(placed.time))
}

/// The predicted time from stopping a moving tenant until the tenant is ready again; `None` before the first round is complete. The
/// prediction does not change once the stop has begun.
#[must_use]
pub fn predicted_stop(state: &State, tenant: &Tenant) -> Option<Prediction> {
    let (Phase::Moving(moving), Some(record)) = (tenant.phase, state.migration_of(tenant.id)) else { return None };
    let own = state.records.tenant_stops.get(&tenant.id);
    if let Some(kept) = own.and_then(|stops| stops.prediction_of(record.id)).filter(|_| moving.stage > Stage::PreCopy) {
        return Some(kept);
    }
    let own = own.filter(|_| state.is_awake(tenant));
    let (round, target) = (record.predicted_copy()?.0, moving.target.cluster);
    // The first round copies everything and waits for its pods, so it says nothing about the last copy.
    let changes = if record.verified_round()?.number > 1 { round } else { 0 };
    let grown = |stop: &MeasuredStop| changes.saturating_sub(stop.round.0.saturating_mul(2).saturating_add(ROUND_JITTER.0));
    let total = |stop: &MeasuredStop| stop.last_copy.0.saturating_add(stop.restart.0);
    let (expected, latest) = (|stop: &MeasuredStop| total(stop).saturating_add(grown(stop)), || own.into_iter().flat_map(Stops::latest));
    let alike = || own.into_iter().flat_map(|stops| stops.like(target));
    if let Some(median) = median(alike().map(expected)) {
        let shortest = alike().chain(latest()).map(total).min().unwrap_or(median);
        let most = if state.level() >= FeatureLevel::MEAN_STOPS {
            range_end(median, alike().chain(latest()).map(expected))
        } else {
            Millis(median.saturating_add(median / 4).saturating_add(JITTER_OF_MEDIAN.0))
        };
        return Some(Prediction { least: Millis(shortest - shortest / 4), expected: Millis(median), most, is_guess: false });
    }
    let of_class = state.records.class_stops.get(&tenant.spec.class).filter(|_| state.is_awake(tenant));
    let restart = median(of_class.into_iter().flat_map(|stops| stops.like(target)).map(|stop| stop.restart.0));
    let restart = restart.unwrap_or_else(|| predicted_restart(state, tenant).unwrap_or_default().0);
    let expected = round.saturating_add(restart);
    let most = Millis(expected.saturating_mul(2).saturating_add(GUESS_MARGIN.0));
    Some(Prediction { least: Millis(restart / 2), expected: Millis(expected), most, is_guess: true })
}

/// Probes notice a start only once a second, so the stops of one tenant alternate between two lengths. Their median jumps between these, but
/// their mean does not. A stop far from the `median`, as after a fault, counts only as if it were near it.
fn range_end(median: u64, stops_ms: impl Iterator<Item = u64>) -> Millis {
    let near: Vec<u64> = stops_ms.map(|stop| stop.clamp(median - median / 3, median.saturating_add(median / 2))).collect();
    let mean = near.iter().copied().fold(0, u64::saturating_add).checked_div(near.len() as u64).unwrap_or(median);
    Millis(mean.saturating_add(mean / 5).max(median).saturating_add(JITTER.0))
}

fn median(times_ms: impl Iterator<Item = u64>) -> Option<u64> {
    let mut sorted: Vec<u64> = times_ms.collect();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_covers_both_lengths_of_a_stop_and_hardly_grows_after_a_fault() {
        for (median, stops) in [(2700, [2700, 2700, 3700]), (3700, [2700, 3700, 3700]), (2700, [2700, 2700, 60_000])] {
            let end = range_end(median, stops.into_iter()).0;
            assert!((3700..=2700 * 3 / 2 + 500).contains(&end), "{end} for {stops:?}");
        }
    }

    #[test]
    fn fast_stops_in_other_targets_do_not_end_a_range_before_its_expected_stop() {
        assert!(range_end(60_000, [60_000, 3000, 3000, 3000, 3000, 3000].into_iter()) > Millis(60_000));
    }
}
