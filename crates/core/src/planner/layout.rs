//! Where the candidates are during a search, and what that costs.
//!
//! A search changes the layout in two steps: it lifts a tenant out of its cluster, and puts it into another one. Every change is recorded,
//! so that a search can try something and go back. Clusters and candidates are addressed by their numbers.

use std::ops::Range;

use super::cost::REASONS;
use super::mirror::Mirror;
use super::problem::{Candidate, NOWHERE, Problem, Spending, Standing};
use super::reserve::Reserve;
use super::spread::Spread;
use super::task::Task;
use super::{Limit, Reason};
use crate::ledger::Load;
use crate::model::ClusterId;
use crate::model::goals::Points;

/// What a tenant costs in the search while it stays in a cluster that it must leave. It outweighs everything else.
const STRANDED: i64 = Points::whole(1_000_000_000).0;
/// The gain that a plan shows for a tenant that must leave and does.
pub(super) const LEAVING_GAIN: Points = Points::whole(1000);
/// In a fleet with at most this many tenants, all tenants are candidates, and the search is thorough.
pub(super) const SMALL_FLEET: usize = 400;
/// No further cluster is read for a round that has this many candidates: about 100 ms of work. Later rounds read other clusters.
const MAX_CANDIDATES: usize = 45_000;

/// A candidate and its new cluster.
pub(super) type Shift = (usize, usize);

/// The candidates in their clusters.
pub(super) struct Layout<'a> {
    pub(super) problem: Problem<'a>,
    /// What is left of the budget.
    pub(super) left: Spending,
    /// How much the fleet's cost has risen since the start of the round.
    pub(super) cost: i64,
    /// The tolls of all moves, minus [`STRANDED`] for each tenant that had to leave and did.
    tolls: i64,
    /// The number of evaluations so far.
    pub(super) work: u64,
    loads: Vec<Load>,
    costs: Vec<i64>,
    /// For each cluster, the number of candidates that have moved there.
    arrivals: Vec<u32>,
    /// The cluster of each candidate.
    places: Vec<usize>,
    /// The candidates that are away from home, and the position of each candidate in this list.
    away: Vec<usize>,
    positions: Vec<usize>,
    /// Each lifted candidate with the cluster that it was in.
    journal: Vec<Shift>,
    spread: Spread,
    reserve: Option<Reserve>,
    mirror: Mirror,
}

impl<'a> Layout<'a> {
    /// A layout in which no tenant has moved. It contains the candidates of the clusters that most need relief.
    pub(crate) fn new(task: &'a Task<'a>, standing: &Standing<'_>) -> Self {
        let (problem, settled) = (Problem::new(task, standing), standing.settled);
        let loads: Vec<Load> = (0..problem.hosts.len() as u32).map(|row| settled.load(ClusterId(row))).collect();
        let failure = task.snapshot.survive.filter(|_| task.goals.headroom > 0);
        let mut layout = Self {
            left: standing.left,
            cost: 0,
            tolls: 0,
            work: 0,
            costs: problem.hosts.iter().zip(&loads).map(|(host, load)| host.cost.of(load)).collect(),
            arrivals: vec![0; loads.len()],
            loads,
            places: Vec::new(),
            away: Vec::new(),
            positions: Vec::new(),
            journal: Vec::new(),
            spread: Spread::new(settled, &task.goals),
            reserve: failure.map(|failure| Reserve::new(settled, failure, problem.average, task.goals.headroom)),
            mirror: Mirror::new(standing.hard.clone()),
            problem,
        };
        for cluster in task.emptied().map_or_else(|| layout.clusters_under_pressure(), |cluster| vec![cluster.row()]) {
            if layout.places.len() < MAX_CANDIDATES {
                layout.residents(cluster);
            }
        }
        layout
    }

