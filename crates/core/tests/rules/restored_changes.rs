//! A restore repeats no move of a plan or of the queue, and takes no tenant back to an older class version.

use roadstead_core::model::ObservedPhase::Running;
use roadstead_core::model::migration::Stage;
use roadstead_core::model::plan::{PlanCommand, PlanControl, PlanRequest, RunState};
use roadstead_core::model::rollout::{RolloutControl, RolloutOptions};
use roadstead_core::model::{
    Ask, Command, Desired, Envelope, Epoch, EventKind, MovesAtOnce, RolloutAsk, TenantSpec, TroubleKind, leader_principal,
};
use roadstead_core::reconcile::{
    Action, ClassMark, Condition, NamespaceSeen, Part, PartSeen, TenantSeen, observed_phase, undone_class_change,
};
use roadstead_core::rules::rollout::{diverged_from, left_by_restore, select, select_undo};

use super::moving_fleet::OPTIONS;
use super::plan_fleet::*;
use super::restore_fleet::*;
use crate::common::*;

/// An epoch that was given after the backup.
fn later(backup: &Fleet) -> Epoch {
    Epoch { index: backup.state.revision().index + 100, ..backup.state.revision() }
}

/// A fleet in which the leader has not started the plan `p` yet. The plan moves `a` from `c0` to `c1`.
fn with_queued_plan(is_automatic: bool) -> Fleet {
    let mut fleet = fleet_with(&[("a", "c0")]);
    set_rebalancer(&mut fleet, roadstead_core::model::plan::RebalancerMode::Apply);
    let plan = Box::new(plan_of(&fleet, "p", &[("a", "c1")]));
    let principal = if is_automatic { leader_principal() } else { fleet.principal() };
    let command = Command::Plan(PlanCommand::Requested(PlanRequest::Store { plan, apply: true }));
    fleet.entry(vec![Envelope { principal, retry: None, command }], false);
    fleet
}

#[test]
fn a_resumed_plan_skips_a_tenant_that_has_moved_or_returned_since_the_backup() {
    let backup = with_queued_plan(false);
    for (home, why) in [("c1", "the tenant is in c1 now"), ("c0", "since the restored backup")] {
        let mut fleet = restore(&backup);
        report_all(&mut fleet, home, &[("a", later(&backup), Running)]);
        report_rest(&mut fleet);
        fleet.must(control("p", PlanControl::Resume));
        act(&mut fleet);
        assert!(states(&fleet, "p")[0].contains(why), "{:?}", states(&fleet, "p"));
        assert_eq!((home_of(&fleet, "a"), stage_of(&fleet, "a")), (home.to_owned(), None));
    }
}

#[test]
fn a_plan_that_the_leader_has_applied_goes_on_when_all_clusters_have_reported() {
    let mut fleet = restore(&with_queued_plan(true));
    act(&mut fleet);
    assert_eq!(stage_of(&fleet, "a"), None);
    report_rest(&mut fleet);
    act(&mut fleet);
    assert_eq!((run_of(&fleet, "p").state, stage_of(&fleet, "a")), (RunState::Running, Some(Stage::Reserve)));
}

