//! Tests of the next step of one tenant.

use super::{carry_out, epoch, name, nothing, present, settle, wanted};
use crate::model::intent::TenantIntent;
use crate::model::migration::{Side, Stage};
use crate::model::{Role, VolumeUid};
use crate::reconcile::step::step;
use crate::reconcile::{Action, Condition, NamespaceSeen, Part, PartSeen, Step, TenantSeen, VolumeSeen, volume_being_deleted};

#[test]
fn a_volume_that_is_lost_is_never_created_again() {
    let mut run = wanted(1, 1, Role::Run);
    let mut seen = TenantSeen::default();
    step(&run, &seen).actions.iter().for_each(|action| carry_out(&run, &mut seen, action));
    settle(&mut seen);
    run.volumes[0].uid = Some(VolumeUid(1));
    assert_eq!(step(&run, &seen), Step { actions: vec![], condition: Condition::Running });
    run.volumes[0].uid = Some(VolumeUid(2));
    let other = step(&run, &seen);
    assert_eq!(other, Step { actions: vec![Action::Unroute, Action::Stop], condition: Condition::VolumeLost(name("data")) });
    seen.volumes.clear();
    assert_eq!(step(&run, &seen), other, "the same if the volume claim is gone");
    assert_eq!(step(&run, &TenantSeen::default()).condition, Condition::VolumeLost(name("data")), "the same if the namespace is gone");
}

#[test]
fn a_volume_that_is_being_deleted_is_reported_and_its_tenant_keeps_running() {
    let run = wanted(1, 1, Role::Run);
    let mut seen = TenantSeen::default();
    step(&run, &seen).actions.iter().for_each(|action| carry_out(&run, &mut seen, action));
    settle(&mut seen);
    assert_eq!(volume_being_deleted(&run, &seen), None);
    seen.volumes.insert(name("data"), VolumeSeen::Deleting { uid: VolumeUid(1) });
    assert_eq!(volume_being_deleted(&run, &seen), Some(&name("data")));
    assert_eq!(step(&run, &seen), Step { actions: vec![], condition: Condition::Running }, "stopping the tenant would end the volume");
    assert_eq!(volume_being_deleted(&wanted(1, 1, Role::Absent), &seen), None, "the tenant should be deleted with its volumes");
    let mut changed = seen.clone();
    changed.parts.insert(Part::Workloads, PartSeen::Differs);
    assert_eq!(step(&run, &changed).actions, [], "its pods are not replaced");
    assert!(matches!(step(&run, &changed).condition, Condition::Progressing(_)));
    changed.volumes.insert(name("logs"), VolumeSeen::Lost);
    assert_eq!(
        step(&run, &changed),
        Step { actions: vec![], condition: Condition::VolumeLost(name("logs")) },
        "a lost volume is reported first"
    );
    let mut other = run.clone();
    other.volumes[0].uid = Some(VolumeUid(2));
    assert_eq!(
        step(&other, &seen).condition,
        Condition::VolumeLost(name("data")),
        "another volume in its place is a loss, also while it is being deleted"
    );
    seen.namespace = NamespaceSeen::Terminating(None);
    assert_eq!(volume_being_deleted(&run, &seen), None, "the whole namespace is being deleted");
}

#[test]
fn nothing_is_created_for_a_tenant_that_should_be_stopped_and_does_not_exist() {
    for role in Role::ALL {
        let Step { actions, condition } = step(&wanted(1, 1, role), &nothing());
        match role {
            Role::Run | Role::Hold | Role::Receive => assert_eq!(actions.first(), Some(&Action::Claim), "{role:?}"),
            Role::Stopped => assert_eq!((actions, condition), (vec![], Condition::Stopped)),
            Role::Absent => assert_eq!((actions, condition), (vec![], Condition::Absent)),
        }
    }
    let mut stopped = wanted(1, 1, Role::Stopped);
    assert_eq!(step(&stopped, &TenantSeen::default()).actions.first(), Some(&Action::Claim), "something may still run");
    stopped.volumes[0].uid = Some(VolumeUid(1));
    assert_eq!(step(&stopped, &nothing()), Step { actions: vec![], condition: Condition::VolumeLost(name("data")) }, "the volume existed");
}

#[test]
fn volumes_grow_last_so_that_a_failure_does_not_keep_the_tenant_from_running() {
    let (mut seen, mut run) = (TenantSeen::default(), wanted(1, 1, Role::Run));
    step(&run, &seen).actions.iter().for_each(|action| carry_out(&run, &mut seen, action));
    settle(&mut seen);
    seen.parts.insert(Part::Workloads, PartSeen::Missing);
    run.volumes[0].size.0 += 1;
    assert_eq!(step(&run, &seen).actions, [Action::Put(Part::Workloads), Action::GrowVolume(name("data"))]);
}

