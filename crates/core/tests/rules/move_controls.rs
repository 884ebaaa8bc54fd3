//! What operators can and cannot change while a tenant moves.

use roadstead_core::decide::control_warnings;
use roadstead_core::model::ObservedPhase::{Running, Stopped};
use roadstead_core::model::migration::{Control, MoveOptions, MoverState, ObservedMover, Side, Stage};
use roadstead_core::model::{Ask, Command, Constraints, Observation, ObservedFacts, Role, TenantSpec, TroubleKind, Window};
use roadstead_core::rules::migration::{Waits, is_migration_in_trouble, next_step};

use super::moving_fleet::*;
use crate::common::*;

fn confirmed(ask: Ask) -> Ask {
    Ask::AcceptLoss(Box::new(ask))
}

/// Both movers report their next round.
fn complete_round(fleet: &mut Fleet) {
    let last = fleet.state.migration_of(fleet.tenant("a").id).and_then(|record| record.source.round);
    let next = round(last.map_or(1, |last| last.number + 1), false, 7, 500);
    report_mover(fleet, Side::Source, next);
    report_mover(fleet, Side::Target, next);
}

#[test]
fn a_switch_waits_for_the_next_round_if_rounds_have_ceased() {
    let mut fleet = moving_fleet(MoveOptions { hold: true, ..OPTIONS });
    advance_to(&mut fleet, Stage::PreCopy);
    complete_round(&mut fleet);
    assert_eq!(stage_after(&mut fleet, 30), Stage::PreCopy);
    fleet.must(control(Control::Switch));
    assert_eq!(stage_after(&mut fleet, 0), Stage::PreCopy);
    complete_round(&mut fleet);
    assert_eq!(stage_after(&mut fleet, 0), Stage::Quiesce);
}

#[test]
fn a_tenant_is_not_stopped_while_a_mover_reports_trouble() {
    let mut fleet = at_stage(Stage::PreCopy);
    complete_round(&mut fleet);
    let (id, epoch) = (fleet.tenant("a").id, moving(&fleet).source.epoch);
    let state = MoverState { trouble: "the relay is down".to_owned(), ..fleet.state.migration_of(id).expect("moves").source.clone() };
    fleet.must(copy_report("c0", None, vec![ObservedMover { id, epoch, state }]));
    assert_eq!(stage_after(&mut fleet, 0), Stage::PreCopy);
    complete_round(&mut fleet);
    assert_eq!(stage_after(&mut fleet, 0), Stage::Quiesce);
}

#[test]
fn the_soak_of_a_tenant_that_has_lost_data_can_be_ended_only_if_the_old_volumes_are_incomplete_too() {
    let mut fleet = at_stage(Stage::Soak);
    fleet.report_facts("a", &[], Some((TroubleKind::VolumeLost, "data")));
    assert!(fleet.refused(control(Control::EndSoak)).to_string().contains("its old volumes have data"));
    let trouble = Some((TroubleKind::VolumeLost, "data".to_owned()));
    let seen = ObservedFacts { id: fleet.tenant("a").id, epoch: moving(&fleet).source.epoch, volumes: Vec::new(), trouble };
    fleet.must(Ask::Observe(Box::new(Observation { report: report("c0", None, Vec::new()), tenants: vec![seen], info: None })));
    assert_eq!(stage_after(&mut fleet, 3600), Stage::Soak);
    assert!(fleet.refused(control(Control::EndSoak)).to_string().contains("may still have the data that it has lost"));
    fleet.must(confirmed(control(Control::EndSoak)));
    assert_eq!(stage_after(&mut fleet, 0), Stage::Cleanup);
}

#[test]
fn a_paused_migration_copies_and_stops_the_tenant_only_after_it_is_resumed() {
    let mut fleet = at_stage(Stage::Reserve);
    fleet.must(control(Control::Pause));
    advance_to(&mut fleet, Stage::PreCopy);
    complete_round(&mut fleet);
    assert_eq!((stage_after(&mut fleet, 3600), roles(&fleet)), (Stage::PreCopy, (Role::Run, Role::Receive)));
    fleet.must(control(Control::Resume));
    complete_round(&mut fleet);
    assert_eq!(stage_after(&mut fleet, 0), Stage::Quiesce);
    assert!(fleet.refused(control(Control::Pause)).to_string().contains("past the copy"));
}

#[test]
fn a_confirmed_stop_switches_at_once_so_that_it_cannot_become_outdated() {
    let mut fleet = at_stage(Stage::PreCopy);
    fleet.must(control(Control::Pause));
    complete_round(&mut fleet);
    let source = moving(&fleet).source;
    fleet.command(Command::MarkSilent { cluster: source.cluster });
    fleet.must(control(Control::ConfirmStopped));
    assert_eq!((moving(&fleet).stage, roles(&fleet)), (Stage::Activate, (Role::Stopped, Role::Run)));
    assert!(moving(&fleet).source.epoch > source.epoch);
    fleet.check();
}

