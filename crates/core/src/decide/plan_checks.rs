//! Checks a move of a plan again before it begins: whether it is its turn, and whether its assumptions still hold.
//!
//! A move waits for anything that passes by itself or is unknown: limits, windows, silent clusters, room that a leaving tenant still holds.
//! A move is skipped if the fleet has changed in a way that the plan did not expect.
//!
//! No operator watches a plan that the leader has applied. If such a plan waited for ever, so would all later plans for its clusters. So its
//! moves are also skipped if a cluster of the plan is silent, or if their windows are never open together.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use super::group::{Members, routes};
use super::move_counts::{MoveCounts, Route};
use super::move_forecast::missing;
use super::target::Target;
use super::{LimitReached, WorkingCopy};
use crate::model::plan::{MAX_TEXT_BYTES, Move, MoveState, Plan, Purpose, Run};
use crate::model::{
    AffinityKind, AffinityTarget, ClusterId, Epoch, Name, Owner, Phase, Rejection, Tenant, TenantId, Timestamp, one_line, place_in,
};
use crate::rules::capacity::{Egress, Overdraft, check_planned_egress};
use crate::rules::conflict::{Operation, first_conflict};
use crate::rules::group::{groups_of, may_have_companions};
use crate::rules::maintenance::{Closed, Schedule};
use crate::rules::migration::{avoided_targets, blocked_targets, check_movable, copy_cost, fallback, has_data, last_failed_start, loss_in};
use crate::rules::plan::{Proof, group_conflicts, proof, refutation, trials};
use crate::rules::shared_storage::way_of_next_move;
use crate::sabotage::{self, Fault};
use crate::schedule::Cause;
use crate::state::State;

/// What a move waits for. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Wait {
    #[error("it waits for move {}", .0 + 1)]
    Move(u32),
    #[error("it waits until the moves before it have ended")]
    Wave,
    #[error("it waits until the canary {0} is ready again; `roadstead describe tenant {0}` shows its trouble")]
    Canary(Name),
    #[error("no moved tenant runs in its target yet, so the tenants move one at a time")]
    Proof,
    #[error("it is stopped, so it waits until tenant {0} has shown that their class starts in the target")]
    Sibling(Name),
    #[error(transparent)]
    Limit(LimitReached),
    #[error("the limit for concurrent moves of its owner is reached (plans.movesPerOwner: {0})")]
    OwnerLimit(u32),
    #[error(transparent)]
    Window(Closed),
    #[error("the agent of cluster {0} does not report")]
    Silent(Name),
    #[error("another change of the tenant is in progress")]
    OtherChange,
    #[error("it waits until the soak time of its previous move has ended")]
    OwnSoak,
    #[error("it needs room in {0} that moved tenants keep until their soak time ends; `roadstead migration finish` ends it early")]
    Room(Name),
    #[error("it waits until spares have given up their room")]
    Spares,
    #[error("{0}; raise the limit, or wait for the next month")]
    Egress(Overdraft),
}

/// Why a move does not begin now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// The move may begin in the next pass.
    Later(Wait),
    /// The move will probably wait for minutes or hours, so the leader need not check it in every pass.
    MuchLater(Wait),
    /// The move is skipped. The text says what has changed.
    Never(String),
}

fn never<T>(what: impl AsRef<str>) -> Result<T, Turn> {
    Err(Turn::Never(one_line(what.as_ref(), MAX_TEXT_BYTES)))
}

