//! The share with which sleepers count, its recommendation, and clusters in which too many wake.

use super::plan_fleet::{act, apply, control, home_of, id_of, made, set_rebalancer, store};
use super::renting_fleet::{burst, cloud, deliver, join, orders, pass, put_cloud};
use crate::common::sleep::*;
use crate::common::*;
use roadstead_core::decide::forecast_drain;
use roadstead_core::model::capacity::CapacityAsk;
use roadstead_core::model::migration::{MoveOptions, Stage};
use roadstead_core::model::plan::{PlanControl, Purpose, RebalancerMode};
use roadstead_core::model::rollout::{BasisPoints, Cohort, RolloutOptions};
use roadstead_core::model::sleep::{Activity, ShareAdvice};
use roadstead_core::model::{
    Ask, ClusterSpec, ClusterState, Command, Desired, Done, EgressPrice, FeatureLevel, Millis, ObservedPhase, Outcome, PoolSpec, Rejection,
    SUPPORTED_LEVEL, TenantSpec,
};
use roadstead_core::rules::rollout::select;
use roadstead_core::rules::sleep::{share_advice, too_many_awake};
use roadstead_core::schedule::describe_reason;

const DAY_S: u64 = 24 * 3600;

/// `c0` has room for four awake tenants, and its pool has the share 25. The tenants `t0`, `t1`... sleep there.
fn dense_fleet(sleepers: u32) -> Fleet {
    dense_fleet_at(SUPPORTED_LEVEL, sleepers)
}

fn dense_fleet_at(level: FeatureLevel, sleepers: u32) -> Fleet {
    let mut fleet = Fleet::with_clusters(1, 100, 400);
    fleet.command(Command::RaiseLevel { level });
    fleet.must(put_share(25));
    for tenant in (0..sleepers).map(|number| format!("t{number}")) {
        assert!(matches!(fleet.place(&tenant), Done::Placed { .. }), "{tenant} finds no room");
        fleet.observe(&tenant, ObservedPhase::Running);
        fleet.report_sleep(&tenant, Activity::Asleep);
    }
    fleet.check();
    fleet
}

fn report_first(fleet: &mut Fleet, count: u32, activity: Activity) {
    (0..count).for_each(|number| fleet.report_sleep(&format!("t{number}"), activity));
}

fn free_cpu(fleet: &Fleet) -> u64 {
    let (ledger, id) = (fleet.state.ledger(), id_of(fleet, "c0"));
    ledger.limit(id).cpu.0.saturating_sub(ledger.used(id).cpu.0)
}

fn state_of(fleet: &Fleet) -> Option<ClusterState> {
    fleet.state.cluster_state(id_of(fleet, "c0"))
}

#[test]
fn sleepers_count_with_the_share_except_for_storage_and_the_tenant_cap() {
    let fleet = dense_fleet(12);
    let (credit, ledger) = (fleet.state.sleep_credit(id_of(&fleet, "c0")), fleet.state.ledger());
    assert_eq!((free_cpu(&fleet), credit.pods, credit.attachments, credit.storage.0), (100, 9, 9, 0));
    assert_eq!((ledger.tenants(id_of(&fleet, "c0")), free_cpu(&Fleet { state: copy_of(&fleet.state), ..fleet.clone() })), (12, 100));
}

#[test]
fn hibernated_tenants_count_with_the_share_and_in_full_by_default() {
    let mut fleet = dense_fleet(0);
    for tenant in ["a", "b"] {
        fleet.must(place(TenantSpec { desired: Desired::Hibernated, ..spec(tenant) }));
    }
    assert_eq!(free_cpu(&Fleet { state: copy_of(&fleet.state), ..fleet.clone() }), 350);
    fleet.must(put_share(100));
    assert_eq!(free_cpu(&fleet), 200);
    fleet.check();
}

#[test]
fn wakes_use_the_reserve_and_too_many_make_the_cluster_overfull() {
    let mut fleet = dense_fleet(12);
    report_first(&mut fleet, 3, Activity::Awake);
    assert_eq!((free_cpu(&fleet), too_many_awake(&fleet.state, id_of(&fleet, "c0"))), (100, None));
    report_first(&mut fleet, 6, Activity::Awake);
    let why = "6 of its 12 sleepers are awake, the pool's sleepShare is 25 %, and it lacks 200m of cpu";
    assert_eq!(too_many_awake(&fleet.state, id_of(&fleet, "c0")).as_deref(), Some(why));
    assert_eq!(state_of(&fleet), Some(ClusterState::Overfull));
}

