//! The cost of missing headroom, kept up to date while loads change. [`crate::rules::headroom`] defines what is counted.
//!
//! A silent cluster seems to have no room, but silence must move no tenant. So while a cluster is silent, winning headroom back gains
//! nothing, and only a further loss has a cost.

use crate::ledger::{Ledger, Load};
use crate::model::goals::Points;
use crate::model::{ClusterState, Failure};
use crate::rules::headroom::{Average, failing_together};

/// A cluster for which headroom is kept.
#[derive(Clone, Copy, Debug)]
struct Member {
    /// The number of the group of clusters that fail together with this cluster.
    group: usize,
    /// The limits; `None` if the cluster takes no tenants.
    limits: Option<Load>,
    room: u64,
    needs: u64,
}

/// The headroom of a fleet, in average tenants.
#[derive(Clone, Debug)]
pub(super) struct Reserve {
    weight: i64,
    average: Average,
    /// By the clusters' numbers.
    members: Vec<Option<Member>>,
    /// For each group: the room that its failure removes, plus the room that its tenants then need.
    losses: Vec<u64>,
    /// The group with the greatest loss, and the greatest loss of all other groups.
    worst: (usize, u64),
    room: u64,
    /// The missing room that costs nothing.
    tolerated: u64,
}

impl Reserve {
    pub(crate) fn new(ledger: &Ledger, failure: Failure, average: Average, weight: u32) -> Self {
        let groups = failing_together(ledger, failure);
        let losses = vec![0; groups.len()];
        let mut reserve =
            Self { weight: Points::whole(weight).0, average, members: Vec::new(), losses, worst: (0, 0), room: 0, tolerated: 0 };
        let has_silent =
            groups.iter().flatten().any(|cluster| ledger.site(*cluster).is_some_and(|site| site.state() == ClusterState::Silent));
        for (group, clusters) in groups.into_iter().enumerate() {
            for cluster in clusters {
                let limits = ledger.site(cluster).filter(|_| ledger.is_open(cluster)).map(|site| site.limits());
                reserve.members.resize(reserve.members.len().max(cluster.row() + 1), None);
                reserve.members[cluster.row()] = Some(Member { group, limits, room: 0, needs: 0 });
                reserve.set(cluster.row(), &ledger.load(cluster));
            }
        }
        if has_silent {
            reserve.tolerated = reserve.greatest_loss().saturating_sub(reserve.room);
        }
        reserve
    }

    pub(super) fn cost(&self) -> i64 {
        self.cost_of(self.greatest_loss(), self.room)
    }

    /// How much the cost would rise if a cluster had this load.
    pub(super) fn rise(&self, cluster: usize, load: &Load) -> i64 {
        let Some((member, loss, room)) = self.changed(cluster, load) else { return 0 };
        let others = if member.group == self.worst.0 { self.worst.1 } else { self.greatest_loss() };
        self.cost_of(loss.max(others), room) - self.cost()
    }

    /// Records the new load of a cluster.
    pub(super) fn set(&mut self, cluster: usize, load: &Load) {
        let Some((member, loss, room)) = self.changed(cluster, load) else { return };
        (self.members[cluster], self.losses[member.group], self.room) = (Some(member), loss, room);
        let mut greatest = 0;
        self.worst = (0, 0);
        for (group, loss) in self.losses.iter().copied().enumerate() {
            self.worst = if loss > greatest { (group, greatest) } else { (self.worst.0, self.worst.1.max(loss)) };
            greatest = greatest.max(loss);
        }
    }

    /// A cluster with this load, the loss of its group, and the room of the fleet.
    fn changed(&self, cluster: usize, load: &Load) -> Option<(Member, u64, u64)> {
        let old = (*self.members.get(cluster)?)?;
        let new =
            Member { room: old.limits.map_or(0, |limits| self.average.room(load, &limits).0), needs: self.average.needs(load), ..old };
        Some((new, self.losses[old.group] + new.room + new.needs - old.room - old.needs, self.room + new.room - old.room))
    }

    fn greatest_loss(&self) -> u64 {
        self.losses.get(self.worst.0).copied().unwrap_or(0)
    }

    fn cost_of(&self, loss: u64, room: u64) -> i64 {
        loss.saturating_sub(room + self.tolerated).cast_signed().saturating_mul(self.weight)
    }
}
