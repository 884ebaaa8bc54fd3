//! Tests of tenants that start in their target for the first time during the soak time.

use super::move_updates::update;
use super::moving_fleet::*;
use crate::common::*;
use roadstead_core::model::ObservedPhase::{Running, Stopped};
use roadstead_core::model::migration::{Control, Side, Stage};
use roadstead_core::model::{Ask, ClassVersion, Desired, Millis, Observation, ObservedFacts, TenantSpec, TroubleKind};
use roadstead_core::rules::migration::{Waits, is_migration_in_trouble, next_step};

fn desire(fleet: &mut Fleet, desired: Desired) {
    fleet.must(update(TenantSpec { desired, ..fleet.tenant("a").spec }));
}

/// The tenant is stopped in the stage Activate, is started again, and waits for a pod.
fn restarted(by_deletion: bool) -> Fleet {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::Activate);
    if by_deletion {
        delete_and_undelete(&mut fleet);
    } else {
        desire(&mut fleet, Desired::Hibernated);
        observe(&mut fleet, Side::Target, Stopped);
        fleet.settle();
        desire(&mut fleet, Desired::Running);
    }
    report_waiting(&mut fleet);
    fleet
}

fn hibernated_in_trouble() -> Fleet {
    let mut fleet = at_stage(Stage::Activate);
    report_waiting(&mut fleet);
    desire(&mut fleet, Desired::Hibernated);
    observe(&mut fleet, Side::Target, Stopped);
    fleet.settle();
    fleet
}

fn delete_and_undelete(fleet: &mut Fleet) {
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: false, expected: None });
    fleet.must(Ask::UndeleteTenant { name: name("a") });
}

fn report_waiting(fleet: &mut Fleet) {
    let trouble = Some((TroubleKind::Waits, "a pod is not ready".to_owned()));
    let seen = ObservedFacts { id: fleet.tenant("a").id, epoch: moving(fleet).target.epoch, volumes: Vec::new(), trouble };
    fleet.must(Ask::Observe(Box::new(Observation { report: report("c1", None, Vec::new()), tenants: vec![seen], info: None })));
}

fn report_ready(fleet: &mut Fleet, side: Side) {
    observe(fleet, side, Running);
    fleet.report_facts("a", &[], None);
}

fn pass(fleet: &mut Fleet, seconds: u64) -> Stage {
    fleet.time = fleet.time.after(Millis::from_secs(seconds));
    fleet.settle();
    fleet.check();
    moving(fleet).stage
}

#[test]
fn a_tenant_that_does_not_start_returns_once_and_keeps_its_old_volumes_until_then() {
    for by_deletion in [false, true] {
        let mut fleet = restarted(by_deletion);
        let source = moving(&fleet).source.cluster;
        assert_eq!(pass(&mut fleet, 300), Stage::Soak, "the soak time has passed, the time to become ready has not");
        assert_eq!(pass(&mut fleet, 301), Stage::Quiesce);
        advance_to(&mut fleet, Stage::Activate);
        assert_eq!((pass(&mut fleet, 601), moving(&fleet).serving().cluster), (Stage::Soak, source));
        assert_eq!(pass(&mut fleet, 601), Stage::Cleanup);
    }
}

#[test]
fn the_soak_time_ends_when_the_tenant_is_ready_or_an_operator_ends_it() {
    let mut fleet = restarted(false);
    report_ready(&mut fleet, Side::Target);
    assert_eq!(pass(&mut fleet, 601), Stage::Cleanup);

    let mut fleet = restarted(false);
    fleet.must(Ask::AcceptLoss(Box::new(control(Control::EndSoak))));
    assert_eq!(pass(&mut fleet, 601), Stage::Cleanup);
}

#[test]
fn a_tenant_returns_to_a_cordoned_cluster_without_tenants() {
    let mut fleet = restarted(false);
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: true });
    assert_eq!(pass(&mut fleet, 601), Stage::Quiesce);
}

