//! The facts of one round: the clusters, the tenants that may move, where each tenant may go, and what its move must gain.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use hashbrown::HashMap;

use super::books::Books;
use super::calendar::OwnWindows;
use super::cost::units;
use super::hosts::{Host, Route, hosts, scaled};
use super::spread::Spread;
use super::task::{Examined, Style, Task};
use crate::ledger::{BuildFold, Ledger, Load, Neighbours, Site};
use crate::model::goals::{Bar, Points};
use crate::model::{ClusterId, Constraints, Millis, Owner, PodSize, Resource, TaintEffect, TenantId, TenantSpec};
use crate::rules::headroom::Average;
use crate::rules::migration::egress_price;
use crate::schedule::choose_shard;

/// The greatest value of each part of a bar, so that a tenant that must leave always leaves.
const MAX_BAR: u64 = units(10_000_000);
/// What a move into a later pool costs for each pool that it skips. It outweighs the default goals, as the order of pools does in placement.
const LATER_POOL: i64 = Points::whole(100_000).0;
/// What a sleeper's move into a later pool costs. Of the default goals, only relieving an overfull cluster outweighs it.
const SPILL: i64 = Points::whole(2500).0;
/// What it costs to move a tenant that need not leave, in a plan that empties a cluster. Such a move pays only if it makes room.
const BYSTANDER: i64 = Points::whole(10_000_000).0;
/// What each `PreferNoSchedule` taint that a tenant does not tolerate adds to the bar, in points. A preference adds its weight.
const TAINT_POINTS: i32 = 200;
/// What a minute of waiting for maintenance windows costs: about one point a day, so that it decides only between equally good moves.
const WAITING_MINUTE: i64 = 7;

/// The place of a candidate that is in no cluster during a step of the search.
pub(super) const NOWHERE: usize = usize::MAX;

/// The fleet after the moves that are planned so far.
pub(super) struct Standing<'s> {
    /// Counts each tenant only where it will be.
    pub(super) settled: &'s Ledger,
    /// Also counts the places that tenants hold in migrations that began before the plan.
    pub(super) hard: &'s Books,
    pub(super) moved: &'s BTreeSet<TenantId>,
    pub(super) left: Spending,
}

/// Amounts that count against the budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Spending {
    pub(crate) moves: u64,
    pub(super) bytes: u64,
    pub(super) money: u64,
}

/// A tenant that may move in this round.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) examined: Rc<Examined>,
    /// The number of the tenant's present cluster.
    pub(super) home: usize,
    pub(super) need: Load,
    pub(super) must_leave: bool,
    /// Whether the tenant may move to a later pool; see [`Host::spills`].
    spills: bool,
    /// Whether other tenants decide where this tenant may go, so that only the ledger can check a target.
    pub(super) is_entangled: bool,
    pub(super) is_canary: bool,
    /// The number of the owner in [`Spread`].
    pub(super) owner: Option<usize>,
    /// Tenants with the same profile have the same constraints and maintenance windows.
    pub(super) profile: usize,
    /// Tenants with the same shape differ only in their storage, and have the same routes to the same targets.
    pub(super) shape: usize,
    /// The bar and the spending of a move, by [`Route`].
    pub(super) bars: [i64; 3],
    pub(super) spendings: [Spending; 3],
}

impl Candidate {
    /// The load that all tenants of this shape have at least.
    pub(super) fn need_of_shape(&self) -> Load {
        without_storage(self.need)
    }
}

/// How much the tenants of a profile dislike a cluster.
#[derive(Clone, Copy, Debug, Default)]
struct Liking {
    /// Whether the constraints that do not depend on other tenants hold, and the maintenance windows are ever open together.
    is_allowed: bool,
    /// Time until the maintenance windows of a move to this cluster are open.
    wait_minutes: u16,
    /// In points; negative if preferences hold.
    dislike: i32,
}

/// What a profile depends on. The owner matters only if clusters are dedicated.
type ProfileKey = (Arc<Constraints>, PodSize, Option<Owner>, OwnWindows);

/// A profile, a load, the rank and the region of the tenant's cluster, that cluster if it shares storage, and [`Candidate::spills`].
type ShapeKey = (usize, Load, usize, usize, Option<usize>, bool);

/// The clusters and the candidates. Candidates are added cluster by cluster, when the search needs them.
pub(super) struct Problem<'a> {
    pub(super) task: &'a Task<'a>,
    pub(super) hosts: Vec<Host<'a>>,
    /// The numbers of the clusters that may take tenants.
    pub(super) targets: Vec<usize>,
    pub(super) candidates: Vec<Candidate>,
    /// The candidates of each cluster; `None` until they are added.
    pub(super) residents: Vec<Option<Range<usize>>>,
    pub(super) average: Average,
    /// The exact ledger at the start of the round.
    pub(super) books: Books,
    moved: BTreeSet<TenantId>,
    has_dedicated: bool,
    has_static_volumes: bool,
    profiles: Vec<Vec<Liking>>,
    profile_numbers: HashMap<ProfileKey, usize, BuildFold>,
    shapes: HashMap<ShapeKey, usize, BuildFold>,
}

