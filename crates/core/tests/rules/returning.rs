//! Tenants that return from a store or are cloned, and the counts of tenants without good backups.

use super::plan_fleet::*;
use crate::common::backups::*;
use crate::common::*;
use roadstead_core::model::backup::{
    BackupCommand, BackupPolicy, Consistency, NewTenant, News, Point, Repository, RestoreStage, Source, StoreSpec,
};
use roadstead_core::model::plan::{PlanControl, Purpose};
use roadstead_core::model::spare::{Per, Spares};
use roadstead_core::model::{Ask, ClassVersion, Command, Incarnation, Millis, Revision, TenantId, TenantSpec};
use roadstead_core::rules::backup::Coverage;
use roadstead_core::rules::intent::of_tenant;

const OLD_UID: TenantId = TenantId(77);

/// Creates a tenant from a backup of another fleet, whose revisions are far ahead.
fn from_store(fleet: &Fleet, tenant: &str, version: &str) -> Ask {
    let (secrets, inherited) = (Vec::new(), vec!["gone.key".to_owned()]);
    let source = Source::RepositoryV2 { store: name("vault"), name: "gone.5.key".to_owned(), secrets, data_uid: Some(OLD_UID), inherited };
    let point =
        Point { class: (name("shop"), version.to_owned()), ..point(Revision { incarnation: Incarnation(9), index: 9 }, fleet.time) };

    ask(BackupCommand::Create(Box::new(NewTenant { source, spec: spec(tenant), point })))
}

/// The fleet has the store, and a version of the class with this text in its template.
fn fleet_with_template(text: &str) -> Fleet {
    let mut fleet = fleet_with(&[]);
    add_tenant(&mut fleet, "other", "c3");
    let saved = fleet.state.class("shop", "saved").expect("declared");
    let class = ClassVersion { version: "named".to_owned(), template: format!("{{\"a\":\"{text}\"}}"), ..ClassVersion::clone(saved) };
    fleet.must(Ask::PutClass { class: Box::new(class) });
    fleet
}

fn write(fleet: &mut Fleet, tenant: &str) {
    act(fleet);
    fleet.report_facts(tenant, &[("data", 2)], None);
    assert_eq!(end_stage(fleet, tenant, None), RestoreStage::Done);
}

fn returned() -> Fleet {
    let mut fleet = fleet_with_template("{{ tenant.uid }}");
    fleet.must(from_store(&fleet, "back", "named"));
    write(&mut fleet, "back");
    fleet
}

#[test]
fn a_returned_tenant_and_its_clone_name_their_data_by_the_first_uid() {
    let mut fleet = returned();
    let (source, point) = (Source::TenantWithUid(name("back")), record_of(&fleet, "back").newest.unwrap());
    fleet.must(ask(BackupCommand::Create(Box::new(NewTenant { source, spec: spec("twin"), point }))));
    act(&mut fleet);
    assert_eq!(record_of(&fleet, "twin").inherited().count(), 2, "the clone reads an inherited backup");
    write(&mut fleet, "twin");
    for tenant in ["back", "twin"].map(|it| fleet.tenant(it)) {
        let intent = of_tenant(&fleet.state, &tenant, tenant.phase.binding().unwrap().cluster).unwrap();
        assert_eq!((intent.data_uid(), intent.id), (OLD_UID, tenant.id));
    }
    assert_eq!(["twin", "other"].map(|it| fleet.state.shares_data_uid(fleet.tenant(it).id)), [true, false]);
    assert!(fleet.tenant("twin").id > OLD_UID, "no later tenant gets that UID");
    let twin = record_of(&fleet, "twin");
    assert_eq!((twin.repository, twin.newest, twin.extras.earlier), (None, None, Vec::new()));
}

fn add_clone(fleet: &mut Fleet, original: &str, clone: &str) {
    let (source, point) = (Source::Tenant(name(original)), record_of(fleet, original).newest.expect("a backup"));
    fleet.must(ask(BackupCommand::Create(Box::new(NewTenant { source, spec: spec(clone), point }))));
    write(fleet, clone);
}

fn purge(fleet: &mut Fleet, tenant: &str) {
    fleet.must(Ask::ReleaseTenant { name: name(tenant), purge: true, expected: None });
}