/// A running plan during one pass.
pub(super) struct Progress<'a> {
    state: &'a State,
    plan: &'a Plan,
    run: &'a Run,
    now: Timestamp,
    /// The lowest wave with a move that has not ended.
    wave: u32,
    /// Moves in progress by owner, including the moves that this pass began.
    owners: BTreeMap<Owner, u32>,
    /// The sources of the moves that this pass began.
    sources: Vec<ClusterId>,
    /// Whether the leader has applied the plan.
    is_automatic: bool,
    /// A cluster of the plan that is silent.
    silent: Option<&'a Name>,
    /// The egress of the moves in progress. It lacks the moves that this pass began, but [`crate::apply`] counts those too.
    unbilled: Egress,
    proof: Proof,
    /// Computed when the first possible member of a group is checked.
    group_conflicts: OnceCell<BTreeMap<TenantId, Closed>>,
    /// See [`trials`]. Computed when the first stopped tenant is checked.
    trials: OnceCell<BTreeMap<(ClusterId, Name), Name>>,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(state: &'a State, plan: &'a Plan, run: &'a Run, owners: BTreeMap<Owner, u32>, now: Timestamp) -> Self {
        let open = plan.moves.iter().zip(&run.moves).filter(|(_, state)| state.is_open());
        let wave = open.map(|(planned, _)| planned.wave).min().unwrap_or(0);
        let is_automatic = run.is_automatic();
        let silent = plan.clusters.iter().find(|outlook| state.cluster_by_id(outlook.id).is_some_and(|cluster| cluster.silent));
        let (silent, unbilled) = (silent.map(|outlook| &outlook.name), Egress::default().with_moves_in_progress(state));
        Self {
            state,
            plan,
            run,
            now,
            wave,
            owners,
            sources: Vec::new(),
            is_automatic,
            silent,
            unbilled,
            proof: proof(state, plan, run),
            group_conflicts: OnceCell::new(),
            trials: OnceCell::new(),
        }
    }

    /// Counts a move that begins in this pass.
    pub(super) fn count(&mut self, owner: &Owner, source: ClusterId) {
        *self.owners.entry(owner.clone()).or_default() += 1;
        self.sources.push(source);
    }

    /// Makes all checks that need no search for a place, the cheapest first. Returns the tenant.
    pub(crate) fn check(&self, planned: &Move, counts: &MoveCounts<'_>) -> Result<Tenant, Turn> {
        if let Some(cluster) = self.silent.filter(|_| self.is_automatic) {
            return never(format!("the agent of cluster {cluster} does not report; the next plan leaves this cluster out"));
        }
        self.check_order(planned)?;
        self.check_clusters(planned)?;
        // A failover copies nothing, and its tenants are down already.
        if self.plan.purpose.is_failover() {
            return self.check_tenant(planned).and_then(|tenant| self.check_loss(planned, tenant));
        }
        self.check_limits(planned, counts)?;
        let tenant = self.check_tenant(planned)?;
        self.check_proof(planned, &tenant)?;
        if let Some((_, why)) = avoided_targets(self.state, &tenant.spec.class).find(|(cluster, _)| *cluster == planned.target) {
            return never(why);
        }
        if let Some(why) = self.state.cluster_by_id(planned.target).and_then(|target| loss_in(self.state, &tenant, target)) {
            return never(why);
        }
        self.check_siblings(planned, &tenant)?;
        self.check_cost(planned, &tenant)?;
        self.check_windows(planned, &tenant)?;
        self.check_egress(&tenant, (planned.source, planned.target), &self.unbilled)?;
        Ok(tenant)
    }

    fn check_proof(&self, planned: &Move, tenant: &Tenant) -> Result<(), Turn> {
        let is_trying = || !self.sources.is_empty() || self.run.moves.contains(&MoveState::Moving);
        match &self.proof {
            _ if planned.is_canary => Ok(()),
            Proof::Refuted(canary) => never(refutation(canary)),
            Proof::Awaited(canary) => Err(Turn::Later(Wait::Canary(canary.clone()))),
            Proof::Missing if self.state.is_awake(tenant) && is_trying() => Err(Turn::Later(Wait::Proof)),
            Proof::Missing | Proof::Given => Ok(()),
        }
    }

    /// A stopped tenant cannot return from a target in which it would not start. So an automatic plan goes by the running tenants of its class.
    fn check_siblings(&self, planned: &Move, tenant: &Tenant) -> Result<(), Turn> {
        // A member of a group must not wait for another member.
        if !self.is_automatic || self.state.is_awake(tenant) || may_have_companions(self.state, &tenant.spec) {
            return Ok(());
        }
        let key = (planned.target, tenant.spec.class.clone());
        if let Some(failed) = last_failed_start(self.state, &key) {
            return never(format!("it is stopped, and tenant {failed} of its class did not start in the target"));
        }
        let trying = self.trials.get_or_init(|| trials(self.state, self.plan, self.run, self.wave)).get(&key);
        trying.map_or(Ok(()), |sibling| Err(Turn::Later(Wait::Sibling(sibling.clone()))))
    }

    fn check_egress(&self, tenant: &Tenant, clusters: (ClusterId, ClusterId), unbilled: &Egress) -> Result<(), Turn> {
        let Err(overdraft) = check_planned_egress(self.state, tenant, clusters, unbilled, self.now) else { return Ok(()) };
        if self.is_automatic { never(overdraft.to_string()) } else { Err(Turn::MuchLater(Wait::Egress(overdraft))) }
    }

    fn check_windows(&self, planned: &Move, tenant: &Tenant) -> Result<(), Turn> {
        let conflicts = || self.group_conflicts.get_or_init(|| group_conflicts(self.state, self.plan, self.run, self.now));
        let of_group = may_have_companions(self.state, &tenant.spec).then(conflicts).and_then(|all| all.get(&tenant.id).cloned());
        match of_group.map_or_else(|| Schedule::of(self.state, Some(tenant), &[planned.source, planned.target]).check(self.now), Err) {
            Ok(()) => Ok(()),
            Err(closed) if closed.opens_in.is_none() && self.is_automatic => never(closed.to_string()),
            Err(closed) => Err(Turn::MuchLater(Wait::Window(closed))),
        }
    }

    fn check_order(&self, planned: &Move) -> Result<(), Turn> {
        if let Some(limit) =
            self.plan.limits.duration.filter(|limit| self.run.busy_time(self.now) > *limit && !sabotage::has(Fault::IgnoreTimeBudget))
        {
            return never(format!("the plan has used up its time budget of {limit}"));
        }
        for earlier in &planned.after {
            match self.run.moves[*earlier as usize] {
                MoveState::Done => {}
                MoveState::Waiting | MoveState::Moving => return Err(Turn::Later(Wait::Move(*earlier))),
                MoveState::Skipped(_) | MoveState::Failed(_) => {
                    let tenant = &self.plan.moves[*earlier as usize].tenant;
                    return never(format!("it depends on move {} of tenant {tenant}, which did not happen", earlier + 1));
                }
            }
        }
        if planned.wave > self.wave { Err(Turn::Later(Wait::Wave)) } else { Ok(()) }
    }

    fn check_clusters(&self, planned: &Move) -> Result<(), Turn> {
        for id in [planned.source, planned.target] {
            let Some(cluster) = self.state.cluster_by_id(id) else {
                return never(format!("cluster {} was deleted", self.plan.cluster_name(id)));
            };
            if cluster.silent && !(self.plan.purpose.is_failover() && id == planned.source) {
                return Err(Turn::Later(Wait::Silent(cluster.spec.name.clone())));
            }
        }
        match &self.plan.purpose {
            Purpose::Upgrade { version, .. } if !version.is_empty() && !self.state.has_version(planned.target, version) => {
                never(format!("{} no longer has version {version}", self.plan.cluster_name(planned.target)))
            }
            _ => Ok(()),
        }
    }

    fn check_limits(&self, planned: &Move, counts: &MoveCounts<'_>) -> Result<(), Turn> {
        let route = Route { source: planned.source, shard: planned.source_shard, target: planned.target };
        counts.check(route).map_err(|limit| Turn::Later(Wait::Limit(limit)))?;
        let limit = self.state.plan_policy().moves_per_owner;
        if self.owners.get(&planned.owner).is_some_and(|moves| *moves >= limit) && !sabotage::has(Fault::IgnoreOwnerLimit) {
            Err(Turn::Later(Wait::OwnerLimit(limit)))
        } else {
            Ok(())
        }
    }

    /// Checks that the tenant is where and what the plan assumes.
    fn check_tenant(&self, planned: &Move) -> Result<Tenant, Turn> {
        let Some(tenant) = self.state.tenant_by_id(planned.id) else { return never("the tenant was deleted") };
        let name = |id| self.state.cluster_name(id);
        let has_newer_place = |epoch: Epoch| epoch.incarnation > self.plan.revision.incarnation && !self.plan.purpose.is_failover();
        let check_free = |operation| first_conflict(self.state, &tenant, operation).map_or(Ok(()), never);
        // What would end even a failover comes first.
        check_free(Operation::Failover)?;
        match tenant.phase {
            // The move may have happened after the backup, and the tenant may have returned for a reason.
            Phase::Bound { binding, .. } if binding.cluster == planned.source && has_newer_place(binding.epoch) => {
                return never("the tenant has been moved or bound again since the restored backup");
            }
            Phase::Bound { binding, .. } if binding.cluster == planned.source => {}
            Phase::Bound { binding, .. } => return never(format!("the tenant is in {} now", name(binding.cluster))),
            Phase::Moving(moving) if moving.target.cluster == planned.source && self.may_move_on(&tenant) => {
                if has_newer_place(moving.target.epoch) {
                    return never("the tenant has been moved or bound again since the restored backup");
                }
            }
            Phase::Moving(moving) if !moving.stage.is_counted() && moving.serving().cluster == planned.source => {
                // A migration never ends without the lost cluster.
                if self.plan.purpose.is_failover() {
                    return never("the tenant's last move has not ended; it gets a place when the cluster is forgotten");
                }
                return Err(Turn::MuchLater(Wait::OwnSoak));
            }
            Phase::Moving(moving) => return never(format!("another request moves the tenant to {}", name(moving.target.cluster))),
            Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => {}
        }
        if !self.plan.purpose.is_failover() {
            check_free(Operation::PlannedMove)?;
        }
        if let Some(pin) = tenant.spec.constraints.cluster.as_ref().filter(|pin| pin.as_str() != name(planned.target)) {
            return never(format!("the tenant is pinned to {pin} now"));
        }
        if tenant.spec.requests.total.exceeds(planned.requests.total) {
            return never("the tenant requests more than when the plan was made");
        }
        let blocked = blocked_targets(self.state, &tenant, way_of_next_move(self.state, &tenant));
        if let Some((_, why)) = blocked.iter().find(|(cluster, _)| *cluster == planned.target).filter(|_| !self.plan.purpose.is_failover())
        {
            if tenant.old_copy_in(planned.target).is_some_and(|copy| copy.only_forwards()) {
                return never(format!("its old copy in {} {why}", name(planned.target)));
            }
            return Err(Turn::MuchLater(Wait::OwnSoak));
        }
        Ok(tenant)
    }

    /// Whether a tenant whose last migration has not ended can begin a move of this plan.
    fn may_move_on(&self, tenant: &Tenant) -> bool {
        !self.plan.purpose.is_failover() && check_movable(self.state, tenant).is_ok()
    }

    /// No move may cost more than planned, so the whole plan stays within its budgets for bytes and money.
    fn check_cost(&self, planned: &Move, tenant: &Tenant) -> Result<(), Turn> {
        let (bytes, price_micros) = copy_cost(self.state, tenant, planned.source, planned.target);
        if bytes > planned.bytes {
            return never(format!("the move would copy {bytes} bytes instead of {}", planned.bytes));
        }
        if price_micros > planned.price_micros {
            return never("the price of traffic between the two clusters has risen");
        }
        Ok(())
    }

    fn check_loss(&self, planned: &Move, tenant: Tenant) -> Result<Tenant, Turn> {
        if !has_data(self.state, &tenant, planned.source) {
            Ok(tenant)
        } else if fallback(self.state, &tenant, planned.source).is_some() {
            never("the tenant has an older copy, with which it starts when the cluster is forgotten")
        } else if self.run.restores() && self.state.recovery_point(tenant.id).is_some() {
            Ok(tenant)
        } else if !self.run.accepts_loss() && !sabotage::has(Fault::LoseDataUnasked) {
            never("the tenant has data only in the lost cluster, and the loss was not accepted")
        } else if self.plan.staying.iter().any(|listed| listed.id == tenant.id) {
            Ok(tenant)
        } else {
            never("the tenant has data in the lost cluster that the plan does not list")
        }
    }

    /// Finds the tenant's shard in the planned target, and the shards of the tenants that must move together with it.
    pub(super) fn find_places(
        &self,
        working: &WorkingCopy,
        planned: &Move,
        tenant: &Tenant,
        counts: &MoveCounts<'_>,
    ) -> Result<Members, Turn> {
        let alone = match self.find_place(working, planned, tenant) {
            Ok(target) => return Ok(vec![(tenant.clone(), target)]),
            Err(turn @ Turn::Later(_)) => return Err(turn),
            Err(turn) if !self.plan.purpose.moves_groups() || !may_have_companions(self.state, &tenant.spec) => return Err(turn),
            Err(turn) => turn,
        };
        let parallel =
            self.waiting().filter(|other| (other.source, other.target, other.wave) == (planned.source, planned.target, planned.wave));
        let moves: BTreeMap<_, _> = parallel.map(|other| (other.id, other)).collect();
        let candidates: Vec<Tenant> = moves.keys().filter_map(|id| self.state.tenant_by_id(*id)).collect();
        let groups = groups_of(tenant, candidates.iter());
        for member in groups.last().into_iter().flatten() {
            match self.check(moves[&member.id], counts) {
                Ok(_) if !working.holds.contains_key(&member.id) => {}
                // The other move is skipped in this pass. The next pass shows whether the rest of the group can move without it.
                Ok(_) | Err(Turn::Never(_)) => return Err(Turn::Later(Wait::OtherChange)),
                Err(turn) => return Err(turn),
            }
        }
        match working.find_any_group_target(self.state, groups, Some(planned.target), None, &[]) {
            None => Err(alone),
            Some(Ok(members)) => self.check_group(working, planned, members, counts),
            Some(Err(none)) if none.lacks_room && self.is_left_by(planned, |_| true) => {
                let target = self.state.cluster_by_id(planned.target);
                Err(target.map_or(alone, |target| Turn::MuchLater(Wait::Room(target.spec.name.clone()))))
            }
            Some(Err(none)) => never(none.why.problem()),
        }
    }

    /// Checks the limits that the members of a group reach only together.
    fn check_group(&self, working: &WorkingCopy, planned: &Move, members: Members, counts: &MoveCounts<'_>) -> Result<Members, Turn> {
        self.check_mark(working, planned.target, members.len() as u32)?;
        counts.check_all(&routes(&members)).map_err(|limit| Turn::Later(Wait::Limit(limit)))?;
        let mut unbilled = self.unbilled.clone();
        for (member, (_, route)) in &members {
            self.check_egress(member, (route.source, route.target), &unbilled)?;
            unbilled.add(self.state, member, route.source, route.target);
        }
        Ok(members)
    }

    /// Finds the tenant's shard in the planned target, if the tenant moves alone.
    fn find_place(&self, working: &WorkingCopy, planned: &Move, tenant: &Tenant) -> Result<Target, Turn> {
        if working.holds.contains_key(&tenant.id) {
            return Err(Turn::Later(Wait::OtherChange));
        }
        let Some((source, target)) = tenant.phase.binding().zip(self.state.cluster_by_id(planned.target)) else {
            return Err(Turn::Later(Wait::OtherChange));
        };
        let name = &target.spec.name;
        let found = if self.plan.purpose.is_failover() {
            working.find_new_home(self.state, tenant, source, planned.target)
        } else {
            working.find_target(self.state, tenant, Some(planned.target), None, &[])
        };
        match found {
            Ok(_) if planned.relieves_source && self.is_relieved(working, planned.source) => {
                never(format!("{} is no longer above its high-water mark", self.plan.cluster_name(planned.source)))
            }
            Ok(found) => self.check_mark(working, planned.target, 1).map(|()| found),
            Err(Rejection::Unplaceable { reason }) if self.will_have_room(planned, tenant, &reason) => {
                Err(Turn::MuchLater(Wait::Room(name.clone())))
            }
            Err(why @ Rejection::Unplaceable { .. }) => {
                let lacks = missing(self.state, working, tenant, source, Some(planned.target), &why);
                never(format!("{name} no longer takes the tenant: {}", lacks.join("; ")))
            }
            Err(why) => never(why.problem()),
        }
    }

    /// Checks that `more` tenants do not bring a target above its high-water mark, unless the plan foresees this.
    fn check_mark(&self, working: &WorkingCopy, target: ClusterId, more: u32) -> Result<(), Turn> {
        let Some((cluster, outlook)) = self.state.cluster_by_id(target).zip(self.plan.cluster(target)) else { return Ok(()) };
        let allowed = cluster.spec.high_water.max(outlook.tenants_after);
        let tenants = working.ledger.tenants(target);
        let staying = || tenants.saturating_sub(self.leaving(target) + self.waiting().filter(|it| it.source == target).count() as u32);
        if self.plan.purpose.is_optional() && tenants + more > allowed && staying() + more > allowed {
            return never(format!("{} has more tenants than the plan expects, and would exceed its high-water mark", cluster.spec.name));
        }
        Ok(())
    }

    /// Whether a source stays within its high-water mark even if no further tenant leaves it.
    fn is_relieved(&self, working: &WorkingCopy, source: ClusterId) -> bool {
        let Some(cluster) = self.state.cluster_by_id(source) else { return false };
        let left = self.leaving(source) + self.sources.iter().filter(|other| **other == source).count() as u32;
        let tenants = working.ledger.tenants(source) + self.waiting().filter(|planned| planned.target == source).count() as u32;
        tenants.saturating_sub(left) <= cluster.spec.high_water
    }

    /// The number of tenants that still count in a cluster although their migrations take them elsewhere.
    fn leaving(&self, cluster: ClusterId) -> u32 {
        self.state.tenants_of_cluster(cluster).filter(|tenant| is_leaving(tenant, cluster)).count() as u32
    }

    /// Whether the `reason` for which a move's target refuses a tenant may pass when moved tenants give up their room there.
    fn will_have_room(&self, planned: &Move, tenant: &Tenant, reason: &[u8]) -> bool {
        // The search was limited to the target, so no other cluster has one of these causes.
        let causes = Cause::all_in(reason);
        let is_in_the_way = |other: &Tenant| {
            causes.iter().any(|cause| match cause {
                Cause::Apart => avoids(tenant, other) || avoids(other, tenant),
                Cause::OwnerLimit => other.spec.owner == tenant.spec.owner,
                cause => cause.is_lack_of_room(),
            })
        };
        self.is_left_by(planned, is_in_the_way)
    }

    /// Whether a moved tenant that matches will give up room in the target of a move. A tenant with a place in a lost cluster does so only
    /// when the failover has ended, so the failover must not wait for that tenant.
    fn is_left_by(&self, planned: &Move, matches: impl Fn(&Tenant) -> bool) -> bool {
        let leaving = self.state.tenants_of_cluster(planned.target).filter(|tenant| is_leaving(tenant, planned.target));
        let left = self
            .state
            .tenants_with_old_copies()
            .filter(|tenant| tenant.old_copy_in(planned.target).is_some_and(|copy| !copy.only_forwards()));
        leaving
            .chain(left)
            .any(|tenant| matches(&tenant) && (!self.plan.purpose.is_failover() || place_in(&tenant, planned.source).is_none()))
    }

    /// The plan's waiting moves.
    fn waiting(&self) -> impl Iterator<Item = &'a Move> {
        self.plan.moves.iter().zip(&self.run.moves).filter(|(_, state)| **state == MoveState::Waiting).map(|(planned, _)| planned)
    }
}

/// Whether an `apart` term of a tenant names another tenant or its owner.
fn avoids(tenant: &Tenant, other: &Tenant) -> bool {
    tenant.spec.constraints.affinity.iter().filter(|term| term.kind == AffinityKind::Apart).any(|term| match &term.target {
        AffinityTarget::Tenant(name) | AffinityTarget::TenantOf(name, _) => *name == other.spec.name,
        AffinityTarget::Owner(owner) => *owner == other.spec.owner,
    })
}

fn is_leaving(tenant: &Tenant, cluster: ClusterId) -> bool {
    match tenant.phase {
        Phase::Moving(moving) if moving.stage.is_counted() => moving.source.cluster == cluster,
        Phase::Moving(moving) => moving.serving().cluster != cluster,
        Phase::Pending { .. } | Phase::Bound { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => false,
    }
}
