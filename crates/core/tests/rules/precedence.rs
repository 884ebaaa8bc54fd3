//! Drains and plans account for every tenant of their cluster, and operators' orders go before automatic work.

use super::plan_fleet::*;
use crate::common::*;
use roadstead_core::decide::forecast_drain;
use roadstead_core::model::drain::DrainOrder;
use roadstead_core::model::migration::{Control, MoveOptions, Stage};
use roadstead_core::model::plan::{Halt, Plan, PlanCommand, PlanControl, PlanRequest, Purpose, RebalancerMode, RunState};
use roadstead_core::model::{Ask, ClusterSpec, Command, EventKind, Incarnation, Millis, MovesAtOnce, Outcome};
use roadstead_core::rules::plan::{explain_upgrade, remaining};

fn drain_plan(fleet: &Fleet, plan: &str, cluster: &str) -> Plan {
    Plan { name: name(plan), ..made(fleet, Purpose::Drain { cluster: name(cluster) }) }
}

fn in_place(fleet: &Fleet, plan: &str) -> Plan {
    Plan { name: name(plan), ..made(fleet, Purpose::Upgrade { cluster: name("c0"), version: "v1.35".to_owned(), in_place: true }) }
}

/// Stores and applies a plan. The leader does not act.
fn accept(fleet: &mut Fleet, plan: Plan) {
    fleet.must(Ask::Plan(PlanRequest::Store { plan: Box::new(plan), apply: true }));
}

fn adopt(fleet: &mut Fleet, tenant: &str, cluster: &str) {
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec(tenant)), cluster: name(cluster), shard: None });
}

fn move_to(fleet: &mut Fleet, tenant: &str, cluster: &str) {
    fleet.must(Ask::MoveTenant { name: name(tenant), to: Some(name(cluster)), options: MoveOptions::default() });
}

fn drain(cluster: &str) -> Ask {
    Ask::Drain(DrainOrder::V1 { name: name(cluster), way: None, soak: None, resumes: false })
}

/// The tenants that plan `p` leaves, each with the reason.
fn left(fleet: &Fleet) -> Vec<String> {
    let left = remaining(&fleet.state, &fleet.state.plan("p").expect("stored").plan, &run_of(fleet, "p")).expect("the plan empties");
    left.into_iter().map(|it| format!("{}: {}", it.staying.tenant, it.staying.why)).collect()
}

/// The rebalancer's plan `auto` moves `a` from `c1` to `c0` and `b` from `c1` to `c2`. The move of `c` waits for its turn.
fn rebalancing() -> Fleet {
    let mut fleet = fleet_with(&[("a", "c1"), ("b", "c1"), ("c", "c1"), ("own", "c0")]);
    fleet.limit_moves(MovesAtOnce { fleet: 2, ..UNLIMITED_MOVES });
    set_rebalancer(&mut fleet, RebalancerMode::Apply);
    let plan = Box::new(plan_of(&fleet, "auto", &[("a", "c0"), ("b", "c2"), ("c", "c2")]));
    fleet.command(Command::Plan(PlanCommand::Requested(PlanRequest::Store { plan, apply: true })));
    act(&mut fleet);
    assert_eq!(states(&fleet, "auto"), ["Moving", "Moving", "Waiting"]);
    fleet
}

fn stages(fleet: &Fleet) -> [Option<Stage>; 3] {
    ["a", "b", "c"].map(|tenant| stage_of(fleet, tenant))
}

#[test]
fn a_drain_names_a_paused_plan_whose_tenants_it_moves() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    let plan = drain_plan(&fleet, "p", "c0");
    accept(&mut fleet, plan);
    fleet.must(control("p", PlanControl::Pause));
    assert!(roadstead_core::decide::plans_before_drain(&fleet.state, id_of(&fleet, "c0"))[0].starts_with("plan p is paused"));
}

#[test]
fn a_plan_does_not_wait_for_the_next_search_of_a_drain_that_has_found_no_room() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    for cluster in ["c2", "c3"] {
        fleet.must(Ask::CordonCluster { name: name(cluster), cordoned: true });
    }
    (0..10).for_each(|number| adopt(&mut fleet, &format!("t{number}"), "c1"));
    fleet.must(drain("c0"));
    (0..6).for_each(|_| act(&mut fleet));
    fleet.release("t0");
    fleet.observe("t0", roadstead_core::model::ObservedPhase::Stopped);
    let plan = plan_of(&fleet, "p", &[("a", "c1")]);
    apply(&mut fleet, plan);
    assert_eq!(states(&fleet, "p"), ["Moving"]);
}

