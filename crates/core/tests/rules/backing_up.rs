//! Backups of tenants, restores, and failovers that restore.

use super::plan_fleet::*;
use crate::common::backups::*;
use crate::common::*;
use roadstead_core::model::backup::RestoreStage::{Aborted, Done, Save, Write};
use roadstead_core::model::backup::{
    BackupCommand, CANNOT_SAVE, Cause, Consistency, FINDS_OWN_VOLUMES, HAS_LATER_EPOCH, NewTenant, News, Point, Repository, Source,
};
use roadstead_core::model::migration::{MoveOptions, MoverSupport, Stage};
use roadstead_core::model::notice::NoticeKind;
use roadstead_core::model::orphans::OrphansReport;
use roadstead_core::model::plan::{PlanControl, Purpose};
use roadstead_core::model::{
    AffinityKind, AffinityTarget, AffinityTerm, Ask, ClusterInfo, Command, Constraints, EventKind, Incarnation, MAX_EVENTS_PER_TENANT,
    Millis, Observation, ObservedPhase, ObservedTenant, Report, Revision, Role, TenantId, TenantSpec, Timestamp, TopologyKey, TroubleKind,
};
use roadstead_core::reconcile::TenantSeen;
use roadstead_core::reconcile::backup::{expired, failed_stop};
use roadstead_core::rules::backup::{intent, trouble};
use roadstead_core::rules::intent::{for_cluster, of_purged_orphan, of_superseded};
use roadstead_core::rules::migration::{OldCopyWait, old_copy_wait};

/// In `c0`, the tenant `a` has a backup, and `bare` has none.
fn saved() -> (Fleet, Point) {
    let mut fleet = fleet_with(&[("bare", "c0")]);
    let point = add_tenant(&mut fleet, "a", "c0");
    (fleet, point)
}

fn fail_over(fleet: &mut Fleet) {
    fail_over_with(fleet, PlanControl::Restore { accepts_loss: false });
}

fn fail_over_with(fleet: &mut Fleet, approval: PlanControl) {
    fleet.command(Command::MarkSilent { cluster: id_of(fleet, "c0") });
    fleet.must(store(made(fleet, Purpose::Failover { cluster: name("c0") })));
    fleet.must(control("p", approval));
    act(fleet);
}

fn restore_service(fleet: &mut Fleet) {
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    for cluster in ["c0", "c1", "c2", "c3"] {
        fleet.must(Ask::Report(Box::new(Report { complete: Some(Incarnation(1)), ..report(cluster, None, Vec::new()) })));
    }
}

fn restore(point: &Point) -> Ask {
    ask(BackupCommand::Restore(name("a"), point.clone()))
}

#[test]
fn a_restore_that_fails_before_it_writes_leaves_the_tenant_as_it_was() {
    for passed in 0..2 {
        let (mut fleet, point) = saved();
        let before = fleet.tenant("a").phase.binding();
        fleet.must(restore(&point));
        (0..passed).for_each(|_| assert_eq!(end_stage(&mut fleet, "a", None), Save));
        assert_eq!(end_stage(&mut fleet, "a", Some("damaged")), Aborted);
        assert_eq!(fleet.tenant("a").phase.binding(), before);
        assert!(fleet.state.backups_of(fleet.tenant("a").id).unwrap().may_be_damaged());
    }
}

