//! The simulated operator who sets limits and a maintenance window, and who makes, applies and controls plans.

use roadstead_core::decide::explain_moves;
use roadstead_core::decide::planning::{Order, make};
use roadstead_core::model::maintenance::{ClockLag, EVERY_DAY, WeeklyTime, WindowSpec};
use roadstead_core::model::plan::{Limits, Plan, PlanControl, PlanPolicy, PlanRequest, Purpose, Rebalancer, RebalancerMode, RunState};
use roadstead_core::model::sleep::FULL_SHARE;
use roadstead_core::model::{
    Ask, EgressPrice, Millis, MovePolicy, MovesAtOnce, Name, PoolKind, PoolPolicy, PoolSpec, ShardId, Window, waits_for_next_month,
};
use roadstead_core::state::State;

use super::{ORIGIN_MS, World};
use crate::cluster::Cluster;
use crate::fleet;
use crate::rng::Rng;

/// Price of copying a GiB between regions, in millionths.
const EGRESS_PRICE: u64 = 10_000;
/// The operator makes no plan while this many plans are active.
const MAX_ACTIVE: usize = 2;
/// Probability, in percent, that the operator upgrades a cluster at each decision while a plan waits for that.
const UPGRADE_PERCENT: u64 = 25;

impl World {
    /// The requests that set small limits, a price for traffic, and usually a maintenance window.
    pub(super) fn plan_settings(&mut self) -> Vec<Ask> {
        self.schedule_loss();
        let rng = &mut self.focused.rng;
        let mut limit = |most| rng.between(1, most) as u32;
        let at_once = MovesAtOnce { fleet: limit(4), cluster: limit(4), shard: limit(3), link: limit(3) };
        let mut plans = PlanPolicy { moves_per_owner: limit(2), ..PlanPolicy::DEFAULT };
        (plans.budget.rest, plans.budget.soak) = (Millis(rng.below(3_000)), Millis(rng.below(1_500)));
        let mode = if rng.percent(40) { RebalancerMode::Apply } else { RebalancerMode::Off };
        plans.rebalancer = Rebalancer { mode, every: Millis(3_000) };
        let (spec, moves) = (Box::new(fleet::policy(&self.profile)), Some(Box::new(MovePolicy { at_once, ..MovePolicy::DEFAULT })));
        let pool = PoolSpec {
            name: fleet::name("home"),
            kind: PoolKind::Home,
            order: 0,
            price_micros: 0,
            policy: PoolPolicy::Spread,
            sleep_share: FULL_SHARE,
        };
        let mut asks = vec![
            Ask::Plan(PlanRequest::PutPolicy { spec, moves, plans: Box::new(plans), expected: None }),
            Ask::PutPricedPool { spec: pool, egress: EgressPrice(EGRESS_PRICE), expected: None },
        ];
        if rng.percent(60) {
            asks.push(Ask::Plan(PlanRequest::RecordLag(ClockLag(rng.between(49_000, 54_000).cast_signed()))));
            asks.push(Ask::Plan(PlanRequest::PutWindow { spec: Box::new(draw_window(rng)), expected: None }));
        }
        asks
    }

    /// What the operator must do for plans, if anything. After the faults have ended, the operator removes everything that keeps a plan from
    /// ending.
    pub(super) fn attend_plans(&mut self, state: &State) -> Option<Ask> {
        self.lose_cluster();
        self.upgrade_clusters(state);
        if let Some(ask) = self.fail_over(state) {
            return Some(ask);
        }
        if self.faults_ended {
            let delete =
                state.maintenance_windows().next().map(|window| Ask::Plan(PlanRequest::DeleteWindow { name: window.spec.name.clone() }));
            return delete.or_else(|| control(state, RunState::Paused, PlanControl::Resume)).or_else(|| abort_unaffordable(state));
        }
        self.rebalance_automatically();
        None
    }

    /// Makes, applies or controls a plan, until the faults end.
    pub(super) fn draw_plan_request(&mut self, state: &State) -> Option<Ask> {
        if self.faults_ended {
            return None;
        }
        let control = |wanted, how| control(state, wanted, how);
        let (rng, active) = (&mut self.focused.rng, state.plans().filter(|(_, run)| run.state.is_active()).count());
        match rng.below(100) {
            0..5 => control(RunState::Running, PlanControl::Pause),
            5..7 => control(RunState::Running, PlanControl::Abort),
            7..35 => control(RunState::Paused, PlanControl::Resume).or_else(|| control(RunState::Proposed, PlanControl::Apply)),
            35..45 => {
                let cordoned = state.clusters().find(|cluster| cluster.spec.cordoned)?;
                // Sometimes the operator takes over the cordon of a plan.
                Some(Ask::CordonCluster { name: cordoned.spec.name.clone(), cordoned: rng.percent(40) })
            }
            _ if active >= MAX_ACTIVE => None,
            _ => {
                let mut plan = make(state, &draw_order(rng, &self.clusters), rng.next_u64()).ok().filter(has_effect)?;
                // The planner expects real copies, so it would plan no move for a budget of simulated seconds.
                plan.limits.duration = rng.percent(self.profile.time_budget_percent).then(|| Millis(rng.between(500, 3_000)));
                Some(Ask::Plan(PlanRequest::Store { plan: Box::new(plan), apply: rng.percent(75) }))
            }
        }
    }

