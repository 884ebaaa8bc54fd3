//! Searches for the target of one tenant's move, and reserves room there.

use super::WorkingCopy;
use super::move_counts::Route;
use super::working_copy::Counted;
use crate::ledger::Ledger;
use crate::model::migration::Side;
use crate::model::shared_storage::Way;
use crate::model::sleep::Tally;
use crate::model::{Binding, Cluster, ClusterId, FeatureLevel, Placement, Rejection, Share, Tenant, TenantSpec, place_in, places};
use crate::rules::group::{left_by_companions, may_have_companions};
use crate::rules::migration::{
    avoided_targets, blocked_targets, check_movable, excluded_targets, recent_obstacles, refused, worse_targets,
};
use crate::rules::plan::for_restart;
use crate::rules::shared_storage::way_of_next_move;
use crate::schedule::{self, Cause, PlacementCache, Reason};
use crate::state::State;

/// A place for a tenant outside of its present cluster, and the route of the move to that place.
pub(super) type Target = (Placement, Route);

impl WorkingCopy {
    /// Reserves a tenant's new place, and counts its move, until the command that begins the move is applied.
    pub(super) fn reserve_target(&mut self, state: &State, tenant: &Tenant, placement: &Placement, route: Route) {
        let reserved = Counted { spec: tenant.spec.clone(), share: Share::Full, cluster: placement.cluster, shard: placement.shard };
        // A tenant that moves back in its soak time still counts in full in its target.
        let held = place_in(tenant, placement.cluster).filter(|place| place.share == Share::Full);
        if held.is_none() {
            // A sleeper leaves room for the next sleeper, as it will when the command is applied.
            state.shift_share(&mut self.ledger, tenant, placement.cluster, Tally::plus);
        }
        self.hold(tenant.id, held.map(|place| Counted::in_place(tenant, place)), reserved);
        self.moves.proposed(tenant.id, route);
    }

    /// Checks whether a tenant can move now, and chooses its place: in the cluster `to`, or in the cluster that fits best, but never in one of
    /// the `closed` clusters. `way` is the way that the request names for the volumes, if any.
    pub(super) fn find_target(
        &self,
        state: &State,
        tenant: &Tenant,
        to: Option<ClusterId>,
        way: Option<Way>,
        closed: &[ClusterId],
    ) -> Result<Target, Rejection> {
        let (source, mut ledger) = self.prepare_search(state, tenant, to, way, closed)?;
        left_by_companions(state, tenant).into_iter().filter_map(|id| state.cluster_by_id(id)).for_each(|it| close(&mut ledger, state, it));
        let named = to.and_then(|to| state.cluster_by_id(to));
        if let Some(pin) = tenant.spec.constraints.cluster.as_ref().filter(|pin| named.is_some_and(|to| to.spec.name != **pin)) {
            return Err(refused(tenant, &format!("it is pinned to {pin}; change its `constraints.cluster` first")));
        }
        // An orphan of the tenant would abort the move. The reported orphans may be those of others, so their clusters are the last choice.
        let mut with_orphans = state.may_have_orphan_of(tenant.id).peekable();
        if to.is_none() && with_orphans.peek().is_some() {
            let mut others = ledger.clone();
            with_orphans.for_each(|cluster| close(&mut others, state, cluster));
            if let Ok(target) = self.place_elsewhere(state, &others, tenant, source, None) {
                return Ok(target);
            }
        }
        self.place_elsewhere(state, &ledger, tenant, source, to)
    }

    /// Checks whether a tenant can move now. Returns its present place, and a ledger without the tenant in which only possible targets are
    /// open.
    pub(super) fn prepare_search(
        &self,
        state: &State,
        tenant: &Tenant,
        to: Option<ClusterId>,
        way: Option<Way>,
        closed: &[ClusterId],
    ) -> Result<(Binding, Ledger), Rejection> {
        let source = check_movable(state, tenant)?;
        let name = |cluster| state.cluster_name(cluster).to_owned();
        if to == Some(source.cluster) {
            return Err(refused(tenant, &format!("it is in cluster {} already", name(source.cluster))));
        }
        if self.holds.contains_key(&tenant.id) {
            return Err(refused(tenant, "another change of the tenant is in progress; try again"));
        }
        if state.cluster_by_id(source.cluster).is_some_and(|cluster| cluster.silent) {
            return Err(refused(tenant, &format!("the agent of its cluster {} does not report", name(source.cluster))));
        }
        for cluster in [Some(source.cluster), to].into_iter().flatten() {
            if let Some(problem) = state.move_obstacle(cluster) {
                return Err(refused(tenant, &format!("cluster {} cannot take part: {problem}", name(cluster))));
            }
        }
        let way = way.unwrap_or_else(|| way_of_next_move(state, tenant));
        let mut excluded = excluded_targets(state, tenant, source.cluster, to, way)?;
        for (cluster, why) in blocked_targets(state, tenant, way) {
            if to == Some(cluster) {
                return Err(refused(tenant, &format!("its old copy in {} {why}", name(cluster))));
            }
            excluded.extend(state.cluster_by_id(cluster).map(|cluster| &**cluster));
        }
        let mut ledger = self.ledger_without(state, tenant, source.cluster, to);
        excluded.iter().for_each(|cluster| close(&mut ledger, state, cluster));
        closed.iter().filter_map(|id| state.cluster_by_id(*id)).for_each(|cluster| close(&mut ledger, state, cluster));
        Ok((source, ledger))
    }

