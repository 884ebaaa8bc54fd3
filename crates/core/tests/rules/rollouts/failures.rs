//! Versions that have failed: they reach no further tenant, and their tenants are repaired first.

use super::*;
use roadstead_core::model::Desired;
use roadstead_core::rules::rollout::{has_failed, left_by_undo};

/// A fleet of twelve tenants in which version 2 has stopped at its canary, and the canary's name.
fn stopped() -> (Fleet, String) {
    let mut fleet = fleet_of(12);
    start(&mut fleet, "2", RolloutOptions::default());
    let canary = having(&fleet, "2").remove(0);
    block(&mut fleet, &canary);
    assert_eq!(state(&fleet), RolloutState::Stopped);
    (fleet, canary)
}

fn retry_request(fleet: &Fleet, version: &str, options: RolloutOptions) -> Ask {
    Ask::Rollout(RolloutAsk::Retry(Box::new(select(&fleet.state, &name("shop"), version, options, |_| None).expect("a selection"))))
}

fn left(fleet: &Fleet) -> Vec<String> {
    left_by_undo(&fleet.state, fleet.state.rollout_of("shop").expect("a roll-out")).iter().map(|left| left.spec.name.to_string()).collect()
}

#[test]
fn no_start_replaces_a_stopped_rollout_of_its_version() {
    let (mut fleet, _) = stopped();
    for options in [RolloutOptions::default(), cohorts("100%")] {
        for ask in [start_request(&fleet, "2", options.clone()), retry_request(&fleet, "2", options)] {
            assert!(fleet.refused(ask).to_string().contains("roadstead rollout resume shop"));
        }
    }
}

#[test]
fn a_failed_version_needs_a_retry_after_an_abort_an_undo_or_another_rollout() {
    let endings: [fn(&mut Fleet); 3] = [
        |fleet| _ = fleet.must(control(RolloutControl::Abort)),
        |fleet| {
            undo(fleet);
            all_ready(fleet, "1");
        },
        |fleet| {
            start(fleet, "3", cohorts("100%"));
            all_ready(fleet, "3");
            all_ready(fleet, "3");
        },
    ];
    for end in endings {
        let (mut fleet, _) = stopped();
        end(&mut fleet);
        fleet.state = copy_of(&fleet.state);
        assert!(fleet.refused(start_request(&fleet, "2", cohorts("100%"))).to_string().contains("shop@2 --retry"));
        fleet.must(retry_request(&fleet, "2", cohorts("100%")));
        pass(&mut fleet, 1);
        assert_eq!((having(&fleet, "2").len(), has_failed(&fleet.state, &name("shop"), "2")), (12, false));
    }
}

#[test]
fn a_start_that_was_decided_before_the_stop_is_rejected() {
    let mut fleet = fleet_of(12);
    let late = fleet.proposed(start_request(&fleet, "2", cohorts("100%")));
    start(&mut fleet, "2", RolloutOptions::default());
    let canary = having(&fleet, "2").remove(0);
    block(&mut fleet, &canary);
    assert!(matches!(fleet.entry(vec![late], false).outcomes[..], [Outcome::Rejected(_)]));
}

#[test]
fn an_undone_version_has_failed_although_its_tenants_were_ready() {
    let mut fleet = fleet_of(2);
    start(&mut fleet, "2", cohorts("100%"));
    all_ready(&mut fleet, "2");
    undo(&mut fleet);
    all_ready(&mut fleet, "1");
    start(&mut fleet, "3", cohorts("100%"));
    all_ready(&mut fleet, "3");
    fleet.refused(start_request(&fleet, "2", cohorts("50%")));
    fleet.must(Ask::DeleteClass { name: name("shop"), version: "2".to_owned() });
    assert!(!has_failed(&fleet.state, &name("shop"), "2"));
}

