//! Tests of the stop of a move: its deadline, its gates, and its prediction.

use roadstead_core::model::migration::{AbortCause, GateState, MoveCheck, Prediction};
use roadstead_core::model::{EventKind, ObservedPhase};
use roadstead_core::rules::migration::predicted_stop;

use super::*;

fn bounded() -> MoveOptions {
    MoveOptions { deadline: Some(Millis::from_secs(10)), ..OPTIONS }
}

fn set_policy(fleet: &mut Fleet, moves: MovePolicy) {
    fleet.must(Ask::PutWholePolicy { spec: Box::new(fleet.state.policy().spec.clone()), moves: Box::new(moves), expected: None });
}

fn waits(fleet: &Fleet) -> Option<Waits> {
    next_step(&fleet.state, &fleet.tenant("a"), fleet.time)?.err()
}

/// Both sides report a first round of 500 ms, each with its check.
fn report_round(fleet: &mut Fleet, [source, target]: [MoveCheck; 2]) {
    report_checked_mover(fleet, Side::Source, round(1, false, 7, 500), source);
    report_checked_mover(fleet, Side::Target, round(1, false, 7, 500), target);
    fleet.settle();
}

#[test]
fn a_stop_is_aborted_at_its_deadline_and_not_before() {
    for stage in [Stage::Quiesce, Stage::FinalCopy] {
        let mut fleet = moving_fleet(bounded());
        advance_to(&mut fleet, stage);
        assert_eq!([stage_after(&mut fleet, 9), stage_after(&mut fleet, 1)], [stage, Stage::RollBack]);
        let what = "its stop has reached the deadline of 10s".to_owned();
        assert_eq!(abort_cause(&fleet), AbortCause::Obstacle { side: Side::Source, what });
        fleet.check();
    }
}

#[test]
fn the_deadline_comes_from_the_request_or_the_class_or_the_policy() {
    let seconds = |seconds: Option<u64>| seconds.map(Millis::from_secs);
    for (request, class, expected) in [(Some(30), Some(20), 30), (None, Some(20), 20), (None, None, 10)] {
        let mut fleet = moving_fleet(MoveOptions { deadline: seconds(request), ..OPTIONS });
        set_policy(&mut fleet, MovePolicy { deadline: seconds(Some(10)), ..MovePolicy::DEFAULT });
        advance_to(&mut fleet, Stage::PreCopy);
        report_round(&mut fleet, [MoveCheck { deadline: seconds(class), ..MoveCheck::default() }, MoveCheck::default()]);
        assert_eq!([stage_after(&mut fleet, expected - 1), stage_after(&mut fleet, 1)], [Stage::Quiesce, Stage::RollBack]);
    }
}

#[test]
fn neither_the_start_in_the_target_nor_a_return_has_a_deadline() {
    let mut fleet = moving_fleet(bounded());
    advance_to(&mut fleet, Stage::Activate);
    assert_eq!(stage_after(&mut fleet, 20), Stage::Activate);
    advance_to(&mut fleet, Stage::Soak);
    fleet.must(control(Control::Back));
    advance_to(&mut fleet, Stage::Quiesce);
    assert_eq!(stage_after(&mut fleet, 20), Stage::Quiesce);
}

#[test]
fn a_tenant_is_not_stopped_for_a_last_copy_that_would_miss_the_deadline() {
    let mut fleet = moving_fleet(MoveOptions { deadline: Some(Millis(400)), ..OPTIONS });
    set_policy(&mut fleet, MovePolicy { if_too_long: IfTooLong::GoOn, max_rounds: 1, ..MovePolicy::DEFAULT });
    advance_to(&mut fleet, Stage::PreCopy);
    report_round(&mut fleet, Default::default());
    assert_eq!(waits(&fleet), Some(Waits::MissesDeadline { predicted: Millis(500), deadline: Millis(400) }));
}

/// Ends an aborted move, and lets the next one copy a round.
fn move_again(fleet: &mut Fleet, options: MoveOptions) {
    observe(fleet, Side::Source, ObservedPhase::Running);
    observe(fleet, Side::Target, ObservedPhase::Absent);
    fleet.settle();
    fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c1")), options });
    advance_to(fleet, Stage::PreCopy);
    report_round(fleet, Default::default());
}