    /// The clusters whose tenants are worth reading, the most promising first.
    fn clusters_under_pressure(&self) -> Vec<usize> {
        let Problem { hosts, targets, average, .. } = &self.problem;
        let (tenant, of_owners) = (average.load(), self.spread.pressures());
        let of_headroom = i64::from(self.reserve.as_ref().is_some_and(|reserve| reserve.cost() > 0));
        let cheapest = targets.iter().filter_map(|target| self.rise_if_room(*target, &tenant)).min().unwrap_or(0);
        let pressure = |cluster: usize| {
            let (cost, load) = (&hosts[cluster].cost, &self.loads[cluster]);
            let of_emptying = (cost.in_use / load.tenants().max(1)).min(STRANDED.unsigned_abs()).cast_signed();
            let relief = self.costs[cluster] - cost.of(&load.minus(&tenant)) + of_owners.get(&cluster).copied().unwrap_or(0);
            (relief - cheapest).max(0) + of_emptying + of_headroom
        };
        let is_small = average.tenants() <= SMALL_FLEET as u64;
        let mut clusters: Vec<usize> = (0..hosts.len()).filter(|cluster| is_small || pressure(*cluster) > 0).collect();
        if !is_small {
            clusters.sort_by_cached_key(|cluster| std::cmp::Reverse(pressure(*cluster)));
        }
        clusters
    }

    /// The candidates whose home is this cluster. Reads them if necessary.
    pub(super) fn residents(&mut self, cluster: usize) -> Range<usize> {
        self.problem.add_residents(cluster, &self.spread);
        for candidate in &self.problem.candidates[self.places.len()..] {
            self.places.push(candidate.home);
            self.positions.push(0);
            self.mirror.add(candidate);
        }
        self.problem.residents[cluster].clone().unwrap_or_default()
    }

    /// The cost of the fleet, before any candidate has moved.
    pub(super) fn starting_cost(&self) -> Points {
        let task = self.problem.task;
        if let Some(cluster) = task.emptied() {
            let leaving = task.tenants_of(cluster).iter().filter(|tenant| task.must_leave(cluster, tenant.shard)).count();
            return Points(leaving as i64 * LEAVING_GAIN.0);
        }
        let others = [self.spread.cost(), self.reserve.as_ref().map_or(0, Reserve::cost)];
        Points(self.costs.iter().copied().chain(others).fold(0, i64::saturating_add))
    }

    /// What the search minimises. It is 0 while no tenant has moved.
    #[inline]
    pub(super) fn value(&self) -> i64 {
        self.cost + self.tolls
    }

    #[inline]
    pub(super) fn candidate(&self, tenant: usize) -> &Candidate {
        &self.problem.candidates[tenant]
    }

    pub(super) fn candidate_count(&self) -> usize {
        self.places.len()
    }

    #[inline]
    pub(super) fn place(&self, tenant: usize) -> usize {
        self.places[tenant]
    }

    #[inline]
    pub(super) fn is_home(&self, tenant: usize) -> bool {
        self.places[tenant] == self.candidate(tenant).home
    }

    #[inline]
    pub(super) fn load(&self, cluster: usize) -> &Load {
        &self.loads[cluster]
    }

    /// The candidates that are away from home, in no particular order.
    pub(super) fn away(&self) -> &[usize] {
        &self.away
    }

    /// The moves that lead to this layout, sorted by candidate.
    pub(super) fn shifts(&self) -> Vec<Shift> {
        let mut shifts: Vec<Shift> = self.away.iter().map(|tenant| (*tenant, self.places[*tenant])).collect();
        shifts.sort_unstable();
        shifts
    }

    /// How much a cluster's own cost rises with a further load; `None` if the cluster has no room for the load.
    #[inline]
    pub(super) fn rise_if_room(&self, cluster: usize, need: &Load) -> Option<i64> {
        let (host, load) = (&self.problem.hosts[cluster], self.loads[cluster].plus(need));
        load.is_within(&host.ceiling).then(|| host.cost.of(&load) - self.costs[cluster])
    }

    /// How much the value would fall if a tenant at home left, without the cost of its target and its move.
    pub(super) fn relief(&mut self, tenant: usize) -> i64 {
        let Candidate { home, need, owner, must_leave, .. } = *self.candidate(tenant);
        let load = self.loads[home].minus(&need);
        let mut relief = self.costs[home] - self.problem.hosts[home].cost.of(&load) + if must_leave { STRANDED } else { 0 };
        if let Some(owner) = owner {
            self.spread.change(owner, home, -1);
            relief += self.spread.entry(owner, home).iter().sum::<i64>();
            self.spread.change(owner, home, 1);
        }
        relief - self.reserve.as_ref().map_or(0, |reserve| reserve.rise(home, &load))
    }

