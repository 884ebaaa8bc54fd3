//! Tests that nodes which may still be added to a cluster count as room, in addition to its existing nodes.

use crate::common::*;
use roadstead_core::model::{
    Ask, Bytes, Capacity, ClusterState, Command, Done, FeatureLevel, MAX_NODE_SIZES, Millicores, NodeSize, PodSize, Rejection, TenantSpec,
};

/// A fleet with one cluster. The cluster has one node of 200 millicores, and each tenant requests 100 millicores.
fn fleet() -> Fleet {
    let mut fleet = Fleet::with_clusters(1, 50, 200);
    fleet.command(Command::RaiseLevel { level: FeatureLevel::NODE_GROWTH });
    let size = PodSize { cpu: Millicores(200), memory: Bytes(1 << 30) };
    let nodes = vec![NodeSize { allocatable: size, largest_free: size, count: 1 }];
    fleet.must(Ask::Report(Box::new(report("c0", Some(Capacity { nodes, ..capacity(200) }), Vec::new()))));
    fleet
}

fn state(fleet: &Fleet) -> Option<ClusterState> {
    fleet.state.cluster_state(fleet.state.cluster("c0").expect("declared").id)
}

#[test]
fn a_cluster_takes_tenants_for_nodes_that_may_still_be_added() {
    let mut fleet = fleet();
    for tenant in ["a", "b"] {
        fleet.place(tenant);
    }
    assert!(matches!(fleet.place("c"), Done::Pending { .. }), "the cluster's node is full");
    let entries = fleet.log.len();
    fleet.must(report_growth("c0", 1));
    assert_eq!(fleet.log.len(), entries + 1);
    fleet.must(report_growth("c0", 1));
    assert_eq!(fleet.log.len(), entries + 1, "the same report needs no entry");
    fleet.settle();
    assert!(fleet.tenant("c").phase.binding().is_some(), "a waiting tenant is placed when a node may be added");
    for tenant in ["d", "e", "f", "g"] {
        fleet.place(tenant);
    }
    assert!(matches!(fleet.place("h"), Done::Pending { .. }), "200 exist and 500 may be added");
    assert_eq!(state(&fleet), Some(ClusterState::Active));

    // The node is added. The agent's first report no longer counts the node as growth, and the second report counts it as capacity.
    fleet.must(report_growth("c0", 0));
    assert_eq!(state(&fleet), Some(ClusterState::Overfull));
    fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(700)), Vec::new()))));
    assert_eq!(state(&fleet), Some(ClusterState::Active));
    fleet.check();
}

#[test]
fn the_largest_pod_may_need_a_node_that_is_not_added_yet() {
    let mut fleet = fleet();
    fleet.must(Ask::PutClass { class: Box::new(class("big", 400)) });
    assert!(
        matches!(fleet.must(place(TenantSpec { version: "big".to_owned(), ..spec("a") })), Done::Pending { .. }),
        "no node is large enough"
    );
    fleet.must(report_growth("c0", 1));
    fleet.settle();
    assert!(fleet.tenant("a").phase.binding().is_some());
    fleet.check();
}

#[test]
fn growth_is_in_snapshots_and_deleted_with_its_cluster() {
    let mut fleet = fleet();
    fleet.must(report_growth("c0", 2));
    let copy = copy_of(&fleet.state);
    let of = |state: &roadstead_core::state::State| state.cluster("c0").expect("declared").growth.clone();
    assert_eq!(of(&copy), of(&fleet.state));
    assert!(copy.check_invariants().is_empty(), "{:?}", copy.check_invariants());
    fleet.must(Ask::DeleteCluster { name: name("c0"), forget: false });
    fleet.check();
}

#[test]
fn growth_of_a_copied_cluster_and_too_many_sizes_are_rejected() {
    let mut fleet = fleet();
    let Ask::ReportGrowth(mut wrong) = report_growth("c0", 1) else { panic!("a report of growth") };
    wrong.room.nodes = vec![wrong.room.nodes[0]; MAX_NODE_SIZES + 1];
    let refused = |rejection: Rejection| if let Rejection::Invalid { field, .. } = rejection { field } else { panic!("{rejection:?}") };
    assert_eq!(refused(fleet.refused(Ask::ReportGrowth(wrong.clone()))), "growth.nodes");
    wrong.room.nodes.truncate(1);
    wrong.uid = "a copy's".to_owned();
    fleet.must(put_token("c0", roadstead_core::model::join::Digest([1; 32]), "uid-c0"));
    fleet.must(exchange_token("c0", roadstead_core::model::join::Digest([1; 32]), "uid-c0", 1));
    assert_eq!(refused(fleet.refused(Ask::ReportGrowth(wrong))), "uid");
}

#[test]
fn below_its_feature_level_growth_is_accepted_and_not_kept() {
    let mut fleet = Fleet::with_clusters(1, 50, 200);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(FeatureLevel::NODE_GROWTH.0 - 1) });
    fleet.must(report_growth("c0", 9));
    assert!(fleet.state.cluster("c0").expect("declared").growth.nodes.is_empty());
}
