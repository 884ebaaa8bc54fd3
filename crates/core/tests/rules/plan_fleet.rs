//! A fleet for tests of plans, and plans with given moves.

use crate::common::*;
use roadstead_core::decide::explain_moves;
use roadstead_core::decide::planning::{Order, make};
use roadstead_core::model::migration::Stage;
use roadstead_core::model::plan::{
    Limits, Move, MoveState, Outlook, Plan, PlanControl, PlanPolicy, PlanRequest, Purpose, RebalancerMode, Run,
};
use roadstead_core::model::{Ask, ClusterId, ClusterInfo, Millis, Observation, ObservedPhase, Phase};

/// The soak time of the plans that [`plan_of`] makes.
pub(super) const SOAK: Millis = Millis::from_secs(3600);

/// Clusters `c0` to `c3` for ten tenants each, and these running tenants with their clusters.
pub(super) fn fleet_with(tenants: &[(&str, &str)]) -> Fleet {
    let mut fleet = Fleet::at_newest_level();
    for name in ["c2", "c3"] {
        fleet.add_cluster(cluster(name, 10), 1000);
    }
    fleet.support_moves();
    fleet.limit_moves(UNLIMITED_MOVES);
    for (tenant, cluster) in tenants {
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec(tenant)), cluster: name(cluster), shard: None });
        fleet.observe(tenant, ObservedPhase::Running);
    }
    fleet
}

pub(super) fn id_of(fleet: &Fleet, cluster: &str) -> ClusterId {
    fleet.state.cluster(cluster).expect("declared").id
}

/// The cluster in which a tenant runs, or should run.
pub(super) fn home_of(fleet: &Fleet, tenant: &str) -> String {
    let binding = fleet.tenant(tenant).phase.binding().expect("placed");
    fleet.state.cluster_by_id(binding.cluster).expect("declared").spec.name.to_string()
}

pub(super) fn is_cordoned(fleet: &Fleet, cluster: &str) -> bool {
    fleet.state.cluster(cluster).expect("declared").spec.cordoned
}

/// A rebalancing plan that moves each tenant to a target. The planner has no part in it.
pub(super) fn plan_of(fleet: &Fleet, plan: &str, moves: &[(&str, &str)]) -> Plan {
    let planned = |(tenant, target): &(&str, &str)| {
        let tenant = fleet.tenant(tenant);
        let source = tenant.phase.binding().expect("placed");
        Move {
            id: tenant.id,
            tenant: tenant.spec.name,
            owner: tenant.spec.owner,
            requests: tenant.spec.requests,
            source: source.cluster,
            source_shard: source.shard,
            target: id_of(fleet, target),
            why: "a test says so".to_owned(),
            bytes: 10,
            price_micros: 0,
            stop: None,
            after: Vec::new(),
            wave: 0,
            is_canary: false,
            relieves_source: false,
        }
    };
    let moves: Vec<Move> = moves.iter().map(planned).collect();
    let used = fleet.state.clusters().filter(|cluster| moves.iter().any(|planned| [planned.source, planned.target].contains(&cluster.id)));
    let clusters = used.map(|cluster| Outlook {
        id: cluster.id,
        name: cluster.spec.name.clone(),
        high_water: cluster.spec.high_water,
        tenants_before: 0,
        tenants_after: 0,
        share_before_ppm: 0,
        share_after_ppm: 0,
    });
    Plan {
        name: name(plan),
        purpose: Purpose::Rebalance,
        revision: fleet.state.revision(),
        limits: Limits::default(),
        soak: SOAK,
        clusters: clusters.collect(),
        moves,
        staying: Vec::new(),
        staying_count: 0,
        gain: 0,
        duration: Millis(0),
        notes: Vec::new(),
    }
}

/// The planner's plan for a purpose, with the name `p`.
pub(super) fn made(fleet: &Fleet, purpose: Purpose) -> Plan {
    Plan { name: name("p"), ..make(&fleet.state, &Order::new(purpose), 1).expect("a plan") }
}

pub(super) fn store(plan: Plan) -> Ask {
    Ask::Plan(PlanRequest::Store { plan: Box::new(plan), apply: false })
}

pub(super) fn control(plan: &str, control: PlanControl) -> Ask {
    Ask::Plan(PlanRequest::Control { name: name(plan), control })
}

/// Stores and applies a plan, and lets the leader act.
pub(super) fn apply(fleet: &mut Fleet, plan: Plan) {
    fleet.must(Ask::Plan(PlanRequest::Store { plan: Box::new(plan), apply: true }));
    act(fleet);
}

/// Lets the leader make enough passes to start a plan, to begin or skip its moves, and to end it. This takes a minute.
pub(super) fn act(fleet: &mut Fleet) {
    for _ in 0..5 {
        fleet.time = fleet.time.after(Millis::from_secs(12));
        fleet.settle();
    }
    fleet.check();
}

pub(super) fn set_policy(fleet: &mut Fleet, plans: PlanPolicy) {
    let spec = Box::new(fleet.state.policy().spec.clone());
    fleet.must(Ask::Plan(PlanRequest::PutPolicy { spec, moves: None, plans: Box::new(plans), expected: None }));
}

/// Sets the mode of the automatic rebalancer.
pub(super) fn set_rebalancer(fleet: &mut Fleet, mode: RebalancerMode) {
    let mut plans = fleet.state.plan_policy().clone();
    plans.rebalancer.mode = mode;
    set_policy(fleet, plans);
}

pub(super) fn run_of(fleet: &Fleet, plan: &str) -> Run {
    fleet.state.plan_run(plan).expect("stored").clone()
}

/// The state of each move of a plan: one word, or the reason for a move that was skipped or has failed.
pub(super) fn states(fleet: &Fleet, plan: &str) -> Vec<String> {
    let text = |state: &MoveState| match state {
        MoveState::Skipped(skip) => skip.to_string(),
        MoveState::Failed(setback) => setback.to_string(),
        MoveState::Waiting | MoveState::Moving | MoveState::Done => format!("{state:?}"),
    };
    run_of(fleet, plan).moves.iter().map(text).collect()
}

/// What a waiting move of plan `p` waits for.
pub(super) fn waits_for(fleet: &Fleet, index: usize) -> String {
    explain_moves(&fleet.state, &name("p"), fleet.time).remove(&index).expect("the move waits")
}

/// A cluster's agent reports its version of Kubernetes.
pub(super) fn report_version(fleet: &mut Fleet, cluster: &str, version: &str) {
    let info = Some(ClusterInfo { version: version.to_owned(), ..ClusterInfo::default() });
    fleet.must(Ask::Observe(Box::new(Observation { report: report(cluster, None, Vec::new()), tenants: Vec::new(), info })));
}

pub(super) fn stage_of(fleet: &Fleet, tenant: &str) -> Option<Stage> {
    if let Phase::Moving(moving) = fleet.tenant(tenant).phase { Some(moving.stage) } else { None }
}
