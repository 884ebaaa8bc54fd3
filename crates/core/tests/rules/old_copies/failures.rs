//! Old copies when a tenant is deleted or loses data, when a cluster is lost, and after a restore.

use roadstead_core::model::ObservedPhase::HandedOver;
use roadstead_core::model::migration::OldCopyEvent;
use roadstead_core::model::plan::{PlanControl, Purpose};
use roadstead_core::model::{Epoch, EventKind, Incarnation};

use super::*;
use crate::rules::moving_fleet::report_after_restore;
use crate::rules::restore_fleet;

fn delete(purge: bool) -> Ask {
    Ask::ReleaseTenant { name: name("a"), purge, expected: None }
}

fn forget(fleet: &mut Fleet, cluster: &str) {
    fleet.must(Ask::DeleteCluster { name: name(cluster), forget: true });
    fleet.check();
}

pub(super) fn silence(fleet: &mut Fleet, cluster: &str) {
    fleet.command(Command::MarkSilent { cluster: id_of(fleet, cluster) });
}

#[track_caller]
fn assert_runs_with_first_volume(fleet: &Fleet) {
    let wanted = intent_in(fleet, "c0").expect("named in the intent");
    assert_eq!((wanted.role, wanted.volumes[0].uid), (Role::Run, Some(VolumeUid(1))));
}

#[test]
fn a_deleted_tenant_keeps_its_old_copy_and_can_be_undeleted() {
    let mut fleet = placed_with_old_copy();
    fleet.must(delete(false));
    report_in(&mut fleet, "c1", Stopped);
    assert!(intent_in(&fleet, "c0").is_some_and(|wanted| wanted.role == Role::Stopped && wanted.forward_to().is_none()));
    fleet.must(Ask::UndeleteTenant { name: name("a") });
    assert!(intent_in(&fleet, "c0").is_some_and(|wanted| wanted.forward_to().is_some()));
    fleet.check();
}

#[test]
fn a_purge_leaves_nothing_in_any_cluster() {
    let second_move = |cluster, stage| {
        let mut fleet = soaking();
        move_on(&mut fleet, cluster, 10, stage);
        fleet
    };
    for mut fleet in
        [placed_with_old_copy(), second_move("c2", Stage::PreCopy), second_move("c2", Stage::Soak), second_move("c0", Stage::PreCopy)]
    {
        let mut left: Vec<_> = ["c0", "c1", "c2"].into_iter().filter(|cluster| role_in(&fleet, cluster).is_some()).collect();
        fleet.must(delete(true));
        pass(&mut fleet, 0);
        for cluster in ["c2", "c1", "c0"].repeat(3) {
            match role_in(&fleet, cluster) {
                Some(Role::Absent) => {
                    report_in(&mut fleet, cluster, Absent);
                    left.retain(|other| *other != cluster);
                }
                Some(_) => report_in(&mut fleet, cluster, Stopped),
                None => {}
            }
        }
        assert_eq!((fleet.state.tenant("a"), left), (None, Vec::new()));
    }
}

#[test]
fn no_old_copy_is_deleted_while_its_cluster_or_the_tenants_is_silent() {
    for cluster in ["c0", "c1"] {
        let mut fleet = placed_with_old_copy();
        silence(&mut fleet, cluster);
        pass(&mut fleet, 2 * FIRST_SOAK);
        assert_eq!(role_in(&fleet, "c0"), Some(Role::Stopped));
        report_in(&mut fleet, cluster, Running);
        assert_eq!(role_in(&fleet, "c0"), Some(Role::Absent));
    }
}

#[test]
fn a_tenant_that_has_lost_data_keeps_all_old_volumes_and_does_not_move_on() {
    let mut fleet = soaking();
    move_on(&mut fleet, "c2", 10, Stage::Soak);
    report_trouble(&mut fleet, "c2", Some(TroubleKind::VolumeLost));
    pass(&mut fleet, 2 * FIRST_SOAK);
    assert!(refusal(&mut fleet, control(Control::EndSoak)).contains("data that it has lost"));
    assert!(refusal(&mut fleet, Ask::AcceptLoss(Box::new(move_to("c3", 10)))).contains("it has lost data since its last move"));
    assert_eq!([role_in(&fleet, "c0"), role_in(&fleet, "c1")], [Some(Role::Stopped); 2]);
}