#[test]
fn a_restore_returns_to_the_version_of_its_backup_and_nothing_interrupts_its_writing() {
    let (mut fleet, point) = saved();
    let update = || Ask::UpdateTenant { spec: Box::new(spec("a")), expected: None };
    fleet.must(update());
    let late = news(&fleet, "a", News::Made("a".to_owned(), Point { time: Timestamp(u64::MAX), ..point.clone() }));
    for next in [Save, Write] {
        fleet.must(restore(&point));
        assert_eq!(end_stage(&mut fleet, "a", None), next, "a repeated request does not begin again");
    }
    assert_eq!(fleet.tenant("a").spec.version, "saved");
    fleet.refused(update());
    fleet.refused(ask(BackupCommand::AbortRestore(name("a"))));
    fleet.refused(Ask::MoveTenant { name: name("a"), to: Some(name("c1")), options: MoveOptions::default() });
    fleet.refused(Ask::ReleaseTenant { name: name("a"), purge: false, expected: None });
    assert_eq!(end_stage(&mut fleet, "a", Some("the store is down")), Write);
    assert_eq!(end_stage(&mut fleet, "a", None), Write, "the volumes are not recorded yet");
    fleet.report_facts("a", &[("data", 2)], None);
    assert_eq!(end_stage(&mut fleet, "a", None), Done);
    let tenant = fleet.tenant("a");
    let next = intent(&fleet.state, &tenant, id_of(&fleet, "c0")).unwrap().revision;
    assert!(next >= fleet.state.revision(), "each further backup would be outdated at once");
    fleet.must(late);
    assert_eq!(fleet.state.backups_of(fleet.tenant("a").id).unwrap().newest, Some(point), "an earlier epoch has no say");
}

#[test]
fn a_failover_restores_tenants_with_a_backup_even_if_they_must_wait_for_room() {
    for is_full in [false, true] {
        let (mut fleet, point) = saved();
        for other in ["c1", "c2", "c3"] {
            fleet.must(Ask::CordonCluster { name: name(other), cordoned: is_full });
        }
        fail_over(&mut fleet);
        assert_eq!(fleet.tenant("a").phase.binding().is_none(), is_full);
        fleet.must(Ask::CordonCluster { name: name("c1"), cordoned: false });
        act(&mut fleet);
        let restore = restore_of(&fleet, "a");
        assert_eq!((restore.point, restore.stage, restore.saved_in), (point, Write, None));
        assert_eq!(["a", "bare"].map(|tenant| home_of(&fleet, tenant) == "c0"), [false, true]);
    }
}

#[test]
fn a_failover_prefers_a_cluster_that_can_write_the_backup() {
    for (must_wait, able, expected) in [(false, "c3", "c3"), (true, "c3", "c3"), (false, "none", "c2")] {
        let (mut fleet, _) = saved();
        for other in ["c1", "c2", "c3"] {
            let problem = if other == able { "" } else { "not allowed" }.to_owned();
            fleet.must(copy_report(other, Some(MoverSupport { problem, ..MoverSupport::default() }), Vec::new()));
            fleet.must(Ask::CordonCluster { name: name(other), cordoned: must_wait });
        }
        fail_over(&mut fleet);
        for other in ["c1", "c2", "c3"] {
            fleet.must(Ask::CordonCluster { name: name(other), cordoned: false });
        }
        act(&mut fleet);
        assert_eq!(home_of(&fleet, "a"), expected);
    }
}

/// In `c0`, the tenants `app`, `other` and `db` have backups, and `db` must stay with `app`.
fn tied() -> Fleet {
    let mut fleet = fleet_with(&[]);
    for tenant in ["app", "other", "db"] {
        add_tenant(&mut fleet, tenant, "c0");
    }
    let term = AffinityTerm { kind: AffinityKind::Together, target: AffinityTarget::Tenant(name("app")), topology: TopologyKey::Cluster };
    let constraints = Constraints { affinity: vec![term], ..Constraints::default() }.into();
    fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { constraints, ..fleet.tenant("db").spec }), expected: None });
    fleet
}

#[test]
fn a_deleted_companion_in_the_lost_cluster_does_not_hold_a_tenant_back() {
    let mut fleet = tied();
    fleet.must(Ask::ReleaseTenant { name: name("app"), purge: false, expected: None });
    fail_over(&mut fleet);
    assert_ne!(home_of(&fleet, "db"), "c0");
}

