//! Describes a finished plan: the clusters before and after it, and why tenants stay.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::cost::WHOLE;
use super::greedy::{Prices, best_target};
use super::layout::Layout;
use super::sequence::Sequence;
use super::{ClusterChange, Fullness, Limit, MAX_STAYS, Proposal, Stay, StayReason};
use crate::ledger::{Ledger, Load};
use crate::model::ClusterId;
use crate::schedule::Cause;
use crate::state::State;

/// How many of the most promising tenants are examined to find out whether a budget has limited the plan.
const MAX_PROBED: usize = 100;

/// The plan that leads from `start` to `end`. The layout is the fleet at the end, in which no candidate has moved.
pub(super) fn report(layout: &mut Layout<'_>, start: &Sequence, end: &Sequence) -> Proposal {
    let (before, after) = (start.standing().settled, end.standing().settled);
    let mut reporter = Reporter { layout, end, refusals: BTreeMap::new() };
    let unrelieved: Vec<ClusterId> = after.sites().map(|(cluster, _)| cluster).filter(|cluster| reporter.is_unrelieved(*cluster)).collect();
    let (stays, unlisted_stays) = reporter.stays(&unrelieved);
    let changed = end.moves().iter().flat_map(|planned| [planned.source, planned.target]);
    let clusters: BTreeSet<ClusterId> = changed.chain(unrelieved).chain(reporter.layout.problem.task.filled()).collect();
    let change = |cluster: ClusterId| {
        let high_water = after.site(cluster).map_or(0, |site| site.spec.high_water);
        ClusterChange { cluster, high_water, before: fullness(before, cluster), after: fullness(after, cluster) }
    };
    Proposal {
        revision: reporter.layout.problem.task.state.revision(),
        moves: end.moves().to_vec(),
        clusters: clusters.into_iter().map(change).collect(),
        limited_by: stays.iter().find_map(|stay| limit_in(&stay.why)).or_else(|| reporter.limit()),
        time: end.time(),
        resting: reporter.layout.problem.task.resting(),
        stays,
        unlisted_stays,
        ..Proposal::default()
    }
}

pub(super) fn fullness(ledger: &Ledger, cluster: ClusterId) -> Fullness {
    Fullness { tenants: ledger.tenants(cluster), used: ledger.used(cluster), share_ppm: ledger.dominant_share_ppm(cluster) }
}

fn limit_in(why: &StayReason) -> Option<Limit> {
    if let StayReason::Budget(limit) = why { Some(*limit) } else { None }
}

/// Why no tenant may leave a cluster, as a message for people.
fn cluster_obstacle(state: &State, cluster: ClusterId) -> String {
    if state.cluster_by_id(cluster).is_some_and(|cluster| cluster.silent || cluster.fenced) {
        return "its cluster does not report".to_owned();
    }
    if state.drain_of(cluster).is_some_and(|drain| drain.is_stopped) {
        return "the drain of its cluster is stopped".to_owned();
    }
    let cannot_move = |obstacle: &str| format!("its cluster cannot take part in moves: {obstacle}");
    state.move_obstacle(cluster).map_or_else(|| "the drain of its cluster moves it".to_owned(), cannot_move)
}

struct Reporter<'r, 'a> {
    layout: &'r mut Layout<'a>,
    end: &'r Sequence,
    /// Why no cluster takes tenants with this home, shape and load.
    refusals: BTreeMap<(usize, usize, Load), String>,
}

impl Reporter<'_, '_> {
    /// Whether the plan should have moved further tenants out of a cluster.
    fn is_unrelieved(&self, cluster: ClusterId) -> bool {
        let (task, host, load) = (self.layout.problem.task, &self.layout.problem.hosts[cluster.row()], self.layout.load(cluster.row()));
        if task.reason().is_none() {
            let is_overfull = host.cost.overfull > 0 && host.cost.share(load) > WHOLE;
            return is_overfull || (host.cost.above_mark > 0 && load.tenants() > host.cost.high_water);
        }
        task.emptied() == Some(cluster) || (task.homecoming().is_some() && host.is_source && load.tenants() > 0)
    }

