//! The share with which sleepers count, its recommendation, and clusters in which too many wake.

use super::plan_fleet::{id_of, made, set_rebalancer};
use super::renting_fleet::{cloud, deliver, join, orders, pass, put_cloud};
use crate::common::sleep::*;
use crate::common::*;
use roadstead_core::model::plan::{Purpose, RebalancerMode};
use roadstead_core::model::sleep::{Activity, ShareAdvice};
use roadstead_core::model::{Ask, ClusterState, Command, Desired, Done, ObservedPhase, SUPPORTED_LEVEL, TenantSpec};
use roadstead_core::rules::sleep::{share_advice, too_many_awake};

const DAY_S: u64 = 24 * 3600;

/// `c0` has room for four awake tenants, and its pool has the share 25. The tenants `t0`, `t1`... sleep there.
fn dense_fleet(sleepers: u32) -> Fleet {
    let mut fleet = Fleet::with_clusters(1, 100, 400);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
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
    assert!(moves.len() == 2 && moves.iter().all(|planned| fleet.state.is_asleep(planned.id)), "{moves:?}");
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
