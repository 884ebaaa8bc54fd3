//! Tests that tenants move between clusters, and run in only one cluster at a time.

mod forwarding;
mod stops;

use super::moving_fleet::*;
use crate::common::*;
use roadstead_core::model::ObservedPhase::{Absent, HandedOver, Running, Stopped};
use roadstead_core::model::migration::{Control, MoveOptions, MoverSupport, Side, Stage, Step};
use roadstead_core::model::{
    Ask, Command, Desired, IfTooLong, Millis, MovePolicy, Observation, ObservedFacts, ObservedTenant, Outcome, Phase, Rejection, Role,
    TenantSpec, TroubleKind, Window,
};
use roadstead_core::rules::migration::{Waits, next_step};

#[test]
fn a_failed_quiesce_step_rolls_the_migration_back() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::Quiesce);
    let epoch = moving(&fleet).source.epoch;
    stop_with_failure(&mut fleet, epoch);
    assert_eq!((moving(&fleet).stage, roles(&fleet)), (Stage::RollBack, (Role::Run, Role::Absent)));
    fleet.check();
}

#[test]
fn a_failure_of_an_earlier_stop_does_not_roll_the_migration_back() {
    let mut fleet = moving_fleet(OPTIONS);
    let earlier = moving(&fleet).source.epoch;
    advance_to(&mut fleet, Stage::Quiesce);
    stop_with_failure(&mut fleet, earlier);
    assert_eq!(moving(&fleet).stage, Stage::FinalCopy);
}

#[test]
fn a_return_goes_on_after_a_failed_quiesce_step() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::Soak);
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Back });
    advance_to(&mut fleet, Stage::Quiesce);
    let epoch = moving(&fleet).source.epoch;
    stop_with_failure(&mut fleet, epoch);
    assert_eq!(moving(&fleet).stage, Stage::FinalCopy);
}

#[test]
fn a_tenant_moves_with_its_volumes_and_runs_in_one_cluster_at_a_time() {
    let mut fleet = moving_fleet(OPTIONS);
    let stages = [
        (Stage::Reserve, (Role::Run, Role::Hold)),
        (Stage::PreCopy, (Role::Run, Role::Receive)),
        (Stage::Quiesce, (Role::Stopped, Role::Receive)),
        (Stage::FinalCopy, (Role::Stopped, Role::Receive)),
        (Stage::Activate, (Role::Stopped, Role::Run)),
        (Stage::Soak, (Role::Stopped, Role::Run)),
        (Stage::Cleanup, (Role::Absent, Role::Run)),
    ];
    for (stage, expected) in stages {
        advance_to(&mut fleet, stage);
        assert_eq!(roles(&fleet), expected, "{stage:?}");
        fleet.check();
    }
    assert!(intent(&fleet, Side::Source).removal_approved, "the record of the migration approves the removal");
    observe(&mut fleet, Side::Source, Absent);
    fleet.settle();
    let Phase::Bound { binding, running: true } = fleet.tenant("a").phase else { panic!("{:?}", fleet.tenant("a").phase) };
    assert_eq!(binding.cluster, fleet.state.cluster("c1").expect("declared").id);
    assert!(fleet.state.migration_of(fleet.tenant("a").id).is_none());
    fleet.check();
}

#[test]
fn a_moving_tenant_counts_in_both_clusters_and_once_in_its_owners_quota() {
    let fleet = moving_fleet(OPTIONS);
    let ledger = fleet.state.ledger();
    let tenants = ["c0", "c1"].map(|cluster| ledger.tenants(fleet.state.cluster(cluster).expect("declared").id));
    assert_eq!(tenants, [1, 1]);
    assert_eq!(ledger.owner_use(&owner("acme")).0, 1);
}