#[test]
fn a_failover_places_tenants_that_must_stay_together_only_where_all_of_them_fit() {
    for has_room in [true, false] {
        let mut fleet = tied();
        for (cluster, count) in [("c1", 9), ("c2", 9), ("c3", 8)] {
            for number in 0..count {
                fleet.must(Ask::AdoptTenant { spec: Box::new(spec(&format!("{cluster}-{number}"))), cluster: name(cluster), shard: None });
            }
        }
        fleet.must(Ask::CordonCluster { name: name("c3"), cordoned: !has_room });
        fail_over(&mut fleet);
        assert_eq!(["app", "db", "other"].map(|it| fleet.tenant(it).phase.binding().is_some()), [has_room, has_room, true]);
        fleet.must(Ask::CordonCluster { name: name("c3"), cordoned: false });
        act(&mut fleet);
        assert_eq!(["app", "db"].map(|tenant| home_of(&fleet, tenant)), ["c3", "c3"]);
    }
}

#[test]
fn a_failover_prefers_a_newer_backup_from_the_repository_unless_one_was_chosen() {
    for is_chosen in [false, true] {
        let (mut fleet, point) = saved();
        if is_chosen {
            fleet.must(restore(&point));
        }
        fail_over(&mut fleet);
        let newer = Point { time: fleet.time, ..point.clone() };
        fleet.must(news(&fleet, "a", News::Made("a".to_owned(), newer.clone())));
        assert_eq!(restore_of(&fleet, "a").point, if is_chosen { point } else { newer });
    }
}

#[test]
fn a_tenant_that_finds_its_own_volumes_after_a_failover_can_keep_them() {
    let (mut fleet, _) = saved();
    fail_over(&mut fleet);
    fleet.refused(ask(BackupCommand::AbortRestore(name("a"))));
    fleet.report_facts("a", &[], Some((TroubleKind::Blocked, FINDS_OWN_VOLUMES)));
    fleet.must(ask(BackupCommand::AbortRestore(name("a"))));
    assert_eq!(restore_of(&fleet, "a").stage, Aborted);
}

#[test]
fn a_store_in_use_keeps_its_key_and_takes_no_data_of_another_jurisdiction() {
    let (mut fleet, _) = saved();
    assert!(fleet.refused(put_store(2)).to_string().contains("only this key opens"));
    assert!(fleet.refused(ask(BackupCommand::DeleteStore(name("vault")))).to_string().contains("uses it"));
    let constraints = Constraints { residency: Some("ch".to_owned()), ..Constraints::default() }.into();
    let refusal = fleet.refused(place(TenantSpec { version: "saved".to_owned(), constraints, ..spec("swiss") })).to_string();
    assert!(refusal.contains("vault"), "{refusal}");
}

#[test]
fn a_backup_is_late_after_two_intervals_and_ten_minutes() {
    let (fleet, point) = saved();
    let is_late = |seconds| trouble(&fleet.state, &fleet.tenant("a"), point.time.after(Millis::from_secs(seconds))).is_some();
    assert_eq!([720, 721].map(is_late), [false, true]);
}

#[test]
fn old_backups_expire_unless_a_rule_keeps_them() {
    let (first, next) = (Revision::default(), Revision { index: 1, ..Revision::default() });
    let mut all = [0, 1, 2, 24, 25, 26, 200, 201, 202, 203].map(|hour| point(first, Timestamp(hour * 3_600_000))).to_vec();
    (all[0].consistency, all[1].cause, all[6].cause) = (Consistency::Stopped, Cause::Replaced, Cause::Requested);
    let hours =
        |newest: usize, pinned| expired(&all, &all[newest], KEEP, pinned).iter().map(|it| it.time.0 / 3_600_000).collect::<Vec<_>>();
    assert_eq!(hours(9, first), [1, 2, 24, 25, 201]);
    assert_eq!(hours(5, first), [24], "later backups stay, and displace no others");
    assert_eq!(hours(9, next), [0; 0]);
}

