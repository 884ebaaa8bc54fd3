//! The score, which determines the best of the clusters that fit.
//!
//! Terms are compared in the order of [`Score::NAMES`]. Greater is better. Of clusters with equal scores, the cluster with the lowest
//! number is the best.
//!
//! | term | value |
//! |---|---|
//! | `pool` | minus the number of pools that come before the cluster's pool (by order, then price, then name) |
//! | `taints` | minus the number of `PreferNoSchedule` taints that are not tolerated |
//! | `preferences` | sum of the weights of the preferences that hold |
//! | `node` | 0 if the largest pod fits on no node now. Otherwise 1, if the pool's policy is `Spread` or the nodes are unknown. With the policy `Pack`, 1 to 127: the less room the pod would leave unused (see `ledger::fit`), the greater |
//! | `share` | the dominant share in steps of 16 millionths, negative if the pool's policy is `Spread` |

use crate::ledger::{Ledger, Neighbours, PoolRank, Refusal, SHARE_STEP_PPM, Site, steps_of_key};
use crate::model::{ClusterId, PodSize, PoolPolicy, ShardId, TaintEffect, TenantSpec};

/// Number of terms.
pub(super) const TERM_COUNT: usize = 5;

/// The score of a cluster for one tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Score(pub(crate) [i64; TERM_COUNT]);

impl Score {
    /// The names of the terms, the most important first.
    pub(crate) const NAMES: [&'static str; TERM_COUNT] = ["pool", "taints", "preferences", "node", "share"];
}

/// A cluster in which a tenant fits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) cluster: ClusterId,
    pub(crate) shard: ShardId,
    pub(crate) score: Score,
}

impl Candidate {
    /// The order of candidates. Greater is better.
    pub(crate) fn key(&self) -> (Score, std::cmp::Reverse<ClusterId>) {
        (self.score, std::cmp::Reverse(self.cluster))
    }
}

/// The pools of all clusters, in the order in which they are tried.
pub(super) fn pools(ledger: &Ledger) -> Vec<&PoolRank> {
    let mut pools: Vec<_> = ledger.sites().map(|(_, site)| &site.pool).collect();
    pools.sort_unstable();
    pools.dedup();
    pools
}

/// Checks and scores one cluster exactly. The scan and `why_not` must give the same result as this function.
pub(super) fn judge(
    ledger: &Ledger,
    neighbours: &Neighbours<'_>,
    pools: &[&PoolRank],
    spec: &TenantSpec,
    cluster: ClusterId,
    site: &Site,
) -> Result<Candidate, Vec<Refusal>> {
    let mut refusals = Vec::new();
    ledger.cluster_refusals(neighbours, spec, cluster, site, &mut refusals);
    let (shard, affinity_weight) = match choose_shard(ledger, neighbours, cluster, site) {
        Some(found) if refusals.is_empty() => found,
        found => {
            if found.is_none() {
                refusals.extend(shard_refusals(ledger, neighbours, cluster, site));
            }
            return Err(refusals);
        }
    };
    let [pool, taints, preferences] = constraint_terms(pools, spec, site);
    let node = node_term(site, spec.requests.largest_pod);
    let score = Score([pool, taints, preferences + i64::from(affinity_weight), node, share(ledger, cluster, site.policy)]);
    Ok(Candidate { cluster, shard, score })
}

/// The terms that depend only on the cluster's spec and the tenant's constraints: pool, taints, and preferences except for affinity.
pub(super) fn constraint_terms(pools: &[impl std::borrow::Borrow<PoolRank>], spec: &TenantSpec, site: &Site) -> [i64; 3] {
    let pool = pools.partition_point(|pool| *pool.borrow() < site.pool);
    let taints = site.untolerated(spec, TaintEffect::PreferNoSchedule).count();
    [-(pool as i64), -(taints as i64), i64::from(site.preference_weight(spec))]
}