#[test]
fn only_equal_roots_of_the_last_round_allow_the_switch() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::FinalCopy);
    let (id, migration) = (fleet.tenant("a").id, fleet.state.migration_of(fleet.tenant("a").id).expect("moves").id);
    let is_refused = |fleet: &mut Fleet| {
        let outcome = fleet.command(Command::StepMigration { id, migration, step: Step::Activate });
        assert_eq!(outcome, Outcome::Rejected(Rejection::Stale));
    };
    observe(&mut fleet, Side::Source, HandedOver);
    is_refused(&mut fleet);
    report_mover(&mut fleet, Side::Source, round(2, true, 8, 20));
    report_mover(&mut fleet, Side::Target, round(2, true, 9, 20));
    is_refused(&mut fleet);
    report_mover(&mut fleet, Side::Target, round(2, true, 8, 20));
    fleet.settle();
    assert_eq!(moving(&fleet).stage, Stage::Activate);
}

#[test]
fn a_report_of_an_older_epoch_is_no_proof_that_the_tenant_is_stopped() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::PreCopy);
    let (cluster, old) = (cluster_of(&fleet, Side::Source), moving(&fleet).source.epoch);
    advance_to(&mut fleet, Stage::Quiesce);
    let seen = ObservedTenant { id: fleet.tenant("a").id, epoch: old, phase: Stopped };
    fleet.must(Ask::Report(Box::new(report(&cluster, None, vec![seen]))));
    fleet.settle();
    assert_eq!(moving(&fleet).stage, Stage::Quiesce);
}

#[test]
fn an_aborted_migration_starts_the_source_again_and_removes_the_copy() {
    for stage in [Stage::Reserve, Stage::PreCopy, Stage::Quiesce, Stage::FinalCopy] {
        let mut fleet = moving_fleet(OPTIONS);
        advance_to(&mut fleet, stage);
        let before = moving(&fleet).source;
        fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Abort });
        assert_eq!(roles(&fleet), (Role::Run, Role::Absent), "{stage:?}");
        assert!(moving(&fleet).source.epoch > before.epoch);
        observe(&mut fleet, Side::Target, Absent);
        fleet.settle();
        assert_eq!(moving(&fleet).stage, Stage::RollBack, "the source has not confirmed its new epoch");
        observe(&mut fleet, Side::Source, Running);
        fleet.settle();
        assert!(matches!(fleet.tenant("a").phase, Phase::Bound { binding, running: true } if binding.cluster == before.cluster));
        fleet.check();
    }
}

#[test]
fn a_migration_whose_copy_is_lost_ends_with_the_tenant_at_its_source() {
    for stage in [Stage::PreCopy, Stage::FinalCopy] {
        let mut fleet = moving_fleet(OPTIONS);
        advance_to(&mut fleet, stage);
        let seen = ObservedFacts {
            id: fleet.tenant("a").id,
            epoch: moving(&fleet).target.epoch,
            volumes: Vec::new(),
            trouble: Some((TroubleKind::VolumeLost, "data".to_owned())),
        };
        let report = report(&cluster_of(&fleet, Side::Target), None, Vec::new());
        fleet.must(Ask::Observe(Box::new(Observation { report, tenants: vec![seen], info: None })));
        fleet.settle();
        assert_eq!((moving(&fleet).stage, roles(&fleet)), (Stage::RollBack, (Role::Run, Role::Absent)), "{stage:?}");
    }
}

#[test]
fn after_the_switch_a_tenant_returns_only_by_a_copy_in_the_other_direction() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::Soak);
    let (source, target) = (moving(&fleet).source.cluster, moving(&fleet).target.cluster);
    assert!(matches!(fleet.refused(Ask::ControlMigration { name: name("a"), control: Control::Abort }), Rejection::InUse { .. }));
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Back });
    assert_eq!((moving(&fleet).source.cluster, moving(&fleet).target.cluster), (target, source));
    assert_eq!(roles(&fleet), (Role::Run, Role::Receive));
    advance_to(&mut fleet, Stage::Soak);
    assert_eq!(moving(&fleet).serving().cluster, source);
    fleet.check();
}

