//! Roll-outs to tenants that sleep, and to classes with spares.

use super::*;
use crate::common::sleep::{put_share, put_sleep, put_spares};
use roadstead_core::model::Desired;
use roadstead_core::model::sleep::{Activity, Order};
use roadstead_core::model::spare::Per;
use roadstead_core::rules::rollout::never_started;

/// Of these tenants, only the first `awake` are awake.
fn sleepy_fleet(tenants: usize, awake: usize) -> Fleet {
    let mut fleet = fleet_of(tenants);
    for number in 0..tenants {
        fleet.report_sleep(&format!("t{number}"), if number < awake { Activity::Awake } else { Activity::Asleep });
    }
    fleet
}

/// The tenants that have the order to wake.
fn woken(fleet: &Fleet) -> Vec<String> {
    let all = fleet.state.tenants_after(None).map(|tenant| tenant.spec.name.to_string());
    all.filter(|tenant| fleet.open_order(tenant) == Some(Order::Wake)).collect()
}

/// The agents start the sleepers that have the order to wake, and the leader acts.
fn wake(fleet: &mut Fleet) {
    for tenant in woken(fleet) {
        if fleet.state.is_asleep(fleet.tenant(&tenant).id) {
            fleet.report_sleep(&tenant, Activity::Awake);
        }
    }
    pass(fleet, 1);
}

/// The agents wake these tenants and report them as ready. Returns their number.
fn prove(fleet: &mut Fleet) -> usize {
    wake(fleet);
    let tenants = woken(fleet);
    for tenant in &tenants {
        fleet.report_sleep(tenant, Activity::Awake);
        report_ready(fleet, tenant, "2");
    }
    pass(fleet, 1);
    tenants.len()
}

#[test]
fn only_canaries_are_woken_and_the_other_sleepers_get_the_version_last() {
    let mut fleet = sleepy_fleet(20, 0);
    start(&mut fleet, "2", cohorts("10%,50%,100%"));
    assert_eq!((prove(&mut fleet), having(&fleet, "2").len()), (2, 2));
    wake(&mut fleet);
    assert_eq!((having(&fleet, "2").len(), prove(&mut fleet)), (3, 1), "the second cohort needs evidence too");
    assert_eq!((state(&fleet), counts(&fleet).unverified, having(&fleet, "2").len()), (RolloutState::Done, 17, 20));
    assert_eq!(woken(&fleet), [""; 0]);
}

#[test]
fn a_sleeping_canary_gets_the_version_only_when_it_runs_with_its_old_one() {
    let mut fleet = sleepy_fleet(2, 0);
    start(&mut fleet, "2", cohorts("50%,100%"));
    let canary = woken(&fleet).remove(0);
    fleet.must(fleet.sleep_report(&canary, Activity::Awake, Default::default()));
    pass(&mut fleet, 30);
    assert_eq!(having(&fleet, "2"), [""; 0], "its start is not over before its agent has answered the order");
    fleet.report_sleep(&canary, Activity::Awake);
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "2"), [canary]);
}

#[test]
fn a_canary_that_cannot_wake_with_its_old_version_gets_the_new_one() {
    let mut fleet = sleepy_fleet(2, 0);
    start(&mut fleet, "2", cohorts("50%,100%"));
    let canary = woken(&fleet).remove(0);
    block(&mut fleet, &canary);
    assert_eq!(having(&fleet, "2"), [canary]);
}

#[test]
fn awake_tenants_are_the_first_canaries() {
    let mut fleet = sleepy_fleet(10, 1);
    start(&mut fleet, "2", cohorts("10%,100%"));
    assert_eq!(having(&fleet, "2"), ["t0"]);
}

#[test]
fn a_large_first_cohort_wakes_twenty_sleepers() {
    let mut fleet = sleepy_fleet(60, 0);
    start(&mut fleet, "2", cohorts("50%,100%"));
    assert_eq!((prove(&mut fleet), state(&fleet), counts(&fleet).ready), (20, RolloutState::Done, 20));
}

#[test]
fn a_single_cohort_proves_the_version_before_it_reaches_sleepers() {
    let mut fleet = sleepy_fleet(5, 0);
    start(&mut fleet, "2", cohorts("100%"));
    wake(&mut fleet);
    assert_eq!((having(&fleet, "2").len(), prove(&mut fleet), state(&fleet)), (1, 1, RolloutState::Done));
}

