//! A detached volume that the tenant has lost keeps the copies that still have it.

use roadstead_core::model::backup::{BackupCommand, BackupPolicy, Point, RestoreStage};
use roadstead_core::model::migration::Side;
use roadstead_core::model::{Command, Millis, SUPPORTED_LEVEL, TenantSpec, Timestamp};
use roadstead_core::rules::migration::{OldCopyWait, old_copy_wait};

use super::*;
use crate::common::backups;
use crate::rules::moving_fleet::{OPTIONS, report_mover};

/// The agent of a cluster reports the volume `aux`, which the class does not have.
fn report_aux(fleet: &mut Fleet, cluster: &str, uid: VolumeUid) {
    let wanted = intent_in(fleet, cluster).expect("the tenant is there");
    let seen = ObservedFacts { id: wanted.id, epoch: wanted.epoch, volumes: vec![(name("aux"), uid)], trouble: None };
    fleet.must(Ask::Observe(Box::new(Observation { report: report(cluster, None, Vec::new()), tenants: vec![seen], info: None })));
}

fn lose_aux(fleet: &mut Fleet) {
    report_aux(fleet, "c0", VolumeUid(2));
    report_aux(fleet, "c1", VolumeUid(3));
    report_aux(fleet, "c1", VolumeUid::LOST);
}

fn role_after_soak(fleet: &mut Fleet, cluster: &str) -> Option<Role> {
    pass(fleet, 2 * FIRST_SOAK);
    role_in(fleet, cluster)
}

#[test]
fn the_last_copy_of_a_detached_volume_stays_until_an_operator_gives_it_up() {
    for (mut fleet, moves_on) in [(soaking(), false), (placed_with_old_copy(), false), (soaking(), true)] {
        lose_aux(&mut fleet);
        if moves_on {
            move_on(&mut fleet, "c2", 10, Stage::Soak);
        }
        assert_eq!(role_after_soak(&mut fleet, "c0"), Some(Role::Stopped));
        let why = fleet.refused(control(Control::EndSoak)).to_string();
        assert!(why.contains("detached volume aux is gone") && why.contains("move a --to c0"), "{why}");
        fleet.must(Ask::AcceptLoss(Box::new(control(Control::EndSoak))));
        assert_eq!(role_after_soak(&mut fleet, "c0"), Some(Role::Absent));
        fleet.check();
    }
}

#[test]
fn a_restore_does_not_give_the_last_copy_of_a_detached_volume_up() {
    let mut fleet = soaking();
    lose_aux(&mut fleet);
    let policy = BackupPolicy { verify: None, store: name("vault"), every: Millis::from_secs(60), keep: backups::KEEP };
    let saved = TenantSpec { backup: Some(Box::new(policy)), ..fleet.tenant("a").spec };
    let class = (saved.class.clone(), saved.version.clone());
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet.must(backups::put_store(1));
    fleet.must(Ask::UpdateTenant { spec: Box::new(saved), expected: None });
    backups::begin_repository(&mut fleet, "a");
    fleet.must(backups::ask(BackupCommand::Restore(name("a"), Point { class, ..backups::point(fleet.state.revision(), fleet.time) })));
    for next in [RestoreStage::Save, RestoreStage::Write, RestoreStage::Done] {
        fleet.report_facts("a", &[("data", 4)], None);
        assert_eq!(backups::end_stage(&mut fleet, "a", None), next);
    }
    let tenant = fleet.tenant("a");
    let wait = old_copy_wait(&fleet.state, &tenant, &tenant.old_copies[0], Timestamp(u64::MAX));
    assert_eq!(wait, Some(OldCopyWait::DetachedVolume(name("aux"))));
}

#[test]
fn a_move_to_the_last_copy_gets_a_detached_volume_back() {
    let mut fleet = soaking();
    lose_aux(&mut fleet);
    move_on(&mut fleet, "c0", 10, Stage::Soak);
    assert_eq!(role_after_soak(&mut fleet, "c1"), Some(Role::Absent));
}

