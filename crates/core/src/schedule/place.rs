//! Searches all clusters for the best place: fast for a decision, and one by one for an explanation.

use super::cache::{Ranking, node_of};
use super::reason::Tally;
use super::scan::{Found, Ranks};
use super::score::{Candidate, Score, judge, pools, share_of_key};
use super::{Explanation, PlacementCache, Reason, Unplaceable, Verdict, choose_shard, why_not};
use crate::ledger::{COLUMN_COUNT, Ledger, Neighbours, Refusal, Residents, taint_text, wanted_steps};
use crate::model::{ClusterId, Placement, RESOURCE_COUNT, Revision, TaintEffect, TenantSpec};

/// Chooses a cluster and a shard for a tenant. The result does not contain the policy's revision: the caller must set
/// [`Placement::policy`].
///
/// # Errors
/// [`Unplaceable`] if no cluster fits.
pub fn place(cache: &mut PlacementCache, ledger: &Ledger, residents: &dyn Residents, spec: &TenantSpec) -> Result<Placement, Unplaceable> {
    let neighbours = Neighbours::of(ledger, residents, spec);
    cache.sync(ledger);
    let ranking = cache.find_ranking(spec);
    if neighbours.has_affinity_preferences() || cache.ranking(ranking).crowded {
        return place_plainly(ledger, residents, spec);
    }
    cache.prepare_pods(spec.requests.largest_pod);
    let mut search = Search::new(std::mem::take(&mut cache.found), cache, ledger, &neighbours, spec, ranking);
    let mut is_refused_last = false;
    let mut next_best = || loop {
        let candidate = search.next_best()?;
        if residents.last_refusal(spec, candidate.cluster).is_none() {
            return Some(candidate);
        }
        is_refused_last = true;
    };
    let decision = next_best().map(|winner| placement(ledger, &winner, next_best().as_ref()));
    cache.found = search.found;
    // `why_not` does not know these refusals, so an exact check of every cluster must find the reason.
    if decision.is_none() && is_refused_last {
        return place_plainly(ledger, residents, spec);
    }
    decision.ok_or_else(|| why_not::why_not(ledger, &neighbours, spec, cache.ranking(ranking), cache.pods(spec.requests.largest_pod)))
}

/// Finds the candidates for a tenant, the best first, pool by pool.
struct Search<'a, 'n> {
    pub(super) ledger: &'a Ledger,
    pub(super) neighbours: &'a Neighbours<'n>,
    pub(super) wanted: [u64; RESOURCE_COUNT],
    pub(super) steps: [u16; COLUMN_COUNT],
    ranking: &'a Ranking,
    pub(super) nodes: &'a Ranks,
    /// How many of the ranking's live blocks have been scanned.
    scanned: usize,
    found: Found,
}

impl<'a, 'n> Search<'a, 'n> {
    pub(crate) fn new(
        mut found: Found,
        cache: &'a PlacementCache,
        ledger: &'a Ledger,
        neighbours: &'a Neighbours<'n>,
        spec: &TenantSpec,
        ranking: usize,
    ) -> Self {
        let wanted = spec.requests.total.to_array();
        let (ranking, nodes) = (cache.ranking(ranking), cache.pods(spec.requests.largest_pod));
        found.clear();
        Self { ledger, neighbours, wanted, steps: wanted_steps(wanted), ranking, nodes, scanned: 0, found }
    }

    /// The next best candidate that passes an exact check.
    fn next_best(&mut self) -> Option<Candidate> {
        loop {
            match self.found.pop(self.ledger.layout()) {
                Some((rank, key, row)) => {
                    if let Some(candidate) = self.judge(rank, key, ClusterId(row)) {
                        return Some(candidate);
                    }
                }
                None if self.scan_pool() => {}
                None => return None,
            }
        }
    }

    /// Scans the next pool. Returns false if no pool is left.
    fn scan_pool(&mut self) -> bool {
        self.found.clear();
        let (live, blocks) = (self.ranking.live(), self.ledger.blocks());
        let Some((pool, _)) = live.get(self.scanned) else { return false };
        for (_, number) in live[self.scanned..].iter().take_while(|(other, _)| other == pool) {
            let block = &blocks[*number];
            if block.may_have(&self.steps) {
                self.found.add(*number, block, &self.steps, &self.ranking.ranks()[*number], &self.nodes[*number]);
            }
            self.scanned += 1;
        }
        true
    }

