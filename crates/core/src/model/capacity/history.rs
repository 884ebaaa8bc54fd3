//! The recent past of the fleet: arrivals and growth of tenants, and the fill of each cluster.
//!
//! `apply` records both from the changes of each entry, so the history needs no commands, and an idle fleet writes nothing.

use serde::{Deserialize, Serialize};

use crate::model::{Millis, Name, RESOURCE_COUNT, TenantSpec, Timestamp};

/// One hour.
pub const HOUR: Millis = Millis::from_secs(3600);
/// Growth is recorded in this number of steps per hour. A step is about as long as the shortest lead times.
pub const STEPS_PER_HOUR: usize = 6;
/// The length of one step.
pub const STEP: Millis = Millis(HOUR.0 / STEPS_PER_HOUR as u64);
/// The length of the history: four weeks, so that every hour of the week was seen four times.
pub const HISTORY_HOURS: u64 = 4 * 7 * 24;
/// The maximum number of segments with a history of their own. All further segments share [`Segment::default`].
pub const MAX_SEGMENTS: usize = 32;

/// An hour of replicated time, counted from 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Hour(pub u64);

impl Hour {
    /// The hour that contains a time.
    #[must_use]
    pub fn of(time: Timestamp) -> Self {
        Self(time.0 / HOUR.0)
    }

    /// The first moment of the hour.
    #[must_use]
    pub fn start(self) -> Timestamp {
        Timestamp(self.0.saturating_mul(HOUR.0))
    }
}

/// The tenants of one class that require one region.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Segment {
    /// The class; `None` for all segments beyond [`MAX_SEGMENTS`].
    pub class: Option<Name>,
    /// The first of the regions that the tenants require; empty if they require none.
    pub region: String,
}

impl Segment {
    pub(crate) fn of(spec: &TenantSpec) -> Self {
        Self { class: Some(spec.class.clone()), region: spec.constraints.regions.first().cloned().unwrap_or_default() }
    }
}

/// A change of the requests of tenants, in the order of [`crate::model::Resource::ALL`].
pub type Growth = [i64; RESOURCE_COUNT];

/// What happened to a segment in one hour.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DemandHour {
    /// New tenants, including those that had to wait.
    pub arrivals: u32,
    /// The growth in each step: new and enlarged tenants, minus deleted tenants.
    pub growth: [Growth; STEPS_PER_HOUR],
}

/// How full a cluster was: the largest used share of any of its limits, in percent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FillHistory {
    /// The hour of the first peak.
    pub first: Hour,
    /// The peak of each hour until the last change. At most [`HISTORY_HOURS`].
    pub peaks: Vec<u8>,
    /// The fill since the last change.
    pub present: u8,
}

impl FillHistory {
    /// The history up to and including an hour.
    #[must_use]
    pub fn until(&self, hour: Hour) -> Self {
        let last = hour.0.max(self.first.0 + self.peaks.len() as u64 - 1);
        let first = self.first.0.max((last + 1).saturating_sub(HISTORY_HOURS));
        let peak = |hour: u64| self.peaks.get((hour - self.first.0) as usize).copied().unwrap_or(self.present);
        Self { first: Hour(first), peaks: (first..=last).map(peak).collect(), present: self.present }
    }

    /// The history after a change of the fill.
    pub(crate) fn with(&self, hour: Hour, percent: u8) -> Self {
        let mut after = Self { present: percent, ..self.until(hour) };
        if let Some(peak) = after.peaks.last_mut() {
            *peak = percent.max(*peak);
        }
        after
    }
}
