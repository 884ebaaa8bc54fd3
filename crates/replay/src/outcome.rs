//! What a replay measures. Money is in millionths of the currency.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::apply::Change;
use roadstead_core::model::capacity::{Month, Obstacle, WaitingGoal};
use roadstead_core::model::{Cluster, Millis, Name, Phase, Tenant, TenantId, Timestamp};
use roadstead_core::rules::capacity::bills;
use roadstead_core::state::State;

/// The waits of the tenants that arrive during the replay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    pub arrivals: u64,
    /// The arrivals from [`Outcome::own_full_at`] on.
    pub arrivals_when_full: u64,
    /// The shortest time in any goal that a pool has had during the replay, or the default.
    pub longer_than: Millis,
    /// Tenants that waited for longer than that, or were refused.
    pub waited: u64,
    pub longest: Millis,
    /// Tenants that the service has refused, because of a quota or a full queue.
    pub refused: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterOutcome {
    pub pool: String,
    pub rented_at: Option<Timestamp>,
    pub released_at: Option<Timestamp>,
    /// When a tenant first left no room for another of its size. A rented cluster counts with its most nodes.
    pub full_at: Option<Timestamp>,
    pub most_tenants: u32,
}

/// The fleet at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    pub at: Timestamp,
    /// Tenants in own clusters, in rented clusters, and without a place.
    pub own: u64,
    pub rented: u64,
    pub pending: u64,
    pub nodes: u64,
    /// Sums since the start.
    pub waited: u64,
    pub bill: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    pub waits: Waits,
    /// When a tenant first found no room in own clusters.
    pub own_full_at: Option<Timestamp>,
    /// The periods in which rented clusters had tenants. The last one may not have ended.
    pub spills: Vec<(Timestamp, Option<Timestamp>)>,
    /// How often each tenant has moved, if at all.
    pub moves: BTreeMap<TenantId, u32>,
    pub clusters: BTreeMap<Name, ClusterOutcome>,
    /// Empty if no pool rents.
    pub currency: String,
    /// The bill of each month and pool.
    pub bills: BTreeMap<(Month, Name), u64>,
    /// The highest rent per hour of all pools together.
    pub peak_rent: u64,
    /// Why pools have not rented what was needed, and which limits they have crossed, for people.
    pub warnings: BTreeSet<String>,
    pub samples: Vec<Sample>,
}

/// Follows a replay. Nothing counts that happens before `start`.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    outcome: Outcome,
    start: Timestamp,
    /// Tenants that are not deleted: in own clusters, and in rented ones.
    placed: [u64; 2],
    earlier_bills: BTreeMap<(Month, Name), u64>,
    obstacles: Vec<(Name, Obstacle)>,
    /// The end and the length of each wait. They are counted at the end, because a later goal may be stricter.
    waits: Vec<(Timestamp, Millis)>,
    longer_than: Option<Millis>,
    /// Tenants that were deleted while they waited.
    never_placed: u64,
}

impl Meter {
    pub(crate) fn new(start: Timestamp) -> Self {
        Self { start, ..Self::default() }
    }

    pub(crate) fn begin(&mut self, state: &State) {
        self.earlier_bills = totals(state, self.start).collect();
        self.outcome.moves.clear();
        if state.pending_count() > 0 {
            self.outcome.warnings.insert(format!("tenants that exist at the start and have no place then: {}", state.pending_count()));
        }
    }

    pub(crate) fn count_arrival(&mut self, is_refused: bool, now: Timestamp) {
        let waits = &mut self.outcome.waits;
        waits.refused += u64::from(is_refused);
        if now >= self.start {
            waits.arrivals += 1;
            waits.arrivals_when_full += u64::from(is_refused || self.outcome.own_full_at.is_some());
            waits.waited += u64::from(is_refused);
        }
    }

    pub(crate) fn follow(&mut self, state: &State, change: &Change, now: Timestamp) {
        let now = now.max(self.start);
        match change {
            Change::Tenant { before, after, .. } => self.follow_tenant(state, before.as_deref(), after.as_deref(), now),
            Change::Cluster { before: None, after: Some(cluster) } => {
                self.cluster(cluster).rented_at = state.order(cluster.spec.name.as_str()).map(|_| now)
            }
            Change::Cluster { before: Some(cluster), after: None } => self.cluster(cluster).released_at = Some(now),
            Change::Cluster { .. } | Change::Pool { .. } | Change::Class { .. } | Change::Policy { .. } => {}
        }
    }

    fn follow_tenant(&mut self, state: &State, before: Option<&Tenant>, after: Option<&Tenant>, now: Timestamp) {
        let is_pending = after.is_some_and(|it| matches!(it.phase, Phase::Pending { .. }));
        if let Some(before) = before.filter(|_| !is_pending) {
            self.end_wait(before, now);
            self.never_placed += u64::from(after.is_none() && matches!(before.phase, Phase::Pending { .. }));
        }
        let home = |tenant: Option<&Tenant>| state.cluster_by_id(tenant.filter(|it| !it.phase.is_deleted())?.phase.binding()?.cluster);
        let (from, to) = (home(before), home(after));
        if is_pending || to.is_some_and(|cluster| cluster.rented.is_some()) {
            self.outcome.own_full_at.get_or_insert(now);
        }
        if from.map(|it| it.id) == to.map(|it| it.id) {
            return;
        }
        if let Some(from) = from {
            self.placed[usize::from(from.rented.is_some())] -= 1;
        }
        if let Some((to, tenant)) = to.zip(after) {
            self.placed[usize::from(to.rented.is_some())] += 1;
            if from.is_some() {
                *self.outcome.moves.entry(tenant.id).or_default() += 1;
            }
            let known = self.cluster(to);
            known.most_tenants = known.most_tenants.max(state.ledger().tenants(to.id));
            known.full_at = known.full_at.or(is_full(state, to, tenant).then_some(now));
        }
        match (self.outcome.spills.last_mut(), self.placed[1]) {
            (Some((_, end @ None)), 0) => *end = Some(now),
            (None | Some((_, Some(_))), 1..) => self.outcome.spills.push((now, None)),
            _ => {}
        }
    }

