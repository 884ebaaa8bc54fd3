//! Tests that a tenant is placed only in a cluster in which each of its claims finds a volume.

use crate::common::*;
use roadstead_core::model::{Ask, Bytes, ClassVersion, Command, Done, Outcome, Rejection, SUPPORTED_LEVEL, TenantSpec, VolumeSpec};
use roadstead_core::schedule::{self, Verdict, describe_reason, describe_refusal};

/// A fleet with one cluster, which has free volumes of these sizes.
fn fleet(free: &[u64]) -> Fleet {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet.must(report_volumes("c0", free, &[]));
    fleet
}

fn with_size(tenant: &str, bytes: u64) -> Ask {
    place(TenantSpec { volumes: vec![(name("data"), Bytes(bytes))], ..spec(tenant) })
}

#[test]
fn a_tenant_waits_until_one_volume_is_large_enough() {
    let mut fleet = fleet(&[10, 10, 10]);
    assert!(matches!(fleet.must(with_size("large", 20)), Done::Pending { .. }), "the sum of the volumes does not count");
    let large = fleet.tenant("large");
    assert!(describe_reason(&large.reason, &|_| String::new()).contains("1 without a free volume that is large enough"));
    let explanation = schedule::explain(fleet.state.ledger(), &fleet.state, &large.spec);
    let Verdict::Refuses(refusals) = &explanation.clusters[0].1 else { panic!("{explanation:?}") };
    assert_eq!(describe_refusal(&refusals[0]), "StorageClass by-hand has no PersistentVolume of at least 20 left for volume data");
    assert!(matches!(fleet.place("small"), Done::Placed { .. }));
    fleet.settle();
    fleet.must(report_volumes("c0", &[10, 10, 10, 25], &[]));
    fleet.settle();
    assert!(fleet.tenant("large").phase.binding().is_some());
    assert_eq!(copy_of(&fleet.state).digest(), fleet.state.digest());
    fleet.check();
}

#[test]
fn a_tenant_goes_to_the_cluster_that_has_its_volume() {
    for (lacking, other) in [("c0", "c1"), ("c1", "c0")] {
        let mut fleet = Fleet::at_newest_level();
        fleet.must(report_volumes(lacking, &[5], &[]));
        let other = fleet.state.cluster(other).expect("declared").id;
        assert!(matches!(fleet.place("a"), Done::Placed { cluster, .. } if cluster == other));
    }
}

#[test]
fn a_volume_is_promised_to_one_tenant_only() {
    let mut fleet = fleet(&[10, 10, 50]);
    let requests = ["a", "b"].map(|tenant| fleet.request(with_size(tenant, 40)));
    let outcomes = fleet.batch(requests.into());
    assert!(matches!(outcomes[..], [Outcome::Done(Done::Placed { .. }), Outcome::Rejected(Rejection::Stale)]), "{outcomes:?}");
    assert!(matches!(fleet.must(with_size("b", 40)), Done::Pending { .. }), "the claim of `a` is not bound yet");
    fleet.settle();
    fleet.must(report_volumes("c0", &[10, 10, 50], &[fleet.tenant("a").id]));
    fleet.settle();
    assert!(fleet.tenant("b").phase.binding().is_some(), "`a` has another volume, so it needs no free volume");
    fleet.check();
}

#[test]
fn each_claim_needs_its_own_volume_unless_its_class_has_a_provisioner() {
    let mut fleet = fleet(&[100]);
    for (version, storage, fits) in [("2", "fast", false), ("3", "bulk", true)] {
        let mut class: ClassVersion = class(version, 100);
        class.volumes.push(VolumeSpec { name: name("logs"), size: Bytes(1), storage: storage.to_owned(), grow: false });
        fleet.must(Ask::PutClass { class: Box::new(class) });
        let done = fleet.must(place(TenantSpec { version: version.to_owned(), ..spec(storage) }));
        assert_eq!(matches!(done, Done::Placed { .. }), fits, "{storage}");
        fleet.settle();
    }
}

#[test]
fn a_report_is_logged_only_if_it_is_new_bounded_and_supported() {
    let mut old = Fleet::with_clusters(1, 10, 1000);
    for fleet in [&mut old, &mut fleet(&[10])] {
        let entries = fleet.log.len();
        fleet.must(report_volumes("c0", &[10], &[]));
        let many: Vec<u64> = (0..1000).collect();
        assert!(matches!(fleet.refused(report_volumes("c0", &many, &[])), Rejection::Invalid { .. }));
        assert_eq!(fleet.log.len(), entries);
    }
}