#[test]
fn a_forced_restore_passes_a_failed_save_but_no_failed_check() {
    let (mut fleet, point) = saved();
    let forced = || ask(BackupCommand::ForceRestore(name("a"), point.clone()));
    fleet.must(forced());
    assert_eq!(end_stage(&mut fleet, "a", Some("damaged")), Aborted);
    for (request, last) in [(restore(&point), Aborted), (forced(), Write)] {
        fleet.must(request);
        assert_eq!([None, Some("full")].map(|error| end_stage(&mut fleet, "a", error)), [Save, last]);
    }
}

#[test]
fn a_restore_is_refused_beside_a_later_tenant_with_the_same_name() {
    let (mut fleet, point) = saved();
    restore_service(&mut fleet);
    let namespaces = vec![format!("a-{}", TenantId(99))];
    fleet.must(Ask::ReportOrphans(Box::new(OrphansReport::V1 { cluster: name("c0"), uid: "uid-c0".to_owned(), namespaces })));
    assert!(fleet.refused(restore(&point)).to_string().contains("the orphan a-"));
}

#[test]
fn only_a_forced_restore_stops_a_tenant_whose_store_accepts_no_writes() {
    let (mut fleet, point) = saved();
    for (request, next) in [(restore(&point), Aborted), (ask(BackupCommand::ForceRestore(name("a"), point)), Save)] {
        fleet.must(request);
        assert_eq!(end_stage(&mut fleet, "a", Some(CANNOT_SAVE)), next);
    }
}

#[test]
fn even_a_forced_restore_is_aborted_if_the_tenant_does_not_stop() {
    for command in [BackupCommand::Restore, BackupCommand::ForceRestore] {
        let (mut fleet, point) = saved();
        fleet.must(ask(command(name("a"), point)));
        end_stage(&mut fleet, "a", None);
        let record = record_of(&fleet, "a");
        let after = |seconds, stopped| failed_stop(&record, &TenantSeen { stopped, ..TenantSeen::default() }, Millis::from_secs(seconds));
        assert_eq!([after(299, false), after(300, true)], [None, None]);
        fleet.must(news(&fleet, "a", after(300, false).unwrap()));
        assert_eq!(restore_of(&fleet, "a").stage, Aborted);
    }
}

#[test]
fn a_clone_uses_the_repository_of_its_original_only_until_it_is_written() {
    let (mut fleet, point) = saved();
    fleet.must(clone_of("a", "twin", &point));
    fleet.refused(clone_of("a", "twin", &point));
    act(&mut fleet);
    assert_eq!(record_of(&fleet, "twin").repository, record_of(&fleet, "a").repository);
    for command in [BackupCommand::Erase(name("a")), BackupCommand::Erase(name("twin")), BackupCommand::Request(name("twin"))] {
        fleet.refused(ask(command));
    }
    let is_pinned =
        |fleet: &Fleet| intent(&fleet.state, &fleet.tenant("a"), id_of(fleet, "c0")).unwrap().record.pinned_below > point.revision;
    assert!(is_pinned(&fleet));
    fleet.report_facts("twin", &[("data", 2)], None);
    assert_eq!(end_stage(&mut fleet, "twin", None), Done);
    assert!(!is_pinned(&fleet));
    assert_eq!((record_of(&fleet, "twin").repository, record_of(&fleet, "a").newest), (None, Some(point)));
}

#[test]
fn only_a_confirmed_erasure_forgets_the_repository() {
    let (mut fleet, _) = saved();
    for result in [Err("the store is down".to_owned()), Ok(())] {
        erase(&mut fleet, "a", result.clone());
        assert_eq!(record_of(&fleet, "a").repository.is_none(), result.is_ok());
        assert!(trouble(&fleet.state, &fleet.tenant("a"), fleet.time).unwrap().why.contains("erased"));
    }
}