#[test]
fn a_waiting_tenant_gets_the_room_of_tenants_that_fall_asleep() {
    let mut fleet = dense_fleet(4);
    report_first(&mut fleet, 4, Activity::Awake);
    assert!(matches!(fleet.place("new"), Done::Pending { .. }));
    fleet.settle();
    report_first(&mut fleet, 1, Activity::Asleep);
    pass(&mut fleet, 0);
    assert_eq!(fleet.state.pending_count(), 0);
}

#[test]
fn deleting_sleepers_does_not_make_their_cluster_overfull() {
    let mut fleet = dense_fleet(12);
    (0..12).for_each(|number| _ = fleet.release(&format!("t{number}")));
    assert_eq!(state_of(&fleet), Some(ClusterState::Active));
    (0..12).for_each(|number| _ = fleet.observe(&format!("t{number}"), ObservedPhase::Stopped));
    assert_eq!(free_cpu(&fleet), 400);
    fleet.check();
}

#[test]
fn the_rebalancer_moves_sleepers_out_of_an_overfull_cluster() {
    let mut fleet = dense_fleet(12);
    report_first(&mut fleet, 6, Activity::Awake);
    fleet.add_cluster(cluster("c1", 100), 200);
    fleet.support_moves();
    let moves = made(&fleet, Purpose::Rebalance).moves;
    // Two moves relieve the source. They take only a share of the target, so two more even the load out.
    assert!(moves.len() == 4 && moves.iter().all(|planned| fleet.state.is_asleep(planned.id)), "{moves:?}");
}

#[test]
fn spillover_rents_room_for_sleepers_if_the_rebalancer_would_move_them_there() {
    let mut fleet = dense_fleet(12);
    fleet.support_moves();
    fleet.must(put_cloud("aws", Some(cloud())));
    report_first(&mut fleet, 6, Activity::Awake);
    pass(&mut fleet, 1);
    assert_eq!(orders(&fleet), []);
    set_rebalancer(&mut fleet, RebalancerMode::Apply);
    pass(&mut fleet, 1);
    join(&mut fleet, "aws-1");
    fleet.support_moves();
    deliver(&mut fleet, "aws-1");
    let moves = made(&fleet, Purpose::Rebalance).moves;
    let is_spilled = |id, target| fleet.state.is_asleep(id) && target == id_of(&fleet, "aws-1");
    assert!(moves.len() == 2 && moves.iter().all(|planned| is_spilled(planned.id, planned.target)), "{moves:?}");
    report_first(&mut fleet, 6, Activity::Asleep);
    assert_eq!(made(&fleet, Purpose::Rebalance).moves, []);
}

#[test]
fn the_recommendation_follows_the_peaks_after_the_first_day_and_forgets_old_ones() {
    let mut fleet = dense_fleet(10);
    fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(10_000)), Vec::new()))));
    let mut peak_after = |days: u64, awake: u32| {
        pass(&mut fleet, days * DAY_S);
        report_first(&mut fleet, awake, Activity::Awake);
        report_first(&mut fleet, awake, Activity::Asleep);
        share_advice(&fleet.state, &name("home")).map(|ShareAdvice { peak_permille, share }| (peak_permille, share))
    };
    let expected = [(1000, None), (300, None), (300, Some(39)), (100, Some(14))].map(Some);
    assert_eq!([peak_after(0, 10), peak_after(1, 3), peak_after(1, 1), peak_after(27, 1)], expected);
}

fn update(fleet: &mut Fleet, tenant: &str, change: impl FnOnce(&mut TenantSpec)) -> bool {
    let mut spec = Box::new(fleet.tenant(tenant).spec);
    change(&mut spec);
    let outcome = fleet.ask(Ask::UpdateTenant { spec, expected: None });
    fleet.check();
    assert!(matches!(outcome, Outcome::Done(_) | Outcome::Rejected(Rejection::Unplaceable { .. })), "{outcome:?}");
    matches!(outcome, Outcome::Done(_))
}

