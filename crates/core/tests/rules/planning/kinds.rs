//! Single rules of goals and of kinds of plans.

use roadstead_core::model::goals::Goals;
use roadstead_core::model::shared_storage::{SharedStorage, StorageAsk};
use roadstead_core::model::{Ask, Preference, PreferenceTerm};
use roadstead_core::planner::{self, Limit, Reason, Snapshot, StayReason};

use super::execution::{begin, name_of};
use super::script::Script;
use crate::common::*;

/// Each move of the last plan as `tenant>target`.
fn moves(script: &Script) -> Vec<String> {
    script.last.moves.iter().map(|planned| format!("{}>{}", planned.tenant, name_of(&script.fleet, planned.target))).collect()
}

fn after(script: &Script, cluster: &str) -> u32 {
    script.last.clusters.iter().find(|change| change.cluster == script.id(cluster)).expect("a changed cluster").after.tenants
}

#[test]
fn a_fill_levels_a_few_tenants_in_large_clusters() {
    let script = Script::of("class web\ncluster a cap=1000\ncluster b cap=1000\ntenants t 6 in=a\nplan fill b");
    assert_eq!((after(&script, "a"), after(&script, "b")), (3, 3));
}

#[test]
fn an_evacuation_moves_only_the_tenants_of_its_shard() {
    let script = Script::of("class web\ncluster a shard-cap=2\ncluster b\ntenants t 5 in=a\nplan evacuate a 1");
    assert_eq!(moves(&script), ["t-3>b", "t-4>b"]);
    assert_eq!(script.last.stays, []);
}

#[test]
fn a_drain_uses_a_later_pool_only_for_what_does_not_fit_before() {
    let fleet = "class web\npool cloud order=1\ncluster a\ncluster b cap=4 mark=2\ncluster c pool=cloud\ntenants t 6 in=a";
    let script = Script::of(&format!("{fleet}\nplan drain a"));
    assert_eq!((after(&script, "b"), after(&script, "c")), (4, 2));
}

#[test]
fn fewer_clusters_empties_the_cluster_that_needs_the_fewest_moves() {
    let fleet = "class web\ncluster a cap=10\ncluster b cap=10\ntenants big 5 in=a\ntenants small 2 in=b";
    let script = Script::of(&format!("{fleet}\ngoals even=0 fewer-clusters=500\nplan rebalance"));
    assert_eq!(moves(&script), ["small-1>a", "small-2>a"]);
    assert!(script.last.moves.iter().all(|planned| planned.reason == Reason::FewerClusters));
}

#[test]
fn a_move_that_frees_stranded_room_restores_headroom() {
    let classes = "class job cpu=3 memory=1\nclass db cpu=1 memory=3\n";
    let clusters = "cluster a cpu=12 memory=12\ncluster b cpu=12 memory=12\ncluster c cpu=12 memory=12\n";
    let tenants = "tenants job 4 in=a class=job\ntenants db 4 in=b class=db\ngoals even=0\nsurvive cluster\nheadroom\n";
    let mut script = Script::of(&format!("{classes}{clusters}{tenants}plan rebalance"));
    assert_eq!(script.run("headroom")[0], "without a: needs 6, room 6, spare 0");
    assert_eq!(script.last.moves, []);
    script.run("tenant extra in=c class=db");
    script.run("plan rebalance");
    assert!(script.last.moves.iter().any(|planned| planned.reason == Reason::Headroom), "{:?}", script.last);
    script.run("apply");
    assert!(!script.run("headroom")[0].contains("spare -"));
}

#[test]
fn no_tenant_moves_to_make_up_for_the_room_of_a_silent_cluster() {
    let classes = "class job cpu=3 memory=1\nclass db cpu=1 memory=3\n";
    let clusters = ["a", "b", "c", "d"].map(|cluster| format!("cluster {cluster} cpu=12 memory=12\n")).concat();
    let tenants = "tenants job 4 in=a class=job\ntenants db 4 in=b class=db\ntenant extra in=c class=db\n";
    let mut script = Script::of(&format!("{classes}{clusters}{tenants}goals even=0\nsurvive cluster\nsilent d\nplan rebalance"));
    assert_eq!(script.last.moves, []);
    script.fleet.must(Ask::CordonCluster { name: name("d"), cordoned: true });
    script.run("plan rebalance");
    assert!(script.last.moves.iter().any(|planned| planned.reason == Reason::Headroom), "an operator has given the room up");
}