#[test]
fn the_condition_says_what_delays_the_deletion_of_a_namespace() {
    let condition = |role: Role, cause: Option<&str>| {
        let namespace = NamespaceSeen::Terminating(cause.map(str::to_owned));
        step(&wanted(1, 1, role), &TenantSeen { namespace, ..TenantSeen::default() }).condition
    };
    let (deleting, blocked) = ("its namespace is being deleted", "its namespace is being deleted, and nothing can be created in it");
    assert_eq!(condition(Role::Absent, None), Condition::Progressing(deleting.to_owned()));
    assert_eq!(condition(Role::Absent, Some("a finalizer")), Condition::Progressing(format!("{deleting}: a finalizer")));
    assert_eq!(condition(Role::Run, Some("a finalizer")), Condition::Blocked(format!("{blocked}: a finalizer")));
}

#[test]
fn a_tenant_is_created_part_by_part_and_removed_in_reverse_order() {
    let (mut seen, run) = (TenantSeen::default(), wanted(1, 1, Role::Run));
    let made = step(&run, &seen).actions;
    let volumes = [Action::MakeVolume(name("data")), Action::MakeVolume(name("logs"))];
    let [data, logs] = volumes;
    let put = Action::Put;
    assert_eq!(made, [Action::Claim, put(Part::Bounds), put(Part::Secrets), data, logs, put(Part::Workloads), put(Part::Routes)]);
    made.iter().for_each(|action| carry_out(&run, &mut seen, action));
    assert_eq!(step(&run, &seen), Step { actions: vec![], condition: Condition::Progressing("pods start".to_owned()) });
    settle(&mut seen);
    assert_eq!(step(&run, &seen), Step { actions: vec![], condition: Condition::Running });
    let absent = wanted(1, 1, Role::Absent);
    let first = step(&absent, &seen).actions;
    assert_eq!(first, [Action::Unroute, Action::Stop], "nothing is deleted before it has stopped");
    first.iter().for_each(|action| carry_out(&absent, &mut seen, action));
    assert_eq!(step(&absent, &seen).actions, [Action::Delete]);
}

#[test]
fn a_tenant_that_was_handed_over_does_not_run_again_in_the_same_epoch() {
    let handed_over = TenantSeen { namespace: NamespaceSeen::Ours(epoch(5)), stopped: true, handed_over: Some(epoch(5)), ..nothing() };
    let Step { actions, condition } = step(&wanted(1, 5, Role::Run), &handed_over);
    assert!(actions.is_empty() && matches!(condition, Condition::Blocked(_)), "{condition:?}");
    assert_eq!(step(&wanted(1, 6, Role::Run), &handed_over).actions.first(), Some(&Action::Claim), "a newer epoch brings it back");
}

#[test]
fn volumes_that_were_used_in_an_epoch_receive_no_data_in_it() {
    let used = TenantSeen { namespace: NamespaceSeen::Ours(epoch(5)), stopped: true, ..nothing() };
    for role in [Role::Hold, Role::Receive] {
        let Step { actions, condition } = step(&wanted(1, 5, role), &used);
        assert!(actions.is_empty() && matches!(condition, Condition::Blocked(_)), "{condition:?}");
        assert_eq!(step(&wanted(1, 6, role), &used).actions.first(), Some(&Action::Claim), "a newer epoch may use the volumes as a copy");
    }
}

#[test]
fn a_receiver_generates_no_secrets() {
    let claimed = TenantSeen { namespace: NamespaceSeen::Ours(epoch(5)), stopped: true, receiving: true, ..nothing() };
    for role in [Role::Hold, Role::Receive] {
        assert!(!step(&wanted(1, 5, role), &claimed).actions.contains(&Action::Put(Part::Secrets)), "{role:?}");
    }
}

fn leaving(tenant: TenantIntent, stage: Stage) -> TenantIntent {
    let copy = crate::model::intent::CopyIntent {
        migration: epoch(2),
        side: Side::Source,
        stage,
        peer: None,
        peer_address: String::new(),
        max_rate: None,
        leave: Vec::new(),
        forward_to: None,
        quiet_time: None,
        is_purged: false,
        reattach: None,
    };
    TenantIntent { copy: Some(copy), ..tenant }
}