/// The `node` term.
pub(super) fn node_term(site: &Site, pod: PodSize) -> i64 {
    match site.policy {
        PoolPolicy::Pack if !site.nodes.is_empty() => match site.gauge.waste(&site.nodes, pod) {
            Some(waste) => (MAX_NODE_TERM - i64::from(waste)).max(1),
            None => 0,
        },
        PoolPolicy::Pack | PoolPolicy::Spread => i64::from(site.has_room_for_pod(pod)),
    }
}

/// The greatest value of [`node_term`]. It needs seven bits of a rank, and is enough for nodes of 4,000 cores.
pub(super) const MAX_NODE_TERM: i64 = 127;

/// The `share` term.
fn share(ledger: &Ledger, cluster: ClusterId, policy: PoolPolicy) -> i64 {
    in_policy(policy, ledger.dominant_share_ppm(cluster) / SHARE_STEP_PPM)
}

/// The `share` term, computed from the cluster's `Block::key`. Wrong for overfull clusters, which are never candidates.
pub(super) fn share_of_key(key: u16, policy: PoolPolicy) -> i64 {
    in_policy(policy, steps_of_key(policy, key))
}

fn in_policy(policy: PoolPolicy, steps: u32) -> i64 {
    match policy {
        PoolPolicy::Spread => -i64::from(steps),
        PoolPolicy::Pack => i64::from(steps),
    }
}

/// The shard in which a tenant would be placed, and the weight of its affinity preferences that hold there.
///
/// Only shards with room that the affinity terms allow are considered. The shard with the greatest weight is chosen; of these, the fullest
/// shard; of these, the shard with the lowest number. The result may be a shard that is not open yet.
pub(crate) fn choose_shard(ledger: &Ledger, neighbours: &Neighbours<'_>, cluster: ClusterId, site: &Site) -> Option<(ShardId, u32)> {
    let mut best: Option<((u32, u32), ShardId)> = None;
    for (shard, count) in shards_with_room(ledger, cluster, site) {
        // Checking affinity is slow, so check it only for shards that could be chosen.
        let hopeless =
            !neighbours.has_affinity_preferences() && best.is_some_and(|((_, than), at)| count < than || (count == than && shard > at));
        if !hopeless && neighbours.admits_shard(site, cluster, shard) {
            let key = (neighbours.preference_weight(site, cluster, shard), count);
            if best.is_none_or(|(than, at)| key > than || (key == than && shard < at)) {
                best = Some((key, shard));
            }
        }
    }
    best.map(|((weight, _), shard)| (shard, weight))
}

/// The refusals of all shards with room, without duplicates. Empty if one of these shards takes the tenant, or if no shard has room.
pub(crate) fn shard_refusals(ledger: &Ledger, neighbours: &Neighbours<'_>, cluster: ClusterId, site: &Site) -> Vec<Refusal> {
    let mut refusals = Vec::new();
    for (shard, _) in shards_with_room(ledger, cluster, site) {
        let before = refusals.len();
        neighbours.shard_refusals(site, cluster, shard, &mut refusals);
        if refusals.len() == before {
            return Vec::new();
        }
    }
    refusals.sort_unstable();
    refusals.dedup();
    refusals
}

/// Shards with room for one more tenant, each with its number of tenants. Of the empty shards, only the first is returned.
fn shards_with_room<'a>(ledger: &'a Ledger, cluster: ClusterId, site: &'a Site) -> impl Iterator<Item = (ShardId, u32)> + 'a {
    let counts = ledger.shards(cluster);
    let first_empty = counts.iter().position(|count| *count == 0).unwrap_or(counts.len());
    let open = counts.iter().enumerate().filter(|(_, count)| **count > 0).map(|(shard, count)| (shard, *count));
    open.chain(std::iter::once((first_empty, 0)))
        .filter(|(shard, count)| *shard < usize::from(site.spec.max_shards) && *count < site.spec.shard_cap)
        .map(|(shard, count)| (ShardId(shard as u16), count))
}