#[test]
fn only_an_orphan_from_a_lost_place_is_stopped() {
    let (mut fleet, _) = saved();
    let old = fleet.tenant("a").phase.binding().unwrap();
    let is_stopped =
        |fleet: &Fleet, cluster, epoch| of_superseded(&fleet.state, &fleet.tenant("a"), id_of(fleet, cluster), epoch).is_some();
    assert!(!is_stopped(&fleet, "c1", old.epoch));
    fail_over_with(&mut fleet, PlanControl::Restore { accepts_loss: true });
    assert_ne!(home_of(&fleet, "bare"), "c0");
    for _ in 0..MAX_EVENTS_PER_TENANT {
        fleet.must(restore(&point(fleet.state.revision(), fleet.time)));
    }
    assert_eq!(["c1", "c2", "c3"].map(|other| is_stopped(&fleet, other, old.epoch)), [false; 3]);
    assert_eq!([old.epoch, fleet.state.revision()].map(|epoch| is_stopped(&fleet, "c0", epoch)), [true, false]);
}

#[test]
fn an_orphan_is_stopped_also_after_its_tenant_was_purged() {
    let (mut fleet, _) = saved();
    let (id, old) = (fleet.tenant("a").id, fleet.tenant("a").phase.binding().unwrap());
    fail_over_with(&mut fleet, PlanControl::Restore { accepts_loss: true });
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    fleet.observe("a", ObservedPhase::Absent);
    assert!(fleet.state.tenant("a").is_none());
    let role = |cluster, epoch| of_purged_orphan(&fleet.state, id, id_of(&fleet, cluster), epoch).map(|intent| intent.role);
    assert_eq!([role("c0", old.epoch), role("c0", fleet.state.revision()), role("c1", old.epoch)], [Some(Role::Stopped), None, None]);
    fleet.check();
}

#[test]
fn only_the_cluster_with_the_orphan_adds_its_notices_to_the_events() {
    let (mut fleet, _) = saved();
    let (id, old) = (fleet.tenant("a").id, fleet.tenant("a").phase.binding().unwrap());
    fail_over_with(&mut fleet, PlanControl::Restore { accepts_loss: true });
    let stranger = ["c1", "c2"].into_iter().find(|it| home_of(&fleet, "a") != *it).unwrap();
    for (number, cluster) in [(1, stranger), (2, "c0")] {
        fleet.must(notice(cluster, id, old.epoch, NoticeKind::QuiesceFailed, number));
    }
    let events = fleet.state.events_of(id).0.into_iter();
    let notices = Vec::from_iter(events.filter_map(|it| if let EventKind::Notice(notice) = it.kind { Some(notice.message) } else { None }));
    assert!(matches!(&notices[..], [only] if only.starts_with("its orphan in c0: ")), "{notices:?}");
}

#[test]
fn a_plan_brings_no_tenant_back_to_its_orphan() {
    let mut fleet = fleet_with(&[]);
    add_tenant(&mut fleet, "a", "c0");
    fail_over(&mut fleet);
    fleet.report_facts("a", &[("data", 2)], None);
    end_stage(&mut fleet, "a", None);
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: false });
    let constraints = Constraints { cluster: Some(name(&home_of(&fleet, "a"))), ..Constraints::default() };
    for pinned in 0..8 {
        fleet.must(place(TenantSpec { constraints: constraints.clone().into(), ..spec(&format!("t{pinned}")) }));
    }
    for (orphans, moves) in [(1, 0), (0, 1)] {
        let info = Some(ClusterInfo { orphans, ..ClusterInfo::default() });
        fleet.must(Ask::Observe(Box::new(Observation { report: report("c0", None, Vec::new()), tenants: Vec::new(), info })));
        assert_eq!(made(&fleet, Purpose::Fill { cluster: name("c0") }).moves.len(), moves);
    }
}

