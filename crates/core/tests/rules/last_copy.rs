//! No migration deletes or forgets the last good copy of a tenant's data, and no migration waits for ever without copying.

use roadstead_core::decide::report_interval;
use roadstead_core::model::ObservedPhase::{Absent, HandedOver, Running, Stopped};
use roadstead_core::model::migration::{Control, MoverState, Moving, ObservedMover, Side, Stage};
use roadstead_core::model::{Ask, Command, Incarnation, Millis, Observation, ObservedFacts, ObservedTenant, TroubleKind};

use super::moving_fleet::{OPTIONS, advance_to, at_stage, cluster_of, moving, report_after_restore, stage_after};
use crate::common::*;

fn go_back(fleet: &mut Fleet) {
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Back });
}

#[test]
fn after_a_restore_from_the_soak_a_finished_return_stands() {
    let mut fleet = at_stage(Stage::Soak);
    let backup = fleet.clone();
    go_back(&mut fleet);
    advance_to(&mut fleet, Stage::Soak);
    let (home, away) = (("c0", (moving(&fleet).target.epoch, Running)), ("c1", (moving(&fleet).source.epoch, HandedOver)));
    for reports in [[home, away], [away, home]] {
        let mut restored = backup.clone();
        restored.command(Command::Incarnate { incarnation: Incarnation(1) });
        for (cluster, seen) in reports {
            report_after_restore(&mut restored, cluster, Some(seen));
        }
        assert!(moving(&restored).is_return, "a repeated command finds the return");
        advance_to(&mut restored, Stage::Cleanup);
        assert_eq!(cluster_of(&restored, Side::Source), "c1", "only the outdated copy is deleted");
        restored.check();
    }
}

#[test]
fn the_soak_does_not_end_while_the_target_has_lost_data() {
    for kind in [TroubleKind::VolumeLost, TroubleKind::VolumeDeleting, TroubleKind::SecretLost] {
        let mut fleet = at_stage(Stage::Soak);
        for (trouble, stage) in [(Some((kind, "data".to_owned())), Stage::Soak), (None, Stage::Cleanup)] {
            let seen = ObservedFacts { id: fleet.tenant("a").id, epoch: moving(&fleet).target.epoch, volumes: Vec::new(), trouble };
            fleet.must(Ask::Observe(Box::new(Observation { report: report("c1", None, Vec::new()), tenants: vec![seen], info: None })));
            assert_eq!(stage_after(&mut fleet, 3600), stage, "{kind:?}");
        }
    }
}

#[test]
fn old_volumes_stay_until_the_target_reports_after_the_end_of_the_soak_time() {
    for is_finished in [false, true] {
        let mut fleet = at_stage(Stage::Soak);
        let (Moving { source, target, .. }, usual) = (moving(&fleet), Millis::from_secs(20));
        assert_eq!(report_interval(&fleet.state, target.cluster, usual), usual);
        if is_finished {
            fleet.must(Ask::ControlMigration { name: name("a"), control: Control::EndSoak });
            assert!(report_interval(&fleet.state, target.cluster, usual) < Millis::from_secs(1));
            assert_eq!(report_interval(&fleet.state, source.cluster, usual), usual);
        } else {
            fleet.time = fleet.time.after(OPTIONS.soak);
        }
        let start = fleet.time;
        // The agent is away, starts again, and reports three times.
        // An overdue deletion also waits until a new agent has had the time to report a tenant that is not ready.
        let enough = if is_finished { 21_000 } else { 27_000 };
        for (contact_ms, stage) in
            [(0, Stage::Soak), (0, Stage::Soak), (20_000, Stage::Soak), (enough - 500, Stage::Soak), (enough, Stage::Cleanup)]
        {
            fleet.contacts.last_contact.insert(target.cluster, start.after(Millis(contact_ms)));
            assert_eq!(stage_after(&mut fleet, 8), stage, "finished: {is_finished}, contact after {contact_ms} ms");
        }
    }
}

#[test]
fn a_returning_tenant_gets_its_old_volumes_when_its_cluster_is_forgotten() {
    let mut fleet = at_stage(Stage::Soak);
    let home = moving(&fleet).source.cluster;
    go_back(&mut fleet);
    fleet.must(Ask::DeleteCluster { name: name("c1"), forget: true });
    assert_eq!(fleet.tenant("a").phase.binding().map(|binding| binding.cluster), Some(home));
}