#[test]
fn a_roll_out_that_stops_in_its_last_cohort_reaches_no_sleeper() {
    let mut fleet = sleepy_fleet(10, 2);
    start(&mut fleet, "2", RolloutOptions { max_failing: FailureLimit::Tenants(0), ..cohorts("10%,100%") });
    prove(&mut fleet);
    let second = woken(&fleet).remove(0);
    block(&mut fleet, &second);
    assert_eq!((state(&fleet), having(&fleet, "2")), (RolloutState::Stopped, vec!["t0".to_owned(), "t1".to_owned()]));
}

#[test]
fn a_canary_that_fell_asleep_unreported_is_still_awaited() {
    let mut fleet = sleepy_fleet(2, 0);
    start(&mut fleet, "2", cohorts("50%,100%"));
    wake(&mut fleet);
    let canary = fleet.tenant(&woken(&fleet)[0]);
    let binding = canary.phase.binding().expect("placed");
    let cluster = fleet.state.cluster_by_id(binding.cluster).expect("declared").spec.name.clone();
    let tenants = vec![ReadyTenant { id: canary.id, epoch: binding.epoch, version: "2".to_owned() }];
    fleet.must(Ask::Rollout(RolloutAsk::Idle(Box::new(ReadyReport { uid: format!("uid-{cluster}"), cluster, tenants }))));
    assert!(matches!(status(&fleet, canary.spec.name.as_str()), MemberStatus::Changing { .. }));
}

#[test]
fn tenants_that_keep_waking_do_not_extend_a_soak_time() {
    let mut fleet = sleepy_fleet(10, 1);
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(100), ..cohorts("100%") });
    prove(&mut fleet);
    for number in 1..4 {
        fleet.report_sleep(&format!("t{number}"), Activity::Awake);
        assert_eq!(having(&fleet, "2"), ["t0"]);
        pass(&mut fleet, 30);
    }
    pass(&mut fleet, 10);
    assert_eq!(prove(&mut fleet), 3);
    assert_eq!((state(&fleet), counts(&fleet).unverified), (RolloutState::Done, 6));
}

#[test]
fn an_undo_takes_the_version_back_without_waking() {
    let mut fleet = sleepy_fleet(5, 1);
    start(&mut fleet, "2", cohorts("100%"));
    prove(&mut fleet);
    undo(&mut fleet);
    assert_eq!((having(&fleet, "1").len(), woken(&fleet)), (5, vec!["t0".to_owned()]));
}

#[test]
fn spares_follow_a_roll_out_and_its_undo_and_are_no_members() {
    let mut fleet = fleet_of(2);
    let versions = |fleet: &mut Fleet| {
        fleet.tend_spares();
        let mut versions: Vec<_> = fleet.spares().into_iter().map(|spare| spare.spec.version).collect();
        versions.sort();
        versions
    };
    let roll_out = |fleet: &mut Fleet, version| {
        start(fleet, version, cohorts("100%"));
        all_ready(fleet, version);
        assert_eq!((state(fleet), counts(fleet).total()), (RolloutState::Done, 2));
    };
    fleet.must(put_spares("4", 1, Per::Pool));
    roll_out(&mut fleet, "4");
    fleet.must(put_spares("5", 1, Per::Pool));
    assert_eq!(versions(&mut fleet), ["4", "5"]);
    roll_out(&mut fleet, "5");
    assert_eq!(versions(&mut fleet), ["5"]);
    undo(&mut fleet);
    assert_eq!(versions(&mut fleet), ["4"]);
}

#[test]
fn sleepers_that_are_not_tried_do_not_raise_the_limit_of_failures() {
    let mut fleet = sleepy_fleet(160, 0);
    start(&mut fleet, "2", RolloutOptions { max_failing: "10%".parse().expect("a limit"), ..cohorts("50%,100%") });
    wake(&mut fleet);
    for tenant in &woken(&fleet)[..3] {
        block(&mut fleet, tenant);
    }
    prove(&mut fleet);
    assert_eq!((state(&fleet) == RolloutState::Done, having(&fleet, "2").len()), (false, 20));
}

