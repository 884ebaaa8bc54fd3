//! An operator's order holds against a step that the leader decided just before the order was applied.

use super::moving_fleet::{at_stage, control, moving, report_mover};
use super::plan_fleet::fleet_with;
use crate::common::*;
use roadstead_core::model::migration::{Control, MoveOptions, Side, Stage};
use roadstead_core::model::{Ask, Command, Millis, MovesAtOnce, Outcome, Rejection};

/// Lets the leader decide its next steps, applies an operator's order first, and returns the outcomes of the steps of moves.
fn overtake(fleet: &mut Fleet, order: Ask) -> Vec<Outcome> {
    fleet.time = fleet.time.after(Millis::from_secs(2));
    let mut decided = fleet.working.advance(&fleet.state, &fleet.contacts, fleet.time);
    decided.retain(|envelope| matches!(envelope.command, Command::MoveTenant { .. } | Command::StepMigration { .. }));
    fleet.must(order);
    fleet.entry(decided, true).outcomes
}

#[test]
fn a_drain_that_was_stopped_begins_no_move() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    fleet.must(Ask::DrainCluster { name: name("c0"), stop: false });
    assert_eq!(overtake(&mut fleet, Ask::DrainCluster { name: name("c0"), stop: true }), [Outcome::Rejected(Rejection::Stale)]);
    fleet.act_later();
    assert!(fleet.moving().is_empty());
    fleet.check();
}

#[test]
fn a_queued_move_that_was_aborted_does_not_begin() {
    let mut fleet = fleet_with(&[("first", "c0"), ("a", "c0")]);
    fleet.limit_moves(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    for tenant in ["first", "a"] {
        fleet.must(Ask::MoveTenant { name: name(tenant), to: None, options: MoveOptions::default() });
    }
    fleet.limit_moves(UNLIMITED_MOVES);
    assert_eq!(overtake(&mut fleet, control(Control::Abort)), [Outcome::Rejected(Rejection::Stale)]);
    fleet.act_later();
    assert_eq!(fleet.moving(), ["first"]);
    fleet.check();
}

#[test]
fn a_move_that_was_paused_does_not_stop_its_tenant() {
    let mut fleet = at_stage(Stage::PreCopy);
    for side in [Side::Source, Side::Target] {
        report_mover(&mut fleet, side, round(1, false, 7, 500));
    }
    assert_eq!(overtake(&mut fleet, control(Control::Pause)), [Outcome::Rejected(Rejection::Stale)]);
    assert_eq!(moving(&fleet).stage, Stage::PreCopy);
}
