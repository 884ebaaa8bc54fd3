//! Caches the part of the scan's input that does not depend on the ledger's sums.
//!
//! The cache has two ranks for each cluster: one for all tenants with the same constraints (from the score's terms `pool`, `taints` and
//! `preferences`), and one for all tenants with the same largest pod (from the term `node`). Both ranks depend only on the cluster's
//! [`Site`]. Sites are compared by pointer: a changed cluster has a new pointer, so its ranks are computed again.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;

use hashbrown::{HashMap, HashTable};

use super::Cause;
use super::reason::Tally;
use super::scan::{Found, NONE, Ranks};
use super::score::{MAX_NODE_TERM, constraint_terms, node_term};
use crate::ledger::{BLOCK, BuildFold, Layout, Ledger, PoolRank, Site};
use crate::model::{Constraints, Owner, PodSize, Preference, PreferenceTerm, Requirement, TenantSpec, Toleration};

/// The maximum number of cached rankings. With 1,000 clusters, a ranking needs 2 KiB, and a full cache 16 MiB. A full cache is cleared.
const MAX_RANKINGS: usize = 8192;
/// The maximum number of entries in `PlacementCache::by_pointer`.
const MAX_ALIASES: usize = 8192;
/// The maximum number of pod sizes in the cache.
const MAX_PODS: usize = 4096;
/// The maximum number of changes that are recorded. If a ranking lacks changes that are no longer recorded, it is computed again
/// completely.
const MAX_CHANGES: usize = 4096;

/// The number of bits of a rank that hold the `node` term.
const NODE_BITS: u32 = (MAX_NODE_TERM as u64).ilog2() + 1;
/// The maximum number of different combinations of the terms `pool`, `taints` and `preferences` that a rank can hold.
const MAX_TIERS: usize = (NONE >> NODE_BITS) as usize;

/// Cached ranks and buffers. They never change a decision.
#[derive(Clone, Debug, Default)]
pub struct PlacementCache {
    table: Arc<Vec<Option<Arc<Site>>>>,
    layout: Arc<Layout>,
    pools: Vec<PoolRank>,
    dedicated: BTreeSet<Owner>,
    /// The numbers of changed clusters, the newest last. `forgotten` is the number of older entries that were dropped.
    changes: Vec<u32>,
    forgotten: u64,
    rankings: Vec<Ranking>,
    by_content: HashTable<u32>,
    /// Rankings by the memory address of the constraints. The address stays the same when a waiting tenant is tried again. `aliases` keeps
    /// all these constraints in memory, so that no other constraints can get the same address.
    by_pointer: HashMap<usize, u32, BuildFold>,
    aliases: Vec<Arc<Constraints>>,
    pods: HashMap<PodSize, PodRanks, BuildFold>,
    /// The buffers of the scan.
    pub(crate) found: Found,
}

/// The rank of every cluster for tenants with the same constraints.
#[derive(Clone, Debug)]
pub(crate) struct Ranking {
    constraints: Arc<Constraints>,
    /// The owner of the tenants, if any cluster is dedicated to this owner.
    owner: Option<Owner>,
    hash: u64,
    seen: u64,
    /// The different combinations of terms, the best first.
    tiers: Vec<[i64; 3]>,
    /// The rank of each cluster, at its position in the columns. The bits for the `node` term are zero.
    ranks: Ranks,
    /// Blocks with clusters that the constraints allow, in the order of pools. Each entry has the position of the pool and the number of
    /// the block.
    live: Vec<(usize, usize)>,
    /// The number of clusters that the constraints refuse, by cause. `causes` has the cause for each cluster.
    refused: BTreeMap<Cause, u32>,
    causes: Vec<Option<Cause>>,
    /// Whether there are more combinations of terms than a rank can hold.
    pub(crate) crowded: bool,
}

#[derive(Clone, Debug)]
struct PodRanks {
    seen: u64,
    ranks: Ranks,
}

