//! Members that cannot get the version, or that change while the roll-out runs.

use super::*;
use crate::rules::plan_fleet::stage_of;
use roadstead_core::model::migration::{Control, MoveOptions, Stage};
use roadstead_core::model::rollout::Skip;
use roadstead_core::model::{Desired, Phase};

#[test]
fn hibernated_tenants_come_last_and_are_not_waited_for() {
    let mut fleet = fleet_of(1);
    for tenant in ["a", "b", "c"] {
        add(&mut fleet, TenantSpec { desired: Desired::Hibernated, ..spec(tenant) }, "c0");
    }
    start(&mut fleet, "2", cohorts("25%,100%"));
    assert_eq!(having(&fleet, "2"), ["t0"]);
    all_ready(&mut fleet, "2");
    assert_eq!((counts(&fleet), state(&fleet)), (Counts { ready: 1, unverified: 3, ..Counts::default() }, RolloutState::Done));
}

#[test]
fn tenants_that_are_deleted_or_hibernated_meanwhile_do_not_fail() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", cohorts("50%,100%"));
    let (changed, waiting) = (having(&fleet, "2"), having(&fleet, "1"));
    fleet.release(&changed[0]);
    fleet.release(&waiting[0]);
    fleet.must(edit(&fleet, &changed[1], |spec| spec.desired = Desired::Hibernated));
    pass(&mut fleet, 3600);
    assert_eq!((counts(&fleet).failed, state(&fleet)), (0, RolloutState::Stopped), "no canary was ready");
    fleet.must(control(RolloutControl::Resume));
    pass(&mut fleet, 1);
    assert_eq!(counts(&fleet), Counts { unverified: 1, changing: 1, ..Counts::default() });
    assert_eq!(having(&fleet, "1"), waiting[..1]);
}

#[test]
fn refused_values_are_skipped_and_another_tenant_takes_their_place_in_a_share() {
    let mut fleet = fleet_of(1);
    for tenant in ["a", "b", "c"] {
        add(&mut fleet, TenantSpec { values: r#"{"old":1}"#.to_owned(), ..spec(tenant) }, "c0");
    }
    start(&mut fleet, "2", cohorts("25%,100%"));
    assert_eq!((having(&fleet, "2"), fleet.state.rollout_of("shop").expect("a roll-out").cohort), (vec!["t0".to_owned()], 0));
    all_ready(&mut fleet, "2");
    assert_eq!((counts(&fleet).skipped, state(&fleet)), (3, RolloutState::Done));
    assert_eq!(status(&fleet, "a"), MemberStatus::Skipped(Skip::Values("`old` is unknown".to_owned())));
}

#[test]
fn values_that_were_edited_after_the_check_never_get_the_version() {
    let mut fleet = fleet_of(2);
    fleet.must(start_request(&fleet, "2", cohorts("100%")));
    let in_flight = fleet.working.advance(&fleet.state, &fleet.contacts, fleet.time);
    fleet.must(edit(&fleet, "t0", |spec| spec.values = r#"{"old":1}"#.to_owned()));
    fleet.must(edit(&fleet, "t1", |spec| spec.priority = 7));
    fleet.entry(in_flight, true);
    pass(&mut fleet, 1);
    assert_eq!(status(&fleet, "t0"), MemberStatus::Skipped(Skip::Edited));
    assert_eq!((having(&fleet, "2"), fleet.tenant("t1").spec.priority), (vec!["t1".to_owned()], 7));
}

#[test]
fn a_tenant_that_is_put_back_in_the_last_soak_time_does_not_count_as_ready() {
    let mut fleet = fleet_of(2);
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(30), ..cohorts("100%") });
    all_ready(&mut fleet, "2");
    fleet.must(Ask::Rollout(RolloutAsk::Override(Box::new(edit(&fleet, "t0", |spec| spec.version = "1".to_owned())))));
    pass(&mut fleet, 40);
    assert_eq!((status(&fleet, "t0"), counts(&fleet).ready), (MemberStatus::Skipped(Skip::Edited), 1));
    assert_eq!(state(&fleet), RolloutState::Done);
}

#[test]
fn a_canary_that_is_put_back_in_a_pause_neither_counts_as_ready_nor_releases_a_cohort() {
    let mut fleet = fleet_of(2);
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(30), ..cohorts("50%,100%") });
    all_ready(&mut fleet, "2");
    let canary = having(&fleet, "2").remove(0);
    fleet.must(control(RolloutControl::Pause));
    fleet.must(Ask::Rollout(RolloutAsk::Override(Box::new(edit(&fleet, &canary, |spec| spec.version = "1".to_owned())))));
    pass(&mut fleet, 40);
    assert_eq!((status(&fleet, &canary), counts(&fleet).ready), (MemberStatus::Skipped(Skip::Edited), 0));
    fleet.must(control(RolloutControl::Resume));
    pass(&mut fleet, 1);
    assert_eq!((state(&fleet), having(&fleet, "2")), (RolloutState::Stopped, vec![]));
}

#[test]
fn larger_requests_never_exceed_the_room_of_a_cluster() {
    let mut fleet = fleet_of(0);
    fleet.must(Ask::PutClass { class: Box::new(class("large", 4000)) });
    for tenant in ["a", "b", "c"] {
        add(&mut fleet, spec(tenant), "c0");
    }
    fleet.must(start_request(&fleet, "large", cohorts("100%")));
    assert_eq!(counts(&fleet).skipped, 1, "known from the beginning");
    add(&mut fleet, TenantSpec { version: "large".to_owned(), ..spec("newcomer") }, "c0");
    pass(&mut fleet, 1);
    assert_eq!(counts(&fleet), Counts { changing: 1, skipped: 2, ..Counts::default() });
    for tenant in having(&fleet, "1") {
        assert!(matches!(status(&fleet, &tenant), MemberStatus::Skipped(Skip::Refused(Rejection::Unplaceable { .. }))));
    }
}

