//! A lasting trouble ends a stop at once, never begins one, and is named once. The differences of a copy outlast its migration.

use roadstead_core::model::ObservedPhase::{Absent, HandedOver, Running};
use roadstead_core::model::migration::{
    AbortCause, Control, Findings, MAX_DIFFERENCES, MoveCheck, MoveOptions, ObservedMover, Outlook, Side, Stage, Step, bounded_differences,
};
use roadstead_core::model::rollout::RolloutOptions;
use roadstead_core::model::{
    Ask, Command, EventKind, FeatureLevel, Observation, ObservedFacts, Outcome, Rejection, Role, RolloutAsk, TenantSpec, TroubleKind,
};
use roadstead_core::rules::migration::{differences, is_migration_in_trouble, shown_trouble, troubles};
use roadstead_core::rules::rollout::select;

use super::moving_fleet::*;
use crate::common::*;

const WHY: &str = "volume data: cannot write \"a\"";

fn report_findings(fleet: &mut Fleet, side: Side, findings: Findings) {
    let (cluster, epoch) = (cluster_of(fleet, side), moving(fleet).binding(side).epoch);
    fleet.must(findings_report(&cluster, fleet.tenant("a").id, epoch, findings));
}

fn fail(fleet: &mut Fleet, side: Side, outlook: Outlook) {
    report_findings(fleet, side, Findings { trouble: Some((WHY.to_owned(), outlook)), differences: Vec::new() });
}

fn report_trouble(fleet: &mut Fleet, side: Side, kind: TroubleKind) {
    let (id, epoch) = (fleet.tenant("a").id, moving(fleet).binding(side).epoch);
    let seen = ObservedFacts { id, epoch, volumes: Vec::new(), trouble: Some((kind, WHY.to_owned())) };
    let report = report(&cluster_of(fleet, side), None, Vec::new());
    fleet.must(Ask::Observe(Box::new(Observation { report, tenants: vec![seen], info: None })));
}

fn obstacle(side: Side) -> AbortCause {
    AbortCause::Obstacle { side, what: format!("in c{}: {WHY}", side as u8) }
}

/// A migration with a verified round, on which the leader has not acted yet.
fn ready_to_stop() -> Fleet {
    let mut fleet = at_stage(Stage::PreCopy);
    report_mover(&mut fleet, Side::Source, round(1, false, 7, 500));
    report_mover(&mut fleet, Side::Target, round(1, false, 7, 500));
    fleet
}

#[test]
fn a_lasting_trouble_of_a_mover_ends_the_stop_at_once() {
    for stage in [Stage::Quiesce, Stage::FinalCopy] {
        for (side, outlook) in [(Side::Source, Outlook::Lasts), (Side::Target, Outlook::NeedsOperator)] {
            let mut fleet = at_stage(stage);
            fail(&mut fleet, side, outlook);
            fleet.settle();
            assert_eq!(abort_cause(&fleet), obstacle(side));
            fleet.check();
        }
    }
}

#[test]
fn a_trouble_that_may_pass_does_not_end_the_stop() {
    let mut fleet = at_stage(Stage::FinalCopy);
    fail(&mut fleet, Side::Source, Outlook::MayPass);
    assert_eq!(stage_after(&mut fleet, 60), Stage::FinalCopy);
}

#[test]
fn a_blocked_agent_ends_the_stop_at_once() {
    for (stage, side) in [(Stage::Quiesce, Side::Source), (Stage::Quiesce, Side::Target), (Stage::FinalCopy, Side::Target)] {
        let mut fleet = at_stage(stage);
        report_trouble(&mut fleet, side, TroubleKind::Blocked);
        fleet.settle();
        assert_eq!(abort_cause(&fleet), obstacle(side));
    }
}

#[test]
fn a_tenant_that_was_blocked_before_its_stop_can_move() {
    let mut fleet = ready_to_stop();
    report_trouble(&mut fleet, Side::Source, TroubleKind::Blocked);
    assert_eq!(stage_after(&mut fleet, 1), Stage::Quiesce);
}

#[test]
fn different_roots_of_the_last_copy_end_the_stop_at_once() {
    let mut fleet = at_stage(Stage::FinalCopy);
    report_mover(&mut fleet, Side::Source, round(2, true, 8, 20));
    report_mover(&mut fleet, Side::Target, round(2, true, 9, 20));
    fleet.settle();
    assert!(abort_cause(&fleet).to_string().contains("differs from the original"));
}

