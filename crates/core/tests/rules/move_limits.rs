//! Tests of the time limits of a migration: a stop may use its allowed time but no more, and every migration ends.

use crate::common::round;
use roadstead_core::model::ObservedPhase::{Absent, Stopped};
use roadstead_core::model::migration::{AbortCause, Control, MoveCheck, Side, Stage};
use roadstead_core::model::{Command, Millis, Phase};

use super::moving_fleet::*;

#[test]
fn a_target_that_becomes_silent_during_the_stop_ends_the_stop_at_once() {
    for stage in [Stage::Quiesce, Stage::FinalCopy] {
        let mut fleet = at_stage(stage);
        fleet.command(Command::MarkSilent { cluster: moving(&fleet).target.cluster });
        fleet.settle();
        assert_eq!(abort_cause(&fleet), AbortCause::TargetSilent);
    }
}

#[test]
fn a_tenant_is_not_stopped_for_a_silent_target() {
    let mut fleet = at_stage(Stage::PreCopy);
    report_mover(&mut fleet, Side::Source, round(1, false, 7, 500));
    report_mover(&mut fleet, Side::Target, round(1, false, 7, 500));
    fleet.command(Command::MarkSilent { cluster: moving(&fleet).target.cluster });
    assert_eq!(stage_after(&mut fleet, 3600), Stage::PreCopy);
}

#[test]
fn a_stop_that_hangs_is_aborted_two_minutes_after_the_time_for_its_steps() {
    for (stop_within, limit) in [(None, 120), (Some(Millis::from_secs(300)), 420)] {
        let mut fleet = moving_fleet(OPTIONS);
        report_checked_mover(&mut fleet, Side::Source, None, MoveCheck { stop_within, ..MoveCheck::default() });
        advance_to(&mut fleet, Stage::Quiesce);
        assert_eq!(stage_after(&mut fleet, limit), Stage::Quiesce);
        stage_after(&mut fleet, 1);
        assert_eq!(abort_cause(&fleet), AbortCause::NotStopped);
    }
}

#[test]
fn a_last_copy_may_take_two_minutes_or_four_times_as_long_as_was_accepted() {
    for (predicted, limit) in [(500, 120), (180_000, 720)] {
        let mut fleet = at_stage(Stage::PreCopy);
        report_mover(&mut fleet, Side::Source, round(1, false, 7, predicted));
        report_mover(&mut fleet, Side::Target, round(1, false, 7, predicted));
        fleet.must(control(Control::Switch));
        fleet.settle();
        observe(&mut fleet, Side::Source, Stopped);
        fleet.settle();
        // The last reports of both sides no longer name the same round.
        report_mover(&mut fleet, Side::Target, round(2, false, 8, 1));
        assert_eq!(stage_after(&mut fleet, limit), Stage::FinalCopy);
        stage_after(&mut fleet, 1);
        assert_eq!(abort_cause(&fleet), AbortCause::NotCopied { trouble: String::new() });
    }
}

#[test]
fn the_aborted_migration_of_a_tenant_that_is_not_ready_ends() {
    let mut fleet = at_stage(Stage::PreCopy);
    fleet.must(control(Control::Abort));
    observe(&mut fleet, Side::Target, Absent);
    assert_eq!(stage_after(&mut fleet, 600), Stage::RollBack);
    fleet.act_later();
    assert!(matches!(fleet.tenant("a").phase, Phase::Bound { running: false, .. }));
    fleet.check();
}

#[test]
fn the_migration_of_a_tenant_that_is_not_ready_in_either_cluster_ends_where_it_began() {
    let mut fleet = at_stage(Stage::Activate);
    assert_eq!(stage_after(&mut fleet, 601), Stage::Quiesce);
    advance_to(&mut fleet, Stage::Activate);
    assert_eq!(stage_after(&mut fleet, 600), Stage::Activate);
    assert_eq!(stage_after(&mut fleet, 1), Stage::Soak);
    assert_eq!((stage_after(&mut fleet, 60), cluster_of(&fleet, Side::Target).as_str()), (Stage::Cleanup, "c0"));
    fleet.check();
}
