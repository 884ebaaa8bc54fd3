//! Finds the tenants of draining clusters, and the sleepers of overfull clusters, for which only rented clusters can have room.

use std::collections::BTreeSet;

use super::buy;
use super::draft::{Draft, Limits, REPORT_DELAY, could_take, pattern};
use super::pass::MAX_WAITING;
use crate::decide::WorkingCopy;
use crate::decide::target::close;
use crate::ledger::Ledger;
use crate::model::migration::{AbortCause, Side};
use crate::model::plan::RebalancerMode;
use crate::model::shared_storage::Way;
use crate::model::sleep::Tally;
use crate::model::{EventKind, FeatureLevel, Millis, Name, Phase, Share, Tenant, TenantId, TenantSpec, Timestamp};
use crate::rules::conflict::{Engagement, Operation, is_prevented_by};
use crate::rules::group::{Trial, as_one_tenant, groups_of, may_have_companions};
use crate::rules::maintenance::Schedule;
use crate::rules::migration::check_movable;
use crate::rules::shared_storage::way_of_next_move;
use crate::rules::sleep::too_many_awake;
use crate::schedule::{self, PlacementCache};
use crate::state::State;

/// Room is rented at most this long before a tenant's maintenance windows open: longer than the usual lead time of a cluster.
const RENT_AHEAD: Millis = Millis::from_secs(3600);

/// A tenant, or tenants that must stay together, without room in own clusters.
pub(super) struct Demand {
    tenants: Vec<TenantId>,
    /// What a rented cluster must take.
    pub(super) spec: TenantSpec,
}

impl WorkingCopy {
    /// The demand of all drains that are not stopped, and of the clusters in which too many sleepers are awake.
    pub(super) fn drained_without_room(&self, state: &State, ledger: &Ledger, now: Timestamp) -> Vec<Demand> {
        let drained = state.drains().filter(|(_, drain)| !drain.is_stopped).flat_map(|(cluster, _)| {
            let is_due = move |tenant: &Tenant| match Schedule::of(state, Some(tenant), &[cluster]).check(now) {
                Ok(()) => true,
                Err(closed) => closed.opens_in.is_some_and(|time| time <= RENT_AHEAD),
            };
            let is_here = move |tenant: &Tenant| tenant.is_served_by(cluster);
            state.tenants_of_cluster(cluster).filter(move |tenant| is_here(tenant) && is_due(tenant))
        });
        self.demand_of(state, ledger, drained.chain(surplus_sleepers(state)), None, MAX_WAITING)
    }

    /// The tenants for which a drain rents room, among `tenants` that find none now. Also returns messages about what is rented, or why not.
    pub(in crate::decide) fn forecast_renting(
        &self,
        state: &State,
        tenants: Vec<Tenant>,
        way: Option<Way>,
    ) -> (BTreeSet<TenantId>, Vec<String>) {
        let (now, residents) = (state.time(), self.proposed.combined_with(state));
        let sources: BTreeSet<_> = tenants.iter().filter_map(|tenant| tenant.phase.binding()).map(|binding| binding.cluster).collect();
        let demands = self.demand_of(state, &self.ledger, tenants.into_iter(), way, usize::MAX);
        if demands.is_empty() {
            return Default::default();
        }
        let mut draft = Draft::new(state, &self.ledger, &residents, now);
        // Before the drain has begun, its cluster is not cordoned yet.
        sources.into_iter().for_each(|source| draft.cordon(source));
        let unserved = buy::serve(&mut draft, demands.iter().map(|demand| &demand.spec).collect(), Limits::Apply);
        let served = demands.iter().filter(|demand| !unserved.iter().any(|spec| std::ptr::eq(*spec, &demand.spec)));
        let mut served: BTreeSet<TenantId> = served.flat_map(|demand| demand.tenants.iter().copied()).collect();
        let added = state.clouds().map(|(pool, _)| (pool, draft.added(pool))).filter(|(_, added)| added.nodes > 0);
        let purchases: Vec<String> =
            added.map(|(pool, added)| format!("pool {pool} (new nodes: {}, new clusters: {})", added.nodes, added.clusters)).collect();
        // A cluster that has been ready for long and still does not take the tenants will not take them later either.
        let is_on_its_way =
            state.orders().any(|order| order.is_active() && (order.waits_since.is_some() || now.since(order.arrived_at) < REPORT_DELAY));
        if purchases.is_empty() && !is_on_its_way {
            served.clear();
        }
        let tenants = if served.len() == 1 { "1 tenant".to_owned() } else { format!("{} tenants", served.len()) };
        let rented = (!served.is_empty()).then(|| match purchases.as_slice() {
            [] => format!("rented room for {tenants} is on its way; see `roadstead get orders`"),
            _ => format!("room for {tenants} is rented in {}", purchases.join(" and ")),
        });
        let shortages = buy::shortages(&draft, &unserved).into_iter();
        let shortages = shortages.map(|(pool, (obstacle, _))| format!("no further room is rented: pool {pool} {}", obstacle.describe()));
        (served, rented.into_iter().chain(shortages).collect())
    }

