//! Makes the move that gains most, again and again, until no move gains anything.
//!
//! Evaluating every tenant in every cluster before each move would be too slow. So the tenants wait in a heap with an upper bound of their
//! gain, and only the tenant at the top is evaluated. The bounds stay valid because costs are convex.
//!
//! If bytes or money are scarce, the move that gains most is not the best use of them. Then each byte and each unit of money gets a price,
//! and [`find_prices`] looks for the prices at which the budget just suffices (Lagrangian relaxation).

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Limit;
use super::hosts::{Route, scaled};
use super::layout::Layout;
use super::problem::Spending;

/// Costs that differ by less than this are equal: a hundredth of a point. The difference may come from rounding.
const ROUNDING: i64 = 100;
/// After this many evaluations, about a second of work, one run makes every move that gains anything, even if it is not the best move.
/// After twice as many, the run ends.
const MAX_WORK: u64 = 40_000_000;
/// The factors by which a price is raised or lowered in each trial, in thousandths.
const PRICE_STEPS: [u64; 11] = [4000, 3000, 2200, 1700, 1450, 1300, 1200, 1130, 1080, 1050, 1030];
/// Prices are fixed-point numbers with this many bits after the point.
const PRICE_BITS: u32 = 32;

/// The prices of a byte and of a unit of money.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Prices([u64; 2]);

impl Prices {
    pub(super) const NONE: Self = Self([0; 2]);

    #[inline]
    fn of(self, spending: Spending) -> i64 {
        let part = |price: u64, amount: u64| ((u128::from(price) * u128::from(amount)) >> PRICE_BITS).min(1 << 60) as i64;
        part(self.0[0], spending.bytes) + part(self.0[1], spending.money)
    }
}

/// Makes moves that gain more than their bars and the price of what they spend.
pub(super) fn move_greedily(layout: &mut Layout<'_>, prices: Prices) {
    Run::new(layout, prices, false).run();
}

/// The prices with which [`move_greedily`] gains most. Changes the layout.
pub(super) fn find_prices(layout: &mut Layout<'_>) -> Prices {
    let (budget, limits, begun) = (layout.left, layout.problem.task.budget, layout.work);
    if limits.bytes.is_none() && limits.money_micros.is_none() {
        return Prices::NONE;
    }
    let (value, mut ran_out) = try_prices(layout, Prices::NONE);
    let mut best = (value, Prices::NONE);
    let first_price = |amount: u64| scaled(value.unsigned_abs() / 8, 1 << PRICE_BITS, amount).max(1);
    let (first, mut prices) = ([budget.bytes, budget.money].map(first_price), Prices::NONE);
    for step in PRICE_STEPS {
        for scarce in 0..2 {
            prices.0[scarce] = match (prices.0[scarce], ran_out[scarce]) {
                (0, true) => first[scarce],
                (price, true) => scaled(price, step, 1000),
                (price, false) => scaled(price, 1000, step),
            };
        }
        if prices == Prices::NONE || layout.work - begun > MAX_WORK {
            break;
        }
        let value;
        (value, ran_out) = try_prices(layout, prices);
        if value < best.0 {
            best = (value, prices);
        }
    }
    best.1
}

/// The value that these prices lead to, and whether bytes and money ran out.
fn try_prices(layout: &mut Layout<'_>, prices: Prices) -> (i64, [bool; 2]) {
    layout.reset();
    let ran_out = Run::new(layout, prices, true).run();
    if prices != Prices::NONE {
        Run::new(layout, Prices::NONE, true).run();
    }
    (layout.value(), ran_out)
}