    /// Upgrades the clusters that upgrades in place wait for: sooner or later, and at once after the faults have ended.
    fn upgrade_clusters(&mut self, state: &State) {
        let running =
            state.plans().filter(|(stored, run)| run.state == RunState::Running && stored.plan.purpose.version_in_place().is_some());
        for name in running.filter_map(|(stored, _)| stored.plan.purpose.cluster()) {
            let is_due = self.faults_ended || self.focused.rng.percent(UPGRADE_PERCENT);
            if let Some(cluster) = self.clusters.iter_mut().find(|cluster| is_due && cluster.name == *name) {
                cluster.version = fleet::NEW_KUBERNETES;
            }
        }
    }

    /// Lets the automatic rebalancer of a leader make a plan, as the server does.
    pub(super) fn rebalance_automatically(&mut self) {
        let Some(machine) = self.machines.iter().position(|machine| machine.status.leading && machine.replica.is_some()) else { return };
        let Some(state) = self.machines[machine].replica.as_ref().map(|replica| replica.state()) else { return };
        if let Some(request) = self.focused.automatic.next(state, state.time()) {
            self.request_by_leader(machine, Ask::Plan(request));
        }
    }
}

/// Controls the first plan that is in the `wanted` state.
fn control(state: &State, wanted: RunState, control: PlanControl) -> Option<Ask> {
    let (stored, _) = state.plans().find(|(_, run)| run.state == wanted)?;
    Some(Ask::Plan(PlanRequest::Control { name: stored.plan.name.clone(), control }))
}

/// Aborts a plan that waits for the next month's spending limit.
fn abort_unaffordable(state: &State) -> Option<Ask> {
    let waits = |name: &&Name| explain_moves(state, name, state.time()).values().any(|why| waits_for_next_month(why));
    let name = state.plans().map(|(stored, _)| &stored.plan.name).filter(|_| state.orders().next().is_some()).find(waits)?;
    Some(Ask::Plan(PlanRequest::Control { name: name.clone(), control: PlanControl::Abort }))
}

fn has_effect(plan: &Plan) -> bool {
    !plan.moves.is_empty() || plan.purpose.version_in_place().is_some()
}

fn draw_order(rng: &mut Rng, clusters: &[Cluster]) -> Order {
    let cluster = clusters[rng.below(clusters.len() as u64) as usize].name.clone();
    let purpose = match rng.below(16) {
        0..5 => Purpose::Drain { cluster },
        5..7 => Purpose::Evacuate { cluster, shard: ShardId(0) },
        7 => Purpose::Fill { cluster },
        8..14 => {
            // Only clusters with even numbers have the old version.
            let cluster = clusters[2 * rng.below(clusters.len().div_ceil(2) as u64) as usize].name.clone();
            Purpose::Upgrade { cluster, version: fleet::NEW_KUBERNETES.to_owned(), in_place: rng.percent(15) }
        }
        _ => Purpose::Rebalance,
    };
    let mut maybe = |most: u64| rng.percent(25).then(|| rng.between(1, most));
    let limits = Limits {
        moves: maybe(3).map(|moves| moves as u32),
        bytes: maybe(3).map(|gibibytes| gibibytes << 30),
        duration: None,
        price_micros: maybe(3).map(|copies| copies * EGRESS_PRICE),
    };
    Order { limits, ..Order::new(purpose) }
}

/// A window for the policy that is closed during the run, and is never open together with [`draw_window`].
pub(super) fn distant_window() -> Window {
    let from = (ORIGIN_MS / 60_000 % (24 * 60)) as u16 + 6 * 60;
    Window { from, until: from + 60, zone: "UTC".to_owned(), offsets: Vec::new() }
}

/// A window for the first cluster or for the class `small` that opens or closes at the next full minute. A run lasts some seconds, so the
/// wall clock must be ahead of replicated time by almost a minute.
fn draw_window(rng: &mut Rng) -> WindowSpec {
    let next_minute = (ORIGIN_MS / 60_000 % (24 * 60)) as u16 + 1;
    let (from, until) = if rng.percent(50) { (next_minute, next_minute + 60) } else { (next_minute - 60, next_minute) };
    let hours = Window { from, until, zone: "UTC".to_owned(), offsets: Vec::new() };
    let times = vec![WeeklyTime { text: hours.to_string(), days: EVERY_DAY, hours }];
    let (clusters, classes) =
        if rng.percent(50) { ([fleet::cluster_name(0)].into(), [].into()) } else { ([].into(), [fleet::name("small")].into()) };
    WindowSpec { name: fleet::name("window"), times, clusters, classes, tenants: [].into() }
}