#[test]
fn a_plan_lists_the_tenants_that_arrive_or_return_after_it_was_made() {
    let mut fleet = fleet_with(&[("planned", "c0"), ("arrives", "c1")]);
    fleet.must(store(drain_plan(&fleet, "p", "c0")));
    adopt(&mut fleet, "late", "c0");
    move_to(&mut fleet, "arrives", "c0");
    fleet.must(control("p", PlanControl::Apply));
    act(&mut fleet);
    carry(&mut fleet, "planned", Stage::Soak);
    act(&mut fleet);
    assert_eq!(run_of(&fleet, "p").state, RunState::Done);
    assert_eq!(left(&fleet), ["arrives: it is moving into the cluster", "late: it has arrived or come back since the plan was made"]);
    fleet.must(Ask::ControlMigration { name: name("planned"), control: Control::Back });
    assert_eq!(left(&fleet)[0], "planned: it is moving into the cluster");
}

#[test]
fn a_plan_is_not_done_while_another_request_moves_a_tenant_out() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    move_to(&mut fleet, "a", "c1");
    let plan = drain_plan(&fleet, "p", "c0");
    apply(&mut fleet, plan);
    assert_eq!(run_of(&fleet, "p").state, RunState::Running);
    carry(&mut fleet, "a", Stage::Soak);
    act(&mut fleet);
    assert_eq!((run_of(&fleet, "p").state, left(&fleet)), (RunState::Done, Vec::new()));
}

#[test]
fn a_plan_that_waits_for_another_plan_cordons_its_cluster_until_it_is_aborted() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0")]);
    let first = plan_of(&fleet, "first", &[("a", "c1")]);
    apply(&mut fleet, first);
    let plan = drain_plan(&fleet, "p", "c0");
    apply(&mut fleet, plan);
    assert_eq!((run_of(&fleet, "p").state, is_cordoned(&fleet, "c0")), (RunState::Queued, true));
    fleet.must(control("p", PlanControl::Abort));
    assert!(!is_cordoned(&fleet, "c0"));
}

#[test]
fn a_cordon_lasts_until_the_last_plan_that_needs_it_has_ended() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    for plan in [in_place(&fleet, "first"), drain_plan(&fleet, "p", "c0")] {
        apply(&mut fleet, plan);
    }
    fleet.must(control("first", PlanControl::Abort));
    assert!(is_cordoned(&fleet, "c0"));
    act(&mut fleet);
    fleet.must(control("p", PlanControl::Abort));
    assert!(!is_cordoned(&fleet, "c0"));
}

#[test]
fn an_upgrade_in_place_warns_a_late_tenant_and_names_a_move_under_way() {
    let mut fleet = fleet_with(&[("arrives", "c1")]);
    move_to(&mut fleet, "arrives", "c0");
    let plan = in_place(&fleet, "p");
    apply(&mut fleet, plan.clone());
    adopt(&mut fleet, "late", "c0");
    for tenant in ["arrives", "late"] {
        let events = fleet.state.events_of(fleet.tenant(tenant).id).0;
        assert_eq!(events.iter().filter(|event| matches!(event.kind, EventKind::UpgradeAnnounced { .. })).count(), 1, "{tenant}");
    }
    let advice = explain_upgrade(&fleet.state, &plan, &run_of(&fleet, "p")).expect("in place");
    assert!(advice.starts_with("do not upgrade cluster c0 yet: tenant arrives"), "{advice}");
}

#[test]
fn a_drain_or_plan_ends_the_automatic_plan_and_turns_back_its_moves_into_the_cluster() {
    let fleet = rebalancing();
    for order in [drain("c0"), Ask::Plan(PlanRequest::Store { plan: Box::new(drain_plan(&fleet, "p", "c0")), apply: true })] {
        let mut fleet = fleet.clone();
        fleet.must(order);
        assert_eq!(run_of(&fleet, "auto").halt, Some(Halt::Outranked(name("c0"))));
        act(&mut fleet);
        assert_eq!(stages(&fleet), [Some(Stage::RollBack), Some(Stage::Reserve), None]);
        assert_eq!(stage_of(&fleet, "own"), Some(Stage::Reserve));
    }
}

#[test]
fn a_cordon_turns_back_automatic_moves_into_the_cluster() {
    let mut fleet = rebalancing();
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: true });
    assert_eq!(stages(&fleet), [Some(Stage::RollBack), Some(Stage::Reserve), None]);
}

#[test]
fn a_drain_gets_a_free_turn_before_an_automatic_plan_of_other_clusters() {
    let mut fleet = rebalancing();
    adopt(&mut fleet, "drained", "c3");
    fleet.must(drain("c3"));
    carry(&mut fleet, "b", Stage::Soak);
    act(&mut fleet);
    assert_eq!((stage_of(&fleet, "drained"), stage_of(&fleet, "c")), (Some(Stage::Reserve), None));
}