#[test]
fn a_verified_last_copy_is_switched_despite_a_later_trouble() {
    let mut fleet = at_stage(Stage::FinalCopy);
    report_mover(&mut fleet, Side::Source, round(2, true, 8, 20));
    report_mover(&mut fleet, Side::Target, round(2, true, 8, 20));
    observe(&mut fleet, Side::Source, HandedOver);
    fail(&mut fleet, Side::Source, Outlook::Lasts);
    assert_eq!(stage_after(&mut fleet, 0), Stage::Activate);
}

#[test]
fn a_silent_source_prevents_the_abort() {
    let mut fleet = at_stage(Stage::FinalCopy);
    fail(&mut fleet, Side::Target, Outlook::Lasts);
    fleet.command(Command::MarkSilent { cluster: moving(&fleet).source.cluster });
    assert_eq!(stage_after(&mut fleet, 3600), Stage::FinalCopy);
}

#[test]
fn a_hopeless_move_that_has_copied_nothing_is_aborted_at_once_and_its_target_is_avoided() {
    let mut fleet = at_stage(Stage::PreCopy);
    fail(&mut fleet, Side::Target, Outlook::Lasts);
    fleet.settle();
    assert_eq!(abort_cause(&fleet), obstacle(Side::Target));
    observe(&mut fleet, Side::Source, Running);
    observe(&mut fleet, Side::Target, Absent);
    fleet.settle();
    fleet.refused(Ask::MoveTenant { name: name("a"), to: None, options: MoveOptions::default() });
    fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c1")), options: MoveOptions::default() });
    assert!(troubles(&fleet.state, fleet.tenant("a").id, &moving(&fleet)).is_empty());
}

#[test]
fn a_running_tenant_is_not_stopped_while_an_operator_has_time_for_a_repair() {
    for (mut fleet, outlook) in [(at_stage(Stage::PreCopy), Outlook::NeedsOperator), (ready_to_stop(), Outlook::Lasts)] {
        fleet.must(control(Control::Switch));
        fail(&mut fleet, Side::Target, outlook);
        assert_eq!(stage_after(&mut fleet, 899), Stage::PreCopy);
        assert!(is_migration_in_trouble(&fleet.state, &fleet.tenant("a"), fleet.time));
        stage_after(&mut fleet, 1);
        assert_eq!(abort_cause(&fleet), obstacle(Side::Target));
    }
}

#[test]
fn a_stop_that_was_decided_before_a_lasting_trouble_is_rejected() {
    let mut fleet = ready_to_stop();
    fail(&mut fleet, Side::Target, Outlook::Lasts);
    let id = fleet.tenant("a").id;
    let migration = fleet.state.migration_of(id).expect("moves").id;
    assert_eq!(fleet.command(Command::StepMigration { id, migration, step: Step::Quiesce }), Outcome::Rejected(Rejection::Stale));
}

#[test]
fn a_target_that_cannot_create_the_namespace_gives_up_its_place() {
    let mut fleet = moving_fleet(OPTIONS);
    report_trouble(&mut fleet, Side::Target, TroubleKind::Blocked);
    stage_after(&mut fleet, 900);
    assert_eq!(abort_cause(&fleet), obstacle(Side::Target));
}

#[test]
fn a_short_stage_that_does_not_end_counts_as_a_trouble() {
    for (stage, is_short) in [(Stage::Reserve, true), (Stage::PreCopy, false), (Stage::Cleanup, true)] {
        let mut fleet = at_stage(stage);
        let is_in_trouble = |fleet: &Fleet| is_migration_in_trouble(&fleet.state, &fleet.tenant("a"), fleet.time);
        assert!(!is_in_trouble(&fleet));
        assert_eq!((stage_after(&mut fleet, 901), is_in_trouble(&fleet)), (stage, is_short));
    }
}

#[test]
fn a_repaired_move_continues() {
    let mut fleet = ready_to_stop();
    fail(&mut fleet, Side::Target, Outlook::NeedsOperator);
    assert_eq!(stage_after(&mut fleet, 1), Stage::PreCopy);
    report_findings(&mut fleet, Side::Target, Findings::default());
    assert_eq!(stage_after(&mut fleet, 1), Stage::Quiesce);
}