    /// The tenants that stay in these clusters, and the number of further tenants that are not listed.
    fn stays(&mut self, clusters: &[ClusterId]) -> (Vec<Stay>, u32) {
        let (task, standing) = (self.layout.problem.task, self.end.standing());
        let max = if task.emptied().is_some() { usize::MAX } else { MAX_STAYS };
        let (mut stays, mut unlisted) = (Vec::new(), 0);
        for cluster in clusters.iter().copied() {
            if stays.len() >= max {
                unlisted += standing.settled.tenants(cluster);
                continue;
            }
            let mut candidates = self.layout.residents(cluster.row()).peekable();
            for examined in task.tenants_of(cluster).iter().filter(|examined| !standing.moved.contains(&examined.tenant.id)) {
                let (id, tenant) = (examined.tenant.id, examined.tenant.spec.name.clone());
                let candidate = candidates.next_if(|candidate| self.layout.candidate(*candidate).examined.tenant.id == id);
                if task.emptied().is_some() && !task.must_leave(cluster, examined.shard) {
                    continue;
                }
                if stays.len() >= max {
                    unlisted += 1;
                    continue;
                }
                let why = examined.stays.clone().or_else(|| Some(self.why(candidate?)));
                stays.push(Stay {
                    id,
                    tenant,
                    cluster,
                    why: why.unwrap_or_else(|| StayReason::Obstacle(cluster_obstacle(task.state, cluster))),
                });
            }
        }
        (stays, unlisted)
    }

    /// The budget that prevents a move that would pay, if any.
    fn limit(&mut self) -> Option<Limit> {
        let mut tenants: Vec<usize> = (0..self.layout.candidate_count()).collect();
        tenants.sort_by_cached_key(|tenant| Reverse(self.layout.relief(*tenant) - self.layout.candidate(*tenant).bars[1]));
        tenants.into_iter().take(MAX_PROBED).find_map(|tenant| limit_in(&self.why_not_moved(tenant)?))
    }

    fn why(&mut self, tenant: usize) -> StayReason {
        self.why_not_moved(tenant).unwrap_or_else(|| StayReason::NoRoom(self.refusals_of(tenant)))
    }

    /// Why a tenant stays although a cluster would take it; `None` if no cluster would.
    fn why_not_moved(&mut self, tenant: usize) -> Option<StayReason> {
        let (mark, relief) = (self.layout.mark(), self.layout.relief(tenant));
        self.layout.lift(tenant);
        let found = best_target(self.layout, tenant, Prices::NONE, |_, _| true);
        self.layout.revert(mark);
        let (cost, target) = found?;
        let limit = self.layout.lacks(self.layout.spending(tenant, target)).or(self.end.is_out_of_time.then_some(Limit::Time));
        Some(limit.filter(|_| relief > cost).map_or(StayReason::NotWorthIt, StayReason::Budget))
    }

    /// How many clusters refuse a tenant for each cause, as a message for people.
    fn refusals_of(&mut self, tenant: usize) -> String {
        let (problem, candidate) = (&self.layout.problem, self.layout.candidate(tenant));
        let key = (candidate.home, candidate.shape, candidate.need);
        if let Some(known) = self.refusals.get(&key).filter(|_| !candidate.is_entangled) {
            return known.clone();
        }
        let (examined, mut books) = (&candidate.examined, None);
        if candidate.is_entangled {
            books.insert(problem.books.clone()).leave(problem.task.state, &examined.tenant, (examined.cluster, examined.shard));
        }
        let (books, mut counts) = (books.as_ref().unwrap_or(&problem.books), BTreeMap::<&str, u32>::new());
        let worse = crate::rules::migration::worse_targets(problem.task.state, &examined.tenant);
        for (cluster, site) in books.ledger().sites().filter(|(cluster, _)| *cluster != examined.cluster) {
            let cause = match (problem.task.exclusion(cluster, site), books.admit(problem.task.state, &examined.tenant.spec, cluster)) {
                (Some(exclusion), _) => exclusion,
                (None, Err(refusal)) => Cause::of(&refusal).describe(),
                (None, Ok(_)) if problem.is_too_late(candidate, cluster.row()) => "in a pool that is filled later",
                (None, Ok(_)) if worse.contains(&cluster) => "in which its hostnames would lose their routes or HTTPS",
                (None, Ok(_)) if examined.avoided.contains(&cluster) => "that it must avoid",
                (None, Ok(_)) if problem.task.calendar.wait(&examined.tenant, examined.cluster, cluster).is_none() => {
                    "whose maintenance windows are never open together with those of the tenant, its cluster and the policy"
                }
                (None, Ok(_)) => "as full as this plan may make them",
            };
            *counts.entry(cause).or_default() += 1;
        }
        let mut counts: Vec<_> = counts.into_iter().collect();
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let causes: Vec<String> = counts.into_iter().map(|(cause, count)| format!("{count} {cause}")).collect();
        let text = if causes.is_empty() { "there is no other cluster".to_owned() } else { causes.join(", ") };
        self.refusals.insert(key, text.clone());
        text
    }
}