#[test]
fn a_tenant_that_never_became_ready_returns_however_long_the_copy_takes() {
    let mut fleet = at_stage(Stage::Activate);
    go_back(&mut fleet);
    advance_to(&mut fleet, Stage::FinalCopy);
    assert_eq!(stage_after(&mut fleet, 3600), Stage::FinalCopy);
}

#[test]
fn lasting_trouble_aborts_only_a_migration_that_has_copied_nothing() {
    for (bytes, stage) in [(0, Stage::RollBack), (7, Stage::PreCopy)] {
        let mut fleet = at_stage(Stage::PreCopy);
        let (id, epoch) = (fleet.tenant("a").id, moving(&fleet).source.epoch);
        fleet.must(copy_progress("c0", id, epoch, bytes));
        let state = MoverState { trouble: "a pod cannot start".to_owned(), ..MoverState::default() };
        fleet.must(copy_report("c0", None, vec![ObservedMover { id, epoch, state }]));
        assert_eq!(stage_after(&mut fleet, 3600), stage);
    }
}

#[test]
fn an_operator_can_end_only_the_soak_early() {
    let finish = || Ask::ControlMigration { name: name("a"), control: Control::EndSoak };
    let mut fleet = at_stage(Stage::Activate);
    assert!(fleet.refused(finish()).to_string().contains("stage Soak"));
    advance_to(&mut fleet, Stage::Soak);
    fleet.must(finish());
    fleet.settle();
    assert_eq!(moving(&fleet).stage, Stage::Cleanup);
}

#[test]
fn a_return_to_a_lost_volume_is_refused() {
    let mut fleet = at_stage(Stage::Soak);
    let trouble = Some((TroubleKind::VolumeLost, "data".to_owned()));
    let seen = ObservedFacts { id: fleet.tenant("a").id, epoch: moving(&fleet).source.epoch, volumes: Vec::new(), trouble };
    fleet.must(Ask::Observe(Box::new(Observation { report: report("c0", None, Vec::new()), tenants: vec![seen], info: None })));
    let refusal = fleet.refused(Ask::ControlMigration { name: name("a"), control: Control::Back });
    assert!(refusal.to_string().contains("old volumes is lost"), "{refusal}");
}

#[test]
fn the_copy_of_a_tenant_in_a_silent_cluster_is_deleted_only_with_a_confirmation() {
    let mut fleet = at_stage(Stage::Quiesce);
    fleet.command(Command::MarkSilent { cluster: moving(&fleet).source.cluster });
    let abort = Ask::ControlMigration { name: name("a"), control: Control::Abort };
    for ask in [abort.clone(), Ask::ReleaseTenant { name: name("a"), purge: false, expected: None }] {
        let refusal = format!("{:?}", fleet.refused(ask));
        assert!(refusal.contains("its source is silent"), "{refusal}");
    }
    fleet.must(Ask::AcceptLoss(Box::new(abort)));
    let absent = ObservedTenant { id: fleet.tenant("a").id, epoch: moving(&fleet).target.epoch, phase: Absent };
    fleet.must(Ask::Report(Box::new(report("c1", None, vec![absent]))));
    fleet.must(Ask::DeleteCluster { name: name("c0"), forget: true });
    assert_eq!(fleet.tenant("a").phase.binding(), None, "the deleted copy is no place to start in");
}

#[test]
fn a_tenant_whose_source_has_lost_a_volume_can_start_from_its_copy() {
    let confirm = || Ask::ControlMigration { name: name("a"), control: Control::ConfirmStopped };
    let mut fleet = at_stage(Stage::Quiesce);
    fleet.report_facts("a", &[], Some((TroubleKind::VolumeLost, "data")));
    assert!(fleet.refused(confirm()).to_string().contains("its report is awaited"), "the tenant may still run");
    let stopped = ObservedTenant { id: fleet.tenant("a").id, epoch: moving(&fleet).source.epoch, phase: Stopped };
    fleet.must(Ask::Report(Box::new(report("c0", None, vec![stopped]))));
    fleet.must(confirm());
    assert_eq!(moving(&fleet).stage, Stage::Activate);
    advance_to(&mut fleet, Stage::Soak);
    fleet.check();
}