#[test]
fn backups_and_restores_outrank_what_a_restored_service_has_forgotten() {
    let (mut fleet, point) = saved();
    let (forgotten, home) = (Revision { index: u64::MAX, ..point.revision }, id_of(&fleet, "c0"));
    restore_service(&mut fleet);
    assert!(intent(&fleet.state, &fleet.tenant("a"), home).unwrap().revision > forgotten);
    fleet.must(restore(&point));
    for next in [Save, Write, Done] {
        fleet.report_facts("a", &[("data", 1)], None);
        assert_eq!(end_stage(&mut fleet, "a", None), next);
    }
    assert!(for_cluster(&fleet.state, home).tenants.iter().any(|tenant| tenant.restore.class_set_at > forgotten));
}

#[test]
fn a_restore_of_the_service_keeps_track_of_new_and_erased_repositories() {
    let (mut fleet, point) = saved();
    fleet.must(clone_of("a", "twin", &point));
    act(&mut fleet);
    let mut restored = fleet.state.clone();
    fleet.report_facts("twin", &[("data", 2)], None);
    end_stage(&mut fleet, "twin", None);
    let own = Repository { store: name("vault"), name: "twin".to_owned(), copies: Vec::new() };
    fleet.must(news(&fleet, "twin", News::Repository(own.clone())));
    erase(&mut fleet, "a", Ok(()));
    roadstead_core::apply::take_over(&mut restored, &fleet.state);
    assert_eq!(["a", "twin"].map(|it| restored.backups_of(fleet.tenant(it).id).unwrap().repository.clone()), [None, Some(own)]);
}

#[test]
fn only_a_purge_takes_over_volumes_that_a_forgotten_restore_was_writing() {
    for purge in [false, true] {
        let (mut fleet, _) = saved();
        let seen = ObservedTenant { id: fleet.tenant("a").id, epoch: fleet.state.revision(), phase: ObservedPhase::Receiving };
        fleet.must(Ask::ReleaseTenant { name: name("a"), purge, expected: None });
        fleet.must(Ask::Report(Box::new(report("c0", None, vec![seen]))));
        assert_eq!(fleet.tenant("a").phase.binding().unwrap().epoch > seen.epoch, purge);
    }
}

#[test]
fn a_failover_prefers_even_a_backup_from_an_earlier_epoch_to_the_live_copy_of_a_move() {
    let (mut fleet, point) = saved();
    for (target, stage) in [("c1", Stage::Soak), ("c2", Stage::Quiesce)] {
        fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name(target)), options: MoveOptions::default() });
        carry(&mut fleet, "a", stage);
    }
    fleet.command(Command::MarkSilent { cluster: id_of(&fleet, "c1") });
    fleet.must(store(made(&fleet, Purpose::Failover { cluster: name("c1") })));
    fleet.must(control("p", PlanControl::Restore { accepts_loss: false }));
    act(&mut fleet);
    let restore = restore_of(&fleet, "a");
    assert_eq!((restore.point, restore.stage), (point, Save));
}

#[test]
fn a_failover_that_cannot_save_an_old_copy_does_not_start_it() {
    let mut fleet = fleet_with(&[]);
    let first = add_tenant(&mut fleet, "a", "c1");
    fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c0")), options: MoveOptions::default() });
    carry(&mut fleet, "a", Stage::Soak);
    back_up(&mut fleet, "a");
    fail_over(&mut fleet);
    assert_eq!(end_stage(&mut fleet, "a", Some("the store is down")), Save);
    fleet.must(ask(BackupCommand::ForceRestore(name("a"), first.clone())));
    assert_eq!(end_stage(&mut fleet, "a", Some("the store is down")), Write);
    assert_eq!(restore_of(&fleet, "a").point, first);
}

/// The tenant `a` has a backup in `c1`, and moves to `c0`.
fn arriving(stage: Stage) -> Fleet {
    let mut fleet = fleet_with(&[]);
    add_tenant(&mut fleet, "a", "c1");
    fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c0")), options: MoveOptions::default() });
    carry(&mut fleet, "a", stage);
    fleet
}