#[test]
fn a_queued_move_is_dropped_if_the_tenant_has_moved_since_the_backup() {
    let mut backup = fleet_with(&[("first", "c0"), ("a", "c0")]);
    backup.limit_moves(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    for tenant in ["first", "a"] {
        backup.must(Ask::MoveTenant { name: name(tenant), to: None, options: OPTIONS });
    }
    assert!(backup.state.queued_move(backup.tenant("a").id).is_some());
    let mut fleet = restore(&backup);
    report_all(&mut fleet, "c2", &[("a", later(&backup), Running)]);
    report_rest(&mut fleet);
    fleet.limit_moves(UNLIMITED_MOVES);
    act(&mut fleet);
    assert_eq!((home_of(&fleet, "a"), stage_of(&fleet, "a")), ("c2".to_owned(), None));
}

#[test]
fn a_drain_of_the_backup_moves_no_tenant_until_an_operator_continues_it() {
    let (mut backup, drain) = (fleet_with(&[("a", "c0")]), || Ask::DrainCluster { name: name("c0"), stop: false });
    backup.must(drain());
    let mut fleet = restored_and_reported(&backup);
    act(&mut fleet);
    assert_eq!(stage_of(&fleet, "a"), None);
    assert!(fleet.state.cluster("c0").expect("declared").spec.draining, "the cluster takes no new tenants");
    fleet.must(drain());
    act(&mut fleet);
    assert_eq!(stage_of(&fleet, "a"), Some(Stage::Reserve));
}

#[test]
fn a_restore_cancels_queued_moves_and_keeps_migrations() {
    let mut backup = fleet_with(&[("first", "c0"), ("a", "c0")]);
    backup.limit_moves(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    for tenant in ["first", "a"] {
        backup.must(Ask::MoveTenant { name: name(tenant), to: None, options: OPTIONS });
    }
    let mut fleet = restored_and_reported(&backup);
    fleet.limit_moves(UNLIMITED_MOVES);
    act(&mut fleet);
    assert_eq!(fleet.moving(), ["first"]);
    assert_eq!(fleet.state.events_of(fleet.tenant("a").id).0.pop().expect("an event").kind, EventKind::MoveCancelled);
    fleet.check();
}

#[test]
fn a_migration_that_was_aborted_since_the_backup_is_aborted_again() {
    for stage in [Stage::Reserve, Stage::PreCopy] {
        let mut backup = fleet_with(&[("a", "c0")]);
        backup.must(Ask::MoveTenant { name: name("a"), to: Some(name("c1")), options: OPTIONS });
        carry(&mut backup, "a", stage);
        for (epoch, expected) in [(epoch_of(&backup, "a"), stage), (later(&backup), Stage::RollBack)] {
            let mut fleet = restore(&backup);
            report_all(&mut fleet, "c0", &[("a", epoch, Running)]);
            report_rest(&mut fleet);
            assert_eq!((home_of(&fleet, "a"), stage_of(&fleet, "a")), ("c0".to_owned(), Some(expected)));
            fleet.check();
        }
    }
}

fn set_version(fleet: &mut Fleet, version: &str) {
    fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { version: version.to_owned(), ..spec("a") }), expected: None });
}

/// Tenant `a` has version 1 of its class, and the versions 2 and 3 exist.
fn with_versions() -> Fleet {
    let mut fleet = fleet_with(&[("a", "c0")]);
    for version in ["2", "3"] {
        fleet.must(Ask::PutClass { class: Box::new(class(version, 100)) });
    }
    fleet
}

/// The running tenant after its agent has claimed it under this fleet's intent. Its workloads differ from the next intent.
fn claimed(fleet: &Fleet, known: Option<&ClassMark>) -> TenantSeen {
    let wanted = wanted_in(fleet, "c0").expect("named");
    let class_mark = ClassMark::after_claim(&wanted, known).and_then(|mark| ClassMark::parse(&mark.to_string()));
    let parts = [(Part::Workloads, PartSeen::Differs)].into();
    TenantSeen { namespace: NamespaceSeen::Ours(wanted.epoch), class_mark, parts, ..TenantSeen::default() }
}

fn restored_and_reported(backup: &Fleet) -> Fleet {
    let mut fleet = restore(backup);
    report_rest(&mut fleet);
    fleet
}

fn actions(fleet: &Fleet, seen: &TenantSeen) -> Vec<Action> {
    step_of(&wanted_in(fleet, "c0").expect("named"), seen).actions
}

#[test]
fn a_change_of_the_version_is_recorded_before_it_is_applied() {
    let mut fleet = with_versions();
    let before = claimed(&fleet, None);
    assert!(!actions(&fleet, &before).contains(&Action::Claim));
    set_version(&mut fleet, "2");
    assert_eq!(actions(&fleet, &before)[0], Action::Claim);
    assert!(!actions(&fleet, &claimed(&fleet, None)).contains(&Action::Claim));
}

#[test]
fn a_tenant_keeps_the_version_that_it_got_after_the_backup_until_its_version_is_set_again() {
    let (backup, mut upgraded) = (with_versions(), with_versions());
    set_version(&mut upgraded, "2");
    let (seen, mut fleet) = (claimed(&upgraded, None), restored_and_reported(&backup));
    let wanted = wanted_in(&fleet, "c0").expect("named");
    let step = step_of(&wanted, &seen);
    assert!(
        matches!(&step.condition, Condition::Blocked(why) if why.contains("it got shop@2 after the restored backup, which has shop@1"))
    );
    assert_eq!((observed_phase(&wanted, &seen, &step.condition), step.actions), (Some(Running), Vec::new()));
    for version in ["2", "1"] {
        set_version(&mut fleet, version);
        assert!(actions(&fleet, &seen).contains(&Action::Put(Part::Workloads)), "{version}");
    }
}

