//! Undoing a roll-out: on purpose, and by mistake with an outdated document.

use roadstead_core::model::Desired;
use roadstead_core::rules::rollout::{returning_to, wakes_failed_version};

use super::*;

fn set_version(fleet: &Fleet, tenant: &str, version: &str) -> Ask {
    edit(fleet, tenant, |spec| version.clone_into(&mut spec.version))
}

fn roll_out(fleet: &mut Fleet, version: &str, share: &str) {
    start(fleet, version, cohorts(share));
    all_ready(fleet, version);
}

#[test]
fn an_undo_returns_each_tenant_to_its_own_version_and_leaves_other_tenants_alone() {
    let mut fleet = fleet_of(3);
    fleet.must(set_version(&fleet, "t1", "2"));
    fleet.must(set_version(&fleet, "t2", "3"));
    roll_out(&mut fleet, "3", "66%");
    start(&mut fleet, "3", cohorts("100%"));
    undo(&mut fleet);
    assert_eq!(["1", "2", "3"].map(|version| having(&fleet, version)), [["t0"], ["t1"], ["t2"]]);
    assert_eq!(state(&fleet), RolloutState::Running, "an undo waits for readiness too");
    all_ready(&mut fleet, "1");
    block(&mut fleet, "t1");
    assert_eq!((counts(&fleet).failed, state(&fleet)), (1, RolloutState::Done), "an undo does not stop");
    undo(&mut fleet);
    assert_eq!(counts(&fleet), Counts { failed: 1, ..Counts::default() }, "a second undo changes no tenant, and still lists the failure");
}

#[test]
fn an_update_with_any_replaced_version_is_refused() {
    let mut fleet = fleet_of(1);
    roll_out(&mut fleet, "2", "100%");
    roll_out(&mut fleet, "3", "100%");
    fleet.must(edit(&fleet, "t0", |spec| spec.priority = 1));
    for version in ["1", "2"] {
        assert!(fleet.refused(set_version(&fleet, "t0", version)).to_string().contains("--undo-rollout"));
    }
}

#[test]
fn an_update_that_was_decided_before_the_change_does_not_undo_it() {
    let mut fleet = fleet_of(1);
    fleet.must(start_request(&fleet, "2", cohorts("100%")));
    let mut commands = fleet.working.advance(&fleet.state, &fleet.contacts, fleet.time);
    commands.push(fleet.proposed(edit(&fleet, "t0", |spec| spec.priority = 1)));
    assert!(matches!(fleet.entry(commands, true).outcomes[..], [Outcome::Done(_), Outcome::Rejected(Rejection::InUse { .. })]));
    assert_eq!(having(&fleet, "2"), ["t0"]);
    fleet.check();
}

#[test]
fn a_version_that_a_caller_sets_ends_the_protection() {
    let mut fleet = fleet_of(2);
    start(&mut fleet, "2", cohorts("100%"));
    fleet.must(Ask::Rollout(RolloutAsk::Override(Box::new(set_version(&fleet, "t0", "1")))));
    fleet.must(set_version(&fleet, "t1", "3"));
    fleet.must(set_version(&fleet, "t1", "1"));
    pass(&mut fleet, 1);
    assert_eq!((having(&fleet, "1").len(), counts(&fleet).skipped, state(&fleet)), (2, 2, RolloutState::Done));
}

#[test]
fn an_update_does_not_bring_back_the_version_that_was_undone() {
    let mut fleet = fleet_of(1);
    roll_out(&mut fleet, "2", "100%");
    undo(&mut fleet);
    fleet.refused(set_version(&fleet, "t0", "2"));
    fleet.must(set_version(&fleet, "t0", "1"));
}

#[test]
fn nothing_is_left_when_the_tenants_and_the_class_are_deleted() {
    let mut fleet = fleet_of(1);
    roll_out(&mut fleet, "2", "100%");
    fleet.must(Ask::ReleaseTenant { name: name("t0"), purge: true, expected: None });
    fleet.observe("t0", ObservedPhase::Absent);
    for version in ["1", "2", "3"] {
        fleet.must(Ask::DeleteClass { name: name("shop"), version: version.to_owned() });
    }
    assert_eq!(fleet.state.rollouts().count(), 0);
    fleet.check();
}