#[test]
fn a_tenant_that_has_lost_a_volume_in_its_target_starts_with_its_old_volumes_after_a_confirmation() {
    let mut fleet = at_stage(Stage::Soak);
    let refusal = |fleet: &mut Fleet, ask| fleet.refused(ask).to_string();
    assert!(refusal(&mut fleet, confirmed(control(Control::Revert))).contains("has not lost a volume"));
    fleet.report_facts("a", &[], Some((TroubleKind::VolumeLost, "data")));
    assert!(refusal(&mut fleet, control(Control::Back)).contains("`roadstead migration revert`"));
    assert!(refusal(&mut fleet, confirmed(control(Control::Revert))).contains("that it is stopped"));
    observe(&mut fleet, Side::Target, Stopped);
    assert!(refusal(&mut fleet, control(Control::Revert)).contains("lose everything that it wrote since"));
    fleet.must(confirmed(control(Control::Revert)));
    assert_eq!((cluster_of(&fleet, Side::Target).as_str(), roles(&fleet)), ("c0", (Role::Stopped, Role::Run)));
    observe(&mut fleet, Side::Target, Running);
    assert_eq!(stage_after(&mut fleet, 0), Stage::Soak, "the remaining volumes in c1 are kept for the soak time");
    assert_eq!(stage_after(&mut fleet, 3600), Stage::Cleanup);
    fleet.check();
}

#[test]
fn a_return_stops_a_tenant_whose_volume_is_being_deleted_only_if_the_return_was_confirmed() {
    for (back, stage) in [(control(Control::Back), Stage::PreCopy), (confirmed(control(Control::Back)), Stage::Quiesce)] {
        let mut fleet = at_stage(Stage::PreCopy);
        fleet.must(confirmed(control(Control::Switch)));
        advance_to(&mut fleet, Stage::Soak);
        fleet.report_facts("a", &[], Some((TroubleKind::VolumeDeleting, "data")));
        fleet.must(back);
        complete_round(&mut fleet);
        assert_eq!(stage_after(&mut fleet, 0), stage);
    }
}

#[test]
fn a_return_has_the_whole_soak_time_although_the_first_soak_was_ended() {
    let mut fleet = at_stage(Stage::Soak);
    fleet.must(control(Control::EndSoak));
    fleet.must(control(Control::Back));
    advance_to(&mut fleet, Stage::Activate);
    observe(&mut fleet, Side::Target, Running);
    assert_eq!(stage_after(&mut fleet, 0), Stage::Soak);
}

#[test]
fn an_operator_can_finish_the_migration_of_a_tenant_that_is_not_ready_and_does_not_return() {
    let mut fleet = at_stage(Stage::Activate);
    fleet.must(control(Control::Back));
    fleet.must(control(Control::Abort));
    assert_eq!(stage_after(&mut fleet, 3600), Stage::Activate, "only the other cluster may be able to run the tenant");
    fleet.must(control(Control::EndSoak));
    assert_eq!(stage_after(&mut fleet, 0), Stage::Cleanup);
    fleet.check();
}

#[test]
fn the_service_avoids_the_target_in_which_a_tenant_did_not_become_ready() {
    let mut fleet = at_stage(Stage::Activate);
    assert_eq!(stage_after(&mut fleet, 601), Stage::Quiesce);
    advance_to(&mut fleet, Stage::Soak);
    assert_eq!(stage_after(&mut fleet, 1000), Stage::Cleanup);
    observe(&mut fleet, Side::Source, roadstead_core::model::ObservedPhase::Absent);
    fleet.settle();
    let move_to = |to: Option<&str>| Ask::MoveTenant { name: name("a"), to: to.map(name), options: OPTIONS };
    assert!(matches!(fleet.refused(move_to(None)), roadstead_core::model::Rejection::Unplaceable { .. }));
    fleet.must(move_to(Some("c1")));
}

#[test]
fn the_stop_is_measured_from_the_order_to_stop_until_the_tenant_is_ready() {
    let measured = |fleet: &Fleet| fleet.state.migration_of(fleet.tenant("a").id).expect("moves").measured_stop(&moving(fleet));
    let mut fleet = at_stage(Stage::Activate);
    assert_eq!((stage_after(&mut fleet, 7), measured(&fleet)), (Stage::Activate, None));
    advance_to(&mut fleet, Stage::Soak);
    assert_eq!((stage_after(&mut fleet, 5), measured(&fleet).map(|stop| stop.0)), (Stage::Soak, Some(7000)));
}

fn pin(fleet: &mut Fleet, cluster: &str) {
    let constraints = Constraints { cluster: Some(name(cluster)), ..Constraints::default() }.into();
    fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { constraints, ..spec("a") }), expected: None });
}

#[test]
fn a_move_to_a_named_cluster_does_not_overrule_a_pin() {
    let mut fleet = fleet_with_movers();
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    pin(&mut fleet, "c0");
    let refusal = fleet.refused(Ask::MoveTenant { name: name("a"), to: Some(name("c1")), options: MoveOptions::default() });
    assert!(refusal.to_string().contains("it is pinned to c0"), "{refusal}");
}

