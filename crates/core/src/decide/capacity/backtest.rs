//! Finds the lowest probability with which a pool would have met its goal for waiting tenants, by trying margins on the fleet's history.
//!
//! A probability counts moments, and a goal counts tenants. The two differ in both directions: tenants arrive in batches, so many of them
//! meet the few bad moments; but a shortfall harms no tenant while own machines or the last rented node still have room.

use crate::model::capacity::{Forecast, HISTORY_HOURS, Hour, MARGIN_PERMILLES, Margins, Outlook, STEP, STEPS_PER_HOUR};
use crate::model::{Millis, RESOURCE_COUNT, Resources, Timestamp};
use crate::rules::capacity::{Pattern, surprises};
use crate::state::State;

/// The unused part of the last rented node is tried with this number of evenly spaced sizes.
const SLACKS: i128 = 8;

/// The fleet for which margins are tried.
pub(super) struct Backtest<'a> {
    pub(super) state: &'a State,
    pub(super) forecast: &'a Forecast,
    pub(super) margins: &'a Margins,
    pub(super) pattern: &'a Pattern<'a>,
    /// The mean requests of a tenant.
    pub(super) tenant: Resources,
    /// The tenants that own clusters have room for, minus the tenants in rented clusters.
    pub(super) room_at_home: i128,
}

/// A step of the history in which tenants would have waited without a margin. Amounts are of one resource.
struct Risk {
    /// The growth in this step that own machines had no room for.
    exposed: i128,
    /// How far the growth since the last timely order exceeded the forecast.
    surprise: i128,
    /// The outlook at the time of that order.
    outlook: Outlook,
}

impl Backtest<'_> {
    /// The probability with which at most `goal_permille` of the growth would have found no room, if each order for nodes of this size had
    /// taken `lead`. Both are in thousandths. `None` if the history has too few arrivals to show such a share.
    pub(super) fn probability(&self, node: Resources, lead: Millis, goal_permille: u32) -> Option<u32> {
        let (node, tenant) = (node.to_array(), self.tenant.to_array());
        let resource = (0..RESOURCE_COUNT).filter(|it| tenant[*it] > 0 && node[*it] > 0).min_by_key(|it| node[*it] / tenant[*it])?;
        let (first, arrivals, growth) = self.history(resource)?;
        if arrivals * u64::from(goal_permille) < 1000 {
            return None;
        }
        let risks = self.risks(first, &growth, resource, lead);
        let allowed =
            growth.iter().skip(STEPS_PER_HOUR).map(|step| *step.max(&0)).sum::<i128>() * SLACKS * i128::from(goal_permille) / 1000;
        let is_missed = |permille: &u32| {
            let usual = self.margins.at(resource, lead, *permille);
            let unserved = |risk: &Risk| {
                let lacking = risk.surprise - risk.outlook.adapt(usual, resource);
                (0..SLACKS).map(|part| (lacking - i128::from(node[resource]) * part / SLACKS).clamp(0, risk.exposed)).sum::<i128>()
            };
            // A margin that is fitted to a few bursts is too small for the next ones. So the worst step counts twice.
            let (sum, worst) = risks.iter().map(unserved).fold((0, 0), |(sum, worst), more| (sum + more, more.max(worst)));
            sum + worst > allowed
        };
        let [lowest, .., highest] = MARGIN_PERMILLES.map(|permille| permille as u32);
        Some(lowest + Vec::from_iter(lowest..highest).partition_point(is_missed) as u32)
    }

    /// The first hour, the arrivals after it, and the growth in each step.
    fn history(&self, resource: usize) -> Option<(Hour, u64, Vec<i128>)> {
        let (end, region) = (Hour::of(self.forecast.made_at), &self.margins.region);
        let (first, ..) = self.state.demand_since(Hour(end.0.saturating_sub(HISTORY_HOURS))).next()?;
        let (mut arrivals, mut growth) = (0, vec![0; end.0.checked_sub(first.0)? as usize * STEPS_PER_HOUR]);
        for (hour, _, demand) in
            self.state.demand_since(first).filter(|(hour, it, _)| *hour < end && (region.is_empty() || it.region == *region))
        {
            arrivals += if hour > first { u64::from(demand.arrivals) } else { 0 };
            let steps = &mut growth[(hour.0 - first.0) as usize * STEPS_PER_HOUR..];
            steps.iter_mut().zip(&demand.growth).for_each(|(sum, more)| *sum += i128::from(more[resource]));
        }
        Some((first, arrivals, growth))
    }

    fn risks(&self, first: Hour, growth: &[i128], resource: usize, lead: Millis) -> Vec<Risk> {
        let surprises = surprises(self.state, self.forecast, &self.margins.region, first, Hour::of(self.forecast.made_at).start());
        let own = growth.iter().sum::<i128>() + self.room_at_home * i128::from(self.tenant.to_array()[resource]);
        let lead_steps = lead.0.div_ceil(STEP.0) as usize;
        let (mut level, mut peak, mut risks) = (0, 0, Vec::new());
        for (step, more) in growth.iter().enumerate() {
            level += more;
            // A growing fleet had room in the past that it will not have again. So own machines count as no larger than the peak until then.
            let exposed = (level - own.min(peak)).min(*more);
            peak = peak.max(level);
            // No order could have preceded the first hour, in which a fleet's existing tenants arrive.
            let Some(ordered) = (step + 1).checked_sub(lead_steps).filter(|_| exposed > 0 && step >= STEPS_PER_HOUR) else { continue };
            let outlook = self.pattern.after(&surprises[..ordered], Timestamp(first.start().0 + ordered as u64 * STEP.0));
            risks.push(Risk { exposed, surprise: surprises[ordered..=step].iter().map(|it| i128::from(it[resource])).sum(), outlook });
        }
        risks
    }
}