#[test]
fn short_breaks_of_a_trouble_do_not_extend_the_time_for_a_repair() {
    let mut fleet = at_stage(Stage::PreCopy);
    for _ in 0..9 {
        fail(&mut fleet, Side::Target, Outlook::NeedsOperator);
        assert_eq!(stage_after(&mut fleet, 90), Stage::PreCopy);
        report_findings(&mut fleet, Side::Target, Findings::default());
        assert_eq!(stage_after(&mut fleet, 10), Stage::PreCopy);
    }
    fail(&mut fleet, Side::Target, Outlook::NeedsOperator);
    assert_eq!(stage_after(&mut fleet, 0), Stage::RollBack);
}

#[test]
fn a_pause_extends_the_time_for_a_repair() {
    let mut fleet = ready_to_stop();
    fail(&mut fleet, Side::Target, Outlook::NeedsOperator);
    fleet.must(control(Control::Pause));
    assert_eq!(stage_after(&mut fleet, 3600), Stage::PreCopy);
}

#[test]
fn the_copy_of_a_volume_that_the_source_has_lost_is_kept() {
    let mut fleet = ready_to_stop();
    report_trouble(&mut fleet, Side::Source, TroubleKind::VolumeLost);
    fail(&mut fleet, Side::Source, Outlook::Lasts);
    assert_eq!(stage_after(&mut fleet, 3600), Stage::PreCopy);
}

#[test]
fn only_a_confirmed_request_deletes_the_copy_of_a_lost_volume() {
    let delete = |purge| Ask::ReleaseTenant { name: name("a"), purge, expected: None };
    let confirmed = |ask| Ask::AcceptLoss(Box::new(ask));
    for stage in [Stage::PreCopy, Stage::Quiesce, Stage::FinalCopy] {
        let mut fleet = if stage == Stage::PreCopy { ready_to_stop() } else { at_stage(stage) };
        report_trouble(&mut fleet, Side::Source, TroubleKind::VolumeLost);
        fail(&mut fleet, Side::Source, Outlook::Lasts);
        assert_eq!(stage_after(&mut fleet, 3600), stage, "no time limit applies");
        assert!(is_migration_in_trouble(&fleet.state, &fleet.tenant("a"), fleet.time));
        let (id, migration) = (fleet.tenant("a").id, intent(&fleet, Side::Source).copy.expect("it moves").migration);
        fleet.command(Command::StepMigration { id, migration, step: Step::RollBack });
        for ask in [control(Control::Abort), delete(false)] {
            assert!(fleet.refused(ask).to_string().contains("--i-know"));
        }
        assert_eq!(moving(&fleet).stage, stage);
        for ask in [confirmed(control(Control::Abort)), confirmed(delete(false)), delete(true)] {
            let mut fleet = fleet.clone();
            fleet.must(ask);
            assert_eq!(moving(&fleet).stage, Stage::RollBack);
        }
    }
}

#[test]
fn an_error_that_both_movers_report_is_one_trouble_of_the_side_that_caused_it() {
    let mut fleet = at_stage(Stage::PreCopy);
    let found = |fleet: &Fleet| troubles(&fleet.state, fleet.tenant("a").id, &moving(fleet)).into_iter().map(|it| (it.side, it.why));
    let trouble = Some((format!("the other side failed: {WHY}"), Outlook::MayPass));
    report_findings(&mut fleet, Side::Source, Findings { trouble, differences: Vec::new() });
    assert_eq!(Vec::from_iter(found(&fleet)), [(Side::Target, WHY.to_owned())]);
    fail(&mut fleet, Side::Target, Outlook::NeedsOperator);
    assert_eq!(Vec::from_iter(found(&fleet)), [(Side::Target, WHY.to_owned())]);
}

#[test]
fn a_failed_connection_is_a_trouble_of_the_mover_that_reports_it() {
    let (mut fleet, why) = (at_stage(Stage::PreCopy), "connection to the other side failed: reset by peer");
    fleet.command(roadstead_core::model::Command::RaiseLevel { level: roadstead_core::model::FeatureLevel::TYPED_CAUSES });
    let mut found = |why: String| {
        report_findings(&mut fleet, Side::Source, Findings { trouble: Some((why, Outlook::MayPass)), differences: Vec::new() });
        Vec::from_iter(troubles(&fleet.state, fleet.tenant("a").id, &moving(&fleet)).into_iter().map(|it| (it.side, it.why)))
    };
    assert_eq!(found(why.to_owned()), [(Side::Source, why.to_owned())]);
    assert_eq!(found(format!("the other side failed: {why}")), [(Side::Target, why.to_owned())]);
}

