//! Tests that spending limits also hold after a purchase: for the egress of moves, and for tenants that would fill rented nodes.

use super::plan_fleet::{act, apply, home_of, made, set_policy, states, waits_for};
use super::renting_fleet::*;
use crate::common::*;
use roadstead_core::decide::forecast_drain;
use roadstead_core::model::capacity::OrderStage::{Ordered, Ready};
use roadstead_core::model::capacity::{CapacityAsk, Cloud, Forecast, Margins, Month, Obstacle, Prices, Progress, SpendingLimit};
use roadstead_core::model::migration::{MoveOptions, Stage};
use roadstead_core::model::plan::{Plan, PlanPolicy, PlanRequest, Purpose};
use roadstead_core::model::{Ask, Done, EgressPrice, Millis, ObservedPhase, Rejection, Request, Resources, leader_principal};
use roadstead_core::rules::capacity::{bills, egress_warnings, month_overrun};
use roadstead_core::schedule::describe_reason;

/// The rent of one cluster with one node in January.
const JANUARY: u64 = 744 * 3 * EURO / 2;

fn monthly(month: u64) -> SpendingLimit {
    SpendingLimit { month: Some(month), ..SpendingLimit::default() }
}

/// A monthly limit with a horizon of a day, in which one cluster with one node costs 36.
fn with_horizon(month: u64) -> Cloud {
    Cloud { limit: SpendingLimit { horizon: Some(Millis::from_secs(24 * HOUR_S)), ..monthly(month) }, ..cloud() }
}

/// The tenants `t-0` and `t-1` run in `aws-1`, and an own cluster has room for both. The egress of each tenant costs 10.
fn ready_to_leave(month: u64) -> Fleet {
    let mut fleet = spilled_fleet(cloud(), 2);
    let (egress, cloud) = (EgressPrice(10 * EURO * 100_000_000), Some(Box::new(Cloud { limit: monthly(month), ..cloud() })));
    fleet.must(Ask::Capacity(CapacityAsk::PutPool { spec: burst("aws"), egress, cloud, expected: None }));
    fleet.add_cluster(cluster("c1", 10), 1000);
    fleet.support_moves();
    fleet.limit_moves(UNLIMITED_MOVES);
    set_policy(&mut fleet, PlanPolicy { moves_per_owner: 10, ..PlanPolicy::DEFAULT });
    for tenant in ["t-0", "t-1"] {
        fleet.observe(tenant, ObservedPhase::Running);
    }
    fleet
}

fn drain_plan(fleet: &Fleet) -> Plan {
    made(fleet, Purpose::Drain { cluster: name("aws-1") })
}

fn move_to(tenant: &str, cluster: &str) -> Ask {
    Ask::MoveTenant { name: name(tenant), to: Some(name(cluster)), options: MoveOptions::default() }
}

#[test]
fn a_planned_move_waits_until_the_monthly_limit_allows_its_egress() {
    let mut fleet = ready_to_leave(JANUARY + 15 * EURO);
    let plan = drain_plan(&fleet);
    assert!(plan.notes.iter().any(|note| note.starts_with("the egress costs 20.00 EUR")), "{:?}", plan.notes);
    // Each move fits by itself, so the leader proposes both in one entry.
    apply(&mut fleet, plan);
    assert_eq!(states(&fleet, "p"), ["Moving", "Waiting"]);
    let first = fleet.moving().remove(0);
    carry(&mut fleet, &first, Stage::Soak);
    act(&mut fleet);
    assert_eq!(bills(&fleet.state, &name("aws"), fleet.time)[0].egress, 10 * EURO);
    let why = waits_for(&fleet, 1);
    assert!(why.starts_with("the egress costs 10.00 EUR, but spendingLimit.month of pool aws leaves only 5."), "{why}");
    set_limit(&mut fleet, monthly(JANUARY + 20 * EURO));
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Done", "Moving"]);
}

#[test]
fn an_automatic_plan_skips_a_move_whose_egress_would_cross_the_monthly_limit() {
    let mut fleet = ready_to_leave(JANUARY + 15 * EURO);
    let request = fleet.request(Ask::Plan(PlanRequest::Store { plan: Box::new(drain_plan(&fleet)), apply: true }));
    fleet.batch(vec![Request { principal: leader_principal(), ..request }]);
    act(&mut fleet);
    let states = states(&fleet, "p");
    assert!(states[0] == "Moving" && states[1].contains("spendingLimit.month of pool aws"), "{states:?}");
}

#[test]
fn planned_moves_begin_if_the_rent_alone_crosses_the_monthly_limit() {
    let mut fleet = ready_to_leave(JANUARY / 2);
    let plan = drain_plan(&fleet);
    apply(&mut fleet, plan);
    assert_eq!(states(&fleet, "p"), ["Moving", "Moving"]);
}

#[test]
fn egress_must_fit_beside_the_present_rent_if_the_limit_no_longer_covers_full_nodes() {
    let mut fleet = ready_to_leave(JANUARY + 15 * EURO);
    // The volumes of a full node cost about 100 a month, and those of the two tenants about 2.
    let prices = Prices { gb_month: 100 * EURO * 1_000_000, ..cloud().prices };
    let cloud = Some(Box::new(Cloud { prices, limit: monthly(JANUARY + 15 * EURO), ..cloud() }));
    let egress = fleet.state.egress_price(&name("aws"));
    fleet.must(Ask::Capacity(CapacityAsk::PutPool { spec: burst("aws"), egress, cloud, expected: None }));
    let plan = drain_plan(&fleet);
    apply(&mut fleet, plan);
    assert_eq!(states(&fleet, "p"), ["Moving", "Waiting"]);
}