#[test]
fn a_moving_tenant_is_changed_after_its_move_and_holds_no_cohort_back() {
    let mut fleet = fleet_of(4);
    // A larger volume makes the change wait for the move.
    let mut larger = class("2", 100);
    larger.volumes[0].size.0 += 1;
    fleet.must(Ask::DeleteClass { name: name("shop"), version: "2".to_owned() });
    fleet.must(Ask::PutClass { class: Box::new(larger) });
    fleet.support_moves();
    fleet.must(start_request(&fleet, "2", cohorts("50%,100%")));
    let first = fleet.state.members_of(&name("shop")).find(|(_, member)| member.cohort == 0).expect("a member").0;
    let mover = fleet.state.tenant_by_id(first).expect("a tenant").spec.name;
    fleet.must(Ask::MoveTenant { name: mover.clone(), to: None, options: MoveOptions::default() });
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "2").len(), 1);
    all_ready(&mut fleet, "2");
    all_ready(&mut fleet, "2");
    assert_eq!((having(&fleet, "1"), state(&fleet)), (vec![mover.to_string()], RolloutState::Running));

    fleet.must(Ask::ControlMigration { name: mover.clone(), control: Control::Abort });
    let Phase::Moving(moving) = fleet.tenant(mover.as_str()).phase else { panic!("it does not move") };
    for (binding, phase) in [(moving.source, ObservedPhase::Running), (moving.target, ObservedPhase::Absent)] {
        let cluster = fleet.state.cluster_by_id(binding.cluster).expect("declared").spec.name.to_string();
        let seen = roadstead_core::model::ObservedTenant { id: first, epoch: binding.epoch, phase };
        fleet.must(Ask::Report(Box::new(report(&cluster, None, vec![seen]))));
    }
    pass(&mut fleet, 1);
    all_ready(&mut fleet, "2");
    assert_eq!((counts(&fleet).ready, state(&fleet)), (4, RolloutState::Done));
}

#[test]
fn the_time_in_which_a_move_stops_a_changed_tenant_does_not_count_against_it() {
    let mut fleet = fleet_of(1);
    fleet.support_moves();
    start(&mut fleet, "2", RolloutOptions { ready_within: Millis::from_secs(60), ..cohorts("100%") });
    fleet.must(Ask::MoveTenant { name: name("t0"), to: None, options: MoveOptions::default() });
    carry(&mut fleet, "t0", Stage::FinalCopy);
    pass(&mut fleet, 100);
    carry(&mut fleet, "t0", Stage::Activate);
    pass(&mut fleet, 30);
    assert_eq!(counts(&fleet).changing, 1);
    pass(&mut fleet, 30);
    assert_eq!(state(&fleet), RolloutState::Stopped);
    undo(&mut fleet);
    assert_eq!((having(&fleet, "1").len(), stage_of(&fleet, "t0")), (1, Some(Stage::Activate)), "an undo reaches the moving tenant");
}

#[test]
fn the_soak_time_begins_again_after_a_move_has_stopped_the_canary() {
    for is_aborted in [false, true] {
        let mut fleet = fleet_of(1);
        fleet.support_moves();
        let minute = Millis::from_secs(60);
        start(&mut fleet, "2", RolloutOptions { soak: minute, ready_within: minute, ..cohorts("100%") });
        all_ready(&mut fleet, "2");
        fleet.must(Ask::MoveTenant { name: name("t0"), to: None, options: MoveOptions::default() });
        carry(&mut fleet, "t0", Stage::FinalCopy);
        report_ready(&mut fleet, "t0", "2");
        pass(&mut fleet, 100);
        assert_eq!((counts(&fleet).changing, state(&fleet)), (1, RolloutState::Running), "a late report proves nothing");
        if is_aborted {
            fleet.must(Ask::ControlMigration { name: name("t0"), control: Control::Abort });
        } else {
            carry(&mut fleet, "t0", Stage::Activate);
        }
        pass(&mut fleet, 10);
        all_ready(&mut fleet, "2");
        carry(&mut fleet, "t0", Stage::Soak);
        pass(&mut fleet, 50);
        assert_eq!(state(&fleet), RolloutState::Running);
        pass(&mut fleet, 10);
        assert_eq!(state(&fleet), RolloutState::Done);
    }
}

#[test]
fn a_tenant_that_is_woken_during_the_rollout_and_cannot_start_has_failed() {
    let mut fleet = fleet_of(1);
    add(&mut fleet, TenantSpec { desired: Desired::Hibernated, ..spec("asleep") }, "c0");
    start(&mut fleet, "2", cohorts("100%"));
    fleet.must(edit(&fleet, "asleep", |spec| spec.desired = Desired::Running));
    fleet.report_facts("asleep", &[], Some((TroubleKind::Waits, "a pod starts")));
    assert_eq!(status(&fleet, "asleep"), MemberStatus::Unverified);
    block(&mut fleet, "asleep");
    assert_eq!((counts(&fleet).failed, state(&fleet)), (1, RolloutState::Stopped));
}
