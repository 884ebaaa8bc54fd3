//! Spares: their stocks, how new tenants take them, and how they keep out of the way.

use super::groups::move_both;
use super::plan_fleet::{act, apply, home_of, id_of, made, states, waits_for};
use super::renting_fleet::{cloud, deliver, orders, pass, put_cloud};
use super::restore_fleet::{report_rest, restore, wanted_in};
use crate::common::sleep::*;
use crate::common::*;
use roadstead_core::decide::{forecast_drain, forecast_move};
use roadstead_core::model::plan::Purpose;
use roadstead_core::model::spare::{Per, Spare, spare_owner};
use roadstead_core::model::{
    AffinityKind, AffinityTarget, AffinityTerm, Ask, Bytes, ClusterSpec, Command, Constraints, Desired, Done, EventKind, ObservedPhase,
    ObservedTenant, Outcome, Phase, PoolSpec, Quota, Rejection, Request, RolloutAsk, SUPPORTED_LEVEL, TenantSpec, TopologyKey, TroubleKind,
};
use roadstead_core::rules::intent::of_tenant;
use roadstead_core::rules::rollout::select;
use roadstead_core::rules::spare::stocks;

/// `c0` has room for this number of tenants, and for the ready spares of `shop@2` among them.
fn stocked_fleet(room: u64, spares: u32) -> Fleet {
    let mut fleet = Fleet::with_clusters(1, 100, room * 100);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet.must(put_spares("2", spares, Per::Pool));
    fleet.tend_spares();
    fleet
}

fn customer(tenant: &str) -> TenantSpec {
    TenantSpec { version: "2".to_owned(), ..spec(tenant) }
}

fn takes_spare(fleet: &mut Fleet, spec: TenantSpec) -> bool {
    fleet.must(place(spec.clone()));
    fleet.check();
    fleet.tenant(spec.name.as_str()).spec.spare.is_some()
}

#[test]
fn one_entry_gives_a_spare_its_name_owner_and_hostnames() {
    let mut fleet = stocked_fleet(5, 1);
    let (spare, entries) = (fleet.spares().remove(0), fleet.log.len());
    assert!(takes_spare(&mut fleet, TenantSpec { hostnames: vec!["a.example".to_owned()], ..customer("a") }));
    let (wanted, first_name) = (wanted_in(&fleet, "c0").expect("an intent"), spare.spec.name);
    assert_eq!(
        (wanted.id, wanted.owner, wanted.hostnames, fleet.log.len()),
        (spare.id, owner("acme"), vec!["a.example".into()], entries + 1)
    );
    assert_eq!((wanted.spare, wanted.sleep.after), (Some(Spare { first_name: first_name.clone(), is_taken: true }), None));
    assert!(!fleet.state.has_tenant(first_name.as_str()));
    assert_eq!(fleet.state.events_of(spare.id).0.pop().map(|event| event.kind), Some(EventKind::SpareTaken(first_name)));
}

#[test]
fn a_report_about_the_spare_does_not_show_the_tenant_as_running() {
    let mut fleet = stocked_fleet(5, 1);
    let spare = fleet.spares().remove(0);
    fleet.must(place(customer("a")));
    let seen = ObservedTenant { id: spare.id, epoch: spare.phase.binding().expect("placed").epoch, phase: ObservedPhase::Running };
    fleet.must(Ask::Report(Box::new(report("c0", None, vec![seen]))));
    assert!(matches!(fleet.tenant("a").phase, Phase::Bound { running: false, .. }));
}

#[test]
fn two_callers_never_get_the_same_spare_and_a_retry_gets_the_first_answer() {
    let mut fleet = stocked_fleet(5, 2);
    let requests = [(1, "a"), (2, "b"), (3, "c")]
        .map(|(number, tenant)| Request { retry: Some(retry(number, fleet.time)), ..fleet.request(place(customer(tenant))) });
    let answers = fleet.batch(requests.to_vec());
    assert_eq!(["a", "b", "c"].map(|tenant| fleet.tenant(tenant).spec.spare.is_some()), [true, true, false]);
    fleet.tend_spares();
    assert_eq!((fleet.batch(requests.to_vec()), fleet.spares().len()), (answers, 2));
}