#[test]
fn a_replaced_version_is_known_as_a_way_back() {
    let mut fleet = fleet_of(1);
    roll_out(&mut fleet, "2", "100%");
    roll_out(&mut fleet, "3", "100%");
    let later = |version| Vec::from_iter(roadstead_core::rules::rollout::later_versions(&fleet.state, &name("shop"), version));
    assert_eq!(["2", "3"].map(later), [vec!["3"], vec![]]);
}

#[test]
fn an_undo_leaves_out_a_version_that_had_failed_before_the_tenant_was_deleted() {
    let mut fleet = fleet_of(2);
    start(&mut fleet, "2", cohorts("100%"));
    block(&mut fleet, "t0");
    fleet.must(Ask::ReleaseTenant { name: name("t1"), purge: false, expected: None });
    pass(&mut fleet, 1);
    fleet.must(Ask::UndeleteTenant { name: name("t1") });
    roll_out(&mut fleet, "3", "100%");
    undo(&mut fleet);
    assert_eq!(having(&fleet, "1"), ["t0", "t1"]);
}

#[test]
fn a_tenant_that_an_undo_has_returned_counts_among_the_troubled_tenants_of_its_version() {
    let mut fleet = fleet_of(2);
    roll_out(&mut fleet, "2", "100%");
    undo(&mut fleet);
    all_ready(&mut fleet, "1");
    block(&mut fleet, "t1");
    let troubled =
        roadstead_core::rules::rollout::troubled_with(&fleet.state, &name("shop"), "1").map(|it| it.spec.name).collect::<Vec<_>>();
    assert_eq!(troubled, [name("t1")]);
}

#[test]
fn an_undo_waits_for_the_tenants_of_an_aborted_undo() {
    let mut fleet = fleet_of(1);
    roll_out(&mut fleet, "2", "100%");
    undo(&mut fleet);
    fleet.must(Ask::Rollout(RolloutAsk::Control { class: name("shop"), control: RolloutControl::Abort }));
    undo(&mut fleet);
    assert_eq!((counts(&fleet).changing, state(&fleet)), (1, RolloutState::Running));
    all_ready(&mut fleet, "1");
    assert_eq!((counts(&fleet).ready, state(&fleet)), (1, RolloutState::Done));
}

#[test]
fn only_a_retry_gives_a_tenant_the_version_from_which_a_caller_has_taken_it_back() {
    let mut fleet = fleet_of(2);
    roll_out(&mut fleet, "2", "100%");
    fleet.must(Ask::Rollout(RolloutAsk::Override(Box::new(set_version(&fleet, "t0", "1")))));
    for _ in 0..2 {
        start(&mut fleet, "2", cohorts("100%"));
        assert_eq!((having(&fleet, "2"), counts(&fleet).skipped), (vec!["t1".to_owned()], 1));
    }
    let retry = roadstead_core::rules::rollout::select_with_retry(&fleet.state, &name("shop"), "2", cohorts("100%"), true, |_| None);
    fleet.must(Ask::Rollout(RolloutAsk::Retry(Box::new(retry.expect("a selection")))));
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "2"), ["t0", "t1"]);
}

#[test]
fn a_tenant_that_fails_in_an_undo_stays_listed_when_it_is_deleted() {
    let mut fleet = fleet_of(2);
    roll_out(&mut fleet, "2", "100%");
    undo(&mut fleet);
    block(&mut fleet, "t0");
    fleet.release("t0");
    report_ready(&mut fleet, "t1", "1");
    pass(&mut fleet, 1);
    assert_eq!((counts(&fleet).failed, state(&fleet)), (1, RolloutState::Done));
}

#[test]
fn an_undo_needs_only_the_version_that_was_replaced_last() {
    let mut fleet = fleet_of(2);
    roll_out(&mut fleet, "2", "100%");
    roll_out(&mut fleet, "3", "100%");
    assert_eq!(["1", "2", "3"].map(|version| returning_to(&fleet.state, &name("shop"), version)), [0, 2, 0]);
}

#[test]
fn a_hibernated_tenant_would_wake_with_a_failed_version_until_the_undo() {
    let mut fleet = fleet_of(2);
    fleet.must(edit(&fleet, "t1", |spec| spec.desired = Desired::Hibernated));
    let is_risky = |fleet: &Fleet| wakes_failed_version(&fleet.state, &TenantSpec { desired: Desired::Running, ..fleet.tenant("t1").spec });
    start(&mut fleet, "2", cohorts("100%"));
    assert!(!is_risky(&fleet));
    block(&mut fleet, "t0");
    assert!(is_risky(&fleet));
    undo(&mut fleet);
    assert!(!is_risky(&fleet));
}