impl<'a> Problem<'a> {
    pub(crate) fn new(task: &'a Task<'a>, standing: &Standing<'_>) -> Self {
        let (settled, average) = (standing.settled, Average::of(standing.settled));
        let hosts = hosts(task, settled, standing.hard.ledger(), &average);
        Self {
            task,
            targets: (0..hosts.len()).filter(|cluster| hosts[*cluster].is_target).collect(),
            candidates: Vec::new(),
            residents: vec![None; hosts.len()],
            hosts,
            average,
            books: standing.hard.clone(),
            moved: standing.moved.clone(),
            has_dedicated: settled.sites().any(|(_, site)| !site.spec.dedicated_to.is_empty()),
            has_static_volumes: settled.sites().any(|(cluster, _)| task.state.static_volumes(cluster).is_some()),
            profiles: Vec::new(),
            profile_numbers: HashMap::default(),
            shapes: HashMap::default(),
        }
    }

    /// Adds the tenants of a cluster that may move, unless they were added before.
    pub(super) fn add_residents(&mut self, cluster: usize, spread: &Spread) {
        if self.residents[cluster].is_some() {
            return;
        }
        let (id, first) = (ClusterId(cluster as u32), self.candidates.len());
        if self.hosts[cluster].is_source {
            for examined in self.task.tenants_of(id).iter() {
                let is_concerned = self.task.emptied() != Some(id) || self.task.must_leave(id, examined.shard);
                if is_concerned && examined.stays.is_none() && !self.moved.contains(&examined.tenant.id) {
                    let candidate = self.candidate(examined, spread);
                    self.candidates.push(candidate);
                }
            }
        }
        self.residents[cluster] = Some(first..self.candidates.len());
    }

    pub(super) fn shape_count(&self) -> usize {
        self.shapes.len()
    }

    #[inline]
    pub(super) fn route(&self, candidate: &Candidate, target: usize) -> Route {
        self.hosts[candidate.home].route_to(&self.hosts[target])
    }

    /// Whether the plan and the constraints allow tenants of a candidate's shape in a cluster. Room and other tenants are not considered.
    #[inline]
    pub(super) fn allows_shape(&self, candidate: &Candidate, target: usize) -> bool {
        self.hosts[target].is_target && self.profiles[candidate.profile][target].is_allowed && !self.is_too_late(candidate, target)
    }

    /// Like [`Self::allows_shape`], but for the candidate itself.
    #[inline]
    pub(super) fn allows(&self, candidate: &Candidate, target: usize) -> bool {
        let avoided = &candidate.examined.avoided;
        target != candidate.home && self.allows_shape(candidate, target) && !avoided.contains(&ClusterId(target as u32))
    }

    /// Whether a cluster is in a later pool than the candidate, and this kind of plan does not use later pools.
    #[inline]
    pub(super) fn is_too_late(&self, candidate: &Candidate, target: usize) -> bool {
        self.is_later(candidate, target) && !candidate.spills && self.task.emptied().is_none() && self.task.homecoming().is_none()
    }

    #[inline]
    fn is_later(&self, candidate: &Candidate, target: usize) -> bool {
        self.hosts[target].rank > self.hosts[candidate.home].rank
    }

    /// How much a candidate dislikes a cluster, in points. Only differences mean anything.
    #[inline]
    pub(super) fn dislike(&self, candidate: &Candidate, cluster: usize) -> i32 {
        self.profiles[candidate.profile][cluster].dislike
    }

    /// How long a move would wait for its maintenance windows.
    #[inline]
    pub(super) fn wait_minutes(&self, candidate: &Candidate, target: usize) -> u16 {
        self.profiles[candidate.profile][target].wait_minutes
    }

    /// What a move must gain. This includes the preferences that hold in the present cluster and not in the target.
    #[inline]
    pub(super) fn bar(&self, candidate: &Candidate, target: usize) -> i64 {
        let lost = (self.dislike(candidate, target) - self.dislike(candidate, candidate.home)).max(0);
        candidate.bars[self.route(candidate, target) as usize] + i64::from(lost) * Points::UNITS
    }

    /// What a move costs in the search: its bar, and the price of waiting for windows, of going against the order of pools, and of
    /// disturbing a bystander.
    #[inline]
    pub(super) fn toll(&self, candidate: &Candidate, target: usize) -> i64 {
        self.bar(candidate, target) + self.surcharge(candidate, target)
    }