#[test]
fn an_aborted_rollout_begins_again_only_with_other_options_and_still_waits_for_its_canary() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", cohorts("25%,100%"));
    fleet.must(control(RolloutControl::Abort));
    assert!(fleet.refused(start_request(&fleet, "2", cohorts("25%,100%"))).to_string().contains("has aborted"));
    start(&mut fleet, "2", cohorts("20%,100%"));
    assert_eq!((having(&fleet, "2").len(), counts(&fleet).changing), (1, 1));
    let mut broken = fleet.clone();
    pass(&mut broken, 600);
    assert_eq!((having(&broken, "2").len(), state(&broken)), (1, RolloutState::Stopped));
    all_ready(&mut fleet, "2");
    assert_eq!(having(&fleet, "2").len(), 4);
}

#[test]
fn a_resumed_rollout_takes_up_new_tenants_and_still_lists_its_failures() {
    let (mut fleet, canary) = stopped();
    fleet.must(control(RolloutControl::Resume));
    for _ in 0..3 {
        having(&fleet, "2").iter().filter(|tenant| **tenant != canary).for_each(|tenant| report_ready(&mut fleet, tenant, "2"));
        pass(&mut fleet, 1);
    }
    add(&mut fleet, spec("new"), "c0");
    start(&mut fleet, "2", RolloutOptions::default());
    assert_eq!((having(&fleet, "2").len(), counts(&fleet)), (13, Counts { changing: 1, failed: 1, ..Counts::default() }));
}

#[test]
fn a_corrected_version_goes_first_to_the_broken_tenants_whatever_the_cohorts_are() {
    for first in ["5%", "owner:staff"] {
        let (mut fleet, canary) = stopped();
        add(&mut fleet, TenantSpec { owner: owner("staff"), ..spec("own") }, "c0");
        start(&mut fleet, "3", cohorts(&format!("{first},100%")));
        assert_eq!(having(&fleet, "3"), [canary], "{first}");
        all_ready(&mut fleet, "3");
        assert_eq!(having(&fleet, "3").len(), 2, "{first}");
    }
}

#[test]
fn a_version_that_does_not_repair_the_broken_tenants_stops() {
    let (mut fleet, canary) = stopped();
    start(&mut fleet, "3", RolloutOptions::default());
    pass(&mut fleet, 600);
    assert_eq!((having(&fleet, "3"), state(&fleet)), (vec![canary], RolloutState::Stopped));
}

#[test]
fn an_undo_returns_past_every_version_that_broke_a_tenant() {
    for reaches_canary in [true, false] {
        let (mut fleet, _) = stopped();
        fleet.must(start_request(&fleet, "3", RolloutOptions::default()));
        if reaches_canary {
            pass(&mut fleet, 1);
        }
        undo(&mut fleet);
        assert_eq!((having(&fleet, "1").len(), left(&fleet)), (12, Vec::new()));
    }
}

#[test]
fn an_undo_names_the_tenants_that_keep_a_failed_version() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", cohorts("50%,100%"));
    let [works, broken] = <[String; 2]>::try_from(having(&fleet, "2")).expect("two canaries");
    report_ready(&mut fleet, &works, "2");
    block(&mut fleet, &broken);
    start(&mut fleet, "3", cohorts("100%"));
    add(&mut fleet, TenantSpec { version: "3".to_owned(), ..spec("declared") }, "c0");
    undo(&mut fleet);
    assert_eq!((having(&fleet, "2"), left(&fleet)), (vec![works.clone()], vec!["declared".to_owned(), works]));
}

#[test]
fn no_repeated_resume_passes_the_failures_of_a_pause() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", cohorts("50%,100%"));
    let canaries = having(&fleet, "2");
    fleet.must(control(RolloutControl::Pause));
    report_ready(&mut fleet, &canaries[0], "2");
    block(&mut fleet, &canaries[1]);
    for _ in 0..2 {
        assert!(fleet.refused(control(RolloutControl::Resume)).to_string().contains("too many tenants have failed: 1 (at most 0 may)"));
        pass(&mut fleet, 1);
        assert_eq!((having(&fleet, "2").len(), state(&fleet)), (2, RolloutState::Paused));
    }
    report_ready(&mut fleet, &canaries[1], "2");
    fleet.must(control(RolloutControl::Resume));
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "2").len(), 4);
}

