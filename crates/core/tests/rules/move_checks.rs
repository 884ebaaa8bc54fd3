//! Tests of the agents' checks before a copy, and of the prediction of how long a move stops a tenant.

use roadstead_core::decide::{forecast_drain, forecast_move};
use roadstead_core::model::ObservedPhase::{Absent, Receiving, Running};
use roadstead_core::model::migration::{AbortCause, MoveCheck, MoveOptions, Side, Stage, Step};
use roadstead_core::model::{Ask, Command, EventKind, Millis, Observation, ObservedFacts, Outcome, Rejection, TroubleKind};
use roadstead_core::rules::migration::predicted_restart;

use super::moving_fleet::{OPTIONS, advance_to, moving, moving_fleet, observe, report_checked_mover, report_mover};
use crate::common::*;

const OBSTACLE: &str = "something is missing";

/// A fleet in which both sides of a migration are prepared, and one side has found an obstacle.
fn with_obstacle(side: Side) -> Fleet {
    let mut fleet = moving_fleet(OPTIONS);
    report_checked_mover(&mut fleet, side, None, MoveCheck { obstacles: vec![OBSTACLE.to_owned()], ..MoveCheck::default() });
    report_mover(&mut fleet, Side::Source, None);
    report_mover(&mut fleet, Side::Target, None);
    observe(&mut fleet, Side::Target, Receiving);
    fleet
}

fn roll_back(fleet: &mut Fleet) {
    fleet.settle();
    assert_eq!(moving(fleet).stage, Stage::RollBack);
    observe(fleet, Side::Source, Running);
    observe(fleet, Side::Target, Absent);
    fleet.settle();
}

#[test]
fn an_obstacle_ends_the_migration_before_the_copy_and_the_history_names_it() {
    let mut fleet = with_obstacle(Side::Target);
    let id = fleet.tenant("a").id;
    let migration = fleet.state.migration_of(id).expect("moves").id;
    assert_eq!(fleet.command(Command::StepMigration { id, migration, step: Step::Copy }), Outcome::Rejected(Rejection::Stale));
    roll_back(&mut fleet);
    let expected = AbortCause::Obstacle { side: Side::Target, what: OBSTACLE.to_owned() };
    let events = fleet.state.events_of(id).0;
    assert!(events.iter().any(|event| matches!(&event.kind, EventKind::RolledBack { cause, .. } if *cause == expected)), "{events:?}");
}

#[test]
fn a_target_with_an_obstacle_is_chosen_again_only_on_request() {
    let mut fleet = with_obstacle(Side::Target);
    roll_back(&mut fleet);
    assert_eq!(forecast_move(&fleet.state, &name("a"), &[], None, None).expect("movable").target, None);
    assert_eq!(forecast_move(&fleet.state, &name("a"), &[], Some(&name("c1")), None).expect("movable").lacks, Vec::<String>::new());
}

#[test]
fn a_target_with_an_obstacle_is_chosen_again_for_another_version() {
    let mut fleet = with_obstacle(Side::Target);
    roll_back(&mut fleet);
    let update = super::move_updates::new_version(&mut fleet, "2", 200, true);
    fleet.must(update);
    assert!(forecast_move(&fleet.state, &name("a"), &[], None, None).expect("movable").target.is_some());
}

#[test]
fn a_drain_lists_a_tenant_with_an_obstacle_in_its_source() {
    let mut fleet = with_obstacle(Side::Source);
    let source = moving(&fleet).source.cluster;
    roll_back(&mut fleet);
    let stuck = forecast_drain(&fleet.state, source, None, |_| None).stuck;
    assert!(stuck.len() == 1 && stuck[0].why.to_string().contains(OBSTACLE), "{stuck:?}");
}

#[test]
fn the_longest_stop_comes_from_the_request_then_the_class_then_the_policy() {
    let (short, long) = (Some(Millis(100)), Some(Millis(1000)));
    for (request, class, stage) in [(None, None, Stage::Quiesce), (None, short, Stage::PreCopy), (long, short, Stage::Quiesce)] {
        let mut fleet = moving_fleet(MoveOptions { max_stop: request, ..OPTIONS });
        report_checked_mover(&mut fleet, Side::Source, None, MoveCheck { max_stop: class, ..MoveCheck::default() });
        advance_to(&mut fleet, Stage::PreCopy);
        report_mover(&mut fleet, Side::Source, round(1, false, 7, 500));
        report_mover(&mut fleet, Side::Target, round(1, false, 7, 500));
        fleet.settle();
        assert_eq!(moving(&fleet).stage, stage, "{request:?}, {class:?}");
    }
}

#[test]
fn a_tenant_returns_when_the_time_of_its_class_has_passed() {
    let mut fleet = moving_fleet(OPTIONS);
    let check = MoveCheck { ready_within: Some(Millis::from_secs(10)), ..MoveCheck::default() };
    report_checked_mover(&mut fleet, Side::Target, None, check);
    advance_to(&mut fleet, Stage::Activate);
    for is_return in [false, true] {
        fleet.time = fleet.time.after(Millis::from_secs(6));
        fleet.settle();
        assert_eq!(moving(&fleet).is_return, is_return);
    }
}

#[test]
fn a_move_predicts_the_next_stop_of_its_class() {
    let mut fleet = moving_fleet(OPTIONS);
    assert_eq!(predicted_restart(&fleet.state, &fleet.tenant("a")), None, "the start of an adopted tenant is unknown");
    advance_to(&mut fleet, Stage::Quiesce);
    let stage_since = |fleet: &Fleet| fleet.state.migration_of(fleet.tenant("a").id).expect("moves").stage_since;
    let stopped = stage_since(&fleet);
    fleet.time = fleet.time.after(Millis::from_secs(8));
    advance_to(&mut fleet, Stage::Soak);
    let without_copy = Millis(stage_since(&fleet).since(stopped).0 - 20);
    assert_eq!(predicted_restart(&fleet.state, &fleet.tenant("a")), Some(without_copy));
    fleet.check();
}

#[test]
fn the_first_start_of_a_tenant_predicts_its_first_stop() {
    let mut fleet = Fleet::at_newest_level();
    fleet.place("a");
    let (tenant, trouble) = (fleet.tenant("a"), Some((TroubleKind::Blocked, "the image is missing".to_owned())));
    let binding = tenant.phase.binding().expect("placed");
    let report = report(fleet.state.cluster_by_id(binding.cluster).expect("declared").spec.name.as_str(), None, Vec::new());
    let seen = ObservedFacts { id: tenant.id, epoch: binding.epoch, volumes: Vec::new(), trouble };
    fleet.must(Ask::Observe(Box::new(Observation { report, tenants: vec![seen], info: None })));
    fleet.time = fleet.time.after(Millis::from_secs(8));
    fleet.observe("a", Running);
    assert_eq!(predicted_restart(&fleet.state, &tenant), Some(Millis::from_secs(8)));
}