/// The parts of constraints that do not depend on other tenants.
#[derive(PartialEq, Eq, Hash)]
struct OwnFacts<'a> {
    constraints: [&'a [String]; 3],
    names: [Option<&'a str>; 3],
    labels: &'a [Requirement],
    tolerations: &'a [Toleration],
    dedicated: bool,
    preferences: Vec<&'a Preference>,
}

impl<'a> OwnFacts<'a> {
    fn of(constraints: &'a Constraints) -> Self {
        Self {
            constraints: [&constraints.providers, &constraints.regions, &constraints.zones],
            names: [
                constraints.residency.as_deref(),
                constraints.pool.as_ref().map(|pool| pool.as_str()),
                constraints.cluster.as_ref().map(|cluster| cluster.as_str()),
            ],
            labels: &constraints.labels,
            tolerations: &constraints.tolerations,
            dedicated: constraints.dedicated,
            preferences: constraints
                .preferences
                .iter()
                .filter(|preference| !matches!(preference.term, PreferenceTerm::Affinity(_)))
                .collect(),
        }
    }
}

impl PlacementCache {
    /// Records which clusters have changed since the last call.
    pub(crate) fn sync(&mut self, ledger: &Ledger) {
        if Arc::ptr_eq(&self.table, ledger.site_table()) {
            return;
        }
        let table = Arc::clone(ledger.site_table());
        let mut is_outdated = table.len() != self.table.len() || !Arc::ptr_eq(&self.layout, ledger.layout());
        for (row, (new, old)) in table.iter().zip(self.table.iter()).enumerate() {
            let same = match (new, old) {
                (Some(new), Some(old)) => Arc::ptr_eq(new, old),
                (None, None) => true,
                _ => false,
            };
            if !same {
                self.changes.push(row as u32);
                is_outdated |= !same_pool_and_owners(new.as_deref(), old.as_deref());
            }
        }
        self.table = table;
        self.layout = Arc::clone(ledger.layout());
        if self.changes.len() > MAX_CHANGES {
            self.forgotten += self.changes.len() as u64;
            self.changes.clear();
        }
        if is_outdated {
            self.clear_all(ledger);
        }
    }

    /// Reads the pools and the dedicated owners from the ledger again, and clears all cached ranks.
    fn clear_all(&mut self, ledger: &Ledger) {
        self.pools = ledger.sites().map(|(_, site)| site.pool.clone()).collect();
        self.pools.sort_unstable();
        self.pools.dedup();
        self.dedicated = ledger.sites().flat_map(|(_, site)| site.spec.dedicated_to.iter().cloned()).collect();
        self.forget_rankings();
        self.pods.clear();
    }

    fn forget_rankings(&mut self) {
        self.rankings.clear();
        self.by_content.clear();
        self.forget_aliases();
    }

    fn forget_aliases(&mut self) {
        self.by_pointer.clear();
        self.aliases.clear();
    }

    /// Finds or computes the ranking for a tenant's constraints. Returns the number of the ranking, for [`PlacementCache::ranking`].
    pub(crate) fn find_ranking(&mut self, spec: &TenantSpec) -> usize {
        let owner = self.dedicated.contains(&spec.owner).then(|| spec.owner.clone());
        let pointer = Arc::as_ptr(&spec.constraints) as usize;
        let index = match self.by_pointer.get(&pointer).filter(|_| owner.is_none()) {
            Some(index) => *index as usize,
            None => self.look_up(spec, owner, pointer),
        };
        let facts = Clusters { table: &self.table, layout: &self.layout, pools: &self.pools };
        self.rankings[index].catch_up(facts, Changes { rows: &self.changes, forgotten: self.forgotten }, spec);
        index
    }

    fn look_up(&mut self, spec: &TenantSpec, owner: Option<Owner>, pointer: usize) -> usize {
        if self.rankings.len() >= MAX_RANKINGS {
            self.forget_rankings();
        }
        if self.aliases.len() >= MAX_ALIASES {
            self.forget_aliases();
        }
        let facts = OwnFacts::of(&spec.constraints);
        let hash = BuildFold::default().hash_one((&facts, &owner));
        let rankings = &self.rankings;
        let same = |index: &u32| {
            let other = &rankings[*index as usize];
            other.owner == owner && OwnFacts::of(&other.constraints) == facts
        };
        let index = match self.by_content.find(hash, same) {
            Some(index) => *index,
            None => {
                let index = self.rankings.len() as u32;
                self.rankings.push(Ranking::new(Arc::clone(&spec.constraints), owner.clone(), hash));
                let rankings = &self.rankings;
                self.by_content.insert_unique(hash, index, |index| rankings[*index as usize].hash);
                index
            }
        };
        if owner.is_none() {
            self.aliases.push(Arc::clone(&spec.constraints));
            self.by_pointer.insert(pointer, index);
        }
        index as usize
    }

    /// The ranking whose number [`PlacementCache::find_ranking`] has just returned.
    pub(crate) fn ranking(&self, index: usize) -> &Ranking {
        &self.rankings[index]
    }

    /// Computes the rank of each cluster for tenants with this largest pod.
    pub(crate) fn prepare_pods(&mut self, pod: PodSize) {
        if self.pods.len() >= MAX_PODS && !self.pods.contains_key(&pod) {
            self.pods.clear();
        }
        let changes = Changes { rows: &self.changes, forgotten: self.forgotten };
        let pods = self.pods.entry(pod).or_insert_with(|| PodRanks { seen: u64::MAX, ranks: Ranks::new() });
        let (table, layout) = (&self.table, &self.layout);
        let put = |ranks: &mut Ranks, row: usize| {
            let Some(slot) = layout.slot(row) else { return };
            let site = table.get(row).and_then(|site| site.as_deref());
            ranks[slot.block][slot.lane] =
                site.filter(|site| site.takes_pod(pod)).map_or(NONE, |site| (MAX_NODE_TERM - node_term(site, pod)) as u16);
        };
        match changes.since(pods.seen) {
            Some(rows) => rows.iter().for_each(|row| put(&mut pods.ranks, *row as usize)),
            None => {
                pods.ranks = vec![[NONE; BLOCK]; layout.rows().len()];
                (0..table.len()).for_each(|row| put(&mut pods.ranks, row));
            }
        }
        pods.seen = changes.now();
    }

    /// The ranks that [`PlacementCache::prepare_pods`] has just computed for the same pod.
    pub(crate) fn pods(&self, pod: PodSize) -> &Ranks {
        &self.pods[&pod].ranks
    }
}

/// Whether a cluster's pool and dedicated owners stayed the same.
fn same_pool_and_owners(new: Option<&Site>, old: Option<&Site>) -> bool {
    match (new, old) {
        (Some(new), Some(old)) => new.pool == old.pool && new.spec.dedicated_to == old.spec.dedicated_to,
        (None, None) => true,
        _ => false,
    }
}

/// The data from which rankings are computed.
#[derive(Clone, Copy)]
struct Clusters<'a> {
    table: &'a [Option<Arc<Site>>],
    layout: &'a Layout,
    pools: &'a [PoolRank],
}