#[test]
fn turning_the_rebalancer_off_ends_the_moves_that_have_not_stopped_their_tenants() {
    for mode in [RebalancerMode::Off, RebalancerMode::Propose] {
        let mut fleet = rebalancing();
        carry(&mut fleet, "b", Stage::FinalCopy);
        set_rebalancer(&mut fleet, mode);
        act(&mut fleet);
        assert_eq!(run_of(&fleet, "auto").halt, Some(Halt::TurnedOff));
        assert_eq!(stages(&fleet), [Some(Stage::RollBack), Some(Stage::FinalCopy), None]);
        let plan = Box::new(plan_of(&fleet, "computed-before", &[("c", "c2")]));
        let stored = fleet.command(Command::Plan(PlanCommand::Requested(PlanRequest::Store { plan, apply: true })));
        assert!(matches!(stored, Outcome::Rejected(_)));
    }
}

#[test]
fn the_remaining_moves_of_an_outranked_plan_can_be_turned_off_or_aborted() {
    let orders: [fn(&mut Fleet); 2] =
        [|fleet| set_rebalancer(fleet, RebalancerMode::Off), |fleet| _ = fleet.must(control("auto", PlanControl::Abort))];
    for order in orders {
        let mut fleet = rebalancing();
        fleet.must(drain("c0"));
        order(&mut fleet);
        assert_eq!(stage_of(&fleet, "b"), Some(Stage::RollBack));
    }
}

#[test]
fn no_order_rolls_a_migration_back_before_the_clusters_have_reported_after_a_restore() {
    let mut fleet = rebalancing();
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    set_rebalancer(&mut fleet, RebalancerMode::Off);
    fleet.must(drain("c0"));
    assert_eq!((run_of(&fleet, "auto").state, stages(&fleet)), (RunState::Aborted, [Some(Stage::Reserve), Some(Stage::Reserve), None]));
}

#[test]
fn a_drain_cancels_queued_moves_into_its_cluster_and_reports_queued_moves_that_cannot_leave() {
    let mut fleet = fleet_with(&[("first", "c3"), ("in", "c1"), ("out", "c0")]);
    fleet.limit_moves(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    for (tenant, to) in [("first", "c1"), ("in", "c0"), ("out", "c2")] {
        move_to(&mut fleet, tenant, to);
    }
    fleet.must(Ask::CordonCluster { name: name("c2"), cordoned: true });
    fleet.must(drain("c0"));
    assert!(fleet.state.queued_move(fleet.tenant("in").id).is_none());
    let forecast = forecast_drain(&fleet.state, id_of(&fleet, "c0"), None, |_| None);
    assert_eq!(forecast.movable, 0);
    assert!(forecast.stuck[0].why.to_string().contains("its move in the queue cannot begin"));
}

#[test]
fn a_repeated_drain_does_not_pass_its_stop() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    fleet.must(drain("c0"));
    fleet.must(Ask::DrainCluster { name: name("c0"), stop: true });
    fleet.must(drain("c0"));
    act(&mut fleet);
    assert!(fleet.moving().is_empty());
    fleet.must(Ask::Drain(DrainOrder::V1 { name: name("c0"), way: None, soak: Some(Millis(5000)), resumes: true }));
    act(&mut fleet);
    assert_eq!(fleet.state.migration_of(fleet.tenant("a").id).map(|migration| migration.options.soak), Some(Millis(5000)));
}

#[test]
fn a_rebalance_does_not_pass_the_stop_of_a_drain() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0")]);
    fleet.must(Ask::PutCluster { spec: Box::new(ClusterSpec { high_water: 1, ..cluster("c0", 10) }), expected: None });
    assert!(!made(&fleet, Purpose::Rebalance).moves.is_empty());
    fleet.must(drain("c0"));
    fleet.must(Ask::DrainCluster { name: name("c0"), stop: true });
    assert!(made(&fleet, Purpose::Rebalance).moves.is_empty());
}

#[test]
fn a_plan_that_is_made_again_does_not_pass_the_pause_of_the_first() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    let (first, again) = (drain_plan(&fleet, "first", "c0"), drain_plan(&fleet, "again", "c0"));
    accept(&mut fleet, first);
    fleet.must(control("first", PlanControl::Pause));
    apply(&mut fleet, again);
    assert_eq!((run_of(&fleet, "again").state, fleet.moving().len()), (RunState::Queued, 0));
}