#[test]
fn an_operator_is_warned_of_egress_beyond_the_monthly_limit_and_may_move_nevertheless() {
    let mut fleet = ready_to_leave(JANUARY + 15 * EURO);
    let drain = |fleet: &Fleet| forecast_drain(&fleet.state, fleet.state.cluster("aws-1").expect("rented").id, None, |_| None).targets;
    let warnings = |fleet: &Fleet, moves: usize| egress_warnings(&fleet.state, drain(fleet).into_iter().take(moves), fleet.time).len();
    assert_eq!([warnings(&fleet, 1), warnings(&fleet, 2)], [0, 1]);
    fleet.must(move_to("t-0", "c1"));
    assert_eq!(warnings(&fleet, 1), 1, "the move in progress counts");
    fleet.must(move_to("t-1", "c1"));
    assert_eq!(fleet.moving(), ["t-0", "t-1"]);
}

#[test]
fn a_pool_that_will_cross_its_monthly_limit_takes_no_tenant_until_the_next_month() {
    let mut fleet = spilled_fleet(with_horizon(60 * EURO), 1);
    pass(&mut fleet, 15 * HOUR_S);
    assert!(matches!(fleet.place("early"), Done::Placed { .. }));
    leave(&mut fleet, "early");
    pass(&mut fleet, 2 * HOUR_S);
    assert!(month_overrun(&fleet.state, &name("aws"), fleet.state.time()) > 0, "the idle fleet has noticed the overrun");
    arrive(&mut fleet, "late", 1);
    let reason = describe_reason(&fleet.tenant("late-0").reason, &|_| String::new());
    assert!(reason.contains("1 in a pool that crosses its spending limit"), "{reason}");
    assert_eq!(shortage(&fleet, "aws"), Some((Obstacle::MonthLimit, 1)));
    fleet.time = Month(1).start();
    pass(&mut fleet, 1);
    pass(&mut fleet, 1);
    assert_eq!((home_of(&fleet, "late-0"), orders(&fleet)), ("aws-1".to_owned(), vec![("aws-1", Ready, 1)]));
}

#[test]
fn another_pool_serves_the_tenants_that_a_pool_over_its_limit_refuses() {
    let mut fleet = spilled_fleet(cloud(), 1);
    fleet.must(put_cloud("gcp", Some(cloud())));
    pass(&mut fleet, HOUR_S);
    set_limit(&mut fleet, SpendingLimit { hour: Some(EURO), ..SpendingLimit::default() });
    arrive(&mut fleet, "late", 1);
    assert_eq!((fleet.state.pending_count(), orders(&fleet)), (1, vec![("aws-1", Ready, 1), ("gcp-2", Ordered, 1)]));
    set_limit(&mut fleet, SpendingLimit::default());
    pass(&mut fleet, 1);
    assert_eq!(home_of(&fleet, "late-0"), "aws-1");
}

#[test]
fn nodes_that_were_bought_within_the_limit_take_the_tenants_that_waited_for_them() {
    let mut fleet = full_fleet(with_horizon(36 * EURO));
    arrive(&mut fleet, "t", 2);
    fleet.must(provider_report("aws-1", Progress::Creating, 1));
    pass(&mut fleet, 1200);
    deliver(&mut fleet, "aws-1");
    assert!(month_overrun(&fleet.state, &name("aws"), fleet.time) > 0);
    assert_eq!(fleet.state.pending_count(), 0);
}

#[test]
fn tenants_move_within_a_pool_over_its_limit_but_not_into_it() {
    let mut fleet = full_fleet(Cloud { max_nodes: 1, ..cloud() });
    arrive(&mut fleet, "t", 3);
    ["aws-1", "aws-2"].into_iter().for_each(|order| deliver(&mut fleet, order));
    leave(&mut fleet, "t-0");
    fleet.support_moves();
    pass(&mut fleet, HOUR_S);
    set_limit(&mut fleet, monthly(JANUARY));
    let refusal = fleet.refused(move_to("own-0", "aws-1"));
    assert!(matches!(refusal, Rejection::Unplaceable { .. }), "{refusal}");
    fleet.must(move_to("t-2", "aws-1"));
}

#[test]
fn an_extra_machine_during_an_upgrade_keeps_no_tenant_out() {
    let mut fleet = spilled_fleet(Cloud { limit: SpendingLimit { hour: Some(2 * EURO), ..SpendingLimit::default() }, ..cloud() }, 1);
    pass(&mut fleet, HOUR_S);
    fleet.must(provider_report("aws-1", Progress::Ready, 2));
    assert!(matches!(fleet.place("late"), Done::Placed { .. }));
}

#[test]
fn a_pool_over_its_limit_keeps_as_many_nodes_for_expected_tenants_as_the_limit_allows() {
    let mut fleet = spilled_fleet(cloud(), 2);
    let eight_tenants = Resources { cpu: resources(800).cpu, ..Resources::default() };
    let margins = vec![Margins { region: String::new(), excess: [[eight_tenants; 7]; 6] }];
    fleet.must(Ask::Capacity(CapacityAsk::PutForecast(Box::new(Forecast { made_at: fleet.time, segments: Vec::new(), margins }))));
    pass(&mut fleet, 1);
    deliver(&mut fleet, "aws-1");
    pass(&mut fleet, HOUR_S);
    set_limit(&mut fleet, SpendingLimit { hour: Some(5 * EURO), ..SpendingLimit::default() });
    let mut sizes = Vec::new();
    for _ in 0..30 {
        pass(&mut fleet, 60);
        let nodes = orders(&fleet)[0].2;
        fleet.must(provider_report("aws-1", Progress::Ready, nodes));
        sizes.push(nodes);
    }
    sizes.dedup();
    assert_eq!(sizes, [5, 4]);
}