/// The cheapest cluster for a lifted tenant among those that `accepts`, and the cost of [`Layout::entry`] there, plus the price of the move.
/// Of equal clusters, the tenant gets the one that it prefers, then the emptiest, or in pools that pack, the fullest.
pub(super) fn best_target(
    layout: &mut Layout<'_>,
    tenant: usize,
    prices: Prices,
    accepts: impl Fn(&Layout<'_>, usize) -> bool,
) -> Option<(i64, usize)> {
    let (mut best, mut best_rank) = (None, (i64::MAX, 0, 0));
    layout.work += layout.problem.targets.len() as u64;
    for position in 0..layout.problem.targets.len() {
        let target = layout.problem.targets[position];
        let Some(entry) = layout.entry(tenant, target) else { continue };
        let cost = entry + prices.of(layout.spending(tenant, target));
        let rounded = (cost + ROUNDING / 2).div_euclid(ROUNDING);
        if rounded > best_rank.0 {
            continue;
        }
        let host = &layout.problem.hosts[target];
        let share = host.cost.share(layout.load(target));
        let rank = (rounded, layout.problem.dislike(layout.candidate(tenant), target), if host.packs { !share } else { share });
        if rank < best_rank && accepts(layout, target) && layout.admits(tenant, target) {
            (best, best_rank) = (Some((cost, target)), rank);
        }
    }
    best
}

/// The cheapest cluster that a lifted tenant may enter within the budget.
pub(super) fn best_affordable_target(layout: &mut Layout<'_>, tenant: usize, prices: Prices) -> Option<(i64, usize)> {
    best_target(layout, tenant, prices, |layout, target| layout.lacks(layout.spending(tenant, target)).is_none())
}

/// For each [`Route`]: the least cost of adding a tenant of one shape to a cluster, and that cluster.
type Floors = [Option<(i64, usize)>; 3];

struct Run<'l, 'a> {
    layout: &'l mut Layout<'a>,
    prices: Prices,
    /// Whether any of the cheapest targets will do. That saves most searches for a target, but fills one cluster after the other.
    is_trial: bool,
    /// By shape; `None` until needed.
    floors: Vec<Option<Floors>>,
    /// Whether a move was prevented by the budget for bytes, and for money.
    ran_out: [bool; 2],
    begun: u64,
}

impl<'l, 'a> Run<'l, 'a> {
    fn new(layout: &'l mut Layout<'a>, prices: Prices, is_trial: bool) -> Self {
        Self { begun: layout.work, layout, prices, is_trial, floors: Vec::new(), ran_out: [false; 2] }
    }

    /// Repeats passes, because a pass does not notice room that its own moves have freed. Returns what ran out in the first pass.
    fn run(mut self) -> [bool; 2] {
        let mut has_moved = self.pass();
        let ran_out = self.ran_out;
        while has_moved && !self.is_trial {
            has_moved = self.pass();
        }
        ran_out
    }

    /// Returns whether a tenant has moved.
    fn pass(&mut self) -> bool {
        let moves_left = self.layout.left.moves;
        if moves_left == 0 {
            return false;
        }
        self.floors = vec![None; self.layout.problem.shape_count()];
        let mut waiting = Vec::new();
        for tenant in 0..self.layout.candidate_count() {
            if self.layout.is_home(tenant)
                && let Some((bound, _)) = self.bound(tenant)
            {
                waiting.push((bound, Reverse((self.layout.candidate(tenant).examined.bytes, tenant))));
            }
        }
        // A move that exceeds the whole budget says nothing about prices.
        self.ran_out = [false; 2];
        let mut waiting = BinaryHeap::from(waiting);
        while let Some((promised, order @ Reverse((_, tenant)))) = waiting.pop() {
            if self.layout.left.moves == 0 || self.layout.work - self.begun > 2 * MAX_WORK {
                break;
            }
            if let Some(gain) = self.move_or_postpone(tenant, promised) {
                waiting.push((gain, order));
            }
        }
        self.layout.left.moves < moves_left
    }

    /// Moves a tenant if that gains as much as its place in the heap promised. Returns a new bound if the tenant must wait again.
    fn move_or_postpone(&mut self, tenant: usize, promised: i64) -> Option<i64> {
        let (bound, route) = self.bound(tenant)?;
        if bound < promised - ROUNDING {
            return Some(bound);
        }
        let Some(cheapest) = self.floor_target(tenant, route) else { return Some(promised) };
        let (mark, relief) = (self.layout.mark(), self.layout.relief(tenant));
        self.layout.lift(tenant);
        let known = if self.is_trial { self.cost_in(tenant, cheapest).filter(|(cost, _)| relief - cost >= bound - ROUNDING) } else { None };
        let found = known.or_else(|| best_affordable_target(self.layout, tenant, self.prices));
        let found = found.map(|(cost, target)| (relief - cost, target)).filter(|(gain, _)| *gain > 0);
        match found {
            Some((gain, target)) if gain >= promised - 2 * ROUNDING || self.layout.work - self.begun > MAX_WORK => {
                self.layout.put(tenant, target);
                None
            }
            Some(_) | None => {
                self.layout.revert(mark);
                found.map(|(gain, _)| gain)
            }
        }
    }

    fn cost_in(&mut self, tenant: usize, target: usize) -> Option<(i64, usize)> {
        let cost = self.layout.entry(tenant, target)? + self.prices.of(self.layout.spending(tenant, target));
        self.layout.may_enter(tenant, target).then_some((cost, target))
    }

    /// The most that a tenant's move can gain, and the route of that move; `None` if no affordable move gains anything.
    fn bound(&mut self, tenant: usize) -> Option<(i64, Route)> {
        let (floors, relief) = (self.floors_of(tenant), self.layout.relief(tenant));
        let (candidate, mut best) = (self.layout.candidate(tenant), None);
        for route in Route::ALL {
            let (Some((floor, _)), spending) = (floors[route as usize], candidate.spendings[route as usize]) else { continue };
            let gain = relief - floor - candidate.bars[route as usize] - self.prices.of(spending);
            if gain > best.map_or(0, |(than, _)| than) {
                match self.layout.lacks(spending) {
                    None => best = Some((gain, route)),
                    Some(Limit::Bytes) => self.ran_out[0] = true,
                    Some(Limit::Money) => self.ran_out[1] = true,
                    Some(Limit::Moves | Limit::Time) => {}
                }
            }
        }
        self.layout.work += 2;
        best
    }

    /// The cluster that gave the floor of a route. If that cluster has become more expensive, forgets the floors and returns `None`.
    fn floor_target(&mut self, tenant: usize, route: Route) -> Option<usize> {
        let (floor, target) = self.floors_of(tenant)[route as usize]?;
        if self.shape_entry(tenant, target).is_some_and(|cost| cost <= floor + ROUNDING) {
            return Some(target);
        }
        self.floors[self.layout.candidate(tenant).shape] = None;
        None
    }

    fn floors_of(&mut self, tenant: usize) -> Floors {
        let candidate = self.layout.candidate(tenant);
        if let Some(known) = self.floors[candidate.shape] {
            return known;
        }
        let mut floors: Floors = [None; 3];
        for target in self.layout.problem.targets.iter().copied() {
            let Some(cost) = self.shape_entry(tenant, target) else { continue };
            let floor = &mut floors[self.layout.problem.route(candidate, target) as usize];
            if floor.is_none_or(|(than, _)| cost < than) {
                *floor = Some((cost, target));
            }
        }
        self.floors[candidate.shape] = Some(floors);
        self.layout.work += self.layout.problem.targets.len() as u64;
        floors
    }

    /// The least cost of adding a tenant of the same shape to a cluster, without its bar.
    #[inline]
    fn shape_entry(&self, tenant: usize, target: usize) -> Option<i64> {
        let (problem, candidate) = (&self.layout.problem, self.layout.candidate(tenant));
        if !problem.allows_shape(candidate, target) {
            return None;
        }
        Some(self.layout.rise_if_room(target, &candidate.need_of_shape())? + problem.surcharge(candidate, target))
    }
}
