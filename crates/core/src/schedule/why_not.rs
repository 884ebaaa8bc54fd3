//! Explains why no cluster fits: counts the clusters that refuse a tenant, by their first cause, and finds the closest cluster. The result
//! is the same as that of an exact check of every cluster, but takes much less time.
//!
//! Free amounts are rounded to steps (see `ledger::columns`). If a cluster has fewer free steps of a resource than the tenant needs, it has
//! too little of that resource. An exact check is needed only if a cluster has exactly as many steps as needed, or enough steps of every
//! resource.

use super::cache::Ranking;
use super::reason::{RESOURCE_CAUSES, Tally};
use super::scan::{NONE, Ranks};
use super::{Cause, Shortfall, Unplaceable, choose_shard, shard_refusals};
use crate::ledger::{BLOCK, Block, COLUMN_COUNT, Closed, Ledger, Neighbours, Site, is_vague, wanted_steps};
use crate::model::{ClusterId, RESOURCE_COUNT, Resource, TenantSpec};

/// The mask of a lane for which a condition holds.
const ALL: u16 = u16::MAX;

/// Flags of lanes for which counting is not enough: the cluster is closed or its nodes are too small (`ODD`), it may be the closest cluster
/// (`NEAR`), or it must be checked exactly (`EXACT`).
const ODD: u16 = 1;
const NEAR: u16 = 2;
const EXACT: u16 = 4;

/// Counts the clusters that refuse a tenant, by their first cause.
pub(super) fn why_not(ledger: &Ledger, neighbours: &Neighbours<'_>, spec: &TenantSpec, ranking: &Ranking, nodes: &Ranks) -> Unplaceable {
    let wanted = spec.requests.total.to_array();
    let steps = wanted_steps(wanted);
    let mut checks = ExactCheck { ledger, neighbours, spec, wanted, tally: ranking.tally() };
    let beyond_steps = steps[..RESOURCE_COUNT].contains(&u16::MAX);
    if beyond_steps || neighbours.restrict_clusters() {
        for (_, number) in ranking.live() {
            for lane in (0..BLOCK).filter(|lane| ranking.ranks()[*number][*lane] != NONE) {
                checks.check(*number, lane);
            }
        }
    } else {
        let vague = std::array::from_fn(|resource| is_vague(resource, wanted[resource]));
        let mut counts =
            Counts { steps, vague, short_first: [[0; BLOCK]; RESOURCE_COUNT], closest: [0; RESOURCE_COUNT], special: [0; BLOCK] };
        for (_, number) in ranking.live() {
            let (ranks, nodes) = (&ranking.ranks()[*number], &nodes[*number]);
            if counts.count(&ledger.blocks()[*number], ranks, nodes) {
                checks.special(&mut counts, *number, nodes);
            }
        }
        for (cause, lanes) in RESOURCE_CAUSES.into_iter().zip(&counts.short_first) {
            checks.tally.add(cause, lanes.iter().map(|count| u32::from(*count)).sum());
        }
    }
    Unplaceable { reason: checks.tally.into_reason().encode() }
}

/// Counts of clusters. Each lane has separate counts, so that the compiler can use vector instructions.
struct Counts {
    steps: [u16; COLUMN_COUNT],
    /// For each resource: whether a cluster may have too little although it has exactly as many steps as needed.
    vague: [bool; RESOURCE_COUNT],
    /// For each resource and lane: the number of clusters whose first cause is that resource.
    short_first: [[u16; BLOCK]; RESOURCE_COUNT],
    /// For each resource: the free steps of the closest cluster so far that lacks only this resource.
    closest: [u16; RESOURCE_COUNT],
    /// The flags of each lane in the block that was counted last.
    special: [u16; BLOCK],
}

impl Counts {
    /// Counts one block. Returns whether any lane has a flag.
    fn count(&mut self, block: &Block, ranks: &[u16; BLOCK], nodes: &[u16; BLOCK]) -> bool {
        #[cfg(target_arch = "x86_64")]
        if std::arch::is_x86_feature_detected!("avx2") {
            #[allow(unsafe_code, reason = "the only way to use instructions that not every processor has; both ways are the same code")]
            // SAFETY: the condition above has checked that the processor supports AVX2.
            return unsafe { self.count_widely(block, ranks, nodes) };
        }
        self.count_plainly(block, ranks, nodes)
    }

    #[cfg(target_arch = "x86_64")]
    #[target_feature(enable = "avx2")]
    fn count_widely(&mut self, block: &Block, ranks: &[u16; BLOCK], nodes: &[u16; BLOCK]) -> bool {
        self.count_plainly(block, ranks, nodes)
    }

    #[inline(always)]
    fn count_plainly(&mut self, block: &Block, ranks: &[u16; BLOCK], nodes: &[u16; BLOCK]) -> bool {
        let mask = |holds: bool| if holds { ALL } else { 0 };
        let (mut shorts, mut near, mut vague) = ([0_u16; BLOCK], [0_u16; BLOCK], [0_u16; BLOCK]);
        for resource in 0..RESOURCE_COUNT {
            let (wanted, free) = (self.steps[resource], &block.free[resource]);
            let (is_vague, closest) = (mask(self.vague[resource]), self.closest[resource]);
            for lane in 0..BLOCK {
                let short = mask(free[lane] < wanted);
                shorts[lane] += short & 1;
                near[lane] |= short & mask(free[lane].saturating_add(1) >= closest);
                vague[lane] |= is_vague & mask(free[lane] == wanted);
            }
        }
        let (mut plain, mut any) = ([0_u16; BLOCK], 0);
        for lane in 0..BLOCK {
            let allowed = mask(ranks[lane] != NONE);
            let open = allowed & mask(nodes[lane] != NONE) & mask(block.closed[lane] == Closed::Not as u16);
            let exact = open & (vague[lane] | mask(shorts[lane] == 0));
            plain[lane] = open & !exact;
            let special = (allowed & !open & ODD) | (exact & EXACT) | (plain[lane] & near[lane] & mask(shorts[lane] == 1) & NEAR);
            self.special[lane] = special;
            any |= special;
        }
        for resource in 0..RESOURCE_COUNT {
            let (wanted, free, counts) = (self.steps[resource], &block.free[resource], &mut self.short_first[resource]);
            for lane in 0..BLOCK {
                let short = plain[lane] & mask(free[lane] < wanted);
                counts[lane] += short & 1;
                plain[lane] &= !short;
            }
        }
        any != 0
    }
}