#[test]
fn a_detached_volume_that_is_back_or_is_lost_everywhere_keeps_nothing() {
    for (cluster, uid) in [("c1", VolumeUid(3)), ("c0", VolumeUid::LOST)] {
        let mut fleet = soaking();
        lose_aux(&mut fleet);
        report_aux(&mut fleet, cluster, uid);
        assert_eq!(role_after_soak(&mut fleet, "c0"), Some(Role::Absent));
    }
}

/// Publishes a version with the volume `aux`. Returns the request that gives the tenant this version.
fn mount_aux(fleet: &mut Fleet) -> Ask {
    let mut with_aux = class("with-aux", 100);
    with_aux.volumes.push(with_aux.volumes[0].clone());
    with_aux.volumes[1].name = name("aux");
    fleet.must(Ask::PutClass { class: Box::new(with_aux) });
    let spec = Box::new(roadstead_core::model::TenantSpec { version: "with-aux".to_owned(), ..fleet.tenant("a").spec });
    Ask::UpdateTenant { spec, expected: None }
}

#[test]
fn no_version_mounts_a_lost_volume_while_a_copy_has_it() {
    let mut fleet = soaking();
    lose_aux(&mut fleet);
    let update = mount_aux(&mut fleet);
    assert!(refusal(&mut fleet, update).contains("mounts a lost volume"));
}

#[test]
fn a_move_keeps_the_record_of_a_volume_that_no_copy_has() {
    let mut fleet = soaking();
    report_aux(&mut fleet, "c1", VolumeUid::LOST);
    move_on(&mut fleet, "c0", 10, Stage::Soak);
    let update = mount_aux(&mut fleet);
    assert!(refusal(&mut fleet, update).contains("aux is gone, and no copy has it"));
}

#[test]
fn a_volume_whose_loss_is_reported_after_its_version_is_not_created_again() {
    let mut fleet = soaking();
    let update = mount_aux(&mut fleet);
    fleet.must(update);
    report_aux(&mut fleet, "c1", VolumeUid::LOST);
    assert_eq!(intent_in(&fleet, "c1").expect("the tenant is there").volumes[1].uid, Some(VolumeUid::LOST));
}

#[test]
fn a_tenant_does_not_move_into_a_copy_that_has_older_data_of_its_lost_volume() {
    let mut fleet = soaking();
    report_aux(&mut fleet, "c0", VolumeUid(2));
    report_aux(&mut fleet, "c1", VolumeUid(3));
    move_on(&mut fleet, "c2", 10, Stage::Soak);
    report_aux(&mut fleet, "c2", VolumeUid::LOST);
    let move_to = |to| Ask::MoveTenant { name: name("a"), to: Some(name(to)), options: OPTIONS };
    assert!(refusal(&mut fleet, move_to("c0")).contains("older data than another copy has"));
    fleet.must(move_to("c1"));
}

#[test]
fn a_detached_volume_that_is_lost_during_its_copy_needs_a_confirmation() {
    let mut fleet = soaking();
    move_on(&mut fleet, "c2", 10, Stage::PreCopy);
    report_aux(&mut fleet, "c2", VolumeUid(4));
    report_aux(&mut fleet, "c1", VolumeUid::LOST);
    [Side::Source, Side::Target].into_iter().for_each(|side| report_mover(&mut fleet, side, round(1, false, 1, 10)));
    fleet.must(control(Control::Switch));
    fleet.settle();
    assert_eq!(stage_of(&fleet, "a"), Some(Stage::PreCopy));
    fleet.must(Ask::AcceptLoss(Box::new(control(Control::Switch))));
    fleet.settle();
    assert_eq!(stage_of(&fleet, "a"), Some(Stage::Quiesce));
}

#[test]
fn a_failover_and_a_revert_name_a_volume_that_the_old_copy_lacks() {
    let mut fleet = soaking();
    report_aux(&mut fleet, "c1", VolumeUid(3));
    let warnings = |copies| roadstead_core::rules::migration::return_warnings(&fleet.state, &fleet.tenant("a"), copies);
    assert_eq!((warnings(true), warnings(false)), (vec![], vec!["c0 has no copy of volume aux".to_owned()]));
    let why = plan_fleet::made(&fleet, roadstead_core::model::plan::Purpose::Failover { cluster: name("c1") }).staying.remove(0).why;
    assert!(why.ends_with("with an older copy, which lacks volume aux"), "{why}");
}