    fn end_wait(&mut self, tenant: &Tenant, now: Timestamp) {
        if let Phase::Pending { since } = tenant.phase
            && since >= self.start
        {
            self.waits.push((now, now.since(since)));
        }
    }

    /// Adds the long waits to the refusals, which were counted at once. A wait that the `end` of the replay cuts off counts as long.
    fn count_waits(&mut self, end: Timestamp) {
        let Outcome { waits, samples, .. } = &mut self.outcome;
        waits.longer_than = self.longer_than.unwrap_or(WaitingGoal::default().longer_than);
        waits.longest = self.waits.iter().map(|(_, length)| *length).max().unwrap_or_default();
        self.waits.retain(|(at, length)| *length > waits.longer_than || *at == end);
        waits.waited += self.waits.len() as u64;
        for sample in samples {
            sample.waited += self.waits.partition_point(|(end, _)| *end <= sample.at) as u64;
        }
    }

    fn cluster(&mut self, cluster: &Cluster) -> &mut ClusterOutcome {
        let new = || ClusterOutcome { pool: cluster.spec.pool.to_string(), ..ClusterOutcome::default() };
        self.outcome.clusters.entry(cluster.spec.name.clone()).or_insert_with(new)
    }

    pub(crate) fn follow_pools(&mut self, state: &State) {
        let goals = state.clouds().filter_map(|(_, cloud)| Some(cloud.waiting?.longer_than));
        self.longer_than = goals.chain(self.longer_than).min();
        self.outcome.peak_rent = self.outcome.peak_rent.max(state.clouds().map(|(pool, _)| state.account(pool).rent.total()).sum());
        for found in state.shortages().map(|(pool, shortage)| (pool.clone(), shortage.obstacle)) {
            if !self.obstacles.contains(&found) {
                self.obstacles.push(found);
            }
        }
    }

    pub(crate) fn sample(&mut self, state: &State, at: Timestamp) {
        let outcome = &mut self.outcome;
        for (key, total) in totals(state, at).filter(|((month, _), _)| month.end() > self.start) {
            if state.cloud(&key.1).and_then(|cloud| cloud.limit.month).is_some_and(|limit| total > limit && key.0 == Month::of(at)) {
                outcome.warnings.insert(format!("pool {} has crossed its spending limit in {}", key.1, key.0));
            }
            let earlier = self.earlier_bills.get(&key).copied().unwrap_or(0);
            outcome.bills.insert(key, total.saturating_sub(earlier));
        }
        let ([own, rented], pending) = (self.placed, state.pending_count() as u64);
        let nodes = state.orders().filter_map(|order| order.billed_nodes()).map(u64::from).sum();
        outcome.samples.push(Sample { at, own, rented, pending, nodes, waited: outcome.waits.waited, bill: outcome.bills.values().sum() });
    }

    pub(crate) fn finish(mut self, state: &State, now: Timestamp) -> Outcome {
        state.pending_tenants().for_each(|tenant| self.end_wait(tenant, now));
        self.sample(state, now);
        self.count_waits(now);
        if self.never_placed > 0 {
            self.outcome.warnings.insert(format!("tenants that were deleted before they got a place: {}", self.never_placed));
        }
        self.outcome.warnings.extend(self.obstacles.iter().map(|(pool, obstacle)| match obstacle {
            Obstacle::Failure => format!("pool {pool} has given up orders; raise giveUpAfter above its lead times"),
            Obstacle::HourLimit | Obstacle::MonthLimit | Obstacle::Quota | Obstacle::ForecastOnly => {
                format!("pool {pool} {}", obstacle.describe())
            }
        }));
        Outcome { currency: state.clouds().next().map(|(_, cloud)| cloud.prices.currency.clone()).unwrap_or_default(), ..self.outcome }
    }
}

fn is_full(state: &State, cluster: &Cluster, tenant: &Tenant) -> bool {
    let (ledger, order) = (state.ledger(), state.order(cluster.spec.name.as_str()));
    let may_grow = order.is_some_and(|order| state.cloud(&order.pool).is_some_and(|cloud| order.ready_nodes() < cloud.max_nodes));
    let lacks_room = ledger.used(cluster.id).saturating_add(tenant.spec.requests.total).exceeds(ledger.limit(cluster.id));
    ledger.tenants(cluster.id) >= cluster.spec.tenant_cap.min(cluster.spec.shard_cap.saturating_mul(cluster.spec.max_shards.into()))
        || lacks_room && !may_grow
}

fn totals(state: &State, now: Timestamp) -> impl Iterator<Item = ((Month, Name), u64)> {
    state.clouds().flat_map(move |(pool, _)| bills(state, pool, now).into_iter().map(|bill| ((bill.month, pool.clone()), bill.total())))
}