#[test]
fn every_return_copies_the_volumes_again() {
    let mut fleet = moving_fleet(OPTIONS);
    for _ in 0..3 {
        advance_to(&mut fleet, Stage::Soak);
        fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Back });
        fleet.settle();
        assert_eq!(moving(&fleet).stage, Stage::PreCopy);
        assert_eq!(fleet.state.migration_of(fleet.tenant("a").id).expect("moves").verified_round(), None);
    }
}

#[test]
fn a_tenant_that_is_not_ready_at_its_target_returns_by_itself_once() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::Activate);
    let source = moving(&fleet).source.cluster;
    fleet.time = fleet.time.after(Millis::from_secs(3600));
    fleet.settle();
    assert_eq!((moving(&fleet).stage, moving(&fleet).target.cluster), (Stage::Quiesce, source));
    assert_eq!(roles(&fleet), (Role::Stopped, Role::Receive), "the tenant runs nowhere while its changes are copied back");
    advance_to(&mut fleet, Stage::Activate);
    fleet.time = fleet.time.after(Millis::from_secs(3600));
    fleet.settle();
    assert_eq!(moving(&fleet).serving().cluster, source);
    assert_eq!(moving(&fleet).stage, Stage::Soak, "it does not go back and forth");
    fleet.check();
}

#[test]
fn a_return_that_fails_deletes_neither_copy() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::Soak);
    let target = moving(&fleet).target.cluster;
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Back });
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Abort });
    assert_eq!((moving(&fleet).stage, moving(&fleet).serving().cluster), (Stage::Activate, target));
    assert_eq!(roles(&fleet), (Role::Stopped, Role::Run));
    fleet.check();
}

#[test]
fn a_tenant_is_stopped_only_when_the_last_copy_is_short_enough_or_an_operator_requests_it() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::PreCopy);
    let rounds = |fleet: &mut Fleet, number, duration| {
        report_mover(fleet, Side::Source, round(number, false, 7, duration));
        report_mover(fleet, Side::Target, round(number, false, 7, duration));
        fleet.settle();
        moving(fleet).stage
    };
    assert_eq!(rounds(&mut fleet, 1, 5000), Stage::PreCopy);
    assert_eq!(rounds(&mut fleet, 2, 999), Stage::Quiesce);
    let mut held = moving_fleet(MoveOptions { hold: true, ..OPTIONS });
    advance_to(&mut held, Stage::PreCopy);
    assert_eq!(rounds(&mut held, 1, 10), Stage::PreCopy);
    held.must(Ask::ControlMigration { name: name("a"), control: Control::Switch });
    held.settle();
    assert_eq!(moving(&held).stage, Stage::Quiesce);
}

/// Both sides report this number of rounds, each with a last copy of five seconds. Returns the stage afterwards.
fn long_rounds(fleet: &mut Fleet, numbers: std::ops::RangeInclusive<u32>) -> Stage {
    for number in numbers {
        report_mover(fleet, Side::Source, round(number, false, 7, 5000));
        report_mover(fleet, Side::Target, round(number, false, 7, 5000));
        fleet.settle();
    }
    moving(fleet).stage
}

fn set_policy(fleet: &mut Fleet, change: impl Fn(&mut MovePolicy)) {
    let mut moves = Box::new(MovePolicy::DEFAULT);
    change(&mut moves);
    fleet.must(Ask::PutWholePolicy { spec: Box::new(fleet.state.policy().spec.clone()), moves, expected: None });
}