#[test]
fn the_command_of_an_earlier_leader_neither_takes_nor_purges_a_taken_spare() {
    let mut fleet = stocked_fleet(5, 1);
    let late = fleet.clone().proposed(place(customer("late"))).command;
    fleet.must(place(customer("a")));
    let purge = Command::Spare(roadstead_core::model::SpareCommand::Purge { id: fleet.tenant("a").id });
    assert_eq!([late, purge].map(|command| fleet.command(command)), [const { Outcome::Rejected(Rejection::Stale) }; 2]);
}

#[test]
fn a_deleted_tenant_never_becomes_a_spare_again() {
    let mut fleet = stocked_fleet(5, 1);
    fleet.must(place(customer("a")));
    let Spare { first_name, .. } = fleet.tenant("a").spec.spare.expect("a spare");
    let forged = TenantSpec { spare: Some(Spare { first_name, is_taken: false }), priority: 1, ..customer("a") };
    fleet.must(Ask::UpdateTenant { spec: Box::new(forged.clone()), expected: None });
    fleet.must(place(TenantSpec { name: name("b"), ..forged }));
    fleet.release("a");
    assert_eq!((fleet.state.spares().count(), fleet.tenant("b").spec.spare), (0, None));
    assert!(fleet.refused(place(TenantSpec { owner: spare_owner(), ..spec("c") })).to_string().contains("reserved"));
}

#[test]
fn a_tenant_that_would_differ_or_whose_constraints_fail_takes_no_spare() {
    let mut fleet = stocked_fleet(10, 1);
    fleet.add_cluster(ClusterSpec { region: "us-1".to_owned(), ..cluster("c1", 10) }, 1000);
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("rival")), cluster: name("c0"), shard: None });
    let apart = AffinityTerm { kind: AffinityKind::Apart, target: AffinityTarget::Tenant(name("rival")), topology: TopologyKey::Cluster };
    let constrained = |constraints: Constraints| TenantSpec { constraints: constraints.into(), ..customer("a") };
    for spec in [
        spec("a"),
        TenantSpec { desired: Desired::Hibernated, ..customer("a") },
        TenantSpec { volumes: vec![(name("data"), Bytes(20))], ..customer("a") },
        constrained(Constraints { regions: vec!["us-1".to_owned()], ..Constraints::default() }),
        constrained(Constraints { affinity: vec![apart], ..Constraints::default() }),
    ] {
        assert!(!takes_spare(&mut fleet.clone(), spec.clone()), "{spec:?}");
    }
    assert!(takes_spare(&mut fleet, customer("a")));
}

#[test]
fn a_spare_is_not_taken_with_a_trouble_in_a_cordoned_cluster_or_beyond_a_quota() {
    let fleet = stocked_fleet(5, 1);
    let (mut troubled, mut cordoned, mut limited) = (fleet.clone(), fleet.clone(), fleet.clone());
    troubled.report_facts(fleet.spares()[0].spec.name.as_str(), &[], Some((TroubleKind::Waits, "a pod is not ready")));
    cordoned.must(Ask::CordonCluster { name: name("c0"), cordoned: true });
    assert!(!takes_spare(&mut troubled, customer("a")) && !takes_spare(&mut cordoned, customer("a")));
    let mut policy = fleet.state.policy().spec.clone();
    policy.default_quota = Quota { tenants: Some(0), ..Quota::default() };
    limited.must(Ask::PutPolicy { spec: Box::new(policy), expected: None });
    assert!(matches!(limited.refused(place(customer("a"))), Rejection::QuotaExceeded { .. }));
}