#[test]
fn a_canary_whose_stop_is_slow_is_woken_to_end_the_doubt() {
    let mut fleet = sleepy_fleet(10, 1);
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(3600), ..cohorts("10%,100%") });
    prove(&mut fleet);
    fleet.report_facts("t0", &[], Some((TroubleKind::Waits, "it is being stopped")));
    assert_eq!(woken(&fleet), ["t0"]);
}

#[test]
fn a_canary_is_kept_awake_until_its_cohort_or_the_roll_out_ends() {
    let mut fleet = sleepy_fleet(10, 1);
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(100), ..cohorts("10%,100%") });
    prove(&mut fleet);
    fleet.report_sleep("t0", Activity::Awake);
    assert_eq!(woken(&fleet), ["t0"]);
    let mut paused = fleet.clone();
    paused.must(control(RolloutControl::Pause));
    pass(&mut fleet, 100);
    assert_eq!([paused.open_order("t0"), fleet.open_order("t0")], [None; 2]);
}

/// All tenants have version 2. Only `t0` is awake, and has started with it.
fn after_first_rollout(tenants: usize) -> Fleet {
    let mut fleet = sleepy_fleet(tenants, 1);
    start(&mut fleet, "2", cohorts("100%"));
    prove(&mut fleet);
    fleet
}

/// Rolls a version out until `t0` has proved it.
fn prove_next(fleet: &mut Fleet, version: &str) {
    fleet.report_sleep("t0", Activity::Awake);
    start(fleet, version, cohorts("100%"));
    fleet.report_sleep("t0", Activity::Awake);
    all_ready(fleet, version);
}

#[test]
fn a_sleeper_starts_its_present_version_before_it_gets_the_next() {
    let mut fleet = after_first_rollout(3);
    prove_next(&mut fleet, "3");
    assert_eq!(woken(&fleet), ["t1", "t2"]);
    wake(&mut fleet);
    assert_eq!(having(&fleet, "3"), ["t0"]);
    report_ready(&mut fleet, "t1", "2");
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "3"), ["t0", "t1"]);
    all_ready(&mut fleet, "3");
    pass(&mut fleet, RolloutOptions::default().ready_within.0 / 1000);
    assert_eq!(having(&fleet, "3").len(), 3, "the next version may repair a start that never ends");
}

#[test]
fn no_sleeper_is_woken_for_a_version_that_may_be_skipped_or_after_a_failure_or_an_undo() {
    let mut skipping = after_first_rollout(3);
    let (mut undone, mut failed) = (skipping.clone(), skipping.clone());
    skipping.must(put_sleep("4", r#"{"after":"1m","skipVersions":true}"#));
    undo(&mut undone);
    failed.must(control(RolloutControl::Abort));
    let none_returns = select_undo(&failed.state, failed.state.rollout_of("shop").expect("a roll-out"), |_| Some("no".to_owned()));
    failed.must(Ask::Rollout(RolloutAsk::Start(Box::new(none_returns))));
    for (mut fleet, version) in [(skipping, "4"), (undone, "3"), (failed, "3")] {
        pass(&mut fleet, 1);
        all_ready(&mut fleet, "1");
        assert_eq!(never_started(&fleet.state, &name("shop"), version), []);
        prove_next(&mut fleet, version);
        assert_eq!((having(&fleet, version).len(), fleet.state.is_asleep(fleet.tenant("t1").id)), (3, true));
    }
}

#[test]
fn a_hibernated_tenant_that_would_skip_a_version_is_named() {
    let mut fleet = after_first_rollout(2);
    fleet.must(edit(&fleet, "t1", |spec| spec.desired = Desired::Hibernated));
    assert_eq!(never_started(&fleet.state, &name("shop"), "3"), [fleet.tenant("t1")]);
}

#[test]
fn sleepers_are_woken_for_their_present_version_only_as_far_as_their_cluster_has_room() {
    let mut fleet = after_first_rollout(20);
    fleet.must(put_share(20));
    for cluster in ["c0", "c1"] {
        fleet.must(Ask::Report(Box::new(report(cluster, Some(capacity(300)), Vec::new()))));
    }
    prove_next(&mut fleet, "3");
    assert_eq!(woken(&fleet).len(), 5, "each cluster has room for three, and t0 is awake");
}