#[test]
fn when_more_rounds_do_not_help_the_policy_decides() {
    for (if_too_long, expected) in
        [(IfTooLong::GoOn, Stage::Quiesce), (IfTooLong::Wait, Stage::PreCopy), (IfTooLong::Abort, Stage::RollBack)]
    {
        let mut fleet = moving_fleet(OPTIONS);
        set_policy(&mut fleet, |policy| policy.if_too_long = if_too_long);
        advance_to(&mut fleet, Stage::PreCopy);
        assert_eq!(long_rounds(&mut fleet, 1..=3), Stage::PreCopy);
        assert_eq!(long_rounds(&mut fleet, 4..=5), expected);
    }
    let mut fleet = moving_fleet(OPTIONS);
    set_policy(&mut fleet, |policy| (policy.if_too_long, policy.max_rounds) = (IfTooLong::GoOn, 2));
    advance_to(&mut fleet, Stage::PreCopy);
    assert_eq!(long_rounds(&mut fleet, 1..=1), Stage::PreCopy);
    assert_eq!(long_rounds(&mut fleet, 2..=2), Stage::Quiesce);
}

#[test]
fn a_tenant_is_stopped_only_in_its_window() {
    let now = moving_fleet(OPTIONS).time;
    let minute = u16::try_from(now.0 / 60_000 % 1440).expect("less than a day");
    // The window opens in ten minutes.
    let window = Window { from: minute + 10, until: minute + 70, zone: "UTC".to_owned(), offsets: Vec::new() };
    for (duration, is_in_policy) in [(10, false), (10, true), (5000, false)] {
        let mut fleet = moving_fleet(MoveOptions { window: (!is_in_policy).then(|| window.clone()), ..OPTIONS });
        if is_in_policy {
            set_policy(&mut fleet, |policy| policy.window = Some(window.clone()));
        }
        advance_to(&mut fleet, Stage::PreCopy);
        for number in 1..=5 {
            report_mover(&mut fleet, Side::Source, round(number, false, 7, duration));
            report_mover(&mut fleet, Side::Target, round(number, false, 7, duration));
        }
        fleet.settle();
        assert_eq!(moving(&fleet).stage, Stage::PreCopy, "the window is closed");
        fleet.time = fleet.time.after(Millis::from_secs(900));
        report_mover(&mut fleet, Side::Source, round(6, false, 7, duration));
        report_mover(&mut fleet, Side::Target, round(6, false, 7, duration));
        fleet.settle();
        assert_eq!(moving(&fleet).stage, Stage::Quiesce, "a longer stop is allowed in the window, too");
    }
}

#[test]
fn a_tenant_whose_volume_is_being_deleted_moves_on_only_after_a_confirmation() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::PreCopy);
    fleet.report_facts("a", &[("data", 7)], Some((TroubleKind::VolumeDeleting, "volume data is being deleted")));
    report_mover(&mut fleet, Side::Source, round(1, false, 7, 500));
    report_mover(&mut fleet, Side::Target, round(1, false, 7, 500));
    fleet.settle();
    assert_eq!(moving(&fleet).stage, Stage::PreCopy);
    assert_eq!(next_step(&fleet.state, &fleet.tenant("a"), fleet.time), Some(Err(Waits::Confirmation)));
    let switch = Ask::ControlMigration { name: name("a"), control: Control::Switch };
    assert!(matches!(fleet.refused(switch.clone()), Rejection::InUse { problem, .. } if problem.contains("--i-know")));
    fleet.must(Ask::AcceptLoss(Box::new(switch)));
    fleet.settle();
    assert_eq!(moving(&fleet).stage, Stage::Quiesce);
    fleet.check();
}

#[test]
fn a_hibernated_tenant_moves_and_stays_hibernated() {
    let mut fleet = moving_fleet(OPTIONS);
    let asleep = TenantSpec { desired: Desired::Hibernated, ..fleet.tenant("a").spec };
    fleet.must(Ask::UpdateTenant { spec: Box::new(asleep), expected: None });
    assert_eq!(roles(&fleet), (Role::Stopped, Role::Hold));
    advance_to(&mut fleet, Stage::Activate);
    assert_eq!(roles(&fleet), (Role::Stopped, Role::Stopped));
    observe(&mut fleet, Side::Target, Stopped);
    fleet.settle();
    assert_eq!(moving(&fleet).stage, Stage::Soak);
}

