//! Finds room for tenants that must leave and fit nowhere, by rearranging the tenants that have found a target.
//!
//! For each further tenant, the search first chooses which tenants leave, as if all targets were one cluster. That overloads some targets.
//! Then it moves and exchanges tenants until no target is overloaded. If the overload does not go away, the last arrangement without
//! overload counts. Both steps lower a strain that begins below each limit, so that the remaining room is spread evenly.

use std::collections::BTreeMap;

use super::dice::Dice;
use super::layout::Layout;
use crate::ledger::{DIMENSIONS, Load};

/// The maximum number of steps: about 25 ms of work.
const MAX_STEPS: u64 = 400_000;
/// Strain is computed from amounts in which an average tenant is about `2^UNIT_BITS`.
const UNIT_BITS: u32 = 10;
/// The temperature falls from the first to the last of these powers of two, and then begins again.
const TEMPERATURE_BITS: [u32; 4] = [18, 17, 16, 15];
const STEPS_PER_TEMPERATURE: u64 = 2048;
/// The strain of one target, and of all targets together.
const OF_BIN: Strain = Strain { margin_halves: 1, overload: 2 << UNIT_BITS };
const OF_TOTAL: Strain = Strain { margin_halves: 8, overload: 100 << UNIT_BITS };

/// Amounts that may be negative.
type Amounts = [i64; DIMENSIONS];

/// A bin, and a position among its members.
type Seat = (usize, usize);

/// A strain grows with the square of how far the free room is below a margin, and in addition with any overload.
struct Strain {
    /// The margin, in halves of an average tenant.
    margin_halves: i64,
    overload: i64,
}

/// Moves as many further tenants out of the emptied cluster as it can.
pub(super) fn pack(layout: &mut Layout<'_>) {
    let Some(mut packing) = Packing::new(layout) else { return };
    let mut packed = None;
    for _ in 0..layout.left.moves {
        if !(packing.choose_one_more() && packing.relieve()) {
            break;
        }
        packed = Some(packing.members.clone());
    }
    let Some(members) = packed else { return };
    let (mark, value) = (layout.mark(), layout.value());
    members.iter().flatten().for_each(|tenant| layout.lift(*tenant));
    for (bin, tenants) in members.iter().enumerate() {
        for tenant in tenants.iter().copied() {
            let target = layout.problem.targets.get(bin).copied().filter(|target| layout.may_enter(tenant, *target));
            layout.put(tenant, target.unwrap_or(layout.candidate(tenant).home));
        }
    }
    // The budget for bytes or money may have kept tenants at home.
    if layout.value() >= value {
        layout.revert(mark);
    }
}

/// The targets are bins with the positions of [`super::problem::Problem::targets`]. One more bin holds the stranded tenants.
struct Packing<'l, 'a> {
    layout: &'l Layout<'a>,
    members: Vec<Vec<usize>>,
    /// The number of the bin with the stranded tenants.
    stranded: usize,
    /// By candidate: its load, and the number of its kind. Tenants of one kind have the same load and shape.
    needs: Vec<(Amounts, usize)>,
    kinds: usize,
    /// The free room and the strain of each target.
    free: Vec<Amounts>,
    strains: Vec<i64>,
    total_free: Amounts,
    overloaded: Vec<usize>,
    /// The size of an average tenant in each dimension, as a power of two.
    unit_bits: [u32; DIMENSIONS],
    dice: Dice,
    steps: u64,
}