#[test]
fn planned_tenants_use_up_the_static_volumes_of_their_target() {
    let mut script = Script::of("class web\ncluster a\ncluster b\ntenants t 3 in=a");
    script.fleet.must(report_volumes("b", &[1 << 30, 1 << 30], &[]));
    script.run("plan drain a");
    assert_eq!(moves(&script).len(), 2);
    assert_eq!(script.last.stays[0].why, StayReason::NoRoom("1 without a free volume that is large enough".to_owned()));
}

#[test]
fn a_tenant_that_is_moving_away_counts_as_gone_but_keeps_its_room() {
    let mut script = Script::of("class web\ncluster a cap=2\ncluster b\ntenants t 2 in=a\ntenant u in=b\nplan evacuate a 0");
    begin(&mut script.fleet, &script.last.moves[0]);
    script.run("plan drain a");
    assert_eq!(moves(&script), ["t-2>b"]);
    script.run("plan drain b");
    assert_eq!(moves(&script), [""; 0]);
}

#[test]
fn the_budget_for_time_ends_a_drain_early() {
    let script = Script::of("class web data=10\ncluster a\ncluster b\ntenants t 12 in=a\nbudget minutes=5\nplan drain a");
    assert_eq!((moves(&script).len(), script.last.limited_by), (6, Some(Limit::Time)));
}

#[test]
fn an_obstacle_that_the_caller_knows_keeps_a_tenant() {
    let script = Script::of("class web\ncluster a\ncluster b\ntenant t in=a\nplan drain a");
    let snapshot =
        Snapshot { obstacle: &|_| Some("it has a block device".to_owned()), ..Snapshot::new(&script.fleet.state, script.kind.clone()) };
    let plan = planner::plan(&snapshot, &script.goals, &script.budget).expect("a plan");
    assert_eq!(plan.stays[0].why.to_string(), "it has a block device");
}

#[test]
fn of_equally_good_targets_a_tenant_gets_the_one_that_it_prefers() {
    let mut script = Script::of("cluster a\ncluster b\ncluster c region=north");
    let mut tenant = spec("t");
    std::sync::Arc::make_mut(&mut tenant.constraints)
        .preferences
        .push(Preference { weight: 50, term: PreferenceTerm::Region("north".to_owned()) });
    script.fleet.must(Ask::AdoptTenant { spec: Box::new(tenant), cluster: name("a"), shard: None });
    script.run("plan drain a");
    assert_eq!(moves(&script), ["t>c"]);
}

#[test]
fn a_move_between_clusters_that_share_storage_copies_nothing() {
    let mut script = Script::of("class web data=500\ncluster a\ncluster b\ncluster c\ntenant t in=a");
    for text in ["a", "c"] {
        let spec = Box::new(script.fleet.state.cluster(text).expect("declared").spec.clone());
        let (uid, driver) = (spec.uid.clone(), "disks.example.com".to_owned());
        let storage = vec![SharedStorage { driver: driver.clone(), name: "cellar".to_owned() }];
        script.fleet.must(Ask::Storage(StorageAsk::PutCluster { spec, storage, expected: None }));
        script.fleet.must(Ask::Storage(StorageAsk::ReportDrivers { cluster: name(text), uid, drivers: vec![driver] }));
    }
    script.run("plan drain a");
    assert_eq!((moves(&script), script.last.bytes()), (vec!["t>c".to_owned()], 0));
}

#[test]
fn a_goal_out_of_range_is_named() {
    let mut script = Script::of("");
    script.goals = Goals { owner_percent: 0, ..Goals::DEFAULT };
    assert_eq!(script.run("plan rebalance"), ["error: ownerPercent must be between 1 and 100"]);
}
