//! Tests of the details of a cluster that its agent reports.

use crate::common::*;
use roadstead_core::model::{Ask, Command, Enforced, FeatureLevel, MAX_DETAILS, MAX_WHY_BYTES, Rejection, Timestamp};

/// A fleet at the feature level of cluster details.
fn fleet(clusters: usize) -> Fleet {
    let mut fleet = Fleet::with_clusters(clusters, 5, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel::CLUSTER_DETAILS });
    fleet
}

fn known(fleet: &Fleet, cluster: &str) -> Option<(Enforced, Enforced, Timestamp)> {
    let id = fleet.state.cluster(cluster).expect("declared").id;
    fleet.state.details_of(id).map(|known| (known.details.policies.ingress, known.details.policies.egress, known.policies_since))
}

#[test]
fn details_are_kept_with_the_time_of_their_change_until_the_cluster_is_deleted() {
    let mut fleet = fleet(2);
    assert_eq!(known(&fleet, "c0"), None, "not reported yet");
    fleet.must(report_details("c0", Enforced::Yes, Enforced::No));
    let first = known(&fleet, "c0").expect("reported");
    assert_eq!((first.0, first.1), (Enforced::Yes, Enforced::No));
    fleet.time = Timestamp(fleet.time.0 + 5000);
    let entries = fleet.log.len();
    fleet.must(report_details("c0", Enforced::Yes, Enforced::No));
    assert_eq!((known(&fleet, "c0"), fleet.log.len()), (Some(first), entries), "the same report needs no entry");
    fleet.must(report_details("c0", Enforced::Yes, Enforced::Yes));
    assert!(known(&fleet, "c0").is_some_and(|known| known.1 == Enforced::Yes && known.2 > first.2));
    let copy = copy_of(&fleet.state);
    assert_eq!(
        copy.details_of(copy.cluster("c0").expect("declared").id),
        fleet.state.details_of(fleet.state.cluster("c0").expect("declared").id)
    );
    fleet.must(Ask::DeleteCluster { name: name("c0"), forget: false });
    fleet.check();
}

#[test]
fn details_of_a_copied_cluster_and_texts_that_are_too_long_are_rejected() {
    let mut fleet = fleet(1);
    fleet.must(report_details("c0", Enforced::Yes, Enforced::Yes));
    let Ask::ReportDetails(mut wrong) = report_details("c0", Enforced::No, Enforced::No) else { panic!("a report of details") };
    wrong.details.policies.why = "x".repeat(MAX_WHY_BYTES + 1);
    let refused = |rejection: Rejection| if let Rejection::Invalid { field, .. } = rejection { field } else { panic!("{rejection:?}") };
    assert_eq!(refused(fleet.refused(Ask::ReportDetails(wrong.clone()))), "details.network_policies.why");
    wrong.details.policies.why.clear();
    wrong.details.zones = vec![(String::new(), 1); MAX_DETAILS + 1];
    assert_eq!(refused(fleet.refused(Ask::ReportDetails(wrong.clone()))), "details.zones");
    wrong.details.zones.clear();
    wrong.uid = "a copy's".to_owned();
    fleet.must(put_token("c0", roadstead_core::model::join::Digest([1; 32]), "uid-c0"));
    fleet.must(exchange_token("c0", roadstead_core::model::join::Digest([1; 32]), "uid-c0", 1));
    assert_eq!(refused(fleet.refused(Ask::ReportDetails(wrong))), "uid");
    assert!(known(&fleet, "c0").is_some_and(|known| known.0 == Enforced::Yes));
}

#[test]
fn below_their_feature_level_details_are_accepted_and_not_kept() {
    let mut fleet = Fleet::with_clusters(1, 5, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(FeatureLevel::CLUSTER_DETAILS.0 - 1) });
    fleet.must(report_details("c0", Enforced::No, Enforced::No));
    assert_eq!(known(&fleet, "c0"), None);
}