#[test]
fn a_move_is_aborted_if_new_constraints_forbid_its_target() {
    for stage in [Stage::Reserve, Stage::PreCopy, Stage::Quiesce, Stage::FinalCopy] {
        let mut fleet = at_stage(stage);
        pin(&mut fleet, "c1");
        assert_eq!((stage_after(&mut fleet, 0), fleet.tenant("a").misplaced), (stage, true));
        pin(&mut fleet, "c0");
        fleet.settle();
        let cause = abort_cause(&fleet).to_string();
        assert!(cause.starts_with("the tenant's constraints no longer allow c1: ") && cause.contains("pinned to c0"), "{cause}");
        assert!(!fleet.tenant("a").misplaced);
        fleet.check();
    }
}

#[test]
fn new_constraints_do_not_delete_a_copy_that_may_be_the_only_one() {
    let mut silent = at_stage(Stage::PreCopy);
    let mut damaged = silent.clone();
    silent.command(Command::MarkSilent { cluster: moving(&silent).source.cluster });
    damaged.report_facts("a", &[], Some((TroubleKind::VolumeDeleting, "data")));
    for mut fleet in [silent, damaged] {
        pin(&mut fleet, "c0");
        assert_eq!(stage_after(&mut fleet, 0), Stage::PreCopy);
    }
}

#[test]
fn a_tenant_is_misplaced_in_its_soak_time_and_after_a_return() {
    let mut fleet = at_stage(Stage::Soak);
    pin(&mut fleet, "c0");
    assert!(fleet.tenant("a").misplaced);
    pin(&mut fleet, "c1");
    assert!(!fleet.tenant("a").misplaced);
    fleet.must(control(Control::Back));
    advance_to(&mut fleet, Stage::Activate);
    assert!(fleet.tenant("a").misplaced);
    fleet.check();
}

/// A window that is closed at the time of a new fleet.
fn closed_window() -> MoveOptions {
    MoveOptions { window: Some(Window { from: 720, until: 780, zone: "UTC".to_owned(), offsets: Vec::new() }), ..OPTIONS }
}

#[test]
fn a_return_waits_for_its_window_only_while_the_tenant_has_no_trouble() {
    let mut fleet = moving_fleet(closed_window());
    fleet.must(control(Control::Switch));
    advance_to(&mut fleet, Stage::Soak);
    fleet.must(control(Control::Back));
    for side in [Side::Source, Side::Target] {
        report_mover(&mut fleet, side, round(1, false, 7, 5000));
    }
    assert_eq!(stage_after(&mut fleet, 1), Stage::PreCopy);
    fleet.report_facts("a", &[], Some((TroubleKind::Blocked, "a pod crashes")));
    assert_eq!(stage_after(&mut fleet, 1), Stage::Quiesce);
}

#[test]
fn a_move_names_its_window_also_during_a_further_round() {
    let mut fleet = moving_fleet(closed_window());
    advance_to(&mut fleet, Stage::PreCopy);
    for (side, number) in [(Side::Source, 1), (Side::Target, 1), (Side::Target, 2)] {
        report_mover(&mut fleet, side, round(number, false, 7, 500));
    }
    assert!(matches!(next_step(&fleet.state, &fleet.tenant("a"), fleet.time), Some(Err(Waits::Window { .. }))));
}

#[test]
fn a_return_that_copies_a_volume_which_is_being_deleted_is_aborted_only_with_a_confirmation() {
    for stage in [Stage::PreCopy, Stage::FinalCopy] {
        let mut fleet = at_stage(Stage::Soak);
        fleet.must(control(Control::Back));
        advance_to(&mut fleet, stage);
        fleet.report_facts("a", &[], Some((TroubleKind::VolumeDeleting, "data")));
        for ask in [control(Control::Abort), Ask::ReleaseTenant { name: name("a"), purge: false, expected: None }] {
            assert!(fleet.refused(ask).to_string().contains("--i-know"));
        }
        fleet.must(confirmed(control(Control::Abort)));
    }
}

#[test]
fn a_held_move_is_in_trouble_while_either_cluster_is_silent() {
    for side in [Side::Source, Side::Target] {
        let mut fleet = moving_fleet(MoveOptions { hold: true, ..OPTIONS });
        advance_to(&mut fleet, Stage::PreCopy);
        complete_round(&mut fleet);
        assert!(!is_migration_in_trouble(&fleet.state, &fleet.tenant("a"), fleet.time));
        fleet.command(Command::MarkSilent { cluster: moving(&fleet).binding(side).cluster });
        assert!(is_migration_in_trouble(&fleet.state, &fleet.tenant("a"), fleet.time));
    }
}

#[test]
fn a_switch_warns_of_the_tenants_trouble() {
    let mut fleet = at_stage(Stage::PreCopy);
    let warnings = |fleet: &Fleet| control_warnings(&fleet.state, &fleet.tenant("a"), Control::Switch).concat();
    assert_eq!(warnings(&fleet), "");
    fleet.report_facts("a", &[], Some((TroubleKind::Waits, "pod db-0 keeps restarting")));
    assert!(warnings(&fleet).ends_with("pod db-0 keeps restarting"));
}