    /// Fills the own clusters with at most `limit` of the tenants, in a copy of the ledger. Returns the tenants that are left over.
    fn demand_of(
        &self,
        state: &State,
        ledger: &Ledger,
        tenants: impl Iterator<Item = Tenant>,
        way: Option<Way>,
        limit: usize,
    ) -> Vec<Demand> {
        let patterns: Vec<_> = state.clouds().map(|(pool, cloud)| pattern(pool, cloud)).collect();
        if state.level() < FeatureLevel::COMPLETE_DRAINS || patterns.is_empty() {
            return Vec::new();
        }
        let may_use_rented = |tenant: &Tenant| could_take(&patterns, &tenant.spec) && needs_only_room(state, tenant, way);
        let tenants: Vec<Tenant> =
            tenants.filter(|tenant| !self.holds.contains_key(&tenant.id) && may_use_rented(tenant)).take(limit).collect();
        if tenants.is_empty() {
            return Vec::new();
        }
        let (mut ledger, mut cache, residents) = (ledger.clone(), PlacementCache::default(), self.proposed.combined_with(state));
        let sources: BTreeSet<_> = tenants.iter().filter_map(|tenant| tenant.phase.binding()).map(|binding| binding.cluster).collect();
        let unusable =
            state.clusters().filter(|it| it.rented.is_some() || sources.contains(&it.id) || state.move_obstacle(it.id).is_some());
        unusable.for_each(|cluster| close(&mut ledger, state, cluster));
        let (mut demands, mut seen) = (Vec::new(), BTreeSet::new());
        for tenant in &tenants {
            if !seen.insert(tenant.id) {
                continue;
            }
            if let Ok(placement) = schedule::place(&mut cache, &ledger, &residents, &tenant.spec) {
                ledger.add(&tenant.spec, Share::Full, placement.cluster, placement.shard);
                state.shift_share(&mut ledger, tenant, placement.cluster, Tally::plus);
                continue;
            }
            let neighbours = tenants.iter().filter(|other| !seen.contains(&other.id));
            let Some(group) = may_have_companions(state, &tenant.spec).then(|| groups_of(tenant, neighbours).pop()).flatten() else {
                demands.push(Demand { tenants: vec![tenant.id], spec: tenant.spec.clone() });
                continue;
            };
            seen.extend(group.iter().map(|member| member.id));
            if Schedule::of_group(state, &group, &[]).conflict(state.time()).is_some() {
                continue;
            }
            let trial = Trial::new(state, ledger.clone(), &residents, &group);
            match state.clusters().find_map(|cluster| Some((cluster.id, trial.fit(cluster.id).ok()?))) {
                Some((cluster, shards)) => {
                    for (member, shard) in shards {
                        ledger.add(&group[member].spec, Share::Full, cluster, shard);
                        state.shift_share(&mut ledger, &group[member], cluster, Tally::plus);
                    }
                }
                None => {
                    // Under a member's name, the terms of the other members would keep the group out of every rented cluster.
                    let spec = TenantSpec { name: Name::new("drained-group").expect("a legal name"), ..as_one_tenant(&group) };
                    demands.push(Demand { tenants: group.iter().map(|member| member.id).collect(), spec });
                }
            }
        }
        demands
    }
}

/// The sleepers that the rebalancer would move out of own clusters in which too many are awake: enough to cover the excess. Without the
/// rebalancer, no sleeper would use the rented room.
pub(in crate::decide) fn surplus_sleepers(state: &State) -> Vec<Tenant> {
    let (ledger, mut surplus) = (state.ledger(), Vec::new());
    let own = state.clusters().filter(|it| state.plan_policy().rebalancer.mode == RebalancerMode::Apply && it.rented.is_none());
    for cluster in own.filter(|it| !it.spec.draining).map(|it| it.id).filter(|id| too_many_awake(state, *id).is_some()) {
        let is_leaving = |tenant: &Tenant| matches!(tenant.phase, Phase::Moving(moving) if moving.source.cluster == cluster);
        let (leaving, staying): (Vec<_>, Vec<_>) = state.tenants_of_cluster(cluster).partition(|it| is_leaving(it) || it.spec.is_spare());
        let mut used = leaving.iter().fold(ledger.used(cluster), |used, tenant| used.saturating_sub(tenant.spec.requests.total));
        for tenant in staying.into_iter().filter(|tenant| !state.is_awake(tenant) && !tenant.phase.is_deleted()) {
            if !used.exceeds(ledger.limit(cluster)) {
                break;
            }
            used = used.saturating_sub(tenant.spec.requests.total);
            surplus.push(tenant);
        }
    }
    surplus
}

/// Whether a drain could copy a tenant to a new cluster.
fn needs_only_room(state: &State, tenant: &Tenant, way: Option<Way>) -> bool {
    let Ok(source) = check_movable(state, tenant) else { return false };
    let takes_part =
        state.cluster_by_id(source.cluster).is_some_and(|cluster| !cluster.silent) && state.move_obstacle(source.cluster).is_none();
    // A drain leaves every queued move to the queue, but a move without a target can use the rented room too.
    let has_target = state.queued_move(tenant.id).is_some_and(|queued| queued.to.is_some());
    // Without this check, a tenant that can never move would cause a purchase for each attempt.
    let is_obstructed = || {
        let mut kinds = state.events_of(tenant.id).0.into_iter().map(|event| event.kind);
        let last_end = kinds.rfind(|kind| matches!(kind, EventKind::RolledBack { .. } | EventKind::Switched { .. }));
        matches!(last_end, Some(EventKind::RolledBack { cause: AbortCause::Obstacle { side: Side::Source, .. }, .. }))
    };
    takes_part
        && !has_target
        && !is_prevented_by(state, tenant, Operation::Drain, Engagement::HeldByTrouble)
        && way.unwrap_or_else(|| way_of_next_move(state, tenant)) != Way::Reattach
        && !is_obstructed()
}
