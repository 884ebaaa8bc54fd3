//! Tests of reports about clusters, by agents and operators.

use crate::common::*;
use roadstead_core::model::{
    Ask, ClusterSpec, ClusterState, Command, Constraints, Done, EventKind, FeatureLevel, Outcome, Phase, Rejection, Report, Timestamp,
    TroubleKind, VolumeUid,
};
use roadstead_core::rules::intent::for_cluster;

#[test]
fn a_volume_keeps_its_first_uid_and_a_trouble_keeps_its_first_time() {
    let mut fleet = Fleet::at_newest_level();
    fleet.place("a");
    fleet.report_facts("a", &[("data", 7)], Some((TroubleKind::Waits, "an image is pulled")));
    let (id, began) = (fleet.tenant("a").id, fleet.time);
    fleet.time = Timestamp(fleet.time.0 + 50);
    fleet.report_facts("a", &[("data", 8), ("logs", 9)], Some((TroubleKind::Waits, "an image cannot be pulled")));
    let facts = fleet.state.facts_of(id).expect("reported").clone();
    assert_eq!(facts.volumes, [(name("data"), VolumeUid(7)), (name("logs"), VolumeUid(9))]);
    let trouble = facts.trouble.expect("reported");
    assert_eq!((trouble.why.as_str(), trouble.since), ("an image cannot be pulled", began));
    let cluster = fleet.tenant("a").phase.binding().expect("placed").cluster;
    assert_eq!(for_cluster(&fleet.state, cluster).tenants[0].volumes[0].uid, Some(VolumeUid(7)));
    assert_eq!(fleet.state.info_of(cluster).expect("reported").nodes, 3);
    let before = fleet.state.revision();
    assert!(matches!(fleet.report_facts("a", &[("data", 7)], Some((TroubleKind::Waits, "an image cannot be pulled"))), Outcome::Done(_)));
    assert_eq!(fleet.state.revision(), before, "the same report changes nothing");
    assert_eq!(copy_of(&fleet.state).digest(), fleet.state.digest());
    fleet.report_facts("a", &[], None);
    assert_eq!(fleet.state.facts_of(id).expect("its volumes").trouble, None);
    fleet.check();
}

#[test]
fn a_cluster_with_tenants_can_only_be_forgotten_and_its_tenants_wait() {
    let mut fleet = Fleet::with_clusters(1, 5, 1000);
    fleet.place("a");
    assert!(matches!(fleet.refused(Ask::DeleteCluster { name: name("c0"), forget: false }), Rejection::InUse { .. }));
    fleet.must(Ask::DeleteCluster { name: name("c0"), forget: true });
    assert!(matches!(fleet.tenant("a").phase, Phase::Pending { .. }));
    let (events, _) = fleet.state.events_of(fleet.tenant("a").id);
    assert!(matches!(events.last().expect("some").kind, EventKind::Forgotten { .. }));
    fleet.check();
}

#[test]
fn the_uid_of_a_cluster_cannot_change() {
    let mut fleet = Fleet::with_clusters(2, 5, 1000);
    let mut clone = report("c0", Some(capacity(1)), Vec::new());
    clone.uid = "another".to_owned();
    assert!(matches!(fleet.refused(Ask::Report(Box::new(clone))), Rejection::Invalid { .. }));
    let stolen = ClusterSpec { uid: "uid-c1".to_owned(), ..cluster("c0", 5) };
    assert!(matches!(fleet.refused(Ask::PutCluster { spec: Box::new(stolen), expected: None }), Rejection::Invalid { .. }));
}

#[test]
fn a_silent_cluster_takes_no_tenants_until_it_reports() {
    let mut fleet = Fleet::with_clusters(1, 5, 1000);
    let id = fleet.state.cluster("c0").expect("declared").id;
    fleet.contacts.last_contact.insert(id, fleet.time);
    fleet.time = Timestamp(fleet.time.0 + 60_001);
    fleet.settle();
    assert_eq!(fleet.state.cluster_state(id), Some(ClusterState::Silent));
    fleet.contacts.last_contact.insert(id, fleet.time);
    assert!(matches!(fleet.place("a"), Done::Pending { .. }));
    fleet.must(Ask::Report(Box::new(report("c0", None, Vec::new()))));
    fleet.settle();
    assert!(matches!(fleet.tenant("a").phase, Phase::Bound { .. }));
}

#[test]
fn a_cluster_without_an_agent_never_becomes_silent() {
    let mut fleet = Fleet::new();
    fleet.must(Ask::PutCluster { spec: Box::new(cluster("c0", 5)), expected: None });
    let by_operator = Report { by_agent: false, ..report("c0", Some(capacity(1000)), Vec::new()) };
    fleet.must(Ask::Report(Box::new(by_operator.clone())));
    let id = fleet.state.cluster("c0").expect("declared").id;
    fleet.contacts.last_contact.insert(id, fleet.time);
    fleet.time = Timestamp(fleet.time.0 + 3_600_000);
    fleet.settle();
    assert_eq!(fleet.state.cluster_state(id), Some(ClusterState::Active));
    fleet.must(Ask::Report(Box::new(report("c0", None, Vec::new()))));
    fleet.contacts.last_contact.insert(id, fleet.time);
    fleet.time = Timestamp(fleet.time.0 + 60_001);
    fleet.settle();
    assert_eq!(fleet.state.cluster_state(id), Some(ClusterState::Silent), "the cluster has an agent now");
    fleet.must(Ask::Report(Box::new(by_operator)));
    assert_eq!(fleet.state.cluster_state(id), Some(ClusterState::Silent), "a report by an operator does not count");
}

#[test]
fn a_tenant_whose_constraints_no_longer_hold_is_marked_and_not_moved() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(2) });
    let mut wanted = spec("a");
    wanted.constraints = Constraints { regions: vec!["eu-1".to_owned()], ..Constraints::default() }.into();
    fleet.must(place(wanted));
    let phase = fleet.tenant("a").phase;
    let moved = ClusterSpec { region: "us-1".to_owned(), ..cluster("c0", 10) };
    fleet.must(Ask::PutCluster { spec: Box::new(moved), expected: None });
    assert!(fleet.tenant("a").misplaced);
    assert_eq!(fleet.tenant("a").phase, phase);
    assert_eq!([fleet.state.misplaced_count(), copy_of(&fleet.state).misplaced_count()], [1, 1]);
    fleet.must(Ask::PutCluster { spec: Box::new(cluster("c0", 10)), expected: None });
    assert!(!fleet.tenant("a").misplaced);
    assert_eq!(fleet.state.misplaced_count(), 0);
    let (events, _) = fleet.state.events_of(fleet.tenant("a").id);
    let changes = events.iter().filter(|event| matches!(event.kind, EventKind::Misplaced { .. })).count();
    assert_eq!(changes, 2, "from level 2 on there is an event for each change");
    fleet.check();
}