/// The recorded changes of clusters.
#[derive(Clone, Copy)]
struct Changes<'a> {
    rows: &'a [u32],
    forgotten: u64,
}

impl<'a> Changes<'a> {
    fn now(self) -> u64 {
        self.forgotten + self.rows.len() as u64
    }

    /// The clusters that changed since `then`; `None` if some of these changes are no longer recorded.
    fn since(self, then: u64) -> Option<&'a [u32]> {
        self.rows.get(usize::try_from(then.checked_sub(self.forgotten)?).ok()?..)
    }
}

impl Ranking {
    fn new(constraints: Arc<Constraints>, owner: Option<Owner>, hash: u64) -> Self {
        Self {
            constraints,
            owner,
            hash,
            seen: u64::MAX,
            tiers: Vec::new(),
            ranks: Ranks::new(),
            live: Vec::new(),
            refused: BTreeMap::new(),
            causes: Vec::new(),
            crowded: false,
        }
    }

    /// Counts the refused clusters by cause.
    pub(crate) fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        for (cause, clusters) in &self.refused {
            tally.add(*cause, *clusters);
        }
        tally
    }

    /// The rank at every position in the columns.
    pub(crate) fn ranks(&self) -> &Ranks {
        &self.ranks
    }

    /// Blocks with clusters that the constraints allow, in the order of pools. Each entry has the position of the pool and the number of
    /// the block.
    pub(crate) fn live(&self) -> &[(usize, usize)] {
        &self.live
    }

    fn catch_up(&mut self, facts: Clusters<'_>, changes: Changes<'_>, spec: &TenantSpec) {
        if self.seen == changes.now() {
            return;
        }
        let patched = changes.since(self.seen).is_some_and(|rows| rows.iter().all(|row| self.patch(facts, *row as usize, spec)));
        if !patched {
            self.compute_all(facts, spec);
        }
        let groups = facts.layout.groups().iter().enumerate();
        let all = groups.flat_map(|(position, group)| group.blocks.iter().map(move |block| (position, *block)));
        self.live = all.filter(|(_, block)| self.ranks[*block].iter().any(|rank| *rank != NONE)).collect();
        self.seen = changes.now();
    }

    /// Computes the rank of one cluster again. Returns false if the cluster has a new combination of terms. Then all ranks must be computed
    /// again.
    fn patch(&mut self, facts: Clusters<'_>, row: usize, spec: &TenantSpec) -> bool {
        let (terms, cause) = judge_row(facts, row, spec);
        let rank = match terms.map(|terms| rank_of(&self.tiers, terms)) {
            None => NONE,
            Some(Some(rank)) => rank,
            Some(None) => return false,
        };
        self.put(facts, row, rank, cause);
        true
    }

    fn compute_all(&mut self, facts: Clusters<'_>, spec: &TenantSpec) {
        let all: Vec<_> = (0..facts.table.len()).map(|row| judge_row(facts, row, spec)).collect();
        self.tiers = all.iter().filter_map(|(terms, _)| *terms).collect();
        self.tiers.sort_unstable_by(|a, b| b.cmp(a));
        self.tiers.dedup();
        self.crowded = self.tiers.len() > MAX_TIERS;
        self.ranks = vec![[NONE; BLOCK]; facts.layout.rows().len()];
        self.refused.clear();
        self.causes = vec![None; facts.table.len()];
        for (row, (terms, cause)) in all.into_iter().enumerate() {
            let rank = terms.and_then(|terms| rank_of(&self.tiers, terms));
            self.put(facts, row, rank.unwrap_or(NONE), cause);
        }
    }

    fn put(&mut self, facts: Clusters<'_>, row: usize, rank: u16, cause: Option<Cause>) {
        if let Some(slot) = facts.layout.slot(row) {
            self.ranks[slot.block][slot.lane] = rank;
        }
        if let Some(old) = std::mem::replace(&mut self.causes[row], cause) {
            *self.refused.entry(old).or_default() -= 1;
        }
        if let Some(new) = cause {
            *self.refused.entry(new).or_default() += 1;
        }
    }

    /// The terms `pool`, `taints` and `preferences` of a rank.
    pub(crate) fn terms(&self, rank: u16) -> [i64; 3] {
        self.tiers[usize::from(rank >> NODE_BITS)]
    }
}

/// The `node` term of a rank.
pub(super) fn node_of(rank: u16) -> i64 {
    MAX_NODE_TERM - i64::from(rank & ((1 << NODE_BITS) - 1))
}

/// The terms of a cluster, or the cause for which the constraints refuse the cluster. Both are `None` if the cluster does not exist.
fn judge_row(facts: Clusters<'_>, row: usize, spec: &TenantSpec) -> (Option<[i64; 3]>, Option<Cause>) {
    let Some(site) = facts.table.get(row).and_then(|site| site.as_deref()) else { return (None, None) };
    match site.first_refusal(spec) {
        None => (Some(constraint_terms(facts.pools, spec, site)), None),
        Some(which) => (None, Some(Cause::of_constraint(which))),
    }
}

fn rank_of(tiers: &[[i64; 3]], terms: [i64; 3]) -> Option<u16> {
    let tier = tiers.binary_search_by(|tier| terms.cmp(tier)).ok()?;
    u16::try_from(tier << NODE_BITS).ok()
}
