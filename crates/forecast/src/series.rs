//! The history of each segment as series of equal length, without gaps.

use std::collections::BTreeMap;

use roadstead_core::model::capacity::{Growth, HISTORY_HOURS, Hour, STEPS_PER_HOUR, Segment};
use roadstead_core::state::State;

/// The complete hours of the fleet's history.
#[derive(Debug)]
pub(crate) struct History {
    pub(crate) first: Hour,
    pub(crate) hours: usize,
    pub(crate) segments: BTreeMap<Segment, Series>,
}

/// The history of one segment.
#[derive(Debug)]
pub(crate) struct Series {
    /// Arrivals in each hour.
    pub(crate) arrivals: Vec<f64>,
    /// Growth in each step.
    pub(crate) growth: Vec<Growth>,
}

impl History {
    /// The history before the hour `now`; `None` if nothing was ever recorded.
    pub(crate) fn of(state: &State, now: Hour) -> Option<Self> {
        let first = state.demand_history().next()?.0.max(Hour(now.0.saturating_sub(HISTORY_HOURS)));
        let hours = now.0.checked_sub(first.0)? as usize;
        let mut segments = BTreeMap::new();
        for (hour, segment, demand) in state.demand_history().filter(|(hour, ..)| (first..now).contains(hour)) {
            let empty = || Series { arrivals: vec![0.0; hours], growth: vec![Growth::default(); hours * STEPS_PER_HOUR] };
            let (series, index) = (segments.entry(segment.clone()).or_insert_with(empty), (hour.0 - first.0) as usize);
            series.arrivals[index] = demand.arrivals.into();
            series.growth[index * STEPS_PER_HOUR..][..STEPS_PER_HOUR].copy_from_slice(&demand.growth);
        }
        Some(Self { first, hours, segments })
    }
}

impl Series {
    /// The growth of one resource in each hour.
    pub(crate) fn hourly_growth(&self, resource: usize) -> Vec<f64> {
        self.growth.chunks(STEPS_PER_HOUR).map(|steps| steps.iter().map(|step| step[resource] as f64).sum()).collect()
    }
}