#[test]
fn roll_outs_list_a_tenant_that_keeps_a_version_from_after_the_backup() {
    let (mut backup, mut upgraded, shop) = (with_versions(), with_versions(), name("shop"));
    set_version(&mut upgraded, "2");
    let start = select(&backup.state, &shop, "2", RolloutOptions::default(), |_| None).expect("a selection");
    backup.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
    let mut fleet = restored_and_reported(&backup);
    let why = undone_class_change(&wanted_in(&fleet, "c0").expect("named"), &claimed(&upgraded, None)).expect("a message");
    fleet.report_facts("a", &[], Some((TroubleKind::Blocked, &why)));
    let left = |fleet: &Fleet| left_by_restore(&fleet.state, fleet.state.rollout_of("shop").expect("a roll-out"));
    assert!(left(&fleet).is_empty(), "the roll-out would change the tenant");

    fleet.must(Ask::Rollout(RolloutAsk::Control { class: shop.clone(), control: RolloutControl::Abort }));
    let undo = select_undo(&fleet.state, fleet.state.rollout_of("shop").expect("a roll-out"), |_| None);
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(undo))));
    assert!(matches!(&left(&fleet)[..], [only] if only.why().contains("`class: shop@2`, and then with `class: shop@1`")));
    assert_eq!(["1", "3"].map(|version| diverged_from(&fleet.state, &shop, version).len()), [1, 0]);
    set_version(&mut fleet, "2");
    assert!(left(&fleet).is_empty(), "the report is outdated");
}

#[test]
fn a_roll_out_gives_a_tenant_no_other_version_than_the_one_from_after_the_backup() {
    for (version, is_resumed, expected) in [("2", true, "1"), ("2", false, "1"), ("3", true, "3"), ("3", false, "3")] {
        let (mut backup, mut upgraded, shop) = (with_versions(), with_versions(), name("shop"));
        set_version(&mut upgraded, "3");
        let start = |fleet: &mut Fleet| {
            let options = RolloutOptions { cohorts: vec!["100%".parse().expect("a cohort")], ..RolloutOptions::default() };
            let start = select(&fleet.state, &shop, version, options, |_| None).expect("a selection");
            fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
        };
        if is_resumed {
            start(&mut backup);
        }
        let mut fleet = restored_and_reported(&backup);
        let why = undone_class_change(&wanted_in(&fleet, "c0").expect("named"), &claimed(&upgraded, None)).expect("a message");
        fleet.report_facts("a", &[], Some((TroubleKind::Blocked, &why)));
        match is_resumed {
            true => _ = fleet.must(Ask::Rollout(RolloutAsk::Control { class: shop.clone(), control: RolloutControl::Resume })),
            false => start(&mut fleet),
        }
        fleet.time = fleet.time.after(roadstead_core::model::Millis::from_secs(1));
        fleet.settle();
        assert_eq!(fleet.tenant("a").spec.version, expected, "{version}, resumed: {is_resumed}");
    }
}

#[test]
fn a_change_that_the_backup_contains_or_that_was_undone_blocks_nothing() {
    let mut fleet = with_versions();
    set_version(&mut fleet, "2");
    let behind = claimed(&fleet, None);
    set_version(&mut fleet, "3");
    let backup = fleet.clone();
    set_version(&mut fleet, "1");
    set_version(&mut fleet, "3");
    for seen in [claimed(&fleet, behind.class_mark.as_ref()), behind] {
        assert!(actions(&restored_and_reported(&backup), &seen).contains(&Action::Put(Part::Workloads)));
    }
}

#[test]
fn a_restore_does_not_hibernate_a_tenant_whose_volume_is_being_deleted() {
    let mut group = fleet_with(&[("a", "c0"), ("b", "c0")]);
    let mut backup = group.clone();
    for tenant in ["a", "b"] {
        let spec = TenantSpec { desired: Desired::Hibernated, ..backup.tenant(tenant).spec };
        backup.must(Ask::UpdateTenant { spec: Box::new(spec), expected: None });
    }
    group.report_facts("a", &[], Some((TroubleKind::VolumeDeleting, "volume data is being deleted")));
    let restored = restore_into(&group, &backup);
    assert_eq!(["a", "b"].map(|tenant| restored.tenant(tenant).spec.desired), [Desired::Running, Desired::Hibernated]);
}