#[test]
fn a_spare_does_not_draw_a_tenant_into_a_later_pool() {
    let mut fleet = stocked_fleet(5, 1);
    fleet.must(Ask::PutPool { spec: PoolSpec { order: 5, ..pool("home") }, expected: None });
    fleet.must(Ask::PutPool { spec: pool("first"), expected: None });
    fleet.add_cluster(ClusterSpec { pool: name("first"), ..cluster("c1", 10) }, 100);
    assert_eq!([takes_spare(&mut fleet, customer("a")), takes_spare(&mut fleet, customer("b"))], [false, true]);
}

#[test]
fn stocks_are_refilled_at_a_bounded_rate_and_within_the_limits() {
    let mut fleet = stocked_fleet(25, 30);
    assert_eq!(fleet.spares().len(), 10);
    (0..3).for_each(|_| pass(&mut fleet, 1));
    assert_eq!(stocks(&fleet.state).iter().map(|it| (it.wanted, it.ready, it.starting)).collect::<Vec<_>>(), [(30, 10, 10)]);
    (0..3).for_each(|_| fleet.tend_spares());
    assert_eq!(fleet.spares().len(), 25);
}

#[test]
fn each_region_has_its_own_stock() {
    let mut fleet = stocked_fleet(5, 0);
    fleet.add_cluster(ClusterSpec { region: "us-1".to_owned(), ..cluster("c1", 10) }, 1000);
    fleet.must(put_spares("3", 2, Per::Region));
    fleet.tend_spares();
    let homes: Vec<_> = fleet.spares().iter().map(|spare| home_of(&fleet, spare.spec.name.as_str())).collect();
    assert_eq!(homes, ["c0", "c0", "c1", "c1"]);
}

#[test]
fn spares_yield_only_the_room_that_a_waiting_tenant_needs_and_nothing_is_rented() {
    let mut fleet = stocked_fleet(3, 3);
    fleet.must(put_cloud("aws", Some(cloud())));
    assert!(matches!(fleet.place("other"), Done::Pending { .. }));
    (0..3).for_each(|_| pass(&mut fleet, 1));
    let purged = fleet.state.spares().find(|spare| spare.phase.is_purged()).expect("a spare yields");
    assert!(of_tenant(&fleet.state, &purged, id_of(&fleet, "c0")).expect("an intent").removal_approved);
    fleet.tend_spares();
    assert_eq!((home_of(&fleet, "other").as_str(), fleet.spares().len(), orders(&fleet)), ("c0", 2, Vec::new()));
}

#[test]
fn a_caller_that_does_not_wait_finds_room_when_it_tries_again() {
    let mut fleet = stocked_fleet(2, 2);
    let ask = Ask::PlaceTenant { spec: Box::new(spec("other")), wait: false };
    fleet.refused(ask.clone());
    (0..3).for_each(|_| fleet.tend_spares());
    assert!(matches!(fleet.must(ask), Done::Placed { .. }));
}

#[test]
fn rented_clusters_get_no_spares() {
    let mut fleet = stocked_fleet(1, 5);
    fleet.must(put_cloud("aws", Some(cloud())));
    assert!(takes_spare(&mut fleet, customer("a")) && !takes_spare(&mut fleet, customer("b")));
    pass(&mut fleet, 1);
    deliver(&mut fleet, "aws-1");
    pass(&mut fleet, 61);
    assert_eq!((home_of(&fleet, "b").as_str(), fleet.spares().len()), ("aws-1", 0));
}

#[test]
fn a_drain_purges_spares_and_gets_the_room_of_others() {
    let mut fleet = stocked_fleet(1, 2);
    fleet.add_cluster(cluster("c1", 10), 200);
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c1"), shard: None });
    fleet.support_moves();
    fleet.tend_spares();
    let (forecast, plan) = (forecast_drain(&fleet.state, id_of(&fleet, "c1"), None, |_| None), Purpose::Drain { cluster: name("c0") });
    assert_eq!((fleet.spares().len(), forecast.movable, forecast.stuck, made(&fleet, plan).staying), (2, 1, Vec::new(), Vec::new()));
    fleet.must(Ask::DrainCluster { name: name("c1"), stop: false });
    fleet.tend_spares();
    fleet.act_later();
    assert_eq!((fleet.moving(), fleet.state.spares().count()), (vec!["a".to_owned()], 0));
}