    /// How much the value rises if a lifted tenant moves to a cluster, not counting [`STRANDED`]. `None` if the cluster lacks room, or if
    /// the plan or a constraint does not allow the cluster. See [`Self::admits`] for other tenants, and [`Self::lacks`] for the budget.
    #[inline]
    pub(super) fn entry(&self, tenant: usize, target: usize) -> Option<i64> {
        let candidate = self.candidate(tenant);
        if !self.problem.allows(candidate, target) {
            return None;
        }
        let mut rise = self.rise_if_room(target, &candidate.need)? + self.problem.toll(candidate, target);
        if let Some(owner) = candidate.owner {
            rise += self.spread.entry(owner, target).iter().sum::<i64>();
        }
        Some(rise + self.reserve.as_ref().map_or(0, |reserve| reserve.rise(target, &self.loads[target].plus(&candidate.need))))
    }

    #[inline]
    pub(super) fn spending(&self, tenant: usize, target: usize) -> Spending {
        let candidate = self.candidate(tenant);
        candidate.spendings[self.problem.route(candidate, target) as usize]
    }

    /// The budget that does not allow this spending, if any.
    #[inline]
    pub(super) fn lacks(&self, spending: Spending) -> Option<Limit> {
        if spending.moves > self.left.moves {
            Some(Limit::Moves)
        } else if spending.bytes > self.left.bytes {
            Some(Limit::Bytes)
        } else {
            (spending.money > self.left.money).then_some(Limit::Money)
        }
    }

    /// Whether the other tenants allow a lifted tenant in a cluster.
    #[inline]
    pub(super) fn admits(&mut self, tenant: usize, target: usize) -> bool {
        if !self.candidate(tenant).is_entangled {
            return true;
        }
        self.work += self.mirror.catch_up(&self.problem, &self.places);
        self.mirror.admits(&self.problem, tenant, target)
    }

    /// Whether a lifted tenant may be put into a cluster, which may be its home.
    pub(super) fn may_enter(&mut self, tenant: usize, cluster: usize) -> bool {
        let candidate = self.candidate(tenant);
        let has_room = self.loads[cluster].plus(&candidate.need).is_within(&self.problem.hosts[cluster].ceiling);
        if cluster == candidate.home {
            return has_room || self.arrivals[cluster] == 0;
        }
        has_room
            && self.problem.allows(candidate, cluster)
            && self.lacks(self.spending(tenant, cluster)).is_none()
            && self.admits(tenant, cluster)
    }

    /// The goal for which the move of a lifted tenant gains most.
    pub(super) fn best_goal(&self, tenant: usize, target: usize) -> Reason {
        let candidate = self.candidate(tenant);
        let rises = |cluster: usize| {
            let (cost, load) = (&self.problem.hosts[cluster].cost, self.loads[cluster].plus(&candidate.need));
            let of_cluster = cost.terms(&load).into_iter().zip(cost.terms(&self.loads[cluster])).map(|(with, without)| with - without);
            let of_owner = candidate.owner.map_or([0; 2], |owner| self.spread.entry(owner, cluster));
            of_cluster.chain(of_owner).chain([self.reserve.as_ref().map_or(0, |reserve| reserve.rise(cluster, &load))])
        };
        let gains = rises(candidate.home).zip(rises(target)).map(|(at_home, there)| at_home - there);
        let reasons = REASONS.into_iter().chain([Reason::SpreadOwner, Reason::SpreadZone, Reason::Headroom]);
        gains.zip(reasons).min_by_key(|(gain, _)| -gain).map_or(Reason::Even, |(_, reason)| reason)
    }

    /// Takes a tenant out of its cluster.
    pub(super) fn lift(&mut self, tenant: usize) {
        self.journal.push((tenant, self.places[tenant]));
        self.take_out(tenant);
    }

    /// Puts a lifted tenant into a cluster, without any check.
    pub(super) fn put(&mut self, tenant: usize, cluster: usize) {
        let Candidate { home, need, owner, .. } = *self.candidate(tenant);
        self.set_load(cluster, self.loads[cluster].plus(&need));
        if let Some(owner) = owner {
            self.cost += self.spread.entry(owner, cluster).iter().sum::<i64>();
            self.spread.change(owner, cluster, 1);
        }
        if cluster != home {
            let (left, spent) = (self.left, self.spending(tenant, cluster));
            self.left = Spending { moves: left.moves - 1, bytes: left.bytes - spent.bytes, money: left.money - spent.money };
            self.tolls += self.net_toll(tenant, cluster);
            self.arrivals[cluster] += 1;
            self.positions[tenant] = self.away.len();
            self.away.push(tenant);
        }
        self.set_place(tenant, cluster);
    }