impl<'l, 'a> Packing<'l, 'a> {
    /// Returns `None` if there is nothing to rearrange. Entangled tenants stay where they are.
    fn new(layout: &'l Layout<'a>) -> Option<Self> {
        let (problem, stranded) = (&layout.problem, layout.problem.targets.len());
        let (mut members, mut needs, mut kinds) = (vec![Vec::new(); stranded + 1], Vec::new(), BTreeMap::new());
        for (tenant, candidate) in problem.candidates.iter().enumerate() {
            let next_kind = kinds.len();
            needs.push((signed(&candidate.need), *kinds.entry((candidate.shape, candidate.need)).or_insert(next_kind)));
            let fits_alone = |bin: &usize| problem.allows(candidate, *bin) && candidate.need.is_within(&problem.hosts[*bin].ceiling);
            if candidate.must_leave && !candidate.is_entangled && problem.targets.iter().any(fits_alone) {
                members[problem.targets.binary_search(&layout.place(tenant)).unwrap_or(stranded)].push(tenant);
            }
        }
        if members[stranded].is_empty() || members[..stranded].iter().all(Vec::is_empty) {
            return None;
        }
        let free: Vec<Load> = problem.targets.iter().map(|target| problem.hosts[*target].ceiling.minus(layout.load(*target))).collect();
        let total = members.iter().flatten().fold(Load::default(), |sum, tenant| sum.plus(&layout.candidate(*tenant).need));
        let mut packing = Self {
            layout,
            members,
            stranded,
            needs,
            kinds: kinds.len(),
            free: free.iter().map(signed).collect(),
            strains: Vec::new(),
            total_free: signed(&free.iter().fold(Load::default(), |sum, free| sum.plus(free))),
            overloaded: Vec::new(),
            unit_bits: total.0.map(|sum| (sum / total.tenants()).max(1).ilog2()),
            dice: Dice::default(),
            steps: 0,
        };
        packing.strains = packing.free.iter().map(|free| packing.strain(free, &OF_BIN)).collect();
        Some(packing)
    }

    /// Lets one more tenant leave, and exchanges leaving for stranded tenants while that lowers the strain of the total. Returns whether
    /// the total room suffices.
    fn choose_one_more(&mut self) -> bool {
        let strain_with = |position: &usize| self.total_strain(&self.need((self.stranded, *position)));
        let Some(position) = (0..self.members[self.stranded].len()).min_by_key(strain_with) else { return false };
        self.let_leave(position);
        while let Some((leaving, position)) = self.best_replacement() {
            // The stranded tenant keeps its position, because the other tenant is appended.
            self.exchange(leaving, self.stranded, None);
            self.let_leave(position);
        }
        self.total_free.iter().all(|free| *free >= 0)
    }

    /// A leaving tenant, and the position of the stranded tenant that should replace it; `None` if no replacement lowers the strain.
    fn best_replacement(&mut self) -> Option<(Seat, usize)> {
        let present = self.total_strain(&[0; DIMENSIONS]);
        if present == 0 || self.steps >= MAX_STEPS {
            return None;
        }
        // One tenant stands for each kind. Of the leaving tenants, that is one in the most strained bin.
        let (mut leaving, mut staying) = (vec![None::<Seat>; self.kinds], vec![None; self.kinds]);
        for (bin, members) in self.members.iter().enumerate() {
            for (position, kind) in members.iter().map(|tenant| self.needs[*tenant].1).enumerate() {
                if bin == self.stranded {
                    staying[kind] = Some(position);
                } else if leaving[kind].is_none_or(|(than, _)| self.strains[bin] > self.strains[than]) {
                    leaving[kind] = Some((bin, position));
                }
            }
        }
        let (leaving, staying): (Vec<Seat>, Vec<usize>) =
            (leaving.into_iter().flatten().collect(), staying.into_iter().flatten().collect());
        self.steps += (leaving.len() * staying.len() / 2) as u64;
        let pairs = leaving.iter().flat_map(|seat| staying.iter().map(move |position| (*seat, *position)));
        let after = |(seat, position): (Seat, usize)| self.total_strain(&minus(&self.need((self.stranded, position)), &self.need(seat)));
        pairs.map(|pair| (after(pair), pair)).min().filter(|(strain, _)| *strain < present).map(|(_, pair)| pair)
    }

    /// Puts a stranded tenant into the allowed bin where it adds the least strain.
    fn let_leave(&mut self, position: usize) {
        let (seat, need) = ((self.stranded, position), self.need((self.stranded, position)));
        let best = (0..self.stranded).filter(|bin| self.allows(seat, *bin)).min_by_key(|bin| self.rise(*bin, &need));
        self.steps += self.stranded as u64 / 2 + 1;
        self.exchange(seat, best.expect("only tenants with an allowed target are packed"), None);
    }

    /// Rearranges tenants until no target is overloaded. Returns false if that fails.
    fn relieve(&mut self) -> bool {
        // A few tenants have few arrangements.
        for step in 0..self.needs.len() as u64 * STEPS_PER_TEMPERATURE {
            if self.overloaded.is_empty() || self.steps >= MAX_STEPS {
                break;
            }
            self.steps += 1;
            self.step(1 << TEMPERATURE_BITS[(step / STEPS_PER_TEMPERATURE) as usize % TEMPERATURE_BITS.len()]);
        }
        self.overloaded.is_empty()
    }