#[test]
fn an_unreachable_source_blocks_until_an_operator_confirms_that_the_tenant_is_stopped() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::Quiesce);
    let confirm = Ask::ControlMigration { name: name("a"), control: Control::ConfirmStopped };
    assert!(matches!(fleet.refused(confirm.clone()), Rejection::InUse { .. }), "its agent reports");
    fleet.command(Command::MarkSilent { cluster: moving(&fleet).source.cluster });
    fleet.time = fleet.time.after(Millis::from_secs(24 * 3600));
    fleet.settle();
    assert_eq!(moving(&fleet).stage, Stage::Quiesce, "neither does it go on nor back");
    fleet.must(confirm);
    fleet.settle();
    assert_eq!(moving(&fleet).stage, Stage::Activate);
}

#[test]
fn a_moving_tenant_loses_no_place_when_the_other_cluster_is_forgotten() {
    let forget = |fleet: &mut Fleet, side| {
        let cluster = name(&cluster_of(fleet, side));
        let other = moving(fleet).binding(if side == Side::Source { Side::Target } else { Side::Source }).cluster;
        fleet.must(Ask::DeleteCluster { name: cluster, forget: true });
        fleet.check();
        (fleet.tenant("a").phase.binding().map(|binding| binding.cluster), Some(other))
    };
    for (stage, side) in
        [(Stage::PreCopy, Side::Target), (Stage::Soak, Side::Source), (Stage::Soak, Side::Target), (Stage::Quiesce, Side::Source)]
    {
        let mut fleet = moving_fleet(OPTIONS);
        advance_to(&mut fleet, stage);
        let (is, expected) = forget(&mut fleet, side);
        assert_eq!(is, expected, "{stage:?}, {side:?}");
    }
    let mut fleet = moving_fleet(OPTIONS);
    assert_eq!(forget(&mut fleet, Side::Source).0, None, "nothing was copied yet, so the tenant waits for a new place");
}

#[test]
fn what_cannot_move_is_refused_with_the_reason() {
    let mut fleet = fleet_with_movers();
    let request = |to: Option<&str>| Ask::MoveTenant { name: name("a"), to: to.map(name), options: OPTIONS };
    assert!(matches!(fleet.refused(request(None)), Rejection::NotFound { .. }));
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    assert!(matches!(fleet.refused(request(Some("c0"))), Rejection::InUse { .. }));
    assert!(matches!(fleet.refused(request(Some("nowhere"))), Rejection::NotFound { .. }));
    fleet.must(Ask::CordonCluster { name: name("c1"), cordoned: true });
    assert!(matches!(fleet.refused(request(None)), Rejection::Unplaceable { .. }));
    fleet.must(Ask::CordonCluster { name: name("c1"), cordoned: false });
    let support = MoverSupport { problem: "its admission policy refuses movers".to_owned(), ..MoverSupport::default() };
    fleet.must(copy_report("c1", Some(support), Vec::new()));
    assert!(matches!(fleet.refused(request(None)), Rejection::Unplaceable { .. }));
    assert!(matches!(fleet.refused(request(Some("c1"))), Rejection::InUse { problem, .. } if problem.contains("admission policy")));
    fleet.must(copy_report("c1", Some(MoverSupport::default()), Vec::new()));
    fleet.must(request(None));
    assert!(matches!(fleet.refused(request(None)), Rejection::InUse { .. }));
    fleet.check();
}

fn delete(fleet: &mut Fleet, purge: bool) {
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge, expected: None });
}

