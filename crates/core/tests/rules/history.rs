//! Tests of the events in a tenant's history.

use crate::common::*;
use roadstead_core::model::{
    Ask, Command, Desired, EventKind, FeatureLevel, MAX_RECURRING_EVENTS, Observation, ObservedFacts, SpecChange, TenantSpec, Trouble,
    TroubleKind,
};

fn events(fleet: &Fleet) -> Vec<EventKind> {
    fleet.state.events_of(fleet.tenant("a").id).0.into_iter().map(|event| event.kind).collect()
}

#[test]
fn an_update_records_what_changed() {
    let mut fleet = Fleet::at_newest_level();
    let mut renamed = class("2", 100);
    renamed.volumes[0].name = name("db");
    fleet.must(Ask::PutClass { class: Box::new(renamed) });
    fleet.place("a");
    let mut update = |spec: TenantSpec| {
        fleet.must(Ask::UpdateTenant { spec: Box::new(spec), expected: None });
        let Some(EventKind::SpecChanged(changes)) = events(&fleet).pop() else { panic!("{:?}", events(&fleet)) };
        changes.iter().map(SpecChange::describe).collect::<Vec<_>>()
    };
    assert_eq!(update(TenantSpec { desired: Desired::Hibernated, ..spec("a") }), ["hibernated"]);
    assert_eq!(update(spec("a")), ["woken"]);
    assert_eq!(
        update(TenantSpec { version: "2".to_owned(), values: r#"{"web":2}"#.to_owned(), ..spec("a") }),
        ["class changed from shop@1 to shop@2", "values changed", "volume data detached (its data is kept)", "volume db added"]
    );
}

#[test]
fn a_trouble_is_recorded_when_it_begins_and_ends_without_a_new_revision() {
    let mut fleet = Fleet::at_newest_level();
    fleet.place("a");
    let (before, kind) = (fleet.tenant("a"), TroubleKind::Waits);
    for trouble in [Some((kind, "starting")), Some((kind, "no such image")), None] {
        fleet.report_facts("a", &[], trouble);
    }
    let ended = EventKind::TroubleEnded(Trouble { kind, why: "no such image".to_owned(), since: fleet.time });
    assert_eq!(events(&fleet)[1..], [EventKind::TroubleBegan { kind, why: "starting".to_owned() }, ended]);
    assert_eq!(fleet.tenant("a"), before);
    fleet.check();
}

#[test]
fn a_crash_loop_does_not_displace_other_events() {
    let mut fleet = Fleet::at_newest_level();
    fleet.place("a");
    for round in 0..50 {
        fleet.report_facts("a", &[], Some((TroubleKind::Waits, &format!("crash {round}"))));
        fleet.report_facts("a", &[], None);
    }
    let events = events(&fleet);
    assert_eq!(events.len(), 1 + MAX_RECURRING_EVENTS);
    assert!(matches!(&events[..], [EventKind::Placed { .. }, .., EventKind::TroubleEnded(last)] if last.why == "crash 49"), "{events:?}");
    assert_eq!(copy_of(&fleet.state).digest(), fleet.state.digest());
}

#[test]
fn a_long_trouble_keeps_its_cause_at_every_feature_level() {
    let why = format!("Pod/db-0: {}not found", "failed to pull the image: ".repeat(20));
    for (level, is_whole) in [(FeatureLevel(8), false), (FeatureLevel::LONG_TROUBLES, true)] {
        let mut fleet = Fleet::with_clusters(1, 10, 1000);
        fleet.command(Command::RaiseLevel { level });
        fleet.place("a");
        let (id, epoch) = (fleet.tenant("a").id, fleet.tenant("a").phase.binding().expect("placed").epoch);
        let tenants = vec![ObservedFacts { id, epoch, volumes: Vec::new(), trouble: Some((TroubleKind::Waits, why.clone())) }];
        let observation = Observation { report: report("c0", None, Vec::new()), tenants, info: None };
        fleet.must(Ask::Observe(Box::new(observation.shortened_for(level))));
        let stored = &fleet.state.trouble_of(id).expect("a trouble").why;
        assert!(stored.starts_with("Pod/db-0: ") && stored.ends_with("not found"), "{stored}");
        assert_eq!(*stored == why, is_whole);
    }
}
