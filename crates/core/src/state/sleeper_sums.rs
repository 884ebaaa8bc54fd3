//! The requests of each cluster's sleepers, added up.

use imbl::OrdMap;

use crate::model::sleep::{Sleep, Sleepers, Tally};
use crate::model::{ClusterId, Desired, Phase, Place, Resources, Share};

/// The sums of one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sums {
    /// Tenants that run here, or would.
    pub(super) served: Sleepers,
    /// Moving tenants that another cluster serves. They count in full here too, so they also earn credit.
    pub(super) visiting: Sleepers,
}

/// The sums of the clusters that have sleepers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SleeperSums(pub(super) OrdMap<ClusterId, Sums>);

/// Selects the tally in which a tenant counts.
pub(super) type Group = fn(&mut Sleepers) -> &mut Tally;

pub(super) fn group_of(desired: Desired, record: Option<&Sleep>) -> Option<Group> {
    Some(match (desired, record) {
        (Desired::Hibernated | Desired::Archived, _) => |all| &mut all.hibernated,
        (Desired::Running, Some(Sleep { is_asleep: true, .. })) => |all| &mut all.asleep,
        (Desired::Running, Some(_)) => |all| &mut all.awake,
        (Desired::Running, None) => return None,
    })
}

impl SleeperSums {
    /// Adds a tenant with [`Tally::plus`], or removes it with [`Tally::minus`].
    pub(super) fn count(&mut self, group: Group, phase: &Phase, places: &[Place], total: Resources, change: fn(Tally, Tally) -> Tally) {
        for Place { binding, .. } in places.iter().filter(|place| place.share == Share::Full) {
            let sums = self.0.entry(binding.cluster).or_default();
            let tally = group(if phase.binding() == Some(*binding) { &mut sums.served } else { &mut sums.visiting });
            *tally = change(*tally, Tally::of(total));
            if *sums == Sums::default() {
                self.0.remove(&binding.cluster);
            }
        }
    }
}