#[test]
fn a_stopped_tenant_that_has_never_run_gets_its_volumes_when_it_begins_to_move() {
    let leaving = |stage| leaving(wanted(1, 1, Role::Stopped), stage);
    let [data, logs] = ["data", "logs"].map(|volume| Action::MakeVolume(name(volume)));
    let created = [Action::Claim, Action::Put(Part::Bounds), Action::Put(Part::Secrets), data, logs];
    assert_eq!(step(&leaving(Stage::Reserve), &nothing()).actions, created);
    for stage in [Stage::Soak, Stage::RollBack] {
        assert_eq!(step(&leaving(stage), &nothing()), Step { actions: vec![], condition: Condition::Stopped }, "{stage:?}");
    }
    let mut lost = leaving(Stage::Reserve);
    lost.volumes[0].uid = Some(VolumeUid(1));
    assert_eq!(step(&lost, &nothing()), Step { actions: vec![], condition: Condition::VolumeLost(name("data")) });
}

#[test]
fn a_handover_is_taken_back_also_after_the_loss_of_a_volume() {
    let mut deleted = wanted(1, 2, Role::Stopped);
    deleted.volumes[0].uid = Some(VolumeUid(1));
    let handed_over = TenantSeen { namespace: NamespaceSeen::Ours(epoch(1)), handed_over: Some(epoch(1)), ..nothing() };
    assert_eq!(step(&deleted, &handed_over).actions, [Action::Claim]);
    assert_eq!(step(&deleted, &TenantSeen { namespace: NamespaceSeen::Ours(epoch(2)), ..handed_over }).actions, []);
}

#[test]
fn a_tenant_that_should_start_with_empty_volumes_does_not_start_with_an_unfinished_copy() {
    let volumes = [(name("data"), present(20))].into();
    let seen = TenantSeen { namespace: NamespaceSeen::Ours(epoch(1)), volumes, receiving: true, stopped: true, ..TenantSeen::default() };
    let mut placed = wanted(1, 2, Role::Run);
    let found = step(&placed, &seen);
    assert!(found.actions.is_empty() && matches!(&found.condition, Condition::Blocked(why) if why.contains("unfinished copy")));
    assert!(crate::reconcile::finds_orphan(&placed, &seen), "the agent must not report the volumes");
    for stage in [Stage::Reserve, Stage::PreCopy, Stage::RollBack] {
        assert_eq!(step(&leaving(placed.clone(), stage), &seen), found, "{stage:?}");
    }
    let operated = TenantSeen { volumes: [].into(), has_operator_claims: true, ..seen.clone() };
    assert_eq!(step(&placed, &operated), found);
    assert_eq!(step(&wanted(1, 1, Role::Run), &operated).actions[0], Action::Claim, "the tenant was switched to this copy");
    placed.volumes[0].uid = Some(VolumeUid(1));
    assert_eq!(step(&placed, &seen).actions[0], Action::Claim, "the placement service has chosen this copy");
}

#[test]
fn a_cluster_that_the_tenant_has_left_creates_no_volume_of_a_later_version() {
    let seen = TenantSeen { namespace: NamespaceSeen::Ours(epoch(1)), volumes: [(name("data"), present(20))].into(), ..nothing() };
    let creates = |stage| step(&leaving(wanted(1, 1, Role::Stopped), stage), &seen).actions.contains(&Action::MakeVolume(name("logs")));
    assert_eq!([Stage::Reserve, Stage::Activate, Stage::Soak].map(creates), [true, false, false]);
}

#[test]
fn an_adopted_namespace_that_has_lost_its_label_does_not_count_as_deleted() {
    let adoption = Some(Box::new(crate::model::Adoption { namespace: name("shop"), is_confined: false }));
    let mut absent = TenantIntent { adoption, ..wanted(1, 1, Role::Absent) };
    let seen = TenantSeen { namespace: NamespaceSeen::Foreign("a namespace".to_owned()), ..TenantSeen::default() };
    assert_eq!(step(&absent, &seen).condition, Condition::Absent, "the tenant has never had volumes here");
    absent.volumes[0].uid = Some(VolumeUid(1));
    assert!(matches!(step(&absent, &seen).condition, Condition::Blocked(_)));
}

#[test]
fn only_a_restore_creates_the_lost_namespace_of_an_operators_data_again() {
    for role in [Role::Run, Role::Stopped, Role::Receive] {
        let mut tenant = TenantIntent { volumes: Vec::new(), ..wanted(1, 1, role) };
        tenant.restore.has_unlisted_data = true;
        let is_lost = step(&tenant, &nothing()) == Step { actions: vec![], condition: Condition::VolumeLost(tenant.name.clone()) };
        assert_eq!(is_lost, role != Role::Receive, "{role:?}");
    }
}