#[test]
fn a_failover_ends_a_move_into_the_lost_cluster_so_that_backups_go_on() {
    let mut fleet = arriving(Stage::PreCopy);
    fail_over(&mut fleet);
    assert_eq!((home_of(&fleet, "a").as_str(), stage_of(&fleet, "a")), ("c1", None));
    fleet.must(ask(BackupCommand::Request(name("a"))));
}

#[test]
fn a_restored_service_stops_the_orphan_of_a_failover_and_never_deletes_it() {
    let seen =
        |fleet: &Fleet, phase| ObservedTenant { id: fleet.tenant("a").id, epoch: fleet.tenant("a").phase.binding().unwrap().epoch, phase };
    for stage in [Stage::Reserve, Stage::PreCopy, Stage::Quiesce, Stage::FinalCopy, Stage::Activate, Stage::Soak] {
        for case in 0..8 {
            let [is_same_group, still_runs, reports_first] = [1, 2, 4].map(|bit| case & bit > 0);
            let mut fleet = arriving(stage);
            let mut restored = fleet.clone();
            carry(&mut fleet, "a", Stage::Soak);
            let orphan = seen(&fleet, if still_runs { ObservedPhase::Running } else { ObservedPhase::Stopped });
            fail_over(&mut fleet);
            if is_same_group {
                roadstead_core::apply::take_over(&mut restored.state, &fleet.state);
            }
            restored.command(Command::Incarnate { incarnation: Incarnation(1) });
            let mut reports = [("c0", vec![orphan]), ("c1", vec![seen(&fleet, ObservedPhase::Running)]), ("c2", vec![]), ("c3", vec![])];
            reports.rotate_left(usize::from(!reports_first));
            for (cluster, tenants) in reports {
                restored.must(Ask::Report(Box::new(Report { complete: Some(Incarnation(1)), ..report(cluster, None, tenants) })));
            }
            let lost = id_of(&restored, "c0");
            assert_eq!((home_of(&restored, "a").as_str(), stage_of(&restored, "a")), ("c1", None), "{stage:?} {case}");
            assert!(for_cluster(&restored.state, lost).tenants.is_empty(), "{stage:?} {case}");
            assert!(!still_runs || of_superseded(&restored.state, &restored.tenant("a"), lost, orphan.epoch).is_some(), "{stage:?} {case}");
        }
    }
}

#[test]
fn a_restore_in_the_soak_time_keeps_the_old_copy_and_a_failover_does_not_undo_it() {
    for trouble in [None, Some((TroubleKind::SecretLost, "gone"))] {
        let mut fleet = arriving(Stage::PreCopy);
        let point = record_of(&fleet, "a").newest.unwrap();
        fleet.refused(restore(&point));
        carry(&mut fleet, "a", Stage::Soak);
        fleet.report_facts("a", &[("data", 2)], trouble);
        fleet.must(restore(&point));
        for next in [Save, Write, Done] {
            act(&mut fleet);
            let tenant = fleet.tenant("a");
            assert_eq!(old_copy_wait(&fleet.state, &tenant, &tenant.old_copies[0], Timestamp(u64::MAX)), Some(OldCopyWait::Restore));
            fleet.report_facts("a", &[("data", 3)], None);
            assert_eq!((stage_of(&fleet, "a"), end_stage(&mut fleet, "a", None)), (None, next));
        }
        let tenant = fleet.tenant("a");
        let later = fleet.state.time().after(Millis::from_secs(3599));
        assert_eq!(old_copy_wait(&fleet.state, &tenant, &tenant.old_copies[0], later), Some(OldCopyWait::SoakEnd));
        fail_over(&mut fleet);
        assert_eq!((home_of(&fleet, "a").as_str(), restore_of(&fleet, "a").stage), ("c1", Save));
    }
}