#[test]
fn a_placed_tenant_that_loses_a_volume_can_revert_to_its_old_copy() {
    let mut fleet = placed_with_old_copy();
    set_cpu(&mut fleet, "c0", 99);
    report_trouble(&mut fleet, "c1", Some(TroubleKind::VolumeLost));
    pass(&mut fleet, 2 * FIRST_SOAK);
    assert_eq!((stage_of(&fleet, "a"), role_in(&fleet, "c0")), (None, Some(Role::Stopped)), "it waits for room");
    set_cpu(&mut fleet, "c0", 100);
    pass(&mut fleet, 1);
    let revert = Ask::AcceptLoss(Box::new(control(Control::Revert)));
    assert!(refusal(&mut fleet, revert.clone()).contains("that it is stopped"));
    report_in(&mut fleet, "c1", Stopped);
    fleet.must(revert);
    assert_runs_with_first_volume(&fleet);
    fleet.check();
}

#[test]
fn a_cluster_with_an_old_copy_is_not_empty_and_can_be_forgotten() {
    let mut fleet = placed_with_old_copy();
    let phase = fleet.tenant("a").phase;
    assert_eq!(fleet.state.resident_count(id_of(&fleet, "c0")), 1, "so a rented cluster is not released");
    fleet.refused(Ask::DeleteCluster { name: name("c0"), forget: false });
    forget(&mut fleet, "c0");
    assert_eq!((fleet.tenant("a").phase, fleet.tenant("a").old_copies), (phase, Vec::new()));
}

#[test]
fn a_tenant_whose_cluster_is_forgotten_starts_with_its_newest_copy() {
    let before_first_round = |cluster| {
        let mut fleet = soaking();
        move_on(&mut fleet, cluster, 10, Stage::PreCopy);
        fleet
    };
    for mut fleet in [placed_with_old_copy(), before_first_round("c2"), before_first_round("c0")] {
        forget(&mut fleet, "c1");
        pass(&mut fleet, 2 * FIRST_SOAK);
        assert_runs_with_first_volume(&fleet);
    }
    let mut fleet = soaking();
    move_on(&mut fleet, "c2", 10, Stage::Soak);
    forget(&mut fleet, "c2");
    assert_eq!([role_in(&fleet, "c0"), role_in(&fleet, "c1")], [Some(Role::Stopped), Some(Role::Run)]);
}

#[test]
fn a_tenant_whose_cluster_is_forgotten_prefers_an_intact_old_copy_to_a_broken_source() {
    for is_being_deleted in [false, true] {
        let mut fleet = soaking();
        move_on(&mut fleet, "c2", 10, Stage::Soak);
        if is_being_deleted {
            pass(&mut fleet, 20);
            assert_eq!(stage_of(&fleet, "a"), Some(Stage::Cleanup));
        } else {
            report_trouble(&mut fleet, "c1", Some(TroubleKind::VolumeLost));
        }
        forget(&mut fleet, "c2");
        pass(&mut fleet, 2 * FIRST_SOAK);
        assert_runs_with_first_volume(&fleet);
        assert!(role_in(&fleet, "c1").is_none() && has_event(&fleet, "c1", OldCopyEvent::Orphaned));
    }
}

#[test]
fn a_cluster_is_not_forgotten_while_a_tenant_has_no_room_beside_its_last_intact_copy() {
    let mut switched = soaking();
    move_on(&mut switched, "c2", 10, Stage::Soak);
    set_cpu(&mut switched, "c0", 99);
    let mut with_broken_source = switched.clone();
    report_trouble(&mut with_broken_source, "c1", Some(TroubleKind::VolumeLost));
    forget(&mut switched, "c2");
    assert_eq!(role_in(&switched, "c1"), Some(Role::Run), "an intact source needs no old copy");
    for (mut fleet, lost) in [(with_broken_source, "c2"), (placed_with_old_copy(), "c1")] {
        set_cpu(&mut fleet, "c0", 99);
        let why = refusal(&mut fleet, Ask::DeleteCluster { name: name(lost), forget: true });
        assert!(why.contains("tenant a has its last intact copy in c0"), "{why}");
        let mut deleted = fleet.clone();
        deleted.must(delete(false));
        forget(&mut deleted, lost);
        set_cpu(&mut fleet, "c0", 100);
        forget(&mut fleet, lost);
        assert_runs_with_first_volume(&fleet);
    }
}

