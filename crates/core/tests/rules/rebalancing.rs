//! Tenants leave clusters that are above their high-water mark.

use crate::common::*;
use roadstead_core::decide::{PlannedMove, plan_rebalance};
use roadstead_core::model::{Ask, ClusterSpec, Done, PoolSpec};

/// `c0` has 6 tenants and a high-water mark of 3; `c1` and `c2` have 1 and 0 tenants, and a mark of 2.
fn fleet() -> Fleet {
    let mut fleet = Fleet::at_newest_level();
    for (name, high_water) in [("c0", 3), ("c1", 2), ("c2", 2)] {
        fleet.add_cluster(ClusterSpec { high_water, uid: format!("uid-{name}"), ..cluster(name, 10) }, 1000);
    }
    fleet.support_moves();
    fleet.limit_moves(UNLIMITED_MOVES);
    for (tenant, cluster) in [("a", "c0"), ("b", "c0"), ("c", "c0"), ("d", "c0"), ("e", "c0"), ("f", "c0"), ("g", "c1")] {
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec(tenant)), cluster: name(cluster), shard: None });
    }
    fleet
}

fn named(fleet: &Fleet, moves: &[PlannedMove]) -> Vec<(String, String)> {
    let cluster = |id| fleet.state.cluster_by_id(id).expect("declared").spec.name.to_string();
    moves.iter().map(|planned| (planned.tenant.to_string(), cluster(planned.target))).collect()
}

fn texts(moves: &[(&str, &str)]) -> Vec<(String, String)> {
    moves.iter().map(|(tenant, cluster)| ((*tenant).to_owned(), (*cluster).to_owned())).collect()
}

#[test]
fn tenants_move_to_the_clusters_with_most_room_until_no_mark_is_exceeded() {
    let mut fleet = fleet();
    let plan = plan_rebalance(&fleet.state);
    assert_eq!(named(&fleet, &plan), texts(&[("a", "c2"), ("b", "c1"), ("c", "c2")]));
    assert_eq!((plan[0].tenants, plan[2].tenants, plan[0].high_water), (6, 4, 3));
    let moves = plan.iter().map(|planned| (planned.id, planned.target)).collect();
    assert!(matches!(fleet.must(Ask::QueueMoves { moves }), Done::Changed { .. }));
    assert!(plan_rebalance(&fleet.state).is_empty(), "queued moves count");
    fleet.act_later();
    assert_eq!(fleet.moving(), ["a", "b", "c"]);
    assert!(plan_rebalance(&fleet.state).is_empty(), "moves in progress count");
    fleet.check();
}

#[test]
fn no_tenant_moves_into_a_pool_that_is_filled_later() {
    let mut fleet = fleet();
    fleet.must(Ask::PutPool { spec: PoolSpec { order: 1, ..pool("burst") }, expected: None });
    for target in ["c1", "c2"] {
        let moved = ClusterSpec { pool: name("burst"), uid: format!("uid-{target}"), ..cluster(target, 10) };
        fleet.must(Ask::PutCluster { spec: Box::new(moved), expected: None });
    }
    assert!(plan_rebalance(&fleet.state).is_empty());
}