    /// Moves a tenant if it may enter the cluster. Returns whether it moved.
    pub(super) fn try_shift(&mut self, tenant: usize, cluster: usize) -> bool {
        let mark = self.mark();
        self.lift(tenant);
        let may_enter = self.may_enter(tenant, cluster);
        if may_enter {
            self.put(tenant, cluster)
        } else {
            self.revert(mark)
        }
        may_enter
    }

    /// Like [`Self::try_shift`], but also refuses a move that would make the fleet worse. If tenants must leave, no move counts as worse.
    pub(super) fn try_safe_shift(&mut self, tenant: usize, cluster: usize) -> bool {
        let (mark, cost) = (self.mark(), self.cost);
        let is_safe = self.try_shift(tenant, cluster) && (self.cost <= cost || self.problem.task.emptied().is_some());
        if !is_safe {
            self.revert(mark);
        }
        is_safe
    }

    /// A position in the journal, for [`Self::revert`].
    pub(super) fn mark(&self) -> usize {
        self.journal.len()
    }

    /// Undoes all changes since a mark.
    pub(super) fn revert(&mut self, mark: usize) {
        // First lift all changed tenants. Otherwise the budget could be exceeded in between.
        for position in mark..self.journal.len() {
            self.take_out(self.journal[position].0);
        }
        for position in mark..self.journal.len() {
            let (tenant, cluster) = self.journal[position];
            if self.places[tenant] == NOWHERE {
                self.put(tenant, cluster);
            }
        }
        self.journal.truncate(mark);
    }

    /// Makes all changes final. No tenant may be lifted, and earlier marks become invalid.
    pub(super) fn keep(&mut self) {
        self.journal.clear();
    }

    /// Returns all tenants home. Earlier marks become invalid.
    pub(super) fn reset(&mut self) {
        while let Some(tenant) = self.away.last().copied() {
            self.take_out(tenant);
            self.put(tenant, self.candidate(tenant).home);
        }
        self.keep();
    }

    /// Restores a layout from its [`Self::shifts`].
    pub(super) fn restore(&mut self, shifts: &[Shift]) {
        self.reset();
        for (tenant, cluster) in shifts {
            self.take_out(*tenant);
            self.put(*tenant, *cluster);
        }
    }

    fn take_out(&mut self, tenant: usize) {
        let Candidate { home, need, owner, .. } = *self.candidate(tenant);
        let cluster = self.places[tenant];
        if cluster == NOWHERE {
            return;
        }
        self.set_load(cluster, self.loads[cluster].minus(&need));
        if let Some(owner) = owner {
            self.spread.change(owner, cluster, -1);
            self.cost -= self.spread.entry(owner, cluster).iter().sum::<i64>();
        }
        if cluster != home {
            let (left, spent) = (self.left, self.spending(tenant, cluster));
            self.left = Spending { moves: left.moves + 1, bytes: left.bytes + spent.bytes, money: left.money + spent.money };
            self.tolls -= self.net_toll(tenant, cluster);
            self.arrivals[cluster] -= 1;
            let position = self.positions[tenant];
            self.away.swap_remove(position);
            if let Some(other) = self.away.get(position) {
                self.positions[*other] = position;
            }
        }
        self.set_place(tenant, NOWHERE);
    }

    fn net_toll(&self, tenant: usize, target: usize) -> i64 {
        let candidate = self.candidate(tenant);
        self.problem.toll(candidate, target) - if candidate.must_leave { STRANDED } else { 0 }
    }

    fn set_load(&mut self, cluster: usize, load: Load) {
        let cost = self.problem.hosts[cluster].cost.of(&load);
        self.cost += cost - self.costs[cluster];
        (self.loads[cluster], self.costs[cluster]) = (load, cost);
        if let Some(reserve) = &mut self.reserve {
            let before = reserve.cost();
            reserve.set(cluster, &load);
            self.cost += reserve.cost() - before;
            self.work += self.loads.len() as u64 / 16;
        }
        self.work += 1;
    }

    fn set_place(&mut self, tenant: usize, cluster: usize) {
        self.places[tenant] = cluster;
        self.mirror.note(tenant);
    }
}
