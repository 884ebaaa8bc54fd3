//! Tests that an adopted tenant keeps its namespace and the names of its volumes, and when it can be given back.

use super::moving_fleet::{OPTIONS, advance_to, cluster_of, fleet_with_movers, moving, observe};
use super::restore_fleet::{report_rest, restore, step_of, wanted_in};
use crate::common::*;
use roadstead_core::model::AdoptionControl::{Confine, GiveBack};
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::{
    Ask, Bytes, Command, FeatureLevel, Observation, ObservedFacts, ObservedPhase, Rejection, TenantSpec, TroubleKind, VolumeSpec,
};
use roadstead_core::reconcile::{Condition, NamespaceSeen, TenantSeen};
use roadstead_core::rules::intent;

fn fleet_at(level: FeatureLevel) -> Fleet {
    let mut fleet = Fleet::with_clusters(2, 5, 1000);
    fleet.command(Command::RaiseLevel { level });
    fleet
}

fn adopt(spec: TenantSpec) -> Ask {
    Ask::AdoptTenant { spec: Box::new(spec), cluster: name("c0"), shard: None }
}

fn intent_of(fleet: &Fleet, tenant: &str) -> TenantIntent {
    intent::of_tenant(&fleet.state, &fleet.tenant(tenant), fleet.state.cluster("c0").expect("declared").id).expect("placed")
}

#[test]
fn only_an_adoption_sets_a_namespace_and_only_if_all_replicas_can_store_it() {
    assert!(matches!(fleet_at(FeatureLevel(16)).refused(adopt(adopted("a"))), Rejection::Invalid { .. }));
    let mut fleet = fleet_at(FeatureLevel::ADOPTION);
    assert!(matches!(fleet.refused(place(adopted("a"))), Rejection::Invalid { .. }));
    fleet.must(place(spec("a")));
    assert!(matches!(fleet.refused(Ask::UpdateTenant { spec: Box::new(adopted("a")), expected: None }), Rejection::Invalid { .. }));
}

#[test]
fn no_update_takes_the_namespace_or_the_confinement_away() {
    let mut fleet = fleet_at(FeatureLevel::ADOPTION);
    fleet.must(adopt(adopted("a")));
    fleet.must(Ask::ControlAdoption(name("a"), Confine(true)));
    for spec in [TenantSpec { priority: 1, ..spec("a") }, adopted("a")] {
        fleet.must(Ask::UpdateTenant { spec: Box::new(spec), expected: None });
        assert!(intent_of(&fleet, "a").adoption.is_some_and(|it| it.is_confined && it.namespace == name("a")));
    }
}

#[test]
fn only_an_adopted_tenant_that_is_not_deleted_is_given_back() {
    let mut fleet = fleet_at(FeatureLevel::ADOPTION);
    for spec in [adopted("a"), adopted("deleted"), spec("own")] {
        fleet.must(adopt(spec));
    }
    fleet.release("deleted");
    for tenant in ["deleted", "own"] {
        assert!(matches!(fleet.refused(Ask::ControlAdoption(name(tenant), GiveBack)), Rejection::InUse { .. }));
    }
    fleet.must(Ask::ControlAdoption(name("a"), GiveBack));
    assert!(fleet.state.tenant("a").is_none());
    fleet.check();
}

#[test]
fn a_volume_with_its_tenants_name_has_its_size_and_its_uid() {
    let (mut fleet, mut named) = (fleet_at(FeatureLevel::ADOPTION), class("2", 10));
    named.volumes = vec![VolumeSpec { name: name("data-tenant--name"), size: Bytes(1), storage: String::new(), grow: true }];
    fleet.must(Ask::PutClass { class: Box::new(named) });
    fleet.must(adopt(TenantSpec { version: "2".to_owned(), volumes: vec![(name("data-a"), Bytes(5))], ..adopted("a") }));
    fleet.report_facts("a", &[("data-a", 7)], None);
    let volume = intent_of(&fleet, "a").volumes.remove(0);
    assert_eq!((volume.name, volume.size, volume.uid.is_some()), (name("data-a"), Bytes(5), true));
    let long = TenantSpec { version: "2".to_owned(), ..adopted(&"a".repeat(60)) };
    assert!(matches!(fleet.refused(adopt(long)), Rejection::Invalid { .. }));
}