#[test]
fn deleting_a_tenant_before_the_switch_aborts_its_migration() {
    for (stage, purge, source_role) in
        [(Stage::Reserve, false, Role::Stopped), (Stage::FinalCopy, false, Role::Stopped), (Stage::PreCopy, true, Role::Absent)]
    {
        let mut fleet = moving_fleet(OPTIONS);
        advance_to(&mut fleet, stage);
        let source = moving(&fleet).source.cluster;
        delete(&mut fleet, purge);
        assert_eq!(roles(&fleet), (source_role, Role::Absent), "{stage:?}");
        assert!(!intent(&fleet, Side::Source).removal_approved, "only what the migration leaves behind is removed without approval");
        assert!(matches!(fleet.refused(Ask::ControlMigration { name: name("a"), control: Control::Abort }), Rejection::InUse { .. }));
        observe(&mut fleet, Side::Source, if purge { Absent } else { Stopped });
        observe(&mut fleet, Side::Target, Absent);
        fleet.settle();
        match fleet.state.tenant("a").map(|tenant| tenant.phase) {
            None => assert!(purge),
            Some(Phase::Retained { binding, .. }) => assert_eq!((binding.cluster, purge), (source, false)),
            phase => panic!("{phase:?}"),
        }
        fleet.check();
    }
}

#[test]
fn deleting_a_tenant_after_the_switch_applies_to_both_clusters() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::Soak);
    let target = moving(&fleet).target.cluster;
    delete(&mut fleet, false);
    assert_eq!(roles(&fleet), (Role::Stopped, Role::Stopped), "both keep their volumes");
    observe(&mut fleet, Side::Target, Stopped);
    fleet.settle();
    assert_eq!(moving(&fleet).stage, Stage::Soak);
    let mut undeleted = fleet.clone();
    undeleted.must(Ask::UndeleteTenant { name: name("a") });
    assert_eq!(roles(&undeleted), (Role::Stopped, Role::Run));
    undeleted.check();
    fleet.time = fleet.time.after(OPTIONS.soak);
    fleet.settle();
    assert_eq!(roles(&fleet), (Role::Absent, Role::Stopped));
    observe(&mut fleet, Side::Source, Absent);
    fleet.settle();
    assert!(matches!(fleet.tenant("a").phase, Phase::Retained { binding, .. } if binding.cluster == target));
    fleet.check();
}

#[test]
fn purging_a_tenant_after_the_switch_deletes_the_volumes_in_both_clusters() {
    for stage in [Stage::Activate, Stage::Soak, Stage::Cleanup] {
        let mut fleet = moving_fleet(OPTIONS);
        advance_to(&mut fleet, stage);
        delete(&mut fleet, true);
        assert_eq!(roles(&fleet), (Role::Absent, Role::Absent), "{stage:?}");
        assert!(intent(&fleet, Side::Source).removal_approved && !intent(&fleet, Side::Target).removal_approved);
        assert!(!intent(&fleet, Side::Source).lives_on() && !intent(&fleet, Side::Target).lives_on());
        assert!(matches!(fleet.refused(Ask::UndeleteTenant { name: name("a") }), Rejection::InUse { .. }));
        fleet.settle();
        observe(&mut fleet, Side::Source, Absent);
        fleet.settle();
        assert!(matches!(fleet.tenant("a").phase, Phase::Releasing { purge: true, .. }), "{:?}", fleet.tenant("a").phase);
        fleet.observe("a", Absent);
        assert!(fleet.state.tenant("a").is_none());
        fleet.check();
    }
}

#[test]
fn a_protected_tenant_cannot_be_deleted_while_it_moves() {
    let mut fleet = moving_fleet(OPTIONS);
    let protected = TenantSpec { deletion_protection: true, ..fleet.tenant("a").spec };
    fleet.must(Ask::UpdateTenant { spec: Box::new(protected), expected: None });
    let delete = Ask::ReleaseTenant { name: name("a"), purge: true, expected: None };
    assert!(matches!(fleet.refused(delete), Rejection::InUse { .. }));
    assert_eq!(moving(&fleet).stage, Stage::Reserve);
}