#[test]
fn differences_are_known_before_the_stop_and_enter_the_history_at_the_switch() {
    let mut fleet = at_stage(Stage::PreCopy);
    let (id, texts) = (fleet.tenant("a").id, ["times", "owners"].map(str::to_owned));
    report_findings(&mut fleet, Side::Source, Findings { trouble: None, differences: texts[..1].to_vec() });
    report_findings(&mut fleet, Side::Target, Findings { trouble: None, differences: texts.to_vec() });
    assert_eq!(differences(&fleet.state, id), texts);
    advance_to(&mut fleet, Stage::Soak);
    assert_eq!(differences(&fleet.state, id), texts);
    fleet.must(control(Control::Back));
    assert!(differences(&fleet.state, id).is_empty(), "the return makes another copy");
    let is_recorded = |kind: &EventKind| matches!(kind, EventKind::CopyDiffers { differences, .. } if *differences == texts);
    assert!(fleet.state.events_of(id).0.iter().any(|event| is_recorded(&event.kind)));
    fleet.check();
}

#[test]
fn differences_beyond_the_limit_are_counted() {
    let bounded = bounded_differences(&vec!["x".repeat(1000); 40]);
    assert_eq!((bounded.len(), bounded[MAX_DIFFERENCES - 1].as_str()), (MAX_DIFFERENCES, "25 further differences are not listed"));
    report_findings(&mut at_stage(Stage::PreCopy), Side::Source, Findings { trouble: None, differences: bounded });
}

#[test]
fn findings_are_not_logged_while_a_replica_may_not_understand_them() {
    let mut fleet = Fleet::with_clusters(2, 10, 10_000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(11) });
    fleet.support_moves();
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    fleet.must(Ask::MoveTenant { name: name("a"), to: None, options: OPTIONS });
    let entries = fleet.log.len();
    fail(&mut fleet, Side::Target, Outlook::Lasts);
    assert_eq!(fleet.log.len(), entries);
}

#[test]
fn a_cluster_without_an_agent_is_not_told_to_upgrade_it() {
    let mut fleet = fleet_with_movers();
    fleet.must(Ask::PutCluster { spec: Box::new(cluster("bare", 5)), expected: None });
    let id = fleet.state.cluster("bare").expect("declared").id;
    assert!(fleet.state.move_obstacle(id).is_some_and(|why| why.contains("has no agent")));
}

#[test]
fn a_tenant_that_could_not_start_again_is_not_stopped() {
    let mut fleet = ready_to_stop();
    let check = MoveCheck { obstacles: vec!["it lacks its secret".to_owned()], ..MoveCheck::default() };
    report_checked_mover(&mut fleet, Side::Source, round(1, false, 7, 500), check);
    fleet.must(control(Control::Switch));
    assert_eq!(stage_after(&mut fleet, 1), Stage::PreCopy);
    assert!(is_migration_in_trouble(&fleet.state, &fleet.tenant("a"), fleet.time));
    report_checked_mover(&mut fleet, Side::Source, round(1, false, 7, 500), MoveCheck::default());
    assert_eq!(stage_after(&mut fleet, 1), Stage::Quiesce);
}

/// A migration whose source has found old pods, while the tenant is not ready.
fn held_by_old_pods() -> Fleet {
    let mut fleet = ready_to_stop();
    let check = MoveCheck { obstacles: vec!["old pods serve it".to_owned()], ..MoveCheck::default() };
    report_checked_mover(&mut fleet, Side::Source, round(1, false, 7, 500), check);
    report_trouble(&mut fleet, Side::Source, TroubleKind::Waits);
    assert_eq!(stage_after(&mut fleet, 1), Stage::PreCopy);
    fleet
}

#[test]
fn a_tenant_whose_last_change_is_not_ready_keeps_its_old_pods() {
    let mut fleet = held_by_old_pods();
    let mut confirmed = fleet.clone();
    confirmed.must(Ask::AcceptLoss(Box::new(control(Control::Switch))));
    assert_eq!(stage_after(&mut confirmed, 1), Stage::Quiesce);
    assert_eq!(stage_after(&mut fleet, 900), Stage::RollBack);
    assert_eq!(abort_cause(&fleet).to_string(), "old pods serve it");
}