#[test]
fn an_undo_names_a_deleted_tenant_that_could_come_back_with_the_failed_version() {
    let (mut fleet, canary) = stopped();
    fleet.release(&canary);
    undo(&mut fleet);
    assert_eq!(left(&fleet), [canary.as_str()]);
    let mut purged = fleet.clone();
    purged.must(Ask::ReleaseTenant { name: name(&canary), purge: true, expected: None });
    assert!(left(&purged).is_empty());
    fleet.must(Ask::UndeleteTenant { name: name(&canary) });
    undo(&mut fleet);
    assert_eq!(having(&fleet, "1").len(), 12);
}

/// A fleet of four tenants in which a roll-out of version 2 was aborted while its canary was ready, and the canary's name.
fn aborted() -> (Fleet, String) {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(60), ..cohorts("25%,100%") });
    all_ready(&mut fleet, "2");
    fleet.must(control(RolloutControl::Abort));
    let canary = having(&fleet, "2").remove(0);
    (fleet, canary)
}

#[test]
fn a_canary_that_fails_after_the_abort_keeps_its_version_from_a_second_canary() {
    for is_between_crashes in [false, true] {
        let (mut fleet, canary) = aborted();
        fleet.report_facts(&canary, &[], Some((TroubleKind::Waits, "process db has ended")));
        if is_between_crashes {
            report_ready(&mut fleet, &canary, "2");
            fleet.report_facts(&canary, &[], None);
        }
        assert!(fleet.refused(start_request(&fleet, "2", cohorts("50%,100%"))).to_string().contains("shop@2 --retry"));
        fleet.must(retry_request(&fleet, "2", cohorts("50%,100%")));
    }
}

#[test]
fn a_troubled_canary_keeps_its_version_from_a_second_canary_also_after_another_rollout() {
    let (mut fleet, canary) = aborted();
    fleet.must(start_request(&fleet, "3", cohorts("100%")));
    fleet.must(control(RolloutControl::Abort));
    block(&mut fleet, &canary);
    let refused = fleet.refused(start_request(&fleet, "2", cohorts("25%,100%"))).to_string();
    assert!(refused.contains(&format!("tenant {canary} has or had a trouble with version 2")), "{refused}");
    fleet.report_facts(&canary, &[], None);
    fleet.must(start_request(&fleet, "2", cohorts("25%,100%")));
}

#[test]
fn an_abort_and_a_new_start_do_not_skip_the_soak_time_of_the_canary() {
    let (mut fleet, _) = aborted();
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(60), ..cohorts("20%,100%") });
    pass(&mut fleet, 50);
    assert_eq!(having(&fleet, "2").len(), 1);
    pass(&mut fleet, 10);
    assert_eq!(having(&fleet, "2").len(), 4);
}

#[test]
fn a_wider_first_cohort_waits_for_the_canary_of_an_aborted_rollout() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", cohorts("25%,100%"));
    fleet.must(control(RolloutControl::Abort));
    let mut single = fleet.clone();
    pass(&mut single, 3);
    start(&mut single, "2", cohorts("100%"));
    assert_eq!(having(&single, "2").len(), 1);
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(60), ..cohorts("75%,100%") });
    let mut broken = fleet.clone();
    pass(&mut broken, 600);
    assert_eq!((having(&broken, "2").len(), state(&broken)), (1, RolloutState::Stopped));
    all_ready(&mut fleet, "2");
    assert_eq!(having(&fleet, "2").len(), 1);
    pass(&mut fleet, 60);
    assert_eq!(having(&fleet, "2").len(), 3);
}

#[test]
fn a_restore_does_not_forget_that_a_version_has_failed() {
    let restored = crate::rules::restore_fleet::restore_into(&stopped().0, &fleet_of(4));
    assert!(roadstead_core::rules::rollout::has_failed(&restored.state, &name("shop"), "2"));
}

#[test]
fn a_canary_that_breaks_after_its_rollout_is_done_keeps_the_version_from_further_tenants() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", cohorts("25%"));
    all_ready(&mut fleet, "2");
    let canary = having(&fleet, "2").remove(0);
    block(&mut fleet, &canary);
    assert_eq!(state(&fleet), RolloutState::Done);
    assert!(fleet.refused(start_request(&fleet, "2", cohorts("100%"))).to_string().contains("no tenant runs well"));
    fleet.must(edit(&fleet, &canary, |spec| spec.desired = roadstead_core::model::Desired::Hibernated));
    fleet.report_facts(&canary, &[], None);
    assert!(fleet.refused(start_request(&fleet, "2", cohorts("100%"))).to_string().contains("no tenant runs well"));
    fleet.must(retry_request(&fleet, "2", cohorts("100%")));
}