/// Whether the agent keeps the tenant's outside resources, and the generation of that intent.
fn keeps_outside(fleet: &Fleet, tenant: &str) -> (bool, Revision) {
    let tenant = fleet.tenant(tenant);
    let cluster = tenant.phase.binding().expect("placed").cluster;
    (of_tenant(&fleet.state, &tenant, cluster).expect("an intent").keeps_outside(), fleet.state.generation(cluster))
}

#[test]
fn a_purge_keeps_outside_resources_even_after_its_relatives_are_purged_because_they_can_return() {
    for [first, second, last] in [["other", "twin", "third"], ["twin", "third", "other"]] {
        let mut fleet = fleet_with_template("");
        add_clone(&mut fleet, "other", "twin");
        add_clone(&mut fleet, "other", "third");
        for tenant in [first, second] {
            purge(&mut fleet, tenant);
            assert!(keeps_outside(&fleet, tenant).0, "{tenant}");
        }
        purge(&mut fleet, last);
        assert_eq!([first, second, last].map(|it| keeps_outside(&fleet, it).0), [true; 3]);
        fleet.check();
    }
}

#[test]
fn an_unfinished_purge_keeps_the_outside_resources_of_a_tenant_that_returns_meanwhile() {
    let mut fleet = fleet_with_template("");
    let (data_uid, point) = (Some(fleet.tenant("other").id), record_of(&fleet, "other").newest.unwrap());
    purge(&mut fleet, "other");
    assert!(!keeps_outside(&fleet, "other").0);
    let (secrets, inherited) = (Vec::new(), Vec::new());
    let source = Source::RepositoryV2 { store: name("vault"), name: "other.key".to_owned(), secrets, data_uid, inherited };
    fleet.must(ask(BackupCommand::Create(Box::new(NewTenant { source, spec: spec("back"), point }))));
    assert_eq!(keeps_outside(&fleet, "other"), (true, fleet.state.revision()));
}

#[test]
fn the_purge_of_a_returned_tenant_or_its_clone_keeps_what_another_fleet_may_use() {
    let mut fleet = returned();
    add_clone(&mut fleet, "back", "twin");
    for tenant in ["back", "twin"] {
        purge(&mut fleet, tenant);
    }
    assert!(keeps_outside(&fleet, "back").0 && keeps_outside(&fleet, "twin").0);
}

#[test]
fn a_returned_tenant_writes_to_a_repository_of_its_own_whose_backups_outrank_the_inherited_ones() {
    let mut fleet = returned();
    let record = record_of(&fleet, "back");
    assert_eq!(Vec::from_iter(record.inherited()), ["gone.5.key", "gone.key"]);
    let own = record.repository.unwrap().name;
    assert!(own.starts_with("back.") && own.ends_with(".key"), "{own}");
    let made = point(fleet.state.revision(), fleet.time);
    fleet.must(news(&fleet, "back", News::Made(own, made.clone())));
    assert_eq!(record_of(&fleet, "back").newest, Some(made));
}

#[test]
fn the_first_backup_in_another_store_leaves_a_repository_to_mark_for_a_week() {
    let mut fleet = fleet_with_template("");
    let vault = fleet.state.backup_store(&name("vault")).expect("declared").spec.clone();
    fleet.must(ask(BackupCommand::PutStore { spec: StoreSpec { name: name("next"), ..vault }, expected: None }));
    let policy = BackupPolicy { store: name("next"), ..fleet.state.backup_policy(&fleet.tenant("other").spec).expect("a policy").clone() };
    fleet.must(from_store(&fleet, "back", "named"));
    for (tenant, has_returned) in [("back", true), ("other", false)] {
        let spec = Box::new(TenantSpec { backup: Some(Box::new(policy.clone())), ..fleet.tenant(tenant).spec });
        fleet.must(Ask::UpdateTenant { spec, expected: None });
        if has_returned {
            write(&mut fleet, tenant);
        }
        let (id, old) = (fleet.tenant(tenant).id, record_of(&fleet, tenant).repository.expect("the old backups stay in use"));
        assert!(old.name.starts_with(tenant) && fleet.state.left_repository(id).is_none(), "{old:?}");
        fleet.must(news(&fleet, tenant, News::Repository(Repository { store: name("next"), name: "new".to_owned(), copies: Vec::new() })));
        let left = fleet.state.left_repository(id).expect("a repository to mark");
        assert_eq!((&left.repository, left.is_unwritten, left.continued_in.as_str()), (&old, has_returned, "next"));
    }
    fleet.check();
    fleet.time = fleet.time.after(Millis::from_secs(7 * 24 * 3600));
    fleet.must(ask(BackupCommand::Request(name("other"))));
    assert!(fleet.state.left_repository(fleet.tenant("other").id).is_none());
}