/// Three spares fill `c0`, and the tenants `a` and `b` fill `c1`.
fn full_fleet() -> Fleet {
    let mut fleet = stocked_fleet(3, 3);
    fleet.add_cluster(cluster("c1", 10), 200);
    for tenant in ["a", "b"] {
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec(tenant)), cluster: name("c1"), shard: None });
        fleet.observe(tenant, ObservedPhase::Running);
    }
    fleet.support_moves();
    fleet
}

#[test]
fn a_move_waits_in_the_queue_until_one_spare_has_yielded() {
    let mut fleet = full_fleet();
    assert!(forecast_move(&fleet.state, &name("a"), &[], None, None).expect("a forecast").target.is_some());
    fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c0")), options: Default::default() });
    fleet.tend_spares();
    act(&mut fleet);
    assert_eq!((fleet.moving(), fleet.spares().len()), (vec!["a".to_owned()], 2));
}

#[test]
fn the_moves_of_a_plan_that_empties_a_cluster_get_the_room_of_spares_together() {
    let mut fleet = full_fleet();
    fleet.limit_moves(UNLIMITED_MOVES);
    let mut plan = made(&fleet, Purpose::Drain { cluster: name("c1") });
    plan.moves.iter_mut().for_each(|planned| (planned.wave, planned.is_canary) = (0, true));
    apply(&mut fleet, plan);
    assert_eq!((fleet.spares().len(), waits_for(&fleet, 0).as_str()), (1, "it waits until spares have given up their room"));
    fleet.tend_spares();
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Moving"; 2]);
}

#[test]
fn a_failover_counts_on_the_room_of_spares() {
    let mut fleet = full_fleet();
    fleet.command(Command::MarkSilent { cluster: id_of(&fleet, "c1") });
    let plan = made(&fleet, Purpose::Failover { cluster: name("c1") });
    assert_eq!((plan.moves.len(), plan.cluster(id_of(&fleet, "c0")).map(|target| target.tenants_after)), (2, Some(2)));
}

#[test]
fn a_group_gets_the_room_of_spares_for_its_move_and_in_a_drain() {
    let mut fleet = stocked_fleet(3, 3);
    fleet.add_cluster(cluster("c1", 10), 200);
    let term = AffinityTerm { kind: AffinityKind::Together, target: AffinityTarget::Tenant(name("app")), topology: TopologyKey::Cluster };
    for spec in
        [spec("app"), TenantSpec { constraints: Constraints { affinity: vec![term], ..Constraints::default() }.into(), ..spec("db") }]
    {
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec.clone()), cluster: name("c1"), shard: None });
        fleet.observe(spec.name.as_str(), ObservedPhase::Running);
    }
    fleet.support_moves();
    for ask in [move_both(Some("c0")), Ask::DrainCluster { name: name("c1"), stop: false }] {
        let mut fleet = fleet.clone();
        fleet.must(ask);
        (0..2).for_each(|_| fleet.tend_spares());
        act(&mut fleet);
        assert_eq!((fleet.moving().len(), fleet.spares().len()), (2, 1));
    }
}

/// `a` and two spares fill `c0`, and version 3 needs the room of two tenants.
fn fleet_that_grows() -> Fleet {
    let mut fleet = stocked_fleet(3, 3);
    assert!(takes_spare(&mut fleet, customer("a")));
    fleet.observe("a", ObservedPhase::Running);
    fleet.must(Ask::PutClass { class: Box::new(class("3", 200)) });
    fleet
}

#[test]
fn an_update_that_spares_prevent_succeeds_when_it_is_repeated() {
    let mut fleet = fleet_that_grows();
    let ask = Ask::UpdateTenant { spec: Box::new(TenantSpec { version: "3".to_owned(), ..spec("a") }), expected: None };
    assert!(fleet.refused(ask.clone()).to_string().contains("repeat the request"));
    (0..3).for_each(|_| fleet.tend_spares());
    assert_eq!(fleet.spares().len(), 1);
    fleet.must(ask);
}

