//! Tests of removals that an agent holds back until an operator approves them.

use crate::common::*;
use roadstead_core::model::approval::APPROVAL_LIFETIME;
use roadstead_core::model::{
    Ask, Command, EventKind, FeatureLevel, Incarnation, Millis, ObservedPhase, Rejection, SUPPORTED_LEVEL, TroubleKind,
};
use roadstead_core::rules::intent::for_cluster;

/// A fleet with the tenants `a` to `h` in one cluster. All tenants should be removed, and the agent holds back the last six removals.
fn held_back_fleet() -> Fleet {
    let mut fleet = Fleet::with_clusters(1, 10, 10_000);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    for tenant in HELD_BACK {
        fleet.place(tenant);
        fleet.must(Ask::ReleaseTenant { name: name(tenant), purge: true, expected: None });
    }
    for tenant in &HELD_BACK[2..] {
        fleet.report_facts(tenant, &[], Some((TroubleKind::HeldBack, "too many at once")));
    }
    fleet
}

const HELD_BACK: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// The tenants whose removal is approved, according to the intent of `c0`.
fn approved(fleet: &Fleet) -> Vec<String> {
    let intent = for_cluster(&fleet.state, fleet.state.cluster("c0").expect("declared").id);
    intent.tenants.iter().filter(|wanted| wanted.removal_approved).map(|wanted| wanted.name.to_string()).collect()
}

fn approve(count: u32) -> Ask {
    Ask::AllowRemovals { cluster: name("c0"), count }
}

#[test]
fn an_approval_covers_the_tenants_that_wait_now_and_no_later_tenants() {
    let mut fleet = held_back_fleet();
    let cluster = fleet.state.cluster("c0").expect("declared").id;
    let generation = fleet.state.generation(cluster);
    fleet.must(approve(4));
    assert_eq!(approved(&fleet), ["c", "d", "e", "f"], "the first four that wait, in the order of removal");
    assert!(fleet.state.generation(cluster) > generation, "the agent gets a new intent");
    let event = fleet.state.events_of(fleet.tenant("c").id).0.pop().expect("an event");
    let until = fleet.state.time().after(APPROVAL_LIFETIME);
    assert_eq!((event.principal, event.kind), (owner("client:test"), EventKind::RemovalAllowed { until }));

    fleet.must(approve(1000));
    assert_eq!(approved(&fleet), ["c", "d", "e", "f", "g", "h"], "removals that are not held back need no approval");
    assert!(matches!(fleet.refused(approve(1)), Rejection::InUse { .. }), "nothing is left to approve");
    assert_eq!(copy_of(&fleet.state).digest(), fleet.state.digest());
    fleet.observe("c", ObservedPhase::Absent);
    assert_eq!(approved(&fleet), ["d", "e", "f", "g", "h"]);
    fleet.check();
}

#[test]
fn an_approval_ends_when_it_expires_and_with_a_restore() {
    let mut fleet = held_back_fleet();
    fleet.must(approve(2));
    fleet.time = fleet.time.after(Millis(APPROVAL_LIFETIME.0 - 1));
    fleet.settle();
    assert_eq!(approved(&fleet), ["c", "d"]);
    let generation = fleet.state.generation(fleet.state.cluster("c0").expect("declared").id);
    fleet.time = fleet.time.after(Millis(1));
    fleet.settle();
    assert!(approved(&fleet).is_empty());
    assert!(fleet.state.generation(fleet.state.cluster("c0").expect("declared").id) > generation, "the agent gets a new intent");
    fleet.must(approve(1));
    assert_eq!(approved(&fleet), ["c"], "a removal that was not carried out in time waits again");
    fleet.check();

    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    assert!(matches!(fleet.refused(approve(1)), Rejection::Fenced { .. }));
    fleet.must(Ask::WaiveFence { cluster: None });
    assert!(approved(&fleet).is_empty(), "approvals from before the restore are no longer valid");
    fleet.check();
}

#[test]
fn approvals_need_a_feature_level_that_every_replica_supports() {
    let mut fleet = Fleet::with_clusters(1, 10, 10_000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(4) });
    fleet.place("a");
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    fleet.report_facts("a", &[], Some((TroubleKind::HeldBack, "too many at once")));
    let trouble = fleet.state.facts_of(fleet.tenant("a").id).and_then(|facts| facts.trouble.clone()).expect("reported");
    assert_eq!(trouble.kind, TroubleKind::Blocked, "a kind that every replica can read");
    assert!(matches!(fleet.refused(approve(1)), Rejection::InUse { .. }));
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet.report_facts("a", &[], Some((TroubleKind::HeldBack, "too many at once")));
    fleet.must(approve(1));
    assert_eq!(approved(&fleet), ["a"]);
}