#[test]
fn a_deletion_does_not_use_up_the_return_that_it_aborts() {
    let mut fleet = restarted(false);
    assert_eq!(pass(&mut fleet, 601), Stage::Quiesce);
    delete_and_undelete(&mut fleet);
    report_waiting(&mut fleet);
    assert_eq!(moving(&fleet).stage, Stage::Soak);
    assert_eq!(pass(&mut fleet, 601), Stage::Quiesce);
}

#[test]
fn a_requested_return_is_reversed_once_if_the_tenant_does_not_start() {
    let mut fleet = at_stage(Stage::Soak);
    let served = moving(&fleet).target.cluster;
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Back });
    advance_to(&mut fleet, Stage::Activate);
    assert_eq!(pass(&mut fleet, 601), Stage::Quiesce);
    advance_to(&mut fleet, Stage::Activate);
    assert_eq!((pass(&mut fleet, 601), moving(&fleet).serving().cluster), (Stage::Soak, served));
    assert!(fleet.state.migration_of(fleet.tenant("a").id).is_some_and(|record| record.reverses_return(&moving(&fleet))));
}

#[test]
fn a_tenant_that_is_hibernated_while_its_start_fails_keeps_its_old_volumes_until_it_was_ready() {
    let mut fleet = hibernated_in_trouble();
    assert_eq!(pass(&mut fleet, 3600), Stage::Soak);
    assert_eq!(next_step(&fleet.state, &fleet.tenant("a"), fleet.time), Some(Err(Waits::FailedStart)));
    assert!(is_migration_in_trouble(&fleet.state, &fleet.tenant("a"), fleet.time));
    desire(&mut fleet, Desired::Running);
    report_ready(&mut fleet, Side::Target);
    desire(&mut fleet, Desired::Hibernated);
    observe(&mut fleet, Side::Target, Stopped);
    assert_eq!(pass(&mut fleet, 1), Stage::Cleanup);
}

#[test]
fn an_operator_gives_up_the_old_volumes_of_a_failed_start() {
    let mut fleet = hibernated_in_trouble();
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::EndSoak });
    assert_eq!(pass(&mut fleet, 1), Stage::Cleanup);
}

#[test]
fn a_tenant_that_is_deleted_while_its_start_fails_keeps_its_old_volumes_for_its_retention() {
    let mut fleet = at_stage(Stage::Activate);
    fleet.must(Ask::PutClass { class: Box::new(ClassVersion { retain: Millis::from_secs(3600), ..class("2", 100) }) });
    fleet.must(update(TenantSpec { version: "2".to_owned(), ..fleet.tenant("a").spec }));
    report_waiting(&mut fleet);
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: false, expected: None });
    assert_eq!(pass(&mut fleet, 3000), Stage::Soak);
    assert_eq!(pass(&mut fleet, 600), Stage::Cleanup);
}

#[test]
fn the_old_copy_of_a_failed_start_stays_when_the_tenant_moves_on() {
    let mut fleet = hibernated_in_trouble();
    fleet.add_cluster(cluster("c2", 10), 1000);
    fleet.support_moves();
    fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c2")), options: OPTIONS });
    advance_to(&mut fleet, Stage::PreCopy);
    let is_deleted = |fleet: &Fleet| fleet.tenant("a").old_copies[0].is_being_deleted();
    pass(&mut fleet, 600);
    assert!(!is_deleted(&fleet));
    desire(&mut fleet, Desired::Running);
    report_ready(&mut fleet, Side::Source);
    pass(&mut fleet, 1);
    assert!(is_deleted(&fleet));
}

#[test]
fn the_source_keeps_its_volumes_while_the_tenant_is_not_ready_in_its_target() {
    let mut fleet = at_stage(Stage::Soak);
    fleet.report_facts("a", &[], Some((TroubleKind::Waits, "Job/setup has failed")));
    assert_eq!(pass(&mut fleet, 3600), Stage::Soak);
    assert!(is_migration_in_trouble(&fleet.state, &fleet.tenant("a"), fleet.time));
    fleet.report_facts("a", &[], None);
    assert_eq!(pass(&mut fleet, 1), Stage::Cleanup);
}