#[test]
fn a_roll_out_skips_no_tenant_for_the_room_of_spares() {
    let mut fleet = fleet_that_grows();
    let start = select(&fleet.state, &name("shop"), "3", Default::default(), |_| None).expect("a selection");
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
    (0..3).for_each(|_| fleet.tend_spares());
    assert_eq!(fleet.tenant("a").spec.version, "3");
}

#[test]
fn a_spare_that_stays_broken_is_replaced_unless_its_cluster_is_silent() {
    let mut fleet = stocked_fleet(5, 1);
    let broken = fleet.spares().remove(0);
    fleet.report_facts(broken.spec.name.as_str(), &[], Some((TroubleKind::Waits, "a pod keeps crashing")));
    pass(&mut fleet, 29 * 60);
    let mut silent = fleet.clone();
    silent.command(Command::MarkSilent { cluster: id_of(&fleet, "c0") });
    pass(&mut silent, 60);
    assert_eq!(silent.spares()[0].id, broken.id);
    pass(&mut fleet, 60);
    fleet.tend_spares();
    assert!(matches!(&fleet.spares()[..], [new] if new.id != broken.id));
}

#[test]
fn a_spare_that_has_run_and_is_blocked_is_not_taken_and_soon_replaced() {
    let mut fleet = stocked_fleet(5, 1);
    let old = fleet.spares().remove(0);
    fleet.report_facts(old.spec.name.as_str(), &[], Some((TroubleKind::Blocked, "its secrets have changed")));
    assert!(!takes_spare(&mut fleet, customer("a")));
    pass(&mut fleet, 10);
    fleet.tend_spares();
    assert!(matches!(&fleet.spares()[..], [new] if new.id != old.id));
}

#[test]
fn a_spare_that_has_lost_a_volume_is_replaced_at_once() {
    let mut fleet = stocked_fleet(5, 1);
    let broken = fleet.spares().remove(0);
    fleet.report_facts(broken.spec.name.as_str(), &[], Some((TroubleKind::VolumeLost, "volume data is gone")));
    (0..2).for_each(|_| fleet.tend_spares());
    assert!(matches!(&fleet.spares()[..], [new] if new.id != broken.id));
}

#[test]
fn spares_block_no_deletion_of_their_class_version_or_cluster() {
    let mut fleet = stocked_fleet(5, 2);
    let mut other = fleet.clone();
    other.must(Ask::DeleteCluster { name: name("c0"), forget: false });
    fleet.must(Ask::DeleteClass { name: name("shop"), version: "2".to_owned() });
    assert!(matches!(fleet.refused(place(customer("a"))), Rejection::NotFound { .. }));
    (0..2).for_each(|_| fleet.tend_spares());
    assert_eq!((fleet.state.class("shop", "2"), fleet.state.tenant_count(), other.state.tenant_count()), (None, 0, 0));
}

#[test]
fn a_spare_can_be_neither_changed_nor_moved() {
    let mut fleet = stocked_fleet(5, 1);
    let spec = TenantSpec { values: r#"{"a":1}"#.to_owned(), ..fleet.spares().remove(0).spec };
    let move_it = Ask::MoveTenant { name: spec.name.clone(), to: None, options: Default::default() };
    for ask in [move_it, Ask::UpdateTenant { spec: Box::new(spec), expected: None }] {
        assert!(fleet.refused(ask).to_string().contains("it is a spare"));
    }
}

#[test]
fn the_spares_of_a_backup_are_neither_given_out_nor_purged() {
    let backup = stocked_fleet(5, 2);
    let mut fleet = restore(&backup);
    report_rest(&mut fleet);
    assert!(!takes_spare(&mut fleet, customer("a")));
    fleet.tend_spares();
    assert!(fleet.spares().len() == 2 && backup.spares().iter().all(|old| fleet.state.tenant_by_id(old.id).is_none()));
}