    /// Tries to move a tenant to another target, or to exchange it with a tenant of another target or with a stranded tenant.
    fn step(&mut self, temperature: i64) {
        let from =
            if self.dice.below(2) == 0 { self.overloaded[self.dice.below(self.overloaded.len())] } else { self.dice.below(self.stranded) };
        let to = if self.dice.below(8) == 0 { self.stranded } else { self.dice.below(self.stranded) };
        let is_exchange = to == self.stranded || self.dice.below(4) > 0;
        if from == to || self.members[from].is_empty() || (is_exchange && self.members[to].is_empty()) {
            return;
        }
        let seat = (from, self.dice.below(self.members[from].len()));
        let other = is_exchange.then(|| self.dice.below(self.members[to].len()));
        if !self.allows(seat, to) || other.is_some_and(|position| !self.allows((to, position), from)) {
            return;
        }
        let sent = self.sent(seat, to, other);
        let received = minus(&[0; DIMENSIONS], &sent);
        let elsewhere =
            if to == self.stranded { self.total_strain(&received) - self.total_strain(&[0; DIMENSIONS]) } else { self.rise(to, &sent) };
        if self.rise(from, &received) + elsewhere <= self.dice.tolerance(temperature) {
            self.exchange(seat, to, other);
        }
    }

    /// Moves a tenant to another bin. The tenant at the position `other` of that bin, if any, moves the other way.
    fn exchange(&mut self, seat @ (from, position): Seat, to: usize, other: Option<usize>) {
        let sent = self.sent(seat, to, other);
        self.add(to, &sent);
        self.add(from, &minus(&[0; DIMENSIONS], &sent));
        let tenant = self.members[from].swap_remove(position);
        let other = other.map(|position| self.members[to].swap_remove(position));
        self.members[to].push(tenant);
        self.members[from].extend(other);
    }

    /// The amounts by which an exchange fills the bin `to`.
    #[inline]
    fn sent(&self, seat: Seat, to: usize, other: Option<usize>) -> Amounts {
        other.map_or(self.need(seat), |position| minus(&self.need(seat), &self.need((to, position))))
    }

    fn add(&mut self, bin: usize, amounts: &Amounts) {
        let Some(free) = self.free.get(bin).map(|free| minus(free, amounts)) else { return };
        (self.free[bin], self.strains[bin]) = (free, self.strain(&free, &OF_BIN));
        self.total_free = minus(&self.total_free, amounts);
        self.overloaded.retain(|other| *other != bin);
        if free.iter().any(|free| *free < 0) {
            self.overloaded.push(bin);
        }
    }

    /// How much the strain of a target rises with these amounts.
    #[inline]
    fn rise(&self, bin: usize, amounts: &Amounts) -> i64 {
        self.strain(&minus(&self.free[bin], amounts), &OF_BIN) - self.strains[bin]
    }

    /// The strain of all targets together with these further amounts.
    #[inline]
    fn total_strain(&self, amounts: &Amounts) -> i64 {
        self.strain(&minus(&self.total_free, amounts), &OF_TOTAL)
    }

    #[inline]
    fn strain(&self, free: &Amounts, kind: &Strain) -> i64 {
        let (margin, mut strain) = (kind.margin_halves << (UNIT_BITS - 1), 0);
        for (free, bits) in free.iter().zip(&self.unit_bits) {
            // The shift rounds down, so any overload gives a negative number.
            let units = ((i128::from(*free) << UNIT_BITS) >> bits).clamp(-(1 << 28), margin.into()) as i64;
            strain += (margin - units) * (margin - units) - units.min(0) * kind.overload;
        }
        strain
    }

    #[inline]
    fn allows(&self, (from, position): Seat, bin: usize) -> bool {
        let problem = &self.layout.problem;
        problem.targets.get(bin).is_none_or(|target| problem.allows(self.layout.candidate(self.members[from][position]), *target))
    }

    #[inline]
    fn need(&self, (bin, position): Seat) -> Amounts {
        self.needs[self.members[bin][position]].0
    }
}

#[inline]
fn signed(load: &Load) -> Amounts {
    load.0.map(|amount| amount.min(1 << 60).cast_signed())
}

#[inline]
fn minus(amounts: &Amounts, other: &Amounts) -> Amounts {
    let mut difference = *amounts;
    for (amount, other) in difference.iter_mut().zip(other) {
        *amount = amount.saturating_sub(*other);
    }
    difference
}