#[test]
fn without_room_beside_its_last_copy_a_tenant_leaves_that_copy_undeleted() {
    let mut fleet = placed_with_old_copy();
    set_cpu(&mut fleet, "c0", 99);
    // The room can vanish after the leader has checked the request.
    fleet.command(Command::DeleteCluster { name: name("c1"), forget: true });
    assert!(matches!(fleet.tenant("a").phase, Phase::Pending { .. }));
    pass(&mut fleet, 2 * FIRST_SOAK);
    assert_eq!(role_in(&fleet, "c0"), None, "agents do not touch what their intent does not name");
}

#[test]
fn a_failover_prefers_an_old_copy_to_empty_volumes() {
    let mut fleet = placed_with_old_copy();
    silence(&mut fleet, "c1");
    let plan = plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c1") });
    assert!(plan.moves.is_empty() && plan.staying[0].why.contains("starts in c0 with an older copy"), "{plan:?}");
    fleet.must(plan_fleet::store(plan));
    fleet.must(plan_fleet::control("p", PlanControl::FailOver { accepts_loss: true }));
    plan_fleet::act(&mut fleet);
    assert_runs_with_first_volume(&fleet);
}

#[test]
fn a_failover_fails_if_a_tenant_cannot_start_with_its_old_copy() {
    let mut fleet = placed_with_old_copy();
    silence(&mut fleet, "c1");
    fleet.must(plan_fleet::store(plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c1") })));
    fleet.must(plan_fleet::control("p", PlanControl::FailOver { accepts_loss: true }));
    plan_fleet::act(&mut fleet);
    report_trouble(&mut fleet, "c0", Some(TroubleKind::Blocked));
    let (plan, run) = (&fleet.state.plan("p").expect("stored").plan, plan_fleet::run_of(&fleet, "p"));
    assert_eq!(roadstead_core::rules::plan::left_by_failover(&fleet.state, plan, &run).map(|left| left.failed), Some(1));
}

#[test]
fn a_failover_loses_no_more_than_its_plan_says_when_the_room_beside_an_old_copy_vanishes() {
    let mut fleet = placed_with_old_copy();
    silence(&mut fleet, "c1");
    let failover = |fleet: &Fleet| plan_fleet::made(fleet, Purpose::Failover { cluster: name("c1") });
    let accept = || plan_fleet::control("p", PlanControl::FailOver { accepts_loss: true });
    fleet.must(plan_fleet::store(failover(&fleet)));
    let mut accepted = fleet.clone();
    set_cpu(&mut fleet, "c0", 99);
    assert!(refusal(&mut fleet, accept()).contains("tenant a can no longer start with the older copy"));
    assert!(failover(&fleet).staying[0].why.contains("would start without its older copy in c0"));

    accepted.must(accept());
    set_cpu(&mut accepted, "c0", 99);
    plan_fleet::act(&mut accepted);
    assert_eq!(plan_fleet::run_of(&accepted, "p").state, roadstead_core::model::plan::RunState::Aborted);
    assert_eq!(accepted.tenant("a").old_copies.len(), 1);
}

#[test]
fn a_failover_says_that_the_lost_cluster_has_the_data_that_a_moved_tenant_has_lost() {
    let mut fleet = soaking();
    report_trouble(&mut fleet, "c1", Some(TroubleKind::VolumeLost));
    let plan = plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c0") });
    assert!(plan.staying[0].why.contains("the only copy of that data"), "{plan:?}");
}

#[test]
fn a_failover_says_that_a_tenant_stays_stopped_with_a_damaged_copy() {
    let mut fleet = soaking();
    report_trouble(&mut fleet, "c0", Some(TroubleKind::VolumeLost));
    silence(&mut fleet, "c1");
    let plan = plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c1") });
    assert!(plan.staying[0].why.contains("damaged copy in c0, and stays stopped"), "{plan:?}");
}

#[test]
fn a_confirmed_stop_switches_into_an_old_copy_for_good() {
    let mut fleet = soaking();
    move_on(&mut fleet, "c0", 10, Stage::Quiesce);
    silence(&mut fleet, "c1");
    fleet.must(control(Control::ConfirmStopped));
    pass(&mut fleet, 2 * FIRST_SOAK);
    assert_runs_with_first_volume(&fleet);
    assert_eq!(fleet.tenant("a").old_copies, []);
}

/// Restores `backup`. Then each cluster reports the tenant as in `seen`, or not at all.
fn restore(backup: &mut Fleet, seen: &[(&str, Epoch, ObservedPhase)]) {
    backup.command(Command::Incarnate { incarnation: Incarnation(1) });
    for cluster in ["c0", "c1", "c2", "c3", "c4", "c5"] {
        pass(backup, FIRST_SOAK);
        assert_ne!(role_in(backup, "c0"), Some(Role::Absent), "nothing is deleted before all clusters have reported");
        report_after_restore(backup, cluster, seen.iter().find(|(at, ..)| *at == cluster).map(|(_, epoch, phase)| (*epoch, *phase)));
    }
    pass(backup, 1);
}

fn epoch_in(fleet: &Fleet, cluster: &str) -> Epoch {
    intent_in(fleet, cluster).expect("named in the intent").epoch
}

#[test]
fn a_restored_old_copy_that_has_not_changed_is_deleted() {
    let mut fleet = placed_with_old_copy();
    let seen = [("c0", epoch_in(&fleet, "c0"), HandedOver), ("c1", epoch_in(&fleet, "c1"), Running)];
    restore(&mut fleet, &seen);
    assert_eq!([role_in(&fleet, "c0"), role_in(&fleet, "c1")], [Some(Role::Absent), Some(Role::Run)]);
}

#[test]
fn a_restore_keeps_an_old_copy_into_which_the_tenant_has_moved_since() {
    let backup = placed_with_old_copy();
    let mut fleet = backup.clone();
    move_on(&mut fleet, "c0", FIRST_SOAK, Stage::Soak);
    let left = ("c1", epoch_in(&fleet, "c1"), HandedOver);
    let mut restored = backup.clone();
    restore(&mut restored, &[("c0", epoch_in(&fleet, "c0"), Running), left]);
    assert_eq!(role_in(&restored, "c0"), Some(Role::Run));

    move_on(&mut fleet, "c3", FIRST_SOAK, Stage::Soak);
    let mut restored = backup;
    restore(&mut restored, &[("c0", epoch_in(&fleet, "c0"), HandedOver), left, ("c3", epoch_in(&fleet, "c3"), Running)]);
    assert_eq!([role_in(&restored, "c0"), role_in(&restored, "c3")], [Some(Role::Stopped), Some(Role::Run)]);
}

/// The deleted tenant in its soak time, and with an old copy.
fn deleted_backups() -> [Fleet; 2] {
    [soaking(), placed_with_old_copy()].map(|mut fleet| {
        fleet.must(delete(false));
        fleet
    })
}

/// An epoch that was given after the backup.
fn later(number: u64) -> Epoch {
    Epoch { incarnation: Incarnation(0), index: 1000 + number }
}

#[test]
fn a_tenant_that_was_undeleted_since_the_backup_keeps_its_latest_data_and_runs_only_if_it_ran() {
    for backup in deleted_backups() {
        for (home, other) in [("c0", "c1"), ("c1", "c0"), ("c3", "c1")] {
            for (phase, role) in [(Running, Role::Run), (Stopped, Role::Stopped)] {
                let mut fleet = backup.clone();
                restore(&mut fleet, &[(home, later(1), phase), (other, later(2), HandedOver)]);
                assert_eq!((home_of(&fleet, "a").as_str(), role_in(&fleet, home)), (home, Some(role)));
                report_in(&mut fleet, home, phase);
                pass(&mut fleet, 1000 * FIRST_SOAK);
                assert_eq!(role_in(&fleet, home), Some(role));
                assert_eq!(fleet.tenant("a").spec.desired == Desired::Hibernated, phase == Stopped);
            }
        }
    }
}

#[test]
fn a_tenant_that_was_not_undeleted_since_the_backup_stays_deleted() {
    let [mut fleet, _] = deleted_backups();
    let seen = [("c0", epoch_in(&fleet, "c0"), HandedOver), ("c1", epoch_in(&fleet, "c1"), Stopped)];
    restore(&mut fleet, &seen);
    assert!(moving(&fleet).deletion.is_some());
}

#[test]
fn a_source_that_reports_newer_data_after_a_waiver_gets_no_epoch_in_which_it_would_delete_them() {
    let mut fleet = soaking();
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    report_after_restore(&mut fleet, "c1", Some((later(2), HandedOver)));
    fleet.must(Ask::WaiveFence { cluster: None });
    report_after_restore(&mut fleet, "c0", Some((later(1), Running)));
    pass(&mut fleet, 2 * FIRST_SOAK);
    assert_eq!(role_in(&fleet, "c0"), None, "agents leave an orphan alone");

    fleet.command(Command::Incarnate { incarnation: Incarnation(2) });
    restore_fleet::report_all(&mut fleet, "c0", &[("a", later(1), Running)]);
    restore_fleet::report_rest(&mut fleet);
    assert_eq!(role_in(&fleet, "c0"), Some(Role::Run));
}

#[test]
fn the_newer_volumes_of_a_lost_cluster_outlast_a_failover_a_restore_and_a_waiver() {
    for mut backup in [soaking(), placed_with_old_copy()] {
        backup.command(Command::RaiseLevel { level: roadstead_core::model::SUPPORTED_LEVEL });
        let mut group = backup.clone();
        silence(&mut group, "c1");
        group.must(plan_fleet::store(plan_fleet::made(&group, Purpose::Failover { cluster: name("c1") })));
        group.must(plan_fleet::control("p", PlanControl::FailOver { accepts_loss: true }));
        plan_fleet::act(&mut group);
        assert_runs_with_first_volume(&group);

        for mut fleet in [restore_fleet::restore_into(&group, &backup), restore_fleet::restore(&backup)] {
            report_after_restore(&mut fleet, "c0", Some((epoch_in(&group, "c0"), Running)));
            fleet.must(Ask::WaiveFence { cluster: None });
            report_after_restore(&mut fleet, "c1", Some((epoch_in(&backup, "c1"), Running)));
            report_in(&mut fleet, "c0", Running);
            pass(&mut fleet, 1000 * FIRST_SOAK);
            assert_eq!([role_in(&fleet, "c0"), role_in(&fleet, "c1")], [Some(Role::Run), None], "agents delete no orphan");
        }
    }
}

fn has_event(fleet: &Fleet, cluster: &str, event: OldCopyEvent) -> bool {
    let kind = EventKind::OldCopy { cluster: id_of(fleet, cluster), event };
    fleet.state.events_of(fleet.tenant("a").id).0.iter().any(|known| known.kind == kind)
}

#[test]
fn after_a_restore_the_copy_in_which_the_tenant_runs_is_not_called_an_orphan() {
    for (phase, is_orphan) in [(Running, false), (ObservedPhase::Receiving, true)] {
        let mut fleet = placed_with_old_copy();
        restore(&mut fleet, &[("c0", later(1), phase)]);
        let events = [OldCopyEvent::Orphaned, OldCopyEvent::UsedAgain].map(|event| has_event(&fleet, "c0", event));
        assert_eq!(events, [is_orphan, !is_orphan]);
    }
}

#[test]
fn a_tenant_whose_cluster_is_forgotten_prefers_an_intact_copy_to_a_half_written_one() {
    for (way_back, is_aborted) in [(move_to("c1", 10), false), (move_to("c1", 10), true), (control(Control::Back), false)] {
        let mut fleet = soaking();
        move_on(&mut fleet, "c2", FIRST_SOAK, Stage::Soak);
        fleet.must(way_back);
        carry(&mut fleet, "a", Stage::PreCopy);
        fleet.must(copy_progress("c2", fleet.tenant("a").id, moving(&fleet).source.epoch, 5));
        if is_aborted {
            fleet.must(control(Control::Abort));
        }
        let plan = plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c2") });
        assert!(plan.staying[0].why.ends_with("it starts in c0 with an older copy"), "{:?}", plan.staying);
        forget(&mut fleet, "c2");
        assert_runs_with_first_volume(&fleet);
    }
}

#[test]
fn a_failover_warns_of_old_volumes_that_an_aborted_return_has_written_to() {
    let mut fleet = soaking();
    fleet.must(control(Control::Back));
    fleet.must(control(Control::Abort));
    let plan = plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c1") });
    assert!(plan.staying[0].why.ends_with("in c0 with an older copy that a move may have half overwritten"), "{:?}", plan.staying);
}

#[test]
fn a_failover_is_refused_if_a_return_has_written_to_the_copy_that_its_plan_lists() {
    let mut fleet = soaking();
    fleet.must(plan_fleet::store(plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c1") })));
    fleet.must(control(Control::Back));
    fleet.must(control(Control::Abort));
    silence(&mut fleet, "c1");
    let accept = plan_fleet::control("p", PlanControl::FailOver { accepts_loss: true });
    assert!(refusal(&mut fleet, accept).contains("tenant a can no longer start with the older copy"));
}

#[test]
fn a_failover_notes_that_the_cluster_with_an_older_copy_is_silent_too() {
    let mut fleet = placed_with_old_copy();
    silence(&mut fleet, "c1");
    silence(&mut fleet, "c0");
    let plan = plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c1") });
    assert!(plan.notes.iter().any(|note| note.starts_with("c0 is silent too")), "{:?}", plan.notes);
}