#[test]
fn the_return_of_a_tenant_that_was_never_ready_names_what_holds_its_stop_and_outlasts_it() {
    let mut fleet = at_stage(Stage::Activate);
    assert_eq!(pass(&mut fleet, 601), Stage::Quiesce);
    fleet.report_facts("a", &[], Some((TroubleKind::Waits, "pod debug still runs")));
    assert_eq!(pass(&mut fleet, 3600), Stage::Quiesce);
    assert_eq!(next_step(&fleet.state, &fleet.tenant("a"), fleet.time), Some(Err(Waits::NotStopped("pod debug still runs".to_owned()))));
    observe(&mut fleet, Side::Source, Stopped);
    assert_eq!(pass(&mut fleet, 1), Stage::FinalCopy);
}

#[test]
fn a_tenant_that_has_lost_a_volume_in_its_target_waits_for_a_revert_instead_of_returning() {
    let mut fleet = at_stage(Stage::Activate);
    fleet.report_facts("a", &[], Some((TroubleKind::VolumeLost, "volume data is gone")));
    assert_eq!(pass(&mut fleet, 601), Stage::Activate);
    assert_eq!(next_step(&fleet.state, &fleet.tenant("a"), fleet.time), Some(Err(Waits::LostData)));
}

#[test]
fn a_tenant_whose_pods_fail_soon_after_its_move_returns() {
    let after = |ready_for: u64, (kind, why): (TroubleKind, &str), meanwhile: fn(&mut Fleet)| {
        let mut fleet = moving_fleet(roadstead_core::model::migration::MoveOptions::default());
        advance_to(&mut fleet, Stage::Soak);
        meanwhile(&mut fleet);
        pass(&mut fleet, ready_for);
        fleet.report_facts("a", &[], Some((kind, why)));
        [pass(&mut fleet, 1), pass(&mut fleet, 601)]
    };
    let (crash, stays) = ((TroubleKind::Waits, "pod db-0 keeps restarting"), [Stage::Soak; 2]);
    assert_eq!(after(60, crash, |_| {}), [Stage::Soak, Stage::Quiesce]);
    assert_eq!(after(660, (TroubleKind::Blocked, "not ready within 10m: no pod is ready"), |_| {}), [Stage::Quiesce; 2]);
    assert_eq!(after(601, crash, |_| {}), stays);
    assert_eq!(after(60, (TroubleKind::Blocked, "spec.replicas is owned by `scaler`"), |_| {}), stays);
    assert_eq!(after(60, (TroubleKind::Waits, "no new pod is ready; a stop would be risky: old pods serve"), |_| {}), stays);
    assert_eq!(after(60, (TroubleKind::Waits, "Job/night-1: its pod has failed"), |_| {}), stays);
    let change = |fleet: &mut Fleet| _ = fleet.must(update(TenantSpec { values: r#"{"a":1}"#.to_owned(), ..fleet.tenant("a").spec }));
    assert_eq!(after(60, crash, change), stays);
}

#[test]
fn a_tenant_that_fails_soon_after_it_was_woken_and_ready_returns() {
    let mut fleet = restarted(false);
    report_ready(&mut fleet, Side::Target);
    report_waiting(&mut fleet);
    assert_eq!((pass(&mut fleet, 1), pass(&mut fleet, 601)), (Stage::Soak, Stage::Quiesce));
}

#[test]
fn a_tenant_that_is_hibernated_while_it_starts_keeps_its_old_volumes() {
    let mut fleet = at_stage(Stage::Activate);
    desire(&mut fleet, Desired::Hibernated);
    observe(&mut fleet, Side::Target, Stopped);
    assert_eq!((pass(&mut fleet, 1), pass(&mut fleet, 3600)), (Stage::Soak, Stage::Soak));
}

#[test]
fn the_way_back_of_a_tenant_that_fails_in_its_target_is_not_deleted_without_a_confirmation() {
    for mut fleet in [restarted(false), at_stage(Stage::Soak)] {
        report_waiting(&mut fleet);
        assert!(fleet.refused(control(Control::EndSoak)).to_string().contains("it is not ready in its target"));
        report_ready(&mut fleet, Side::Target);
        fleet.must(control(Control::EndSoak));
    }
}
