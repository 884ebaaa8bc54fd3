//! Tests that notices of agents become events, and that a volume's requested size can be lowered again if the volume has not grown.

use crate::common::*;
use roadstead_core::model::notice::NoticeKind;
use roadstead_core::model::notice::NoticeKind::{QuiesceFailed, Repaired};
use roadstead_core::model::{Ask, Bytes, ClassVersion, Epoch, EventKind, Millis, Rejection, TenantSpec, VolumeSpec};

fn sized(bytes: u64) -> Box<TenantSpec> {
    Box::new(TenantSpec { version: "2".to_owned(), volumes: vec![(name("data"), Bytes(bytes))], ..spec("a") })
}

/// Adds the tenant `a` to `c0`, with a volume of 50 bytes.
fn with_tenant(mut fleet: Fleet) -> Fleet {
    let volumes = vec![VolumeSpec { name: name("data"), size: Bytes(10), storage: "fast".to_owned(), grow: true }];
    fleet.must(Ask::PutClass { class: Box::new(ClassVersion { volumes, ..class("2", 100) }) });
    fleet.must(Ask::AdoptTenant { spec: sized(50), cluster: name("c0"), shard: None });
    fleet
}

/// Sends a notice, and returns the number of notices in the tenant's history.
fn send(fleet: &mut Fleet, cluster: &str, kind: NoticeKind, number: u64) -> usize {
    let id = fleet.tenant("a").id;
    fleet.must(notice(cluster, id, Epoch::default(), kind, number));
    fleet.state.events_of(id).0.iter().filter(|event| matches!(event.kind, EventKind::Notice(_))).count()
}

#[test]
fn each_notice_of_the_tenants_own_cluster_is_one_event() {
    let mut fleet = with_tenant(Fleet::at_newest_level());
    let counts = [("c1", 1), ("c0", 1), ("c0", 1), ("c0", 2)].map(|(cluster, number)| send(&mut fleet, cluster, QuiesceFailed, number));
    assert_eq!(counts, [0, 1, 1, 2]);
    fleet.check();
}

#[test]
fn the_same_repair_is_recorded_once_an_hour() {
    let mut fleet = with_tenant(Fleet::at_newest_level());
    assert_eq!([1, 2].map(|number| send(&mut fleet, "c0", Repaired, number)), [1, 1]);
    fleet.time = fleet.time.after(Millis::from_secs(3600));
    assert_eq!(send(&mut fleet, "c0", Repaired, 3), 2);
}

#[test]
fn notices_are_dropped_until_every_replica_understands_them() {
    assert_eq!(send(&mut with_tenant(Fleet::with_clusters(1, 5, 1000)), "c0", Repaired, 1), 0);
}

#[test]
fn a_size_can_be_taken_back_to_what_the_claim_has() {
    let mut fleet = with_tenant(Fleet::at_newest_level());
    let resize = |bytes| Ask::UpdateTenant { spec: sized(bytes), expected: None };
    fleet.must(short_volume("c1", &fleet.tenant("a"), Some(20)));
    fleet.refused(resize(30));
    fleet.must(short_volume("c0", &fleet.tenant("a"), Some(20)));
    let Rejection::Invalid { problem, .. } = fleet.refused(resize(19)) else { panic!("another rejection") };
    assert!(problem.contains("has 20 bytes and would have 19"), "{problem}");
    for bytes in [30, 20, 40] {
        fleet.must(resize(bytes));
    }
    fleet.check();
    fleet.must(short_volume("c0", &fleet.tenant("a"), None));
    fleet.refused(resize(30));
}
