//! Divides the bandwidth that the policy allows among the copies in progress.
//!
//! Every copy gets an equal share: the limit divided by the number of copies, with that number rounded up to a power of two. So the shares
//! change only when the number of copies doubles or halves, and not with each move that begins or ends.

use std::collections::BTreeMap;

use super::WorkingCopy;
use super::move_counts::Route;
use crate::model::shared_storage::VolumePlan;
use crate::model::{Command, TenantId};
use crate::rules::migration::{Link, link};
use crate::rules::shared_storage::volume_plan;
use crate::state::State;

/// The minimum rate of a copy, in bytes per second, unless a limit itself is lower. At a lower rate, a copy would hardly keep up with an idle tenant.
const MIN_RATE: u64 = 1 << 20;

impl WorkingCopy {
    /// The command that sets new rates for the copies whose share has changed; `None` if no share has changed.
    pub(super) fn divide_bandwidth(&self, state: &State) -> Option<Command> {
        let is_copied = |id: TenantId| state.migration_of(id).is_some() && volume_plan(state, id) != VolumePlan::AllReattached;
        let copies: Vec<(TenantId, Route)> = self.moves.counted().filter(|(id, _)| is_copied(*id)).collect();
        let mut links = BTreeMap::<Link<'_>, u64>::new();
        for link in copies.iter().filter_map(|(_, route)| link(state, route.source, route.target)) {
            *links.entry(link).or_default() += 1;
        }
        let bandwidth = state.move_policy().bandwidth;
        let share = |limit: Option<u64>, copies: u64| limit.map(|limit| (limit / copies.next_power_of_two()).max(MIN_RATE.min(limit)));
        let rate = |route: Route| {
            let on_link =
                link(state, route.source, route.target).and_then(|link| share(bandwidth.link, links.get(&link).copied().unwrap_or(1)));
            let in_fleet = share(bandwidth.fleet, copies.len() as u64);
            on_link.into_iter().chain(in_fleet).min()
        };
        let rates = copies.iter().map(|(id, route)| (*id, rate(*route)));
        let changed: Vec<_> = rates.filter(|(id, rate)| state.migration_of(*id).is_some_and(|known| known.max_rate != *rate)).collect();
        (!changed.is_empty()).then_some(Command::LimitCopies { rates: changed })
    }
}