#[test]
fn an_undo_of_the_way_back_does_not_return_to_the_failed_version() {
    let (mut fleet, canary) = stopped();
    start(&mut fleet, "1", cohorts("100%"));
    fleet.report_facts(&canary, &[], None);
    all_ready(&mut fleet, "1");
    let undo = select_undo(&fleet.state, fleet.state.rollout_of("shop").expect("a roll-out"), |_| None);
    assert!(undo.members.is_empty(), "{:?}", undo.members);
}

#[test]
fn an_undo_skips_a_version_that_was_replaced_before_any_tenant_was_ready_with_it() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", cohorts("100%"));
    fleet.must(control(RolloutControl::Abort));
    start(&mut fleet, "3", RolloutOptions { soak: Millis::from_secs(60), ..cohorts("25%,100%") });
    all_ready(&mut fleet, "3");
    undo(&mut fleet);
    assert_eq!(having(&fleet, "1").len(), 4);
}

#[test]
fn an_undo_that_has_not_begun_names_the_deleted_canary() {
    let (mut fleet, canary) = stopped();
    fleet.release(&canary);
    pass(&mut fleet, 1);
    fleet.must(control(RolloutControl::Abort));
    let undo = roadstead_core::model::rollout::Rollout { is_undo: true, ..fleet.state.rollout_of("shop").expect("a roll-out").clone() };
    assert_eq!(left_by_undo(&fleet.state, &undo), [fleet.tenant(&canary)]);
}

#[test]
fn a_retry_and_a_repeated_undo_list_the_tenants_that_are_down_with_their_version() {
    let mut fleet = fleet_of(2);
    start(&mut fleet, "2", cohorts("50%"));
    all_ready(&mut fleet, "2");
    let first = having(&fleet, "2").remove(0);
    block(&mut fleet, &first);
    fleet.must(retry_request(&fleet, "2", cohorts("100%")));
    pass(&mut fleet, 1);
    assert_eq!(counts(&fleet), Counts { changing: 1, failed: 1, ..Counts::default() });
    undo(&mut fleet);
    all_ready(&mut fleet, "1");
    let again = select_undo(&fleet.state, fleet.state.rollout_of("shop").expect("a roll-out"), |_| None);
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(again))));
    assert!(matches!(status(&fleet, &first), MemberStatus::Failed { .. }));
}

#[test]
fn a_tenant_that_is_woken_in_the_soak_time_and_keeps_crashing_stops_the_rollout() {
    let mut fleet = fleet_of(1);
    add(&mut fleet, spec("late"), "c0");
    fleet.must(edit(&fleet, "late", |spec| spec.desired = Desired::Hibernated));
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(60), ..cohorts("100%") });
    having(&fleet, "2").iter().filter(|tenant| *tenant != "late").for_each(|tenant| report_ready(&mut fleet, tenant, "2"));
    fleet.must(edit(&fleet, "late", |spec| spec.desired = Desired::Running));
    fleet.report_facts("late", &[], Some((TroubleKind::Waits, "a pod crashes")));
    pass(&mut fleet, 100);
    pass(&mut fleet, 100);
    assert_eq!((state(&fleet), counts(&fleet).changing), (RolloutState::Running, 1));
    pass(&mut fleet, 600);
    assert_eq!(state(&fleet), RolloutState::Stopped);
}

#[test]
fn the_deletion_of_a_failed_tenant_does_not_hide_its_failure_from_a_paused_rollout() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", cohorts("50%,100%"));
    fleet.must(control(RolloutControl::Pause));
    let canary = having(&fleet, "2").remove(0);
    block(&mut fleet, &canary);
    fleet.must(Ask::ReleaseTenant { name: name(&canary), purge: false, expected: None });
    pass(&mut fleet, 1);
    assert_eq!(counts(&fleet).failed, 1);
}