#[test]
fn a_tenant_whose_shutdown_has_missed_the_deadline_is_stopped_again_only_on_request() {
    let mut fleet = moving_fleet(bounded());
    advance_to(&mut fleet, Stage::Quiesce);
    assert_eq!(stage_after(&mut fleet, 10), Stage::RollBack);
    move_again(&mut fleet, bounded());
    assert_eq!(waits(&fleet), Some(Waits::MissesDeadline { predicted: Millis(10_500), deadline: Millis::from_secs(10) }));
    fleet.must(control(Control::Switch));
    assert_eq!(stage_after(&mut fleet, 0), Stage::Quiesce);
    fleet.check();
}

#[test]
fn the_last_copy_gets_the_part_of_the_deadline_that_the_shutdown_leaves() {
    for (deadline, expected) in [(8_300, Some(Waits::ShorterStop { predicted: Millis(500), allowed: Millis(300) })), (8_600, None)] {
        let mut fleet = at_stage(Stage::Quiesce);
        stage_after(&mut fleet, 8);
        advance_to(&mut fleet, Stage::FinalCopy);
        fleet.must(control(Control::Abort));
        move_again(&mut fleet, MoveOptions { deadline: Some(Millis(deadline)), ..OPTIONS });
        assert_eq!(waits(&fleet).filter(|_| moving(&fleet).stage == Stage::PreCopy), expected);
    }
}

#[test]
fn a_stop_waits_for_a_starting_gate_and_for_a_failed_one_as_the_policy_says() {
    let (failed, with) = (GateState::Failed("no pod".to_owned()), |gate| MoveCheck { gate, ..MoveCheck::default() });
    for needs_gate in [false, true] {
        let mut fleet = at_stage(Stage::PreCopy);
        set_policy(&mut fleet, MovePolicy { needs_gate, ..MovePolicy::DEFAULT });
        report_round(&mut fleet, [GateState::Ready, GateState::Starting].map(with));
        assert_eq!(waits(&fleet), Some(Waits::StartingGate));
        report_round(&mut fleet, [failed.clone(), GateState::Ready].map(with));
        if needs_gate {
            assert_eq!(waits(&fleet), Some(Waits::FailedGate("no pod".to_owned())));
            fleet.must(control(Control::Switch));
        }
        assert_eq!(stage_after(&mut fleet, 0), Stage::Quiesce);
    }
}

#[test]
fn a_prediction_is_a_guess_at_first_stays_beside_the_measured_stop_and_learns() {
    let predicted = |fleet: &Fleet| predicted_stop(&fleet.state, &fleet.tenant("a")).expect("a round is verified");
    let mut fleet = at_stage(Stage::PreCopy);
    report_round(&mut fleet, [MoveCheck::default(), MoveCheck { time_to_prove: Millis::from_secs(8), ..MoveCheck::default() }]);
    let guess = predicted(&fleet);
    assert!(guess.is_guess && moving(&fleet).stage == Stage::Quiesce);
    advance_to(&mut fleet, Stage::Activate);
    stage_after(&mut fleet, 12);
    advance_to(&mut fleet, Stage::Soak);
    assert_eq!(predicted(&fleet), guess);
    let measured = EventKind::StopMeasured { stop: Millis::from_secs(4), predicted: guess };
    assert!(fleet.state.events_of(fleet.tenant("a").id).0.iter().any(|event| event.kind == measured));

    fleet.must(control(Control::Back));
    advance_to(&mut fleet, Stage::Quiesce);
    assert_eq!(predicted(&fleet), Prediction { least: Millis(3000), expected: Millis(4000), most: Millis(5300), is_guess: false });
    fleet.check();
}

#[test]
fn a_long_round_raises_only_the_end_of_a_range_and_only_if_it_is_not_the_first() {
    for (number, most) in [(1, 5300), (2, 14_900)] {
        let mut fleet = at_stage(Stage::Activate);
        stage_after(&mut fleet, 4);
        advance_to(&mut fleet, Stage::Soak);
        fleet.must(control(Control::Back));
        advance_to(&mut fleet, Stage::PreCopy);
        for side in [Side::Source, Side::Target] {
            report_mover(&mut fleet, side, round(number, false, 7, 10_000));
        }
        let predicted = predicted_stop(&fleet.state, &fleet.tenant("a")).expect("a round is verified");
        assert_eq!((predicted.least, predicted.most), (Millis(3000), Millis(most)));
    }
}