    #[inline]
    pub(super) fn surcharge(&self, candidate: &Candidate, target: usize) -> i64 {
        let waiting = i64::from(self.wait_minutes(candidate, target)) * WAITING_MINUTE;
        if self.task.emptied().is_none() {
            return waiting + if candidate.spills && self.is_later(candidate, target) { SPILL } else { 0 };
        }
        waiting + self.hosts[target].rank as i64 * LATER_POOL + if candidate.must_leave { 0 } else { BYSTANDER }
    }

    fn candidate(&mut self, examined: &Rc<Examined>, spread: &Spread) -> Candidate {
        let (spec, home) = (&examined.tenant.spec, examined.cluster.row());
        let need = Load::new(spec.requests.total, 1);
        let (profile, host) = (self.profile_of(examined), &self.hosts[home]);
        let spills = host.spills && examined.is_stopped;
        let shape = (profile, without_storage(need), host.rank, host.region, (!host.storage.is_empty()).then_some(home), spills);
        let next_shape = self.shapes.len();
        let spendings = Route::ALL.map(|route| Spending {
            moves: 1,
            bytes: if route == Route::Reattached { 0 } else { examined.bytes },
            money: if route == Route::Far { egress_price(self.task.state, examined.cluster, examined.bytes) } else { 0 },
        });
        Candidate {
            examined: Rc::clone(examined),
            home,
            need,
            spills,
            must_leave: self.task.must_leave(examined.cluster, examined.shard),
            is_entangled: self.books.is_entangled(spec) || (self.has_static_volumes && examined.bytes > 0),
            is_canary: self.task.goals.canaries.owners.contains(&spec.owner),
            owner: spread.number_of(&spec.owner),
            profile,
            shape: *self.shapes.entry(shape).or_insert(next_shape),
            bars: spendings.map(|spending| bar_of(self.task, examined, spending)),
            spendings,
        }
    }

    fn profile_of(&mut self, examined: &Examined) -> usize {
        let (spec, calendar) = (&examined.tenant.spec, &self.task.calendar);
        let (owner, windows) = (self.has_dedicated.then(|| spec.owner.clone()), calendar.own_windows(&examined.tenant, examined.cluster));
        let key = (Arc::clone(&spec.constraints), spec.requests.largest_pod, owner, windows);
        if let Some(known) = self.profile_numbers.get(&key) {
            return *known;
        }
        let (ledger, mut likings) = (self.books.ledger(), vec![Liking::default(); self.hosts.len()]);
        let neighbours = Neighbours::of(ledger, &self.books.residents(self.task.state), spec);
        for (cluster, site) in ledger.sites() {
            let wait = calendar.wait(&examined.tenant, examined.cluster, cluster);
            likings[cluster.row()] = liking(ledger, &neighbours, spec, cluster, site, wait);
        }
        self.profiles.push(likings);
        self.profile_numbers.insert(key, self.profiles.len() - 1);
        self.profiles.len() - 1
    }
}

/// `wait` is the time until the windows of a move to the cluster are open; `None` if they never are.
fn liking(
    ledger: &Ledger,
    neighbours: &Neighbours<'_>,
    spec: &TenantSpec,
    cluster: ClusterId,
    site: &Site,
    wait: Option<Millis>,
) -> Liking {
    let shard = if neighbours.has_affinity_preferences() { choose_shard(ledger, neighbours, cluster, site) } else { None };
    let preferred = site.preference_weight(spec) + shard.map_or(0, |(_, weight)| weight);
    let taints = site.untolerated(spec, TaintEffect::PreferNoSchedule).count() as i32;
    let is_allowed = site.accepts(spec) && wait.is_some();
    let wait_minutes = u16::try_from(wait.unwrap_or_default().0 / 60_000).unwrap_or(u16::MAX);
    Liking { is_allowed, wait_minutes, dislike: taints * TAINT_POINTS - preferred.cast_signed() }
}

fn bar_of(task: &Task<'_>, examined: &Examined, spending: Spending) -> i64 {
    let Bar { per_move, per_gib, large_bytes, per_stop_second } = task.budget.bar;
    let stop = |per_second: u64| scaled(per_second, examined.restart.0, 1000);
    let parts = if let Some(homecoming) = task.homecoming() {
        [0, 0, stop(homecoming.stop_micros_per_second), spending.money]
    } else {
        let counted = spending.bytes.saturating_sub(large_bytes).saturating_mul(Bar::LARGE_FACTOR - 1).saturating_add(spending.bytes);
        [
            units(per_move) / if examined.is_stopped { 2 } else { 1 },
            scaled(units(per_gib), counted, 1 << 30),
            stop(units(per_stop_second)),
            if task.style == Style::Direct { 0 } else { spending.money },
        ]
    };
    parts.into_iter().map(|part| part.min(MAX_BAR).cast_signed()).sum()
}

fn without_storage(mut load: Load) -> Load {
    load.0[Resource::Storage as usize] = 0;
    load
}