#[test]
fn an_adopted_tenant_whose_purge_is_stuck_is_given_back() {
    let (mut fleet, give_back) = (fleet_at(FeatureLevel::OPERATED_DATA), || Ask::ControlAdoption(name("a"), GiveBack));
    fleet.must(adopt(adopted("a")));
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    assert!(matches!(fleet.refused(give_back()), Rejection::InUse { .. }));
    fleet.report_facts("a", &[], Some((TroubleKind::Blocked, "the name of its namespace is taken")));
    fleet.must(give_back());
    assert!(fleet.state.tenant("a").is_none());
    fleet.check();
}

/// The agent of one side reports that the tenant's namespace has been adopted again.
fn report_taken_namespace(fleet: &mut Fleet, side: Side) {
    let trouble = Some((TroubleKind::Blocked, "the name of its namespace is taken".to_owned()));
    let seen = ObservedFacts { id: fleet.tenant("a").id, epoch: moving(fleet).binding(side).epoch, volumes: Vec::new(), trouble };
    let report = report(&cluster_of(fleet, side), None, Vec::new());
    fleet.must(Ask::Observe(Box::new(Observation { report, tenants: vec![seen], info: None })));
}

#[test]
fn a_purge_that_is_stuck_in_a_move_ends_when_neither_cluster_can_remove_more() {
    let give_back = || Ask::ControlAdoption(name("a"), GiveBack);
    for (stage, left, kept) in [(Stage::PreCopy, Side::Target, Side::Source), (Stage::Soak, Side::Source, Side::Target)] {
        for is_kept_removed in [false, true] {
            let mut fleet = fleet_with_movers();
            fleet.must(adopt(adopted("a")));
            fleet.observe("a", ObservedPhase::Running);
            fleet.must(Ask::MoveTenant { name: name("a"), to: None, options: OPTIONS });
            advance_to(&mut fleet, stage);
            fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
            fleet.settle();
            report_taken_namespace(&mut fleet, left);
            assert!(matches!(fleet.refused(give_back()), Rejection::InUse { .. }), "the other agent is still deleting");
            if is_kept_removed {
                observe(&mut fleet, kept, ObservedPhase::Absent);
            } else {
                report_taken_namespace(&mut fleet, kept);
            }
            fleet.settle();
            fleet.must(give_back());
            assert!(fleet.state.tenant("a").is_none());
            fleet.check();
        }
    }
}

#[test]
fn a_tenant_that_was_adopted_again_since_a_backup_with_its_move_does_not_stay_releasing() {
    let mut backup = fleet_at(FeatureLevel(FeatureLevel::STUCK_PURGES.0 - 1));
    backup.support_moves();
    backup.must(adopt(adopted("a")));
    backup.observe("a", ObservedPhase::Running);
    backup.report_facts("a", &[("data", 7)], None);
    backup.must(Ask::MoveTenant { name: name("a"), to: None, options: OPTIONS });
    advance_to(&mut backup, Stage::Soak);
    // Since the backup, the tenant has returned to c0, and was released and adopted with another UID.
    let mut fleet = restore(&backup);
    report_rest(&mut fleet);
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    fleet.settle();
    let taken = TenantSeen { namespace: NamespaceSeen::Foreign("another tenant".to_owned()), ..TenantSeen::default() };
    let step = step_of(&wanted_in(&fleet, "c0").expect("named in the intent"), &taken);
    assert!(step.actions.is_empty() && matches!(step.condition, Condition::Blocked(_)), "{step:?}");
    report_taken_namespace(&mut fleet, Side::Source);
    observe(&mut fleet, Side::Target, ObservedPhase::Absent);
    fleet.settle();
    assert!(matches!(fleet.refused(Ask::ControlAdoption(name("a"), GiveBack)), Rejection::InUse { .. }));
    fleet.command(Command::RaiseLevel { level: FeatureLevel::STUCK_PURGES });
    fleet.must(Ask::ControlAdoption(name("a"), GiveBack));
    fleet.must(adopt(adopted("a")));
    fleet.check();
}