/// Checks clusters one by one.
struct ExactCheck<'a, 'n> {
    ledger: &'a Ledger,
    neighbours: &'a Neighbours<'n>,
    spec: &'a TenantSpec,
    wanted: [u64; RESOURCE_COUNT],
    tally: Tally,
}

impl ExactCheck<'_, '_> {
    /// Handles the lanes of a block that have a flag.
    fn special(&mut self, counts: &mut Counts, number: usize, nodes: &[u16; BLOCK]) {
        let block = &self.ledger.blocks()[number];
        for (lane, special) in counts.special.into_iter().enumerate().filter(|(_, special)| *special != 0) {
            match special {
                ODD if nodes[lane] == NONE => self.tally.add(Cause::LargestPod, 1),
                ODD => self.tally.add(cause_of_closed(block.closed[lane]), 1),
                EXACT => self.check(number, lane),
                _ => self.compare_with_closest(counts, number, lane),
            }
        }
    }

    /// Compares a cluster that lacks only one resource with the closest cluster so far.
    fn compare_with_closest(&mut self, counts: &mut Counts, number: usize, lane: usize) {
        let block = &self.ledger.blocks()[number];
        let short = |resource: &usize| block.free[*resource][lane] < counts.steps[*resource];
        let Some(resource) = (0..RESOURCE_COUNT).find(short) else { return };
        let steps = block.free[resource][lane];
        if steps.saturating_add(1) < counts.closest[resource] {
            return;
        }
        let cluster = ClusterId(self.ledger.layout().rows()[number][lane]);
        let Some(site) = self.ledger.site(cluster) else { return };
        let shortfall = self.shortfall(cluster, site, Resource::ALL[resource]);
        if self.tally.is_closer(&shortfall) && choose_shard(self.ledger, self.neighbours, cluster, site).is_some() {
            counts.closest[resource] = counts.closest[resource].max(steps);
            self.tally.near(shortfall);
        }
    }

    fn shortfall(&self, cluster: ClusterId, site: &Site, resource: Resource) -> Shortfall {
        let (wanted, limit) = (self.wanted[resource as usize], site.limit_without_credit(resource));
        Shortfall { cluster, resource, wanted, free: self.ledger.free(resource, cluster, site), limit }
    }

    /// Finds the first cause for which one cluster refuses the tenant, and counts it.
    fn check(&mut self, number: usize, lane: usize) {
        let cluster = ClusterId(self.ledger.layout().rows()[number][lane]);
        let Some(site) = self.ledger.site(cluster) else { return };
        let closed = self.ledger.blocks()[number].closed[lane];
        let before_affinity = closed != Closed::Not as u16 && closed < Closed::TenantCap as u16;
        let affinity = || self.neighbours.first_cluster_refusal(site, cluster);
        if !site.takes_pod(self.spec.requests.largest_pod) {
            self.tally.add(Cause::LargestPod, 1);
        } else if before_affinity {
            self.tally.add(cause_of_closed(closed), 1);
        } else if let Some(which) = affinity() {
            self.tally.add(Cause::of_constraint(which), 1);
        } else if closed != Closed::Not as u16 {
            self.tally.add(cause_of_closed(closed), 1);
        } else {
            self.check_room(cluster, site);
        }
    }

    fn check_room(&mut self, cluster: ClusterId, site: &Site) {
        let short = |resource: &Resource| self.wanted[*resource as usize] > self.ledger.free(*resource, cluster, site);
        let mut shorts = Resource::ALL.into_iter().filter(short);
        let (first, second) = (shorts.next(), shorts.next());
        match first {
            Some(resource) => {
                self.tally.add(RESOURCE_CAUSES[resource as usize], 1);
                let shortfall = self.shortfall(cluster, site, resource);
                if second.is_none()
                    && self.tally.is_closer(&shortfall)
                    && choose_shard(self.ledger, self.neighbours, cluster, site).is_some()
                {
                    self.tally.near(shortfall);
                }
            }
            None => {
                if let Some(refusal) = shard_refusals(self.ledger, self.neighbours, cluster, site).first() {
                    self.tally.add(Cause::of(refusal), 1);
                }
            }
        }
    }
}

fn cause_of_closed(closed: u16) -> Cause {
    const CAUSES: [(Closed, Cause); 7] = [
        (Closed::Fenced, Cause::Fenced),
        (Closed::Cordoned, Cause::Cordoned),
        (Closed::Draining, Cause::Draining),
        (Closed::Silent, Cause::Silent),
        (Closed::Overfull, Cause::Overfull),
        (Closed::TenantCap, Cause::TenantCap),
        (Closed::Shards, Cause::Shards),
    ];
    CAUSES.into_iter().find(|(code, _)| *code as u16 == closed).map_or(Cause::OtherConstraint, |(_, cause)| cause)
}