    /// Chooses a shard in `target` for a tenant of a lost cluster. Nothing is copied, so neither cluster needs to support migrations.
    pub(super) fn find_new_home(&self, state: &State, tenant: &Tenant, source: Binding, target: ClusterId) -> Result<Target, Rejection> {
        // Proposals in flight may count other members of a group differently than their records do. `apply` checks the place again.
        let counted = if may_have_companions(state, &tenant.spec) { state.ledger() } else { &self.ledger };
        let (ledger, spec) = for_restart(state, counted.clone(), tenant, source.cluster);
        self.place_elsewhere(state, &ledger, &Tenant { spec, ..tenant.clone() }, source, Some(target))
    }

    /// A copy of the ledger for choosing a target, in which the tenant does not count. These clusters take no tenants in the copy: the
    /// tenant's present cluster, clusters that cannot take part in migrations, and, unless `to` names them, clusters that would serve its
    /// hostnames worse, or recently had an obstacle for this tenant or its class.
    pub(super) fn ledger_without(&self, state: &State, tenant: &Tenant, source: ClusterId, to: Option<ClusterId>) -> Ledger {
        let own = recent_obstacles(state, tenant.id).filter(|(side, _, _)| *side == Side::Target).map(|(_, cluster, _)| cluster);
        let failed = own.chain(avoided_targets(state, &tenant.spec.class).map(|(cluster, _)| cluster)).chain(worse_targets(state, tenant));
        let avoided: Vec<ClusterId> = failed.filter(|cluster| Some(*cluster) != to).chain([source]).collect();
        let mut ledger = self.ledger.clone();
        ledger.remove_places(&tenant.spec, &places(tenant));
        for cluster in state.clusters().filter(|cluster| avoided.contains(&cluster.id) || state.move_obstacle(cluster.id).is_some()) {
            close(&mut ledger, state, cluster);
        }
        ledger
    }

    /// A place outside of the tenant's present cluster. `ledger` must not count the tenant.
    pub(super) fn place_elsewhere(
        &self,
        state: &State,
        ledger: &Ledger,
        tenant: &Tenant,
        source: Binding,
        to: Option<ClusterId>,
    ) -> Result<Target, Rejection> {
        let mut spec = TenantSpec::clone(&tenant.spec);
        if let Some(to) = to.and_then(|to| state.cluster_by_id(to)) {
            let mut constraints = (*spec.constraints).clone();
            constraints.cluster = Some(to.spec.name.clone());
            spec.constraints = constraints.into();
        }
        let mut placement = schedule::place(&mut PlacementCache::default(), ledger, &self.proposed.combined_with(state), &spec)
            .map_err(|none| Rejection::Unplaceable { reason: name_avoided(state, ledger, &spec, none.reason) })?;
        placement.policy = state.policy().changed;
        let route = Route { source: source.cluster, shard: source.shard, target: placement.cluster };
        Ok((placement, route))
    }
}

/// Lets a cluster take no tenants in a copy of the ledger.
pub(super) fn close(ledger: &mut Ledger, state: &State, cluster: &Cluster) {
    let mut closed = cluster.clone();
    closed.spec.cordoned = true;
    ledger.put_cluster(&closed, state.pool(closed.spec.pool.as_str()).map(|pool| &**pool));
}

/// Corrects the reason of a search in `ledger`, which counts the clusters that [`close`] has closed as cordoned.
fn name_avoided(state: &State, ledger: &Ledger, spec: &TenantSpec, reason: Vec<u8>) -> Vec<u8> {
    let decoded = Reason::decode(&reason).filter(|_| state.level() >= FeatureLevel::CONSTRAINTS_IN_MOVES);
    let Some(Reason::Unplaceable { clusters, mut causes, closest }) = decoded else { return reason };
    let Some((_, cordoned)) = causes.iter_mut().find(|(cause, _)| *cause == Cause::Cordoned) else { return reason };
    let is_open = |id| state.cluster_by_id(id).is_some_and(|cluster| !cluster.spec.cordoned && !cluster.fenced);
    let closed = ledger.sites().filter(|(id, site)| site.spec.cordoned && is_open(*id));
    let avoided = closed.filter(|(_, site)| site.accepts(spec)).count();
    let avoided = (avoided as u32).min(*cordoned);
    *cordoned -= avoided;
    causes.push((Cause::Avoided, avoided));
    causes.retain(|(_, count)| *count > 0);
    Reason::Unplaceable { clusters, causes, closest }.encode()
}