#[test]
fn a_tenant_is_not_stopped_until_its_source_has_checked_its_last_change() {
    let mut fleet = ready_to_stop();
    let (before, record) = (moving(&fleet).source.epoch, fleet.state.migration_of(fleet.tenant("a").id).expect("it moves").clone());
    fleet.must(super::move_updates::update(TenantSpec { values: "typo".to_owned(), ..fleet.tenant("a").spec }));
    fleet.must(copy_report("c0", None, vec![ObservedMover { id: fleet.tenant("a").id, epoch: before, state: record.source }]));
    assert_eq!(stage_after(&mut fleet, 1), Stage::PreCopy);
    report_checked_mover(&mut fleet, Side::Source, round(1, false, 7, 500), MoveCheck::default());
    assert_eq!(stage_after(&mut fleet, 1), Stage::Quiesce);
}

#[test]
fn a_held_move_gives_way_to_a_rollout_that_waits_for_it() {
    let mut fleet = held_by_old_pods();
    super::move_updates::new_version(&mut fleet, "2", 100, true);
    let start = select(&fleet.state, &name("shop"), "2", RolloutOptions::default(), |_| None).expect("a selection");
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
    for _ in 0..4 {
        stage_after(&mut fleet, 1);
    }
    assert_eq!((moving(&fleet).stage, fleet.tenant("a").spec.version.as_str()), (Stage::RollBack, "2"));
}

#[test]
fn the_copy_of_a_tenant_gives_way_to_a_rollout_only_if_the_tenant_is_down() {
    let mut fleet = at_stage(Stage::PreCopy);
    super::move_updates::new_version(&mut fleet, "2", 100, true);
    let start = select(&fleet.state, &name("shop"), "2", RolloutOptions::default(), |_| None).expect("a selection");
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
    report_trouble(&mut fleet, Side::Source, TroubleKind::Waits);
    assert_eq!(stage_after(&mut fleet, 1), Stage::PreCopy);
    report_trouble(&mut fleet, Side::Source, TroubleKind::Blocked);
    for _ in 0..4 {
        stage_after(&mut fleet, 1);
    }
    assert_eq!((moving(&fleet).stage, fleet.tenant("a").spec.version.as_str()), (Stage::RollBack, "2"));
    assert!(abort_cause(&fleet).to_string().contains("the tenant is down"));
}

#[test]
fn a_tenant_without_usable_old_volumes_does_not_return_and_its_migration_can_be_finished() {
    let mut fleet = at_stage(Stage::Activate);
    report_trouble(&mut fleet, Side::Source, TroubleKind::VolumeLost);
    assert_eq!((stage_after(&mut fleet, 3600), moving(&fleet).is_return), (Stage::Activate, false));
    assert!(fleet.state.migration_of(fleet.tenant("a").id).is_some_and(|record| record.returns == 0));
    fleet.must(control(Control::EndSoak));
    assert_eq!(moving(&fleet).stage, Stage::Soak);
}

#[test]
fn a_return_that_does_not_make_the_tenant_ready_stays_in_trouble() {
    let mut fleet = at_stage(Stage::Activate);
    fleet.must(control(Control::Back));
    advance_to(&mut fleet, Stage::Activate);
    report_trouble(&mut fleet, Side::Target, TroubleKind::Blocked);
    assert_eq!(stage_after(&mut fleet, 601), Stage::Soak);
    assert_eq!(troubles(&fleet.state, fleet.tenant("a").id, &moving(&fleet))[0].why, WHY);
}

#[test]
fn a_tenant_whose_return_is_held_up_while_it_is_stopped_is_shown_as_blocked() {
    let mut fleet = at_stage(Stage::Activate);
    fleet.must(control(Control::Back));
    advance_to(&mut fleet, Stage::FinalCopy);
    let shown = |fleet: &Fleet| shown_trouble(&fleet.state, &fleet.tenant("a")).map(|trouble| (trouble.kind, trouble.why.contains(WHY)));
    fail(&mut fleet, Side::Source, Outlook::MayPass);
    assert_eq!(shown(&fleet), None);
    fail(&mut fleet, Side::Source, Outlook::NeedsOperator);
    assert_eq!((stage_after(&mut fleet, 60), shown(&fleet)), (Stage::FinalCopy, Some((TroubleKind::Blocked, true))));
}

#[test]
fn a_second_return_after_an_abort_does_not_begin_with_a_stop() {
    let mut fleet = at_stage(Stage::Soak);
    for request in [Control::Back, Control::Abort, Control::Back] {
        fleet.must(control(request));
    }
    assert_eq!((moving(&fleet).stage, roles(&fleet)), (Stage::PreCopy, (Role::Run, Role::Receive)));
}