#[test]
fn a_version_without_sleep_reaches_only_the_sleepers_that_fit_in_full_as_its_dry_run_says() {
    let mut fleet = dense_fleet(10);
    fleet.must(put_sleep("never", "null"));
    let options = RolloutOptions { cohorts: vec![Cohort::Share(BasisPoints::ALL)], ..RolloutOptions::default() };
    let members = select(&fleet.state, &name("shop"), "never", options, |_| None).expect("a selection").members;
    assert_eq!(members.iter().filter(|chosen| chosen.skip.is_none()).count(), 2);
    for chosen in members {
        let tenant = fleet.state.tenant_by_id(chosen.id).expect("a tenant").spec.name;
        assert_eq!(update(&mut fleet, tenant.as_str(), |spec| spec.version = "never".to_owned()), chosen.skip.is_none());
        // Its agent reports it as a sleeper until it has woken.
        fleet.report_sleep(tenant.as_str(), Activity::Asleep);
    }
    assert_eq!((free_cpu(&fleet), state_of(&fleet)), (0, Some(ClusterState::Active)));
}

#[test]
fn a_tenant_leaves_sleep_or_hibernation_for_good_only_with_room() {
    let mut fleet = dense_fleet(12);
    let ends_sleep = |spec: &mut TenantSpec| spec.sleep_after = Some(Millis(0));
    assert!(update(&mut fleet, "t0", ends_sleep) && !update(&mut fleet, "t1", ends_sleep));
    assert!(update(&mut fleet, "t1", |spec| spec.desired = Desired::Hibernated));
    assert!(!update(&mut fleet, "t1", |spec| spec.desired = Desired::Running));
    fleet.release("t2");
    assert!(matches!(fleet.refused(Ask::UndeleteTenant { name: name("t2") }), Rejection::Unplaceable { .. }));
}

#[test]
fn a_sleeper_that_was_deleted_during_its_move_returns_only_with_room() {
    let mut fleet = dense_fleet(12);
    assert!(update(&mut fleet, "t0", |spec| spec.sleep_after = Some(Millis(0))));
    fleet.add_cluster(cluster("c1", 100), 400);
    fleet.support_moves();
    fleet.must(Ask::MoveTenant { name: name("t2"), to: Some(name("c1")), options: MoveOptions::default() });
    fleet.release("t2");
    assert!(matches!(fleet.refused(Ask::UndeleteTenant { name: name("t2") }), Rejection::Unplaceable { .. }));
}

#[test]
fn greater_requests_of_a_sleeper_count_with_the_share() {
    let mut fleet = dense_fleet(12);
    fleet.must(Ask::PutClass { class: Box::new(class("large", 300)) });
    let grown = ["t0", "t1", "t2"].map(|tenant| update(&mut fleet, tenant, |spec| spec.version = "large".to_owned()));
    assert_eq!((grown, free_cpu(&fleet)), ([true, true, false], 0));
}

#[test]
fn a_greater_share_needs_room_in_each_cluster() {
    let mut fleet = dense_fleet(12);
    fleet.must(put_share(33));
    let refusal = fleet.refused(put_share(50)).to_string();
    assert!(refusal.contains("cluster c0 would lack 200m of cpu"), "{refusal}");
    fleet.must(Ask::PutPool { spec: pool("other"), expected: None });
    let spec = Box::new(ClusterSpec { pool: name("other"), ..fleet.state.cluster("c0").expect("declared").spec.clone() });
    assert!(fleet.refused(Ask::PutCluster { spec, expected: None }).to_string().contains("would lack"));
}

#[test]
fn the_forecast_the_plan_and_the_moves_of_a_drain_fit_sleepers_into_an_equal_cluster() {
    let mut fleet = dense_fleet(12);
    fleet.add_cluster(cluster("c1", 100), 400);
    fleet.support_moves();
    fleet.limit_moves(UNLIMITED_MOVES);
    assert_eq!(forecast_drain(&fleet.state, id_of(&fleet, "c0"), None, |_| None).movable, 12);
    let plan = made(&fleet, Purpose::Drain { cluster: name("c0") });
    assert_eq!(plan.moves.len(), 12);
    apply(&mut fleet, plan);
    act(&mut fleet);
    let states = super::plan_fleet::states(&fleet, "p");
    assert!(fleet.moving().len() > 4 && states.iter().all(|state| !state.contains("no longer")), "{states:?}");
}

#[test]
fn a_waiting_tenant_is_shown_the_limit_without_the_credit_for_sleepers() {
    let mut fleet = dense_fleet(13);
    // Only a cluster that lacks a single resource is shown with numbers.
    let mut machines = capacity(10_000);
    machines.allocatable.cpu.0 = 400;
    fleet.must(Ask::Report(Box::new(report("c0", Some(machines), Vec::new()))));
    fleet.place("new");
    let why = describe_reason(&fleet.tenant("new").reason, &|_| String::new());
    assert!(why.ends_with("needs 100m of cpu, but only 75m of 400m is free"), "{why}");
}