#[test]
fn a_repeated_request_ends_the_error_of_the_last_attempt() {
    let (mut fleet, point) = saved();
    fleet.must(restore(&point));
    assert_eq!([None, None, Some("full")].map(|error| end_stage(&mut fleet, "a", error)), [Save, Write, Write]);
    fleet.must(restore(&point));
    assert_eq!(restore_of(&fleet, "a").error, "");
}

#[test]
fn a_restore_of_the_service_keeps_track_of_a_repository_under_a_later_uid() {
    let (mut restored, mut later) = (saved().0.state, fleet_with(&[("bare", "c0"), ("other", "c0")]));
    let (point, source) = (add_tenant(&mut later, "original", "c0"), Source::Tenant(name("original")));
    later.must(ask(BackupCommand::Create(Box::new(NewTenant { source, spec: spec("a"), point }))));
    act(&mut later);
    later.report_facts("a", &[("data", 2)], None);
    end_stage(&mut later, "a", None);
    later.must(news(&later, "a", News::Repository(Repository { store: name("vault"), name: "a.2".to_owned(), copies: Vec::new() })));
    roadstead_core::apply::take_over(&mut restored, &later.state);
    let earlier = &restored.backups_of(restored.tenant("a").unwrap().id).unwrap().extras.earlier;
    assert!(matches!(&earlier[..], [only] if only.ends_with("/a.2")), "{earlier:?}");
}

#[test]
fn a_restore_of_the_service_keeps_track_of_a_first_backup() {
    let (mut fleet, _) = saved();
    erase(&mut fleet, "a", Ok(()));
    fleet.must(ask(BackupCommand::Request(name("a"))));
    begin_repository(&mut fleet, "a");
    let (mut restored, point) = (fleet.state.clone(), back_up(&mut fleet, "a"));
    roadstead_core::apply::take_over(&mut restored, &fleet.state);
    assert_eq!(restored.recovery_point(fleet.tenant("a").id), Some(&point));
}

#[test]
fn a_restore_that_finds_a_later_epoch_begins_again_and_saves_that_data() {
    let (mut fleet, point) = saved();
    for _ in 0..2 {
        fleet.must(restore(&point));
        assert_eq!([None, None].map(|error| end_stage(&mut fleet, "a", error)), [Save, Write]);
        fleet.report_facts("a", &[], Some((TroubleKind::Blocked, HAS_LATER_EPOCH)));
    }
}

#[test]
fn only_the_end_of_the_restore_that_named_a_target_queues_the_move() {
    for is_aborted in [false, true] {
        let (mut fleet, point) = saved();
        fleet.must(ask(BackupCommand::RestoreTo { tenant: name("a"), point: point.clone(), is_forced: false, cluster: name("c1") }));
        if is_aborted {
            assert_eq!(end_stage(&mut fleet, "a", Some("damaged")), Aborted);
            fleet.must(restore(&point));
        }
        assert_eq!([end_stage(&mut fleet, "a", None), end_stage(&mut fleet, "a", None)], [Save, Write]);
        fleet.report_facts("a", &[("data", 1)], None);
        assert_eq!(end_stage(&mut fleet, "a", None), Done);
        let is_queued = fleet.state.events_of(fleet.tenant("a").id).0.iter().any(|event| event.kind == EventKind::MoveQueued);
        assert_eq!(is_queued, !is_aborted);
    }
}

#[test]
fn a_repeated_restore_replaces_the_target_of_the_first_request() {
    let (mut fleet, point) = saved();
    fleet.must(ask(BackupCommand::RestoreTo { tenant: name("a"), point: point.clone(), is_forced: false, cluster: name("c1") }));
    let (id, requested) = (fleet.tenant("a").id, fleet.state.revision());
    assert_eq!(fleet.state.restore_target(id, requested).map(|cluster| cluster.spec.name.as_str()), Some("c1"));
    fleet.must(restore(&point));
    assert!(fleet.state.restore_target(id, requested).is_none());
}
