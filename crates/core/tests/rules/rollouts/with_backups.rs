//! `rollout --backup`, and its undo.

use roadstead_core::model::ClassVersion;
use roadstead_core::model::backup::{BackupCommand, News};
use roadstead_core::model::sleep::Activity;

use super::*;
use crate::common::backups::{add_tenant, back_up, end_stage, news, restore_of};
use crate::common::sleep::put_share;

/// `a` and `b` wait for their backups, and `t0` has no policy.
fn begun() -> Fleet {
    let mut fleet = fleet_of(1);
    for tenant in ["a", "b"] {
        add_tenant(&mut fleet, tenant, "c0");
    }
    start(&mut fleet, "2", RolloutOptions { backup: true, ..cohorts("100%") });
    fleet
}

#[test]
fn only_a_tenant_with_a_fresh_backup_is_changed() {
    let mut fleet = begun();
    fleet.must(news(&fleet, "b", News::Failed(fleet.state.revision(), "full".to_owned())));
    fleet.must(control(RolloutControl::Pause));
    back_up(&mut fleet, "a");
    pass(&mut fleet, 61);
    fleet.must(control(RolloutControl::Resume));
    pass(&mut fleet, 1);
    assert!(having(&fleet, "2").is_empty());
    back_up(&mut fleet, "a");
    pass(&mut fleet, 1);
    assert_eq!((having(&fleet, "2"), counts(&fleet).skipped), (vec!["a".to_owned()], 2));
}

#[test]
fn an_undo_returns_the_version_only_together_with_the_data() {
    let mut fleet = begun();
    let [saved, _] = ["a", "b"].map(|tenant| back_up(&mut fleet, tenant));
    pass(&mut fleet, 1);
    all_ready(&mut fleet, "2");
    back_up(&mut fleet, "a");
    let mut start = select_undo(&fleet.state, fleet.state.rollout_of("shop").unwrap(), |_| None);
    start.options.backup = true;
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
    pass(&mut fleet, 1);
    assert_eq!(restore_of(&fleet, "a").point, saved);
    end_stage(&mut fleet, "b", Some("damaged"));
    for _stage in 0..3 {
        pass(&mut fleet, 3600);
        fleet.report_facts("a", &[("data", 1)], None);
        end_stage(&mut fleet, "a", None);
    }
    pass(&mut fleet, 1);
    assert_eq!(counts(&fleet).changing, 1, "the time to become ready begins after the restore");
    all_ready(&mut fleet, "saved");
    assert_eq!((having(&fleet, "2"), counts(&fleet).skipped, state(&fleet)), (vec!["b".to_owned()], 1, RolloutState::Done));
}

#[test]
fn an_undo_expires_no_backup_by_the_policy_of_the_earlier_version() {
    let mut fleet = fleet_of(0);
    add_tenant(&mut fleet, "a", "c0");
    let mut longer = ClassVersion { version: "long".to_owned(), ..ClassVersion::clone(fleet.state.class("shop", "saved").unwrap()) };
    longer.backup.as_mut().unwrap().keep.daily = 30;
    fleet.must(Ask::PutClass { class: Box::new(longer) });
    start(&mut fleet, "long", cohorts("100%"));
    pass(&mut fleet, 1);
    let (id, point) = (fleet.tenant("a").id, back_up(&mut fleet, "a"));
    assert_eq!(fleet.state.backup_hold(id), None);
    undo(&mut fleet);
    assert_eq!(having(&fleet, "saved"), ["a"]);
    assert!(fleet.state.backup_hold(id).is_some_and(|hold| hold.below > point.revision));
}

#[test]
fn an_undo_brings_back_the_policy_that_a_restore_has_kept() {
    let mut fleet = fleet_of(0);
    let point = add_tenant(&mut fleet, "a", "c0");
    let mut longer = ClassVersion { version: "long".to_owned(), ..ClassVersion::clone(fleet.state.class("shop", "saved").unwrap()) };
    longer.backup.as_mut().unwrap().keep.daily = 30;
    fleet.must(Ask::PutClass { class: Box::new(longer.clone()) });
    fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { version: "long".to_owned(), ..spec("a") }), expected: None });
    fleet.must(Ask::Backup(Box::new(BackupCommand::Restore(name("a"), point))));
    for _stage in 0..3 {
        fleet.report_facts("a", &[("data", 1)], None);
        end_stage(&mut fleet, "a", None);
    }
    start(&mut fleet, "2", cohorts("100%"));
    pass(&mut fleet, 1);
    assert_eq!(fleet.state.backup_policy(&fleet.tenant("a").spec), None);
    undo(&mut fleet);
    assert_eq!(fleet.state.backup_policy(&fleet.tenant("a").spec), longer.backup.as_ref());
}

#[test]
fn an_undo_restores_every_sleeper_as_soon_as_its_cluster_has_room() {
    let mut fleet = fleet_of(0);
    for (tenant, activity) in [("a", Activity::Awake), ("b", Activity::Asleep)] {
        add_tenant(&mut fleet, tenant, "c0");
        fleet.report_sleep(tenant, activity);
    }
    start(&mut fleet, "2", RolloutOptions { backup: true, ..cohorts("100%") });
    back_up(&mut fleet, "a");
    pass(&mut fleet, 1);
    report_ready(&mut fleet, "a", "2");
    pass(&mut fleet, 1);
    back_up(&mut fleet, "b");
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "2"), ["a", "b"]);
    fleet.report_sleep("a", Activity::Asleep);
    fleet.must(put_share(50));
    fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(100)), Vec::new()))));
    let mut start = select_undo(&fleet.state, fleet.state.rollout_of("shop").unwrap(), |_| None);
    start.options.backup = true;
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
    pass(&mut fleet, 1);
    let restoring = |fleet: &Fleet| ["a", "b"].map(|it| fleet.state.restore_of(fleet.tenant(it).id).is_some());
    assert!(matches!(restoring(&fleet), [true, false] | [false, true]), "only one has room");
    fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(1000)), Vec::new()))));
    pass(&mut fleet, 1);
    assert_eq!(restoring(&fleet), [true, true], "b may have woken without a report");
}

#[test]
fn a_roll_out_promises_no_backup_that_its_version_would_leave_in_another_store() {
    let mut fleet = fleet_of(0);
    add_tenant(&mut fleet, "a", "c0");
    let mut store = fleet.state.backup_store(&name("vault")).unwrap().spec.clone();
    store.name = name("next");
    fleet.must(Ask::Backup(Box::new(BackupCommand::PutStore { spec: store, expected: None })));
    let mut moved = ClassVersion { version: "moved".to_owned(), ..ClassVersion::clone(fleet.state.class("shop", "saved").unwrap()) };
    moved.backup.as_mut().unwrap().store = name("next");
    fleet.must(Ask::PutClass { class: Box::new(moved) });
    for (version, is_skipped) in [("2", false), ("moved", true)] {
        let options = RolloutOptions { backup: true, ..cohorts("100%") };
        let mut start = select(&fleet.state, &name("shop"), version, options, |_| None).unwrap();
        roadstead_core::rules::rollout::skip_without_backups(&fleet.state, &mut start);
        assert_eq!(start.members[0].skip.is_some(), is_skipped);
    }
}