#[test]
fn a_refused_update_counts_sleepers_with_the_share_and_earlier_levels_keep_their_numbers() {
    let levels = [(SUPPORTED_LEVEL, "150m of cpu, but only 125m of 400m"), (FeatureLevel(24), "600m of cpu, but only 200m of 1300m")];
    for (level, expected) in levels {
        let mut fleet = dense_fleet_at(level, 12);
        let mut large = class("large", 100);
        large.requests.total.cpu.0 = 600;
        fleet.must(Ask::PutClass { class: Box::new(large) });
        let spec = Box::new(TenantSpec { version: "large".to_owned(), ..fleet.tenant("t0").spec });
        let Rejection::Unplaceable { reason } = fleet.refused(Ask::UpdateTenant { spec, expected: None }) else { panic!("another cause") };
        let why = describe_reason(&reason, &|_| String::new());
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn a_failover_and_its_plan_count_hibernated_tenants_with_the_share_and_sleepers_in_full() {
    for (desired, fitting) in [(Desired::Hibernated, 12), (Desired::Running, 4)] {
        let mut fleet = dense_fleet(12);
        (0..12).for_each(|number| assert!(update(&mut fleet, &format!("t{number}"), |spec| spec.desired = desired)));
        fleet.add_cluster(cluster("c1", 100), 400);
        fleet.command(Command::MarkSilent { cluster: id_of(&fleet, "c0") });
        let (plan, target) = (made(&fleet, Purpose::Failover { cluster: name("c0") }), id_of(&fleet, "c1"));
        fleet.must(store(plan.clone()));
        fleet.must(control("p", PlanControl::FailOver { accepts_loss: true }));
        act(&mut fleet);
        let (ledger, outlook) = (fleet.state.ledger(), plan.cluster(target).expect("a target"));
        assert_eq!((outlook.tenants_after, ledger.tenants(target)), (fitting, fitting));
        assert_eq!(outlook.share_after_ppm, ledger.dominant_share_ppm(target));
    }
}

#[test]
fn a_drain_rents_for_the_share_of_sleepers_and_for_the_arrival_of_the_last_one() {
    let mut fleet = dense_fleet(8);
    fleet.support_moves();
    let spec = PoolSpec { sleep_share: 25, ..burst("aws") };
    fleet.must(Ask::Capacity(CapacityAsk::PutPool { spec, egress: EgressPrice(0), cloud: Some(Box::new(cloud())), expected: None }));
    fleet.must(Ask::DrainCluster { name: name("c0"), stop: false });
    pass(&mut fleet, 1);
    // One node holds the share of all eight, and four nodes their whole requests.
    assert!(matches!(orders(&fleet)[..], [("aws-1", _, 2)]), "{:?}", orders(&fleet));
    join(&mut fleet, "aws-1");
    fleet.support_moves();
    fleet.limit_moves(UNLIMITED_MOVES);
    deliver(&mut fleet, "aws-1");
    pass(&mut fleet, 10);
    assert_eq!(fleet.state.ledger().tenants(id_of(&fleet, "aws-1")), 8);
}

#[test]
fn the_end_of_a_share_waits_for_a_full_source_until_that_can_become_an_old_copy() {
    let mut fleet = dense_fleet(13);
    assert!(update(&mut fleet, "t1", |spec| spec.sleep_after = Some(Millis(0))));
    fleet.add_cluster(cluster("c1", 100), 400);
    fleet.support_moves();
    fleet.must(Ask::MoveTenant { name: name("t0"), to: Some(name("c1")), options: MoveOptions::default() });
    let spec = Box::new(TenantSpec { sleep_after: Some(Millis(0)), ..fleet.tenant("t0").spec });
    carry(&mut fleet, "t0", Stage::Activate);
    assert!(fleet.refused(Ask::UpdateTenant { spec: spec.clone(), expected: None }).to_string().contains("also counts in cluster c0"));
    carry(&mut fleet, "t0", Stage::Soak);
    fleet.must(Ask::UpdateTenant { spec, expected: None });
    fleet.check();
    assert_eq!((home_of(&fleet, "t0").as_str(), fleet.tenant("t0").old_copies.len()), ("c1", 1));
    assert_eq!(state_of(&fleet), Some(ClusterState::Active));
}
