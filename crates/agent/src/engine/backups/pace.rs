//! How many backups a cluster makes at a time, and whether that keeps its schedules.

use std::collections::VecDeque;
use std::time::Duration;

use roadstead_core::model::Millis;

/// A cluster has one turn for each ready node, within these bounds.
const TURNS: (usize, usize) = (4, 32);
/// No scheduled backup begins while this many are under way, with or without a turn. Other work begins up to twice this number.
pub(super) const UNDER_WAY: usize = 128;
/// The number of recent backups whose times count.
const SAMPLES: usize = 32;
const HOUR: Duration = Duration::from_secs(3600);

pub(super) fn turns(ready_nodes: u32) -> usize {
    (ready_nodes as usize).clamp(TURNS.0, TURNS.1)
}

#[derive(Default)]
pub(super) struct Pace {
    /// For how long each recent backup has had its turn, and has lasted.
    recent: VecDeque<(Duration, Duration)>,
    /// Its numbers stay as they were at first, because each new text is an event of every late tenant.
    shortfall: Option<String>,
}

impl Pace {
    pub(super) fn record(&mut self, lasted: Duration, waited: Duration) {
        self.recent.truncate(SAMPLES - 1);
        self.recent.push_front((lasted.saturating_sub(waited), lasted));
    }

    /// `intervals` are those of the tenants that run.
    #[expect(clippy::cast_precision_loss, reason = "the counts are small, and the rates are estimates")]
    pub(super) fn judge(&mut self, intervals: impl Iterator<Item = Millis>, turns: usize) {
        let Some(count) = u32::try_from(self.recent.len()).ok().filter(|count| *count > 0) else { return };
        let (works, lasts) =
            self.recent.iter().fold((Duration::ZERO, Duration::ZERO), |sum, it| (sum.0 + it.0 / count, sum.1 + it.1 / count));
        let (by_turns, by_waits) = (turns as f64 * HOUR.div_duration_f64(works), UNDER_WAY as f64 * HOUR.div_duration_f64(lasts));
        let (at_once, each) = if by_turns < by_waits { (turns, works) } else { (UNDER_WAY, lasts) };
        let (wanted, made) =
            (intervals.map(|every| HOUR.div_duration_f64(Duration::from_millis(every.0))).sum::<f64>(), by_turns.min(by_waits));
        self.shortfall.take_if(|_| wanted < made * 0.8);
        if wanted > made && self.shortfall.is_none() {
            self.shortfall = Some(format!(
                "its backups are late: the cluster's schedules need {wanted:.0} an hour, and it can make {made:.0} ({at_once} at a time, {}s \
                 each); make `every` longer, or move tenants away",
                each.as_secs()
            ));
        }
    }

    pub(super) fn shortfall(&self) -> Option<&str> {
        self.shortfall.as_deref()
    }
}