    fn judge(&self, rank: u16, key: u16, cluster: ClusterId) -> Option<Candidate> {
        let site = self.ledger.site(cluster)?;
        if !self.ledger.has_room(self.wanted, cluster, site) || !self.neighbours.admits_cluster(site, cluster) {
            return None;
        }
        let (shard, _) = choose_shard(self.ledger, self.neighbours, cluster, site)?;
        let [pool, taints, preferences] = self.ranking.terms(rank);
        let score = Score([pool, taints, preferences, node_of(rank), share_of_key(key, site.policy)]);
        Some(Candidate { cluster, shard, score })
    }
}

/// Decides by an exact check of every cluster, for tenants that the scan cannot rank.
fn place_plainly(ledger: &Ledger, residents: &dyn Residents, spec: &TenantSpec) -> Result<Placement, Unplaceable> {
    let (fits, refuses) = judge_all(ledger, residents, spec);
    decide(ledger, &fits, &refuses)
}

/// Gives the details of a decision. The decision equals the result of [`place()`].
#[must_use]
pub fn explain(ledger: &Ledger, residents: &dyn Residents, spec: &TenantSpec) -> Explanation {
    let (mut fits, refuses) = judge_all(ledger, residents, spec);
    fits.sort_unstable_by_key(|candidate| std::cmp::Reverse(candidate.key()));
    let decision = decide(ledger, &fits, &refuses);
    let mut clusters: Vec<_> = fits.into_iter().map(|candidate| (candidate.cluster, fits_verdict(ledger, spec, candidate))).collect();
    clusters.extend(refuses.into_iter().map(|(cluster, refusals)| (cluster, Verdict::Refuses(refusals))));
    Explanation { decision, clusters }
}

type Refusing = Vec<(ClusterId, Vec<Refusal>)>;

fn judge_all(ledger: &Ledger, residents: &dyn Residents, spec: &TenantSpec) -> (Vec<Candidate>, Refusing) {
    let (neighbours, pools) = (Neighbours::of(ledger, residents, spec), pools(ledger));
    let (mut fits, mut refuses) = (Vec::new(), Vec::new());
    for (cluster, site) in ledger.sites() {
        match judge(ledger, &neighbours, &pools, spec, cluster, site) {
            Ok(candidate) => match residents.last_refusal(spec, cluster) {
                None => fits.push(candidate),
                Some(refusal) => refuses.push((cluster, vec![refusal])),
            },
            Err(refusals) => refuses.push((cluster, refusals)),
        }
    }
    (fits, refuses)
}

fn decide(ledger: &Ledger, fits: &[Candidate], refuses: &Refusing) -> Result<Placement, Unplaceable> {
    let Some(winner) = fits.iter().max_by_key(|candidate| candidate.key()) else {
        let mut tally = Tally::default();
        refuses.iter().for_each(|(cluster, refusals)| tally.add_cluster(*cluster, refusals));
        return Err(Unplaceable { reason: tally.into_reason().encode() });
    };
    let runner_up = fits.iter().filter(|candidate| candidate.cluster != winner.cluster).max_by_key(|candidate| candidate.key());
    Ok(placement(ledger, winner, runner_up))
}

fn placement(ledger: &Ledger, winner: &Candidate, runner_up: Option<&Candidate>) -> Placement {
    Placement {
        cluster: winner.cluster,
        shard: winner.shard,
        reason: Reason::placed(ledger.cluster_count(), winner, runner_up).encode(),
        policy: Revision::default(),
        cluster_changed: ledger.cluster_changed(winner.cluster),
    }
}

fn fits_verdict(ledger: &Ledger, spec: &TenantSpec, candidate: Candidate) -> Verdict {
    let terms = Score::NAMES.into_iter().zip(candidate.score.0).collect();
    let mut warnings = Vec::new();
    if let Some(site) = ledger.site(candidate.cluster) {
        let taints = site.untolerated(spec, TaintEffect::PreferNoSchedule);
        warnings.extend(taints.map(|taint| format!("does not tolerate {}", taint_text(taint))));
        if !site.has_room_for_pod(spec.requests.largest_pod) {
            warnings.push("no node has room for the largest pod at the moment".to_owned());
        }
    }
    Verdict::Fits { shard: candidate.shard, terms, warnings }
}