#[test]
fn a_failover_before_the_first_new_backup_restores_the_inherited_one() {
    let mut fleet = returned();
    let lost = home_of(&fleet, "back");
    fleet.command(Command::MarkSilent { cluster: id_of(&fleet, lost.as_str()) });
    fleet.must(store(made(&fleet, Purpose::Failover { cluster: name(lost.as_str()) })));
    fleet.must(control("p", PlanControl::Restore { accepts_loss: false }));
    act(&mut fleet);
    let restore = restore_of(&fleet, "back");
    assert!(restore.stage == RestoreStage::Write && record_of(&fleet, "back").inherits(&restore.point), "{restore:?}");
}

#[test]
fn a_tenant_whose_objects_have_its_name_returns_only_under_that_name() {
    let mut fleet = fleet_with_template("tenant--name");
    fleet.refused(from_store(&fleet, "back", "named"));
    fleet.must(from_store(&fleet, "gone", "named"));
}

#[test]
fn tenants_without_a_backup_or_with_a_live_one_are_counted() {
    let mut fleet = fleet_with(&[("bare", "c0")]);
    let counted = |fleet: &Fleet| {
        let gaps = Coverage::of(&fleet.state, fleet.time);
        (gaps.without_backup.first, gaps.with_live_backup.count)
    };
    add_tenant(&mut fleet, "a", "c0");
    assert_eq!(counted(&fleet), (vec![name("bare")], 1));
    let snapshot = Point { consistency: Consistency::Snapshot, ..point(fleet.state.revision(), fleet.time) };
    fleet.must(news(&fleet, "a", News::Made("a".to_owned(), snapshot)));
    fleet.must(Ask::ReleaseTenant { name: name("bare"), purge: false, expected: None });
    assert_eq!(counted(&fleet), (Vec::new(), 0));
}

#[test]
fn a_spare_with_the_uid_of_a_returning_tenant_is_replaced() {
    let mut fleet = fleet_with_template("{{ tenant.uid }}");
    let class = ClassVersion { spares: Some(Spares { count: 1, per: Per::Pool }), ..class("spared", 100) };
    fleet.must(Ask::PutClass { class: Box::new(class) });
    fleet.tend_spares();
    let (uid, secrets, inherited) = (fleet.spares()[0].id, Vec::new(), Vec::new());
    let source = Source::RepositoryV2 { store: name("vault"), name: "back.key".to_owned(), secrets, data_uid: Some(uid), inherited };
    let point = point(Revision::default(), fleet.time);
    fleet.must(ask(BackupCommand::Create(Box::new(NewTenant { source, spec: spec("back"), point }))));
    assert!(fleet.spares().iter().all(|spare| spare.id != uid));
    fleet.check();
}

#[test]
fn no_tenant_after_a_return_gets_the_uid_of_one_that_stays_in_the_store() {
    let mut fleet = fleet_with_template("{{ tenant.uid }}");
    fleet.time = fleet.time.after(Millis::from_secs(24 * 3600));
    fleet.must(from_store(&fleet, "back", "named"));
    add_tenant(&mut fleet, "new", "c3");
    assert!(fleet.tenant("new").id.0 > OLD_UID.0 + 1_000_000);
    fleet.check();
}

#[test]
fn a_restore_of_the_service_does_not_forget_that_a_tenant_was_cloned() {
    let mut fleet = fleet_with_template("");
    let mut backup = fleet.clone();
    add_clone(&mut fleet, "other", "twin");
    roadstead_core::apply::take_over(&mut backup.state, &fleet.state);
    purge(&mut backup, "other");
    assert!(keeps_outside(&backup, "other").0);
    backup.check();
}
